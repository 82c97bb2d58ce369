//! Judges the load of each topic, and predicts when its peaks finish. This module is pure.

use std::cmp::Reverse;

use node::wire;
use proto::v1::{Finding, FindingKind as Kind, GetVerdictResponse, Peak, Readiness};
use scheduler::time::{Delay, Timestamp};

use super::load::{Load, Night};
use super::part::{Cell, Name};
use super::queue::{self, Flow, Gate, Missed, UNKNOWN_MS};
use super::{AHEAD_MS, text};

/// Measured speeds and run times are trusted within this factor.
const MARGIN: f64 = 1.25;
/// Executors that have reached this part of a limit keep up with it.
const KEPT_UP: f64 = 0.9;
/// The time allowed between an outcome and the next dispatch to the same handler.
const TURNAROUND_MS: f64 = 10.0;
/// The number of attempts from which a run time can prove a problem, and failures are more than chance.
const ATTEMPTS_MIN: u64 = 3;
/// Failures are a doubt from one in this many attempts.
const FAILING_ONE_IN: u64 = 10;
/// Work that is blocked this far past its due time is a problem.
const BLOCKED_MS: u64 = 86_400_000;
/// A worker may pause this long between two polls.
const POLL_PAUSE_MS: u64 = 600_000;
/// Work waits this long for a busy executor before another one gets it.
const STALL_MS: f64 = 1_000.0;
/// The number of triggers in a minute from which they can be a peak.
const PEAK_MIN: u64 = 10;
const PEAKS_MAX: usize = 10;
const PEAKS_OF_TOPIC_MAX: usize = 3;
/// A finish time is given if its uncertainty is below this, or within the margin.
const FINISH_WITHIN_MS: f64 = 10_000.0;

/// The start of a peak, its count, and the earliest and the latest time at which all of it has been dispatched.
type Burst = (u64, u64, [f64; 2]);

pub(super) fn judge(night: &Night) -> GetVerdictResponse {
    let mut verdict =
        GetVerdictResponse { as_of: moment(night.now), until: moment(night.now + AHEAD_MS), ..Default::default() };
    let topics: Vec<_> = night.loads.iter().map(|(name, load)| Judged::new(night, name, load)).collect();
    let groups = groups(&topics);
    let mut largest = Vec::new();
    for group in &groups {
        for (topic, crowded) in group.iter().zip(crowded(group, night.now)) {
            for (is_sure, mut finding) in topic.findings(crowded) {
                finding.text = text::of(&finding, is_sure);
                match finding.kind() {
                    _ if is_sure => verdict.problems.push(finding),
                    Kind::Blocked if topic.load.settings.target_ms == 0 => verdict.unjudged.push(finding),
                    _ => verdict.doubts.push(finding),
                }
            }
            // The notifications of gifts only repeat the peak of the gifts.
            if !topic.load.follows_gifts {
                let mut bursts = topic.bursts();
                bursts.sort_by_key(|(_, count, _)| Reverse(*count));
                largest.extend(bursts.into_iter().take(PEAKS_OF_TOPIC_MAX).map(|burst| (burst, topic, group)));
            }
        }
    }
    if !night.unknown.is_empty() || night.is_partial {
        let (kind, count) = (Kind::Unavailable.into(), night.unknown.len() as u64);
        verdict.doubts.push(Finding { kind, count, text: text::unavailable(&night.unknown), ..Finding::default() });
    }
    for findings in [&mut verdict.problems, &mut verdict.doubts] {
        findings.sort_by_key(|finding| finding.at.map(|at| at.seconds));
    }
    largest.sort_by_key(|((_, count, _), ..)| Reverse(*count));
    verdict.peaks = largest.into_iter().take(PEAKS_MAX).map(|(burst, topic, group)| topic.peak(burst, group)).collect();
    verdict.peaks.sort_by_key(|peak| peak.start.map(|at| at.seconds));
    verdict.set_readiness(match (verdict.problems.is_empty(), verdict.doubts.is_empty()) {
        (false, _) => Readiness::NotReady,
        (true, false) => Readiness::Uncertain,
        (true, true) => Readiness::Ready,
    });
    verdict
}

