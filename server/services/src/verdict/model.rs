//! Judges the load of each topic, and predicts when its peaks finish. This module is pure.
//!
//! A *problem* is a finding that holds even in the best case, and a *doubt* holds only in the worst case. A *cell*
//! counts the triggers that are due in one span of time, and a *peak* is a run of unusually busy minutes. A *handler*
//! is an executor's capacity for one job at a time. The [parent module](super) has an example.
//!
//! Failures do not expire. The verdict counts the 15 minutes up to the topic's latest attempt, until three jobs succeed
//! in later minutes without a failure. Failures are also over when they have left no dead letter or retry, unless
//! more work is due and none has succeeded. Successes stop counting after 30 failures in a row that retries do not
//! explain. A trigger that keeps failing is a problem regardless of those counts.
//!
//! A topic's measured speed is its attempts per second, over the time in which any was in flight. If work had to wait
//! because all executors were full, that speed is their maximum, until more handlers connect. Otherwise the executors
//! can do at least their number of handlers, divided by the run time.
//!
//! Measurements last until newer ones replace them. They cover a period that ends at the topic's latest attempt: 50
//! hours for the speed, so that last night counts, and 15 minutes for failures.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use business::series::SKIPS_BEFORE_WARNING;
use node::wire;
use proto::v1::{Finding, FindingKind as Kind, GetVerdictResponse, Peak, Readiness};
use scheduler::time::Delay;

use super::evidence::{DueCell, NamespacedTopic};
use super::load::{ClusterLoad, TopicLoad};
use super::queue::{self, Bottleneck, MissedTarget, TopicFlow, UNKNOWN_AS_VERY_LONG_MS};
use super::{LOOKAHEAD_MS, text};
use crate::convert::timestamp_field_from_ms;

/// Measured speeds and run times are trusted within this factor.
pub(super) const MEASUREMENT_MARGIN: f64 = 1.25;
/// Executors that have reached this part of a limit keep up with it.
const KEPT_UP_RATIO: f64 = 0.9;
/// The time allowed between an outcome and the next dispatch to the same handler.
pub(super) const TURNAROUND_MS: f64 = 10.0;
/// The number of attempts from which a run time can prove a problem, and failures are more than chance.
const ATTEMPTS_MIN: u64 = 3;
/// Failures are a doubt from one in this many attempts.
const FAILING_ONE_IN: u64 = 10;
/// Work that is blocked this far past its due time is a problem.
const BLOCKED_PROBLEM_AFTER_MS: u64 = 86_400_000;
/// A worker may pause this long between two polls.
const POLL_PAUSE_MS: u64 = 600_000;
/// Work waits this long for a busy executor before another one gets it.
pub(super) const BUSY_EXECUTOR_WAIT_MS: f64 = 1_000.0;
/// The number of triggers in a minute from which they can be a peak.
const PEAK_TRIGGERS_PER_MINUTE_MIN: u64 = 10;
const PEAKS_MAX: usize = 10;
const PEAKS_OF_TOPIC_MAX: usize = 3;
/// A peak's finish time is reported if its uncertainty is below this, or within [`MEASUREMENT_MARGIN`].
const FINISH_UNCERTAINTY_ALLOWED_MS: f64 = 10_000.0;

/// A run of busy minutes in one topic.
struct PeakEstimate {
    start: u64,
    count: u64,
    /// The earliest and the latest time at which all of it has been dispatched.
    dispatched_by: [f64; 2],
}

pub(super) fn judge(cluster: &ClusterLoad) -> GetVerdictResponse {
    let mut verdict = GetVerdictResponse {
        as_of: timestamp_field_from_ms(cluster.now),
        until: timestamp_field_from_ms(cluster.now + LOOKAHEAD_MS),
        ..Default::default()
    };
    let topics: Vec<_> = cluster.loads.iter().map(|(name, load)| TopicModel::new(cluster, name, load)).collect();
    let groups = executor_groups(&topics);
    let mut largest_peaks = Vec::new();
    for group in &groups {
        for (topic, executor_delay) in group.iter().zip(executor_delays(group, cluster.now)) {
            for (is_problem, mut finding) in topic.findings(executor_delay) {
                finding.text = text::describe_finding(&finding, is_problem);
                match finding.kind() {
                    _ if is_problem => verdict.problems.push(finding),
                    // The start of blocked work cannot be predicted. Unless the topic sets its own target, it does not
                    // affect the readiness.
                    Kind::Blocked if topic.load.settings.lateness_target_ms == 0 => verdict.unjudged.push(finding),
                    _ => verdict.doubts.push(finding),
                }
            }
            // Follow-on work only repeats the peak of the jobs that create it.
            if !topic.load.has_follow_on_work {
                let mut peaks = topic.find_peaks();
                peaks.sort_by_key(|burst| Reverse(burst.count));
                largest_peaks.extend(peaks.into_iter().take(PEAKS_OF_TOPIC_MAX).map(|burst| (burst, topic, group)));
            }
        }
    }
    if !cluster.partitions_with_unknown_load.is_empty() || cluster.is_activity_incomplete {
        let kind = Kind::Unavailable.into();
        let count = cluster.partitions_with_unknown_load.len() as u64;
        verdict.doubts.push(Finding {
            kind,
            count,
            text: text::describe_unavailable(&cluster.partitions_with_unknown_load),
            ..Finding::default()
        });
    }
    for findings in [&mut verdict.problems, &mut verdict.doubts] {
        findings.sort_by_key(|finding| finding.at.map(|at| at.seconds));
    }
    largest_peaks.sort_by_key(|(burst, ..)| Reverse(burst.count));
    verdict.peaks = largest_peaks
        .into_iter()
        .take(PEAKS_MAX)
        .map(|(burst, topic, group)| topic.describe_peak(burst, group))
        .collect();
    verdict.peaks.sort_by_key(|peak| peak.start.map(|at| at.seconds));
    verdict.set_readiness(match (verdict.problems.is_empty(), verdict.doubts.is_empty()) {
        (false, _) => Readiness::NotReady,
        (true, false) => Readiness::Uncertain,
        (true, true) => Readiness::Ready,
    });
    verdict
}

