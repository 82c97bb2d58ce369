//! The deliveries that an executor holds: which wait for a handler, which run, and which starts next.
//!
//! ```text
//! queued ----------------+--------------------> running
//! suspect (runs alone) --+--> claiming (offer) ----^
//! ```
//!
//! An *offer* is a delivery that may start only after the server has granted a *claim* on it. A *suspect* is an offer
//! that must run alone, because it may have crashed an executor. It waits until no other handler runs. If that takes
//! too long, the executor *drains* for it: it starts no other work.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{Delivery, HeldLease, Progress};

use super::lease::Lease;
use super::partition::held_lease;
use super::stopping::StoppingHandlers;
use super::{Settings, WorkId};

/// The executor drains when a suspect has waited this long for it to be idle, or when this many suspects wait.
const SUSPECT_WAIT_MAX: Duration = Duration::from_secs(300);
const SUSPECTS_MAX: usize = 1_000;

/// The deliveries of all partitions that have no outcome yet.
#[derive(Debug, Default)]
pub(super) struct HeldWork {
    /// See [`super::Engine::with_renewal_to_max_run_time`].
    pub renews_to_max_run_time: bool,
    /// The id of the newest work.
    next: WorkId,
    works: HashMap<WorkId, Work>,
    /// The work for each trigger id and generation.
    by_key: HashMap<(String, u64), WorkId>,
    /// Waiting work in order of arrival. It may contain the ids of work that was removed.
    queue: VecDeque<WorkId>,
    /// Work that left the queue because an earlier handler of its trigger has not ended. It is not returned to the
    /// server, which would send it straight back.
    blocked: Vec<WorkId>,
    running: usize,
    /// The offers that have a handler, and wait for the response to their claims.
    claiming: BTreeSet<WorkId>,
    /// The offers that wait to run alone, with their partitions. Other work overtakes them.
    suspects: BTreeMap<WorkId, u32>,
    /// The delivery that runs alone, or for which the executor drains. No other handler starts meanwhile.
    alone: Option<WorkId>,
    /// The next lease extension or expiry of each delivery.
    timers: BTreeSet<(Duration, WorkId)>,
}

/// One delivery.
#[derive(Debug)]
pub(super) struct Work {
    pub delivery: Arc<Delivery>,
    pub lease: Lease,
    progress: Option<Box<Progress>>,
    timer: Duration,
}

/// The meaning of a timer that has fired.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LeaseTimer {
    Extend { work: WorkId, not_started: bool },
    Expired(WorkId),
}

impl HeldWork {
    /// Adds a delivery to the end of the queue.
    pub fn insert(&mut self, now: Duration, delivery: Arc<Delivery>, settings: &Settings) {
        self.next += 1;
        let id = self.next;
        let lease = Lease::new(now, &delivery, settings, self.renews_to_max_run_time);
        // Only an offer can wait at no cost: a crash during the wait would use an attempt of any other delivery.
        // Servers before 0.5.0 make no offers. With `drain`, the server asks the executor to drain at once.
        let may_wait = delivery.offer && !delivery.drain;
        if delivery.run_alone && may_wait {
            self.suspects.insert(id, delivery.partition);
        } else {
            self.queue.push_back(id);
        }
        if delivery.run_alone && !may_wait {
            self.alone.get_or_insert(id);
        }
        let work = Work { timer: lease.next_timer(), lease, delivery, progress: None };
        self.timers.insert((work.timer, id));
        self.by_key.insert((work.delivery.id.clone(), work.delivery.generation), id);
        self.works.insert(id, work);
    }

    /// Returns the delivery that gets the next free handler, unless one has to run alone.
    pub fn next_to_start(&mut self, concurrency: usize, stopping: &StoppingHandlers) -> Option<WorkId> {
        while self.alone.is_none() && self.running + self.claiming.len() + stopping.len() < concurrency {
            let id = self.queue.pop_front()?;
            match self.works.get(&id) {
                Some(work) if work.delivery.run_alone => self.alone = Some(id),
                Some(work) if stopping.has_trigger(&work.delivery.id) => self.blocked.push(id),
                Some(_) => return Some(id),
                None => {}
            }
        }
        None
    }

