//! A model of links that follows the accepted commands of one namespace, in the order of the log.
//!
//! It decides which triggers must wait, and with which results they go on. It does not assign the slots of a key: it
//! checks the assignment that Get shows. Outputs must be small, and an entry must finish all the moves that it causes.

use std::collections::{BTreeMap, BTreeSet};

use proto::v1::{self, TriggerState};

use super::{GOES_ON, LIMIT, WAITS, counts, result};
use crate::convert::millis;
use crate::history::Key;
use crate::promise::Violation;

/// The progress of a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It waits for dependencies or children.
    Waiting,
    /// It waits at most for its key and its due time, also for a retry if it has given up its slot.
    Ready,
    /// It has fired, or was requeued or restarted with its slot.
    Started,
    Dead,
    Ended,
}

/// A trigger from its creation to its end. A later trigger with the same id is another one.
#[derive(Debug)]
pub struct Linked {
    pub request: v1::ScheduleRequest,
    pub stage: Stage,
    pub generation: u64,
    due_ms: i64,
    /// The due time that orders it in its key.
    place_ms: i64,
    /// The attempt of its last failure or snooze, unless it has been requeued since.
    pub retried_attempt: Option<u32>,
    /// The end of its backoff, if it gave up its slot and its retry is not known to have been delivered. That time then
    /// orders it in its key.
    retry_place_ms: Option<i64>,
    /// Orders it among the triggers with the same `place_ms`.
    arrival: usize,
    /// The generation that its latest request created.
    requested: u64,
    /// Its state and output as a dependent sees them. The state is unspecified while it is pending.
    result: v1::Dependency,
    /// The number of each dependency, and the result that this trigger has received.
    dependencies: Vec<(usize, v1::Dependency)>,
    children: Vec<usize>,
    /// Whether it stops its children when it ends before them, as a parent of feature level 8 does.
    stops_children: bool,
    /// The parent whose end would stop it.
    stopped_by: Option<usize>,
    is_closed: bool,
    final_counts: Option<v1::ChildCounts>,
    /// Whether it was in the queue of its key at the last check, and has not been moved since.
    was_queued: bool,
}

impl Linked {
    /// Returns its key, if it holds a slot or waits for one.
    fn key(&self) -> Option<&str> {
        let concurrency = self.request.concurrency.as_ref()?;
        let is_member = matches!(self.stage, Stage::Ready | Stage::Started);
        (is_member || self.stage == Stage::Dead && concurrency.strict).then_some(&concurrency.key)
    }

    /// Returns the due time of its next attempt, if that is not blocked, and may still lose its slot.
    fn unfired_due_ms(&self, now_ms: i64, shown: &v1::Trigger) -> Option<i64> {
        if shown.blocked.is_some() {
            return None;
        }
        match shown.state() {
            TriggerState::Scheduled => Some(millis(shown.due.as_ref())),
            TriggerState::Fired if self.retry_place_ms.is_some() => {
                Some(millis(shown.retry_at.as_ref())).filter(|due_ms| *due_ms > now_ms)
            }
            _ => None,
        }
    }

    fn awaited(&self) -> impl Iterator<Item = &(usize, v1::Dependency)> {
        self.dependencies.iter().filter(|(_, result)| result.state() == TriggerState::Unspecified)
    }

    /// Returns whether a dependency has ended in a way that cancels it.
    fn is_doomed(&self) -> bool {
        let has_failed = |state| !matches!(state, TriggerState::Unspecified | TriggerState::Completed);
        !self.request.ignore_failed_dependencies && self.dependencies.iter().any(|(_, on)| has_failed(on.state()))
    }

    fn waits_for_children(&self) -> bool {
        self.request.children.is_some() && self.final_counts.is_none()
    }

