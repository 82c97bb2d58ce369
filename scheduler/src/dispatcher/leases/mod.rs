//! Deliveries in flight: which executor works on which trigger, with which token, and until when.
//!
//! A lease is in one [`LeaseState`]:
//!
//! | state | begins with | ends with | if it expires |
//! |---|---|---|---|
//! | `Offered` | the delivery of an offer | a claim, or a report | it is taken back |
//! | `Unconfirmed` | a handover | a renewal, or a report | it is taken back |
//! | `Running` | any other delivery, a claim, a renewal, or a rejected success | a report | the attempt fails |
//! | `AwaitingLogDecision` | a report, or a failed attempt | the log's decision | it cannot expire |
//!
//! The row of a lease that is taken back is ready for delivery again.

mod handover;
mod holder;
mod table;
mod take_back;

pub use handover::{HandedOverLease, Handover, HandoverEnd};
pub use holder::{Holding, TriggerGeneration};
pub(super) use table::{HolderKind, Lease, LeaseState, Leases};

use super::Dispatcher;
use super::lanes::DeliverySideEffect;
use super::types::{ExecutorLeaseRef, ExtendResult};
use crate::command::{CommandKind, Retry};
use crate::lane::{Generation, LaneId, Position};
use crate::time::{Delay, Now, Uptime};

/// The reason why no report on a delivery will come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseLoss {
    /// The lease was not extended in time.
    Expired,
    /// The topic's maximum run time has passed.
    ExceededMaxRunTime,
    /// The executor has a new process.
    ExecutorRestarted,
}

impl Dispatcher {
    /// Renews the leases of work in flight, records their progress, and returns which are lost. The token identifies a
    /// lease, regardless of the caller.
    pub fn extend_leases(&mut self, now: Now, leases: Vec<ExecutorLeaseRef>) -> ExtendResult {
        let mut result = ExtendResult::default();
        for lease in leases {
            match self.leases.find_in_flight(&lease, &self.topics) {
                Some(held) => {
                    let deadline = self.lease_deadline(now, held.lane, held.started_at, held.duration_sent_to_executor);
                    self.leases.set_deadline(lease.generation, deadline);
                    if let Some(held) = self.leases.get_mut(lease.generation) {
                        if held.state == LeaseState::Unconfirmed {
                            held.state = LeaseState::Running;
                        }
                        if lease.progress.is_some() {
                            held.progress.clone_from(&lease.progress);
                        }
                    }
                    result.extended.push(lease);
                }
                None => result.lost.push(lease),
            }
        }
        result
    }

    /// Restarts the clock of the maximum run time for these leases, whose handlers have not started yet. Call it before
    /// [`extend_leases`](Self::extend_leases).
    pub fn restart_max_run_time(&mut self, now: Now, leases: &[ExecutorLeaseRef]) {
        for lease in leases {
            if self.leases.find_in_flight(lease, &self.topics).is_some()
                && let Some(held) = self.leases.get_mut(lease.generation)
            {
                held.started_at = now.uptime;
            }
        }
    }

    /// Begins the attempts of the offers among these leases. Call it before [`extend_leases`](Self::extend_leases),
    /// instead of [`restart_max_run_time`](Self::restart_max_run_time).
    ///
    /// A claim is part of a lease renewal, so it needs no log entry.
    pub fn claim_offers(&mut self, now: Now, leases: &[ExecutorLeaseRef]) {
        for lease in leases {
            let Some(offer) = self.leases.find_in_flight(lease, &self.topics).filter(|held| held.is_offer()) else {
                continue;
            };
            if now.time > offer.latest_claim {
                // An executor may keep an offer for minutes. The row is read again, and then skipped.
                self.take_back_for_redelivery(now, lease.generation, DeliverySideEffect::NoEffect);
            } else if let Some(held) = self.leases.get_mut(lease.generation) {
                held.state = LeaseState::Running;
                held.started_at = now.uptime;
            }
        }
    }

    /// Returns when a lease that is granted now expires, for work that started at `started_at`. It lasts at least
    /// `duration_sent_to_executor`, because an executor does not learn that its topic's lease duration was lowered. A
    /// small margin is added, because the executor counts the lease from the time at which it receives it.
    pub(super) fn lease_deadline(
        &self,
        now: Now,
        lane: LaneId,
        started_at: Uptime,
        duration_sent_to_executor: Delay,
    ) -> Uptime {
        let lease = self.topics.get(&lane.topic()).map_or(Delay::ZERO, |topic| topic.lease_duration());
        now.uptime
            .after(lease.max(duration_sent_to_executor))
            .min(self.topics.max_run_deadline(lane, started_at))
            .after(self.config.lease_slack)
    }

    /// Keeps a row that has fired from being dispatched.
    pub(super) fn exclude_row_from_dispatch(&mut self, id: LaneId, position: Position) {
        if let Some(lane) = self.topics.lane_mut(id) {
            // `remove_ready` returns the bytes that it frees.
            self.total_ready_bytes -= lane.remove_ready(position);
            lane.mark_leased(position);
        }
    }

