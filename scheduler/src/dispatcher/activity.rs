//! Counts the work of each topic by minute: how attempts ended, how long they took, and their errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Dispatcher, Topic, TopicState};
use crate::command::{CommandKind, FencingToken};
use crate::lane::{Generation, LaneId, TopicId};
use crate::record::error_group;
use crate::reply::{Reply, TriggerStatus};
use crate::time::{Delay, Now, Timestamp, Uptime};

/// Maximum number of a topic's minutes that are kept until the caller takes them.
const MINUTES_MAX: usize = 16;
/// Maximum number of different errors in one minute of a topic.
const ERRORS_MAX: usize = 8;
/// A trigger is *immediate* if it is due within this time after it enters its lane.
const IMMEDIATE_WITHIN: Delay = Delay::from_secs(1);

/// The work of one topic in one minute. Nodes exchange it, so its field numbers are a protocol. Times are milliseconds
/// of replicated time.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MinuteActivity {
    #[prost(uint64, tag = "1")]
    pub start_ms: u64,
    /// Triggers whose completion the log has decided.
    #[prost(uint64, tag = "2")]
    pub completed: u64,
    /// Attempts whose failure the log has decided. A snooze is not a failure.
    #[prost(uint64, tag = "3")]
    pub failed: u64,
    /// The most frequent errors of those attempts.
    #[prost(message, repeated, tag = "4")]
    pub errors: Vec<ErrorCount>,
    /// Samples of the triggers that were due and not dispatched, evenly spaced. The dispatcher leaves it empty.
    #[prost(uint64, repeated, tag = "5")]
    pub backlog_samples: Vec<u64>,
    /// Attempts that ended and whose run time is known. The fields up to 13 describe these.
    #[prost(uint64, tag = "6")]
    pub attempts_with_run_time: u64,
    /// The part of `attempts_with_run_time` that ended while other triggers waited for a free executor.
    #[prost(uint64, tag = "7")]
    pub saturated_attempts: u64,
    /// The sum of the times from dispatch to outcome.
    #[prost(uint64, tag = "8")]
    pub total_run_ms: u64,
    /// The earliest dispatch, which may be before the minute.
    #[prost(uint64, tag = "9")]
    pub first_dispatch_ms: u64,
    /// The latest outcome.
    #[prost(uint64, tag = "10")]
    pub last_outcome_ms: u64,
    /// One bit for each second of the minute in which an attempt was in flight.
    #[prost(fixed64, tag = "11")]
    pub busy_second_bits: u64,
    /// The most handlers that the topic's executors had together, or 0 if that is unknown. Field 12 is retired.
    #[prost(uint32, tag = "13")]
    pub peak_handler_count: u32,
    /// Triggers that were due as soon as they were scheduled or unblocked, so that no forecast contained them.
    #[prost(uint64, tag = "14")]
    pub immediate: u64,
}

/// The failed attempts whose errors are similar: [`error_group`] reduces them to the same text.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ErrorCount {
    #[prost(string, tag = "1")]
    pub error: String,
    #[prost(uint64, tag = "2")]
    pub count: u64,
    #[prost(uint64, tag = "3")]
    pub first_ms: u64,
    #[prost(uint64, tag = "4")]
    pub last_seen_at_ms: u64,
    /// The id of the trigger that failed last.
    #[prost(string, tag = "5")]
    pub example_id: String,
}

impl MinuteActivity {
    pub const MINUTE_MS: u64 = 60_000;

    /// Returns the empty minute that contains `time`.
    pub fn empty_at(time: Timestamp) -> MinuteActivity {
        MinuteActivity {
            start_ms: time.as_millis() - time.as_millis() % MinuteActivity::MINUTE_MS,
            ..MinuteActivity::default()
        }
    }

