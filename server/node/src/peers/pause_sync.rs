//! Carries pauses and resumes between partitions, also while partition 0 has no leader
//! (`docs/adr/0020-pause-and-bulk.md`).
//!
//! In a periodic *comparison*, every node asks the others for the newest ones in their replicas. It then proposes them
//! in the partitions that it leads. Partition 0 stores them as a new version of the settings, which
//! [`settings_sync`](super::settings_sync) then copies.
//!
//! A [`SetPause`] whose field `pause` is `None` is a resume.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use raft::concurrent::join_all;
use scheduler::command::{CommandKind, SetPause, SetTopic};
use scheduler::read;
use scheduler::record::default_topic_settings;

use crate::call::CallContext;
use crate::cluster::pauses::KnownPauses;
use crate::cluster::queries::{NodeQuery, Query};
use crate::error::Error;
use crate::node::Node;
use crate::partition::{Partition, Replica};
use crate::time::clock::sleep_until_process_wide_tick;

const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// The age at which a new leader does not rely on the last comparison.
const COMPARISON_AGE_MAX: Duration = Duration::from_secs(5);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<StorePauseQuery>();
    node.queries()
        .register_node_query::<NewestPausesQuery>((node.cluster().known_pauses.clone(), node.partitions().to_vec()));
}

/// Keeps this node and the partitions that it leads up to date, until dropped.
pub(crate) async fn keep_in_sync(node: Node) {
    loop {
        learn_newest_from_peers(&node, QUERY_TIMEOUT).await;
        // Without the timeout, a leader that has lost its majority would wait for its proposal until its term ends.
        let _ = tokio::time::timeout(
            COMPARE_EVERY,
            join_all(node.led_replicas().iter().map(|replica| store_known_pauses(&node, replica))),
        )
        .await;
        sleep_until_process_wide_tick(COMPARE_EVERY).await;
    }
}

/// Returns a future with the commands for the pauses that a partition of this leader has
/// [missed](crate::leadership::proposer::FindMissedPauses), or `None` if no check is needed. The future waits for other
/// nodes only if this node has just started or was cut off, or after a *freeze*, in which its process was suspended.
pub(crate) fn find_missed_pauses(
    node: &Node,
    partition: &Partition,
    is_new_term: bool,
) -> Option<BoxFuture<'static, Vec<CommandKind>>> {
    if !is_new_term && node.cluster().known_pauses.recent_freeze_detected_at().is_none() {
        return None;
    }
    let node = node.clone();
    let partition = partition.clone();
    Some(Box::pin(async move {
        let known = &node.cluster().known_pauses;
        if known.compared_with_majority_at().is_none_or(|at| at.elapsed() >= COMPARISON_AGE_MAX) {
            learn_newest_from_peers(&node, QUERY_TIMEOUT).await;
        }
        // The first requests after a freeze fail, because the other nodes have closed their connections.
        while known.recent_freeze_detected_at() > known.compared_with_majority_at() {
            tokio::time::sleep(RETRY_INTERVAL).await;
            learn_newest_from_peers(&node, QUERY_TIMEOUT).await;
        }
        let Some(replica) = partition.local_replica() else { return Vec::new() };
        let stored = KnownPauses::from_replica(&replica);
        let pauses = known
            .newest_pauses_and_resumes()
            .into_iter()
            .filter(|newest| newest.pause.is_some() && !stored.has_same_or_newer(newest));
        pauses.filter_map(|pause| pause_command(&replica, pause).ok()).collect()
    }))
}

/// Learns the newest pauses and resumes from this node's replicas, and from the members that respond in time.
pub async fn learn_newest_from_peers(node: &Node, timeout: Duration) {
    let pauses = &node.cluster().known_pauses;
    let began = pauses.begin_comparison();
    merge_from_local_replicas(pauses, node.partitions());
    let members = node.raft().members();
    let digest = pauses.digest();
    let others = members.iter().map(|member| member.node).filter(|id| *id != node.raft().id());
    // A query to a node must name a partition, which this one ignores.
    let requests = others.map(|id| async move {
        let answer = tokio::time::timeout(
            timeout,
            node.queries().query_node(id, &node.partitions()[0], NewestPausesQuery { digest }),
        );
        answer.await.ok()?.ok().map(|newest| pauses.merge(newest.pauses))
    });
    let responding = 1 + join_all(requests).await.into_iter().flatten().count();
    if !members.is_empty() && responding * 2 > members.len() {
        pauses.record_majority_comparison(began);
    }
}

