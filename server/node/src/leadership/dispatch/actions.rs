//! Performs the dispatcher's actions: sends messages to executors, and proposes commands.

use leader::driver::DispatcherProposal;
use scheduler::command::{CommandKind, Retry};
use scheduler::dispatcher::{Action, Delivery, ExtendResult, OutcomeReporterId, ProposalResult, Withdrawal};
use scheduler::reply::{Refusal, Reply};
use scheduler::time::Timestamp;

use super::{DecidedProposal, DispatchLoop, PendingProposals, PolledWorkGuard, SessionMessage};
use crate::error::Error;

impl DispatchLoop {
    /// Performs one action. If a poll is being served, `polled_work` collects the deliveries of its session instead of
    /// sending them.
    pub(super) fn perform(
        &mut self,
        action: Action,
        pending_proposals: &mut PendingProposals,
        polled_work: Option<&mut PolledWorkGuard>,
    ) {
        match action {
            // None of the payloads could be decrypted.
            Action::Deliver { deliveries, .. } if deliveries.is_empty() => {}
            Action::Deliver { session, deliveries } => {
                let now = self.context.clock.now();
                if self.canary_session == Some(session) {
                    crate::metrics::record_canary_deliveries(now, &deliveries);
                } else {
                    crate::metrics::record_deliveries(now, &deliveries);
                    if deliveries.iter().any(may_others_await_outcome) {
                        // To save log entries, the commit of a success may be deferred until the next entry. That would
                        // delay the jobs that wait for this one.
                        self.context.proposer.rounds().suspend_deferrals(now);
                    }
                    self.lateness_histogram.add(now, &deliveries);
                    crate::metrics::record_lateness_target_results(
                        self.context.partition,
                        self.lateness_targets.count_met_and_missed(&deliveries, now),
                    );
                }
                if let Some(polled_work) = polled_work.filter(|work| work.session == session) {
                    return polled_work.deliveries.extend(deliveries);
                }
                self.pollers.forget_rows_delivered_on_stream(&deliveries);
                self.send_to_session(session, SessionMessage::Deliveries(deliveries));
            }
            // The proposer outlives this dispatcher, so a late command could enter the log in a later term of this
            // node.
            Action::Propose { command, .. } if is_unsafe_in_later_term(&command) && !self.still_leads_in_term() => {}
            Action::Propose { ticket, command } => {
                if let CommandKind::Retry(Retry { delivery: Some(report), .. }) = &command {
                    self.pollers.record_unsuccessful_job(&report.namespace, &report.executor);
                }
                let proposal = DispatcherProposal::new(ticket, &command);
                let owner = self.driver.owner_of(&command);
                let proposed =
                    if std::mem::take(&mut self.may_defer_commit) && matches!(command, CommandKind::CompleteRun(_)) {
                        self.context.proposer.propose_deferred(owner, &command)
                    } else {
                        self.context.proposer.propose_internal_as(owner, &command, 0)
                    };
                pending_proposals.push(Box::pin(async move {
                    DecidedProposal { proposal, decision: await_decision(proposed).await }
                }));
            }
            Action::SendVerdicts { to: OutcomeReporterId::Session(session), results } => {
                if self.canary_session == Some(session) {
                    crate::metrics::record_canary_completions(&results);
                } else {
                    crate::metrics::record_outcomes(&results);
                }
                self.send_to_session(session, SessionMessage::OutcomeResults(results));
            }
            Action::SendVerdicts { to: OutcomeReporterId::Call(call_id), results } => {
                self.add_call_results(call_id, results)
            }
            Action::Revoke { session, lease } => {
                self.send_to_session(
                    session,
                    SessionMessage::LeasesExtended(ExtendResult { extended: Vec::new(), lost: vec![lease] }),
                );
            }
            Action::SendIdleWanted { session, is_overdue } => {
                self.send_to_session(session, SessionMessage::IdleWanted { is_overdue })
            }
            Action::SendIdleDemand { session, demand } => match polled_work.filter(|work| work.session == session) {
                Some(polled_work) => polled_work.idle_demand = Some(demand),
                None => self.send_to_session(session, SessionMessage::IdleDemand(demand)),
            },
            // `owned` is the number of the topic's shards that the executor now owns.
            Action::SendShardAssignment { session, topic, owned_shards: owned, version } => {
                self.send_to_session(session, SessionMessage::ShardsAssigned { topic, owned, version });
            }
        }
    }
}

/// Returns whether other jobs may wait for the report on this delivery.
fn may_others_await_outcome(delivery: &Delivery) -> bool {
    let settings = &delivery.topic.settings;
    delivery.row.has_links
        || delivery.is_offer
        || settings.concurrency_total > 0
        || settings.concurrency_per_partition > 0
}

async fn await_decision(proposed: Result<crate::leadership::proposer::PendingReply, Error>) -> ProposalResult {
    let answer = match proposed {
        Ok(pending) => pending.wait().await,
        Err(error) => Err(error),
    };
    match answer {
        Ok(answer) => ProposalResult::Applied { index: answer.log_index, time: answer.time, reply: answer.reply },
        // The command will never fit in a log entry, so the executor that reported it gets a rejection.
        Err(Error::Invalid(_)) => {
            let refusal = Refusal::Invalid { field: "result", expected: "a result that fits in a log entry" };
            ProposalResult::Applied { index: 0, time: Timestamp::MIN, reply: Reply::Refused(refusal) }
        }
        // The retries end with the term, because the dispatcher stops then.
        Err(_) => ProposalResult::ProposeAgain,
    }
}

/// An abort, a skip, a postponement, a replacement (`Business`) or a withdrawal may rely on its trigger being
/// undelivered, but the next dispatcher may have delivered it. `SetShare` may give away a share that the next
/// dispatcher uses.
fn is_unsafe_in_later_term(command: &CommandKind) -> bool {
    match command {
        CommandKind::Abort(_)
        | CommandKind::SkipLate(_)
        | CommandKind::PostponeRetry(_)
        | CommandKind::Business(_)
        | CommandKind::SetShare(_) => true,
        _ => Withdrawal::is_withdrawal_command(command),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leadership::proposer::convert_propose_error;

    /// Fails if a command that is too large for an entry is retried: it would be retried forever.
    #[tokio::test]
    async fn an_oversized_command_is_rejected_once() {
        let refused = |error| await_decision(Err(convert_propose_error(0, error)));
        let too_large = refused(raft::ProposeError::TooLarge { bytes: 9, limit: 8 }).await;
        assert!(matches!(too_large, ProposalResult::Applied { reply: Reply::Refused(_), .. }), "{too_large:?}");
        assert_eq!(refused(raft::ProposeError::NoQuorum).await, ProposalResult::ProposeAgain);
    }
}
