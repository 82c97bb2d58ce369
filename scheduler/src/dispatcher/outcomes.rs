//! Turns reported outcomes into commands. Successes of first attempts are merged into runs, unless they have an output
//! or a business command that is not mergeable. Every other outcome gets its own command. When the command has been
//! applied, the executor receives a *verdict*, which here means the response that states whether its outcome counted.

use std::sync::Arc;

use bytes::Bytes;

use super::Dispatcher;
use super::lanes::{DeliverySideEffect, LaneState};
use super::leases::Lease;
use super::proposals::{PendingSuccess, Proposal};
use super::types::{
    ExecutorLeaseRef, OutcomeReporterId, OutcomeVerdict, ProposalResult, ProposalTicket, ReportedOutcome, RetryHints,
    RowSource, WorkResult,
};
use super::withdraw::Withdrawal;
use crate::command::run_codec::{self, Success};
use crate::command::{CommandKind, Complete, DeliveryRef, Fail, FencingToken, Retry};
use crate::lane::{Generation, LaneId};
use crate::reply::{self, Receipt, Refusal, Reply};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use crate::upgrade::ApplyRule;

/// Error texts are truncated to this many characters.
const ERROR_CHARS_MAX: usize = 1_024;

/// Maximum size of a run, so that it fits into an entry of the smallest log segment.
const RUN_BYTES_MAX: usize = 224 << 10;
/// The usual size of a success in a run, without its id and its executor.
const SUCCESS_BYTES: usize = 16;
/// The largest business command in a run. Each counts as this large, so that the commands of a full run need fewer
/// generations than an entry has.
const MERGED_COMMAND_BYTES_MAX: usize = 1 << 10;

impl Dispatcher {
    /// Processes the outcomes that an executor reports. Each gets one verdict in [`super::Action::SendVerdicts`] once
    /// it is durable. A release, by which the executor returns a delivery without a result, is answered at once. So is
    /// an outcome other than success for a superseded delivery.
    pub fn report_outcomes(
        &mut self,
        now: Now,
        from: OutcomeReporterId,
        executor: &Arc<str>,
        outcomes: Vec<ReportedOutcome>,
    ) {
        for outcome in outcomes {
            self.report_one(now, from, executor, outcome);
        }
    }

    /// Returns whether the log has yet to decide an outcome.
    pub fn has_undecided_outcomes(&self) -> bool {
        self.proposals.undecided_outcome_count() > 0
    }

    /// Returns whether these outcomes are a lone success whose commit no other job waits for. Call it before
    /// [`report_outcomes`](Self::report_outcomes).
    pub fn may_defer_commit(
        &self,
        from: OutcomeReporterId,
        outcomes: &[ReportedOutcome],
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        let [ReportedOutcome { lease, result: WorkResult::Success { is_command_mergeable: false, .. }, .. }] = outcomes
        else {
            return Ok(false);
        };
        let Some(held) = self.leases.find_in_flight(lease, &self.topics) else { return Ok(false) };
        let Some(topic) = self.topics.get(&held.lane.topic()) else { return Ok(false) };
        let is_executor_full =
            matches!(from, OutcomeReporterId::Session(session) if self.sessions.free_credit(session) == 0);
        let has_backlog = topic.lanes.iter().any(LaneState::has_backlog);
        let has_concurrency_limit = topic.free_concurrency_slots().is_some();
        if self.has_undecided_outcomes() || is_executor_full || has_backlog || has_concurrency_limit {
            return Ok(false);
        }
        // The row is read again, because a dependent may have been linked to it since the delivery. The limits of the
        // read are one row, of any size.
        let mut rows = Vec::new();
        source.read_unended_rows(held.lane, held.position, held.position, 1, usize::MAX, &mut rows)?;
        // A last attempt occupies its handler until its report is answered.
        Ok(rows.first().is_some_and(|row| !row.has_links && !row.is_last_attempt(&topic.info)))
    }

