//! Reads one partition's input to the verdict on the next 24 hours, its *evidence*: each topic's expected work,
//! settings and executors. The leader takes it from the wheel, the counters and the dispatcher's status, so its cost
//! does not grow with the number of triggers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::{ControlFlow, Range};

use node::cluster::queries::Query;
use node::error::Error;
use node::extension::{Extension, Rush};
use node::leadership::canary;
use node::leadership::dispatch::DispatchStatus;
use node::partition::{Replica, backlog};
use node::validate::INTERNAL_NAME_PREFIX;
use proto::v1::Pause;
use scheduler::command::TopicSettings;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::read::ListQuery;
use scheduler::record::{EVERY_NAMESPACE, Topic};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::wheel::Wheel;
use scheduler::{keys, read};

use super::blocking_runs::{BlockingRun, Candidates};
use super::failing::{self, KeepFailing};
use super::{LEAD_TIME_MS, LOOKAHEAD_MS};
use crate::series::upcoming::{self, SeriesGroup};
use crate::topics::{delivery, pause};

/// The most wheel slots of a partition whose rows are read for more exact due times.
const NARROWED_SLOTS_MAX: usize = 64;
/// The most dead letters of a topic that are read in a partition with blocked work.
const DEAD_LETTERS_MAX: usize = 1_000;
/// The triggers of a rush are assumed to arrive evenly within this many seconds.
const RUSH_SECONDS: u64 = 60;

/// A namespace and the name of a topic.
pub(super) type NamespacedTopic = (String, String);

/// Asks for the evidence on one namespace, or on all.
#[derive(prost::Message)]
pub(super) struct EvidenceQuery {
    /// A name, or [`EVERY_NAMESPACE`].
    #[prost(string, tag = "1")]
    pub namespace: String,
}

#[derive(prost::Message)]
pub(super) struct PartitionEvidence {
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicEvidence>,
    /// Its leader is so new that executors may not have connected yet.
    #[prost(bool, tag = "2")]
    pub has_new_leader: bool,
    /// The topics that workers have polled recently, including those without work in this partition.
    #[prost(message, repeated, tag = "3")]
    pub polled_topics: Vec<PolledTopic>,
}

#[derive(prost::Message)]
pub(super) struct PolledTopic {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A topic in one partition. It may not exist there until its first trigger is scheduled.
#[derive(prost::Message)]
pub(super) struct TopicEvidence {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, required, tag = "3")]
    pub settings: TopicSettings,
    #[prost(uint64, tag = "4")]
    pub settings_version: u64,
    #[prost(message, optional, tag = "5")]
    pub pause: Option<Pause>,
    /// The work that has not been dispatched, whether or not it is due, counted by span of due times.
    #[prost(message, repeated, tag = "6")]
    pub cells: Vec<DueCell>,
    /// The active series of this topic. Those that differ only in their ids and payloads form one group.
    #[prost(message, repeated, tag = "7")]
    pub series: Vec<SeriesGroup>,
    /// The number of triggers that each trigger of this topic creates in other topics.
    #[prost(btree_map = "string, double", tag = "8")]
    pub follow_on_per_trigger: BTreeMap<String, f64>,
    /// A bit for each class of lane that has work.
    #[prost(uint32, tag = "9")]
    pub lane_class_bits: u32,
    #[prost(uint64, tag = "10")]
    pub running: u64,
    /// The triggers that are due and have not been dispatched, and for how long the oldest has been due.
    #[prost(uint64, tag = "11")]
    pub due_undispatched: u64,
    #[prost(uint64, tag = "12")]
    pub longest_undispatched_ms: u64,
    /// The blocked triggers that are due in the next 24 hours or before, and for how long the oldest has been due.
    #[prost(uint64, tag = "13")]
    pub blocked: u64,
    #[prost(uint64, tag = "14")]
    pub longest_blocked_ms: u64,
    /// Also true for a worker between two polls, and if the executors are unknown.
    #[prost(bool, tag = "15")]
    pub has_executor: bool,
    /// The number of deliveries that each executor accepts at once, unless it is 0.
    #[prost(btree_map = "string, uint32", tag = "16")]
    pub credit_by_executor: BTreeMap<String, u32>,
    /// The number of jobs that each executor runs at once. Field 17 is retired.
    #[prost(btree_map = "string, uint32", tag = "18")]
    pub handlers_by_executor: BTreeMap<String, u32>,
    /// The dead letters and the triggers that are being retried.
    #[prost(uint64, tag = "19")]
    pub dead_or_retrying: u64,
    /// The dead letters that other triggers wait for.
    #[prost(uint64, tag = "20")]
    pub blocking_dead_letters: u64,
    #[prost(message, repeated, tag = "21")]
    pub blocking_runs: Vec<BlockingRun>,
    /// The time at which one of `dead_or_retrying` last failed.
    #[prost(uint64, optional, tag = "22")]
    pub latest_failure_ms: Option<u64>,
    #[prost(bool, tag = "23")]
    pub has_unlisted_executors: bool,
    /// The part of `blocked` that is already due.
    #[prost(uint64, tag = "24")]
    pub due_blocked: u64,
    /// The part of `blocked` that becomes due within [`LEAD_TIME_MS`].
    #[prost(message, repeated, tag = "25")]
    pub blocked_cells: Vec<DueCell>,
    /// The slots of the concurrency limit in which jobs of an earlier leader may still run, and until when.
    #[prost(uint32, tag = "26")]
    pub held_back_slots: u32,
    #[prost(uint64, tag = "27")]
    pub slots_held_back_until_ms: u64,
    #[prost(message, optional, tag = "28")]
    pub keep_failing: Option<KeepFailing>,
    /// The part of `dead_or_retrying` that is being retried.
    #[prost(uint64, tag = "29")]
    pub retrying: u64,
}

