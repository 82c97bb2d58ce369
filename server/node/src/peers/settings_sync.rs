//! Copies the settings of topics and namespaces from partition 0, which owns them, to all other partitions.

use std::time::Duration;

use scheduler::command::{Kind, SetNamespace, SetTopic};
use scheduler::read;
use scheduler::record::Namespace;
use scheduler::upgrade::{LEVEL_CONTROL, LEVEL_CORRECTED};

use crate::cluster::protocol;
use crate::error::Error;
use crate::leadership::proposer::Awaited;
use crate::node::Node;
use crate::partition::Partition;
use crate::partition::commands::require_level;

/// How often a change is offered again to a partition that has not applied it.
const OFFER_EVERY: Duration = Duration::from_millis(100);
/// How often the leader of partition 0 looks for partitions that missed a change.
const RECONCILE_EVERY: Duration = Duration::from_secs(2);

/// One version of the settings of a topic or a namespace.
#[derive(Clone)]
pub enum Change {
    Topic(SetTopic),
    Namespace(SetNamespace),
}

impl From<Namespace> for Change {
    fn from(row: Namespace) -> Change {
        Change::Namespace(row.into())
    }
}

impl Change {
    /// Proposes the change in a partition that this node leads. It is accepted even if the disk is low, because
    /// operators must be able to pause then.
    pub fn propose(self, partition: &Partition) -> Result<Awaited, Error> {
        let (level, kind) = match self {
            Change::Topic(command) => {
                let level = match &command.settings {
                    Some(settings) if settings.max_run_ms > 0 => LEVEL_CONTROL,
                    Some(settings) if settings.target_ms > 0 => LEVEL_CORRECTED,
                    _ => 0,
                };
                (level, Kind::SetTopic(command))
            }
            Change::Namespace(command) => (LEVEL_CORRECTED, Kind::SetNamespace(command)),
        };
        require_level(partition, level)?;
        partition.proposer().propose_internal(kind)
    }

    /// Waits until every partition has applied the change, offering it to each.
    pub async fn spread(&self, node: &Node) {
        futures::future::join_all(node.partitions().iter().skip(1).map(|partition| self.bring(node, partition))).await;
    }

    /// Offers the change to a partition until this node's replica has applied it.
    pub async fn bring(&self, node: &Node, partition: &Partition) {
        let mut progress = partition.feed().progress();
        while !self.is_applied(partition) {
            self.offer(node, partition).await;
            let applied = async { while !self.is_applied(partition) && progress.changed().await.is_ok() {} };
            let _ = tokio::time::timeout(OFFER_EVERY, applied).await;
        }
    }

    /// Asks the leader of a partition to propose the change. Use `is_applied` to learn the result.
    async fn offer(&self, node: &Node, partition: &Partition) {
        let mut change = self.clone();
        if let Change::Topic(SetTopic { settings: Some(settings), .. }) = &mut change {
            *settings = crate::cluster::shares::share_of(settings, partition.number(), node.config().partitions);
        }
        if partition.leads() {
            if let Ok(awaited) = change.propose(partition) {
                let _ = awaited.answer().await;
            }
            return;
        }
        let Some(leader) = partition.group().leadership().borrow().leader.clone() else { return };
        let request = match &change {
            Change::Topic(command) => protocol::set_topic(partition.number(), command),
            Change::Namespace(command) => protocol::set_namespace(partition.number(), command),
        };
        if let Err(error) = node.raft().call(leader.node, request, OFFER_EVERY * 5).await {
            tracing::debug!(partition = partition.number(), %error, "the leader did not accept new settings");
        }
    }

    fn is_applied(&self, partition: &Partition) -> bool {
        match self {
            Change::Topic(command) => partition.feed().topics().iter().any(|topic| {
                topic.namespace == command.namespace && topic.name == command.topic && topic.version >= command.version
            }),
            Change::Namespace(command) => partition
                .find_local(|rows| read::namespace(rows, &command.namespace))
                .is_ok_and(|stored| stored.version >= command.version),
        }
    }
}

/// Updates partitions that have outdated settings, whenever this node leads partition 0.
pub(crate) async fn reconcile(node: Node) {
    let mut turn = tokio::time::interval(RECONCILE_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        let Some(meta) = node.partitions().first().filter(|meta| meta.leads()) else { continue };
        let mut changes = Vec::new();
        for stored in meta.feed().topics().iter().filter(|topic| topic.version > 0).cloned() {
            let (namespace, topic, settings) = (stored.namespace, stored.name, Some(stored.settings));
            changes.push(Change::Topic(SetTopic { namespace, topic, version: stored.version, settings }));
        }
        changes.extend(meta.read_local(read::namespaces).into_iter().flatten().map(Change::from));
        // Pauses first: a partition that missed a pause and a resume must not run in between.
        changes.sort_by_key(|change| match change {
            Change::Topic(command) => !command.settings.as_ref().is_some_and(|settings| settings.paused),
            Change::Namespace(command) => command.pause.is_none(),
        });
        for change in changes {
            for partition in node.partitions().iter().skip(1) {
                if !change.is_applied(partition) {
                    change.offer(&node, partition).await;
                }
            }
        }
    }
}
