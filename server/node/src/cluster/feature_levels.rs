//! Tracks the feature level that each node's build supports. A leader writes at a higher level only when all members
//! support it (see `scheduler::upgrade`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use scheduler::upgrade::{LEVEL_FIRST, build_level, level_to_write};

use super::protocol;
use crate::partition::Partition;
use crate::replica::machine::Adapter;
use crate::sync::lock;

const ASK_EVERY: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_millis(400);

/// The feature levels that the other nodes have reported. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Levels(Arc<Mutex<BTreeMap<u64, u32>>>);

impl Levels {
    /// Returns the level that another node has reported. This node's level is [`build_level`].
    pub fn of(&self, node: u64) -> Option<u32> {
        lock(&self.0).get(&node).copied()
    }

    /// Returns whether another node is known to run the first release.
    pub fn has_first_release(&self) -> bool {
        self.has_build_below(LEVEL_FIRST + 1)
    }

    /// Returns whether another node is known to run a build that does not have this feature level.
    pub fn has_build_below(&self, level: u32) -> bool {
        lock(&self.0).values().any(|known| *known < level)
    }

    /// Returns the highest level that this node and all of `others` support.
    fn common(&self, others: impl Iterator<Item = u64>) -> u32 {
        let told = lock(&self.0);
        level_to_write(LEVEL_FIRST, build_level(), others.map(|node| told.get(&node).copied()))
    }
}

/// Polls the other nodes until dropped, and sets the common level of each partition that this node leads.
pub async fn ask(node: raft::Node<Adapter>, levels: Levels, partitions: Vec<Partition>) {
    let me = node.id();
    loop {
        let mut leaderships: Vec<_> = partitions.iter().map(|partition| partition.group().leadership()).collect();
        leaderships.iter_mut().for_each(|leadership| leadership.mark_unchanged());
        let members: Vec<u64> = node.members().into_iter().map(|member| member.node).filter(|it| *it != me).collect();
        // A removed member may return with a different build.
        lock(&levels.0).retain(|known, _| members.contains(known));
        let asked = members.iter().copied().map(|member| {
            let (node, levels) = (&node, &levels);
            async move {
                let answer = node.call(member, Bytes::from_static(&[protocol::ASK_LEVEL]), ANSWER_WITHIN).await;
                let level = match answer {
                    Ok(answer) => answer.as_ref().try_into().ok().map(u32::from_be_bytes),
                    // The first release does not know this request.
                    Err(raft::CallError::Refused(_)) => Some(LEVEL_FIRST),
                    // The node may be down for an upgrade. Its last reported level stays valid.
                    Err(_) => None,
                };
                if let Some(level) = level {
                    lock(&levels.0).insert(member, level);
                }
            }
        });
        futures::future::join_all(asked).await;
        for partition in &partitions {
            let status = partition.group().status();
            let replicas: Vec<u64> = status.replicas.iter().map(|replica| replica.node).collect();
            // Only a leader is sure to know the replicas. A follower, or a replica that is opening, may list none.
            if status.leadership.we_lead && replicas.contains(&me) {
                // Nodes without a replica count too, because the partition can move to any of them.
                let others = replicas.into_iter().filter(|other| *other != me).chain(members.iter().copied());
                partition.set_common_level(status.leadership.term, levels.common(others));
            }
        }
        // A new leader polls at once, so that a new cluster does not start at the lowest level.
        let changes = leaderships.iter_mut().map(|leadership| Box::pin(leadership.changed()));
        tokio::select! {
        (Ok(()), ..) = futures::future::select_all(changes) => {}
        () = tokio::time::sleep(ASK_EVERY) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a member that has reported no level is assumed to support this build's level.
    #[test]
    fn a_member_that_was_not_heard_may_be_older() {
        let levels = Levels::default();
        assert_eq!(levels.common([2].into_iter()), LEVEL_FIRST);
        lock(&levels.0).insert(2, build_level());
        assert_eq!((levels.common([2].into_iter()), levels.of(2)), (build_level(), Some(build_level())));
    }
}