    fn waits_for_dead_letters(&self) -> bool {
        self.request.children.is_some_and(|children| children.wait_for_dead_letters)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    slots: usize,
    /// The generation whose request set it.
    requested: u64,
    /// The most slots since the last check.
    highest: usize,
}

/// The model. A trigger's number is its place in the order of arrival.
#[derive(Debug, Default)]
pub struct Model {
    /// Whether the rules of feature level 5 apply to replacements, restarts and requeues.
    pub has_level_5: bool,
    /// Whether a repaired dead letter keeps its strict slot when it is moved, as from feature level 7 on.
    pub has_level_7: bool,
    /// Whether the rules of feature level 8 apply to the slots of failed triggers, and to new parents.
    pub has_level_8: bool,
    triggers: Vec<Linked>,
    by_id: BTreeMap<String, usize>,
    by_generation: BTreeMap<u64, usize>,
    /// The triggers that had not ended at the last check, and the newer ones.
    open: Vec<usize>,
    /// Ended dependencies whose retention has passed.
    expired: BTreeSet<usize>,
    limits: BTreeMap<String, Limit>,
    has_changed: bool,
    /// The earliest due time of a trigger that was neither blocked nor fired at the last check, and its number.
    next_to_fire: Option<(i64, usize)>,
    /// The first violation of each promise.
    violations: BTreeMap<&'static str, Violation>,
    /// The number of times that each situation occurred.
    pub situations: Situations,
}

/// The situations that show that a run has tested something.
#[derive(Clone, Copy, Debug, Default)]
pub struct Situations {
    pub outputs_delivered: u64,
    pub failures_delivered: u64,
    pub cancellations_spread: u64,
    pub parents_delivered: u64,
    pub children_after_close: u64,
    pub slots_passed_on: u64,
    pub strict_requeues: u64,
    pub blocking_dead_letters: u64,
    pub ids_reused: u64,
}

impl Model {
    /// Returns all triggers, in the order of arrival.
    #[must_use]
    pub fn triggers(&self) -> &[Linked] {
        &self.triggers
    }

    /// Returns the trigger whose current generation this is.
    #[must_use]
    pub fn current(&self, generation: u64) -> Option<&Linked> {
        self.by_generation.get(&generation).map(|at| &self.triggers[*at]).filter(|one| one.generation == generation)
    }

    /// Records a Schedule that created, replaced or restarted a trigger. Duplicates are ignored, here and below.
    pub fn schedule(&mut self, now_ms: i64, request: v1::ScheduleRequest, generation: u64, due_ms: i64) {
        if self.by_generation.contains_key(&generation) {
            return;
        }
        let mut slot_holder = None;
        if let Some(&at) = self.by_id.get(&request.id) {
            let is_retrying = self.triggers[at].retried_attempt.is_some();
            if !is_retrying && !matches!(self.triggers[at].stage, Stage::Dead | Stage::Ended) {
                let (id, trigger) = (request.id.clone(), &mut self.triggers[at]);
                (trigger.request, trigger.requested) = (request, generation);
                if self.has_level_5 {
                    self.link(at);
                }
                return self.reschedule(now_ms, &id, generation, due_ms);
            }
            let key = request.concurrency.as_ref().map(|concurrency| &concurrency.key[..]);
            let is_strict = self.triggers[at].request.concurrency.as_ref().is_some_and(|old| old.strict);
            slot_holder =
                (self.has_level_5 && is_strict && key.is_some() && self.triggers[at].key() == key).then_some(at);
            self.situations.ids_reused += 1;
            if is_retrying {
                self.require(self.has_level_8, WAITS, at, || "was restarted before its end".into());
                self.decide(self.triggers[at].generation, TriggerState::Aborted, Vec::new());
            }
            self.drop_dead(self.triggers[at].generation);
        }
        let at = self.triggers.len();
        self.by_id.insert(request.id.clone(), at);
        self.by_generation.insert(generation, at);
        self.open.push(at);
        self.triggers.push(Linked {
            result: result(&request.id, TriggerState::Unspecified, Vec::new()),
            request,
            stage: Stage::Waiting,
            generation,
            due_ms,
            place_ms: due_ms,
            retried_attempt: None,
            retry_place_ms: None,
            arrival: at,
            requested: generation,
            dependencies: Vec::new(),
            children: Vec::new(),
            stops_children: self.has_level_8,
            stopped_by: None,
            is_closed: false,
            final_counts: None,
            was_queued: false,
        });
        let is_valid = self.link(at) && !self.triggers[at].is_doomed();
        self.require(is_valid, WAITS, at, || "was accepted with a dependency or parent that it cannot have".into());
        self.has_changed = true;
        self.go_on(at);
        if let Some(old) = slot_holder.filter(|_| self.triggers[at].stage == Stage::Ready) {
            self.triggers[at].stage = Stage::Started;
            self.triggers[at].arrival = self.triggers[old].arrival;
            if due_ms <= now_ms {
                self.triggers[at].place_ms = self.triggers[old].place_ms;
            }
        }
    }