    fn report_one(&mut self, now: Now, from: OutcomeReporterId, executor: &Arc<str>, outcome: ReportedOutcome) {
        // `sequence` is the executor's number for this outcome, which the verdict echoes.
        let ReportedOutcome { sequence, lease, result } = outcome;
        if let WorkResult::Release { no_effect } = result {
            let effect = if no_effect { DeliverySideEffect::NoEffect } else { DeliverySideEffect::PossibleEffect };
            let was_in_flight = self.take_back_if_in_flight(now, &lease, effect);
            if !was_in_flight {
                self.record_unknown_release(now, &lease);
            }
            let verdict = if was_in_flight { OutcomeVerdict::Accepted } else { OutcomeVerdict::Superseded };
            // A verdict that needed no log entry has no receipt, hence `None`.
            return self.sessions.queue_verdict(from, sequence, verdict, None);
        }

        let newest = self.newest_lease_of_trigger(&lease);
        if self.is_superseded(&lease, &result, newest) {
            self.take_back_if_in_flight(now, &lease, DeliverySideEffect::PossibleEffect);
            return self.sessions.queue_verdict(from, sequence, OutcomeVerdict::Superseded, None);
        }
        let Some(held) = newest.filter(|held| held.token == lease.token && held.is_awaiting_outcome()) else {
            let command = command_for(result, Some(delivery_ref(&lease, lease.attempt, executor, None)), false);
            return self.proposals.propose_single_command(command, None, Some((from, sequence)));
        };

        let Lease { lane, attempt, started_at, delivered_at, .. } = *held;
        if self.may_join_run(held, &result)
            && let WorkResult::Success { business_command, .. } = result
        {
            let success = pending_success(held, business_command, executor, from, sequence);
            self.mark_outcome_known(now, lease.generation);
            self.record_attempt_run_time(now, lane, lease.token, started_at);
            return self.queue_for_run(lane, success);
        }

        self.mark_outcome_known(now, lease.generation);
        if !matches!(result, WorkResult::Snooze { .. }) {
            self.record_attempt_run_time(now, lane, lease.token, started_at);
        }
        let command = command_for(result, Some(delivery_ref(&lease, attempt, executor, delivered_at)), true);
        self.proposals.propose_single_command(command, self.leases.get(lease.generation), Some((from, sequence)));
    }

    /// Returns whether the delivery was in flight.
    fn take_back_if_in_flight(&mut self, now: Now, lease: &ExecutorLeaseRef, effect: DeliverySideEffect) -> bool {
        let is_in_flight = self.leases.find_in_flight(lease, &self.topics).is_some();
        if is_in_flight {
            self.take_back_for_redelivery(now, lease.generation, effect);
        }
        is_in_flight
    }

    /// Returns the stored lease of the same trigger and generation, whatever its token.
    #[inline]
    fn newest_lease_of_trigger(&self, lease: &ExecutorLeaseRef) -> Option<&Lease> {
        let held = self.leases.get(lease.generation);
        held.filter(|held| held.id == lease.id && self.topics.namespace_of(held.lane) == Some(&lease.namespace))
    }

    /// Returns whether a result does not count, because another executor has the work or may have had it.
    #[inline]
    fn is_superseded(&self, lease: &ExecutorLeaseRef, result: &WorkResult, newest: Option<&Lease>) -> bool {
        match result {
            WorkResult::Success { .. } => false,
            // A leader between the lease's term and this one may have dispatched the work to another executor, which
            // may have done it. So it is dispatched again, and that handler checks.
            WorkResult::EndedWithoutEffect { .. } => {
                newest.is_none_or(|held| held.token != lease.token) || lease.token.term + 1 < self.term.term
            }
            _ => newest.is_some_and(|held| lease.token < held.token),
        }
    }

    #[inline]
    fn may_join_run(&self, held: &Lease, result: &WorkResult) -> bool {
        let WorkResult::Success { business_command, output, is_command_mergeable } = result else { return false };
        let is_mergeable = *is_command_mergeable
            && business_command.len() <= MERGED_COMMAND_BYTES_MAX
            && ApplyRule::RunsCarryBusinessCommands.applies_at(self.feature_level);
        let is_first_attempt = held.attempt == 1 && !held.lane.class().is_retry();
        let is_from_this_term = held.token.term == self.term.term && held.token.epoch == self.term.epoch;
        (business_command.is_empty() || is_mergeable) && output.is_empty() && is_first_attempt && is_from_this_term
    }

