//! Watches triggers: lists the current matches, then sends every change.
//!
//! Any node serves a watch from its own replicas. They apply only committed entries, so no event can be undone, but a
//! replica may lag slightly. `node::replica::change_buffer` keeps the changes of commands for a while, which makes a
//! watch resumable. Triggers that fire only because time passes are found by reading the rows between two watermarks.

use std::collections::{BTreeMap, BTreeSet};

use node::Node;
use node::error::Error;
use node::partition::Partition;
use node::replica::change_buffer::{Changed, Hold};
use node::validate::Violations;
use proto::v1;
use rpc::calls::Answers;
use scheduler::lane::{Class, LaneId, Position};
use scheduler::read::{self, ListQuery, TriggerView};
use scheduler::store::StoreError;
use scheduler::time::Timestamp;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::TriggerHandler;
use super::list::query_of;

/// The number of events that are buffered for a slow connection.
const EVENTS_AHEAD: usize = 64;
/// The number of rows in one read.
const ROWS_AT_ONCE: usize = 1_000;

type Events = mpsc::Sender<Result<v1::WatchResponse, Status>>;

/// The position of a watch in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Changes up to this log index have been sent.
    index: u64,
    /// Triggers that fired up to this time have been sent.
    watermark: Timestamp,
}

/// A running watch.
struct Watch {
    namespace: String,
    /// The id of one trigger, or `None` for all that match.
    id: Option<String>,
    query: ListQuery,
    partitions: Vec<Partition>,
    places: BTreeMap<u32, Place>,
    holds: BTreeMap<u32, Hold>,
    events: Events,
}

impl TriggerHandler {
    /// Validates a watch request.
    pub(crate) fn prepare_watch(&self, message: v1::WatchRequest) -> Result<PreparedWatch, Error> {
        let mut v = Violations::new();
        let namespace = v.namespace("namespace", message.namespace);
        if !message.id.is_empty() {
            v.id("id", &message.id);
        }
        let mut query = query_of(&mut v, namespace, message.filter.unwrap_or_default());
        query.limit = ROWS_AT_ONCE;
        let namespace = query.namespace.clone();
        let places = parse_cursor(&message.cursor);
        v.require(places.is_some(), "cursor", || "expected the cursor of an earlier event".into());
        v.finish(())?;
        let resumed = !message.cursor.is_empty();
        let id = Some(message.id).filter(|id| !id.is_empty());
        let partitions: Vec<Partition> = match &id {
            Some(id) => vec![self.node.partition_of(&namespace, id).clone()],
            None => self.node.partitions().to_vec(),
        };
        let mut places = places.unwrap_or_default();
        let is_stale = |(number, place): (&u32, &Place)| {
            self.node.partition(*number).is_ok_and(|partition| !partition.feed().is_kept(place.index))
        };
        if places.iter().any(is_stale) {
            // A cursor from before `restore --partitions` lacks the new partitions. It is stale in them too.
            for partition in &partitions {
                places.entry(partition.number()).or_default();
            }
        }
        if resumed && partitions.iter().any(|partition| !places.contains_key(&partition.number())) {
            return Err(Error::invalid("cursor", "expected the cursor of a watch with the same id and filter"));
        }
        Ok(PreparedWatch { node: self.node.clone(), namespace, id, query, partitions, places, resumed })
    }
}

/// A validated watch that has not started yet.
pub(crate) struct PreparedWatch {
    node: Node,
    namespace: String,
    id: Option<String>,
    query: ListQuery,
    partitions: Vec<Partition>,
    places: BTreeMap<u32, Place>,
    resumed: bool,
}

impl PreparedWatch {
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Discards a cursor that is too old, so that the watch lists again instead of failing with STALE_CURSOR.
    pub(crate) fn without_stale_cursor(self) -> PreparedWatch {
        let is_kept = |partition: &Partition| {
            self.places.get(&partition.number()).is_none_or(|place| partition.feed().is_kept(place.index))
        };
        if self.partitions.iter().all(is_kept) {
            self
        } else {
            PreparedWatch { resumed: false, places: BTreeMap::new(), ..self }
        }
    }

