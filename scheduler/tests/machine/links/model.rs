//! A slow and obvious model of links. It never forgets a trigger, and derives counts, holders and queues by looking at
//! all of them. It has no lanes, counters or follow-ups.

use std::collections::{BTreeMap, VecDeque};

use scheduler::lane::Generation;
use scheduler::read::Obstacles;
use scheduler::reply::ChildCounts;

use super::*;

pub const RETENTION_MS: u64 = 3_000;
pub const ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum State {
    Blocked,
    Scheduled,
    Fired,
    /// With the time of the next attempt, or `None` once that has fired.
    Retrying(Option<u64>),
    /// Its retry waits for a slot.
    BlockedRetry,
    Dead,
    Ended(TriggerStatus, u64),
}

#[derive(Clone, Debug)]
pub struct Job {
    pub id: String,
    pub topic: usize,
    pub priority: u32,
    pub generation: Generation,
    pub state: State,
    pub links: Links,
    /// The due time of its request, which may have been in the past.
    pub requested_due: u64,
    pub own_due: u64,
    /// The due time of its first attempt.
    pub due: u64,
    pub failed: u32,
    pub output: Bytes,
    /// The dependency or the parent that has ended it.
    pub cancelled_by: Option<String>,
    /// The job that each dependency names, and its result.
    pub dependencies: Vec<(usize, Dependency)>,
    pub parent: Option<usize>,
    closed: bool,
    final_counts: Option<ChildCounts>,
    /// Whether it holds a slot of its key or waits for one.
    in_key: bool,
    key_due: u64,
    /// The end of its backoff, if it gave up its slot at its last failure. It then replaces `key_due`.
    pub retry_due: Option<u64>,
    /// Orders it among the jobs with the same `key_due`.
    arrival: usize,
    /// The request that set its limit and its links.
    limit_of: Generation,
    /// It is a strict dead letter that was requeued or restarted.
    keeps_slot: bool,
}

#[derive(Clone, Copy, Default)]
pub struct Topic {
    pub paused: bool,
    pub limited: bool,
}

/// A result that the dependents of a job have not received yet.
#[derive(Clone)]
struct News {
    job: usize,
    outcome: TriggerStatus,
    is_final: bool,
}

#[derive(Clone, Default)]
pub struct Model {
    pub now: u64,
    /// In order of arrival.
    pub jobs: Vec<Job>,
    pub topics: [Topic; 2],
    /// The limit of each key in use, and the request that set it.
    limits: BTreeMap<String, (Generation, usize)>,
    news: VecDeque<News>,
    /// The parents that have ended, and whose children have not been stopped yet.
    stopped_parents: VecDeque<usize>,
}

impl Job {
    pub fn is_unfired(&self) -> bool {
        matches!(self.state, State::Blocked | State::Scheduled)
    }

    pub fn is_blocked(&self) -> bool {
        matches!(self.state, State::Blocked | State::BlockedRetry)
    }

    pub fn waits_for_retry(&self) -> bool {
        matches!(self.state, State::Retrying(Some(_)) | State::BlockedRetry)
    }

    fn may_yield_slot(&self) -> bool {
        self.is_unfired() && !self.keeps_slot || self.waits_for_retry() && self.retry_due.is_some()
    }

    fn block(&mut self) {
        match self.retry_due {
            Some(_) => self.state = State::BlockedRetry,
            None => (self.state, self.due) = (State::Blocked, self.own_due),
        }
    }

    fn unblock(&mut self, earliest: u64) {
        match self.retry_due {
            Some(due) => self.state = State::Retrying(Some(due.max(earliest))),
            None => (self.state, self.due) = (State::Scheduled, self.own_due.max(earliest)),
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended(..))
    }

    fn key(&self) -> Option<&Concurrency> {
        self.links.concurrency.as_ref()
    }

    fn awaits_children(&self) -> bool {
        self.links.options_as_parent.is_some() && self.final_counts.is_none() && !self.has_ended()
    }

    fn awaits_others(&self) -> bool {
        self.awaits_children() || self.dependencies.iter().any(|(_, result)| result.is_result_pending())
    }
}