    #[inline]
    fn queue_for_run(&mut self, lane: LaneId, success: PendingSuccess) {
        self.proposals.count_undecided_outcome();
        self.lanes_with_successes.insert(lane);
        if let Some(lane) = self.topics.lane_mut(lane) {
            lane.successes_awaiting_run.push(success);
        }
    }

    /// Processes the result of a proposal. Call it after passing the effects of its entry. Unknown tickets are ignored.
    pub fn handle_proposal_result(&mut self, now: Now, ticket: ProposalTicket, decision: ProposalResult) {
        let Some(proposal) = self.proposals.remove(ticket) else {
            return;
        };
        let (index, time, reply) = match decision {
            ProposalResult::Applied { index, time, reply } => (index, time, reply),
            ProposalResult::ProposeAgain => return self.retry_later(now, proposal),
        };
        match proposal {
            Proposal::Run { lane, successes } => self.finish_run(now, lane, successes, index, time, &reply),
            Proposal::SingleCommand {
                command,
                lease_generation_and_token: held,
                lane_and_lateness: attempt_info,
                reply_to: to,
            } => {
                self.proposals.count_decided_outcomes(1);
                self.count_outcome_in_topic_activity(now, attempt_info.map(|info| info.lane.topic()), &command, &reply);
                if let (Some(attempt_info), Reply::OutcomeDecided(receipt)) = (attempt_info, &reply) {
                    self.lateness.record_outcome(&self.topics, attempt_info, &command, receipt);
                }
                self.end_or_resume_lease(now, held, &command, &reply);
                if let Some((to, sequence)) = to {
                    let (verdict, receipt) = verdict_of_reply(reply);
                    self.sessions.queue_verdict(to, sequence, verdict, receipt);
                }
            }
            Proposal::ReleasedMarkMove { lane, count, .. } => {
                if let Some(topic) = self.topics.get_mut(&lane.topic()) {
                    topic.finish_released_mark_move(lane, count, &reply);
                }
            }
            Proposal::ShareChange { topic } => {
                if let Some(topic) = self.topics.get_mut(&topic) {
                    topic.finish_share_change(now.uptime);
                }
            }
            Proposal::EndedRowsRemoval { lane, removal } => {
                self.floors.finish_removal(lane, removal, &reply, self.config.rows_per_removal, &mut self.topics);
            }
        }
    }

    /// Ends or resumes the lease of a command that the log has decided.
    fn end_or_resume_lease(
        &mut self,
        now: Now,
        held: Option<(Generation, FencingToken)>,
        command: &CommandKind,
        reply: &Reply,
    ) {
        // `OutcomeDecided` answers Complete, Retry, Fail and Abort. `Ended` answers the commands that cancel, drop or
        // skip.
        let has_ended = matches!(reply, Reply::OutcomeDecided(_) | Reply::Ended(_));
        // If the business command of a success was rejected, nothing changed, and the executor decides what to
        // do next.
        let is_rejected = matches!(reply, Reply::Refused(refusal) if *refusal != Refusal::NotFound);
        // A withdrawal completes work that no executor has received. If it is rejected, no executor can continue, so
        // the work goes back into the lane.
        let keeps_working =
            is_rejected && matches!(*command, CommandKind::Complete(_)) && !Withdrawal::is_withdrawal_command(command);
        // A command whose result was lost is proposed again. By then the row may be held for its next attempt,
        // so compare the tokens.
        let awaits_this_decision = |held: &Lease, token| !held.is_awaiting_outcome() && held.token == token;
        if let Some((generation, token)) = held
            && self.leases.get(generation).is_some_and(|held| awaits_this_decision(held, token))
        {
            if keeps_working {
                self.resume_lease(now, generation);
            } else if has_ended {
                self.remove_lease(now, generation);
            } else {
                self.take_back_for_redelivery(now, generation, DeliverySideEffect::PossibleEffect);
            }
        }
    }