/// A *cell*: the number of triggers that are due from `from` up to and including `to`, in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct DueCell {
    #[prost(uint64, tag = "1")]
    pub from: u64,
    #[prost(uint64, tag = "2")]
    pub to: u64,
    #[prost(uint64, tag = "3")]
    pub certain_count: u64,
    /// The number of triggers that may come in addition.
    #[prost(uint64, tag = "4")]
    pub possible_extra_count: u64,
}

impl DueCell {
    pub fn worst_case_count(&self) -> u64 {
        self.certain_count + self.possible_extra_count
    }
}

/// The counts that are taken from the wheel, while it is locked.
pub(super) struct WheelCounts {
    /// For each topic, the first and the last due time of each wheel slot, and its number of triggers.
    deliverable_slots: BTreeMap<TopicId, Vec<(u64, u64, u64)>>,
    /// The number of triggers in each lane that are not due yet.
    not_due_by_lane: BTreeMap<LaneId, u64>,
    blocked_slots: BTreeMap<TopicId, Vec<(u64, u64, u64)>>,
}

impl WheelCounts {
    pub fn of(wheel: &Wheel, now: u64) -> WheelCounts {
        let until = Timestamp::from_millis(now + LOOKAHEAD_MS);
        WheelCounts {
            deliverable_slots: wheel.count_by_slot(until, |lane| lane.class().is_deliverable()),
            not_due_by_lane: wheel.not_yet_due_by_lane().iter().collect(),
            blocked_slots: wheel.count_by_slot(until, |lane| lane.class() == Class::Blocked),
        }
    }

    fn not_due_in_lane(&self, lane: LaneId) -> u64 {
        self.not_due_by_lane.get(&lane).copied().unwrap_or(0)
    }
}

impl Query for EvidenceQuery {
    const NAME: &'static str = "verdict.part";
    const LEADER_ONLY: bool = true;
    type Response = PartitionEvidence;

    async fn run(&self, replica: &Replica) -> Result<PartitionEvidence, Error> {
        let now = replica.current_time().as_millis();
        let (wheel_counts, topics, snapshot) =
            replica.read_wheel_with_snapshot(|wheel| WheelCounts::of(wheel, now)).await?;
        let dispatch_state = backlog::dispatch_status(replica).await.ok_or_else(|| replica.not_leader_error())?;
        let mut evidence = replica.read_snapshot(&snapshot, |rows| {
            self.read(replica.extension(), rows, &topics, &wheel_counts, &dispatch_state, now)
        })?;
        for topic in topics.iter().filter(|topic| !topic.deleted) {
            let topic_evidence = evidence.get_mut(&(topic.namespace.clone(), topic.name.clone()));
            if let Some(topic_evidence) = topic_evidence.filter(|part| part.blocked > 0) {
                topic_evidence.longest_blocked_ms =
                    replica.most_overdue_blocked_trigger(topic.id)?.map_or(0, |(past_due, _)| past_due.as_millis());
            }
        }
        failing::add_to_evidence(replica, &mut evidence)?;
        Ok(PartitionEvidence {
            topics: evidence.into_values().collect(),
            has_new_leader: dispatch_state.dispatcher_snapshot.in_failover_grace,
            polled_topics: self.polled_topics(&dispatch_state),
        })
    }
}

