//! The topics of the built-in executors, and the namespaces in which callers may not use them.
//!
//! A topic is reserved only in a namespace that has records of a business that uses it. So a namespace that only
//! schedules triggers can use any topic name. The check may be slightly out of date, and skips unavailable partitions.
//! It exists to give callers a clear error: the executors protect themselves, by ignoring triggers that the server did
//! not create.

use std::collections::BTreeMap;
use std::ops::BitOr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::concurrent::join_all;

use super::queries::{Query, QueryRouter};
use crate::error::Error;
use crate::extension::{BuiltInTopics, BusinessBits};
use crate::partition::{Partition, Replica};

/// How long the result of a search is reused. A search reads every partition, which is too slow for each trigger.
const CACHED_FOR: Duration = Duration::from_secs(1);
const CACHED_NAMESPACES_MAX: usize = 4_096;
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// A cache of the businesses that each namespace uses.
pub(crate) struct ReservedTopics {
    built_in: BuiltInTopics,
    cache: Mutex<BTreeMap<String, (Instant, BusinessBits)>>,
    /// Held while other nodes are asked, so that concurrent calls share the result.
    search_lock: tokio::sync::Mutex<()>,
}

impl ReservedTopics {
    pub fn new(built_in: BuiltInTopics) -> ReservedTopics {
        ReservedTopics { built_in, cache: Mutex::default(), search_lock: Default::default() }
    }

    /// Returns whether a business of the namespace uses this topic, or `None` if other nodes must be asked.
    pub fn contains_locally(&self, partitions: &[Partition], namespace: &str, topic: &str) -> Option<bool> {
        let topic_businesses = self.built_in.businesses_using(topic);
        if topic_businesses == 0 {
            return Some(false);
        }
        let businesses = self.cached(namespace).or_else(|| {
            // A replica is usable if it has received all its data, and is still a member of its group.
            let read_local =
                |partition: &Partition| businesses_with_records(&partition.member_replica_with_data()?, namespace).ok();
            if !partitions.iter().all(|partition| partition.member_replica_with_data().is_some()) {
                return None;
            }
            Some(self.store_in_cache(namespace, partitions.iter().filter_map(read_local).fold(0, BitOr::bitor)))
        })?;
        Some(businesses & topic_businesses != 0)
    }

    /// Returns whether a business of the namespace uses this topic.
    pub async fn contains(
        &self,
        queries: &QueryRouter,
        partitions: &[Partition],
        namespace: &str,
        topic: &str,
    ) -> bool {
        match self.contains_locally(partitions, namespace, topic) {
            Some(is_reserved) => is_reserved,
            // The future is large, and most topics need no search.
            None => {
                Box::pin(self.search_businesses(queries, partitions, namespace)).await
                    & self.built_in.businesses_using(topic)
                    != 0
            }
        }
    }

    async fn search_businesses(
        &self,
        queries: &QueryRouter,
        partitions: &[Partition],
        namespace: &str,
    ) -> BusinessBits {
        let _searching = self.search_lock.lock().await;
        if let Some(businesses) = self.cached(namespace) {
            return businesses;
        }
        let query = BusinessesWithRecordsQuery { namespace: namespace.to_owned() };
        let available = partitions
            .iter()
            .filter(|partition| partition.has_confirmed_leader() || partition.member_replica_with_data().is_some());
        let requests: Vec<_> =
            available.map(|partition| queries.query_partition(partition, &query, QUERY_TIMEOUT)).collect();
        let answers = join_all(requests).await;
        self.store_in_cache(namespace, answers.into_iter().flatten().fold(0, BitOr::bitor))
    }

    fn cached(&self, namespace: &str) -> Option<BusinessBits> {
        self.cache
            .lock()
            .get(namespace)
            .filter(|(cached_at, _)| cached_at.elapsed() < CACHED_FOR)
            .map(|(_, businesses)| *businesses)
    }

    fn store_in_cache(&self, namespace: &str, businesses: BusinessBits) -> BusinessBits {
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_NAMESPACES_MAX {
            cache.clear();
        }
        cache.insert(namespace.to_owned(), (Instant::now(), businesses));
        businesses
    }
}

/// Asks for the businesses of a namespace that have records in a partition.
#[derive(prost::Message)]
pub(crate) struct BusinessesWithRecordsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl Query for BusinessesWithRecordsQuery {
    const NAME: &'static str = "namespaces.businesses";
    type Response = BusinessBits;

    async fn run(&self, replica: &Replica) -> Result<BusinessBits, Error> {
        businesses_with_records(replica, &self.namespace)
    }
}

fn businesses_with_records(replica: &Replica, namespace: &str) -> Result<BusinessBits, Error> {
    // Other calls use the cached result, so this read must not be cut short by its own caller's deadline.
    // `read_few_rows_local` is never interrupted.
    replica.read_few_rows_local(|rows| replica.extension().businesses_with_records(rows, namespace))
}
