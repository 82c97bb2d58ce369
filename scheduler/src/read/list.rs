//! Lists the triggers that match a filter, page by page, in the order of the stored keys.

use crate::command::Label;
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::error_group;
use crate::record::links::PARENT_LABEL;
use crate::reply::TriggerStatus;
use crate::state::topics::Topics;
use crate::store::{Direction, Read, StoreError};
use crate::time::Timestamp;

use super::history::HistoryReader;
use super::links::add_link_state;
use super::scan::{ENDED_STATES, LaneScan};
use super::view::TriggerView;

/// Number of rows scanned for one page. If few match, the page may be short.
const ROWS_MAX: usize = 20_000;

/// The filter and page size of a list. A trigger must meet every condition.
#[derive(Clone, Debug)]
pub struct ListQuery {
    pub namespace: String,
    /// `None` matches every topic.
    pub topic: Option<String>,
    /// An empty list matches every state. `Fired` also matches `Retrying`.
    pub states: Vec<TriggerStatus>,
    /// Inclusive. If a trigger was scheduled for the past or delayed by links, its requested due time is compared.
    pub due_from: Option<Timestamp>,
    /// Exclusive.
    pub due_to: Option<Timestamp>,
    /// Labels that must all be present with these values. An ended trigger always matches the label `parent` with its
    /// parent's id, and `history` decides about its other labels.
    pub labels: Vec<Label>,
    pub history: HistoryUse,
    /// Only a list by time can be descending.
    pub direction: Direction,
    /// Matches only triggers in a blocked lane.
    pub only_blocked: bool,
    /// Matches only triggers in a retry lane.
    pub only_retrying: bool,
    /// Matches no trigger that has ended. A dead letter ends when it is dropped.
    pub only_unfinished: bool,
    /// Matches only the dead letters that meet these conditions, and have not been dropped.
    pub dead_letter_filter: Option<DeadLetterFilter>,
    /// Maximum number of triggers on a page.
    pub limit: usize,
    /// The size at which a page ends. It may be exceeded by one trigger.
    pub page_bytes_max: usize,
    /// The time at which retention is evaluated, if it is later than the watermark.
    pub current_time: Timestamp,
}

/// How a list uses the [history](crate::record::history) of triggers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum HistoryUse {
    Ignored = 0,
    /// Labels match the completed, cancelled and aborted triggers whose state the query names.
    SearchedInNamedStates = 1,
    /// Labels match all ended triggers, and each view has its history.
    Returned = 2,
}

/// The conditions on a dead letter. The default matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterFilter {
    /// A part of the error, in lower case.
    pub error_contains: String,
    /// The [`error_group`] of the error: its text with `*` in place of ids, times and the like. Empty matches every
    /// group.
    pub error_group: String,
    /// The earliest time at which it became a dead letter, inclusive. That time is the `due` of its position.
    pub died_from: Option<Timestamp>,
    /// Exclusive.
    pub died_to: Option<Timestamp>,
}

/// The position after which a list continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub lane: LaneId,
    pub position: Position,
}

/// Part of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// Ordered by topic, lane and position. A page may be short or empty and still have a next page.
    pub items: Vec<TriggerView>,
    /// `None` on the last page.
    pub next_cursor: Option<Cursor>,
}

impl Cursor {
    /// Encodes the cursor for clients.
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        // A cursor is the key of a trigger row without the table's tag.
        bytes.copy_from_slice(&keys::trigger(self.lane, self.position)[1..]);
        bytes
    }

    /// Decodes a cursor, or returns `None` if the bytes are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut key = vec![keys::TRIGGER];
        key.extend_from_slice(bytes);
        Some(Cursor { lane: keys::lane_of(&key)?, position: keys::position_of(&key)? })
    }
}

impl DeadLetterFilter {
    fn matches(&self, view: &TriggerView) -> bool {
        view.lane.class() == Class::Dead
            && self.died_from.is_none_or(|from| view.position.due >= from)
            && self.died_to.is_none_or(|to| view.position.due < to)
            && (self.error_contains.is_empty() || view.last_error.to_lowercase().contains(&self.error_contains))
            && (self.error_group.is_empty() || error_group(&view.last_error) == self.error_group)
    }
}

impl Default for ListQuery {
    fn default() -> Self {
        ListQuery {
            namespace: String::new(),
            topic: None,
            states: Vec::new(),
            due_from: None,
            due_to: None,
            labels: Vec::new(),
            history: HistoryUse::Ignored,
            direction: Direction::Ascending,
            only_blocked: false,
            only_retrying: false,
            only_unfinished: false,
            dead_letter_filter: None,
            limit: 100,
            page_bytes_max: usize::MAX,
            current_time: Timestamp::MIN,
        }
    }
}

impl ListQuery {
    /// Returns the query for all dead letters of a namespace.
    pub fn of_dead_letters(namespace: &str) -> ListQuery {
        let dead_letters = Some(DeadLetterFilter::default());
        ListQuery { namespace: namespace.to_owned(), dead_letter_filter: dead_letters, ..ListQuery::default() }
    }

