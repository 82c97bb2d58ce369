//! Waits for changes of a record. A node that has a replica of the record's partition sees them there. Any other node
//! keeps a query open at the leader, which answers when the *digest*, a hash of the record's rows, has changed.
//!
//! A change can be missed: when a replica installs a snapshot or moves, or while the leader is unreachable. So every
//! subscriber also reads its record at an interval.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::replica::record_watchers::RecordWatcher;
use prost::Message;
use sha2::{Digest, Sha256};

/// The time after which the leader answers a query although the record has not changed.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a query has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A subscription to one record. Create it before the first read, so that no change is missed.
pub(crate) struct RecordSubscription {
    node: Node,
    partition: Partition,
    local_changes: RecordWatcher,
    /// The next query for the leader. `None` if only a local replica is watched.
    leader_query: Option<NextChangeQuery>,
    /// The future of the row's next digest. It outlives a cancelled call of `changed`.
    query_in_flight: Option<BoxFuture<'static, u64>>,
}

impl RecordSubscription {
    /// Subscribes to a record, such as a gift or an order. `watch_id` is the id under which apply reports its changes.
    pub fn new(
        node: &Node,
        partition: &Partition,
        namespace: &str,
        watch_id: String,
        row_key: Vec<u8>,
    ) -> RecordSubscription {
        let local = RecordSubscription::on_local_replica_only(node, partition, namespace, &watch_id);
        RecordSubscription {
            leader_query: Some(NextChangeQuery {
                namespace: namespace.to_owned(),
                watch_id,
                row_key,
                ..Default::default()
            }),
            ..local
        }
    }

    /// Adds a second row that holds a part of the record, such as that of a prepared gift.
    pub fn with_second_row(mut self, key: Vec<u8>) -> RecordSubscription {
        if let Some(query) = &mut self.leader_query {
            query.second_row_key = key;
        }
        self
    }

    /// Subscribes to a record only while this node has a replica of it.
    pub fn on_local_replica_only(
        node: &Node,
        partition: &Partition,
        namespace: &str,
        watch_id: &str,
    ) -> RecordSubscription {
        let local_changes = partition.business_record_watchers().watch(namespace, watch_id);
        RecordSubscription {
            node: node.clone(),
            partition: partition.clone(),
            local_changes,
            leader_query: None,
            query_in_flight: None,
        }
    }

    /// Returns the number of other subscriptions to the record on this node.
    pub fn other_subscriber_count(&self) -> usize {
        self.local_changes.other_watcher_count()
    }

    /// Returns whether this node has a replica of the record.
    pub fn has_local_replica(&self) -> bool {
        self.partition.member_replica_with_data().is_some()
    }

    /// Waits until the record may have changed since the previous call.
    pub async fn changed(&mut self) {
        let is_local = self.has_local_replica();
        match &mut self.leader_query {
            Some(query) if !is_local => {
                let query_leader =
                    || wait_for_new_digest(self.node.clone(), self.partition.clone(), query.clone()).boxed();
                let seen_digest = self.query_in_flight.get_or_insert_with(query_leader).await;
                query.seen_digest = seen_digest;
                self.query_in_flight = None;
            }
            _ => {
                self.query_in_flight = None;
                self.local_changes.changed().await;
            }
        }
    }
}

/// Returns the digest of the row when it differs from the one in the query.
async fn wait_for_new_digest(node: Node, partition: Partition, query: NextChangeQuery) -> u64 {
    loop {
        match node.query_partition(&partition, &query, CallContext::with_timeout(LONG_POLL_TIMEOUT * 2)).await {
            Ok(digest) if digest != query.seen_digest => return digest,
            Ok(_) => {}
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}

/// Waits for a change of a row, and returns its digest.
#[derive(Clone, Message)]
pub(crate) struct NextChangeQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    watch_id: String,
    #[prost(bytes = "vec", tag = "3")]
    row_key: Vec<u8>,
    /// The digest from the previous response, or 0. If the row has changed since, the query returns immediately.
    #[prost(fixed64, tag = "4")]
    seen_digest: u64,
    /// The key of a second row of the record, or empty.
    #[prost(bytes = "vec", tag = "5")]
    second_row_key: Vec<u8>,
}

impl Query for NextChangeQuery {
    const NAME: &'static str = "records.next_change";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        let mut local_changes = replica.business_record_watchers().watch(&self.namespace, &self.watch_id);
        let digest = self.digest(replica)?;
        if digest != self.seen_digest {
            return Ok(digest);
        }
        let _ = tokio::time::timeout(LONG_POLL_TIMEOUT, local_changes.changed()).await;
        self.digest(replica)
    }
}

impl NextChangeQuery {
    fn digest(&self, replica: &Replica) -> Result<u64, Error> {
        let hash = replica.read_few_rows_local(|rows| {
            let mut hash = Sha256::new();
            for key in [&self.row_key, &self.second_row_key].into_iter().filter(|key| !key.is_empty()) {
                hash.update(rows.get(key)?.unwrap_or_default());
            }
            Ok(hash.finalize())
        })?;
        Ok(u64::from_le_bytes(std::array::from_fn(|at| hash[at])))
    }
}
