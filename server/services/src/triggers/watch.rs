//! Watches triggers: lists the current matches, then sends every change.
//!
//! Any node serves a watch, with the queries of `watch_reads`. Replicas apply only committed entries, so no event can
//! be undone, but a replica may lag slightly. Each replica buffers its recent changes in memory. A cursor that is older
//! than that buffer is *stale*.
//!
//! A watch's *position* in a partition is the log index and the watermark up to which it has sent the changes. A
//! *cursor* encodes the positions in all watched partitions, so that a client can resume.

use std::collections::BTreeMap;
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::{join_all, spawn, try_join_all};
use node::error::Error;
use node::fairness::Owner;
use node::fairness::turns::Reader;
use node::partition::Partition;
use node::replica::change_waiters::ChangeWaiter;
use node::validate::Violations;
use parking_lot::Mutex;
use proto::v1;
use rpc::calls::MessageStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::TriggerHandler;
use super::list::filter_to_query;
use super::watch_reads::{
    ChangedIds, CheckAndRetainChangesQuery, ListPageQuery, RETAIN_CHANGES_FOR, TriggersByIdQuery, WaitForChangesQuery,
    WatchSelection,
};

pub use super::watch_reads::WatchPosition;

/// The number of events that are buffered for a slow connection.
const EVENT_BUFFER: usize = 64;
/// The number of changed triggers that are read at once.
const IDS_PER_READ: usize = 64;
/// The timeout of a read. It is longer than the longest wait for changes.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const RETAIN_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a partition without a leader is read again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

type EventSender = mpsc::Sender<Result<v1::WatchResponse, Status>>;

impl TriggerHandler {
    /// Validates a watch request.
    pub(crate) fn prepare_watch(&self, message: v1::WatchRequest) -> Result<PreparedWatch, Error> {
        let mut v = Violations::new();
        let namespace = v.check_namespace_or_default("namespace", message.namespace);
        if !message.id.is_empty() {
            v.check_trigger_id("id", &message.id);
        }
        let filter = message.filter.unwrap_or_default();
        let namespace = filter_to_query(&mut v, namespace, filter.clone()).namespace;
        let positions = parse_cursor(&message.cursor);
        v.require(positions.is_some(), "cursor", || "expected the cursor of an earlier event".into());
        v.into_result(())?;
        let is_resumed = !message.cursor.is_empty();
        let id = Some(message.id).filter(|id| !id.is_empty());
        let partitions: Vec<Partition> = match &id {
            Some(id) => vec![self.node.partition_of(&namespace, id).clone()],
            None => self.node.partitions().to_vec(),
        };
        let mut positions = positions.unwrap_or_default();
        let may_be_stale = |(number, position): (&u32, &WatchPosition)| {
            let has_all_changes = |partition: &Partition| {
                partition
                    .member_replica_with_data()
                    .is_some_and(|replica| replica.published_state().buffers_all_changes_after(position.index))
            };
            self.node.partition(*number).is_ok_and(|partition| !has_all_changes(partition))
        };
        if positions.iter().any(may_be_stale) {
            // A cursor from before `restore --partitions` lacks the new partitions. It is stale in them too.
            for partition in &partitions {
                positions.entry(partition.number()).or_default();
            }
        }
        if is_resumed && partitions.iter().any(|partition| !positions.contains_key(&partition.number())) {
            return Err(Error::invalid("cursor", "expected the cursor of a watch with the same id and filter"));
        }
        let selection = WatchSelection { namespace, id, filter };
        Ok(PreparedWatch { node: self.node.clone(), selection, partitions, positions, is_resumed })
    }
}

/// A validated watch that has not started yet.
pub(crate) struct PreparedWatch {
    node: Node,
    selection: WatchSelection,
    partitions: Vec<Partition>,
    positions: BTreeMap<u32, WatchPosition>,
    is_resumed: bool,
}

impl PreparedWatch {
    pub fn namespace(&self) -> &str {
        &self.selection.namespace
    }

    /// Discards a cursor that is too old, so that the watch lists again instead of failing with STALE_CURSOR.
    pub(crate) async fn without_stale_cursor(self) -> PreparedWatch {
        let node = &self.node;
        let mut queries = Vec::new();
        for partition in &self.partitions {
            let Some(position) = self.positions.get(&partition.number()) else { continue };
            let query = CheckAndRetainChangesQuery { after_index: Some(position.index), should_retain: false };
            queries.push(async move {
                node.query_partition(partition, &query, CallContext::with_timeout(RETAIN_QUERY_TIMEOUT)).await
            });
        }
        let responses = join_all(queries).await;
        if responses.into_iter().flatten().all(|response| response.has_all_changes) {
            self
        } else {
            PreparedWatch { is_resumed: false, positions: BTreeMap::new(), ..self }
        }
    }

