//! Derives a topic's speed, run time and failures from its counters of each minute.
//!
//! A topic may be idle for a day, and these values must still be known then. So every period ends at the topic's latest
//! attempt, and not now. A minute is **saturated** if the executors had no free capacity for at least half of its
//! attempts. Only such minutes show the executors' top speed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use scheduler::dispatcher::{ErrorCount, MinuteActivity};

/// The period of [`RecentActivity::completed`] and [`RecentActivity::failed`].
const OUTCOMES_PERIOD_MS: u64 = 15 * MinuteActivity::MINUTE_MS;
/// The period that shows the speed: two nights.
const SPEED_PERIOD_MS: u64 = 50 * 60 * MinuteActivity::MINUTE_MS;
/// The number of new attempts that make older results obsolete. Earlier failures are ignored if these attempts all
/// succeed, and earlier run times if these attempts are slower.
const ATTEMPTS_TO_SUPERSEDE: u64 = 3;
/// The number of failures that the retries of one trigger can explain.
const FAILURES_PER_TRIGGER: u64 = 10;
/// The mean run time is taken over the latest minutes that together have at least this many attempts.
const RUN_TIME_ATTEMPTS: u64 = 1_000;
/// The number of saturated minutes from which the speed is calculated.
const SATURATED_MINUTES: usize = 5;
/// With fewer attempts, the saturated minutes do not show the top speed.
const SATURATED_ATTEMPTS_MIN: u64 = 8;
/// The number of the busiest minutes among the [reference minutes](reference_minute_starts).
const BUSIEST_MINUTES: usize = 3;
/// Shorter run times consist mostly of round trips, so a change in them does not show slower handlers.
const SIGNIFICANT_RUN_MS_MIN: f64 = 100.0;
const ERRORS_MAX: usize = 8;
/// The number of whole minutes that show the rate of immediate triggers. This period does end now.
const IMMEDIATE_MINUTES: usize = 5;

/// The recent work of a topic in the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct RecentActivity {
    /// The latest attempts that ended, and the sum of their times from dispatch to outcome.
    pub ended_attempts: u64,
    pub total_run_ms: u64,
    /// Most of those attempts failed, and no better minute is known.
    pub is_run_time_of_failures: bool,
    /// The latest completed triggers and failed attempts. `completed` is 0 if the topic has since begun to fail.
    pub completed: u64,
    pub failed: u64,
    /// The start of the first minute that those two count.
    pub outcomes_since_ms: u64,
    /// A failure before this time was counted, or a success has followed it.
    pub failures_known_until_ms: u64,
    /// The most frequent error of those attempts, or empty.
    pub most_frequent_error: String,
    pub speed: Option<ExecutorSpeed>,
    /// The latest values of [`MinuteActivity::immediate`], by the start of their minute.
    pub immediate_by_minute: BTreeMap<u64, u64>,
}

impl RecentActivity {
    /// Returns the mean time from dispatch to outcome.
    pub fn mean_run_ms(&self) -> Option<f64> {
        (self.ended_attempts > 0).then(|| self.total_run_ms as f64 / self.ended_attempts as f64)
    }

    /// Returns the median of the last whole minutes. A mean would take a single import for a lasting rate.
    pub fn immediate_per_minute(&self, now_ms: u64) -> u64 {
        let mut counts: [u64; IMMEDIATE_MINUTES] = std::array::from_fn(|age| {
            let minute = (now_ms / MinuteActivity::MINUTE_MS).saturating_sub(age as u64 + 1);
            self.immediate_by_minute.get(&(minute * MinuteActivity::MINUTE_MS)).copied().unwrap_or(0)
        });
        counts.sort_unstable();
        counts[IMMEDIATE_MINUTES / 2]
    }
}