    /// Begins an entry: records the ended dependencies that `get` no longer finds, if a dependent has an older result.
    pub fn record_expiries(&mut self, get: impl Fn(&str) -> v1::Trigger) {
        for (_, received) in self.open.iter().flat_map(|&at| &self.triggers[at].dependencies) {
            let on = self.by_id[&received.id];
            let has_later_result = self.triggers[on].stage == Stage::Ended && self.triggers[on].result != *received;
            if has_later_result && get(&received.id).state() == TriggerState::Unspecified {
                self.expired.insert(on);
            }
        }
    }

    /// Links a trigger to those that have the ids now. Returns whether all were found. A replaced trigger keeps the
    /// result that it has from an expired dependency.
    fn link(&mut self, at: usize) -> bool {
        let request = &self.triggers[at].request;
        let parent = self.by_id.get(&request.parent).copied().filter(|&parent| {
            self.triggers[parent].stage == Stage::Waiting && self.triggers[parent].waits_for_children()
        });
        let known = request.depends_on.iter().filter_map(|id| self.by_id.get(id));
        let link_to = |&on: &usize| {
            let old = self.triggers[at].dependencies.iter().find(|(_, old)| old.id == self.triggers[on].request.id);
            old.filter(|_| self.expired.contains(&on)).cloned().unwrap_or_else(|| (on, self.received(on, request)))
        };
        let dependencies = known.map(link_to).collect::<Vec<_>>();
        let is_valid = dependencies.len() == request.depends_on.len() && parent.is_some() != request.parent.is_empty();
        self.triggers[at].dependencies = dependencies;
        if let Some(parent) = parent.filter(|&parent| !self.triggers[parent].children.contains(&at)) {
            self.situations.children_after_close += u64::from(self.triggers[parent].is_closed);
            self.triggers[parent].children.push(at);
            self.triggers[at].stopped_by = self.triggers[parent].stops_children.then_some(parent);
        }
        is_valid
    }

    /// Records a reschedule, a run-now or a requeue.
    pub fn reschedule(&mut self, now_ms: i64, id: &str, generation: u64, due_ms: i64) {
        let Some(&at) = self.by_id.get(id).filter(|_| !self.by_generation.contains_key(&generation)) else { return };
        self.by_generation.insert(generation, at);
        self.has_changed = true;
        if self.triggers[at].stage == Stage::Dead {
            let parent = self.triggers[at].stopped_by.map(|parent| &self.triggers[parent]);
            if !parent.is_some_and(|parent| parent.stage == Stage::Waiting && parent.waits_for_children()) {
                self.triggers[at].stopped_by = None;
            }
        }
        let trigger = &mut self.triggers[at];
        let (stage, has_slot) = (trigger.stage, trigger.key().is_some());
        let keeps_place = due_ms <= now_ms && (stage != Stage::Dead || has_slot || self.has_level_5);
        trigger.place_ms = if keeps_place { trigger.place_ms.min(due_ms) } else { due_ms };
        (trigger.generation, trigger.due_ms, trigger.was_queued) = (generation, due_ms, false);
        trigger.result.set_state(TriggerState::Unspecified);
        if stage == Stage::Dead && has_slot {
            self.situations.strict_requeues += 1;
            trigger.stage = Stage::Started;
        } else if stage != Stage::Waiting {
            trigger.stage = Stage::Waiting;
            self.go_on(at);
            if stage == Stage::Started && self.has_level_7 && self.triggers[at].stage == Stage::Ready {
                self.triggers[at].stage = Stage::Started;
            }
        }
    }

