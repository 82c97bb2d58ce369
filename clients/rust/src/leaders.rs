//! The client's cache of partition leaders, and the choice of the next node to call.
//!
//! This module does no I/O, and takes the time as an argument. A stale entry causes a forwarded call, never a wrong
//! result.
//!
//! The **seeds** are the endpoints that the client was configured with. It discovers the others from responses.

use std::collections::BTreeMap;
use std::time::Duration;

/// How long a failed endpoint is skipped, as long as there are others.
pub const COOL_DOWN: Duration = Duration::from_secs(1);
/// The age at which the cache is refreshed.
pub const REFRESH: Duration = Duration::from_secs(10);

/// The maximum number of discovered nodes to remember, in addition to the seeds. It exceeds any cluster's size.
const DISCOVERED_NODES_MAX: usize = 32;

/// The cached leader of each partition, and the endpoints to fall back to.
#[derive(Clone, Debug)]
pub struct Leaders {
    /// The seeds in their configured order, then the discovered nodes, which take over if the seeds fail.
    endpoints: Vec<String>,
    /// The number of seeds.
    seed_count: usize,
    /// Index in `endpoints` of the one in use.
    current_index: usize,
    by_partition: BTreeMap<u32, CachedLeader>,
    partition_count: u32,
    /// The time until which each failed endpoint is skipped.
    skipped_until: BTreeMap<String, Duration>,
    /// The time of the next refresh.
    refresh_at: Duration,
}

#[derive(Clone, Debug)]
struct CachedLeader {
    endpoint: String,
    term: u64,
}

impl Leaders {
    /// Creates a cache that knows only the seeds.
    ///
    /// # Panics
    ///
    /// If `seeds` is empty.
    pub fn new(seeds: Vec<String>) -> Self {
        assert!(!seeds.is_empty(), "a client needs at least one endpoint");
        Leaders {
            seed_count: seeds.len(),
            endpoints: seeds,
            current_index: 0,
            by_partition: BTreeMap::new(),
            partition_count: 0,
            skipped_until: BTreeMap::new(),
            refresh_at: Duration::ZERO,
        }
    }

    /// Returns the number of partitions, or 0 while it is unknown.
    pub fn partitions(&self) -> u32 {
        self.partition_count
    }

    /// Records a node's list of leaders, as (partition, endpoint, term). An empty endpoint means that the partition has
    /// no leader. An entry older than the cached term is ignored, because nodes learn of elections at different times.
    pub fn learned(&mut self, now: Duration, reported_leaders: impl IntoIterator<Item = (u32, String, u64)>) {
        let mut count = 0;
        for (partition, endpoint, term) in reported_leaders {
            count = count.max(partition + 1);
            match self.by_partition.get(&partition) {
                Some(known) if known.term > term => {}
                _ if endpoint.is_empty() => {
                    self.by_partition.remove(&partition);
                }
                _ => {
                    // Remember the endpoint as a fallback for other partitions too.
                    self.met(&endpoint);
                    self.by_partition.insert(partition, CachedLeader { endpoint, term });
                }
            }
        }
        // The number of partitions never changes. A shorter list comes from a node that is still starting.
        self.partition_count = self.partition_count.max(count);
        self.refresh_at = now.saturating_add(REFRESH);
    }

    /// Adds a discovered node to the endpoints to fall back to.
    pub fn met(&mut self, endpoint: &str) {
        if self.endpoints.iter().any(|known| known == endpoint) {
            return;
        }
        if self.endpoints.len() >= self.seed_count + DISCOVERED_NODES_MAX {
            // Evict the oldest discovered node, unless it is in use.
            let oldest = if self.current_index == self.seed_count { self.seed_count + 1 } else { self.seed_count };
            self.endpoints.remove(oldest);
            self.current_index -= usize::from(self.current_index > oldest);
        }
        self.endpoints.push(endpoint.to_owned());
    }

    /// Records a leader hint from an error response. It replaces the cached leader, although its term is unknown.
    pub fn hinted(&mut self, partition: u32, endpoint: &str) {
        let term = self.by_partition.get(&partition).map_or(0, |known| known.term);
        self.by_partition.insert(partition, CachedLeader { endpoint: endpoint.to_owned(), term });
        self.met(endpoint);
        self.skipped_until.remove(endpoint);
    }

    /// Records that a call to this endpoint failed, and might succeed on another node.
    pub fn failed(&mut self, now: Duration, endpoint: &str) {
        self.by_partition.retain(|_, leader| leader.endpoint != endpoint);
        self.skipped_until.retain(|_, until| *until > now);
        self.skipped_until.insert(endpoint.to_owned(), now.saturating_add(COOL_DOWN));
        if self.endpoints[self.current_index] == endpoint {
            self.current_index = (self.current_index + 1) % self.endpoints.len();
        }
        // Leadership has probably moved. Refresh soon, but not once for every failure.
        self.refresh_at = self.refresh_at.min(now.saturating_add(COOL_DOWN));
    }