impl EvidenceQuery {
    fn includes(&self, namespace: &str) -> bool {
        [EVERY_NAMESPACE, namespace].contains(&&*self.namespace)
    }

    pub fn polled_topics(&self, dispatch_state: &DispatchStatus) -> Vec<PolledTopic> {
        let topics = dispatch_state.recently_polled_topics.iter().filter(|(namespace, _)| self.includes(namespace));
        topics
            .map(|(namespace, name)| PolledTopic { namespace: namespace.to_string(), name: name.to_string() })
            .collect()
    }

    /// Returns the topics that exist or will get work. `wheel_counts` must have applied the same entries as `rows`.
    pub fn read(
        &self,
        extension: &dyn Extension,
        rows: &dyn Read,
        topics: &[Topic],
        wheel_counts: &WheelCounts,
        dispatch_state: &DispatchStatus,
        now: u64,
    ) -> Result<BTreeMap<NamespacedTopic, TopicEvidence>, StoreError> {
        let is_wanted_namespace = |namespace: &str| self.includes(namespace);
        let is_internal =
            |topic: &Topic| canary::is_canary_topic(topic) || topic.name.starts_with(INTERNAL_NAME_PREFIX);
        let topics = topics
            .iter()
            .filter(|topic| is_wanted_namespace(&topic.namespace) && !topic.deleted && !is_internal(topic));
        let rows = &read::PreloadedCounters::new(rows, topics.clone().count())?;
        let mut stored = Vec::new();
        for topic in topics {
            stored.push((topic, read_topic_evidence(rows, topic, wheel_counts, dispatch_state, now)?));
        }
        narrow_cells(rows, wheel_counts, &mut stored)?;

        let mut evidence = BTreeMap::<NamespacedTopic, TopicEvidence>::new();
        let has_blocked = stored.iter().any(|(_, topic_evidence)| topic_evidence.blocked > 0);
        for (topic, mut topic_evidence) in stored {
            if has_blocked && topic_evidence.dead_or_retrying > 0 {
                let all = ListQuery::of_dead_letters(&topic.namespace);
                let query = ListQuery { topic: Some(topic.name.clone()), limit: DEAD_LETTERS_MAX, ..all };
                topic_evidence.blocking_dead_letters =
                    read::list(rows, &query, None)?.items.iter().filter(|letter| letter.blocks_others).count() as u64;
            }
            if let Some(due_ms) = span_from_busiest_cell(&topic_evidence.cells) {
                topic_evidence.follow_on_per_trigger = extension.follow_on_per_trigger(rows, topic, due_ms)?;
            }
            for name in topic_evidence.follow_on_per_trigger.keys() {
                evidence.entry((topic.namespace.clone(), name.clone())).or_default();
            }
            evidence.insert((topic.namespace.clone(), topic.name.clone()), topic_evidence);
        }
        let mut candidates = Candidates::default();
        let groups =
            upcoming::read_series_groups(rows, is_wanted_namespace, (now, now + LOOKAHEAD_MS), |namespace, series| {
                candidates.consider(namespace, series)
            })?;
        candidates.add_unfinished(rows, &mut evidence, now)?;
        for (namespace, group) in groups {
            evidence.entry((namespace, group.series.settings.template.topic.clone())).or_default().series.push(group);
        }
        for rush in extension.expected_rushes(rows, &is_wanted_namespace, now, now + LOOKAHEAD_MS)? {
            let cells = cells_of_rush(&rush, now);
            evidence.entry((rush.namespace, rush.topic)).or_default().cells.extend(cells);
        }

        add_executors(&mut evidence, dispatch_state);
        let served = delivery::topics_with_executor(dispatch_state);
        for ((namespace, name), topic_evidence) in &mut evidence {
            topic_evidence.pause = pause::effective_pause(
                &topic_evidence.settings,
                read::namespace_whose_pause_applies(rows, namespace, name)?,
            );
            let is_served = served.contains(&(namespace.as_str(), name.as_str()));
            topic_evidence.has_unlisted_executors = dispatch_state.unlisted_workers.may_serve(namespace, name)
                || (dispatch_state.awaits_executors && !is_served);
            topic_evidence.has_executor = topic_evidence.has_unlisted_executors || is_served;
            topic_evidence.namespace = namespace.clone();
            topic_evidence.name = name.clone();
        }
        Ok(evidence)
    }
}