    fn finish_run(
        &mut self,
        now: Now,
        lane_id: LaneId,
        successes: Vec<PendingSuccess>,
        index: u64,
        time: Timestamp,
        reply: &Reply,
    ) {
        self.proposals.count_decided_outcomes(successes.len());
        self.floors.record_ended_rows(lane_id);
        let Reply::RunDecided { rejected } = reply else {
            return self.propose_individually(lane_id, successes);
        };
        if let Some(topic) = self.topics.get_mut(&lane_id.topic()) {
            topic.activity_minute_mut(now.time).completed += successes.len().saturating_sub(rejected.len()) as u64;
            let info = topic.info.clone();
            if let Some(lane) = topic.lane_mut(lane_id) {
                lane.runs_in_flight -= 1;
                for PendingSuccess {
                    success: Success { position, .. },
                    id: trigger_id,
                    was_counted_as_late: is_late,
                    ..
                } in &successes
                {
                    // Positions listed in the entry's effects were already removed and counted.
                    if self.leases.remove_at(lane_id, *position).is_some() {
                        lane.leased_positions.remove(position);
                        lane.record_ended_row(*position);
                    }
                    if !is_late
                        && self.lateness.is_late(time.saturating_since(position.due))
                        && rejected.binary_search(position).is_err()
                    {
                        // It was dispatched on time. "slow" describes what happened at the executor.
                        self.lateness.record_late_completion(&info, trigger_id.clone(), position.due, time, "slow");
                    }
                }
            }
        }
        let epoch = self.term.epoch;
        let term = self.term.term;
        for PendingSuccess { success, firing_entry: fired, reply_to: to, sequence, .. } in successes {
            let Success { position, executor, token_counter: counter, delivered_at } = success;
            if rejected.binary_search(&position).is_ok() {
                self.sessions.queue_verdict(to, sequence, OutcomeVerdict::AlreadyDecided, None);
                continue;
            }
            let receipt = Receipt {
                log_index: index,
                generation: position.generation,
                due: position.due,
                fired: Some(fired),
                outcome: reply::TriggerStatus::Completed,
                decided_at: time,
                executor: executor.to_string(),
                attempt: 1,
                fencing_token: Some(FencingToken { epoch, term, counter }),
                delivered_at,
            };
            self.sessions.queue_verdict(to, sequence, OutcomeVerdict::Accepted, Some(receipt));
        }
    }

    /// Handles a run that was rejected as a whole, as happens if one of its business commands is. Each success gets a
    /// command and a verdict of its own.
    fn propose_individually(&mut self, lane_id: LaneId, successes: Vec<PendingSuccess>) {
        if let Some(lane) = self.topics.lane_mut(lane_id) {
            lane.runs_in_flight -= 1;
        }
        let namespace = self.topics.namespace_of(lane_id).map(ToString::to_string).unwrap_or_default();
        for PendingSuccess { success, business_command, id, reply_to, sequence, .. } in successes {
            let token = FencingToken { epoch: self.term.epoch, term: self.term.term, counter: success.token_counter };
            let delivery = DeliveryRef {
                namespace: namespace.clone(),
                id: id.to_string(),
                generation: success.position.generation.number(),
                fencing_token: Some(token),
                attempt: 1,
                executor: success.executor.to_string(),
                delivered_ms: success.delivered_at.map(Timestamp::as_millis),
            };
            let command = Complete { delivery: Some(delivery), business_command, output: Bytes::new() };
            let lease = self.leases.get_by_position(lane_id, success.position);
            self.proposals.propose_single_command(CommandKind::Complete(command), lease, Some((reply_to, sequence)));
        }
    }

    /// Keeps a proposal that failed, to try it again after a delay.
    fn retry_later(&mut self, now: Now, proposal: Proposal) {
        let after = now.uptime.after(self.config.proposal_retry_delay);
        match proposal {
            Proposal::Run { lane: id, successes } => {
                self.lanes_with_successes.insert(id);
                if let Some(lane) = self.topics.lane_mut(id) {
                    lane.runs_in_flight -= 1;
                    lane.retry_run_proposal_at = after;
                    lane.successes_awaiting_run.extend(successes);
                }
            }
            Proposal::EndedRowsRemoval { lane, .. } => {
                if let Some(lane) = self.topics.lane_mut(lane) {
                    lane.is_row_removal_in_flight = false;
                }
            }
            // The move of a rate-limited lane's released mark may have been applied anyway. Repeat the same one, so
            // that its rate tokens are taken only once.
            proposal @ (Proposal::SingleCommand { .. }
            | Proposal::ReleasedMarkMove { .. }
            | Proposal::ShareChange { .. }) => {
                self.proposals.schedule_retry_at(after, proposal);
            }
        }
    }

