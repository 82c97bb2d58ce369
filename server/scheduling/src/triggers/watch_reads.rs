//! The reads in one partition for a *watch*, a client's stream of changes to triggers. They keep no state, so a watch
//! continues when a leader or a replica moves.
//!
//! `node::replica::change_buffer` keeps the changes of commands for a while, which makes a watch resumable. Triggers
//! that fire only because time passes are found by reading the rows between two watermarks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::cluster::queries::{Query, RESPONSE_BYTES_MAX};
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Replica;
use node::partition::triggers::trigger_to_proto;
use node::replica::change_buffer::ChangeKind;
use node::replica::feed::ApplyProgress;
use node::validate::Violations;
use prost::Message;
use proto::v1;
use scheduler::lane::{Class, LaneId, Position};
use scheduler::read::{self, Cursor, ListQuery, TriggerView};
use scheduler::store::StoreError;
use scheduler::time::Timestamp;
use tokio::time::Instant;

use super::list::filter_to_query;

/// The number of rows in one read.
const ROWS_PER_READ: usize = 1_000;
/// How long a replica keeps changes for a watch on another node, unless that renews its request.
pub(super) const RETAIN_CHANGES_FOR: Duration = Duration::from_secs(10);
/// If no new entry concerns a watch on another node, the replica waits up to this long before it responds with only its
/// new position. That avoids a response for every entry.
const EMPTY_RESPONSE_DELAY: Duration = Duration::from_millis(500);
/// The longest wait for an entry.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The position of a watch in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct WatchPosition {
    /// Changes up to this log index have been sent.
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    /// Triggers that fired up to this time have been sent.
    #[prost(uint64, tag = "2")]
    pub(super) watermark_ms: u64,
}

impl From<ApplyProgress> for WatchPosition {
    fn from(progress: ApplyProgress) -> WatchPosition {
        WatchPosition { index: progress.index, watermark_ms: progress.watermark.as_millis() }
    }
}

/// The triggers that a watch covers. The fields have been validated.
#[derive(Clone, Message)]
pub(super) struct WatchSelection {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The id of one trigger, or unset for all that match.
    #[prost(string, optional, tag = "2")]
    pub id: Option<String>,
    #[prost(message, required, tag = "3")]
    pub filter: v1::TriggerFilter,
}

/// Asks for a replica's position, and whether it has all changes after an index.
#[derive(Message)]
pub(super) struct CheckAndRetainChangesQuery {
    /// A log index. If unset, the replica's applied index is used.
    #[prost(uint64, optional, tag = "1")]
    pub after_index: Option<u64>,
    /// Whether to keep these changes for [`RETAIN_CHANGES_FOR`].
    #[prost(bool, tag = "2")]
    pub should_retain: bool,
}

#[derive(Message)]
pub(super) struct RetainedChanges {
    #[prost(message, required, tag = "1")]
    pub position: WatchPosition,
    #[prost(bool, tag = "2")]
    pub has_all_changes: bool,
}

impl Query for CheckAndRetainChangesQuery {
    const NAME: &'static str = "watch.keep";
    type Response = RetainedChanges;

    async fn run(&self, replica: &Replica) -> Result<RetainedChanges, Error> {
        let position = WatchPosition::from(*replica.published_state().watch_apply_progress().borrow());
        let index = self.after_index.unwrap_or(position.index);
        if self.should_retain {
            let changes_pin = replica.published_state().pin_changes_after(index);
            spawn(async move {
                tokio::time::sleep(RETAIN_CHANGES_FOR).await;
                drop(changes_pin);
            });
        }
        let has_all_changes = replica.published_state().buffers_all_changes_after(index);
        replica.check_open()?;
        Ok(RetainedChanges { position, has_all_changes })
    }
}

/// Asks for a page of the current matches.
#[derive(Message)]
pub(super) struct ListPageQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    /// Empty for the first page.
    #[prost(bytes = "vec", tag = "2")]
    pub after: Vec<u8>,
}

#[derive(Message)]
pub(super) struct MatchingTriggers {
    #[prost(message, repeated, tag = "1")]
    pub triggers: Vec<v1::Trigger>,
    /// The start of the next page of a list. Empty after the last.
    #[prost(bytes = "vec", tag = "2")]
    pub next: Vec<u8>,
}