/// A topic, with the speeds that follow from its settings and its recent work.
struct TopicModel<'a> {
    cluster: &'a ClusterLoad,
    name: &'a NamespacedTopic,
    load: &'a TopicLoad,
    trigger_count: u64,
    /// The mean time from dispatch to outcome.
    run_ms: Option<f64>,
    /// The triggers per second that its executors are expected to do.
    expected_rate: Option<f64>,
    /// Everything that is known to limit its triggers per second, slowest first.
    speed_limits: Vec<(Kind, f64)>,
}

impl<'a> TopicModel<'a> {
    fn new(cluster: &'a ClusterLoad, name: &'a NamespacedTopic, load: &'a TopicLoad) -> Self {
        let TopicLoad { recent_activity: recent, settings, .. } = load;
        let run_ms = recent.mean_run_ms();
        let handlers = load.handlers_by_executor.values().sum::<u32>().max(1);
        // The speed was measured with a certain number of handlers. With fewer it is scaled down, and with more it is
        // no longer a maximum.
        let is_incomplete = cluster.is_activity_incomplete || load.has_unlisted_executors;
        let measured_maximum =
            recent.speed.filter(|speed| speed.is_top_speed && handlers <= speed.handler_count && !is_incomplete);
        let expected_rate = recent.speed.zip(run_ms).map(|(speed, run_ms)| {
            let measured =
                speed.attempts_per_second * f64::from(handlers) / f64::from(speed.handler_count.max(handlers));
            if measured_maximum.is_some() {
                measured
            } else {
                measured.max(f64::from(handlers) * 1e3 / (run_ms + TURNAROUND_MS))
            }
        });
        let reliable_run_ms = run_ms.filter(|ms| *ms > 0.0 && recent.ended_attempts >= ATTEMPTS_MIN);
        let mut limits = vec![
            (Kind::RateLimit, f64::from(settings.rate_per_second_total)),
            (
                Kind::ConcurrencyLimit,
                reliable_run_ms.map_or(0.0, |ms| f64::from(settings.concurrency_total) * 1e3 / ms),
            ),
            // This is not scaled down for fewer handlers, because the executors that left may have been the slow ones.
            (Kind::SlowExecutors, measured_maximum.map_or(0.0, |speed| speed.attempts_per_second)),
        ];
        limits.retain(|(_, per_second)| *per_second > 0.0);
        limits.sort_by(|one, other| one.1.total_cmp(&other.1));
        TopicModel {
            cluster,
            name,
            load,
            trigger_count: load.cells.iter().map(DueCell::worst_case_count).sum(),
            run_ms,
            expected_rate,
            speed_limits: limits,
        }
    }

    /// Returns the reason why none of its work is dispatched.
    fn stop_reason(&self) -> Option<Kind> {
        let is_unserved = self.load.partitions_with_executor == 0 && self.load.partitions_without_executor > 0;
        self.load.pause.as_ref().map(|_| Kind::Paused).or(is_unserved.then_some(Kind::NoExecutor))
    }

    /// Returns the speed of the rate limit or concurrency limit, if the executors have kept up with it.
    fn speed_of_reached_limit(&self) -> Option<f64> {
        let &(kind, per_second) = self.speed_limits.first()?;
        (kind != Kind::SlowExecutors && self.expected_rate? >= KEPT_UP_RATIO * per_second).then_some(per_second)
    }

    /// Returns the handlers to set aside for it: those that its limit allows, or one for each job of unknown length.
    fn reserved_handlers(&self) -> f64 {
        match self.expected_rate {
            Some(_) => self
                .speed_of_reached_limit()
                .map_or(0.0, |per_second| (per_second * self.worst_case_run_ms() / 1e3).ceil()),
            None => (self.trigger_count - self.load.non_overlapping_series_triggers + self.load.running) as f64,
        }
    }

