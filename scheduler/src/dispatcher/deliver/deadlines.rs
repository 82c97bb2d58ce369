//! Keeps rows from being delivered after their deadlines. The dispatcher notices a deadline when the row's turn comes.

use crate::command::{CommandKind, SkipLate};
use crate::dispatcher::leases::Lease;
use crate::dispatcher::types::FiredRow;
use crate::dispatcher::{Dispatcher, TopicState};
use crate::injected_bugs::{self, Bug};
use crate::time::Now;

impl Dispatcher {
    pub(super) fn is_past_deadline(&self, topic: &TopicState, row: &FiredRow, now: Now) -> bool {
        let Some(deadline) = row.deadline(&topic.info, self.feature_level) else { return false };
        let is_exempt = row.attempt > 1 && injected_bugs::is_enabled(Bug::RetriesIgnoreDeadline);
        now.time.max(self.watermark) > deadline && !is_exempt
    }

    /// Proposes to end a row that is too late. Until the log decides, the row has a lease without an executor, so that
    /// no further read queues it again.
    pub(super) fn skip_late_row(&mut self, topic: &mut TopicState, lane_index: usize, row: &FiredRow) {
        let generation = row.position.generation;
        let lane = &mut topic.lanes[lane_index];
        let command = SkipLate {
            namespace: topic.info.namespace.to_string(),
            id: row.id.to_string(),
            generation: generation.number(),
            was_never_delivered: lane.is_first_attempt_never_taken_back(row.position)
                && !self.term.was_deliverable_earlier(generation, row.firing_entry),
        };
        lane.suspects.remove(&row.position);
        lane.mark_leased(row.position);
        self.leases.insert(Lease::without_session(row.location(lane.id), row.id.clone(), "".into()));
        // Under a rate limit, the row took a token to fire. Last night's rows must not delay this morning's.
        topic.firing_bucket.add_tokens(1);
        // `None`: no caller waits for the result.
        self.proposals.propose_single_command(CommandKind::SkipLate(command), self.leases.get(generation), None);
    }
}
