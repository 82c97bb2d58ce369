//! The oracle for triggers, which tracks what happens to every trigger of a run.
//!
//! It is independent of the product. Ids are generated here, acknowledgements come from the callers, and deliveries and
//! completions from the executor processes. All of them use the clock of the same machine.

use std::collections::{BTreeMap, BTreeSet};

use crate::events::{Event, Verdict};
use crate::measure::histogram::Times;

/// The observations about one trigger.
#[derive(Clone, Copy, Debug, Default)]
struct Fate {
    /// Whether scheduling it was attempted.
    asked: bool,
    /// The acknowledged due time, or the requested one before that.
    due_ms: i64,
    /// The latest acknowledged generation, or 0 before the first.
    generation: u64,
    /// The generation of the last delivery, or 0 before the first.
    delivered: u64,
    /// The number of deliveries of all generations.
    deliveries: u16,
    /// The number of accepted completions. More than one is a violation.
    completions: u16,
    /// Whether any receipt shows it as completed.
    completed: bool,
    /// Whether it fired or was delivered before its due time.
    early: bool,
    /// Whether it belongs to a burst, whose lateness has a separate histogram.
    burst: bool,
    cancel: Cancel,
    /// Whether it is counted in `Oracle::ended`.
    ended: bool,
    /// Whether a final read contradicts the responses to its caller.
    contradicted: bool,
}

/// The result of cancelling a trigger, as the caller saw it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Cancel {
    /// No cancel was attempted.
    #[default]
    None,
    /// A cancel was attempted, and its outcome is unknown.
    Unknown,
    /// The cancel succeeded.
    Done,
    /// The cancel was rejected because the trigger had fired.
    TooLate,
}

/// The state of a trigger in a final read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Scheduled,
    /// Fired, completed, dead-lettered or aborted.
    Fired,
    Cancelled,
    /// There is no such trigger.
    Nothing,
}

/// A failover measurement, which waits for each partition's first completion under a new leader.
#[derive(Clone, Debug)]
struct Probe {
    since_us: i64,
    /// The term of the killed leader, by partition.
    terms: BTreeMap<u32, u64>,
    /// The time of the first completion in a newer term, by partition.
    found_us: BTreeMap<u32, i64>,
}

/// The observations about all triggers of a run.
#[derive(Debug)]
pub struct Oracle {
    prefix: String,
    fates: Vec<Fate>,
    errors: BTreeMap<String, u64>,
    retries: BTreeMap<String, u64>,
    asked: u64,
    acknowledged: u64,
    completed: u64,
    cancelled: u64,
    too_late: u64,
    ended: u64,
    failed_changes: u64,
    delivered: u64,
    redelivered: u64,
    unasked: u64,
    lateness: Times,
    lateness_burst: Times,
    last_burst_completion_us: i64,
    probe: Option<Probe>,
}

/// The final counts of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tally {
    /// Triggers whose scheduling was attempted.
    pub count: u64,
    pub acknowledged: u64,
    /// Completed, according to receipts.
    pub completed: u64,
    /// Cancelled, according to the responses to callers.
    pub cancelled: u64,
    /// Completed or cancelled.
    pub ended: u64,
    /// Cancels and reschedules that failed.
    pub failed_changes: u64,
    /// Acknowledged, due, and neither completed nor cancelled.
    pub lost: u64,
    /// Completed more than once, or delivered without having been scheduled.
    pub duplicates: u64,
    /// Delivered or fired before due.
    pub early: u64,
    /// Triggers whose fate contradicts the response to a cancel, such as those that were cancelled and also fired.
    pub contradicted: u64,
    /// Deliveries beyond the first of each trigger.
    pub redelivered: u64,
}