    /// Proposes a run for each lane that has no run in flight, or has enough successes for another.
    pub(super) fn propose_runs(&mut self, now: Uptime) {
        let max = self.config.run_rows_max.max(1);
        let fill_until = self.runs_fill_until();
        for id in std::mem::take(&mut self.lanes_with_successes) {
            while let Some(lane) = self.topics.lane_mut(id) {
                let count = count_fitting(&lane.successes_awaiting_run, max);
                let is_full = count == max || count < lane.successes_awaiting_run.len();
                let may_propose = is_full || (lane.runs_in_flight == 0 && now >= next_partial_run_at(lane, fill_until));
                if lane.successes_awaiting_run.is_empty() {
                    break;
                }
                if !may_propose || now < lane.retry_run_proposal_at {
                    self.lanes_with_successes.insert(id);
                    break;
                }
                let rest = lane.successes_awaiting_run.split_off(count);
                let mut successes = std::mem::replace(&mut lane.successes_awaiting_run, rest);
                lane.runs_in_flight += 1;
                successes.sort_unstable_by_key(|pending| pending.success.position);
                let sorted = successes.iter().map(|pending| &pending.success);
                let mut run = run_codec::encode(id, self.term.epoch, self.term.term, sorted);
                if ApplyRule::RunsCarryIds.applies_at(self.feature_level) {
                    run.ids = run_codec::encode_ids(successes.iter().map(|pending| &*pending.id));
                }
                if successes.iter().any(|pending| !pending.business_command.is_empty()) {
                    run.business_commands = successes.iter().map(|pending| pending.business_command.clone()).collect();
                    if now >= self.business_runs_fill_until {
                        self.business_runs_fill_until = now.after(self.config.business_run_interval);
                    }
                }
                self.proposals.propose(CommandKind::CompleteRun(run), Proposal::Run { lane: id, successes });
            }
        }
    }

    /// Returns the time until which runs may wait for further successes, if any are expected.
    fn runs_fill_until(&self) -> Uptime {
        let expects_outcomes = self.leases.len() > self.proposals.undecided_outcome_count();
        if expects_outcomes { self.business_runs_fill_until } else { Uptime::default() }
    }

    /// Returns when to propose the next waiting run, or to repeat a failed proposal.
    pub(super) fn next_proposal_time(&self) -> Option<Uptime> {
        let runs = self.lanes_with_successes.iter().filter_map(|&id| self.topics.lane(id));
        let fill_until = self.runs_fill_until();
        let runs = runs.filter(|lane| lane.runs_in_flight == 0).map(|lane| next_partial_run_at(lane, fill_until));
        runs.chain(self.proposals.next_retry_at()).min()
    }
}

/// Returns the earliest time for a run that is not full.
fn next_partial_run_at(lane: &LaneState, fill_until: Uptime) -> Uptime {
    let may_wait = lane.successes_awaiting_run.iter().all(PendingSuccess::may_wait_for_fuller_run);
    if may_wait { fill_until.max(lane.retry_run_proposal_at) } else { lane.retry_run_proposal_at }
}

/// Returns how many of the first successes fit into one run.
fn count_fitting(successes: &[PendingSuccess], rows_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |pending: &&PendingSuccess| {
        bytes += pending.id.len() + pending.success.executor.len() + SUCCESS_BYTES;
        if !pending.business_command.is_empty() {
            bytes += MERGED_COMMAND_BYTES_MAX;
        }
        bytes <= RUN_BYTES_MAX
    };
    successes.iter().take(rows_max).take_while(fits).count()
}

