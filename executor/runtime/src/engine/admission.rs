//! Decides which deliveries start, which are released, and how many more to ask for.
//!
//! To *release* a delivery is to return it to the server unstarted. An *offer* must be claimed from the server before
//! it starts. The *result* of a report is the server's response to it. A *drain* is a graceful shutdown.

use std::time::Duration;

use proto::v1::Delivery;

use super::prefetch::HANDLER_WAIT_MAX;
use super::{Action, Engine, Mode, REPORT_RESULTS_WAIT_MAX, WorkId};

impl Engine {
    /// Starts handlers, and releases the work that cannot start soon.
    pub(super) fn start_or_release_work(&mut self, now: Duration, actions: &mut Vec<Action>) {
        if self.is_draining {
            return self.release_unstarted(|_| true);
        }
        for work in self.held_work.offers_with_granted_claims() {
            self.start(now, work, actions);
        }
        // Such work may be past its deadline, so it must not start even if a handler has just become free.
        if self.has_prefetched_work_waited_too_long(now) {
            self.release_waiting(now);
        }
        // The report of an offer occupies its handler until the result arrives. A partition without a leader sends no
        // results, and would block the other partitions, so only connected ones count.
        let connected =
            self.partitions.values().filter(|partition| partition.connection.established_stream().is_some());
        let occupied: usize = connected.map(|partition| partition.outbox.handlers_awaiting_results()).sum();
        let usable_handlers = self.settings.concurrency.saturating_sub(occupied);
        while self.process_mode() < Mode::Paused
            && let Some(work) = self.held_work.next_to_start(usable_handlers, &self.stopping_handlers)
        {
            // This is false for an offer, which starts when its claim is granted.
            if self.held_work.assign_handler(work) {
                self.start(now, work, actions);
            }
        }
        if self.process_mode() == Mode::Reserved || self.next_release_at().is_some_and(|at| at <= now) {
            self.release_waiting(now);
        }
        if let Some(work) = self.held_work.exclusive_work()
            && self.can_run_job_alone(now)
            && self.held_work.assign_handler(work)
        {
            self.start(now, work, actions);
        }
    }

    fn has_prefetched_work_waited_too_long(&self, now: Duration) -> bool {
        let oldest = self.held_work.waiting().find(|(_, work)| !work.has_awaited_earlier_handler);
        oldest.is_some_and(|(_, work)| work.lease.received_at().saturating_add(HANDLER_WAIT_MAX) <= now)
    }

    /// Returns the time at which the oldest waiting work is released.
    pub(super) fn next_release_at(&self) -> Option<Duration> {
        let (_, oldest) = self.held_work.waiting().next()?;
        Some(oldest.lease.received_at().saturating_add(HANDLER_WAIT_MAX))
    }

    /// Decides how much of the credit of finished work goes back to the servers, and how much extra credit is lent to
    /// busy streams.
    pub(super) fn grant_credit(&mut self, now: Duration) {
        self.partitions.values_mut().for_each(|partition| partition.credit_window.expire_loan(now));
        if self.is_draining || self.process_mode() == Mode::Reserved {
            return self.prefetch.clear_timers();
        }
        let mut loan_budget = usize::MAX;
        // Once work has waited too long and was released, ask only for as much as the handlers can start soon.
        if self.prefetch.is_throttled() {
            let handler_demand = self.deliveries_needing_handlers();
            let open = self.partitions.iter_mut().filter(|(_, partition)| partition.can_grant_credit());
            let mut windows: Vec<_> =
                open.map(|(partition_id, partition)| (*partition_id, &mut partition.credit_window)).collect();
            loan_budget = self.prefetch.distribute_credit(now, handler_demand, &self.settings, &mut windows);
        }
        // Distributing the credit may have ended the throttling.
        if !self.prefetch.is_throttled() {
            for partition in self.partitions.values_mut().filter(|partition| partition.can_grant_credit()) {
                partition.credit_window.grant(now, partition.credit_window.withheld_credit());
            }
        }
        self.lend_credit(now, loan_budget);
    }

    fn start(&mut self, now: Duration, work: WorkId, actions: &mut Vec<Action>) {
        if let Some((delivery, deadline)) = self.held_work.start(now, work) {
            actions.push(Action::Start { work, delivery, deadline });
        }
    }

    /// Releases the offers of a stream that has ended, and the work that would overtake them. They cannot be claimed
    /// now, and a new leader would count them as started.
    pub(super) fn release_offers(&mut self, partition: u32) {
        let is_offer = |id| self.held_work.get(id).is_some_and(|work| work.delivery.offer && !work.is_running());
        if self.held_work.ids_in_partition(partition).into_iter().any(is_offer) {
            self.release_unstarted(|delivery| delivery.partition == partition);
        }
    }

    fn release_unstarted(&mut self, is_selected: impl Fn(&Delivery) -> bool) {
        for work in self.held_work.take_unstarted(is_selected) {
            self.partitions.entry(work.delivery.partition).or_default().queue_release(work.delivery);
        }
    }

    /// Releases all waiting work, not only the oldest: a later job of a shard must not start before an earlier one.
    fn release_waiting(&mut self, now: Duration) {
        for work in self.held_work.take_waiting_for_handler() {
            self.prefetch.throttle();
            self.results_awaited_until = now.saturating_add(REPORT_RESULTS_WAIT_MAX);
            self.partitions.entry(work.delivery.partition).or_default().queue_release(work.delivery);
        }
    }
}
