//! The health of one node as it reports it to another, and the survey that collects the reports of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use super::alarms;
use crate::cluster::layout::ReplicaCount;
use crate::cluster::protocol::{ASK_HEALTH, ASK_LEVEL};
use crate::node::Node;

/// How long a survey for a status waits for a node.
pub const QUICK: Duration = Duration::from_millis(500);
/// How long a survey waits for a node before a change is accepted or rejected.
pub const PATIENT: Duration = Duration::from_secs(2);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Reports share a connection with heartbeats, so they must stay small.
const ALARMS_MAX: usize = 64;

/// The report of each member, or the reason why there is none.
pub type Survey = BTreeMap<u64, Result<Report, Missing>>;

/// The reason why a member has no report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// It did not answer in time, or has been silent for so long that it was not asked.
    Unreachable,
    /// It answered, but not with a report.
    NoAnswer(String),
}

/// The facts that only a node itself knows.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Report {
    /// See [`super::alarms::own`].
    #[prost(string, repeated, tag = "1")]
    pub alarms: Vec<String>,
    /// One for each partition, in order.
    #[prost(message, repeated, tag = "2")]
    pub replicas: Vec<Replica>,
    /// The members that it cannot reach.
    #[prost(uint64, repeated, tag = "3")]
    pub unreachable: Vec<u64>,
    #[prost(bool, tag = "4")]
    pub drained: bool,
    /// Why it hands leadership to other nodes, as in "it is drained". Empty if it does not.
    #[prost(string, tag = "5")]
    pub unfit: String,
    /// Its alarms about gift keys that differ.
    #[prost(string, repeated, tag = "6")]
    pub gift_key_alarms: Vec<String>,
    // Tag 7 was in use, and is reserved.
    /// Its id, which shows whether another node has taken over a member's address.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    #[prost(string, tag = "9")]
    pub zone: String,
    #[prost(message, optional, tag = "10")]
    pub replica_count: Option<ReplicaCount>,
    /// The copies that it makes as a leader.
    #[prost(message, repeated, tag = "75")]
    pub copies: Vec<proto::admin::v1::ReplicaCopy>,
    /// Its free disk space above `storage.free_space_min`. Release 0.3.0 does not report it.
    #[prost(uint64, optional, tag = "76")]
    pub spare_bytes: Option<u64>,
    /// The size on disk of its replica of each partition.
    #[prost(uint64, repeated, tag = "77")]
    pub replica_bytes: Vec<u64>,
    /// The partitions whose replica has halted.
    #[prost(uint32, repeated, tag = "78")]
    pub halted: Vec<u32>,
}

/// One partition on the reporting node.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Replica {
    /// The node has no data of the partition.
    #[prost(bool, tag = "1")]
    pub vacant: bool,
    /// The replica runs and is a voter.
    #[prost(bool, tag = "2")]
    pub votes: bool,
    /// The replica is in contact with a leader.
    #[prost(bool, tag = "3")]
    pub led: bool,
    /// The entries that each replica lacks. Empty unless the node leads.
    #[prost(btree_map = "uint64, uint64", tag = "4")]
    pub lag: BTreeMap<u64, u64>,
    #[prost(string, tag = "5")]
    pub clock_hold: String,
    #[prost(uint64, tag = "6")]
    pub term: u64,
    /// The members of the partition as this replica knows them.
    #[prost(uint64, repeated, tag = "7")]
    pub voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "8")]
    pub learners: Vec<u64>,
    /// See [`raft::Group::behind`]. Release 0.3.0 never sets it.
    #[prost(uint64, optional, tag = "65")]
    pub behind: Option<u64>,
}

impl Report {
    /// Returns the report of this node. Does not block.
    pub fn of(node: &Node) -> Report {
        let me = node.raft().id();
        let (groups, unreachable) = (node.raft().status(), node.unreachable());
        let replicas = groups.iter().zip(node.partitions()).map(|(group, partition)| Replica {
            vacant: group.health == raft::Health::Vacant,
            votes: group.health == raft::Health::Running && group.replicas.iter().any(|it| it.node == me && it.voter),
            led: group.led,
            lag: lag(group),
            clock_hold: partition.clock_hold().unwrap_or_default(),
            term: group.leadership.term,
            voters: members(group, true),
            learners: members(group, false),
            behind: group.behind,
        });
        let drained = node.drained().contains(me);
        let reasons = [
            (drained, "it is drained"),
            (node.disk().check().is_err(), "its disk is nearly full"),
            (node.clock_verdict().wrong.contains(&me), "its clock is wrong"),
        ];
        let mut alarms = alarms::own(node, &groups, &unreachable);
        alarms.truncate(ALARMS_MAX);
        Report {
            alarms,
            replicas: replicas.collect(),
            unreachable,
            drained,
            unfit: reasons.into_iter().find(|(applies, _)| *applies).map_or("", |(_, reason)| reason).to_owned(),
            gift_key_alarms: super::warnings::gift_key_alarms(node),
            node: me,
            zone: node.config().zone.clone(),
            replica_count: node.layout().count(),
            copies: own_copies(node),
            spare_bytes: Some(node.disk().spare_bytes()),
            replica_bytes: node.raft().groups().iter().map(|it| it.store().map_or(0, |it| it.disk_bytes())).collect(),
            halted: groups
                .iter()
                .filter(|it| matches!(it.health, raft::Health::Halted(_)))
                .map(|it| it.partition)
                .collect(),
        }
    }

    pub fn replica(&self, partition: u32) -> Option<&Replica> {
        self.replicas.get(partition as usize)
    }

    /// Returns whether the node has no data at all. Every member has partition 0.
    pub fn is_empty(&self) -> bool {
        self.replica(0).is_some_and(|replica| replica.vacant)
    }
}