/// The speed that the executors of a topic have shown together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ExecutorSpeed {
    /// Measured only over the time in which an attempt was in flight.
    pub attempts_per_second: f64,
    /// True if work waited for the executors meanwhile. Otherwise they may be able to go faster.
    pub is_top_speed: bool,
    /// The number of their handlers at that time, or 0 if that is unknown.
    pub handler_count: u32,
}

/// One node's part of a [`RecentActivity`]. Nodes exchange it.
#[derive(Clone, prost::Message)]
pub struct NodeActivitySummary {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub topic: String,
    #[prost(uint64, tag = "3")]
    ended_attempts: u64,
    #[prost(uint64, tag = "4")]
    total_run_ms: u64,
    #[prost(message, repeated, tag = "7")]
    pub(super) errors: Vec<ErrorCount>,
    /// The minutes that show the speed and the latest outcomes, in order.
    #[prost(message, repeated, tag = "8")]
    pub(super) reference_minutes: Vec<MinuteActivity>,
    #[prost(btree_map = "uint64, uint64", tag = "9")]
    immediate_by_minute: BTreeMap<u64, u64>,
}

impl NodeActivitySummary {
    pub(super) fn from_minutes(namespace: &str, topic: &str, minutes: &[MinuteActivity]) -> NodeActivitySummary {
        let mut summary =
            NodeActivitySummary { namespace: namespace.into(), topic: topic.into(), ..NodeActivitySummary::default() };
        for minute in minutes.iter().rev() {
            if summary.ended_attempts < RUN_TIME_ATTEMPTS && !has_mostly_failures(minute) {
                summary.ended_attempts += minute.attempts_with_run_time;
                summary.total_run_ms += minute.total_run_ms;
            }
        }
        for error in latest_minutes_with_outcomes(minutes).flat_map(|minute| &minute.errors) {
            error.clone().merge_into_bounded_list(&mut summary.errors, ERRORS_MAX);
        }
        // The last minute may not be whole yet.
        summary.immediate_by_minute = minutes
            .iter()
            .rev()
            .take(IMMEDIATE_MINUTES + 1)
            .map(|minute| (minute.start_ms, minute.immediate))
            .collect();
        let reference_starts = reference_minute_starts(minutes);
        let without_details =
            |minute: &MinuteActivity| MinuteActivity { errors: Vec::new(), backlog_samples: Vec::new(), ..*minute };
        summary.reference_minutes =
            minutes.iter().filter(|minute| reference_starts.contains(&minute.start_ms)).map(without_details).collect();
        summary
    }

    /// Adds the summary of another node.
    pub fn add(&mut self, other: NodeActivitySummary) {
        self.ended_attempts += other.ended_attempts;
        self.total_run_ms += other.total_run_ms;
        for (start_ms, count) in other.immediate_by_minute {
            *self.immediate_by_minute.entry(start_ms).or_default() += count;
        }
        other.errors.into_iter().for_each(|error| error.merge_into_bounded_list(&mut self.errors, usize::MAX));
        other
            .reference_minutes
            .into_iter()
            .for_each(|minute| super::insert_or_merge_minute(&mut self.reference_minutes, minute));
    }