    /// Returns the work in `awaiting_earlier_handler` to the front of the queue.
    pub fn unblock(&mut self) {
        self.blocked.drain(..).rev().for_each(|id| self.queue.push_front(id));
    }

    /// Gives a delivery a handler. Returns false if it cannot start yet, because it has to be claimed.
    pub fn assign_handler(&mut self, id: WorkId) -> bool {
        if self.suspects.remove(&id).is_some() {
            self.alone = Some(id);
        }
        let Some(work) = self.works.get_mut(&id).filter(|work| work.delivery.offer) else { return true };
        work.lease.claim();
        self.claiming.insert(id);
        self.update_timer(id);
        false
    }

    /// Returns the offers whose claims were granted.
    pub fn granted_claims(&self) -> Vec<WorkId> {
        self.claiming.iter().copied().filter(|id| !self.works[id].lease.is_claiming()).collect()
    }

    /// Marks a delivery as running. Returns it, with the deadline of its handler.
    pub fn start(&mut self, now: Duration, id: WorkId) -> Option<(Arc<Delivery>, Duration)> {
        let work = self.works.get_mut(&id)?;
        let started = (work.delivery.clone(), work.lease.start(now));
        self.claiming.remove(&id);
        self.running += 1;
        self.update_timer(id);
        Some(started)
    }

    /// Returns whether a delivery runs alone, or the executor drains for one.
    pub fn is_reserved_for_one_job(&self) -> bool {
        self.alone.is_some()
    }

    /// Returns the delivery that waits to run alone, once all other handlers have ended.
    pub fn ready_to_run_alone(&self) -> Option<WorkId> {
        self.alone.or(self.suspects.keys().next().copied()).filter(|_| self.running == 0 && self.claiming.is_empty())
    }

    /// Returns the partition of each suspect.
    pub fn suspects(&self) -> impl ExactSizeIterator<Item = u32> {
        self.suspects.values().copied()
    }

    /// Stops other work from starting, if the first suspect must not wait any longer.
    pub fn drain_for_overdue_suspect(&mut self, now: Duration) {
        let Some(first) = self.suspects.keys().next() else { return };
        let waited = now.saturating_sub(self.works[first].lease.received_at());
        if waited >= SUSPECT_WAIT_MAX || self.suspects.len() >= SUSPECTS_MAX {
            self.alone.get_or_insert(*first);
        }
    }

    /// Returns the waiting work in order of arrival, except for a delivery that waits to run alone.
    pub fn waiting(&self) -> impl Iterator<Item = (WorkId, &Work)> {
        let ids = self.queue.iter().filter(|id| Some(**id) != self.alone);
        ids.filter_map(|id| Some((*id, self.works.get(id)?)))
    }

    /// Removes the waiting work that `is_selected` accepts, and returns it in order of arrival.
    pub fn take_waiting(&mut self, is_selected: impl Fn(&Work) -> bool) -> Vec<Work> {
        let ids: Vec<WorkId> = self.waiting().filter(|(_, work)| is_selected(work)).map(|(id, _)| id).collect();
        let taken = ids.into_iter().filter_map(|id| self.remove(id)).collect();
        self.queue.retain(|id| self.works.contains_key(id));
        taken
    }

