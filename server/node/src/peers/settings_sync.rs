//! Copies the settings of topics and namespaces from partition 0, which owns them, to all other partitions. The
//! deletion of a topic is a version of its settings too.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use raft::concurrent::join_all;
use scheduler::command::{CommandKind, DeleteTopic, SetNamespace, SetTopic};
use scheduler::read;
use scheduler::record::{Namespace, Topic};
use scheduler::reply::Refusal;
use scheduler::upgrade::LEVEL_0_8;

use crate::call::CallContext;
use crate::cluster::protocol::{PartitionCommand, SET_NAMESPACE, SET_TOPIC};
use crate::cluster::queries::Query;
use crate::error::Error;
use crate::leadership::proposer::PendingReply;
use crate::node::Node;
use crate::partition::commands::require_feature_level;
use crate::partition::{Partition, Replica};
use crate::time::clock::sleep_until_process_wide_tick;

/// How often a change is sent again to a partition that has not applied it.
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
/// How often the leader of a partition without a replica here is asked whether it has applied a change.
const APPLIED_POLL_INTERVAL: Duration = Duration::from_millis(10);
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the leader of partition 0 looks for partitions that missed a change.
const RECONCILE_EVERY: Duration = Duration::from_secs(2);

/// One version of the settings of a topic or a namespace.
#[derive(Clone)]
pub enum SettingsChange {
    Topic(SetTopic),
    Namespace(SetNamespace),
    Deletion(DeleteTopic),
}

impl From<Topic> for SettingsChange {
    fn from(
        Topic { namespace, name: topic, settings_version: version, settings, deleted, .. }: Topic,
    ) -> SettingsChange {
        match deleted {
            true => {
                SettingsChange::Deletion(DeleteTopic { namespace, topic, version, pause_stamp: settings.pause_stamp })
            }
            false => SettingsChange::Topic(SetTopic { namespace, topic, version, settings: Some(settings) }),
        }
    }
}

impl From<Namespace> for SettingsChange {
    fn from(row: Namespace) -> SettingsChange {
        // `Namespace` is an alias of the command `SetNamespace`.
        SettingsChange::Namespace(row)
    }
}

impl SettingsChange {
    /// Proposes the change in a partition that this node leads. It is accepted even if the disk is low, because
    /// operators must be able to pause then.
    pub fn propose(self, partition: &Partition) -> Result<PendingReply, Error> {
        // Partitions reach a level one by one. One that is behind would store this version without its deadline.
        if matches!(&self, SettingsChange::Topic(SetTopic { settings: Some(settings), .. }) if settings.deadline_ms > 0)
        {
            require_feature_level(partition, LEVEL_0_8)?;
        }
        partition.proposer().propose_internal(match self {
            SettingsChange::Topic(command) => CommandKind::SetTopic(command),
            SettingsChange::Namespace(command) => CommandKind::SetNamespace(command),
            SettingsChange::Deletion(command) => CommandKind::DeleteTopic(command),
        })
    }

    /// Sends the change to every partition except 0, and waits until all have applied it.
    pub async fn copy_to_all_partitions(&self, node: &Node) {
        join_all(node.partitions().iter().skip(1).map(|partition| self.send_until_applied(node, partition))).await;
    }

    /// Asks a partition's leader to propose the change, until it has been applied. That is checked on this node's
    /// replica, or on the leader if there is none here.
    pub async fn send_until_applied(&self, node: &Node, partition: &Partition) {
        while !self.is_applied(node, partition).await {
            self.send_to_leader(node, partition).await;
            let _ = tokio::time::timeout(RESEND_INTERVAL, self.wait_until_applied(node, partition)).await;
        }
    }

    /// Waits until a partition has applied the change.
    async fn wait_until_applied(&self, node: &Node, partition: &Partition) {
        let mut progress =
            partition.member_replica_with_data().map(|replica| replica.published_state().watch_apply_progress());
        while !self.is_applied(node, partition).await {
            match &mut progress {
                // This cannot fail, because the sender lives as long as the partition.
                Some(progress) => drop(progress.changed().await),
                None => tokio::time::sleep(APPLIED_POLL_INTERVAL).await,
            }
        }
    }