    /// Picks the endpoint for a call to a partition, or to any node if `partition` is `None`.
    ///
    /// It prefers the partition's leader, then the endpoint in use, then the next endpoint, and skips those that failed
    /// recently. If all of them did, it returns the endpoint in use.
    pub fn pick(&self, now: Duration, partition: Option<u32>) -> &str {
        let known = partition.and_then(|partition| self.by_partition.get(&partition));
        if let Some(leader) = known
            && !self.has_failed_recently(now, &leader.endpoint)
        {
            return &leader.endpoint;
        }
        let candidates = (0..self.endpoints.len())
            .map(|offset| &self.endpoints[(self.current_index + offset) % self.endpoints.len()]);
        let usable = candidates.clone().find(|endpoint| !self.has_failed_recently(now, endpoint));
        usable.unwrap_or(&self.endpoints[self.current_index])
    }

    /// Returns the endpoint after this one, and skips those that failed recently.
    pub(crate) fn next_endpoint_after(&self, now: Duration, endpoint: &str) -> Option<String> {
        let later = self.endpoints.iter().skip_while(|known| *known != endpoint).skip(1);
        later.chain(&self.endpoints).find(|known| !self.has_failed_recently(now, known)).cloned()
    }

    /// Returns the cached leader of a partition.
    pub fn leader(&self, partition: u32) -> Option<&str> {
        self.by_partition.get(&partition).map(|leader| leader.endpoint.as_str())
    }

    /// Returns true, at most once per [`COOL_DOWN`], if a refresh is due. The caller must then fetch the leaders.
    pub fn take_refresh(&mut self, now: Duration) -> bool {
        let is_due = now >= self.refresh_at;
        if is_due {
            self.refresh_at = now.saturating_add(COOL_DOWN);
        }
        is_due
    }

    fn has_failed_recently(&self, now: Duration, endpoint: &str) -> bool {
        self.skipped_until.get(endpoint).is_some_and(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn three() -> Leaders {
        Leaders::new(vec!["a".into(), "b".into(), "c".into()])
    }

    #[test]
    fn leaders_are_preferred_to_seeds() {
        let mut leaders = three();
        assert_eq!(leaders.pick(S, Some(1)), "a");
        leaders.learned(S, [(0, "b".to_owned(), 3), (1, "x".to_owned(), 3)]);
        assert_eq!(leaders.pick(S, Some(1)), "x");
        assert_eq!(leaders.pick(S, None), "a");
        assert_eq!(leaders.partitions(), 2);
    }

    #[test]
    fn an_older_term_does_not_replace_a_newer_one() {
        let mut leaders = three();
        leaders.learned(S, [(0, "b".to_owned(), 3)]);
        leaders.learned(S, [(0, "a".to_owned(), 2)]);
        assert_eq!(leaders.leader(0), Some("b"));
        leaders.learned(S, [(0, String::new(), 4)]);
        assert_eq!(leaders.leader(0), None);
    }

    #[test]
    fn a_failed_endpoint_is_forgotten_and_passed_over_for_a_while() {
        let mut leaders = three();
        leaders.learned(S, [(0, "a".to_owned(), 3), (1, "b".to_owned(), 3)]);
        leaders.failed(S, "a");
        assert_eq!(leaders.leader(0), None);
        assert_eq!(leaders.pick(S, None), "b");
        assert_eq!(leaders.pick(S, Some(1)), "b");
        leaders.failed(S, "b");
        leaders.failed(S, "c");
        // Even if all endpoints have failed, one is still tried.
        assert_eq!(leaders.pick(S, None), "a");
        leaders.hinted(1, "b");
        assert_eq!(leaders.pick(S, Some(1)), "b");
    }

    /// Fails if only seeds are used as fallbacks: a client with one seed would then fail together with that node.
    #[test]
    fn discovered_nodes_take_over_from_the_seeds() {
        let mut leaders = Leaders::new(vec!["a".into()]);
        leaders.learned(S, [(0, "a".to_owned(), 3), (1, "b".to_owned(), 3)]);
        leaders.met("c");
        assert_eq!(leaders.pick(S, None), "a");
        leaders.failed(S, "a");
        assert_eq!(leaders.pick(S, None), "b");
        leaders.failed(S, "b");
        assert_eq!(leaders.pick(S, None), "c");
        // It stays with the node that works, and wraps around to the first when that fails.
        assert_eq!(leaders.pick(60 * S, None), "c");
        leaders.failed(60 * S, "c");
        assert_eq!(leaders.pick(60 * S, None), "a");
    }

    #[test]
    fn the_oldest_of_too_many_nodes_is_forgotten() {
        let mut leaders = Leaders::new(vec!["a".into()]);
        leaders.met("b");
        leaders.failed(S, "a");
        for n in 0..100 {
            leaders.met(&format!("n{n}"));
            assert_eq!(leaders.pick(S, None), "b");
        }
        assert_eq!(leaders.endpoints.len(), 1 + DISCOVERED_NODES_MAX);
        assert_eq!((leaders.endpoints[0].as_str(), leaders.endpoints[1].as_str()), ("a", "b"));
    }

    #[test]
    fn refreshes_after_failures_are_rate_limited() {
        let mut leaders = three();
        assert!(leaders.take_refresh(S));
        leaders.learned(S, [(0, "a".to_owned(), 1)]);
        assert!(!leaders.take_refresh(5 * S));
        for _ in 0..100 {
            leaders.failed(5 * S, "a");
        }
        assert!(!leaders.take_refresh(5 * S));
        assert!(leaders.take_refresh(6 * S));
        assert!(!leaders.take_refresh(6 * S));
    }
}
