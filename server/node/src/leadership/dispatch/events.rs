//! Passes the events of streams and calls to the dispatcher, and answers the calls that wait for the results of the
//! outcomes that they reported. A *session* is the dispatcher's state for one executor's stream or poll. A [`Hello`]
//! opens it, and a [`Welcome`] is the response. The `driver` wraps the dispatcher, and passes it applied entries.

use std::sync::Arc;
use std::time::Instant;

use leader::rows::StoreAsRowSource;
use scheduler::dispatcher::{
    ExecutorLeaseRef, Hello, OutcomeReporterId, OutcomeResult, ReportedOutcome, TriggerGeneration, Welcome,
};
use scheduler::read;
use scheduler::store::StoreError;
use scheduler::time::Now;
use tokio::sync::oneshot;

use super::{
    DispatchContext, DispatchEvent, DispatchLoop, PollerActivity, PollerName, SessionMessage, SessionOutbox,
    StoreReadAdapter, canary,
};

/// A call without a stream that waits for the results of its outcomes, or of an abort, which stops a trigger even if it
/// has fired.
pub(super) struct PendingCall {
    /// False for an abort, a replacement or a postponement, which the metrics of outcomes do not count.
    is_outcome_report: bool,
    missing_results: usize,
    results: Vec<OutcomeResult>,
    reply: oneshot::Sender<Vec<OutcomeResult>>,
}

impl DispatchLoop {
    pub(super) fn handle_event(&mut self, event: DispatchEvent) -> Result<(), StoreError> {
        let now = self.now();
        match event {
            // The caller has given up and may be retrying, so do not read the rows of its leases.
            DispatchEvent::OpenSession { reply, .. } if reply.is_closed() => {}
            DispatchEvent::OpenSession { hello, outbound, reply } => self.open_session(now, hello, outbound, reply)?,
            DispatchEvent::AddCredit(session, credit) => self.driver.dispatcher.grant_credit(now, session, credit),
            DispatchEvent::ChangeLimitAndCredit { session, in_flight_max, withdrawn_credit: withdrawn, credit } => {
                self.driver.dispatcher.resize_session(session, in_flight_max, withdrawn);
                self.driver.dispatcher.grant_credit(now, session, credit);
            }
            DispatchEvent::Drain(session) => self.driver.dispatcher.drain_session(session),
            DispatchEvent::CloseSession(session) => self.close_session(session),
            DispatchEvent::PollForWork(hello, reply) => self.pending_polls.push((hello, reply)),
            DispatchEvent::AbandonPoll(session) => self.driver.dispatcher.abandon_poll(now, session),
            DispatchEvent::ExtendSessionLeases { session, leases, handlers_not_started: not_started } => {
                self.record_handler_state(now, &leases, not_started);
                let extended = self.driver.dispatcher.extend_leases(now, leases);
                self.send_to_session(session, SessionMessage::LeasesExtended(extended));
            }
            DispatchEvent::ExtendLeasesWithoutStream {
                executor,
                namespace,
                leases,
                handlers_not_started: not_started,
                reply,
            } => {
                self.record_handler_state(now, &leases, not_started);
                let rows = self.store()?.snapshot();
                let name = PollerName { namespace: namespace.clone(), executor: executor.clone() };
                let answer = self.driver.extend_leases_without_stream(
                    now,
                    executor,
                    namespace,
                    leases,
                    not_started,
                    &StoreReadAdapter(&rows),
                )?;
                // An earlier leader may have delivered them.
                let dispatcher = &self.driver.dispatcher;
                let held_rows = answer.extended.iter().filter_map(|lease| dispatcher.leased_row(lease.generation));
                self.pollers.record_held_rows(&name, held_rows, |lane, position| dispatcher.has_lease(lane, position));
                self.unary_renewal_count += u64::from(!answer.extended.is_empty());
                let _ = reply.send(answer);
            }
            DispatchEvent::AcceptHandover(handover, reply) => {
                let snapshot = self.store()?.snapshot();
                let rows = StoreAsRowSource(&StoreReadAdapter(&snapshot));
                let _ = reply.send(self.driver.dispatcher.accept_handover(now, handover, &rows)?);
            }
            // A streaming executor may renew its leases with unary calls. That does not make it a polling worker.
            DispatchEvent::PollerSeen(name, PollerActivity::Renewal(_))
                if self.driver.dispatcher.has_stream(&name.namespace, &name.executor) => {}
            DispatchEvent::PollerSeen(name, activity) => self.pollers.record_activity(Instant::now(), name, activity),
            DispatchEvent::WorkersReported(report) => self.record_workers(now, report),
            DispatchEvent::ServeLocalPolls(polls) => self.local_polls = polls,
            DispatchEvent::ReportOccupancy(session, occupancy) => {
                self.driver.dispatcher.report_occupancy(session, occupancy)
            }
            DispatchEvent::ReportOutcomes(session, executor, outcomes) => {
                // The leader's internal executor has the name of its topic.
                if *executor == *business::triggers::INTERNAL_TOPIC {
                    self.withdraw_obsolete_triggers(&outcomes)?;
                    self.postpone_retries_of_debounce_rounds(now, &outcomes)?;
                }
                // `true`: an executor with a stream can always wait for the results.
                self.decide_commit_deferral(now, OutcomeReporterId::Session(session), &outcomes, true)?;
                self.driver.dispatcher.report_outcomes(now, OutcomeReporterId::Session(session), &executor, outcomes);
            }
            DispatchEvent::ReportOutcomesByCall { executor, outcomes, is_deferrable: can_wait, reply } => {
                self.report_by_call(now, executor, outcomes, can_wait, reply)?
            }
            DispatchEvent::Abort { command, generation, reply } => {
                let origin = self.register_call(PendingCall {
                    is_outcome_report: false,
                    missing_results: 1,
                    results: Vec::new(),
                    reply,
                });
                let rows = self.store()?.snapshot();
                self.driver.dispatcher.abort(
                    origin,
                    command,
                    generation,
                    &StoreAsRowSource(&StoreReadAdapter(&rows)),
                )?;
            }
            DispatchEvent::Holding(trigger, reply) => {
                let snapshot = self.store()?.snapshot();
                let rows = StoreAsRowSource(&StoreReadAdapter(&snapshot));
                let _ = reply.send(self.driver.dispatcher.holding(now, &trigger, &rows)?);
            }
            DispatchEvent::ReplaceUnlessHeld { trigger, business_command, reply } => {
                let call = PendingCall { is_outcome_report: false, missing_results: 1, results: Vec::new(), reply };
                let caller = self.register_call(call);
                let snapshot = self.store()?.snapshot();
                let rows = StoreAsRowSource(&StoreReadAdapter(&snapshot));
                if !self.driver.dispatcher.replace_unless_held(now, caller, trigger, business_command, &rows)? {
                    self.calls_awaiting_results.remove(&self.last_call_number);
                }
            }
            DispatchEvent::PostponeRetryUnlessHeld { trigger, reply } => {
                let call = PendingCall { is_outcome_report: false, missing_results: 1, results: Vec::new(), reply };
                let caller = self.register_call(call);
                let snapshot = self.store()?.snapshot();
                let rows = StoreAsRowSource(&StoreReadAdapter(&snapshot));
                if !self.driver.dispatcher.postpone_retry_unless_held(now, Some(caller), trigger, &rows)? {
                    self.calls_awaiting_results.remove(&self.last_call_number);
                }
            }
            DispatchEvent::Activity(request) => self.answer_activity(request),
            DispatchEvent::Status(reply) => self.status_requests.push(reply),
            DispatchEvent::ShareReports { wants_all_reports: all, reply } => {
                self.share_report_requests.push((all, reply))
            }
            DispatchEvent::ShareAssignments(assignments) => {
                assignments.into_iter().for_each(|assignment| self.driver.dispatcher.assign_share(assignment))
            }
            DispatchEvent::DeliveryStates { rows, reply } => {
                let states = rows.into_iter().map(|(lane, position)| self.delivery_state(now, lane, position));
                let _ = reply.send(states.collect());
            }
        }
        Ok(())
    }