    /// Asks the leader of a partition to propose the change. Use `is_applied` to learn the result.
    async fn send_to_leader(&self, node: &Node, partition: &Partition) {
        let mut change = self.clone();
        // Each partition's copy of the settings has an equal part of the topic's concurrency and rate limits.
        if let SettingsChange::Topic(SetTopic { settings: Some(settings), .. }) = &mut change {
            *settings = crate::cluster::shares::settings_with_even_share(
                settings,
                partition.number(),
                node.config().partition_count,
            );
        }
        if partition.is_leader() {
            if let Ok(pending) = change.propose(partition) {
                let _ = pending.wait().await;
            }
            return;
        }
        let Some(leader) = partition.leader_node_id() else { return };
        let raft = node.raft();
        let number = partition.number();
        // These two are requests between nodes with opcodes of their own. A deletion is a typed query.
        let sent = match change {
            SettingsChange::Topic(command) => {
                SET_TOPIC.ask(raft, leader, &PartitionCommand(number, command), QUERY_TIMEOUT).await
            }
            SettingsChange::Namespace(command) => {
                SET_NAMESPACE.ask(raft, leader, &PartitionCommand(number, command), QUERY_TIMEOUT).await
            }
            SettingsChange::Deletion(command) => {
                let _ = node
                    .query_partition(partition, &DeleteTopicQuery { command }, CallContext::with_timeout(QUERY_TIMEOUT))
                    .await;
                return;
            }
        };
        if let Err(error) = sent {
            tracing::debug!(partition = partition.number(), %error, "the leader did not accept new settings");
        }
    }

    async fn is_applied(&self, node: &Node, partition: &Partition) -> bool {
        let query = SettingsVersionsQuery { namespace: Some(self.namespace().to_owned()) };
        node.query_partition(partition, &query, CallContext::with_timeout(QUERY_TIMEOUT))
            .await
            .is_ok_and(|versions| self.is_covered_by(&versions))
    }

    /// Returns whether a partition with these versions already has this change or a newer one.
    fn is_covered_by(&self, versions: &SettingsVersions) -> bool {
        let stored_version = match self {
            SettingsChange::Topic(command) => versions.topics.get(&topic_key(&command.namespace, &command.topic)),
            SettingsChange::Namespace(command) => versions.namespaces.get(&command.namespace),
            // A partition without settings of the topic has none to delete.
            SettingsChange::Deletion(command) => {
                versions.topics.get(&topic_key(&command.namespace, &command.topic)).or(Some(&command.version))
            }
        };
        stored_version.copied().unwrap_or(0) >= self.version()
    }

    fn namespace(&self) -> &str {
        match self {
            SettingsChange::Topic(command) => &command.namespace,
            SettingsChange::Namespace(command) => &command.namespace,
            SettingsChange::Deletion(command) => &command.namespace,
        }
    }

    fn version(&self) -> u64 {
        match self {
            SettingsChange::Topic(command) => command.version,
            SettingsChange::Namespace(command) => command.version,
            SettingsChange::Deletion(command) => command.version,
        }
    }
}

/// Asks the leader of a partition to delete a topic. It also succeeds if the partition has this version or a newer one.
#[derive(prost::Message)]
pub struct DeleteTopicQuery {
    #[prost(message, required, tag = "1")]
    pub command: DeleteTopic,
}

impl Query for DeleteTopicQuery {
    const NAME: &'static str = "topics.delete";
    const LEADER_ONLY: bool = true;
    type Response = ();