/// Returns the time from the start of the first cell with the most triggers to the end of all cells.
fn span_from_busiest_cell(cells: &[DueCell]) -> Option<Range<u64>> {
    let busiest = cells.iter().rev().max_by_key(|cell| cell.certain_count)?;
    Some(busiest.from..cells.iter().map(|cell| cell.to + 1).max()?)
}

/// Returns one certain trigger, so that the verdict requires an executor. If the rush has yet to start, its other
/// triggers follow as possible ones.
fn cells_of_rush(rush: &Rush, now: u64) -> Vec<DueCell> {
    let start = rush.starts_at_ms;
    let mut cells = vec![DueCell { from: start, to: start, certain_count: 1, possible_extra_count: 0 }];
    let others = if start > now { rush.triggers_max.saturating_sub(1) } else { 0 };
    for second in 0..RUSH_SECONDS {
        let at = start + second * 1_000;
        let possible_extra_count = others * (second + 1) / RUSH_SECONDS - others * second / RUSH_SECONDS;
        if possible_extra_count > 0 {
            cells.push(DueCell { from: at, to: at, certain_count: 0, possible_extra_count });
        }
    }
    cells
}

/// Adds the credit and the handlers of each executor to the topics that it subscribes to.
fn add_executors(evidence: &mut BTreeMap<NamespacedTopic, TopicEvidence>, dispatch_state: &DispatchStatus) {
    let mut by_name: HashMap<_, _> =
        evidence.iter_mut().map(|((namespace, name), topic)| ((&**namespace, &**name), topic)).collect();
    for session in dispatch_state.dispatcher_snapshot.sessions.iter().filter(|session| !session.draining) {
        let credit = session.credit + session.in_flight;
        for (topic, handlers) in session.subscribed_topics.iter().zip(&session.handler_count_per_topic) {
            if let Some(topic_evidence) = by_name.get_mut(&(&*session.namespace, &**topic)) {
                if credit > 0 {
                    *topic_evidence.credit_by_executor.entry(session.executor.to_string()).or_default() += credit;
                }
                topic_evidence.handlers_by_executor.insert(session.executor.to_string(), *handlers);
            }
        }
    }
}

fn read_topic_evidence(
    rows: &dyn Read,
    topic: &Topic,
    wheel_counts: &WheelCounts,
    dispatch_state: &DispatchStatus,
    now: u64,
) -> Result<TopicEvidence, StoreError> {
    let mut evidence = TopicEvidence {
        settings: topic.settings.clone(),
        settings_version: topic.settings_version,
        ..TopicEvidence::default()
    };
    if let Some(slots) = dispatch_state.dispatcher_snapshot.held_back_slots.get(&topic.id) {
        evidence.held_back_slots = slots.count;
        evidence.slots_held_back_until_ms = slots.until.as_millis();
    }
    let cell_of_slot = |&(from, to, certain_count): &(u64, u64, u64)| DueCell {
        from: from.max(now).min(to),
        to,
        certain_count,
        possible_extra_count: 0,
    };
    for class in Class::ALL {
        let lane = topic.lane(class);
        let (unfinished, _) = read::unfinished_and_completed_counts(rows, lane)?;
        let due = unfinished.saturating_sub(wheel_counts.not_due_in_lane(lane));
        if unfinished > 0 && (class == Class::Dead || class.is_retry()) {
            evidence.dead_or_retrying += unfinished;
            if class.is_retry() {
                evidence.retrying += unfinished;
            }
            let failed_at = read::latest_failure(rows, lane, Timestamp::from_millis(now))?;
            evidence.latest_failure_ms = evidence.latest_failure_ms.max(failed_at.map(Timestamp::as_millis));
        }
        if class == Class::Blocked {
            let cells = wheel_counts.blocked_slots.get(&topic.id).into_iter().flatten().map(cell_of_slot);
            evidence.due_blocked = due;
            evidence.blocked = due + cells.clone().map(|cell| cell.certain_count).sum::<u64>();
            evidence.blocked_cells = cells.filter(|cell| cell.from <= now + LEAD_TIME_MS).collect();
        } else if unfinished > 0 && class.is_deliverable() {
            evidence.lane_class_bits |= 1 << class as u32;
            let status = dispatch_state.lanes_of(topic.id).find(|status| status.lane == lane);
            let in_flight = status.map_or(0, |status| status.unfinished_delivery_count as u64);
            evidence.running += in_flight;
            // Without a status, the dispatcher has finished this work since the snapshot.
            let Some(status) = status.filter(|_| due > in_flight) else { continue };
            // A *ready* row is one that the dispatcher has in memory, waiting for an executor.
            let oldest = match status.oldest_ready {
                Some(ready) => Some(ready.due.as_millis()),
                None => oldest_waiting_due_from_rows(rows, lane, in_flight, now)?,
            };
            let from = oldest.unwrap_or(now).min(now);
            evidence.cells.push(DueCell { from, to: now, certain_count: due - in_flight, possible_extra_count: 0 });
            evidence.due_undispatched = evidence.due_undispatched + due - in_flight;
            evidence.longest_undispatched_ms = evidence.longest_undispatched_ms.max(now - from);
        }
    }
    evidence.cells.extend(wheel_counts.deliverable_slots.get(&topic.id).into_iter().flatten().map(cell_of_slot));
    Ok(evidence)
}