impl Model {
    pub fn find(&self, id: &str) -> Option<usize> {
        let newest = self.jobs.iter().rposition(|job| job.id == id)?;
        (!matches!(self.jobs[newest].state, State::Ended(_, at) if at + RETENTION_MS <= self.now)).then_some(newest)
    }

    /// Fires the due jobs of the topics that are not held back, and the first attempts of the `released` lane.
    pub fn fire(&mut self, released: Option<(usize, u32)>) {
        for job in &mut self.jobs {
            let is_free = !self.topics[job.topic].paused && !self.topics[job.topic].limited;
            let is_released = released == Some((job.topic, job.priority));
            match job.state {
                State::Scheduled if job.due <= self.now && (is_free || is_released) => job.state = State::Fired,
                State::Retrying(Some(due)) if due <= self.now && is_free => job.state = State::Retrying(None),
                _ => {}
            }
        }
    }

    /// Returns `None` if the command is rejected. The caller must then discard the changes.
    pub fn schedule(&mut self, command: &Schedule, topic: usize, generation: Generation) -> Option<()> {
        let links = command.links.as_deref().cloned().unwrap_or_default();
        let Some(When::At(due)) = command.when else { unreachable!() };
        if command.links.is_some() || command.if_exists() == IfExists::Restart {
            while self.pass_next_result_on() {}
        }
        let mut slot_holder = None;
        match self.find(&command.id).map(|old| (old, self.jobs[old].state, command.if_exists())) {
            None | Some((_, State::Ended(..), IfExists::Restart)) => {}
            Some((old, ..)) if self.jobs[old].topic != topic => return None,
            Some((old, State::Dead, IfExists::Restart)) => {
                slot_holder = Some(self.jobs[old].clone()).filter(|old| old.in_key);
                self.end(old, TriggerStatus::DeadLettered);
            }
            Some((old, State::Retrying(Some(_)) | State::BlockedRetry, IfExists::Restart)) => {
                slot_holder = Some(self.jobs[old].clone()).filter(|old| old.key().is_some_and(|key| key.strict));
                self.end(old, TriggerStatus::Aborted);
            }
            Some((old, State::Blocked | State::Scheduled, IfExists::Replace | IfExists::Restart)) => {
                let without_limit = |mut links: Links| {
                    links.concurrency.iter_mut().for_each(|key| key.limit = 0);
                    links
                };
                let job = &mut self.jobs[old];
                (without_limit(links.clone()) == without_limit(job.links.clone())).then_some(())?;
                (job.links, job.priority, job.limit_of) = (links, command.priority, generation);
                self.relink(old)?;
                self.move_to(old, due, generation);
                return Some(());
            }
            Some(_) => return None,
        }
        let parent = match &links.parent[..] {
            "" => None,
            id => Some(self.find(id).filter(|parent| id != command.id && self.jobs[*parent].awaits_children())?),
        };
        let mut dependencies = Vec::new();
        for id in &links.depends_on {
            let other =
                self.find(id).filter(|other| *id != command.id && dependencies.iter().all(|(it, _)| it != other))?;
            dependencies.push((other, self.result_for(&links, parent, other)?));
        }
        self.jobs.push(Job {
            id: command.id.clone(),
            topic,
            priority: command.priority,
            generation,
            state: State::Blocked,
            links,
            requested_due: 0,
            own_due: 0,
            due: 0,
            failed: 0,
            output: Bytes::new(),
            cancelled_by: None,
            dependencies,
            parent,
            closed: false,
            final_counts: None,
            in_key: false,
            key_due: u64::MAX,
            retry_due: None,
            arrival: self.jobs.len(),
            limit_of: generation,
            keeps_slot: false,
        });
        let at = self.jobs.len() - 1;
        let job = &mut self.jobs[at];
        let key = |job: &Job| job.key().map(|key| key.key.clone());
        if let Some(old) = slot_holder.filter(|old| key(old) == key(job) && !job.awaits_others()) {
            job.arrival = old.arrival;
            job.key_due = if due > self.now { due } else { old.key_due };
            self.keep_slot(at, due, generation);
            self.join_key(at);
        } else {
            self.move_to(at, due, generation);
        }
        Some(())
    }