    /// Starts the watch, and returns its events.
    pub fn stream(self) -> Answers<v1::WatchResponse> {
        let PreparedWatch { node, namespace, id, query, partitions, places, resumed } = self;
        let (events, stream) = mpsc::channel(EVENTS_AHEAD);
        let watch = Watch { namespace, id, query, partitions, places, holds: BTreeMap::new(), events: events.clone() };
        tokio::spawn(async move {
            let result = tokio::select! {
                result = watch.run(resumed) => result,
                () = events.closed() => Ok(()),
                () = node.stopping() => Err(Error::ShuttingDown),
            };
            if let Err(error) = result {
                // The client may have disconnected already.
                let _ = events.send(Err(error.into())).await;
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }
}

impl Watch {
    async fn run(mut self, resumed: bool) -> Result<(), Error> {
        if resumed {
            for partition in self.partitions.clone() {
                self.reach(&partition, self.places[&partition.number()]);
            }
        } else {
            for at in 0..self.partitions.len() {
                self.list(at).await?;
            }
            self.send(v1::WatchEventKind::Synced, None).await;
        }
        let mut progress: Vec<_> = self.partitions.iter().map(|partition| partition.feed().progress()).collect();
        loop {
            for (at, progress) in progress.iter_mut().enumerate() {
                progress.mark_unchanged();
                self.send_changes(at).await?;
            }
            let changed = progress.iter_mut().map(|progress| Box::pin(progress.changed()));
            let (result, _, _) = futures::future::select_all(changed).await;
            if result.is_err() {
                return Err(Error::ShuttingDown);
            }
        }
    }

    /// Sends the current matches, and records the position from which to continue.
    async fn list(&mut self, at: usize) -> Result<(), Error> {
        let partition = self.partitions[at].clone();
        // Take the position before reading the rows, so that a concurrent change is sent twice and not missed.
        let progress = *partition.feed().progress().borrow();
        let place = Place { index: progress.index, watermark: progress.watermark };
        self.reach(&partition, place);
        self.query.present = partition.log_time();
        if let Some(id) = self.id.clone() {
            let found = self.get(&partition, &id)?;
            if let Some(view) = found.filter(|view| self.matches(view)) {
                self.send(v1::WatchEventKind::Listed, Some((&partition, view))).await;
            }
            return Ok(());
        }
        let mut after = None;
        loop {
            let page = partition.read_local(|rows| read::list(rows, &self.query, after))?;
            for view in page.items {
                self.send(v1::WatchEventKind::Listed, Some((&partition, view))).await;
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Sends the changes since the last call.
    async fn send_changes(&mut self, at: usize) -> Result<(), Error> {
        let partition = self.partitions[at].clone();
        let number = partition.number();
        let place = self.places.get(&number).copied().unwrap_or_default();
        let now = *partition.feed().progress().borrow();
        if now.index < place.index {
            // The cursor comes from a node that was ahead of this one.
            return Ok(());
        }
        let ids = match &self.id {
            Some(id) => self.has_changed(&partition, id, place, now.index)?.then(|| id.clone()).into_iter().collect(),
            None => self.changed_ids(&partition, place, now.watermark)?,
        };
        // Events carry the old position, so that a client can resume after any of them. A duplicate is harmless, and a
        // gap is not.
        for id in ids {
            if let Some(view) = self.get(&partition, &id)?.filter(|view| self.matches(view)) {
                self.send(v1::WatchEventKind::Changed, Some((&partition, view))).await;
            }
        }
        self.reach(&partition, Place { index: now.index, watermark: now.watermark });
        Ok(())
    }

    /// Records that everything up to `place` has been sent, or is about to be listed. For a watch of many triggers,
    /// also keeps later changes in the buffer, however slow the client is.
    fn reach(&mut self, partition: &Partition, place: Place) {
        self.places.insert(partition.number(), place);
        if self.id.is_none() {
            self.holds
                .entry(partition.number())
                .or_insert_with(|| partition.feed().hold(place.index))
                .advance(place.index);
        }
    }

    fn get(&self, partition: &Partition, id: &str) -> Result<Option<TriggerView>, Error> {
        let now = partition.log_time();
        partition.find_local(|rows| read::get_at(rows, &self.namespace, id, now))
    }

    /// Returns whether a trigger changed between a position and an index. Its receipt has the index of its last change,
    /// so no other trigger is read.
    fn has_changed(&self, partition: &Partition, id: &str, place: Place, index: u64) -> Result<bool, Error> {
        Ok(self.get(partition, id)?.is_some_and(|view| (place.index + 1..=index).contains(&view.receipt.log_index)))
    }

    /// Returns the triggers that a command changed since `place`, or that fired up to `watermark`.
    fn changed_ids(
        &self,
        partition: &Partition,
        place: Place,
        watermark: Timestamp,
    ) -> Result<BTreeSet<String>, Error> {
        let is_ours =
            |what: &Changed| !matches!(what, Changed::Trigger { namespace, .. } if *namespace != self.namespace);
        let (mut ids, mut released) = (BTreeSet::new(), BTreeMap::new());
        for change in partition.feed().changes_after(place.index, is_ours).ok_or(Error::StaleCursor)? {
            match change.what {
                Changed::Trigger { id, .. } => drop(ids.insert(id)),
                // Of several releases in a lane, the first has the earliest position.
                Changed::Released { lane, after } => drop(released.entry(lane).or_insert(after)),
            }
        }
        if watermark > place.watermark || !released.is_empty() {
            ids.extend(partition.read_local(|rows| self.fired_since(rows, place.watermark, watermark, &released))?);
        }
        Ok(ids)
    }

    /// Returns the triggers that fired between two watermarks, because they became due or their lane released them.
    fn fired_since(
        &self,
        rows: &dyn scheduler::store::Read,
        from: Timestamp,
        to: Timestamp,
        released: &BTreeMap<LaneId, Position>,
    ) -> Result<Vec<String>, StoreError> {
        let mut ids = Vec::new();
        for topic in read::topics(rows)? {
            let wanted =
                topic.namespace == self.namespace && self.query.topic.as_ref().is_none_or(|name| *name == topic.name);
            if !wanted {
                continue;
            }
            for class in [Class::High, Class::Normal, Class::Low] {
                let lane = topic.lane(class);
                let due = Position::end_of(from);
                let mut after = Some(released.get(&lane).map_or(due, |released| due.min(*released)));
                while let Some(at) = after {
                    let found = read::due_rows(rows, lane, at, Position::end_of(to), ROWS_AT_ONCE, usize::MAX)?;
                    ids.extend(found.rows.into_iter().map(|row| row.id));
                    after = found.next;
                }
            }
        }
        Ok(ids)
    }

    fn matches(&self, view: &TriggerView) -> bool {
        self.query.topic.as_ref().is_none_or(|topic| *topic == view.topic) && self.query.matches(view)
    }

    async fn send(&self, kind: v1::WatchEventKind, found: Option<(&Partition, TriggerView)>) {
        let event = v1::WatchResponse {
            kind: kind as i32,
            trigger: found.map(|(partition, view)| node::partition::triggers::trigger(partition, view)),
            // A listing cannot be resumed: the next watch lists again.
            cursor: if kind == v1::WatchEventKind::Listed { String::new() } else { cursor_text(&self.places) },
        };
        // If the client has disconnected, the task ends through `events.closed()`.
        let _ = self.events.send(Ok(event)).await;
    }
}

pub fn cursor_text(places: &BTreeMap<u32, Place>) -> String {
    let bytes: Vec<u8> = places
        .iter()
        .flat_map(|(partition, place)| {
            let watermark = place.watermark.as_millis();
            [&partition.to_be_bytes()[..], &place.index.to_be_bytes(), &watermark.to_be_bytes()].concat()
        })
        .collect();
    hex::encode(&bytes)
}

pub fn parse_cursor(text: &str) -> Option<BTreeMap<u32, Place>> {
    let bytes = hex::decode(text).ok()?;
    let (records, rest) = bytes.as_chunks::<20>();
    let places = records.iter().map(|record| {
        let (partition, rest) = record.split_first_chunk::<4>()?;
        let (index, watermark) = rest.split_first_chunk::<8>()?;
        let watermark = u64::from_be_bytes(watermark.try_into().ok()?);
        let place = Place { index: u64::from_be_bytes(*index), watermark: Timestamp::from_millis(watermark) };
        Some((u32::from_be_bytes(*partition), place))
    });
    if rest.is_empty() { places.collect() } else { None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn cursors_come_back() {
        let places: BTreeMap<u32, Place> = [
            (0, Place { index: 7, watermark: Timestamp::from_millis(1_000) }),
            (3, Place { index: u64::MAX, watermark: Timestamp::MIN }),
        ]
        .into();
        assert_eq!(parse_cursor(&cursor_text(&places)), Some(places));
        assert_eq!(parse_cursor(""), Some(BTreeMap::new()));
        assert_eq!(parse_cursor("00"), None);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in ".*") {
            let _ = parse_cursor(&text);
        }
    }
}