/// Sends a pause or resume to the leader of a partition, until the leader has stored it or a newer one.
pub async fn send_until_stored(node: &Node, partition: &Partition, pause: &SetPause) {
    let query = StorePauseQuery { pause: pause.clone() };
    while !node.query_partition(partition, &query, CallContext::with_timeout(QUERY_TIMEOUT)).await.unwrap_or(false) {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    node.cluster().known_pauses.merge([query.pause]);
}

fn merge_from_local_replicas(pauses: &KnownPauses, partitions: &[Partition]) {
    partitions
        .iter()
        .filter_map(Partition::local_replica)
        .for_each(|replica| pauses.merge(KnownPauses::from_replica(&replica).newest_pauses_and_resumes()));
}

/// Stores the known pauses and resumes that a partition of this leader lacks.
async fn store_known_pauses(node: &Node, replica: &Replica) {
    let mut known = node.cluster().known_pauses.newest_pauses_and_resumes();
    let stored = KnownPauses::from_replica(replica);
    // The deletion of a topic looks like a resume. Storing that resume must not create the topic again.
    known.retain(|newest| {
        !stored.has_same_or_newer(newest) && (newest.pause.is_some() || pause_target_exists(replica, newest))
    });
    // A resume must not overtake the settings that preceded it, such as a lower rate. So if this partition lacks some
    // settings, leave the resume to the leader of partition 0, which sends it with them.
    if let Some(settings_replica) =
        node.partitions()[0].local_replica().filter(|settings_replica| settings_replica.has_confirmed_leader())
    {
        let is_behind =
            |resume: &SetPause| settings_version_in(replica, resume) < settings_version_in(&settings_replica, resume);
        known.retain(|newest| newest.pause.is_some() || !is_behind(newest));
    }
    if let Err(error) = store_missing(replica, known).await {
        tracing::debug!(partition = replica.number(), %error, "cannot store a pause or a resume");
    }
}

/// Returns whether a pause or resume is for a namespace, or for a topic that exists in the partition.
fn pause_target_exists(replica: &Replica, SetPause { namespace, topic, .. }: &SetPause) -> bool {
    let find = || replica.read_few_rows_local(|rows| read::topic_by_name(rows, namespace, topic)).ok().flatten();
    topic.is_empty() || find().is_some_and(|stored_topic| !stored_topic.deleted)
}

/// Returns the version of the settings that a pause or resume belongs to. It is 0 if the replica cannot be read.
fn settings_version_in(replica: &Replica, SetPause { namespace, topic, .. }: &SetPause) -> u64 {
    let version = replica.read_few_rows_local(|rows| match topic.as_str() {
        "" => Ok(read::namespace(rows, namespace)?.version),
        _ => Ok(read::topic_by_name(rows, namespace, topic)?.map_or(0, |stored_topic| stored_topic.settings_version)),
    });
    version.unwrap_or(0)
}

/// Proposes those of `wanted` that the partition lacks, and waits for the replies.
async fn store_missing(replica: &Replica, mut wanted: Vec<SetPause>) -> Result<(), Error> {
    let stored = KnownPauses::from_replica(replica);
    wanted.retain(|newest| !stored.has_same_or_newer(newest));
    // Pauses go first. If a partition missed both the pause of a topic and the resume of its namespace, the other order
    // would let the topic run briefly.
    wanted.sort_by_key(|newest| newest.pause.is_none());
    let mut replies = Vec::new();
    for pause in wanted {
        replies.push(replica.proposer().propose_internal(pause_command(replica, pause)?)?.wait());
    }
    join_all(replies).await.into_iter().try_for_each(|reply| reply?.into_result(replica.number()).map(drop))
}

/// Returns the newest pause or resume that this node knows of, of a topic or else of the namespace if `topic` is empty.
pub fn newest_pause_or_resume(node: &Node, namespace: &str, topic: &str) -> Result<SetPause, Error> {
    // This is the local replica of partition 0.
    let settings_replica = node.settings_replica()?;
    if topic.is_empty() {
        let mut row = settings_replica.read_few_rows_local(|rows| read::namespace(rows, namespace))?;
        node.cluster().known_pauses.apply_newer_to_namespace(&mut row);
        return Ok(row.to_pause_command());
    }
    let stored = settings_replica.read_few_rows_local(|rows| read::topic_by_name(rows, namespace, topic))?;
    let mut settings = stored.map_or_else(default_topic_settings, |stored| stored.settings);
    node.cluster().known_pauses.apply_newer_to_topic(namespace, topic, &mut settings);
    Ok(SetPause::from_topic_settings(namespace, topic, &settings))
}

fn pause_command(replica: &Replica, pause: SetPause) -> Result<CommandKind, Error> {
    if replica.number() == 0 {
        command_for_next_settings_version(replica, &pause)
    } else {
        Ok(CommandKind::SetPause(pause))
    }
}

/// Returns the command that stores the next version of the settings in partition 0, with this pause or resume. If a
/// concurrent change takes that version, the command has no effect, and is proposed again later.
fn command_for_next_settings_version(settings_replica: &Replica, pause: &SetPause) -> Result<CommandKind, Error> {
    let namespace = pause.namespace.clone();
    let topic = pause.topic.clone();
    if topic.is_empty() {
        let mut row = settings_replica.read_few_rows_local(|rows| read::namespace(rows, &namespace))?;
        row.apply_pause_if_newer(pause);
        row.version += 1;
        return Ok(CommandKind::SetNamespace(row));
    }
    let (version, stored) = settings_replica.read_few_rows_local(|rows| {
        let stored = read::topic_by_name(rows, &namespace, &topic)?;
        Ok((read::next_topic_version(rows, stored.as_ref())?, stored))
    })?;
    let mut settings = stored.map_or_else(default_topic_settings, |stored| stored.settings);
    pause.apply_if_newer(&mut settings);
    Ok(CommandKind::SetTopic(SetTopic { namespace, topic, version, settings: Some(settings) }))
}

/// Asks a leader to store a pause or resume. The response is true if the partition now has it, or a newer one.
#[derive(prost::Message)]
struct StorePauseQuery {
    #[prost(message, required, tag = "1")]
    pause: SetPause,
}

impl Query for StorePauseQuery {
    const NAME: &'static str = "pauses.offer";
    const LEADER_ONLY: bool = true;
    type Response = bool;

    async fn run(&self, replica: &Replica) -> Result<bool, Error> {
        store_missing(replica, vec![self.pause.clone()]).await?;
        Ok(KnownPauses::from_replica(replica).has_same_or_newer(&self.pause))
    }
}

/// Asks a node for the pauses and resumes that it knows of.
#[derive(prost::Message)]
struct NewestPausesQuery {
    /// The digest of the sender's pauses. The response is empty if the receiver has the same.
    #[prost(fixed64, tag = "1")]
    digest: u64,
}

#[derive(prost::Message)]
struct NewestPauses {
    #[prost(message, repeated, tag = "1")]
    pauses: Vec<SetPause>,
}

impl NodeQuery for NewestPausesQuery {
    const NAME: &'static str = "pauses.newest";
    type Response = NewestPauses;
    type State = (KnownPauses, Vec<Partition>);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<NewestPauses, Error> {
        let (pauses, partitions) = &*state;
        merge_from_local_replicas(pauses, partitions);
        Ok(NewestPauses {
            pauses: if pauses.digest() == self.digest { Vec::new() } else { pauses.newest_pauses_and_resumes() },
        })
    }
}
