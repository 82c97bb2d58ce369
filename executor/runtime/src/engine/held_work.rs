//! The deliveries that an executor holds: which wait for a handler, which run, and which starts next.
//!
//! An *offer* is a delivery that may start only after the server has granted a *claim* on it.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{Delivery, HeldLease, Progress};

use super::lease::Lease;
use super::partition::held_lease_proto;
use super::stopping::StoppingHandlers;
use super::time_limit::TimeLimit;
use super::{Settings, WorkId};

/// A handler that has run this long no longer keeps a job from running alone.
const IGNORE_HANDLER_AFTER: Duration = Duration::from_secs(600);

/// The deliveries of all partitions that have no outcome yet.
#[derive(Debug, Default)]
pub(super) struct HeldWork {
    /// The time limits of built-in handlers, by topic.
    pub built_in_time_limits: BTreeMap<String, Duration>,
    /// The id of the newest work.
    last_id: WorkId,
    by_id: HashMap<WorkId, Work>,
    /// The work for each trigger id and generation.
    id_by_trigger: HashMap<(String, u64), WorkId>,
    /// Waiting work in order of arrival. It may contain the ids of work that was removed.
    queue: VecDeque<WorkId>,
    /// Work that left the queue because an earlier handler of its trigger has not ended. It is not returned to the
    /// server, which would send it straight back.
    awaiting_earlier_handler: Vec<WorkId>,
    running_count: usize,
    /// The offers that have a handler, and wait for the response to their claims.
    pending_claims: BTreeSet<WorkId>,
    /// The delivery that runs alone, or waits to do so. No other handler starts meanwhile.
    exclusive_work: Option<WorkId>,
    /// The next lease extension or expiry of each delivery.
    timers: BTreeSet<(Duration, WorkId)>,
}

/// One delivery.
#[derive(Debug)]
pub(super) struct Work {
    pub delivery: Arc<Delivery>,
    pub lease: Lease,
    /// The work has left the queue to wait for an earlier handler of its trigger, so its wait was no prefetch.
    pub has_awaited_earlier_handler: bool,
    progress: Option<Box<Progress>>,
    next_timer_at: Duration,
}

/// The meaning of a timer that has fired. `not_started` asks the server to count the maximum run time anew, so that the
/// wait for a handler does not use it up.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LeaseTimer {
    Extend { work: WorkId, not_started: bool },
    Expired(WorkId),
}

impl HeldWork {
    /// Adds a delivery to the end of the queue.
    pub fn insert(&mut self, now: Duration, delivery: Arc<Delivery>, settings: &Settings) {
        self.last_id += 1;
        let id = self.last_id;
        let built_in_limit = self.built_in_time_limits.get(&delivery.topic).copied();
        let time_limit = TimeLimit::of(&delivery, settings.extend_up_to, built_in_limit);
        let lease = Lease::new(now, &delivery, settings, time_limit);
        self.queue.push_back(id);
        if delivery.run_alone {
            self.exclusive_work.get_or_insert(id);
        }
        let next_timer_at = lease.next_timer_at();
        let work = Work { delivery, lease, has_awaited_earlier_handler: false, progress: None, next_timer_at };
        self.timers.insert((work.next_timer_at, id));
        self.id_by_trigger.insert((work.delivery.id.clone(), work.delivery.generation), id);
        self.by_id.insert(id, work);
    }

    /// Returns the delivery that gets the next free handler, unless one has to run alone. `stopping` has the handlers
    /// that were aborted and may still run.
    pub fn next_to_start(&mut self, concurrency: usize, stopping: &StoppingHandlers) -> Option<WorkId> {
        while self.exclusive_work.is_none()
            && self.running_count + self.pending_claims.len() + stopping.len() < concurrency
        {
            let id = self.queue.pop_front()?;
            match self.by_id.get_mut(&id) {
                Some(work) if work.delivery.run_alone => self.exclusive_work = Some(id),
                Some(work) if stopping.has_trigger(&work.delivery.id) => {
                    work.has_awaited_earlier_handler = true;
                    self.awaiting_earlier_handler.push(id);
                }
                Some(_) => return Some(id),
                None => {}
            }
        }
        None
    }