impl Oracle {
    /// Creates an oracle for ids that begin with `prefix` and a dash.
    #[must_use]
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: format!("{prefix}-"),
            fates: Vec::new(),
            errors: BTreeMap::new(),
            retries: BTreeMap::new(),
            asked: 0,
            acknowledged: 0,
            completed: 0,
            cancelled: 0,
            too_late: 0,
            ended: 0,
            failed_changes: 0,
            delivered: 0,
            redelivered: 0,
            unasked: 0,
            lateness: Times::default(),
            lateness_burst: Times::default(),
            last_burst_completion_us: 0,
            probe: None,
        }
    }

    /// Registers a trigger before it is scheduled.
    pub fn ask(&mut self, number: u64, due_ms: i64, burst: bool) {
        let at = usize::try_from(number).unwrap_or(usize::MAX);
        if self.fates.len() <= at {
            self.fates.resize(at + 1, Fate::default());
        }
        self.asked += 1;
        self.fates[at] = Fate { asked: true, due_ms, burst, ..Fate::default() };
    }

    /// Returns the number in an id of this run. A trigger that a series created has the number of that series.
    #[must_use]
    pub fn number(&self, id: &str) -> Option<u64> {
        let series = id.strip_prefix("bosingak.series.{").and_then(|rest| rest.split_once('}'));
        let id = series.map_or(id, |(series, _)| series);
        id.strip_prefix(&self.prefix)?.parse().ok()
    }

    /// Records an acknowledged schedule call.
    pub fn acknowledge(&mut self, number: u64, generation: u64, due_ms: i64) {
        if let Some(fate) = self.fate(number)
            && fate.generation == 0
        {
            fate.generation = generation.max(1);
            fate.due_ms = due_ms;
            self.acknowledged += 1;
        }
    }

    /// Records that a cancel is about to be sent.
    pub fn ask_to_cancel(&mut self, number: u64) {
        if let Some(fate) = self.fate(number) {
            fate.cancel = Cancel::Unknown;
        }
    }

    /// Records a successful cancel.
    pub fn cancel(&mut self, number: u64) {
        let Some(fate) = self.fate(number) else { return };
        if std::mem::replace(&mut fate.cancel, Cancel::Done) != Cancel::Done {
            let ended = std::mem::replace(&mut fate.ended, true);
            self.cancelled += 1;
            self.ended += u64::from(!ended);
        }
    }

    /// Records a cancel that was rejected at `answered_us` because the trigger had fired at `fired_ms` of replicated
    /// time.
    pub fn too_late(&mut self, number: u64, fired_ms: i64, answered_us: i64) {
        let Some(fate) = self.fate(number) else { return };
        fate.cancel = Cancel::TooLate;
        fate.early |= fired_ms < fate.due_ms || answered_us < fate.due_ms * 1_000;
        self.too_late += 1;
    }

    /// Records a successful reschedule, with the new generation and due time.
    pub fn reschedule(&mut self, number: u64, generation: u64, due_ms: i64) {
        let Some(fate) = self.fate(number) else { return };
        // An earlier delivery of an older generation was early, because the due time has moved.
        fate.early |= fate.delivered != 0 && fate.delivered < generation;
        (fate.generation, fate.due_ms) = (generation, due_ms);
    }

    /// Records a trigger's state from a final read.
    pub fn find(&mut self, number: u64, found: Found) {
        let Some(fate) = self.fate(number).filter(|fate| fate.generation != 0) else { return };
        let told = fate.cancel;
        if told == Cancel::Unknown && found == Found::Cancelled {
            self.cancel(number);
            return;
        }
        fate.contradicted = match (told, found) {
            (Cancel::Done, found) => found != Found::Cancelled,
            (Cancel::TooLate, found) => found != Found::Fired,
            // The trigger ended, and its retention period has passed since.
            (Cancel::Unknown, Found::Nothing) => !fate.completed,
            (Cancel::None | Cancel::Unknown, found) => found == Found::Cancelled || found == Found::Nothing,
        };
    }

    /// Returns whether a trigger has a cancel with an unknown outcome.
    #[must_use]
    pub fn is_open(&self, number: u64) -> bool {
        let fate = usize::try_from(number).ok().and_then(|number| self.fates.get(number));
        fate.is_some_and(|fate| fate.generation != 0 && fate.cancel == Cancel::Unknown)
    }

    /// Returns the numbers of all triggers that have a cancel with an unknown outcome.
    #[must_use]
    pub fn open_cancels(&self) -> Vec<u64> {
        let open = |fate: &Fate| fate.generation != 0 && fate.cancel == Cancel::Unknown;
        (0..).zip(&self.fates).filter(|(_, fate)| open(fate)).map(|(number, _)| number).collect()
    }

    /// Returns the counts of successful cancels and of those that came too late.
    #[must_use]
    pub fn cancels(&self) -> (u64, u64) {
        (self.cancelled, self.too_late)
    }

    /// Records a schedule call that failed for good, or whose outcome is unknown.
    pub fn fail(&mut self, reason: &str) {
        *self.errors.entry(reason.to_owned()).or_default() += 1;
    }

    /// Records a cancel or reschedule that failed for good, or whose outcome is unknown. It counts as a failure
    /// whatever happens to the trigger.
    pub fn fail_change(&mut self, reason: &str) {
        self.failed_changes += 1;
        self.fail(reason);
    }

    /// Records a failed attempt that will be retried.
    pub fn retry(&mut self, reason: &str) {
        *self.retries.entry(reason.to_owned()).or_default() += 1;
    }

    /// Records a report from an executor process.
    pub fn record(&mut self, event: &Event<'_>) {
        match event {
            Event::Ready => {}
            Event::Delivered { id, generation, due_ms, fired_ms, received_us, .. } => {
                self.deliver(id, *generation, *due_ms, *fired_ms, *received_us);
            }
            Event::Answered { id, verdict, partition, stream_term, answered_us, .. } => {
                self.complete(id, *verdict, *partition, *stream_term, *answered_us);
            }
        }
    }

    fn deliver(&mut self, id: &str, generation: u64, due_ms: i64, fired_ms: i64, received_us: i64) {
        let Some(number) = self.number(id) else {
            return;
        };
        let Some(fate) = self.fate(number) else {
            self.unasked += 1;
            return;
        };
        // If the delivery states an earlier due time, the one that the caller was given applies.
        let due_ms = fate.due_ms.max(due_ms);
        fate.early |= fired_ms < due_ms || received_us < due_ms * 1_000;
        fate.delivered = generation;
        fate.deliveries = fate.deliveries.saturating_add(1);
        let (first, burst) = (fate.deliveries == 1, fate.burst);
        if first {
            self.delivered += 1;
            let late_us = received_us - due_ms * 1_000;
            if burst { self.lateness_burst.add_us(late_us) } else { self.lateness.add_us(late_us) }
        } else {
            self.redelivered += 1;
        }
    }

    fn complete(&mut self, id: &str, verdict: Verdict, partition: u32, stream_term: u64, answered_us: i64) {
        let Some(number) = self.number(id) else {
            return;
        };
        let Some(fate) = self.fate(number) else {
            self.unasked += 1;
            return;
        };
        if verdict == Verdict::Accepted {
            fate.completions = fate.completions.saturating_add(1);
        }
        if !matches!(verdict, Verdict::Accepted | Verdict::Already) {
            return;
        }
        let (first, burst) = (!std::mem::replace(&mut fate.completed, true), fate.burst);
        let newly_ended = u64::from(!std::mem::replace(&mut fate.ended, true));
        if first && burst {
            self.last_burst_completion_us = self.last_burst_completion_us.max(answered_us);
        }
        if first {
            self.completed += 1;
            self.ended += newly_ended;
        }
        if let Some(probe) = &mut self.probe
            && answered_us > probe.since_us
            && probe.terms.get(&partition).is_some_and(|term| stream_term > *term)
        {
            let found = probe.found_us.entry(partition).or_insert(answered_us);
            *found = (*found).min(answered_us);
        }
    }

    /// Starts looking for the first completion of each of these partitions in a newer term.
    pub fn probe(&mut self, since_us: i64, terms: BTreeMap<u32, u64>) {
        self.probe = Some(Probe { since_us, terms, found_us: BTreeMap::new() });
    }

    /// Returns the failover time of each probed partition, or `None` while any is missing.
    #[must_use]
    pub fn probed_us(&self) -> Option<Vec<i64>> {
        let probe = self.probe.as_ref()?;
        (probe.found_us.len() == probe.terms.len())
            .then(|| probe.found_us.values().map(|found| found - probe.since_us).collect())
    }

    /// Records that a final read or list found a trigger. In scenarios that fire nothing, that counts as completed.
    pub fn seen(&mut self, number: u64) {
        if let Some(fate) = self.fate(number)
            && !std::mem::replace(&mut fate.completed, true)
        {
            let newly_ended = u64::from(!std::mem::replace(&mut fate.ended, true));
            self.completed += 1;
            self.ended += newly_ended;
        }
    }

    /// Returns the triggers that were acknowledged and due by `until_ms`, but neither completed nor cancelled.
    #[must_use]
    pub fn missing(&self, until_ms: i64) -> Vec<u64> {
        (0..)
            .zip(&self.fates)
            .filter(|(_, fate)| fate.generation != 0 && !fate.ended && fate.due_ms <= until_ms)
            .map(|(number, _)| number)
            .collect()
    }

    /// Counts the acknowledged triggers that are neither completed nor cancelled, in constant time.
    #[must_use]
    pub fn outstanding(&self) -> u64 {
        self.acknowledged.saturating_sub(self.ended)
    }

    /// Computes the final counts. Only triggers that were due by `until_ms` can count as lost.
    #[must_use]
    pub fn tally(&self, until_ms: i64) -> Tally {
        let twice = self.fates.iter().filter(|fate| fate.completions > 1).count() as u64;
        // A cancelled trigger must never fire, in whichever order the two were observed.
        let both = |fate: &&Fate| fate.cancel == Cancel::Done && (fate.deliveries > 0 || fate.completed);
        let contradicted = self.fates.iter().filter(|fate| fate.contradicted || both(fate)).count() as u64;
        Tally {
            count: self.asked,
            acknowledged: self.acknowledged,
            completed: self.completed,
            cancelled: self.cancelled,
            ended: self.ended,
            failed_changes: self.failed_changes,
            contradicted,
            lost: self.missing(until_ms).len() as u64,
            duplicates: twice + self.unasked,
            early: self.fates.iter().filter(|fate| fate.early).count() as u64,
            redelivered: self.redelivered,
        }
    }

    /// Returns the failed calls, by reason.
    #[must_use]
    pub fn errors(&self) -> &BTreeMap<String, u64> {
        &self.errors
    }

    /// Returns the retried attempts, by reason.
    #[must_use]
    pub fn retries(&self) -> &BTreeMap<String, u64> {
        &self.retries
    }

    /// Returns the counts of acknowledged, delivered and completed triggers.
    #[must_use]
    pub fn progress(&self) -> (u64, u64, u64) {
        (self.acknowledged, self.delivered, self.completed)
    }

    /// Returns the lateness of single triggers, and of those in a burst.
    #[must_use]
    pub fn lateness(&self) -> (&Times, &Times) {
        (&self.lateness, &self.lateness_burst)
    }

    /// Returns the time at which the last completion of a burst was confirmed as durable.
    #[must_use]
    pub fn last_burst_completion_us(&self) -> i64 {
        self.last_burst_completion_us
    }

    /// Returns the numbers of the acknowledged triggers.
    pub fn acknowledged(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.fates).filter(|(_, fate)| fate.generation != 0).map(|(number, _)| number)
    }

    /// Returns the probed partitions that have no completion yet.
    #[must_use]
    pub fn unprobed(&self) -> BTreeSet<u32> {
        self.probe.as_ref().map_or_else(BTreeSet::new, |probe| {
            probe.terms.keys().filter(|partition| !probe.found_us.contains_key(partition)).copied().collect()
        })
    }

    fn fate(&mut self, number: u64) -> Option<&mut Fate> {
        self.fates.get_mut(usize::try_from(number).ok()?).filter(|fate| fate.asked)
    }
}

#[cfg(test)]
mod tests;