#[inline]
fn pending_success(
    held: &Lease,
    business_command: Bytes,
    executor: &Arc<str>,
    reply_to: OutcomeReporterId,
    sequence: u64,
) -> PendingSuccess {
    let Lease { position, firing_entry, was_counted_as_late, delivered_at, .. } = *held;
    let success = Success { position, executor: executor.clone(), token_counter: held.token.counter, delivered_at };
    PendingSuccess {
        success,
        business_command,
        firing_entry,
        id: held.id.clone(),
        was_counted_as_late,
        reply_to,
        sequence,
    }
}

#[inline]
fn delivery_ref(
    lease: &ExecutorLeaseRef,
    attempt: u32,
    executor: &str,
    delivered_at: Option<Timestamp>,
) -> DeliveryRef {
    DeliveryRef {
        namespace: lease.namespace.to_string(),
        id: lease.id.to_string(),
        generation: lease.generation.number(),
        fencing_token: Some(lease.token),
        attempt,
        executor: executor.to_owned(),
        delivered_ms: delivered_at.map(Timestamp::as_millis),
    }
}

#[inline]
fn command_for(result: WorkResult, delivery: Option<DeliveryRef>, is_from_lease_holder: bool) -> CommandKind {
    // Only the executor with the current lease can know that no other executor has done the work.
    let verified_hints = |hints: RetryHints| RetryHints { no_effect: hints.no_effect && is_from_lease_holder, ..hints };
    match result {
        WorkResult::Success { business_command: business, output, .. } => {
            CommandKind::Complete(Complete { delivery, business_command: business, output })
        }
        WorkResult::EndedWithoutEffect { business_command: business } => {
            CommandKind::Complete(Complete { delivery, business_command: business, output: Bytes::new() })
        }
        WorkResult::Retry { error, after, hints } => {
            retry_command(delivery, error, after, false, verified_hints(hints))
        }
        WorkResult::Snooze { reason, after, hints } => {
            retry_command(delivery, reason, after, true, verified_hints(hints))
        }
        WorkResult::Release { .. } => unreachable!("a release needs no command"),
        WorkResult::Fail { error } => CommandKind::Fail(Fail { delivery, error: truncate_error(error) }),
    }
}

fn retry_command(
    delivery: Option<DeliveryRef>,
    error: String,
    after: Delay,
    snooze: bool,
    hints: RetryHints,
) -> CommandKind {
    let error = truncate_error(error);
    let retry_after_ms = after.as_millis();
    let RetryHints { only_lengthens_backoff: at_least, needs_no_delay: at_once, no_effect } = hints;
    CommandKind::Retry(Retry {
        delivery,
        error,
        retry_after_ms,
        lease_expired: false,
        snooze,
        retry_after_is_minimum: at_least,
        no_effect,
        retry_immediately: at_once,
    })
}

fn verdict_of_reply(reply: Reply) -> (OutcomeVerdict, Option<Receipt>) {
    match reply {
        Reply::OutcomeDecided(receipt) => (OutcomeVerdict::Accepted, Some(receipt)),
        Reply::AlreadyDecided(receipt) => (OutcomeVerdict::AlreadyDecided, Some(receipt)),
        // The commands that replace or postpone a waiting trigger.
        Reply::Business(_) | Reply::Done => (OutcomeVerdict::Accepted, None),
        Reply::Superseded => (OutcomeVerdict::Superseded, None),
        Reply::Refused(Refusal::NotFound) => (OutcomeVerdict::NotFound, None),
        Reply::Refused(refusal) => (OutcomeVerdict::Refused(refusal), None),
        // These reply to other commands. A success with a business command is answered with `OutcomeDecided`.
        Reply::Scheduled { .. }
        | Reply::KeptOrReplaced { .. }
        | Reply::Transacted { .. }
        | Reply::Moved(_)
        | Reply::Ended(_)
        | Reply::RunDecided { .. }
        | Reply::ChildrenClosed(_) => {
            let expected = "an answer to an outcome";
            (OutcomeVerdict::Refused(Refusal::Invalid { field: "reply", expected }), None)
        }
    }
}

fn truncate_error(mut error: String) -> String {
    if let Some((end, _)) = error.char_indices().nth(ERROR_CHARS_MAX) {
        error.truncate(end);
    }
    error
}