    /// Returns the topic's work as input for the model of a queue at `bottleneck`, with `running` jobs in flight.
    fn flow(&self, bottleneck: Bottleneck, running: u64) -> TopicFlow<'a> {
        // A non-overlapping series skips or replaces an occurrence while the previous one has not ended, so its
        // triggers cannot pile up.
        let unfinished_max = self.trigger_count - self.load.non_overlapping_series_triggers + running;
        TopicFlow {
            cells: &self.load.cells,
            bottleneck,
            target_ms: self.load.lateness_target_ms,
            running,
            unfinished_max,
        }
    }

    fn worst_case_run_ms(&self) -> f64 {
        self.run_ms.map_or(UNKNOWN_AS_VERY_LONG_MS, |ms| ms * MEASUREMENT_MARGIN)
    }

    /// Returns the topic's findings, each with `true` for a problem and `false` for a doubt. `executor_delay` is the
    /// work that its executors may delay.
    fn findings(&self, executor_delay: Option<MissedTarget>) -> Vec<(bool, Finding)> {
        let load = self.load;
        let now = self.cluster.now;
        let mut findings = Vec::new();
        let has_certain_work = load.cells.iter().any(|cell| cell.certain_count > 0);
        let expected_triggers = self.trigger_count + load.blocked;
        let about_all_work = |kind| Finding {
            at: timestamp_field_from_ms(load.cells.first().map_or(now, |first| first.from)),
            ..self.finding(kind, expected_triggers)
        };
        if load.pause.is_some() && expected_triggers > 0 {
            findings.push((has_certain_work, Finding { pause: load.pause.clone(), ..about_all_work(Kind::Paused) }));
        }
        // A worker that polls counts as an executor between its polls, but its pause may exceed the lateness target.
        let is_between_polls =
            load.handlers_by_executor.is_empty() && load.running == 0 && load.lateness_target_ms < POLL_PAUSE_MS;
        let is_connecting =
            self.stop_reason() != Some(Kind::NoExecutor) && !self.cluster.partitions_with_unknown_load.is_empty();
        if expected_triggers > 0 && load.has_unlisted_executors {
            findings.push((false, about_all_work(Kind::UnknownExecutors)));
        } else if expected_triggers > 0 && (load.partitions_without_executor > 0 || is_between_polls) && !is_connecting
        {
            findings.push((has_certain_work && load.partitions_with_executor == 0, about_all_work(Kind::NoExecutor)));
        }
        if let Some(finding) = self.certain_delay() {
            findings.push((true, finding));
        } else if self.stop_reason().is_none() && load.longest_undispatched_ms > load.lateness_target_ms {
            findings
                .push((true, self.overdue_finding(Kind::Late, load.due_undispatched, load.longest_undispatched_ms)));
        } else if findings.is_empty() {
            findings.extend(self.possible_delay(executor_delay).map(|finding| (false, finding)));
        }

        let failed = load.recent_activity.failed;
        let completed = load.recent_activity.completed;
        let has_many_failures =
            failed > completed || (failed >= ATTEMPTS_MIN && failed * FAILING_ONE_IN >= failed + completed);
        // Failures are over when their triggers have ended, unless more work comes and none has succeeded.
        if has_many_failures && (self.has_work_left_by_latest_failures() || (completed == 0 && expected_triggers > 0)) {
            let failing = Finding {
                error: load.recent_activity.most_frequent_error.clone(),
                ..self.finding(Kind::Failing, failed)
            };
            findings.push((failed > completed && failed >= ATTEMPTS_MIN, failing));
        } else if load.latest_failure_ms.is_some_and(|at| at >= load.recent_activity.failures_known_until_ms) {
            // The failure is stored, but the node that counted it has lost its memory.
            findings.push((false, self.finding(Kind::UnknownRecovery, load.dead_or_retrying)));
        }
        findings.extend(self.triggers_that_keep_failing().map(|finding| (true, finding)));
        findings.extend(self.held_back_slots().map(|finding| (false, finding)));
        findings.extend(self.stuck_series());
        if load.blocking_dead_letters > 0 {
            findings.push((true, self.finding(Kind::DeadLetter, load.blocking_dead_letters)));
        }
        if load.blocked > 0 {
            let is_stuck = load.longest_blocked_ms >= BLOCKED_PROBLEM_AFTER_MS.max(load.lateness_target_ms);
            findings.push((is_stuck, self.overdue_finding(Kind::Blocked, load.blocked, load.longest_blocked_ms)));
        }
        if load.has_uncounted_series {
            findings.push((false, self.finding(Kind::Unavailable, 0)));
        }
        findings
    }

    /// Returns whether the latest failures may have left a retry or a dead letter. An older dead letter does not count,
    /// or a nightly job would be reported for a day after it has outlasted a short outage.
    fn has_work_left_by_latest_failures(&self) -> bool {
        // A failure is counted shortly after it is stored, which may be in the next minute.
        let since_ms = self.load.recent_activity.outcomes_since_ms.saturating_sub(60_000);
        self.load.retrying > 0 || self.load.latest_failure_ms.is_some_and(|at| at >= since_ms)
    }

    fn triggers_that_keep_failing(&self) -> Option<Finding> {
        let failing = &self.load.keep_failing;
        (failing.count > 0).then(|| Finding {
            trigger_id: failing.example_id.clone(),
            error: failing.example_error.clone(),
            ..self.finding(Kind::KeepsFailing, failing.count)
        })
    }

    /// Describes the slots that new leaders leave unused, if work is due before they are free. That is only a doubt,
    /// because the executors may report their jobs at any moment.
    fn held_back_slots(&self) -> Option<Finding> {
        let load = self.load;
        let first_due = load.cells.first()?.from;
        if load.held_back_slots == 0 || first_due >= load.slots_held_back_until_ms {
            return None;
        }
        Some(Finding {
            at: timestamp_field_from_ms(first_due),
            late_by: proto_duration(load.slots_held_back_until_ms.saturating_sub(self.cluster.now) as f64),
            limit: load.settings.concurrency_total.into(),
            ..self.finding(Kind::HeldBackSlots, load.held_back_slots.into())
        })
    }

    /// Returns the worst of the runs that hold up their series for unusually long, with `true` for a problem.
    fn stuck_series(&self) -> Option<(bool, Finding)> {
        let runs = self.load.blocking_runs.iter();
        let (is_problem, run) = runs
            .filter(|run| run.lasted_ms > run.stuck_after_ms.unwrap_or(self.load.lateness_target_ms))
            .map(|run| (run.stuck_after_ms.is_some() && run.held_occurrences >= SKIPS_BEFORE_WARNING, run))
            .max_by_key(|(is_problem, run)| (*is_problem, run.lasted_ms))?;
        let finding = if run.follows_replacements {
            self.finding(Kind::ReplacedRuns, run.held_occurrences.into())
        } else {
            self.overdue_finding(Kind::StuckSeries, run.held_occurrences.into(), run.lasted_ms)
        };
        Some((is_problem, Finding { trigger_id: run.trigger_id.clone(), ..finding }))
    }

    /// Returns the delay that the tightest limit causes even in the best case.
    fn certain_delay(&self) -> Option<Finding> {
        let load = self.load;
        let missed = self.speed_limits.iter().filter_map(|&(kind, per_second)| {
            let (slots, margin) = match kind {
                // The token bucket allows a burst of a tenth of the rate, and of at least one trigger in each
                // partition.
                Kind::RateLimit => (per_second / 10.0 + self.cluster.partition_count as f64, 1.0),
                Kind::ConcurrencyLimit => (load.settings.concurrency_total.into(), MEASUREMENT_MARGIN),
                // Executors also take work in advance.
                _ => (load.credit as f64 + per_second, MEASUREMENT_MARGIN),
            };
            let bottleneck =
                Bottleneck { parallel_triggers: slots, ms_per_trigger: 1e3 / per_second / margin, run_ms: 0.0 };
            Some((
                kind,
                queue::best_case_missed_target(&load.cells, bottleneck, self.cluster.now, load.lateness_target_ms)?,
            ))
        });
        self.longest_delay(missed)
    }

    /// Returns the longest delay of the worst case.
    fn possible_delay(&self, executor_delay: Option<MissedTarget>) -> Option<Finding> {
        let load = self.load;
        let run_ms = self.worst_case_run_ms();
        let worst = |bottleneck, running| {
            // Only the triggers of a single lane leave the queue in due order.
            queue::worst_case_missed_targets(
                &[self.flow(bottleneck, running)],
                !load.has_several_lanes,
                self.cluster.now,
            )[0]
        };
        let limit = |limit: u32| (limit > 0).then_some(f64::from(limit));
        // Busy nodes use less than the rate, because its shares move between the partitions.
        let rate = limit(load.settings.rate_per_second_total).and_then(|rate| {
            worst(
                Bottleneck { parallel_triggers: 1.0, ms_per_trigger: 1e3 / rate * MEASUREMENT_MARGIN, run_ms: 0.0 },
                0,
            )
        });
        let concurrency = limit(load.settings.concurrency_total).and_then(|slots| {
            worst(Bottleneck { parallel_triggers: slots, ms_per_trigger: run_ms / slots, run_ms }, load.running)
        });
        let has_measured_maximum = self.speed_limits.iter().any(|(kind, _)| *kind == Kind::SlowExecutors);
        let missed = [
            (Kind::RateLimit, rate),
            (if self.run_ms.is_some() { Kind::ConcurrencyLimit } else { Kind::UnknownSpeed }, concurrency),
            (if has_measured_maximum { Kind::SlowExecutors } else { Kind::UnknownSpeed }, executor_delay),
        ];
        self.longest_delay(missed.into_iter().filter_map(|(kind, missed)| Some((kind, missed?))))
    }

    /// Describes the longest of these delays.
    fn longest_delay(&self, missed: impl Iterator<Item = (Kind, MissedTarget)>) -> Option<Finding> {
        let (kind, missed) =
            missed.max_by(|one, other| one.1.worst_lateness_ms.total_cmp(&other.1.worst_lateness_ms))?;
        let limit = match kind {
            Kind::RateLimit => self.load.settings.rate_per_second_total.into(),
            Kind::ConcurrencyLimit => self.load.settings.concurrency_total.into(),
            _ => self.expected_rate.unwrap_or(0.0),
        };
        let late_by =
            proto_duration(missed.worst_lateness_ms).filter(|_| missed.worst_lateness_ms < UNKNOWN_AS_VERY_LONG_MS);
        Some(Finding {
            at: timestamp_field_from_ms(missed.first_due),
            late_by,
            limit,
            ..self.finding(kind, missed.count)
        })
    }

    fn overdue_finding(&self, kind: Kind, count: u64, by_ms: u64) -> Finding {
        let at = timestamp_field_from_ms(self.cluster.now.saturating_sub(by_ms));
        Finding { at, late_by: proto_duration(by_ms as f64), ..self.finding(kind, count) }
    }

    fn finding(&self, kind: Kind, count: u64) -> Finding {
        let (namespace, topic) = self.name.clone();
        let target = proto_duration(self.load.lateness_target_ms as f64);
        Finding { kind: kind.into(), namespace, topic, count, target, ..Finding::default() }
    }

    /// Returns the topic's peaks. A minute is busy if it has at least a fifth of the work of the busiest minute, and
    /// twice that of the median one. A peak lasts while busy minutes follow each other, or while its backlog remains.
    fn find_peaks(&self) -> Vec<PeakEstimate> {
        let cells = &self.load.cells;
        let now = self.cluster.now;
        let minutes = || cells.chunk_by(|one, next| one.from.max(now) / 60_000 == next.from.max(now) / 60_000);
        let count = |cells: &[DueCell]| cells.iter().map(DueCell::worst_case_count).sum::<u64>();
        let mut counts: Vec<_> = minutes().map(count).collect();
        counts.sort_unstable_by_key(|count| Reverse(*count));
        let [busiest, median] =
            [0, LOOKAHEAD_MS / 60_000 / 2].map(|rank| counts.get(rank as usize).copied().unwrap_or(0));
        let threshold = PEAK_TRIGGERS_PER_MINUTE_MIN.max(busiest / 5).max(median * 2);
        let fastest = self.speed_limits.first().map_or(f64::INFINITY, |(_, per_second)| *per_second);
        let slowest = self
            .speed_of_reached_limit()
            .or(self.expected_rate)
            .map_or(0.0, |expected_rate| expected_rate.min(fastest));
        let ms_per_trigger_bounds = [1e3 / fastest, (1e3 / slowest).min(UNKNOWN_AS_VERY_LONG_MS)];
        // The earliest and the latest time at which the work so far has been dispatched.
        let mut busy_until = [now as f64; 2];
        let mut peaks = Vec::<PeakEstimate>::new();
        // A busy minute that starts by this time extends the last peak. 0 if no peak is in progress.
        let mut open_until = 0;
        for minute in minutes() {
            let start = minute[0].from;
            let is_busy = count(minute) >= threshold;
            let continues = open_until > 0 && (busy_until[0] > start as f64 || (is_busy && start <= open_until));
            for cell in minute {
                for (busy_until, cost_ms) in busy_until.iter_mut().zip(ms_per_trigger_bounds) {
                    *busy_until = (busy_until.max(cell.from as f64) + cell.worst_case_count() as f64 * cost_ms)
                        .max(cell.to as f64);
                }
            }
            match peaks.last_mut() {
                Some(peak) if continues => {
                    peak.count += count(minute);
                    peak.dispatched_by = busy_until;
                }
                _ if is_busy => peaks.push(PeakEstimate { start, count: count(minute), dispatched_by: busy_until }),
                _ => {}
            }
            open_until = if continues || is_busy { (start.max(now) / 60_000 + 2) * 60_000 - 1 } else { 0 };
        }
        peaks
    }

    /// Describes a peak. `group` has the topics that use the same executors, and so may delay it.
    fn describe_peak(&self, peak: PeakEstimate, group: &[&TopicModel<'_>]) -> Peak {
        let PeakEstimate { start, count, dispatched_by: [earliest, latest] } = peak;
        let delay_ms = |other: &&TopicModel<'_>| {
            let cost_ms = other.expected_rate.map_or(UNKNOWN_AS_VERY_LONG_MS, |expected_rate| 1e3 / expected_rate);
            let mut busy_until = 0.0;
            let mut during_ms = 0.0;
            for cell in &other.load.cells {
                // The more the peak is delayed, the more of the other topic's work becomes due before it ends.
                if cell.from as f64 > latest + during_ms {
                    break;
                }
                let work_ms = cell.worst_case_count() as f64 * cost_ms;
                busy_until = f64::max(busy_until, cell.from.max(self.cluster.now) as f64) + work_ms;
                during_ms += (busy_until - start as f64).clamp(0.0, work_ms);
            }
            during_ms
        };
        let uncertainty_ms =
            latest - earliest + group.iter().filter(|other| other.name != self.name).map(delay_ms).sum::<f64>();
        let allowed_ms = FINISH_UNCERTAINTY_ALLOWED_MS
            .max((earliest - start.max(self.cluster.now) as f64) * (MEASUREMENT_MARGIN - 1.0));
        let is_incomplete = !self.cluster.partitions_with_unknown_load.is_empty()
            || self.load.has_uncounted_series
            || self.load.has_unlisted_executors;
        let stop_or_incomplete_reason = self.stop_reason().or(is_incomplete.then_some(Kind::Unavailable));
        let unknown_finish_reason =
            stop_or_incomplete_reason.or((uncertainty_ms > allowed_ms).then_some(Kind::UnknownSpeed));
        let limit = self.speed_limits.first().map(|(kind, _)| *kind);
        let (namespace, topic) = self.name.clone();
        Peak {
            namespace,
            topic,
            start: timestamp_field_from_ms(start),
            count,
            finish: unknown_finish_reason
                .map_or_else(|| timestamp_field_from_ms((latest + self.run_ms.unwrap_or(0.0)) as u64), |_| None),
            // The limit that decides `finish`, or the reason why there is no finish time.
            bound: unknown_finish_reason.or(limit).unwrap_or(Kind::SlowExecutors).into(),
            not_before: unknown_finish_reason.and(limit).and(timestamp_field_from_ms(earliest as u64)),
        }
    }
}