impl Query for ListPageQuery {
    const NAME: &'static str = "watch.list";
    type Response = MatchingTriggers;

    async fn run(&self, replica: &Replica) -> Result<MatchingTriggers, Error> {
        let query = ListQuery {
            current_time: replica.time_for_expiry_checks(),
            ..SelectionReader::new(replica, &self.selection).query
        };
        let page = replica.read_local(|rows| read::list(rows, &query, Cursor::from_bytes(&self.after)))?;
        Ok(MatchingTriggers {
            triggers: page.items.into_iter().map(|view| trigger_to_proto(replica, view)).collect(),
            next: page.next_cursor.map(|cursor| cursor.to_bytes().to_vec()).unwrap_or_default(),
        })
    }
}

/// Asks for the triggers with these ids that match.
#[derive(Message)]
pub(super) struct TriggersByIdQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    #[prost(string, repeated, tag = "2")]
    pub ids: Vec<String>,
}

impl Query for TriggersByIdQuery {
    const NAME: &'static str = "watch.get";
    type Response = MatchingTriggers;

    async fn run(&self, replica: &Replica) -> Result<MatchingTriggers, Error> {
        let reader = SelectionReader::new(replica, &self.selection);
        let mut matching = MatchingTriggers::default();
        for id in &self.ids {
            let view = reader.get(id)?.filter(|view| reader.matches(view));
            matching.triggers.extend(view.map(|view| trigger_to_proto(replica, view)));
        }
        Ok(matching)
    }
}

/// Waits for entries after a position, and asks for the ids of the triggers that they may have changed.
#[derive(Message)]
pub(super) struct WaitForChangesQuery {
    #[prost(message, required, tag = "1")]
    pub selection: WatchSelection,
    #[prost(message, required, tag = "2")]
    pub after: WatchPosition,
    /// Whether the watch runs on another node.
    #[prost(bool, tag = "3")]
    pub is_from_other_node: bool,
}

#[derive(Message)]
pub(super) struct ChangedIds {
    #[prost(string, repeated, tag = "1")]
    pub ids: Vec<String>,
    #[prost(message, required, tag = "2")]
    pub position: WatchPosition,
}

impl Query for WaitForChangesQuery {
    const NAME: &'static str = "watch.changes";
    type Response = ChangedIds;

    async fn run(&self, replica: &Replica) -> Result<ChangedIds, Error> {
        let reader = SelectionReader::new(replica, &self.selection);
        let mut progress = replica.published_state().watch_apply_progress();
        let started = Instant::now();
        let mut position = self.after;
        loop {
            let applied = WatchPosition::from(*progress.borrow_and_update());
            // The watch's position may come from a replica that was ahead of this one.
            if applied.index > position.index {
                let ids = reader.changed_ids(position, applied);
                // A replica that was removed meanwhile has lost its changes. Report the removal, and not `StaleCursor`,
                // which means that the watch cannot continue from its position.
                replica.check_open()?;
                let changes = ChangedIds { ids: ids?, position: applied };
                if self.is_from_other_node && changes.encoded_len() > RESPONSE_BYTES_MAX {
                    return Err(Error::StaleCursor);
                }
                if !changes.ids.is_empty() || !self.is_from_other_node {
                    return Ok(changes);
                }
                position = applied;
            }
            replica.check_open()?;
            let until = started + if position == self.after { WAIT_MAX } else { EMPTY_RESPONSE_DELAY };
            if Instant::now() >= until || tokio::time::timeout_at(until, progress.changed()).await.is_err() {
                return Ok(ChangedIds { ids: Vec::new(), position });
            }
        }
    }
}

/// Reads the triggers that a watch covers from a replica.
struct SelectionReader<'a> {
    replica: &'a Replica,
    id: Option<&'a str>,
    query: ListQuery,
}