    async fn run(&self, replica: &Replica) -> Result<(), Error> {
        match SettingsChange::Deletion(self.command.clone())
            .propose(replica)?
            .wait()
            .await?
            .into_result(replica.number())
        {
            Ok(_) | Err(Error::Refused { refusal: Refusal::StaleTopicVersion { .. }, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Asks for the versions of the settings in a partition.
#[derive(prost::Message)]
pub(crate) struct SettingsVersionsQuery {
    /// Unset for all namespaces.
    #[prost(string, optional, tag = "1")]
    namespace: Option<String>,
}

#[derive(prost::Message)]
pub(crate) struct SettingsVersions {
    /// By [`topic_key`].
    #[prost(btree_map = "string, uint64", tag = "1")]
    topics: BTreeMap<String, u64>,
    #[prost(btree_map = "string, uint64", tag = "2")]
    namespaces: BTreeMap<String, u64>,
}

impl Query for SettingsVersionsQuery {
    const NAME: &'static str = "settings.versions";
    type Response = SettingsVersions;

    async fn run(&self, replica: &Replica) -> Result<SettingsVersions, Error> {
        let mut versions = SettingsVersions::default();
        // A topic with version 0 still has the default settings.
        for topic in replica.published_state().topics().iter().filter(|topic| topic.settings_version > 0) {
            if self.namespace.as_ref().is_none_or(|name| *name == topic.namespace) {
                versions.topics.insert(topic_key(&topic.namespace, &topic.name), topic.settings_version);
            }
        }
        match &self.namespace {
            Some(name) => {
                let stored = replica.read_few_rows_local(|rows| read::namespace(rows, name))?;
                versions.namespaces.insert(name.clone(), stored.version);
            }
            None => {
                let namespaces = replica.read_local(read::namespaces)?;
                versions.namespaces = namespaces.into_iter().map(|stored| (stored.namespace, stored.version)).collect();
            }
        }
        Ok(versions)
    }
}

fn topic_key(namespace: &str, topic: &str) -> String {
    format!("{namespace}/{topic}")
}

/// Updates partitions that have outdated settings, whenever this node leads partition 0.
pub(crate) async fn reconcile_periodically(node: Node) {
    // A hash of all versions when each partition was last found to be up to date.
    let mut synced_hash = vec![0; node.partitions().len()];
    loop {
        sleep_until_process_wide_tick(RECONCILE_EVERY).await;
        let Some(settings_replica) = node.partitions().first().and_then(Partition::replica_if_leader) else { continue };
        let topics = settings_replica.published_state().topics();
        let mut changes: Vec<_> =
            topics.iter().filter(|topic| topic.settings_version > 0).cloned().map(SettingsChange::from).collect();
        changes.extend(settings_replica.read_local(read::namespaces).into_iter().flatten().map(SettingsChange::from));
        let mut hasher = DefaultHasher::new();
        changes.iter().for_each(|change| change.version().hash(&mut hasher));
        let hash = hasher.finish();
        // Pauses first (`false` sorts first). If a partition has missed the start of one pause and the end of another,
        // it must not deliver between the two changes.
        changes.sort_by_key(|change| match change {
            SettingsChange::Topic(command) => !command.settings.as_ref().is_some_and(|settings| settings.paused),
            SettingsChange::Namespace(command) => command.pause.is_none(),
            SettingsChange::Deletion(_) => true,
        });
        let mut updates = Vec::new();
        for (partition, synced_hash) in node.partitions().iter().zip(&mut synced_hash).skip(1) {
            let node = &node;
            let changes = &changes;
            updates.push(async move {
                if *synced_hash != hash && send_missing_changes(node, partition, changes).await {
                    *synced_hash = hash;
                }
            });
        }
        join_all(updates).await;
    }
}

/// Sends a partition the changes that it lacks, in order. Returns whether it already had all of them.
async fn send_missing_changes(node: &Node, partition: &Partition, changes: &[SettingsChange]) -> bool {
    let query = SettingsVersionsQuery { namespace: None };
    let Ok(versions) = node.query_partition(partition, &query, CallContext::with_timeout(QUERY_TIMEOUT)).await else {
        return false;
    };
    let mut had_all = true;
    for change in changes {
        if !change.is_covered_by(&versions) {
            had_all = false;
            change.send_to_leader(node, partition).await;
        }
    }
    had_all
}