    /// Starts the watch, and returns its events.
    pub fn start_stream(self) -> MessageStream<v1::WatchResponse> {
        let PreparedWatch { node, selection, partitions, positions, is_resumed } = self;
        let (events, stream) = mpsc::channel(EVENT_BUFFER);
        let progress = Mutex::new(WatchProgress { positions, waiters: BTreeMap::new() });
        let watch = RunningWatch { node, selection, partitions, progress, events };
        spawn(async move {
            let result = tokio::select! {
                result = watch.run(is_resumed) => result,
                () = watch.retain_remote_changes(), if watch.selection.id.is_none() => Ok(()),
                () = watch.events.closed() => Ok(()),
                () = watch.node.lifecycle().wait_until_stopping() => Err(Error::ShuttingDown),
            };
            watch.progress.lock().waiters.clear();
            if let Err(error) = result {
                // The client may have disconnected already.
                let _ = watch.events.send(Err(error.into())).await;
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }
}

/// A running watch.
struct RunningWatch {
    node: Node,
    selection: WatchSelection,
    partitions: Vec<Partition>,
    progress: Mutex<WatchProgress>,
    events: EventSender,
}

/// The positions of a watch, by partition.
struct WatchProgress {
    positions: BTreeMap<u32, WatchPosition>,
    /// For a watch of many triggers, a waiter in each replica on this node. It follows the entries that do not concern
    /// the watch, and keeps the unsent changes in the buffer, however slow the client is.
    waiters: BTreeMap<u32, ChangeWaiter>,
}

impl WatchProgress {
    /// Returns a position that is at least `position`, and up to which a partition has nothing more to send.
    fn latest_position(&self, partition: u32, position: WatchPosition) -> WatchPosition {
        self.waiters.get(&partition).map_or(position, |waiter| position.past_unrelated_entries(waiter))
    }

    fn cursor(&self) -> String {
        let latest =
            |(partition, position): (&u32, &WatchPosition)| (*partition, self.latest_position(*partition, *position));
        encode_cursor(&self.positions.iter().map(latest).collect())
    }
}

impl RunningWatch {
    async fn run(&self, is_resumed: bool) -> Result<(), Error> {
        // Take the positions before reading the rows, so that a concurrent change is sent twice and not missed.
        let started: Vec<_> = self.partitions.iter().map(|partition| self.init_position(partition)).collect();
        let positions = try_join_all(started).await?;
        if !is_resumed {
            let owner = Owner { namespace: &self.selection.namespace, is_operator: false };
            for partition in &self.partitions {
                Reader::new(self.node.fairness(), owner).run(self.send_current_matches(partition)).await?;
            }
            // `Synced` marks the end of the listing, and carries no trigger.
            self.send(v1::WatchEventKind::Synced, None).await;
        }
        // The queries run as separate tasks. Otherwise, while this task waits for a slow client, their responses would
        // stay unread on the connection between the nodes.
        let mut change_queries = JoinSet::new();
        for (partition, position) in self.partitions.iter().zip(positions) {
            change_queries.spawn(next_changes(self.node.clone(), partition.clone(), self.selection.clone(), position));
        }
        while let Some(joined) = change_queries.join_next().await {
            let (partition, changes) = joined.map_err(|error| Error::Internal(error.to_string()))??;
            // Events carry the old position, so that a client can resume after any of them. A duplicate is harmless,
            // and a gap is not.
            for ids in changes.ids.chunks(IDS_PER_READ) {
                self.send_matching(&partition, ids.to_vec(), v1::WatchEventKind::Changed).await?;
            }
            let position = self.advance_to(&partition, changes.position);
            change_queries.spawn(next_changes(self.node.clone(), partition, self.selection.clone(), position));
        }
        Ok(())
    }

    /// Returns the position at which the watch starts in a partition: that of its cursor, or else the current one.
    async fn init_position(&self, partition: &Partition) -> Result<WatchPosition, Error> {
        let resumed_at = self.progress.lock().positions.get(&partition.number()).copied();
        let position = match resumed_at {
            Some(position) => position,
            None => {
                let query = CheckAndRetainChangesQuery {
                    after_index: None,
                    should_retain: self.selection.id.is_none() && partition.member_replica_with_data().is_none(),
                };
                self.node.query_partition(partition, &query, CallContext::with_timeout(READ_TIMEOUT)).await?.position
            }
        };
        Ok(self.advance_to(partition, position))
    }

    /// Sends the current matches of a partition.
    async fn send_current_matches(&self, partition: &Partition) -> Result<(), Error> {
        if let Some(id) = &self.selection.id {
            return self.send_matching(partition, vec![id.clone()], v1::WatchEventKind::Listed).await;
        }
        let mut query = ListPageQuery { selection: self.selection.clone(), after: Vec::new() };
        loop {
            let page = query_with_retry(&self.node, partition, &query).await?;
            for trigger in page.triggers {
                self.send(v1::WatchEventKind::Listed, Some(trigger)).await;
            }
            if page.next.is_empty() {
                return Ok(());
            }
            query.after = page.next;
        }
    }

    /// Sends the triggers with these ids that match.
    async fn send_matching(
        &self,
        partition: &Partition,
        ids: Vec<String>,
        kind: v1::WatchEventKind,
    ) -> Result<(), Error> {
        let query = TriggersByIdQuery { selection: self.selection.clone(), ids };
        for trigger in query_with_retry(&self.node, partition, &query).await?.triggers {
            self.send(kind, Some(trigger)).await;
        }
        Ok(())
    }

    /// Records that everything up to `position` has been sent, or is about to be listed. Returns the position from
    /// which the watch continues.
    fn advance_to(&self, partition: &Partition, position: WatchPosition) -> WatchPosition {
        let mut progress = self.progress.lock();
        let position = progress.latest_position(partition.number(), position);
        progress.positions.insert(partition.number(), position);
        if let Some(replica) = partition.local_replica().filter(|_| self.selection.id.is_none()) {
            let waiter = replica.published_state().wait_for_change_after(position.index, self.selection.scope());
            progress.waiters.insert(partition.number(), waiter);
        } else {
            progress.waiters.remove(&partition.number());
        }
        position
    }

    /// Makes the leaders on other nodes keep the changes that the watch has not sent yet, until dropped.
    async fn retain_remote_changes(&self) {
        loop {
            let mut queries = Vec::new();
            for partition in self.partitions.iter().filter(|partition| partition.member_replica_with_data().is_none()) {
                let Some(index) =
                    self.progress.lock().positions.get(&partition.number()).map(|position| position.index)
                else {
                    continue;
                };
                let query = CheckAndRetainChangesQuery { after_index: Some(index), should_retain: true };
                queries.push(async move {
                    self.node.query_partition(partition, &query, CallContext::with_timeout(RETAIN_QUERY_TIMEOUT)).await
                });
            }
            // A failure matters only if the client is also slow, and then the watch ends with STALE_CURSOR.
            join_all(queries).await;
            tokio::time::sleep(RETAIN_CHANGES_FOR / 3).await;
        }
    }

    async fn send(&self, kind: v1::WatchEventKind, trigger: Option<v1::Trigger>) {
        // A listing cannot be resumed: the next watch lists again.
        let cursor = if kind == v1::WatchEventKind::Listed { String::new() } else { self.progress.lock().cursor() };
        // Clients of 0.7.0 fail without this confirmation.
        let options_applied = self.selection.filter.dead_letters.is_some();
        // If the client has disconnected, the task ends through `events.closed()`.
        let _ = self.events.send(Ok(v1::WatchResponse { kind: kind as i32, trigger, cursor, options_applied })).await;
    }
}

/// Waits for the changes of a partition after a position.
async fn next_changes(
    node: Node,
    partition: Partition,
    selection: WatchSelection,
    after: WatchPosition,
) -> Result<(Partition, ChangedIds), Error> {
    let query =
        WaitForChangesQuery { selection, after, is_from_other_node: partition.member_replica_with_data().is_none() };
    let changes = query_with_retry(&node, &partition, &query).await?;
    Ok((partition, changes))
}

/// Runs a query of a watch that has started. It waits for a partition that has no leader, because nothing changes there
/// meanwhile. It fails if a replica here has halted, or if this node has left the cluster.
async fn query_with_retry<Q: Query>(node: &Node, partition: &Partition, query: &Q) -> Result<Q::Response, Error> {
    // A replica that has halted cannot be read, but its Raft group still counts it.
    let is_local_replica_closed = || partition.local_replica().is_none() && !partition.raft_group().has_no_replica();
    loop {
        match node.query_partition(partition, query, CallContext::with_timeout(READ_TIMEOUT)).await {
            // Every member has a replica of partition 0, the settings replica.
            Err(Error::NoQuorum { .. }) if !is_local_replica_closed() && node.settings_replica().is_ok() => {}
            response => return response,
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

pub fn encode_cursor(positions: &BTreeMap<u32, WatchPosition>) -> String {
    let bytes: Vec<u8> = positions
        .iter()
        .flat_map(|(partition, position)| {
            let watermark = position.watermark_ms;
            [&partition.to_be_bytes()[..], &position.index.to_be_bytes(), &watermark.to_be_bytes()].concat()
        })
        .collect();
    hex::encode(&bytes)
}

pub fn parse_cursor(text: &str) -> Option<BTreeMap<u32, WatchPosition>> {
    let bytes = hex::decode(text).ok()?;
    let (records, rest) = bytes.as_chunks::<20>();
    let positions = records.iter().map(|record| {
        let (partition, rest) = record.split_first_chunk::<4>()?;
        let (index, watermark) = rest.split_first_chunk::<8>()?;
        let watermark = u64::from_be_bytes(watermark.try_into().ok()?);
        let position = WatchPosition { index: u64::from_be_bytes(*index), watermark_ms: watermark };
        Some((u32::from_be_bytes(*partition), position))
    });
    if rest.is_empty() { positions.collect() } else { None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn cursors_round_trip() {
        let positions: BTreeMap<u32, WatchPosition> = [
            (0, WatchPosition { index: 7, watermark_ms: 1_000 }),
            (3, WatchPosition { index: u64::MAX, watermark_ms: 0 }),
        ]
        .into();
        assert_eq!(parse_cursor(&encode_cursor(&positions)), Some(positions));
        assert_eq!(parse_cursor(""), Some(BTreeMap::new()));
        assert_eq!(parse_cursor("00"), None);
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in ".*") {
            let _ = parse_cursor(&text);
        }
    }
}