impl<'a> SelectionReader<'a> {
    fn new(replica: &'a Replica, selection: &'a WatchSelection) -> SelectionReader<'a> {
        // The selection has been validated, so violations are ignored.
        let query = filter_to_query(&mut Violations::new(), selection.namespace.clone(), selection.filter.clone());
        SelectionReader { replica, id: selection.id.as_deref(), query: ListQuery { limit: ROWS_PER_READ, ..query } }
    }

    fn get(&self, id: &str) -> Result<Option<TriggerView>, Error> {
        let now = self.replica.time_for_expiry_checks();
        self.replica.read_few_rows_local(|rows| read::get_if_retained_at(rows, &self.query.namespace, id, now))
    }

    /// Returns the triggers that a command changed between two positions, or that fired between them.
    fn changed_ids(&self, from: WatchPosition, to: WatchPosition) -> Result<Vec<String>, Error> {
        if let Some(id) = self.id {
            // A trigger's receipt records the log index of its last change, so no other trigger has to be read.
            let has_new_receipt = |view: &TriggerView| (from.index + 1..=to.index).contains(&view.receipt.log_index);
            // The exception is a change in what blocks the trigger, such as its dependencies. That leaves the receipt
            // as it is.
            let is_this_trigger = |kind: &ChangeKind| match kind {
                ChangeKind::TriggerChanged { namespace, id: changed } => {
                    changed == id && **namespace == self.query.namespace
                }
                ChangeKind::OverdueTriggersFired { .. } => false,
            };
            // `changes_after` returns `None` if the buffer has dropped some of the changes.
            let may_have_new_obstacles = |view: &TriggerView| {
                view.content.as_ref().is_some_and(|content| content.links.is_some())
                    && self
                        .replica
                        .published_state()
                        .changes_after(from.index, is_this_trigger)
                        .is_none_or(|found| !found.is_empty())
            };
            let is_changed = |view: &TriggerView| has_new_receipt(view) || may_have_new_obstacles(view);
            return Ok(Vec::from_iter(self.get(id)?.filter(is_changed).map(|view| view.id)));
        }
        let concerns_namespace = |kind: &ChangeKind| match kind {
            ChangeKind::TriggerChanged { namespace, .. } => **namespace == self.query.namespace,
            ChangeKind::OverdueTriggersFired { .. } => true,
        };
        let mut ids = BTreeSet::new();
        let mut released = BTreeMap::new();
        for change in
            self.replica.published_state().changes_after(from.index, concerns_namespace).ok_or(Error::StaleCursor)?
        {
            match change.kind {
                ChangeKind::TriggerChanged { id, .. } => drop(ids.insert(id)),
                // A paused or rate-limited lane has let the triggers past `after` fire. Keep the lane's first such
                // change, because it has the earliest position.
                ChangeKind::OverdueTriggersFired { lane, after } => drop(released.entry(lane).or_insert(after)),
            }
        }
        if to.watermark_ms > from.watermark_ms || !released.is_empty() {
            let [from, to] = [from, to].map(|position| Timestamp::from_millis(position.watermark_ms));
            ids.extend(self.replica.read_local(|rows| self.fired_since(rows, from, to, &released))?);
        }
        Ok(ids.into_iter().collect())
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
        for topic in self.replica.published_state().topics().iter() {
            let wanted = topic.namespace == self.query.namespace
                && self.query.topic.as_ref().is_none_or(|name| *name == topic.name);
            if !wanted {
                continue;
            }
            for class in [Class::High, Class::Normal, Class::Low] {
                let lane = topic.lane(class);
                let due = Position::last_possible_at(from);
                let mut after = Some(released.get(&lane).map_or(due, |released| due.min(*released)));
                while let Some(cursor) = after {
                    // `usize::MAX`: no limit on bytes.
                    let page = read::fired_unfinished_rows(
                        rows,
                        lane,
                        cursor,
                        Position::last_possible_at(to),
                        ROWS_PER_READ,
                        usize::MAX,
                    )?;
                    ids.extend(page.rows.into_iter().map(|row| row.id));
                    after = page.next_after;
                }
            }
        }
        Ok(ids)
    }

    fn matches(&self, view: &TriggerView) -> bool {
        self.query.topic.as_ref().is_none_or(|topic| *topic == view.topic)
            && self.query.matches_except_namespace_and_topic(view)
    }
}