    /// Records that an attempt has failed or was snoozed, and that the next one is due at `due_ms`.
    pub fn retry(&mut self, now_ms: i64, generation: u64, attempt: u32, due_ms: i64) {
        let Some(trigger) = self.current(generation) else { return };
        let at = self.by_generation[&generation];
        let has_several_slots = |key: &v1::Concurrency| !key.strict && self.limits[&key.key].slots > 1;
        let gives_up_slot =
            self.has_level_8 && due_ms > now_ms && trigger.request.concurrency.as_ref().is_some_and(has_several_slots);
        let had_fired = trigger.stage == Stage::Started;
        self.require(had_fired, LIMIT, at, || "has failed an attempt that had not fired".into());
        self.has_changed = true;
        let trigger = &mut self.triggers[at];
        trigger.retried_attempt = Some(attempt);
        trigger.retry_place_ms = gives_up_slot.then_some(due_ms);
        if gives_up_slot {
            trigger.stage = Stage::Ready;
        }
    }

    /// Records a CloseChildren.
    pub fn close(&mut self, id: &str) {
        if let Some(&at) = self.by_id.get(id) {
            self.triggers[at].is_closed = true;
            self.has_changed = true;
        }
    }

    /// Records that a generation has ended, or has become a dead letter.
    pub fn decide(&mut self, generation: u64, state: TriggerState, output: Vec<u8>) {
        let Some(trigger) = self.current(generation).filter(|one| one.stage != Stage::Ended) else { return };
        let (at, has_waited, was_queued) =
            (self.by_generation[&generation], trigger.stage == Stage::Waiting, trigger.was_queued);
        // An earlier attempt may still succeed, and an operator may end a trigger whose retry waits for a slot.
        if state != TriggerState::Cancelled && trigger.retried_attempt.is_none() {
            self.require(!has_waited, WAITS, at, || format!("became {state:?} while it had to wait"));
            self.require(!was_queued, LIMIT, at, || format!("became {state:?} without a slot"));
        }
        let trigger = &mut self.triggers[at];
        trigger.result = result(&trigger.request.id, state, output);
        self.pass_on(at, if state == TriggerState::DeadLettered { Stage::Dead } else { Stage::Ended });
    }

    /// Records the drop of a dead letter.
    pub fn drop_dead(&mut self, generation: u64) {
        if self.current(generation).is_some_and(|trigger| trigger.stage == Stage::Dead) {
            self.pass_on(self.by_generation[&generation], Stage::Ended);
        }
    }

    fn pass_on(&mut self, on: usize, stage: Stage) {
        self.has_changed = true;
        self.triggers[on].stage = stage;
        self.triggers[on].retried_attempt = None;
        self.triggers[on].retry_place_ms = None;
        for &at in &self.open {
            let Some(place) = self.triggers[at].dependencies.iter().position(|(other, _)| *other == on) else {
                continue;
            };
            if self.triggers[at].dependencies[place].1.state() == TriggerState::Unspecified {
                self.triggers[at].dependencies[place].1 = self.received(on, &self.triggers[at].request);
            }
        }
    }

    /// Returns the result that a dependent receives now.
    fn received(&self, on: usize, dependent: &v1::ScheduleRequest) -> v1::Dependency {
        let dependency = &self.triggers[on];
        match dependency.stage == Stage::Dead && !dependent.ignore_failed_dependencies {
            true => result(&dependency.request.id, TriggerState::Unspecified, Vec::new()),
            false => dependency.result.clone(),
        }
    }

    fn child_counts(&self, parent: &Linked) -> Option<v1::ChildCounts> {
        let states = parent.children.iter().map(|&child| match self.triggers[child].stage {
            Stage::Dead if parent.waits_for_dead_letters() => TriggerState::Unspecified,
            _ => self.triggers[child].result.state(),
        });
        parent.request.children.map(|_| parent.final_counts.unwrap_or_else(|| counts(parent.is_closed, states)))
    }