    /// Adds the same minute of another partition or node.
    pub fn add(&mut self, other: MinuteActivity) {
        self.completed += other.completed;
        self.failed += other.failed;
        self.immediate += other.immediate;
        other.errors.into_iter().for_each(|error| error.merge_into_bounded_list(&mut self.errors, ERRORS_MAX));
        self.backlog_samples.resize(self.backlog_samples.len().max(other.backlog_samples.len()), 0);
        self.backlog_samples.iter_mut().zip(other.backlog_samples).for_each(|(sum, count)| *sum += count);
        if other.attempts_with_run_time > 0 {
            self.first_dispatch_ms = if self.attempts_with_run_time == 0 {
                other.first_dispatch_ms
            } else {
                self.first_dispatch_ms.min(other.first_dispatch_ms)
            };
        }
        self.attempts_with_run_time += other.attempts_with_run_time;
        self.saturated_attempts += other.saturated_attempts;
        self.total_run_ms += other.total_run_ms;
        self.last_outcome_ms = self.last_outcome_ms.max(other.last_outcome_ms);
        self.busy_second_bits |= other.busy_second_bits;
        self.peak_handler_count = self.peak_handler_count.max(other.peak_handler_count);
    }

    /// Counts an attempt that ran from `dispatch_ms` to `outcome_ms`, which is in this minute.
    pub fn count_attempt(&mut self, dispatch_ms: u64, outcome_ms: u64, is_saturated: bool) {
        let second = |ms: u64| ms.saturating_sub(self.start_ms) / 1_000;
        self.busy_second_bits |= (2 << second(outcome_ms)) - (1 << second(dispatch_ms));
        self.first_dispatch_ms =
            if self.attempts_with_run_time == 0 { dispatch_ms } else { self.first_dispatch_ms.min(dispatch_ms) };
        self.last_outcome_ms = self.last_outcome_ms.max(outcome_ms);
        self.total_run_ms += outcome_ms - dispatch_ms;
        self.attempts_with_run_time += 1;
        self.saturated_attempts += u64::from(is_saturated);
    }
}

impl ErrorCount {
    /// Adds these failures to a list of at most `max` errors. In a full list, a new error replaces the rarest and
    /// oldest one, so that errors that are all different cannot hide a frequent one.
    pub fn merge_into_bounded_list(self, errors: &mut Vec<ErrorCount>, max: usize) {
        if let Some(known) = errors.iter_mut().find(|known| known.error == self.error) {
            known.count += self.count;
            known.first_ms = known.first_ms.min(self.first_ms);
            if self.last_seen_at_ms >= known.last_seen_at_ms {
                known.last_seen_at_ms = self.last_seen_at_ms;
                known.example_id = self.example_id;
            }
            return;
        }
        if errors.len() >= max
            && let Some(rarest) = (0..errors.len()).min_by_key(|index| errors[*index].count)
        {
            errors.remove(rarest);
        }
        errors.push(self);
    }
}

impl TopicState {
    pub(super) fn activity_minute_mut(&mut self, now: Timestamp) -> &mut MinuteActivity {
        if self.activity_minutes.last().is_none_or(|last| now.as_millis() >= last.start_ms + MinuteActivity::MINUTE_MS)
        {
            if self.activity_minutes.len() == MINUTES_MAX {
                self.activity_minutes.remove(0);
            }
            self.activity_minutes.reserve_exact(1);
            self.activity_minutes.push(MinuteActivity::empty_at(now));
        }
        let last = self.activity_minutes.len() - 1;
        &mut self.activity_minutes[last]
    }
}

impl Dispatcher {
    /// Returns the topics that have had work since the last call, each with its minutes, oldest first. Their memory is
    /// bounded, so calling this is optional.
    pub fn take_activity(&mut self) -> Vec<(Arc<Topic>, Vec<MinuteActivity>)> {
        let active = self.topics.values_mut().filter(|topic| !topic.activity_minutes.is_empty());
        active.map(|topic| (topic.info.clone(), std::mem::take(&mut topic.activity_minutes))).collect()
    }