    pub fn into_recent_activity(self) -> RecentActivity {
        let mut latest = MinuteActivity::default();
        latest_minutes_with_outcomes(&self.reference_minutes).for_each(|minute| latest.add(minute.clone()));
        let is_slower = latest.attempts_with_run_time >= ATTEMPTS_TO_SUPERSEDE
            && latest.total_run_ms / latest.attempts_with_run_time > self.total_run_ms / self.ended_attempts.max(1);
        let (ended_attempts, total_run_ms) = if is_slower || self.ended_attempts == 0 {
            (latest.attempts_with_run_time, latest.total_run_ms)
        } else {
            (self.ended_attempts, self.total_run_ms)
        };
        let error = self.errors.into_iter().max_by_key(|error| (error.count, error.last_seen_at_ms));
        RecentActivity {
            ended_attempts,
            total_run_ms,
            is_run_time_of_failures: self.ended_attempts == 0 && ended_attempts > 0,
            completed: if has_begun_to_fail(&self.reference_minutes) { 0 } else { latest.completed },
            failed: latest.failed,
            outcomes_since_ms: latest_minutes_with_outcomes(&self.reference_minutes)
                .last()
                .map_or(0, |first| first.start_ms),
            failures_known_until_ms: match self
                .reference_minutes
                .iter()
                .rfind(|minute| minute.completed + minute.failed > 0)
            {
                Some(minute) if minute.failed > 0 => minute.start_ms + MinuteActivity::MINUTE_MS,
                Some(minute) => minute.start_ms,
                None => 0,
            },
            most_frequent_error: error.unwrap_or_default().error,
            immediate_by_minute: self.immediate_by_minute,
            speed: estimate_speed(
                latest_period(&self.reference_minutes, SPEED_PERIOD_MS),
                total_run_ms as f64 / ended_attempts.max(1) as f64,
            ),
        }
    }
}

/// Returns the minutes that start at most `length_ms` before the minute of the latest attempt.
fn latest_period(minutes: &[MinuteActivity], length_ms: u64) -> &[MinuteActivity] {
    let latest = minutes.iter().rfind(|minute| minute.attempts_with_run_time + minute.completed + minute.failed > 0);
    super::minutes_since(minutes, latest.map_or(u64::MAX, |minute| minute.start_ms.saturating_sub(length_ms)))
}

/// Returns the latest minutes with outcomes, newest first. If the topic has recovered from failures, returns only the
/// minutes after the last failure.
fn latest_minutes_with_outcomes(minutes: &[MinuteActivity]) -> impl Iterator<Item = &MinuteActivity> {
    let minutes =
        latest_period(minutes, OUTCOMES_PERIOD_MS).iter().rev().filter(|minute| minute.completed + minute.failed > 0);
    let faultless = minutes.clone().take_while(|minute| minute.failed == 0);
    let has_recovered = faultless.map(|minute| minute.completed).sum::<u64>() >= ATTEMPTS_TO_SUPERSEDE;
    minutes.take_while(move |minute| !has_recovered || minute.failed == 0)
}

/// Returns whether the failures since the last success are too many to be the retries of a few bad triggers.
fn has_begun_to_fail(minutes: &[MinuteActivity]) -> bool {
    let has_no_success = |minute: &&MinuteActivity| minute.completed == 0;
    let failures_since_success: u64 =
        latest_minutes_with_outcomes(minutes).take_while(has_no_success).map(|minute| minute.failed).sum();
    let earlier_failures: u64 =
        latest_minutes_with_outcomes(minutes).skip_while(has_no_success).map(|minute| minute.failed).sum();
    failures_since_success >= (earlier_failures + ATTEMPTS_TO_SUPERSEDE) * FAILURES_PER_TRIGGER
}

/// Returns the start times of the reference minutes, which are kept even after [`super::RETENTION`]: the busiest ones,
/// the latest saturated ones, and those of the latest outcomes.
pub(super) fn reference_minute_starts(minutes: &[MinuteActivity]) -> BTreeSet<u64> {
    let mut latest: Vec<&MinuteActivity> = latest_period(minutes, SPEED_PERIOD_MS)
        .iter()
        .rev()
        .filter(|minute| minute.attempts_with_run_time > 0)
        .collect();
    let saturated = latest.iter().copied().filter(|minute| is_saturated(minute)).take(SATURATED_MINUTES + 1);
    let mut starts: BTreeSet<u64> =
        saturated.chain(latest_minutes_with_outcomes(minutes)).map(|minute| minute.start_ms).collect();
    latest.sort_by_key(|minute| Reverse(minute.attempts_with_run_time));
    starts.extend(latest.iter().take(BUSIEST_MINUTES).map(|minute| minute.start_ms));
    starts
}

