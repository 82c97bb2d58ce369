//! Counts the *pending* triggers of a namespace in all partitions, for its quota `pending_max`: those that have not
//! ended, without dead letters. A *reservation* is the part of the quota that a call occupies until its command has a
//! reply.
//!
//! Near the limit, every call waits until the other leaders have reported their counts and reservations. Further from
//! the limit, only the replicas on this node are counted for every call. The counts of the other partitions come from
//! their leaders, and are reused for longer the further the namespace is from its limit.
//!
//! The quota can be exceeded only in these cases:
//!
//! - The server adds triggers for accepted work, such as an occurrence of a series.
//! - While counts are reused, for up to 0.5 s, other nodes have over 20,000 new triggers in flight, or add over 200,000
//!   per second.
//! - A call times out or is cancelled while its triggers are being replicated.
//! - A leader changes, or does not respond within 0.5 s, and has accepted triggers since its last known count.
//!
//! A partition without a leader keeps its last count. If the node has none, calls that create triggers in the namespace
//! fail with NO_QUORUM.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft::concurrent::{join_all, try_join_all};
use tokio::time::{Instant, timeout};

use super::{QuotaCheck, Quotas};
use crate::cluster::queries::{NodeQuery, Query};
use crate::error::Error;
use crate::partition::{Partition, Replica};

/// A namespace is near its limit if it has room for fewer triggers than this.
const NEAR_LIMIT_HEADROOM: u64 = 20_000;
/// The longest time for which counts are reused.
const COUNTS_AGE_MAX: Duration = Duration::from_millis(500);
/// Counts are reused for as long as a namespace that grows by this many triggers per millisecond stays in its quota.
const ASSUMED_GROWTH_PER_MS: u64 = 200;
/// The shortest time between two recounts of all partitions. A call that needs new counts waits for it.
const RECOUNT_INTERVAL_MIN: Duration = Duration::from_millis(1);
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks for the number of a namespace's triggers that have not ended, without dead letters.
#[derive(prost::Message)]
pub struct PendingCountQuery {
    #[prost(string, tag = "1")]
    pub namespace: String,
}

impl Query for PendingCountQuery {
    const NAME: &'static str = "quota.pending";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        // The count is `None` if this node no longer has a replica.
        replica.pending_trigger_count(&self.namespace).ok_or_else(|| replica.not_leader_error())
    }
}

/// Asks a node for its use of a namespace's `pending_max`.
#[derive(prost::Message)]
pub(crate) struct PendingQuotaUsageQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(crate) struct LeaderUsage {
    /// The pending triggers of each partition that the node leads.
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    pending: BTreeMap<u32, u64>,
    #[prost(uint64, tag = "2")]
    reserved_triggers: u64,
}

impl NodeQuery for PendingQuotaUsageQuery {
    const NAME: &'static str = "quota.leader";
    type Response = LeaderUsage;
    type State = (Quotas, Vec<Partition>);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<LeaderUsage, Error> {
        let (quotas, partitions) = &*state;
        // Read the reservations first, because a trigger becomes pending before its reservation ends.
        let reserved = quotas.usage(&self.namespace).meter.lock().reserved_triggers();
        let led_partitions = partitions.iter().filter(|partition| partition.is_leader() && partition.is_leader_ready());
        let pending = led_partitions
            .filter_map(|partition| Some((partition.number(), partition.pending_trigger_count(&self.namespace)?)))
            .collect();
        Ok(LeaderUsage { pending, reserved_triggers: reserved })
    }
}

/// The counts of one namespace in each partition, from one recount.
pub(super) struct PendingCounts {
    started_at: Instant,
    by_partition: Vec<PartitionCount>,
    /// Whether the other leaders were asked.
    were_leaders_asked: bool,
    /// The reservations of the nodes with lower ids than this one. They have priority over this node's.
    pub reserved_by_lower_node_ids: u64,
    /// The reservations of the nodes with higher ids.
    pub reserved_by_higher_node_ids: u64,
}

#[derive(Clone, Copy)]
struct PartitionCount {
    pending: u64,
    /// Whether the count comes from a replica on this node that has all its data.
    is_from_local_replica: bool,
}