    /// Returns the work in `awaiting_earlier_handler` to the front of the queue.
    pub fn requeue_work_awaiting_earlier_handler(&mut self) {
        self.awaiting_earlier_handler.drain(..).rev().for_each(|id| self.queue.push_front(id));
    }

    /// Gives a delivery a handler. Returns false if it cannot start yet, because it has to be claimed.
    pub fn assign_handler(&mut self, id: WorkId) -> bool {
        let Some(work) = self.by_id.get_mut(&id).filter(|work| work.delivery.offer) else { return true };
        work.lease.begin_claiming_offer();
        self.pending_claims.insert(id);
        self.update_timer(id);
        false
    }

    /// Returns the offers whose claims were granted.
    pub fn offers_with_granted_claims(&self) -> Vec<WorkId> {
        self.pending_claims.iter().copied().filter(|id| !self.by_id[id].lease.is_claiming_offer()).collect()
    }

    /// Marks a delivery as running. Returns it, with the deadline of its handler.
    pub fn start(&mut self, now: Duration, id: WorkId) -> Option<(Arc<Delivery>, Option<Duration>)> {
        let work = self.by_id.get_mut(&id)?;
        let delivery_and_deadline = (work.delivery.clone(), work.lease.start_and_get_deadline(now));
        self.pending_claims.remove(&id);
        self.running_count += 1;
        self.update_timer(id);
        Some(delivery_and_deadline)
    }

    pub fn exclusive_work(&self) -> Option<WorkId> {
        self.exclusive_work
    }

    /// Returns whether a handler keeps a job from starting alone.
    pub fn has_busy_handler(&self, now: Duration) -> bool {
        let is_busy = |work: &Work| {
            work.lease.started_at().is_some_and(|at| work.delivery.run_alone || now < at + IGNORE_HANDLER_AFTER)
        };
        !self.pending_claims.is_empty() || self.by_id.values().any(is_busy)
    }

    /// Returns the waiting work in order of arrival, except for a delivery that waits to run alone.
    pub fn waiting(&self) -> impl Iterator<Item = (WorkId, &Work)> {
        let ids = self.queue.iter().filter(|id| Some(**id) != self.exclusive_work);
        ids.filter_map(|id| Some((*id, self.by_id.get(id)?)))
    }

    /// Removes the waiting work, and returns it in order of arrival.
    pub fn take_waiting_for_handler(&mut self) -> Vec<Work> {
        let ids: Vec<WorkId> = self.waiting().map(|(id, _)| id).collect();
        let taken = ids.into_iter().filter_map(|id| self.remove(id)).collect();
        self.queue.retain(|id| self.by_id.contains_key(id));
        taken
    }