/// Returns the due time of the oldest waiting trigger of a lane, for when the dispatcher has none of them in memory.
fn oldest_waiting_due_from_rows(
    rows: &dyn Read,
    lane: LaneId,
    in_flight: u64,
    now: u64,
) -> Result<Option<u64>, StoreError> {
    /// Rows of ended triggers may precede it.
    const ROWS_READ_MAX: usize = 64;
    let end = Position::last_possible_at(Timestamp::from_millis(now));
    // The rows that executors hold are usually the first. Otherwise the result is too late, never too early.
    if in_flight < ROWS_READ_MAX as u64
        && let Some(row) = read::fired_unfinished_rows(rows, lane, Position::MIN, end, ROWS_READ_MAX, usize::MAX)?
            .rows
            .get(in_flight as usize)
    {
        return Ok(Some(row.position.due.as_millis()));
    }
    // In a paused or rate-limited lane, triggers also wait after the released mark.
    let Some(released) = read::lane_marks(rows, lane)?.released else { return Ok(None) };
    first_due(rows, lane, released.next_possible(), end)
}

/// Makes the time spans of the fullest cells more exact. Beyond the next hour the wheel counts by minute, so many
/// triggers with one due time would look like steady work. A cell is cut to begin at its first trigger, and to last at
/// most a second if all its triggers are due by then.
fn narrow_cells(
    rows: &dyn Read,
    wheel_counts: &WheelCounts,
    topics: &mut [(&Topic, TopicEvidence)],
) -> Result<(), StoreError> {
    let mut coarse = Vec::new();
    for (topic, topic_evidence) in topics {
        let first_wheel_cell =
            topic_evidence.cells.len() - wheel_counts.deliverable_slots.get(&topic.id).map_or(0, Vec::len);
        coarse.extend(
            topic_evidence.cells[first_wheel_cell..]
                .iter_mut()
                .filter(|cell| cell.to > cell.from)
                .map(|cell| (*topic, cell)),
        );
    }
    if coarse.len() > NARROWED_SLOTS_MAX {
        coarse.select_nth_unstable_by_key(NARROWED_SLOTS_MAX, |(_, cell)| Reverse(cell.certain_count));
    }
    for (topic, cell) in coarse.into_iter().take(NARROWED_SLOTS_MAX) {
        let lanes = Class::ALL.into_iter().filter(|class| class.is_deliverable()).map(|class| topic.lane(class));
        let lanes: Vec<_> = lanes.filter(|lane| wheel_counts.not_due_in_lane(*lane) > 0).collect();
        let end = Position::last_possible_at(Timestamp::from_millis(cell.to));
        let first_due_from = |from: u64| -> Result<Option<u64>, StoreError> {
            let from = Position { due: Timestamp::from_millis(from), ..Position::MIN };
            let first_dues: Result<Vec<_>, _> = lanes.iter().map(|lane| first_due(rows, *lane, from, end)).collect();
            Ok(first_dues?.into_iter().flatten().min())
        };
        let Some(from) = first_due_from(cell.from)? else { continue };
        cell.from = from;
        match first_due_from(from + 1)? {
            None => cell.to = from,
            Some(_) if first_due_from(from + 1_000)?.is_none() => cell.to = cell.to.min(from + 999),
            Some(_) => {}
        }
    }
    Ok(())
}

/// Returns the due time of the first row of a lane in a range.
fn first_due(rows: &dyn Read, lane: LaneId, from: Position, to: Position) -> Result<Option<u64>, StoreError> {
    let mut first = None;
    rows.scan(&keys::trigger(lane, from.min(to)), &keys::trigger(lane, to), &mut |key, _| {
        first = keys::position_of(key).map(|position| position.due.as_millis());
        ControlFlow::Break(())
    })?;
    Ok(first)
}