impl PendingCounts {
    /// Asks all partitions. One that does not respond keeps its count from `previous`, and is an error without one.
    /// `headroom` is the estimated number of triggers that the quota still allows.
    pub async fn collect(
        check: &QuotaCheck<'_>,
        headroom: u64,
        previous: Option<&PendingCounts>,
    ) -> Result<PendingCounts, Error> {
        let QuotaCheck { own_node_id, queries, partitions, namespace, .. } = *check;
        if let Some(next) = previous
            .filter(|previous| !previous.are_all_local())
            .map(|previous| previous.started_at + RECOUNT_INTERVAL_MIN)
            && next > Instant::now()
        {
            tokio::time::sleep_until(next).await;
        }
        let started_at = Instant::now();
        let is_near_limit = headroom < NEAR_LIMIT_HEADROOM;
        let mut reported = BTreeMap::new();
        let mut reserved_by_lower_nodes = 0;
        let mut reserved_by_higher_nodes = 0;
        if is_near_limit {
            for (leader, usage) in ask_leaders(check).await {
                *(if leader < own_node_id { &mut reserved_by_lower_nodes } else { &mut reserved_by_higher_nodes }) +=
                    usage.reserved_triggers;
                reported.extend(usage.pending);
            }
        }
        let query = &PendingCountQuery { namespace: namespace.to_owned() };
        let mut by_partition = Vec::new();
        for partition in partitions {
            let reported = reported.get(&partition.number()).copied();
            let is_from_local_replica = reported.is_none() && partition.member_replica_with_data().is_some();
            let previous_count = previous.map(|previous| previous.by_partition[partition.number() as usize].pending);
            // A replica that has halted here still has its last count.
            let last_known = previous_count.or_else(|| partition.pending_trigger_count(namespace));
            let time_left = QUERY_TIMEOUT.saturating_sub(last_known.map_or(Duration::ZERO, |_| started_at.elapsed()));
            by_partition.push(async move {
                let pending = match (reported, last_known) {
                    (Some(reported), _) => reported,
                    (None, Some(last_known)) if !is_from_local_replica && !partition.has_confirmed_leader() => {
                        last_known
                    }
                    _ => queries
                        .query_partition(partition, query, time_left)
                        .await
                        .or_else(|error| last_known.ok_or(error))?,
                };
                Ok::<_, Error>(PartitionCount { pending, is_from_local_replica })
            });
        }
        let by_partition = try_join_all(by_partition).await?;
        Ok(PendingCounts {
            started_at,
            by_partition,
            were_leaders_asked: is_near_limit,
            reserved_by_lower_node_ids: reserved_by_lower_nodes,
            reserved_by_higher_node_ids: reserved_by_higher_nodes,
        })
    }

    /// Returns whether the other leaders were asked after `since`.
    pub fn were_leaders_asked_since(&self, since: Instant) -> bool {
        self.were_leaders_asked && self.started_at >= since
    }

    /// Returns whether the counts are recent enough to admit or reject the reservations that existed at `since`.
    /// `headroom` is the number of triggers that the quota allows beyond those reservations.
    pub fn are_recent_enough(&self, since: Instant, headroom: u64) -> bool {
        if headroom < NEAR_LIMIT_HEADROOM {
            return self.were_leaders_asked_since(since);
        }
        let age_max =
            if self.are_all_local() { COUNTS_AGE_MAX } else { Duration::from_millis(headroom / ASSUMED_GROWTH_PER_MS) };
        self.started_at + age_max.min(COUNTS_AGE_MAX) >= since
    }

    /// Returns the total, with the current counts of the replicas on this node.
    pub fn total(&self, partitions: &[Partition], namespace: &str) -> u64 {
        let count = |(partition, part): (&Partition, &PartitionCount)| {
            let current = if part.is_from_local_replica || partition.is_leader() {
                partition.pending_trigger_count(namespace)
            } else {
                None
            };
            current.unwrap_or(part.pending)
        };
        partitions.iter().zip(&self.by_partition).map(count).sum()
    }

    fn are_all_local(&self) -> bool {
        self.by_partition.iter().all(|part| part.is_from_local_replica)
    }
}

/// Returns the usage of each other node that leads a partition. Leaves out a node that does not respond, or whose
/// release lacks the query.
async fn ask_leaders(check: &QuotaCheck<'_>) -> Vec<(u64, LeaderUsage)> {
    let mut leaders: BTreeSet<u64> = check
        .partitions
        .iter()
        .filter(|partition| partition.has_confirmed_leader())
        .filter_map(Partition::leader_node_id)
        .collect();
    leaders.remove(&check.own_node_id);
    let mut answers = Vec::new();
    for leader in leaders {
        let query = PendingQuotaUsageQuery { namespace: check.namespace.to_owned() };
        // A node query always names a partition, which this one ignores.
        let answer = timeout(QUERY_TIMEOUT, check.queries.query_node(leader, check.replica, query));
        answers.push(async move { Some((leader, answer.await.ok()?.ok()?)) });
    }
    join_all(answers).await.into_iter().flatten().collect()
}