    /// Like `take_waiting_for_handler`, for all work that has not started and that `is_selected` accepts.
    pub fn take_unstarted(&mut self, is_selected: impl Fn(&Delivery) -> bool) -> Vec<Work> {
        let unstarted = self.by_id.iter().filter(|(_, work)| !work.is_running() && is_selected(&work.delivery));
        let ids: BTreeSet<WorkId> = unstarted.map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    pub fn remove(&mut self, id: WorkId) -> Option<Work> {
        let mut work = self.by_id.remove(&id)?;
        self.timers.remove(&(work.next_timer_at, id));
        self.id_by_trigger.remove(&(work.delivery.id.clone(), work.delivery.generation));
        self.running_count -= usize::from(work.is_running());
        if self.pending_claims.remove(&id) {
            // The server may have granted the claim, and then no longer treats it as an offer.
            Arc::make_mut(&mut work.delivery).offer = false;
        }
        self.exclusive_work = self.exclusive_work.filter(|alone| *alone != id);
        Some(work)
    }

    /// Returns the next timer that has fired. The caller removes work that has expired.
    pub fn fire_next_due_timer(&mut self, now: Duration) -> Option<LeaseTimer> {
        let &(_, id) = self.timers.first().filter(|(at, _)| *at <= now)?;
        let lease = &mut self.by_id.get_mut(&id)?.lease;
        if now >= lease.expires_at() {
            return Some(LeaseTimer::Expired(id));
        }
        let not_started = lease.record_extension_request(now);
        self.update_timer(id);
        Some(LeaseTimer::Extend { work: id, not_started })
    }

    /// Records that the server has extended a lease.
    pub fn on_extended(&mut self, id: WorkId) {
        if let Some(work) = self.by_id.get_mut(&id) {
            work.lease.on_extended();
            self.update_timer(id);
        }
    }

    /// Records the newest progress of a running handler. It reaches the server with the next lease extension.
    pub fn on_progress(&mut self, id: WorkId, progress: Progress) {
        if let Some(work) = self.by_id.get_mut(&id).filter(|work| work.progress.as_deref() != Some(&progress)) {
            work.progress = Some(Box::new(progress));
            work.lease.mark_progress_unsent();
            self.update_timer(id);
        }
    }

    /// Records that the leader has adopted a lease, which the executor reported when it opened a new stream.
    pub fn on_adopted(&mut self, id: WorkId) {
        if let Some(work) = self.by_id.get_mut(&id) {
            work.lease.forget_pending_extension();
            // The stream's first message may have had no room for the progress, so send it again.
            if work.progress.is_some() {
                work.lease.mark_progress_unsent();
            }
            self.update_timer(id);
        }
    }

    pub fn find_by_trigger(&self, id: &str, generation: u64) -> Option<WorkId> {
        self.id_by_trigger.get(&(id.to_owned(), generation)).copied()
    }

    /// Finds the delivery of exactly this lease. A newer delivery of the same trigger has another token.
    pub fn find_lease(&self, lease: &HeldLease) -> Option<WorkId> {
        let id = self.find_by_trigger(&lease.id, lease.generation)?;
        (self.get(id)?.delivery.token == lease.token).then_some(id)
    }

    pub fn get(&self, id: WorkId) -> Option<&Work> {
        self.by_id.get(&id)
    }

    /// Returns the deliveries of a partition in order of arrival.
    pub fn ids_in_partition(&self, partition: u32) -> Vec<WorkId> {
        let mut ids: Vec<WorkId> =
            self.by_id.iter().filter(|(_, work)| work.delivery.partition == partition).map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the running deliveries in order of arrival.
    pub fn running(&self) -> Vec<(WorkId, Arc<Delivery>)> {
        let running = self.by_id.iter().filter(|(_, work)| work.is_running());
        let mut running: Vec<_> = running.map(|(id, work)| (*id, work.delivery.clone())).collect();
        running.sort_unstable_by_key(|(id, _)| *id);
        running
    }

    /// Returns the latest [`Lease::expected_end`] of the running handlers.
    pub fn last_expected_end(&self) -> Option<Duration> {
        self.by_id.values().filter_map(|work| work.lease.expected_end()).max()
    }

    pub fn has_work_in_partition(&self, partition: u32) -> bool {
        self.by_id.values().any(|work| work.delivery.partition == partition)
    }

    /// Returns the time of the next timer.
    pub fn wake_at(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the numbers of running and of waiting deliveries.
    pub fn running_and_waiting_counts(&self) -> (usize, usize) {
        (self.running_count, self.by_id.len() - self.running_count)
    }

    fn update_timer(&mut self, id: WorkId) {
        if let Some(work) = self.by_id.get_mut(&id) {
            self.timers.remove(&(work.next_timer_at, id));
            work.next_timer_at = work.lease.next_timer_at();
            self.timers.insert((work.next_timer_at, id));
        }
    }
}

impl Work {
    /// Returns the lease, with the newest progress.
    pub fn to_held_lease(&self) -> HeldLease {
        HeldLease { progress: self.progress.as_deref().cloned(), ..held_lease_proto(&self.delivery) }
    }

    pub fn is_running(&self) -> bool {
        self.lease.started_at().is_some()
    }
}