/// An attempt often fails at once, so such a minute does not show how long the retries will take.
pub(super) fn has_mostly_failures(minute: &MinuteActivity) -> bool {
    minute.failed > minute.completed
}

fn is_saturated(minute: &MinuteActivity) -> bool {
    minute.saturated_attempts * 2 >= minute.attempts_with_run_time.max(1)
}

/// Returns the speed of the latest saturated minutes, unless a later minute was faster. Without such minutes, it is
/// that of the fastest minute. `run_ms` is the mean of the latest run times.
fn estimate_speed(minutes: &[MinuteActivity], run_ms: f64) -> Option<ExecutorSpeed> {
    let saturated: Vec<&MinuteActivity> = minutes.iter().filter(|minute| is_saturated(minute)).collect();
    // Use only the minutes since the number of handlers last changed, because the speed depends on it.
    let saturated = saturated
        .chunk_by(|one, next| one.peak_handler_count == next.peak_handler_count)
        .next_back()
        .unwrap_or_default();
    let (before, saturated) = saturated.split_at(saturated.len().saturating_sub(SATURATED_MINUTES));
    let top_speed = measure_speed(saturated, before.last().map_or(0, |minute| minute.last_outcome_ms), run_ms, true)
        .filter(|_| {
            saturated.iter().map(|minute| minute.attempts_with_run_time).sum::<u64>() >= SATURATED_ATTEMPTS_MIN
        });
    // A few attempts are not enough to overrule a measured top speed.
    let may_overrule = |minute: &&MinuteActivity| {
        top_speed.and(saturated.last()).is_none_or(|last| {
            minute.last_outcome_ms > last.last_outcome_ms && minute.attempts_with_run_time >= SATURATED_ATTEMPTS_MIN
        })
    };
    let others = minutes.iter().filter(may_overrule).filter_map(|minute| measure_speed(&[minute], 0, run_ms, false));
    others.chain(top_speed).max_by(|one, other| one.attempts_per_second.total_cmp(&other.attempts_per_second))
}

/// Returns the speed of some minutes. The time until `counted_until_ms` belongs to earlier attempts.
fn measure_speed(
    minutes: &[&MinuteActivity],
    mut counted_until_ms: u64,
    recent_run_ms: f64,
    is_top_speed: bool,
) -> Option<ExecutorSpeed> {
    let attempts: u64 = minutes.iter().map(|minute| minute.attempts_with_run_time).sum();
    let run_ms: u64 = minutes.iter().map(|minute| minute.total_run_ms).sum();
    let handler_count = minutes.last()?.peak_handler_count;
    let mut busy_ms = 0;
    for minute in minutes {
        let first_ms = minute.first_dispatch_ms.max(counted_until_ms);
        // Take the smaller of two upper bounds on the busy time. The span from the first to the last attempt includes
        // idle gaps. `busy_second_bits` has one bit for each second with an attempt in flight, so it rounds up.
        let by_seconds =
            minute.start_ms.saturating_sub(first_ms) + u64::from(minute.busy_second_bits.count_ones()) * 1_000;
        busy_ms += minute.last_outcome_ms.saturating_sub(first_ms).min(by_seconds);
        counted_until_ms = minute.last_outcome_ms;
    }
    let attempts_per_second = attempts as f64 * 1_000.0 / busy_ms.max(1) as f64;
    let speed = ExecutorSpeed { attempts_per_second, is_top_speed, handler_count };
    let run_ms = (run_ms as f64 / attempts.max(1) as f64).max(1.0);
    (attempts > 0).then(|| match recent_run_ms > SIGNIFICANT_RUN_MS_MIN.max(run_ms * 2.0) {
        // The handlers have become much slower since these minutes, so only the speed of a single handler is known.
        true => ExecutorSpeed { attempts_per_second: 1_000.0 / recent_run_ms, is_top_speed: false, ..speed },
        false => speed,
    })
}