/// A topic, with the speeds that follow from its settings and its recent work.
struct Judged<'a> {
    night: &'a Night,
    name: &'a Name,
    load: &'a Load,
    count: u64,
    /// The mean time from dispatch to outcome.
    run_ms: Option<f64>,
    /// The triggers per second that its executors are expected to do.
    shown: Option<f64>,
    /// Everything that is known to limit its triggers per second, slowest first.
    limits: Vec<(Kind, f64)>,
}

impl<'a> Judged<'a> {
    fn new(night: &'a Night, name: &'a Name, load: &'a Load) -> Self {
        let Load { recent, settings, .. } = load;
        let run_ms = (recent.ended > 0).then(|| recent.run_ms as f64 / recent.ended as f64);
        let handlers = load.executors.values().sum::<u32>().max(1);
        // A measured speed holds only for the handlers that showed it: fewer are slower, and more lift its limit.
        let limit = recent.speed.filter(|speed| speed.is_limit && handlers <= speed.handlers && !night.is_partial);
        let shown = recent.speed.zip(run_ms).map(|(speed, run_ms)| {
            let measured = speed.per_second * f64::from(handlers) / f64::from(speed.handlers.max(handlers));
            if limit.is_some() { measured } else { measured.max(f64::from(handlers) * 1e3 / (run_ms + TURNAROUND_MS)) }
        });
        let concurrency = run_ms.filter(|ms| *ms > 0.0 && recent.ended >= ATTEMPTS_MIN);
        let mut limits = vec![
            (Kind::RateLimit, f64::from(settings.rate_per_second_total)),
            (Kind::ConcurrencyLimit, concurrency.map_or(0.0, |ms| f64::from(settings.concurrency_total) * 1e3 / ms)),
            // The executors that are gone may have been the slow ones.
            (Kind::SlowExecutors, limit.map_or(0.0, |speed| speed.per_second)),
        ];
        limits.retain(|(_, per_second)| *per_second > 0.0);
        limits.sort_by(|one, other| one.1.total_cmp(&other.1));
        Judged { night, name, load, count: load.cells.iter().map(Cell::count).sum(), run_ms, shown, limits }
    }

    /// Returns the reason why none of its work is dispatched.
    fn stopped_by(&self) -> Option<Kind> {
        let is_unserved = self.load.served == 0 && self.load.unserved > 0;
        self.load.pause.as_ref().map(|_| Kind::Paused).or(is_unserved.then_some(Kind::NoExecutor))
    }

    /// Returns the speed of the rate limit or concurrency limit, if the executors have kept up with it.
    fn held_to(&self) -> Option<f64> {
        let &(kind, per_second) = self.limits.first()?;
        (kind != Kind::SlowExecutors && self.shown? >= KEPT_UP * per_second).then_some(per_second)
    }

    /// Returns the handlers to set aside for it: those that its limit allows, or one for each job of unknown length.
    fn reserved_handlers(&self) -> f64 {
        match self.shown {
            Some(_) => self.held_to().map_or(0.0, |per_second| (per_second * self.slow_run_ms() / 1e3).ceil()),
            None => (self.count - self.load.repeats + self.load.running) as f64,
        }
    }