    /// Returns the result that a job with these links gets from `other` now, or `None` if it may not depend on it.
    fn result_for(&self, links: &Links, parent: Option<usize>, other: usize) -> Option<Dependency> {
        let job = &self.jobs[other];
        let ignores = links.ignore_failed_dependencies;
        let ended = |outcome| Dependency::ended(job.id.clone(), outcome, job.output.clone());
        match job.state {
            State::Ended(outcome, _) => (outcome == TriggerStatus::Completed || ignores).then(|| ended(outcome)),
            State::Dead if ignores => Some(ended(TriggerStatus::DeadLettered)),
            _ => (parent.is_none() || job.parent == parent).then(|| Dependency::awaited(job.id.clone())),
        }
    }

    /// Links a job to those that have the ids now. Returns `None` if that is not allowed.
    fn relink(&mut self, at: usize) -> Option<()> {
        let links = self.jobs[at].links.clone();
        let parent = self.find(&links.parent).filter(|parent| self.jobs[*parent].awaits_children());
        self.jobs[at].parent = parent.or(self.jobs[at].parent);
        for (place, id) in links.depends_on.iter().enumerate() {
            if let Some(other) = self.find(id) {
                self.jobs[at].dependencies[place] = (other, self.result_for(&links, parent, other)?);
            }
        }
        (!self.waits_for(at, at)).then_some(())
    }

    /// Returns whether a job waits for `target`, directly or through others.
    fn waits_for(&self, at: usize, target: usize) -> bool {
        let job = &self.jobs[at];
        let dependencies =
            job.dependencies.iter().filter(|(_, result)| result.is_result_pending()).map(|(other, _)| *other);
        let children = (0..self.jobs.len()).filter(|it| job.awaits_children() && self.jobs[*it].parent == Some(at));
        !job.has_ended() && dependencies.chain(children).any(|other| other == target || self.waits_for(other, target))
    }

    /// Gives a job a new due time and generation.
    pub fn move_to(&mut self, at: usize, due: u64, generation: Generation) {
        let key_due = if due > self.now { due } else { self.jobs[at].key_due };
        self.move_with_place(at, due, key_due, generation);
    }

    fn move_with_place(&mut self, at: usize, due: u64, key_due: u64, generation: Generation) {
        let keeps_slot = self.jobs[at].keeps_slot && !self.jobs[at].awaits_others();
        self.leave_key(at);
        let (now, job) = (self.now, &mut self.jobs[at]);
        job.key_due = key_due.min(due.max(now));
        (job.state, job.generation, job.own_due, job.due) = (State::Blocked, generation, due.max(now), due.max(now));
        job.requested_due = due;
        if keeps_slot {
            self.keep_slot(at, due, generation);
            self.join_key(at);
        } else {
            self.go_on(at, now);
        }
    }

    /// Unblocks a job that waits for no other. It takes a slot at once only if no earlier job waits for one.
    fn go_on(&mut self, at: usize, earliest: u64) {
        if self.jobs[at].awaits_others() {
            return;
        }
        self.join_key(at);
        let first_blocked = self.members(at).into_iter().find(|other| self.jobs[*other].is_blocked());
        if first_blocked.is_none_or(|first| first == at) && self.deserves_slot(at) {
            self.jobs[at].unblock(earliest);
        }
    }

    /// Like `move_to`, but a move into the past takes the job as far ahead in its key. In a strict key, every move
    /// is relative.
    pub fn shift_to(&mut self, at: usize, due: u64, generation: Generation) {
        let job = &mut self.jobs[at];
        if job.key().is_some_and(|key| key.strict) {
            let key_due = (job.key_due + due).saturating_sub(job.own_due);
            return self.move_with_place(at, due, key_due, generation);
        }
        job.key_due = job.key_due.saturating_sub(job.own_due.saturating_sub(due));
        self.move_to(at, due, generation);
    }

    pub fn requeue(&mut self, at: usize, generation: Generation) {
        self.jobs[at].failed = 0;
        self.jobs[at].parent = self.jobs[at].parent.filter(|parent| !self.jobs[*parent].has_ended());
        if self.jobs[at].in_key {
            self.keep_slot(at, self.now, generation);
        } else {
            self.move_to(at, self.now, generation);
        }
    }