/// Returns the copies that this node makes as a leader.
fn own_copies(node: &Node) -> Vec<proto::admin::v1::ReplicaCopy> {
    let of_group = |group: &raft::Group<_>| {
        let partition = group.partition();
        group.copies().into_iter().map(move |copy| proto::admin::v1::ReplicaCopy {
            partition,
            from: node.raft().id(),
            to: copy.node,
            sent_bytes: copy.sent_bytes,
            total_bytes: copy.total_bytes,
            time_left: copy.time_left.and_then(|left| left.try_into().ok()),
            failure: copy.failure.unwrap_or_default(),
        })
    };
    node.raft().groups().iter().flat_map(of_group).take(ALARMS_MAX).collect()
}

/// Returns the voters of a group, or its learners.
pub fn members(group: &raft::GroupStatus, voters: bool) -> Vec<u64> {
    group.replicas.iter().filter(|replica| replica.voter == voters).map(|replica| replica.node).collect()
}

/// Returns the status of every group. If nodes have only some partitions, the members of each group are taken from the
/// report that knows them best.
pub fn groups(node: &Node, survey: &Survey) -> Vec<raft::GroupStatus> {
    let mut groups = node.raft().status();
    if node.layout().replicas().is_none() {
        return groups;
    }
    for group in groups.iter_mut().filter(|group| !group.leadership.we_lead) {
        let views = survey.values().flatten().filter_map(|report| report.replica(group.partition));
        // Only a leader reports the lag.
        let best = views.filter(|it| !it.voters.is_empty()).max_by_key(|it| (it.term, !it.lag.is_empty(), it.led));
        let Some(best) = best else { continue };
        let replica = |node: &u64| raft::ReplicaStatus {
            node: *node,
            endpoint: String::new(),
            peer_endpoint: String::new(),
            voter: best.voters.contains(node),
            matched: None,
            silent: None,
        };
        group.replicas = best.voters.iter().chain(&best.learners).map(replica).collect();
    }
    groups
}

/// Returns the entries that each replica lacks. Only a leader knows them.
pub fn lag(group: &raft::GroupStatus) -> BTreeMap<u64, u64> {
    let replicas = group.replicas.iter().filter(|_| group.leadership.we_lead);
    replicas.map(|it| (it.node, group.last_index.saturating_sub(it.matched.unwrap_or(0)))).collect()
}

/// Asks all reachable members at the same time, and waits at most `within`. This node's report is always included.
pub async fn survey(node: &Node, within: Duration) -> Survey {
    let (me, members, unreachable) = (node.raft().id(), node.raft().members(), &node.unreachable());
    let asked = members.iter().filter(|member| member.node != me).map(|member| async move {
        match unreachable.contains(&member.node) {
            true => (member.node, Err(Missing::Unreachable)),
            false => (member.node, ask(node, member, within).await),
        }
    });
    let mut survey: Survey = futures::future::join_all(asked).await.into_iter().collect();
    survey.insert(me, Ok(Report::of(node)));
    for (member, report) in &survey {
        if let Ok(report) = report {
            node.layout().learn(*member, &report.zone, report.replica_count);
        }
    }
    survey
}

async fn ask(node: &Node, member: &raft::Member, within: Duration) -> Result<Report, Missing> {
    match node.raft().call(member.node, Bytes::from_static(&[ASK_HEALTH]), within).await {
        Ok(answer) => match Report::decode(answer) {
            Ok(report) if report.node != member.node => Err(Missing::Unreachable),
            decoded => decoded.map_err(|error| Missing::NoAnswer(error.to_string())),
        },
        Err(raft::CallError::Unreachable(_)) => Err(Missing::Unreachable),
        Err(error) => Err(Missing::NoAnswer(error.to_string())),
    }
}

/// Returns the members that have been silent for a while, or did not answer this survey.
pub fn unreachable(node: &Node, survey: &Survey) -> Vec<u64> {
    let missed = survey.iter().filter(|(_, report)| matches!(report, Err(Missing::Unreachable))).map(|(id, _)| *id);
    missed.chain(node.unreachable()).collect::<BTreeSet<u64>>().into_iter().collect()
}

/// Returns whether a member answers in time. Unlike a survey, it also finds a node that has just restarted.
pub async fn answers(node: &Node, member: u64, within: Duration) -> bool {
    let ask = || node.raft().call(member, Bytes::from_static(&[ASK_LEVEL]), within);
    let answered = async {
        while let Err(raft::CallError::Unreachable(_)) = ask().await {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    tokio::time::timeout(within, answered).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different builds exchange these bytes, so they must not change.
    #[test]
    fn the_encoding_is_stable() {
        let replica = Replica {
            vacant: true,
            votes: true,
            led: true,
            lag: [(2, 9)].into(),
            clock_hold: "c".into(),
            term: 5,
            voters: vec![1],
            learners: vec![2],
            behind: None,
        };
        let report = Report {
            alarms: vec!["a".into()],
            replicas: vec![replica],
            unreachable: vec![3],
            drained: true,
            unfit: "u".into(),
            gift_key_alarms: vec!["g".into()],
            node: 4,
            zone: "z".into(),
            replica_count: Some(ReplicaCount { term: 1, sequence: 2, replicas: 3 }),
            ..Report::default()
        };
        let bytes = b"\x0a\x01a\x12\x17\x08\x01\x10\x01\x18\x01\x22\x04\x08\x02\x10\x09\x2a\x01c\
                      \x30\x05\x3a\x01\x01\x42\x01\x02\x1a\x01\x03\x20\x01\x2a\x01u\x32\x01g\
                      \x40\x04\x4a\x01z\x52\x06\x08\x01\x10\x02\x18\x03";
        assert_eq!(report.encode_to_vec(), bytes);
    }
}
