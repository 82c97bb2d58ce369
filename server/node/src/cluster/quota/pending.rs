//! Counts the pending triggers of a namespace in all partitions.
//!
//! Replicas on this node are counted for every call. The counts of the other partitions come from their leaders, and
//! are reused for longer the further the namespace is from its limit.

use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::at::{Queries, Query};
use crate::error::Error;
use crate::partition::{Partition, Replica};

/// The longest time for which counts are reused.
const AGE_MAX: Duration = Duration::from_millis(500);
/// Counts are reused for as long as a namespace that grows by this many triggers per millisecond stays in its quota.
const GROWTH_PER_MS: u64 = 200;
/// The shortest time between two rounds of queries. A call that needs new counts waits for it.
const ROUND_EVERY_MIN: Duration = Duration::from_millis(5);
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// Asks for the number of a namespace's triggers that have not ended, without dead letters.
#[derive(prost::Message)]
pub struct PendingQuery {
    #[prost(string, tag = "1")]
    pub namespace: String,
}

impl Query for PendingQuery {
    const NAME: &'static str = "quota.pending";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        replica.pending(&self.namespace).ok_or_else(|| replica.not_leader())
    }
}

/// The counts of one namespace in each partition, from one round of queries.
pub(super) struct Counts {
    begun: Instant,
    parts: Vec<Part>,
}

#[derive(Clone, Copy)]
struct Part {
    pending: u64,
    /// Whether a complete replica is on this node.
    is_here: bool,
}

impl Counts {
    /// Asks all partitions. One that does not respond keeps its count from `before`, and is an error without one.
    pub async fn ask(
        queries: &Queries,
        partitions: &[Partition],
        namespace: &str,
        before: Option<&Counts>,
    ) -> Result<Counts, Error> {
        if let Some(before) = before.filter(|before| !before.is_all_here()) {
            tokio::time::sleep_until(before.begun + ROUND_EVERY_MIN).await;
        }
        let (begun, query) = (Instant::now(), &PendingQuery { namespace: namespace.to_owned() });
        let mut asked = Vec::new();
        for partition in partitions {
            let is_here = partition.complete().is_some();
            let earlier = before.map(|before| before.parts[partition.number() as usize].pending);
            // A replica that has halted here still has its last count.
            let known = earlier.or_else(|| partition.pending(namespace));
            asked.push(async move {
                let pending = match known {
                    Some(known) if !is_here && !partition.has_leader() => known,
                    _ => queries.at(partition, query, ANSWER_WITHIN).await.or_else(|error| known.ok_or(error))?,
                };
                Ok::<_, Error>(Part { pending, is_here })
            });
        }
        Ok(Counts { begun, parts: futures::future::try_join_all(asked).await? })
    }

    /// Returns whether the counts suffice for a call that arrived at `arrived`. `headroom` is the number of triggers
    /// that the quota allows beyond those of the call.
    pub fn suffice(&self, arrived: Instant, headroom: u64) -> bool {
        let age_max = if self.is_all_here() { AGE_MAX } else { Duration::from_millis(headroom / GROWTH_PER_MS) };
        self.begun + age_max.min(AGE_MAX) >= arrived
    }

    /// Returns the total, with the current counts of the replicas on this node.
    pub fn total(&self, partitions: &[Partition], namespace: &str) -> u64 {
        let count = |(partition, part): (&Partition, &Part)| {
            let current = if part.is_here || partition.leads() { partition.pending(namespace) } else { None };
            current.unwrap_or(part.pending)
        };
        partitions.iter().zip(&self.parts).map(count).sum()
    }

    fn is_all_here(&self) -> bool {
        self.parts.iter().all(|part| part.is_here)
    }
}