    fn keep_slot(&mut self, at: usize, due: u64, generation: Generation) {
        let job = &mut self.jobs[at];
        job.state = State::Scheduled;
        job.generation = generation;
        job.requested_due = due;
        job.own_due = due.max(self.now);
        job.due = job.own_due;
        job.keeps_slot = true;
    }

    pub fn retry(&mut self, at: usize, due: u64) {
        let has_several_slots = |key: &Concurrency| !key.strict && self.limits[&key.key].1 > 1;
        let gives_up_slot = self.jobs[at].key().is_some_and(has_several_slots);
        self.jobs[at].retry_due = gives_up_slot.then_some(due);
        self.wait_for_retry(at, due);
    }

    pub fn retry_now(&mut self, at: usize) {
        match self.jobs[at].retry_due {
            Some(due) if due <= self.now => return,
            Some(_) => self.jobs[at].retry_due = Some(self.now),
            None => {}
        }
        self.wait_for_retry(at, self.now);
    }

    fn wait_for_retry(&mut self, at: usize, due: u64) {
        self.jobs[at].state = State::Retrying(Some(due));
        if self.jobs[at].retry_due.is_some() {
            self.jobs[at].block();
            self.go_on(at, due);
        }
    }

    pub fn give_up(&mut self, at: usize) {
        (self.jobs[at].state, self.jobs[at].retry_due) = (State::Dead, None);
        if !self.jobs[at].key().is_some_and(|key| key.strict) {
            self.leave_key(at);
        }
        self.news.push_back(News { job: at, outcome: TriggerStatus::DeadLettered, is_final: false });
    }

    pub fn end(&mut self, at: usize, outcome: TriggerStatus) {
        if self.jobs[at].awaits_children() {
            self.stopped_parents.push_back(at);
        }
        self.jobs[at].state = State::Ended(outcome, self.now);
        self.leave_key(at);
        self.news.push_back(News { job: at, outcome, is_final: true });
    }

    /// Returns whether the command is accepted.
    pub fn close(&mut self, at: usize) -> bool {
        self.jobs[at].closed = true;
        self.jobs[at].links.options_as_parent.is_some() || self.jobs[at].has_ended()
    }

    /// Stops children in order of arrival. A nested parent has its turn before its next sibling.
    fn stop_descendants(&mut self) {
        while let Some(parent) = self.stopped_parents.pop_front() {
            let is_pending_child =
                |job: &Job| job.parent == Some(parent) && !job.has_ended() && job.state != State::Dead;
            let mut children: Vec<_> = (0..self.jobs.len()).filter(|at| is_pending_child(&self.jobs[*at])).collect();
            children.sort_by_key(|at| self.jobs[*at].arrival);
            for at in children {
                let is_parent = self.jobs[at].awaits_children();
                self.jobs[at].cancelled_by = Some(self.jobs[parent].id.clone());
                self.end(
                    at,
                    if self.jobs[at].is_unfired() { TriggerStatus::Cancelled } else { TriggerStatus::Aborted },
                );
                if is_parent {
                    self.stopped_parents.push_back(parent);
                    break;
                }
            }
        }
    }

    /// Returns false if there was no result to pass on.
    fn pass_next_result_on(&mut self) -> bool {
        let Some(News { job: from, outcome, is_final }) = self.news.pop_front() else { return false };
        let id = self.jobs[from].id.clone();
        let output = self.jobs[from].output.clone();
        let mut in_link_order: Vec<_> = (0..self.jobs.len()).collect();
        in_link_order.sort_by_key(|at| self.jobs[*at].limit_of);
        for at in in_link_order {
            let job = &mut self.jobs[at];
            let awaited =
                job.dependencies.iter_mut().find(|(other, result)| *other == from && result.is_result_pending());
            let (Some((_, result)), State::Blocked) = (awaited, job.state) else { continue };
            if outcome == TriggerStatus::Completed || job.links.ignore_failed_dependencies {
                let output = if is_final { output.clone() } else { Bytes::new() };
                *result = Dependency::ended(id.clone(), outcome, output);
                self.go_on(at, self.now + 1);
            } else if is_final {
                job.cancelled_by = Some(id.clone());
                self.end(at, TriggerStatus::Cancelled);
            }
        }
        true
    }

