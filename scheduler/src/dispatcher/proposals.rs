//! The commands that the dispatcher has proposed and the log has not decided.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::Topics;
use super::floors::RowRemoval;
use super::late::AttemptLaneAndLateness;
use super::leases::Lease;
use super::types::{Action, ExecutorLeaseRef, OutcomeReporterId, ProposalTicket, SessionId};
use crate::command::run_codec::Success;
use crate::command::{CommandKind, FencingToken, Release};
use crate::lane::{Generation, LaneId, Position, TopicId};
use crate::reply::FiringEntry;
use crate::time::Uptime;

/// A success that waits to be merged into a run.
#[derive(Debug)]
pub(super) struct PendingSuccess {
    pub success: Success,
    /// Empty if the success has none.
    pub business_command: Bytes,
    pub firing_entry: FiringEntry,
    /// The trigger's id. It is kept here because the lease is gone when the run is decided.
    pub id: Arc<str>,
    /// Whether it was already counted as late at dispatch.
    pub was_counted_as_late: bool,
    pub reply_to: OutcomeReporterId,
    /// The number that the executor gave the outcome. The result echoes it.
    pub sequence: u64,
}

impl PendingSuccess {
    /// Returns whether it may wait for further successes. A worker without a stream may take no work until the response.
    pub fn may_wait_for_fuller_run(&self) -> bool {
        !self.business_command.is_empty() && matches!(self.reply_to, OutcomeReporterId::Session(_))
    }
}

/// A command that the dispatcher has proposed, with the data that it needs once the log has decided.
#[derive(Debug)]
pub(super) enum Proposal {
    /// Merged successes of a lane, in order.
    Run { lane: LaneId, successes: Vec<PendingSuccess> },
    /// One outcome or abort. `reply_to` is the caller that waits for the decision, with the outcome's sequence number.
    SingleCommand {
        command: Box<CommandKind>,
        lease_generation_and_token: Option<(Generation, FencingToken)>,
        lane_and_lateness: Option<AttemptLaneAndLateness>,
        reply_to: Option<(OutcomeReporterId, u64)>,
    },
    /// A move of a rate-limited lane's released mark to `to`, which lets `count` rows fire.
    ReleasedMarkMove { lane: LaneId, to: Position, count: u64 },
    /// A change of this partition's share of a topic's limits.
    ShareChange { topic: TopicId },
    /// A removal of ended rows.
    EndedRowsRemoval { lane: LaneId, removal: RowRemoval },
}

#[derive(Debug, Default)]
pub(super) struct Proposals {
    in_flight: BTreeMap<ProposalTicket, Proposal>,
    last_ticket: u64,
    /// Proposals, and revocations of leases, for the dispatcher's next poll to return, in order.
    actions: Vec<Action>,
    /// Proposals that failed, each with the time to try again.
    failed: VecDeque<(Uptime, Proposal)>,
    undecided_outcome_count: usize,
    /// Triggers with an undecided outcome and no lease, each with its topic once its row has left its lane.
    unleased_outcomes: BTreeMap<Generation, Option<TopicId>>,
}

impl Proposals {
    pub fn propose(&mut self, command: CommandKind, proposal: Proposal) {
        self.last_ticket += 1;
        let ticket = ProposalTicket(self.last_ticket);
        self.in_flight.insert(ticket, proposal);
        self.actions.push(Action::Propose { ticket, command });
    }

    /// Proposes one command that is not merged into a run, such as a failure or an abort. It counts as an outcome.
    /// `reply_to` is the caller that waits for the decision, with the outcome's sequence number.
    pub fn propose_single_command(
        &mut self,
        command: CommandKind,
        lease: Option<&Lease>,
        reply_to: Option<(OutcomeReporterId, u64)>,
    ) {
        self.count_undecided_outcome();
        let lane_and_lateness = lease.map(AttemptLaneAndLateness::of);
        let generation_and_token = lease.map(|lease| (lease.position.generation, lease.token));
        if lease.is_none()
            && let Some(delivery) = command.delivery()
        {
            // Outcomes are counted by topic. Without a lease, the topic is known only when the row leaves its lane.
            self.unleased_outcomes.entry(Generation::from_number(delivery.generation)).or_default();
        }
        self.propose(
            command.clone(),
            Proposal::SingleCommand {
                command: Box::new(command),
                lease_generation_and_token: generation_and_token,
                lane_and_lateness,
                reply_to,
            },
        );
    }

    pub fn record_topic_of_unleased_outcome(&mut self, lane: LaneId, generation: Generation) {
        if let Some(topic) = self.unleased_outcomes.get_mut(&generation) {
            *topic = Some(lane.topic());
        }
    }

    /// Forgets an outcome that was proposed without a lease, and returns its topic if that is known.
    pub fn take_topic_of_unleased_outcome(&mut self, generation: Generation) -> Option<TopicId> {
        self.unleased_outcomes.remove(&generation)?
    }

    /// Proposes to let a lane fire up to a position. The command is idempotent.
    pub fn propose_released_mark_move(&mut self, lane: LaneId, to: Position, count: u64) {
        let command = Release { lane: lane.number(), due: to.due.as_millis(), generation: to.generation.number() };
        self.propose(CommandKind::Release(command), Proposal::ReleasedMarkMove { lane, to, count });
    }

    pub fn queue_revocation(&mut self, session: SessionId, lease: ExecutorLeaseRef) {
        self.actions.push(Action::Revoke { session, lease });
    }

    pub fn drain_actions_into(&mut self, actions: &mut Vec<Action>) {
        actions.append(&mut self.actions);
    }

    pub fn remove(&mut self, ticket: ProposalTicket) -> Option<Proposal> {
        self.in_flight.remove(&ticket)
    }

    /// Keeps a failed proposal until `at`, which must not be earlier than in the previous call.
    pub fn schedule_retry_at(&mut self, at: Uptime, proposal: Proposal) {
        self.failed.push_back((at, proposal));
    }

    pub fn next_retry_at(&self) -> Option<Uptime> {
        Some(self.failed.front()?.0)
    }

    pub fn retry_due_proposals(&mut self, now: Uptime, topics: &Topics) {
        while let Some(proposal) = self.pop_due_retry(now) {
            match proposal {
                Proposal::ReleasedMarkMove { lane, to, count } => self.propose_released_mark_move(lane, to, count),
                Proposal::ShareChange { topic } => {
                    if let Some(topic) = topics.get(&topic) {
                        topic.propose_share(self);
                    }
                }
                Proposal::SingleCommand { ref command, .. } => {
                    let command = (**command).clone();
                    self.propose(command, proposal);
                }
                // These are rebuilt, not retried.
                Proposal::Run { .. } | Proposal::EndedRowsRemoval { .. } => {}
            }
        }
    }

    fn pop_due_retry(&mut self, now: Uptime) -> Option<Proposal> {
        self.next_retry_at().filter(|&at| at <= now)?;
        Some(self.failed.pop_front()?.1)
    }

    /// Returns the number of outcomes that the log has not decided, including successes that wait for a run.
    pub fn undecided_outcome_count(&self) -> usize {
        self.undecided_outcome_count
    }

    pub fn count_undecided_outcome(&mut self) {
        self.undecided_outcome_count += 1;
    }

    pub fn count_decided_outcomes(&mut self, count: usize) {
        self.undecided_outcome_count -= count;
    }

    #[cfg(any(test, feature = "invariant-checks"))]
    pub fn iter(&self) -> impl Iterator<Item = &Proposal> {
        self.in_flight.values().chain(self.failed.iter().map(|(_, proposal)| proposal))
    }
}