    /// Like `take_waiting`, for all work that has not started.
    pub fn take_unstarted(&mut self, is_selected: impl Fn(&Work) -> bool) -> Vec<Work> {
        let unstarted = self.works.iter().filter(|(_, work)| !work.is_running() && is_selected(work));
        let ids: BTreeSet<WorkId> = unstarted.map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    pub fn remove(&mut self, id: WorkId) -> Option<Work> {
        let mut work = self.works.remove(&id)?;
        self.timers.remove(&(work.timer, id));
        self.by_key.remove(&(work.delivery.id.clone(), work.delivery.generation));
        self.running -= usize::from(work.is_running());
        if self.claiming.remove(&id) {
            // The server may have granted the claim, and then no longer treats it as an offer.
            Arc::make_mut(&mut work.delivery).offer = false;
        }
        self.suspects.remove(&id);
        self.alone = self.alone.filter(|alone| *alone != id);
        Some(work)
    }

    /// Returns the next timer that has fired. The caller removes work that has expired.
    pub fn next_due_timer(&mut self, now: Duration) -> Option<LeaseTimer> {
        let &(_, id) = self.timers.first().filter(|(at, _)| *at <= now)?;
        let lease = &mut self.works.get_mut(&id)?.lease;
        if now >= lease.expires_at() {
            return Some(LeaseTimer::Expired(id));
        }
        let not_started = lease.request_extension(now);
        self.update_timer(id);
        Some(LeaseTimer::Extend { work: id, not_started })
    }

    /// Records that the server has extended a lease.
    pub fn on_extended(&mut self, id: WorkId) {
        if let Some(work) = self.works.get_mut(&id) {
            work.lease.on_extended();
            self.update_timer(id);
        }
    }

    /// Records the newest progress of a running handler.
    pub fn on_progress(&mut self, id: WorkId, progress: Progress) {
        if let Some(work) = self.works.get_mut(&id).filter(|work| work.progress.as_deref() != Some(&progress)) {
            work.progress = Some(Box::new(progress));
            work.lease.on_progress();
            self.update_timer(id);
        }
    }

    /// Records that a new stream has adopted a lease.
    pub fn on_adopted(&mut self, id: WorkId) {
        if let Some(work) = self.works.get_mut(&id) {
            work.lease.on_adopted();
            // The stream's first message may have had no room for the progress, so send it again.
            if work.progress.is_some() {
                work.lease.on_progress();
            }
            self.update_timer(id);
        }
    }

    pub fn find(&self, id: &str, generation: u64) -> Option<WorkId> {
        self.by_key.get(&(id.to_owned(), generation)).copied()
    }

    /// Finds the delivery of exactly this lease. A newer delivery of the same trigger has another token.
    pub fn find_lease(&self, lease: &HeldLease) -> Option<WorkId> {
        let id = self.find(&lease.id, lease.generation)?;
        (self.get(id)?.delivery.token == lease.token).then_some(id)
    }

    pub fn get(&self, id: WorkId) -> Option<&Work> {
        self.works.get(&id)
    }

    /// Returns the deliveries of a partition in order of arrival.
    pub fn ids_in_partition(&self, partition: u32) -> Vec<WorkId> {
        let mut ids: Vec<WorkId> =
            self.works.iter().filter(|(_, work)| work.delivery.partition == partition).map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the running deliveries in order of arrival.
    pub fn running(&self) -> Vec<(WorkId, Arc<Delivery>)> {
        let running = self.works.iter().filter(|(_, work)| work.is_running());
        let mut running: Vec<_> = running.map(|(id, work)| (*id, work.delivery.clone())).collect();
        running.sort_unstable_by_key(|(id, _)| *id);
        running
    }

    pub fn has_partition(&self, partition: u32) -> bool {
        self.works.values().any(|work| work.delivery.partition == partition)
    }

    /// Returns the time of the next timer.
    pub fn wake_at(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub fn len(&self) -> usize {
        self.works.len()
    }

    /// Returns the numbers of running and of waiting deliveries.
    pub fn counts(&self) -> (usize, usize) {
        (self.running, self.works.len() - self.running)
    }

    fn update_timer(&mut self, id: WorkId) {
        if let Some(work) = self.works.get_mut(&id) {
            self.timers.remove(&(work.timer, id));
            work.timer = work.lease.next_timer();
            self.timers.insert((work.timer, id));
        }
    }
}

impl Work {
    /// Returns the lease, with the newest progress.
    pub fn held(&self) -> HeldLease {
        HeldLease { progress: self.progress.as_deref().cloned(), ..held_lease(&self.delivery) }
    }

    pub fn is_running(&self) -> bool {
        self.lease.started_at().is_some()
    }
}