    /// Makes a waiting trigger ready, and a member of its key, if it waits for no other trigger.
    fn go_on(&mut self, at: usize) {
        let trigger = &self.triggers[at];
        if trigger.awaited().next().is_some() || trigger.waits_for_children() {
            return;
        }
        if let Some(concurrency) = &trigger.request.concurrency {
            let is_unused = !self.open.iter().any(|&other| self.triggers[other].key() == Some(&concurrency.key));
            let limit = self.limits.entry(concurrency.key.clone()).or_default();
            if is_unused || trigger.requested >= limit.requested {
                let slots = concurrency.limit.max(1) as usize;
                *limit = Limit { slots, requested: trigger.requested, highest: limit.highest.max(slots) };
            }
        }
        self.triggers[at].stage = Stage::Ready;
    }

    /// Cancels one dependent whose dependency has failed. Returns false if there is none.
    fn cancel_a_dependent(&mut self) -> bool {
        let is_doomed = |trigger: &Linked| trigger.stage == Stage::Waiting && trigger.is_doomed();
        let Some(at) = self.open.iter().copied().find(|&at| is_doomed(&self.triggers[at])) else { return false };
        self.situations.cancellations_spread += 1;
        self.decide(self.triggers[at].generation, TriggerState::Cancelled, Vec::new());
        true
    }

    /// Stops one child whose parent has ended. Returns false if there is none.
    fn stop_a_child(&mut self, get: impl Fn(&str) -> v1::Trigger) -> bool {
        let is_orphan = |child: &Linked| {
            let has_parent_ended = child.stopped_by.is_some_and(|parent| self.triggers[parent].stage == Stage::Ended);
            has_parent_ended && !matches!(child.stage, Stage::Dead | Stage::Ended)
        };
        let Some(at) = self.open.iter().copied().find(|&at| is_orphan(&self.triggers[at])) else { return false };
        // The child may have fired in this entry. `decide` checks that it was allowed to.
        let has_fired = get(&self.triggers[at].request.id).state() == TriggerState::Aborted;
        let state = if has_fired { TriggerState::Aborted } else { TriggerState::Cancelled };
        self.decide(self.triggers[at].generation, state, Vec::new());
        true
    }

    /// Spreads cancellations, and then lets dependents go on.
    pub fn move_dependents(&mut self) {
        while self.cancel_a_dependent() {}
        for at in self.open.clone() {
            if self.triggers[at].stage == Stage::Waiting {
                self.go_on(at);
            }
        }
    }

    fn settle(&mut self, get: impl Fn(&str) -> v1::Trigger) {
        while self.stop_a_child(&get) || self.cancel_a_dependent() {}
        self.move_dependents();
        for at in self.open.clone() {
            if self.triggers[at].stage == Stage::Waiting {
                let counts = self.child_counts(&self.triggers[at]);
                self.triggers[at].final_counts = counts.filter(|counts| counts.closed && counts.pending == 0);
                self.go_on(at);
            }
        }
    }

    /// Ends an entry with this time, and compares the model with the triggers that `get` returns.
    pub fn check(&mut self, now_ms: i64, get: impl Fn(&str) -> v1::Trigger) {
        if !std::mem::take(&mut self.has_changed) && self.overdue(now_ms).is_none() {
            return;
        }
        self.settle(&get);
        let visible = self.open.iter().filter(|&&at| self.by_id[&self.triggers[at].request.id] == at);
        let seen: BTreeMap<usize, v1::Trigger> = visible.map(|&at| (at, get(&self.triggers[at].request.id))).collect();
        for (&at, shown) in &seen {
            // Get does not show whether a pause or a rate limit holds back a due retry, which can then lose its slot.
            let trigger = &mut self.triggers[at];
            let is_waiting = shown.blocked.is_some() || trigger.unfired_due_ms(now_ms, shown).is_some();
            if trigger.retry_place_ms.is_some() && is_waiting {
                trigger.stage = Stage::Ready;
            }
        }
        seen.iter().for_each(|(&at, shown)| self.check_trigger(now_ms, at, shown, &seen));
        for (key, limit) in self.limits.clone() {
            self.check_key(now_ms, &key, limit, &seen);
        }
        self.limits.values_mut().for_each(|limit| limit.highest = limit.slots);
        for (&at, shown) in &seen {
            let trigger = &mut self.triggers[at];
            let is_ready = trigger.stage == Stage::Ready;
            self.situations.slots_passed_on += u64::from(is_ready && trigger.was_queued && shown.blocked.is_none());
            trigger.was_queued = is_ready && shown.blocked.is_some();
            let is_waiting = shown.blocked.is_some() || trigger.unfired_due_ms(now_ms, shown).is_some();
            if is_ready && shown.state() == TriggerState::Fired && !is_waiting {
                trigger.stage = Stage::Started;
            }
        }
        let free = seen.iter().filter_map(|(&at, shown)| Some((self.triggers[at].unfired_due_ms(now_ms, shown)?, at)));
        self.next_to_fire = free.min();
        self.open.retain(|&at| self.triggers[at].stage != Stage::Ended);
    }