/// Divides the topics into groups whose work shares executors, and so one queue.
fn executor_groups<'a>(topics: &'a [TopicModel<'a>]) -> Vec<Vec<&'a TopicModel<'a>>> {
    let is_idle =
        |topic: &&TopicModel<'_>| topic.stop_reason().is_some() || topic.trigger_count + topic.load.running == 0;
    // The groups hold indexes into `topics`.
    let mut groups = Vec::<Vec<usize>>::new();
    let mut last_topic_by_executor = HashMap::new();
    for (index, topic) in topics.iter().enumerate().filter(|(_, topic)| !is_idle(topic)) {
        let executors = topic.load.handlers_by_executor.keys();
        let sharing: BTreeSet<usize> =
            executors.filter_map(|executor| last_topic_by_executor.insert((&topic.name.0, executor), index)).collect();
        let joined = groups
            .extract_if(.., |group| group.iter().any(|other| sharing.contains(other)))
            .flatten()
            .chain([index])
            .collect();
        groups.push(joined);
    }
    let busy = groups.iter().map(|group| group.iter().map(|index| &topics[*index]).collect());
    busy.chain(topics.iter().filter(is_idle).map(|topic| vec![topic])).collect()
}

/// Returns, for each topic of a group, the work that its executors may delay.
fn executor_delays(group: &[&TopicModel<'_>], now: u64) -> Vec<Option<MissedTarget>> {
    // Shards may send all deliveries to the smallest executor.
    let smallest_executor_handlers =
        f64::from(*group.iter().flat_map(|topic| topic.load.handlers_by_executor.values()).min().unwrap_or(&1));
    // A topic forms no queue at the executors if they can spare the handlers that it may occupy.
    let reserved: f64 = group.iter().map(|topic| topic.reserved_handlers()).sum();
    let unreserved = if reserved < smallest_executor_handlers {
        smallest_executor_handlers - reserved
    } else {
        smallest_executor_handlers
    };
    let flows = group.iter().map(|topic| {
        if topic.expected_rate.is_none() && reserved < smallest_executor_handlers {
            return TopicFlow {
                unfinished_max: 0,
                ..topic.flow(Bottleneck { parallel_triggers: unreserved, ms_per_trigger: 0.0, run_ms: 0.0 }, 0)
            };
        }
        let cost_ms = topic.expected_rate.map_or(UNKNOWN_AS_VERY_LONG_MS, |expected_rate| {
            1e3 / expected_rate * MEASUREMENT_MARGIN * smallest_executor_handlers / unreserved
        });
        let run_ms = topic.worst_case_run_ms()
            + if topic.load.handlers_by_executor.len() > 1 { BUSY_EXECUTOR_WAIT_MS } else { 0.0 };
        let flow = topic
            .flow(Bottleneck { parallel_triggers: unreserved, ms_per_trigger: cost_ms, run_ms }, topic.load.running);
        let is_limited =
            topic.speed_of_reached_limit().is_some() && (group.len() == 1 || reserved < smallest_executor_handlers);
        if is_limited { TopicFlow { cells: &[], running: 0, unfinished_max: 0, ..flow } } else { flow }
    });
    // Triggers leave the queue in due order only if they are all in one lane.
    queue::worst_case_missed_targets(
        &flows.collect::<Vec<_>>(),
        matches!(group, [only] if !only.load.has_several_lanes),
        now,
    )
}

fn proto_duration(ms: f64) -> Option<prost_types::Duration> {
    Some(wire::delay_to_proto(Delay::from_millis(ms as u64)))
}

#[cfg(test)]
mod tests {
    use node::leadership::activity::{ExecutorSpeed, RecentActivity};

    use super::*;

    /// Returns a load of due times and counts, whose executor has four handlers and has run jobs of 40 ms.
    fn load(executor: &str, speed: Option<(f64, bool)>, dues: impl IntoIterator<Item = (u64, u64)>) -> TopicLoad {
        let speed = speed.map(|(per_second, is_limit)| ExecutorSpeed {
            attempts_per_second: per_second,
            is_top_speed: is_limit,
            handler_count: 4,
        });
        TopicLoad {
            lateness_target_ms: 1_000,
            cells: dues
                .into_iter()
                .map(|(at, certain)| DueCell { from: at, to: at, certain_count: certain, possible_extra_count: 0 })
                .collect(),
            partitions_with_executor: 1,
            handlers_by_executor: [(executor.to_owned(), 4)].into(),
            credit: 16,
            recent_activity: speed.map_or_else(RecentActivity::default, |_| RecentActivity {
                ended_attempts: 10,
                total_run_ms: 400,
                speed,
                ..RecentActivity::default()
            }),
            ..TopicLoad::default()
        }
    }

    fn verdict<const N: usize>(loads: [(&str, TopicLoad); N]) -> GetVerdictResponse {
        let loads = loads.into_iter().map(|(topic, load)| (("shop".into(), topic.into()), load)).collect();
        judge(&ClusterLoad {
            now: 0,
            loads,
            partition_count: 1,
            partitions_with_unknown_load: Vec::new(),
            is_activity_incomplete: false,
        })
    }

    #[test]
    fn sparse_work_shows_the_speed_of_each_handler() {
        let readiness = |count, is_limit| {
            let dues = (1..=60).map(|second| (second * 1_000, count));
            verdict([("orders", load("w", Some((1.0, is_limit)), dues))]).readiness()
        };
        assert_eq!(readiness(50, false), Readiness::Ready);
        assert_eq!(readiness(100, false), Readiness::Uncertain);
        assert_eq!(readiness(5, true), Readiness::NotReady);
    }

    #[test]
    fn work_that_is_due_together_may_wait_for_the_other_topic_of_its_executor() {
        // Either topic alone fits into the slots, and only the urgent one can miss its target.
        let doubts = |name, (from, to), (other_at, other_count)| {
            let cells = vec![DueCell { from, to, certain_count: 4, possible_extra_count: 0 }];
            let urgent = TopicLoad { lateness_target_ms: 50, cells, ..load("w", Some((100.0, true)), []) };
            let patient =
                TopicLoad { lateness_target_ms: 3_600_000, ..load("w", Some((10.0, true)), [(other_at, other_count)]) };
            let doubts = verdict([(name, urgent), ("m", patient)]).doubts;
            doubts.iter().map(|doubt| (doubt.topic == name, doubt.count)).collect::<Vec<_>>()
        };
        for name in ["a", "z"] {
            assert_eq!(doubts(name, (60_000, 60_000), (60_000, 4)), [(true, 4)], "{name}");
            assert_eq!(doubts(name, (60_000, 60_000), (60_020, 4)), [(true, 4)], "{name}");
            assert_eq!(doubts(name, (60_000, 119_999), (70_000, 100)), [(true, 4)], "{name}");
            assert_eq!(doubts(name, (60_000, 60_000), (70_000, 100)), [], "{name}");
        }
    }

    #[test]
    fn only_the_work_that_has_a_handler_needs_no_speed() {
        let readiness = |count| verdict([("mail", load("w", None, [(60_000, count)]))]).readiness();
        assert_eq!([4, 5].map(readiness), [Readiness::Ready, Readiness::Uncertain]);
    }

    #[test]
    fn a_job_of_unknown_length_takes_one_handler_from_the_other_topics() {
        let doubts = |reports, orders| {
            let orders = load("w", Some((100.0, false)), (1..=60).map(|minute| (minute * 60_000, orders)));
            verdict([("orders", orders), ("report", load("w", None, [(60_000, reports)]))]).doubts.len()
        };
        assert_eq!(doubts(1, 40), 0);
        assert_eq!(doubts(3, 40), 2, "one handler is too few for the orders, and the reports may wait behind them");
        assert_eq!(doubts(4, 1), 2);
    }

    #[test]
    fn work_that_is_blocked_for_a_day_is_a_problem() {
        let problems = |blocked_ms| {
            verdict([("sync", TopicLoad { blocked: 1, longest_blocked_ms: blocked_ms, ..load("w", None, []) })])
                .problems
        };
        assert_eq!(problems(BLOCKED_PROBLEM_AFTER_MS - 1), []);
        assert_eq!(problems(BLOCKED_PROBLEM_AFTER_MS)[0].kind(), Kind::Blocked);
    }

    #[test]
    fn a_speed_holds_only_for_the_handlers_that_showed_it() {
        let readiness = |handlers, count| {
            let executors = [("w".to_owned(), handlers)].into();
            let measured = load("w", Some((100.0, true)), [(60_000, count)]);
            verdict([("mail", TopicLoad { lateness_target_ms: 60_000, handlers_by_executor: executors, ..measured })])
                .readiness()
        };
        assert_eq!([readiness(4, 3_000), readiness(1, 3_000)], [Readiness::Ready, Readiness::Uncertain]);
        assert_eq!([readiness(4, 9_000), readiness(16, 9_000)], [Readiness::NotReady, Readiness::Ready]);
    }

    #[test]
    fn failures_are_over_when_their_triggers_have_completed() {
        let readiness = |unresolved, completed| {
            let recent = RecentActivity { failed: 4, completed, ..RecentActivity::default() };
            verdict([(
                "mail",
                TopicLoad { retrying: unresolved, recent_activity: recent, ..load("w", None, [(60_000, 1)]) },
            )])
            .readiness()
        };
        assert_eq!(readiness(1, 1), Readiness::NotReady);
        assert_eq!(readiness(0, 2), Readiness::Ready);
        assert_eq!(readiness(0, 0), Readiness::NotReady, "dropping the dead letters repairs nothing");
    }

    #[test]
    fn only_a_dead_letter_of_the_latest_failures_keeps_them_a_problem() {
        const TONIGHT_MS: u64 = 86_400_000;
        let readiness = |dead_letter_ms| {
            let recent_activity = RecentActivity {
                failed: 7,
                completed: 1,
                outcomes_since_ms: TONIGHT_MS,
                failures_known_until_ms: TONIGHT_MS + 60_000,
                ..RecentActivity::default()
            };
            let nightly = TopicLoad { recent_activity, ..load("w", None, [(60_000, 1)]) };
            verdict([("mail", TopicLoad { dead_or_retrying: 1, latest_failure_ms: Some(dead_letter_ms), ..nightly })])
                .readiness()
        };
        assert_eq!([0, TONIGHT_MS].map(readiness), [Readiness::Ready, Readiness::NotReady]);
    }

    #[test]
    fn the_speed_of_the_listed_executors_proves_no_problem_if_there_are_more() {
        let too_slow = load("w", Some((1.0, true)), [(60_000, 9_000)]);
        let verdict = verdict([("mail", TopicLoad { has_unlisted_executors: true, ..too_slow })]);
        assert_eq!(verdict.problems, []);
        assert_eq!(verdict.doubts.iter().map(Finding::kind).collect::<Vec<_>>(), [Kind::UnknownExecutors]);
        assert_eq!(verdict.peaks[0].finish, None);
    }

    #[test]
    fn held_back_slots_are_a_doubt_only_for_work_that_is_due_before_they_are_free() {
        let doubts = |due| {
            let mut load = load("w", Some((100.0, false)), [(due, 1)]);
            (load.settings.concurrency_total, load.held_back_slots, load.slots_held_back_until_ms) = (4, 3, 600_000);
            verdict([("partner", load)]).doubts.into_iter().map(|doubt| doubt.text).collect::<Vec<_>>()
        };
        let expected = "shop/partner: 3 of its 4 concurrency slots are held back for up to 10m, because jobs from before \
                        a change of leader may still run";
        assert_eq!(doubts(599_999), [expected]);
        assert_eq!(doubts(600_000), [""; 0]);
    }

    #[test]
    fn steady_work_is_not_a_peak() {
        let dues = (1..1_440).map(|minute| (minute * 60_000, if minute == 600 { 200 } else { 60 }));
        let peaks = verdict([("tick", load("w", Some((100.0, true)), dues))]).peaks;
        assert_eq!(
            peaks.iter().map(|peak| (peak.start, peak.count)).collect::<Vec<_>>(),
            [(timestamp_field_from_ms(36_000_000), 200)]
        );
    }

    #[test]
    fn a_topic_shows_only_its_largest_peaks() {
        let dues = (1..20).map(|hour| (hour * 3_600_000, 100 + hour));
        let peaks = verdict([("tick", load("w", None, dues))]).peaks;
        assert_eq!(peaks.iter().map(|peak| peak.count).collect::<Vec<_>>(), [117, 118, 119]);
    }

    #[test]
    fn the_notifications_of_gifts_are_not_a_second_peak() {
        let gifts = load("gifts", Some((2.0, true)), [(60_000, 100)]);
        let news = TopicLoad { has_follow_on_work: true, ..load("news", Some((100.0, true)), [(60_000, 100)]) };
        let peaks = verdict([("gift.send", gifts), ("notify.sms", news)]).peaks;
        assert_eq!(peaks.iter().map(|peak| peak.finish).collect::<Vec<_>>(), [timestamp_field_from_ms(110_040)]);
    }
}