    /// Moves the other jobs after the commands of an entry.
    pub fn settle(&mut self) {
        self.stop_descendants();
        while self.pass_next_result_on() {
            self.stop_descendants();
        }
        for at in 0..self.jobs.len() {
            self.jobs[at].final_counts = self.counts(at).filter(|counts| counts.closed && counts.pending == 0);
            if self.jobs[at].state == State::Blocked && !self.jobs[at].in_key && !self.jobs[at].awaits_others() {
                self.join_key(at);
            }
        }
        for at in 0..self.jobs.len() {
            if self.jobs[at].is_blocked() && !self.jobs[at].awaits_others() && self.deserves_slot(at) {
                self.jobs[at].unblock(self.now + 1);
            }
        }
    }

    pub fn counts(&self, at: usize) -> Option<ChildCounts> {
        let parent = &self.jobs[at];
        let waits = parent.links.options_as_parent.filter(|_| !parent.has_ended())?.wait_for_dead_letters;
        let mut counts = ChildCounts { closed: parent.closed, ..ChildCounts::default() };
        for child in self.jobs.iter().filter(|job| job.parent == Some(at)) {
            match child.state {
                State::Ended(TriggerStatus::Completed, _) => counts.completed += 1,
                State::Ended(TriggerStatus::DeadLettered, _) => counts.failed += 1,
                State::Ended(..) => counts.cancelled += 1,
                State::Dead if !waits => counts.failed += 1,
                _ => counts.pending += 1,
            }
        }
        parent.final_counts.or(Some(counts))
    }

    pub fn obstacles(&self, at: usize) -> Option<Obstacles> {
        let job = Some(&self.jobs[at]).filter(|job| job.is_blocked())?;
        let awaited = job.dependencies.iter().filter(|(_, result)| result.is_result_pending());
        let others = self.members(at).into_iter().map(|other| &self.jobs[other]);
        let holders = others.filter(|other| job.in_key && !other.is_blocked());
        Some(Obstacles {
            dependencies: awaited.map(|(_, result)| result.id.clone()).collect(),
            waits_for_children: job.awaits_children(),
            concurrency_slot_holder_ids: holders.map(|holder| holder.id.clone()).collect(),
        })
    }

    /// Returns the jobs in the key of this one, in order.
    fn members(&self, at: usize) -> Vec<usize> {
        let name = |at: usize| self.jobs[at].key().map(|key| &key.key);
        let mut members: Vec<_> =
            (0..self.jobs.len()).filter(|it| self.jobs[*it].in_key && name(*it) == name(at)).collect();
        members.sort_by_key(|it| (self.jobs[*it].retry_due.unwrap_or(self.jobs[*it].key_due), self.jobs[*it].arrival));
        members
    }

    /// Returns whether a job that has not fired is among the first that the jobs that have fired leave room for.
    fn deserves_slot(&self, at: usize) -> bool {
        let Some(key) = self.jobs[at].key() else { return true };
        let may_yield = |it: &usize| self.jobs[*it].may_yield_slot();
        let (unfired, fired): (Vec<_>, Vec<_>) = self.members(at).into_iter().partition(may_yield);
        !may_yield(&at) || unfired.iter().take(self.limits[&key.key].1.saturating_sub(fired.len())).any(|it| *it == at)
    }

    fn join_key(&mut self, at: usize) {
        let Some(key) = self.jobs[at].key().cloned() else { return };
        self.jobs[at].in_key = true;
        let own = (self.jobs[at].limit_of, key.limit as usize);
        self.limits.entry(key.key).and_modify(|limit| *limit = own.max(*limit)).or_insert(own);
        for other in self.members(at) {
            if !self.deserves_slot(other) {
                self.jobs[other].block();
            }
        }
    }

    fn leave_key(&mut self, at: usize) {
        (self.jobs[at].in_key, self.jobs[at].keeps_slot) = (false, false);
        if let Some(key) = self.jobs[at].key().filter(|_| self.members(at).is_empty()) {
            self.limits.remove(&key.key);
        }
    }
}