    /// Returns the topics that have leased rows, or rows that have become due since the last call, each with its number
    /// of leased rows. The first call returns all topics.
    pub fn take_due_or_leased_topics(&mut self) -> BTreeMap<TopicId, u64> {
        let take_if_due = |topic: &mut TopicState| {
            let leased_count = topic.lanes.iter().map(|lane| lane.leased_positions.len() as u64).sum();
            (std::mem::take(&mut topic.may_have_newly_due_rows) || leased_count > 0)
                .then_some((topic.info.id, leased_count))
        };
        self.topics.values_mut().filter_map(take_if_due).collect()
    }

    /// Returns how many of a topic's triggers each executor works on. It costs one pass over all leases.
    pub fn in_flight_by_executor(&self, namespace: &str, topic: &str) -> BTreeMap<Arc<str>, u64> {
        let mut holders = BTreeMap::new();
        let Some(topic) = self.topics.find_by_name(&namespace.into(), &topic.into()) else { return holders };
        let working =
            self.leases.generations_where(|lease| lease.is_awaiting_outcome() && lease.lane.topic() == topic.info.id);
        for lease in working.into_iter().filter_map(|generation| self.leases.get(generation)) {
            *holders.entry(lease.executor.clone()).or_default() += 1;
        }
        holders
    }

    /// Counts a row that was just inserted, if it is immediate.
    pub(super) fn count_if_immediate(&mut self, now: Now, lane: LaneId, due: Timestamp) {
        if due <= self.watermark.after(IMMEDIATE_WITHIN)
            && lane.class().is_deliverable()
            && let Some(topic) = self.topics.get_mut(&lane.topic())
        {
            topic.activity_minute_mut(now.time).immediate += 1;
        }
    }

    /// Counts the run time of an attempt that has just ended. That of an earlier leader's delivery is unknown.
    pub(super) fn record_attempt_run_time(&mut self, now: Now, lane: LaneId, token: FencingToken, started: Uptime) {
        let Some(topic) = self.topics.get_mut(&lane.topic()).filter(|_| token.term == self.term.term) else { return };
        let is_saturated = topic.lanes.iter().any(|lane| lane.were_executors_full && lane.has_backlog());
        let sessions = topic.shards.members().iter().filter_map(|member| self.sessions.get(member.session));
        let handlers = sessions.filter(|session| !session.is_poll).map(|session| session.handler_count).sum();
        let outcome_ms = now.time.as_millis();
        let minute = topic.activity_minute_mut(now.time);
        minute.count_attempt(
            outcome_ms.saturating_sub(now.uptime.saturating_since(started).as_millis()),
            outcome_ms,
            is_saturated,
        );
        minute.peak_handler_count = minute.peak_handler_count.max(handlers);
    }

    /// Counts the outcome of a single command. `topic` is `None` if its trigger had no current lease.
    pub(super) fn count_outcome_in_topic_activity(
        &mut self,
        now: Now,
        topic: Option<TopicId>,
        command: &CommandKind,
        reply: &Reply,
    ) {
        let Some(delivery) = command.delivery() else { return };
        let topic = topic
            .or_else(|| self.proposals.take_topic_of_unleased_outcome(Generation::from_number(delivery.generation)));
        let (Some(topic), Reply::OutcomeDecided(receipt)) = (topic.and_then(|id| self.topics.get_mut(&id)), reply)
        else {
            return;
        };
        let error = match command {
            CommandKind::Retry(retry) if !retry.snooze => &retry.error,
            CommandKind::Fail(fail) => &fail.error,
            _ => {
                return topic.activity_minute_mut(now.time).completed +=
                    u64::from(receipt.outcome == TriggerStatus::Completed);
            }
        };
        let minute = topic.activity_minute_mut(now.time);
        let ms = now.time.as_millis();
        minute.failed += 1;
        let error = error_group(error);
        let example_id = delivery.id.clone();
        ErrorCount { error, count: 1, first_ms: ms, last_seen_at_ms: ms, example_id }
            .merge_into_bounded_list(&mut minute.errors, ERRORS_MAX);
    }
}