    fn check_trigger(&mut self, now_ms: i64, at: usize, shown: &v1::Trigger, seen: &BTreeMap<usize, v1::Trigger>) {
        let trigger = &self.triggers[at];
        let (stage, state, is_blocked) = (trigger.stage, shown.state(), shown.blocked.is_some());
        let is_pending = matches!(state, TriggerState::Scheduled | TriggerState::Fired);
        let has_state = match stage {
            Stage::Waiting => is_blocked,
            Stage::Ready | Stage::Started => is_pending,
            Stage::Dead | Stage::Ended => state == trigger.result.state() && shown.output == trigger.result.output,
        };
        let has_results = stage == Stage::Ended || self.has_results(trigger, &shown.dependencies, shown.child_counts);
        let awaited: Vec<_> = trigger.awaited().map(|(_, result)| result.id.clone()).collect();
        let has_obstacles = shown.blocked.as_ref().is_none_or(|blocked| {
            let may_wait = stage == Stage::Waiting || stage == Stage::Ready && trigger.key().is_some();
            may_wait && blocked.dependencies == awaited && blocked.children == trigger.waits_for_children()
        });
        let is_on_time = match state {
            TriggerState::Fired => trigger.due_ms <= now_ms,
            TriggerState::Scheduled => millis(shown.due.as_ref()) <= trigger.due_ms.max(now_ms + 1),
            _ => true,
        };
        let blocks_others = stage == Stage::Dead && seen.iter().any(|(&other, shown)| self.holds_up(at, other, shown));
        self.situations.blocking_dead_letters += u64::from(blocks_others);
        let is_right = has_obstacles && shown.blocks_others == blocks_others;
        let detail = || format!("is shown at {now_ms} as {shown:?}");
        self.require(is_right, GOES_ON, at, detail);
        self.require(is_on_time, if state == TriggerState::Fired { WAITS } else { GOES_ON }, at, detail);
        self.require(has_state && has_results, WAITS, at, detail);
    }

    fn has_results(&self, trigger: &Linked, results: &[v1::Dependency], counts: Option<v1::ChildCounts>) -> bool {
        trigger.dependencies.iter().map(|(_, result)| result).eq(results) && self.child_counts(trigger) == counts
    }

    /// Returns whether another trigger waits for a dead letter.
    fn holds_up(&self, dead: usize, other: usize, shown: &v1::Trigger) -> bool {
        let (key, other) = (self.triggers[dead].key(), &self.triggers[other]);
        let is_parent = other.waits_for_children() && other.waits_for_dead_letters() && other.children.contains(&dead);
        let is_dependent = other.awaited().any(|(on, _)| *on == dead);
        shown.blocked.is_some() && (is_parent || is_dependent || key.is_some() && key == other.key())
    }