    fn flow(&self, gate: Gate, running: u64) -> Flow<'a> {
        let most = self.count - self.load.repeats + running;
        Flow { cells: &self.load.cells, gate, target_ms: self.load.target_ms, running, most }
    }

    fn slow_run_ms(&self) -> f64 {
        self.run_ms.map_or(UNKNOWN_MS, |ms| ms * MARGIN)
    }

    /// Returns its findings, each with whether it is a problem. `crowded` is the work that its executors may delay.
    fn findings(&self, crowded: Option<Missed>) -> Vec<(bool, Finding)> {
        let (load, now, mut found) = (self.load, self.night.now, Vec::new());
        let has_sure_work = load.cells.iter().any(|cell| cell.sure > 0);
        let expected = self.count + load.blocked;
        let all =
            |kind| Finding { at: moment(load.cells.first().map_or(now, |it| it.from)), ..self.finding(kind, expected) };
        if load.pause.is_some() && expected > 0 {
            found.push((has_sure_work, Finding { pause: load.pause.clone(), ..all(Kind::Paused) }));
        }
        let is_between_polls = load.executors.is_empty() && load.running == 0 && load.target_ms < POLL_PAUSE_MS;
        let is_connecting = self.stopped_by() != Some(Kind::NoExecutor) && !self.night.unknown.is_empty();
        if expected > 0 && (load.unserved > 0 || is_between_polls) && !is_connecting {
            found.push((has_sure_work && load.served == 0, all(Kind::NoExecutor)));
        }
        if let Some(finding) = self.sure_delay() {
            found.push((true, finding));
        } else if self.stopped_by().is_none() && load.waiting_ms > load.target_ms {
            found.push((true, self.overdue(Kind::Late, load.waiting, load.waiting_ms)));
        } else if found.is_empty() {
            found.extend(self.possible_delay(crowded).map(|finding| (false, finding)));
        }

        let (failed, completed) = (load.recent.failed, load.recent.completed);
        let are_many = failed > completed || (failed >= ATTEMPTS_MIN && failed * FAILING_ONE_IN >= failed + completed);
        // Failures are over when their triggers have ended, unless more work comes and none has succeeded.
        if are_many && (load.failed > 0 || (completed == 0 && expected > 0)) {
            let failing = Finding { error: load.recent.error.clone(), ..self.finding(Kind::Failing, failed) };
            found.push((failed > completed && failed >= ATTEMPTS_MIN, failing));
        }
        if load.blocking > 0 {
            found.push((true, self.finding(Kind::DeadLetter, load.blocking)));
        }
        if load.blocked > 0 {
            let is_stuck = load.blocked_ms >= BLOCKED_MS.max(load.target_ms);
            found.push((is_stuck, self.overdue(Kind::Blocked, load.blocked, load.blocked_ms)));
        }
        if load.lacks_dates {
            found.push((false, self.finding(Kind::Unavailable, 0)));
        }
        found
    }

    /// Returns the delay that the tightest limit causes even in the best case.
    fn sure_delay(&self) -> Option<Finding> {
        let load = self.load;
        let missed = self.limits.iter().filter_map(|&(kind, per_second)| {
            let (slots, margin) = match kind {
                // A bucket holds a tenth of the rate, and at least one trigger in each partition.
                Kind::RateLimit => (per_second / 10.0 + self.night.partitions as f64, 1.0),
                Kind::ConcurrencyLimit => (load.settings.concurrency_total.into(), MARGIN),
                // Executors also take work in advance.
                _ => (load.credit as f64 + per_second, MARGIN),
            };
            let gate = Gate { slots, cost_ms: 1e3 / per_second / margin, run_ms: 0.0 };
            Some((kind, queue::at_best(&load.cells, gate, self.night.now, load.target_ms)?))
        });
        self.delay(missed)
    }

    /// Returns the longest delay of the worst case.
    fn possible_delay(&self, crowded: Option<Missed>) -> Option<Finding> {
        let (load, run_ms) = (self.load, self.slow_run_ms());
        let worst = |gate, running| queue::at_worst(&[self.flow(gate, running)], !load.is_mixed, self.night.now)[0];
        let limit = |limit: u32| (limit > 0).then_some(f64::from(limit));
        // Busy nodes use less than the rate, because its shares move between the partitions.
        let rate = limit(load.settings.rate_per_second_total)
            .and_then(|rate| worst(Gate { slots: 1.0, cost_ms: 1e3 / rate * MARGIN, run_ms: 0.0 }, 0));
        let concurrency = limit(load.settings.concurrency_total)
            .and_then(|slots| worst(Gate { slots, cost_ms: run_ms / slots, run_ms }, load.running));
        let is_limit = self.limits.iter().any(|(kind, _)| *kind == Kind::SlowExecutors);
        let missed = [
            (Kind::RateLimit, rate),
            (if self.run_ms.is_some() { Kind::ConcurrencyLimit } else { Kind::UnknownSpeed }, concurrency),
            (if is_limit { Kind::SlowExecutors } else { Kind::UnknownSpeed }, crowded),
        ];
        self.delay(missed.into_iter().filter_map(|(kind, missed)| Some((kind, missed?))))
    }

    /// Describes the longest of these delays.
    fn delay(&self, missed: impl Iterator<Item = (Kind, Missed)>) -> Option<Finding> {
        let (kind, missed) = missed.max_by(|one, other| one.1.late_ms.total_cmp(&other.1.late_ms))?;
        let limit = match kind {
            Kind::RateLimit => self.load.settings.rate_per_second_total.into(),
            Kind::ConcurrencyLimit => self.load.settings.concurrency_total.into(),
            _ => self.shown.unwrap_or(0.0),
        };
        let late_by = length(missed.late_ms).filter(|_| missed.late_ms < UNKNOWN_MS);
        Some(Finding { at: moment(missed.at), late_by, limit, ..self.finding(kind, missed.count) })
    }

    fn overdue(&self, kind: Kind, count: u64, by_ms: u64) -> Finding {
        let at = moment(self.night.now.saturating_sub(by_ms));
        Finding { at, late_by: length(by_ms as f64), ..self.finding(kind, count) }
    }

    fn finding(&self, kind: Kind, count: u64) -> Finding {
        let ((namespace, topic), target) = (self.name.clone(), length(self.load.target_ms as f64));
        Finding { kind: kind.into(), namespace, topic, count, target, ..Finding::default() }
    }

    /// Returns its peaks, with their backlog: the minutes with at least a fifth of the work of its busiest one, and
    /// twice that of its median one.
    fn bursts(&self) -> Vec<Burst> {
        let (cells, now) = (&self.load.cells, self.night.now);
        let minutes = || cells.chunk_by(|one, next| one.from.max(now) / 60_000 == next.from.max(now) / 60_000);
        let count = |cells: &[Cell]| cells.iter().map(Cell::count).sum::<u64>();
        let mut counts: Vec<_> = minutes().map(count).collect();
        counts.sort_unstable_by_key(|count| Reverse(*count));
        let [most, median] = [0, AHEAD_MS / 60_000 / 2].map(|place| counts.get(place as usize).copied().unwrap_or(0));
        let least = PEAK_MIN.max(most / 5).max(median * 2);
        let fastest = self.limits.first().map_or(f64::INFINITY, |(_, per_second)| *per_second);
        let slowest = self.held_to().or(self.shown).map_or(0.0, |shown| shown.min(fastest));
        let costs = [1e3 / fastest, (1e3 / slowest).min(UNKNOWN_MS)];
        // The earliest and the latest time at which the work so far has been dispatched.
        let (mut free, mut peaks, mut open_until) = ([now as f64; 2], Vec::<Burst>::new(), 0);
        for minute in minutes() {
            let (start, is_high) = (minute[0].from, count(minute) >= least);
            let continues = open_until > 0 && (free[0] > start as f64 || (is_high && start <= open_until));
            for cell in minute {
                for (free, cost_ms) in free.iter_mut().zip(costs) {
                    *free = (free.max(cell.from as f64) + cell.count() as f64 * cost_ms).max(cell.to as f64);
                }
            }
            match peaks.last_mut() {
                Some(peak) if continues => *peak = (peak.0, peak.1 + count(minute), free),
                _ if is_high => peaks.push((start, count(minute), free)),
                _ => {}
            }
            open_until = if continues || is_high { (start.max(now) / 60_000 + 2) * 60_000 - 1 } else { 0 };
        }
        peaks
    }

    /// Describes a peak. The other topics of its group may delay it.
    fn peak(&self, (start, count, [earliest, latest]): Burst, group: &[&Judged<'_>]) -> Peak {
        let delay_ms = |other: &&Judged<'_>| {
            let cost_ms = other.shown.map_or(UNKNOWN_MS, |shown| 1e3 / shown);
            let (mut free, mut during_ms) = (0.0, 0.0);
            for cell in &other.load.cells {
                // Each delay lets more of the other work in.
                if cell.from as f64 > latest + during_ms {
                    break;
                }
                let work_ms = cell.count() as f64 * cost_ms;
                free = f64::max(free, cell.from.max(self.night.now) as f64) + work_ms;
                during_ms += (free - start as f64).clamp(0.0, work_ms);
            }
            during_ms
        };
        let doubt_ms =
            latest - earliest + group.iter().filter(|other| other.name != self.name).map(delay_ms).sum::<f64>();
        let allowed_ms = FINISH_WITHIN_MS.max((earliest - start.max(self.night.now) as f64) * (MARGIN - 1.0));
        let is_incomplete = !self.night.unknown.is_empty() || self.load.lacks_dates;
        let obstacle = self.stopped_by().or(is_incomplete.then_some(Kind::Unavailable));
        let obstacle = obstacle.or((doubt_ms > allowed_ms).then_some(Kind::UnknownSpeed));
        let limit = self.limits.first().map(|(kind, _)| *kind);
        let (namespace, topic) = self.name.clone();
        Peak {
            namespace,
            topic,
            start: moment(start),
            count,
            finish: obstacle.map_or_else(|| moment((latest + self.run_ms.unwrap_or(0.0)) as u64), |_| None),
            bound: obstacle.or(limit).unwrap_or(Kind::SlowExecutors).into(),
            not_before: obstacle.and(limit).and(moment(earliest as u64)),
        }
    }
}