    /// Returns whether a trigger meets the conditions. Namespace and topic are not checked.
    pub fn matches_except_namespace_and_topic(&self, view: &TriggerView) -> bool {
        let has_label = |label: &Label| match &view.content {
            Some(content) => content.labels.contains(label),
            None => label.key == PARENT_LABEL && !label.value.is_empty() && label.value == view.former_parent,
        };
        self.labels.iter().all(has_label) && self.matches_state_and_time(view)
    }

    /// Returns whether the query has labels that the kept labels of ended triggers can match.
    pub fn may_search_history(&self) -> bool {
        let has_ended_state = match self.history {
            HistoryUse::Ignored => false,
            HistoryUse::SearchedInNamedStates => {
                self.labels.iter().any(|label| label.key != PARENT_LABEL)
                    && self
                        .states
                        .iter()
                        .any(|state| *state != TriggerStatus::DeadLettered && ENDED_STATES.contains(state))
            }
            HistoryUse::Returned => ENDED_STATES.iter().any(|state| self.includes_state(*state)),
        };
        has_ended_state && !self.labels.is_empty() && !self.only_blocked && self.dead_letter_filter.is_none()
    }

    /// Adds the parts of a view that need further rows.
    pub(super) fn complete_view(
        &self,
        store: &dyn Read,
        history: &mut HistoryReader,
        view: TriggerView,
    ) -> Result<TriggerView, StoreError> {
        let view = add_link_state(store, view)?;
        if self.history == HistoryUse::Returned { history.add_history(store, view) } else { Ok(view) }
    }

    pub(super) fn matches_state_and_time(&self, view: &TriggerView) -> bool {
        let due = view.requested_due.unwrap_or(view.due);
        self.includes_state(view.state)
            && self.due_from.is_none_or(|from| due >= from)
            && self.due_to.is_none_or(|to| due < to)
            && (!self.only_blocked || view.is_blocked())
            && self.dead_letter_filter.as_ref().is_none_or(|filter| filter.matches(view))
    }

    pub(super) fn includes_state(&self, state: TriggerStatus) -> bool {
        let is_named = self.states.is_empty()
            || self.states.contains(&state)
            || state == TriggerStatus::Retrying && self.states.contains(&TriggerStatus::Fired);
        is_named && (!self.only_retrying || state == TriggerStatus::Retrying)
    }

    /// Returns whether a page with these items, whose total size is `bytes`, has no room for more.
    pub(super) fn is_page_full(&self, items: &[TriggerView], bytes: usize) -> bool {
        !items.is_empty() && (items.len() >= self.limit || bytes >= self.page_bytes_max)
    }
}

/// Returns the sort key of a lane in a list. The blocked lane of a topic comes first, so that a trigger that is
/// unblocked between two pages is not missed.
fn list_order(lane: LaneId) -> (TopicId, bool, Class) {
    (lane.topic(), lane.class() != Class::Blocked, lane.class())
}

/// Lists triggers by topic, lane and position. Ended triggers are included while they are retained.
pub fn list(store: &dyn Read, query: &ListQuery, after: Option<Cursor>) -> Result<Page, StoreError> {
    let topics = Topics::load(store)?;
    let mut scans = LaneScan::of_matching_lanes(store, &topics, query)?;
    scans.retain(|scan| after.is_none_or(|cursor| list_order(scan.lane) >= list_order(cursor.lane)));
    scans.sort_by_key(|scan| list_order(scan.lane));
    let mut items = Vec::new();
    let mut rows_read = 0;
    let mut bytes = 0;
    let mut history = HistoryReader::default();
    for mut scan in scans {
        let lane = scan.lane;
        // No trigger is at `Position::MIN`, so a cursor there skips none.
        let mut read_up_to = after.filter(|cursor| cursor.lane == lane).map_or(Position::MIN, |cursor| cursor.position);
        scan.from = scan.from.max(read_up_to.next_possible());
        loop {
            // A page ends early if the caller's deadline is near. It reads at least one chunk, so that a list always
            // advances.
            if rows_read >= ROWS_MAX || rows_read > 0 && store.is_out_of_time() {
                return Ok(Page { items, next_cursor: Some(Cursor { lane, position: read_up_to }) });
            }
            let chunk = scan.read_chunk(store, query.limit)?;
            rows_read += chunk.rows_read;
            for view in chunk.views {
                let position = view.position;
                let view = query.complete_view(store, &mut history, view)?;
                bytes += view.approximate_bytes();
                items.push(view);
                if query.is_page_full(&items, bytes) {
                    return Ok(Page { items, next_cursor: Some(Cursor { lane, position }) });
                }
            }
            let Some(next) = scan.next_position() else { break };
            read_up_to = next.previous_possible();
        }
    }
    Ok(Page { items, next_cursor: None })
}
