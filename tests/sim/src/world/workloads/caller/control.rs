//! Calls that control fired work: abort and retry-now.

use checkers::history::{Answer, Key, Outcome, Report, Request};
use scheduler::command::{Abort, CommandKind, RetryNow};
use scheduler::upgrade::LEVEL_0_3;

use super::NAMESPACE;
use crate::world::{Rpc, World};

/// The recent events among which a target is chosen.
const RECENT: usize = 40;

impl World {
    /// Returns such a call now and then, once the cluster has feature level 3.
    pub(super) fn invent_control(&mut self, number: usize) -> Option<(Rpc, Option<(Key, Request)>)> {
        let is_available = self.nodes.iter().any(|node| node.machine.feature_level() >= LEVEL_0_3);
        if !is_available || !self.callers[number].rng.chance(self.swarm.control_ppm) {
            return None;
        }
        let choice = self.callers[number].rng.below(5);
        let key = match choice {
            0 | 1 => self.waiting_for_executor(),
            2 => self.history.deliveries.last().map(|delivery| &delivery.trigger),
            _ => self.last_postponed(),
        }?
        .clone();
        // The history has no calls about the other triggers, such as those of gifts.
        let &(_, known) = self.callers.iter().flat_map(|caller| &caller.ids).find(|(id, _)| *id == key.id)?;
        let true_ms = self.true_ms();
        let caller = &mut self.callers[number];
        let expected_generation = if caller.rng.chance(250_000) { known } else { 0 };
        let (namespace, id, request) = (NAMESPACE.to_owned(), key.id.clone(), caller.request_id(true_ms));
        let (kind, recorded) = if choice > 2 && caller.rng.chance(700_000) {
            let command = RetryNow { namespace, id, expected_generation, request_id: request };
            (CommandKind::RetryNow(command), Request::RetryNow { expected_generation })
        } else {
            let command = Abort { namespace, id, expected_generation, request_id: request, undelivered_generation: 0 };
            (CommandKind::Abort(command), Request::Abort { expected_generation })
        };
        Some((Rpc::Decide(kind), Some((key, recorded))))
    }

    /// Returns a trigger that is due, or almost, and was not delivered lately.
    fn waiting_for_executor(&self) -> Option<&Key> {
        let now_ms = self.true_ms() as i64;
        let is_delivered =
            |key: &Key| self.history.deliveries.iter().rev().take(RECENT).any(|sent| sent.trigger == *key);
        self.history.operations.iter().rev().take(4 * RECENT).find_map(|operation| match operation.outcome {
            Outcome::Ok(Answer::Scheduled { due_ms, .. }) if (now_ms - 2_000..now_ms + 20).contains(&due_ms) => {
                Some(&operation.trigger).filter(|key| !is_delivered(key))
            }
            _ => None,
        })
    }

    fn last_postponed(&self) -> Option<&Key> {
        let mut recent = self.history.completions.iter().rev().take(RECENT);
        recent.find(|one| matches!(one.report, Report::Retry | Report::Snooze)).map(|one| &one.trigger)
    }
}