/// Divides the topics into groups whose work shares executors, and so one queue.
fn groups<'a>(topics: &'a [Judged<'a>]) -> Vec<Vec<&'a Judged<'a>>> {
    let is_idle = |topic: &&Judged<'_>| topic.stopped_by().is_some() || topic.count + topic.load.running == 0;
    let mut groups = Vec::<Vec<_>>::new();
    for topic in topics.iter().filter(|topic| !is_idle(topic)) {
        let shares_executor = |other: &&Judged<'_>| {
            other.name.0 == topic.name.0 && other.load.executors.keys().any(|it| topic.load.executors.contains_key(it))
        };
        let joined =
            groups.extract_if(.., |group| group.iter().any(shares_executor)).flatten().chain([topic]).collect();
        groups.push(joined);
    }
    groups.extend(topics.iter().filter(is_idle).map(|topic| vec![topic]));
    groups
}

/// Returns, for each topic of a group, the work that its executors may delay.
fn crowded(group: &[&Judged<'_>], now: u64) -> Vec<Option<Missed>> {
    // Shards may send all deliveries to the smallest executor.
    let slots = f64::from(*group.iter().flat_map(|topic| topic.load.executors.values()).min().unwrap_or(&1));
    // A topic forms no queue at the executors if they can spare the handlers that it may occupy.
    let taken: f64 = group.iter().map(|topic| topic.reserved_handlers()).sum();
    let left = if taken < slots { slots - taken } else { slots };
    let flows = group.iter().map(|topic| {
        if topic.shown.is_none() && taken < slots {
            return Flow { most: 0, ..topic.flow(Gate { slots: left, cost_ms: 0.0, run_ms: 0.0 }, 0) };
        }
        let cost_ms = topic.shown.map_or(UNKNOWN_MS, |shown| 1e3 / shown * MARGIN * slots / left);
        let run_ms = topic.slow_run_ms() + if topic.load.executors.len() > 1 { STALL_MS } else { 0.0 };
        let flow = topic.flow(Gate { slots: left, cost_ms, run_ms }, topic.load.running);
        let is_held = topic.held_to().is_some() && (group.len() == 1 || taken < slots);
        if is_held { Flow { cells: &[], running: 0, most: 0, ..flow } } else { flow }
    });
    queue::at_worst(&flows.collect::<Vec<_>>(), matches!(group, [only] if !only.load.is_mixed), now)
}

fn moment(ms: u64) -> Option<prost_types::Timestamp> {
    Some(wire::moment(Timestamp::from_millis(ms)))
}

fn length(ms: f64) -> Option<prost_types::Duration> {
    Some(wire::delay(Delay::from_millis(ms as u64)))
}

#[cfg(test)]
mod tests {
    use node::leadership::activity::{Recent, Speed};

    use super::*;

    /// Returns a load of due times and counts, whose executor has four handlers and has run jobs of 40 ms.
    fn load(executor: &str, speed: Option<(f64, bool)>, dues: impl IntoIterator<Item = (u64, u64)>) -> Load {
        let speed = speed.map(|(per_second, is_limit)| Speed { per_second, is_limit, handlers: 4 });
        Load {
            target_ms: 1_000,
            cells: dues.into_iter().map(|(at, sure)| Cell { from: at, to: at, sure, more: 0 }).collect(),
            served: 1,
            executors: [(executor.to_owned(), 4)].into(),
            credit: 16,
            recent: speed.map_or_else(Recent::default, |_| Recent {
                ended: 10,
                run_ms: 400,
                speed,
                ..Recent::default()
            }),
            ..Load::default()
        }
    }

    fn verdict<const N: usize>(loads: [(&str, Load); N]) -> GetVerdictResponse {
        let loads = loads.into_iter().map(|(topic, load)| (("shop".into(), topic.into()), load)).collect();
        judge(&Night { now: 0, loads, partitions: 1, unknown: Vec::new(), is_partial: false })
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
            let cells = vec![Cell { from, to, sure: 4, more: 0 }];
            let urgent = Load { target_ms: 50, cells, ..load("w", Some((100.0, true)), []) };
            let patient = Load { target_ms: 3_600_000, ..load("w", Some((10.0, true)), [(other_at, other_count)]) };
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
        let problems =
            |blocked_ms| verdict([("sync", Load { blocked: 1, blocked_ms, ..load("w", None, []) })]).problems;
        assert_eq!(problems(BLOCKED_MS - 1), []);
        assert_eq!(problems(BLOCKED_MS)[0].kind(), Kind::Blocked);
    }

    #[test]
    fn a_speed_holds_only_for_the_handlers_that_showed_it() {
        let readiness = |handlers, count| {
            let executors = [("w".to_owned(), handlers)].into();
            let measured = load("w", Some((100.0, true)), [(60_000, count)]);
            verdict([("mail", Load { target_ms: 60_000, executors, ..measured })]).readiness()
        };
        assert_eq!([readiness(4, 3_000), readiness(1, 3_000)], [Readiness::Ready, Readiness::Uncertain]);
        assert_eq!([readiness(4, 9_000), readiness(16, 9_000)], [Readiness::NotReady, Readiness::Ready]);
    }

    #[test]
    fn failures_are_over_when_their_triggers_have_completed() {
        let readiness = |unresolved, completed| {
            let recent = Recent { failed: 4, completed, ..Recent::default() };
            verdict([("mail", Load { failed: unresolved, recent, ..load("w", None, [(60_000, 1)]) })]).readiness()
        };
        assert_eq!(readiness(1, 1), Readiness::NotReady);
        assert_eq!(readiness(0, 2), Readiness::Ready);
        assert_eq!(readiness(0, 0), Readiness::NotReady, "dropping the dead letters repairs nothing");
    }

    #[test]
    fn steady_work_is_not_a_peak() {
        let dues = (1..1_440).map(|minute| (minute * 60_000, if minute == 600 { 200 } else { 60 }));
        let peaks = verdict([("tick", load("w", Some((100.0, true)), dues))]).peaks;
        assert_eq!(peaks.iter().map(|peak| (peak.start, peak.count)).collect::<Vec<_>>(), [(moment(36_000_000), 200)]);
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
        let news = Load { follows_gifts: true, ..load("news", Some((100.0, true)), [(60_000, 100)]) };
        let peaks = verdict([("gift.send", gifts), ("notify.sms", news)]).peaks;
        assert_eq!(peaks.iter().map(|peak| peak.finish).collect::<Vec<_>>(), [moment(110_040)]);
    }
}