    /// Opens the session of a stream, and ends an older session that it replaces.
    fn open_session(
        &mut self,
        now: Now,
        hello: Hello,
        outbound: SessionOutbox,
        reply: oneshot::Sender<Welcome>,
    ) -> Result<(), StoreError> {
        let is_canary = *hello.executor == *canary::EXECUTOR_NAME;
        let rows = self.store()?.snapshot();
        let welcome = self.driver.dispatcher.open_session(now, hello, &StoreAsRowSource(&StoreReadAdapter(&rows)))?;
        if let Some(old) = welcome.replaced_session.and_then(|old| self.outboxes.remove(&old)) {
            let reason = "a newer stream of this executor took over".to_string();
            old.send(SessionMessage::GoAway { reason, leader: None });
        }
        let session = welcome.session;
        self.outboxes.insert(session, outbound);
        if is_canary {
            self.canary_session = Some(session);
        }
        if reply.send(welcome).is_err() {
            self.close_session(session);
        }
        Ok(())
    }

    /// Records whether the handlers of these leases have started. Time before the start does not count towards the
    /// topic's maximum run time.
    fn record_handler_state(&mut self, now: Now, leases: &[ExecutorLeaseRef], not_started: bool) {
        if not_started {
            self.driver.dispatcher.restart_max_run_time(now, leases);
        } else {
            self.driver.dispatcher.claim_offers(now, leases);
        }
    }