    /// Proposes a failed attempt for each expired lease.
    pub(super) fn expire_leases(&mut self, now: Now) {
        while let Some(generation) = self.leases.pop_expired(now.uptime) {
            let held = self.leases.get(generation);
            let session = held.map(|held| held.session);
            // An executor whose stream has ended may have crashed, whatever the run time is. One that fetched the work
            // with a single call (a poll) has no stream, and counts as present.
            let is_executor_present = |held: &Lease| held.is_poll() || self.sessions.get(held.session).is_some();
            let overran = held.is_some_and(|held| {
                is_executor_present(held) && self.topics.max_run_deadline(held.lane, held.started_at) <= now.uptime
            });
            self.fail_lost_attempt(
                now,
                generation,
                if overran { LeaseLoss::ExceededMaxRunTime } else { LeaseLoss::Expired },
            );
            // An executor that lets leases expire and has no credit is probably gone, so its shards move until it
            // responds again. One that still has credit keeps its shards, because it would get them back at once.
            if let Some(session) = session.filter(|&session| self.sessions.free_credit(session) == 0) {
                self.mark_stalled_and_move_shards(session);
            }
        }
    }

    /// Proposes a failed attempt for work in flight whose outcome will never be reported. An offer or an unconfirmed
    /// lease is taken back.
    pub(super) fn fail_lost_attempt(&mut self, now: Now, generation: Generation, loss: LeaseLoss) {
        if self
            .leases
            .get(generation)
            .is_some_and(|held| matches!(held.state, LeaseState::Offered | LeaseState::Unconfirmed))
        {
            return self.take_back_for_redelivery(now, generation, DeliverySideEffect::PossibleEffect);
        }
        self.mark_outcome_known(now, generation);
        let Some(held) = self.leases.get(generation) else {
            return;
        };
        let report = self.topics.delivery_ref_for(held);
        let session = held.session;
        self.record_attempt_run_time(now, held.lane, held.token, held.started_at);
        self.leases.record_lost_lease();
        self.lateness.count_lost_lease(&report.namespace);
        if let Some(session) = self.sessions.get_mut(session) {
            session.lost_lease_count += 1;
        }
        let error = match loss {
            LeaseLoss::Expired => "lease expired",
            LeaseLoss::ExceededMaxRunTime => "exceeded the topic's maximum run time",
            LeaseLoss::ExecutorRestarted => "executor came back without it",
        };
        // `lease_expired` counts towards making the job a suspect. A job that only ran too long has not crashed its
        // executor, so it need not run alone.
        let lease_expired = loss != LeaseLoss::ExceededMaxRunTime;
        let retry = Retry { delivery: Some(report), error: error.to_owned(), lease_expired, ..Retry::default() };
        // `None`: no executor waits for the result of this command.
        self.proposals.propose_single_command(CommandKind::Retry(retry), self.leases.get(generation), None);
    }

    /// Marks the outcome of a delivery as known. It no longer counts against the limits of its executor and topic.
    pub(super) fn mark_outcome_known(&mut self, now: Now, generation: Generation) {
        let Some(held) = self.leases.get_mut(generation).filter(|held| held.is_awaiting_outcome()) else {
            return;
        };
        held.state = LeaseState::AwaitingLogDecision;
        let session = held.session;
        if let Some(topic) = self.topics.get_mut(&held.lane.topic()) {
            topic.remove_from_in_flight(held);
        }
        if let Some(session) = self.sessions.get_mut(session) {
            session.in_flight -= 1;
        }
        self.unstall_if_accepting_deliveries(now, session);
    }

    /// Undoes `mark_outcome_known` after an outcome was rejected. The executor keeps the work, with a new lease.
    pub(super) fn resume_lease(&mut self, now: Now, generation: Generation) {
        let Some(&Lease { lane, started_at: started, duration_sent_to_executor: length, .. }) =
            self.leases.get(generation)
        else {
            return;
        };
        let deadline = self.lease_deadline(now, lane, started, length);
        let Some(held) = self.leases.get_mut(generation).filter(|held| !held.is_awaiting_outcome()) else {
            return;
        };
        held.state = LeaseState::Running;
        if let Some(session) = self.sessions.get_mut(held.session) {
            session.in_flight += 1;
        }
        if let Some(topic) = self.topics.get_mut(&lane.topic()) {
            topic.add_to_in_flight(held);
        }
        self.leases.set_deadline(generation, deadline);
    }

    /// Removes the lease of a row that has ended or left its lane.
    pub(super) fn remove_lease(&mut self, now: Now, generation: Generation) {
        self.mark_outcome_known(now, generation);
        let Some(held) = self.leases.remove(generation) else {
            return;
        };
        if let Some(lane) = self.topics.lane_mut(held.lane) {
            lane.leased_positions.remove(&held.position);
        }
    }
}