    /// Checks the slots of a key. A trigger may have fired at any point of the entry, so it is compared only with the
    /// highest limit, and with the triggers that have been queued all the time.
    fn check_key(&mut self, now_ms: i64, key: &str, limit: Limit, seen: &BTreeMap<usize, v1::Trigger>) {
        let members = seen.keys().copied().filter(|&at| self.triggers[at].key() == Some(key));
        let (queue, holders): (Vec<usize>, Vec<usize>) = members.partition(|at| seen[at].blocked.is_some());
        let place = |model: &Self, at: usize| {
            let trigger = &model.triggers[at];
            (trigger.retry_place_ms.unwrap_or(trigger.place_ms), trigger.arrival)
        };
        let ids: BTreeSet<&str> = holders.iter().map(|at| seen[at].id.as_str()).collect();
        let is_unfired = |model: &Self, at: usize| {
            model.triggers[at].stage == Stage::Ready && model.triggers[at].unfired_due_ms(now_ms, &seen[&at]).is_some()
        };
        let fired = holders.iter().filter(|&&at| !is_unfired(self, at)).count();
        for &at in &holders {
            if self.triggers[at].stage != Stage::Ready {
                continue;
            }
            let may_yield = is_unfired(self, at);
            let fits = if may_yield { holders.len() <= limit.slots } else { fired <= limit.highest };
            self.require(fits, LIMIT, at, || format!("holds a slot of {key} with {ids:?} at {limit:?}"));
            let mut earlier = queue.iter().filter(|&&other| place(self, other) < place(self, at));
            let passed = earlier.find(|&&other| may_yield || self.triggers[other].was_queued).map(|at| &seen[at].id);
            self.require(passed.is_none(), LIMIT, at, || format!("has passed {passed:?} in {key}"));
        }
        for at in queue {
            let named = seen[&at].blocked.iter().flat_map(|blocked| &blocked.key_holders).map(String::as_str);
            let named: BTreeSet<&str> = named.collect();
            self.require(holders.len() >= limit.slots && named == ids, GOES_ON, at, || {
                format!("waits for {named:?}, but {key} has the holders {ids:?} at {limit:?}")
            });
        }
    }

    /// Checks a delivery. Those of unknown generations are ignored.
    pub fn delivered(&mut self, delivery: &v1::Delivery) {
        let Some(&at) = self.by_generation.get(&delivery.generation) else { return };
        let trigger = &self.triggers[at];
        let has_results = self.has_results(trigger, &delivery.dependencies, delivery.child_counts);
        let (has_waited, was_queued) = (trigger.stage == Stage::Waiting, trigger.was_queued);
        // The dispatcher learns of entries later, so it may still deliver an earlier generation.
        // A delivery of an attempt that has failed may also arrive late.
        let is_current = trigger.generation == delivery.generation
            && trigger.retried_attempt.is_none_or(|retried| delivery.attempt > retried);
        self.require(has_results && !has_waited, WAITS, at, || format!("was delivered as {delivery:?}"));
        self.require(!(is_current && was_queued), LIMIT, at, || "was delivered without a slot".into());
        if is_current && self.triggers[at].stage == Stage::Started {
            self.triggers[at].retry_place_ms = None;
        }
        for dependency in &delivery.dependencies {
            self.situations.outputs_delivered += u64::from(!dependency.output.is_empty());
            self.situations.failures_delivered += u64::from(dependency.state() != TriggerState::Completed);
        }
        self.situations.parents_delivered += u64::from(delivery.child_counts.is_some_and(|counts| counts.total > 1));
    }

    /// Returns the id of a trigger that has no obstacle and is due by this time, but has not fired.
    #[must_use]
    pub fn overdue(&self, now_ms: i64) -> Option<&str> {
        self.next_to_fire.filter(|(due_ms, _)| *due_ms <= now_ms).map(|(_, at)| self.triggers[at].request.id.as_str())
    }

    /// Returns the first violation of each promise.
    #[must_use]
    pub fn violations(&self) -> Vec<Violation> {
        self.violations.values().cloned().collect()
    }

    fn require(&mut self, holds: bool, promise: &'static str, at: usize, detail: impl FnOnce() -> String) {
        if !holds && !self.violations.contains_key(promise) {
            let linked = &self.triggers[at];
            let trigger = Key::new(&linked.request.namespace, &linked.request.id);
            let detail = format!("{}; the model has {linked:?}", detail());
            self.violations.insert(promise, Violation { promise, trigger, detail });
        }
    }
}