    /// Takes the outcomes of an executor without a stream. `reply` receives their results when all are known.
    fn report_by_call(
        &mut self,
        now: Now,
        executor: Arc<str>,
        outcomes: Vec<ReportedOutcome>,
        can_wait: bool,
        reply: oneshot::Sender<Vec<OutcomeResult>>,
    ) -> Result<(), StoreError> {
        // A concurrency limit still counts leases of an earlier leader that no executor has presented. These outcomes
        // may be theirs, so adopt those leases first.
        if self.driver.dispatcher.inherited_leases_occupy_concurrency() {
            let rows = self.store()?.snapshot();
            self.driver.adopt_reported_leases(now, &executor, &outcomes, &StoreReadAdapter(&rows))?;
        }
        let origin = self.register_call(PendingCall {
            is_outcome_report: true,
            missing_results: outcomes.len(),
            results: Vec::new(),
            reply,
        });
        self.decide_commit_deferral(now, origin, &outcomes, can_wait)?;
        self.driver.dispatcher.report_outcomes(now, origin, &executor, outcomes);
        Ok(())
    }

    /// Decides whether the outcomes that are about to be reported wait for the node's next entry. That saves a log
    /// write. `can_wait` is false if the executor needs their results at once.
    fn decide_commit_deferral(
        &mut self,
        now: Now,
        from: OutcomeReporterId,
        outcomes: &[ReportedOutcome],
        can_wait: bool,
    ) -> Result<(), StoreError> {
        let DispatchContext { proposer, published_state: feed, clock, .. } = &self.context;
        // A lane commits one batch of successes at a time, so these outcomes could queue behind a deferred batch.
        if self.driver.dispatcher.has_undecided_outcomes() {
            proposer.rounds().release_deferred_successes();
        }
        let has_waiting_caller = !feed.trigger_watchers().is_empty();
        self.may_defer_commit = can_wait
            && !has_waiting_caller
            && !clock.node_clock().is_virtual()
            && proposer.rounds().allows_deferral(now.time)
            && self.driver.dispatcher.may_defer_commit(
                from,
                outcomes,
                &StoreAsRowSource(&StoreReadAdapter(&self.store()?)),
            )?;
        Ok(())
    }

    /// Ends the triggers that these internal triggers make obsolete, if no executor has ever received them.
    fn withdraw_obsolete_triggers(&mut self, outcomes: &[ReportedOutcome]) -> Result<(), StoreError> {
        let snapshot = self.store()?.snapshot();
        let rows = StoreReadAdapter(&snapshot);
        for ReportedOutcome { lease, .. } in outcomes {
            if let Some(withdrawal) = self.context.extension.withdrawal_before(&rows, &lease.namespace, &lease.id)? {
                self.driver.dispatcher.withdraw_if_never_delivered(withdrawal, &StoreAsRowSource(&rows))?;
            }
        }
        Ok(())
    }

    /// Lets the debounce timers among these internal triggers abort a previous round whose retry waits for an executor.
    fn postpone_retries_of_debounce_rounds(
        &mut self,
        now: Now,
        outcomes: &[ReportedOutcome],
    ) -> Result<(), StoreError> {
        let snapshot = self.store()?.snapshot();
        let rows = StoreReadAdapter(&snapshot);
        for ReportedOutcome { lease, .. } in outcomes {
            if let Some(id) = business::debounce::trigger_awaited_by_timer(&rows, &lease.namespace, &lease.id)?
                && let Some(generation) = read::generation_of_fired_retry(&rows, &lease.namespace, &id)?
            {
                let trigger = TriggerGeneration { namespace: lease.namespace.to_string(), id, generation };
                self.driver.dispatcher.postpone_retry_unless_held(now, None, trigger, &StoreAsRowSource(&rows))?;
            }
        }
        Ok(())
    }

    fn register_call(&mut self, call: PendingCall) -> OutcomeReporterId {
        self.last_call_number += 1;
        self.calls_awaiting_results.retain(|_, call| !call.reply.is_closed());
        self.calls_awaiting_results.insert(self.last_call_number, call);
        OutcomeReporterId::Call(self.last_call_number)
    }

    /// Collects the results for a call, and responds when it has all of them.
    pub(super) fn add_call_results(&mut self, number: u64, results: Vec<OutcomeResult>) {
        if self.calls_awaiting_results.get(&number).is_none_or(|call| call.is_outcome_report) {
            crate::metrics::record_outcomes(&results);
        }
        let Some(mut call) = self.calls_awaiting_results.remove(&number) else { return };
        call.missing_results = call.missing_results.saturating_sub(results.len());
        call.results.extend(results);
        if call.missing_results == 0 {
            let _ = call.reply.send(call.results);
        } else {
            self.calls_awaiting_results.insert(number, call);
        }
    }
}
