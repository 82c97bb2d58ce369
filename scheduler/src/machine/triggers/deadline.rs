//! SkipLate: ends a trigger that is past its [deadline](crate::record::DeadlineTerms).
//!
//! A trigger that only waited too long *expires*: it is aborted, and raises no alert. If somebody must notice its end,
//! it becomes a dead letter instead.

use crate::command::{Abort, SkipLate};
use crate::keys;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, invalid};
use crate::record::EndedTriggerDetails;
use crate::reply::{Receipt, Refusal, Reply};
use crate::state::trigger_state::TriggerState;
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

use super::outcome::{AttemptFailure, FiredTrigger, load_fired, not_fired_error};
use super::target::require_generation;

/// What the leader knows about the deliveries of a trigger.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Execution {
    NeverDelivered,
    MayHaveRun,
}

impl ApplyContext<'_, '_> {
    pub(crate) fn skip_late(&mut self, command: SkipLate) -> Result<Reply, CommandError> {
        let lookup = self.partition.require_trigger(&command.namespace, &command.id)?;
        require_generation(&lookup.record, command.generation)?;
        match lookup.state {
            TriggerState::Fired(_) => {}
            TriggerState::Retrying if self.partition.has(ApplyRule::Deadlines) => {}
            TriggerState::Scheduled => return Err(not_fired_error()),
            TriggerState::Retrying => {
                return Err(Refusal::AlreadyFired(self.partition.receipt_of_current_state(&lookup)?).into());
            }
            _ => return Err(Refusal::AlreadyEnded(self.partition.receipt_of_current_state(&lookup)?).into()),
        }
        let fired = load_fired(self.partition, &lookup)?;
        if !self.is_past_deadline(&fired, self.partition.now)? {
            return Err(invalid("generation", "of a trigger that is later than its policy allows"));
        }
        let execution = if command.was_never_delivered { Execution::NeverDelivered } else { Execution::MayHaveRun };
        self.expire(&command.namespace, lookup, fired, execution).map(Reply::Ended)
    }

    /// Returns whether a delivery at this time would be too late.
    pub(super) fn is_past_deadline(&self, fired: &FiredTrigger, time: Timestamp) -> Result<bool, CommandError> {
        let mut terms = fired.trigger.deadline_terms(&fired.id, fired.first_attempt.due);
        if !self.partition.has(ApplyRule::Deadlines) {
            terms = terms.below_level_8(fired.first_attempt.due, Delay::from_millis(fired.trigger.blocked_ms));
        }
        let topic = self.partition.topic_of(fired.first_attempt.lane)?;
        Ok(terms.deadline(&topic.settings).is_some_and(|deadline| time > deadline))
    }

    /// Ends a trigger whose next delivery would be too late.
    pub(super) fn expire(
        &mut self,
        namespace: &str,
        lookup: IdRecordWithState,
        fired: FiredTrigger,
        execution: Execution,
    ) -> Result<Receipt, CommandError> {
        if must_become_dead_letter(&fired) || !self.partition.has(ApplyRule::Deadlines) {
            return self.move_to_dead_lane(
                namespace,
                lookup,
                fired,
                AttemptFailure::without_attempt(EndedTriggerDetails::TOO_LATE),
            );
        }
        self.partition.buffered_store.add_to_counter(&keys::expired_counter(fired.first_attempt.lane), 1);
        let generation = lookup.record.position.generation.number();
        let undelivered_generation = if execution == Execution::NeverDelivered { generation } else { 0 };
        let abort = Abort { namespace: namespace.to_owned(), id: fired.id, undelivered_generation, ..Abort::default() };
        match self.abort_with_cause(abort, EndedTriggerDetails::TOO_LATE)? {
            Reply::OutcomeDecided(receipt) => Ok(receipt),
            reply => Err(CommandError::Halt(format!("the abort of a fired trigger was answered with {reply:?}"))),
        }
    }
}

fn must_become_dead_letter(fired: &FiredTrigger) -> bool {
    let trigger = &fired.trigger;
    let was_requeued = trigger.idempotency_generation != 0;
    // The successors in a strict concurrency key must not pass it.
    let concurrency = trigger.links.as_ref().and_then(|links| links.concurrency.as_ref());
    let has_strict_key = concurrency.is_some_and(|rule| rule.strict);
    fired.failed_attempts > 0 || was_requeued || has_strict_key || trigger.is_dead_letter_when_late
}
