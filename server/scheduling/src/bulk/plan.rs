//! A validated bulk change: the triggers that it selects, and the command for each.

use node::error::Error;
use node::partition::Replica;
use node::validate::{RESERVED, Violations};
use node::wire::{Range, delay_of};
use prost::Message;
use proto::v1;
use scheduler::command::{self, Abort, Cancel, Kind, Requeue, Reschedule, Skip, When};
use scheduler::lane::Class;
use scheduler::machine::HORIZON;
use scheduler::read::{ListQuery, TriggerView};
use scheduler::reply::Outcome;
use sha2::{Digest, Sha256};

use super::token::Mark;
use crate::convert;
use crate::triggers::list::query_of;

/// The number of triggers in a page, which is also the number of commands in flight.
const PAGE: usize = 500;
/// The prefix of the timers that clean up after debounced calls. A preview would count each such call twice.
const DEBOUNCE_TIMER: &str = "bosingak.debounce-timer.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Cancel,
    Abort,
    /// Moves the due time by this many milliseconds.
    Shift(i64),
    Skip,
    Requeue,
    Drop,
}

/// The effect of a change on a trigger that matches its filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Change,
    /// It belongs to a gift, an order or another record, is debounced, or is the timer of a series. A skip also
    /// keeps blocked triggers.
    Keep,
    /// It fired after the preview.
    Fired,
    /// It will still run, because the action does not apply to its state. An abort would stop it.
    Pending,
    Ignore,
}

pub(super) struct Plan {
    pub action: Action,
    pub query: ListQuery,
    pub digest: u64,
}

impl Plan {
    pub fn of(namespace: &str, change: Option<&v1::BulkChange>) -> Result<Plan, Error> {
        let change = change.cloned().unwrap_or_default();
        let hash =
            Sha256::new().chain_update(namespace).chain_update([0]).chain_update(change.encode_to_vec()).finalize();
        let digest = hash[..8].iter().fold(0, |digest, byte| digest << 8 | u64::from(*byte));
        Violations::check(|v| v.not_reserved_namespace("namespace", namespace))?;
        let mut v = Violations::under("change.");
        let is_shift = change.action() == v1::BulkAction::Shift;
        v.require(is_shift || change.by.is_none(), "by", || "expected only with the action SHIFT".into());
        let action = match change.action() {
            v1::BulkAction::Cancel => Action::Cancel,
            v1::BulkAction::Abort => Action::Abort,
            v1::BulkAction::Skip => Action::Skip,
            v1::BulkAction::Requeue => Action::Requeue,
            v1::BulkAction::Drop => Action::Drop,
            v1::BulkAction::Shift => {
                let by = delay_of(&mut v, "by", &change.by.unwrap_or_default(), Range(1, HORIZON.as_millis()));
                Action::Shift(by.as_millis() as i64 * if change.earlier { -1 } else { 1 })
            }
            v1::BulkAction::Unspecified => {
                return Err(Error::invalid("change.action", "expected CANCEL, ABORT, SHIFT, SKIP, REQUEUE or DROP"));
            }
        };
        let mut filter = change.filter.unwrap_or_default();
        // Release 0.3.0 ignores these conditions but rejects states, so clients send a state with each.
        let is_for_dead_letters = filter.dead_letters.is_some();
        if filter.blocked && filter.states().eq([v1::TriggerState::Scheduled])
            || is_for_dead_letters && filter.states().eq([v1::TriggerState::DeadLettered])
        {
            filter.states.clear();
        }
        v.require(
            !is_for_dead_letters || matches!(action, Action::Requeue | Action::Drop),
            "filter.dead_letters",
            || "expected only with the actions REQUEUE and DROP".into(),
        );
        v.require(filter != v1::TriggerFilter::default(), "filter", || {
            "expected a topic, a label, a due range, blocked or dead_letters".into()
        });
        v.require(filter.states.is_empty(), "filter.states", || {
            "expected none: the action determines the states".into()
        });
        v.not_reserved("filter.topic", &filter.topic);
        let mut query = ListQuery { limit: PAGE, ..query_of(&mut v, namespace.to_owned(), filter) };
        if matches!(action, Action::Requeue | Action::Drop) {
            query.states = vec![Outcome::DeadLettered];
        }
        let is_empty = query.due_from.zip(query.due_to).is_some_and(|(from, to)| to <= from);
        v.require(!is_empty, "filter.due_to", || "expected a time after due_from".into());
        v.finish(Plan { action, query, digest })
    }

    /// Returns whether the change ends triggers that others may wait for.
    pub fn stops(&self) -> bool {
        matches!(self.action, Action::Cancel | Action::Abort)
    }

    pub fn shifts_earlier(&self) -> bool {
        matches!(self.action, Action::Shift(..0))
    }

    /// Returns the states that a preview lists.
    pub fn previewed_states(&self) -> Vec<Outcome> {
        match self.action {
            Action::Cancel | Action::Abort | Action::Shift(_) | Action::Skip => {
                vec![Outcome::Scheduled, Outcome::Fired]
            }
            Action::Requeue | Action::Drop => vec![Outcome::DeadLettered],
        }
    }

    /// Returns whether a trigger of the namespace matches the filter.
    pub fn matches(&self, view: &TriggerView) -> bool {
        self.query.topic.as_ref().is_none_or(|topic| *topic == view.topic) && self.query.matches(view)
    }

    pub fn judge(&self, view: &TriggerView, mark: &Mark) -> Verdict {
        let is_open = matches!(view.state, Outcome::Scheduled | Outcome::Fired | Outcome::Retrying);
        let is_owned = view.id.starts_with(RESERVED) && !view.id.starts_with(domain::series::WORK_PREFIX);
        match self.action {
            _ if view.generation.index() > mark.index => Verdict::Ignore,
            Action::Requeue | Action::Drop => self.judge_dead_letter(view, mark),
            // The server's own topics cannot be paused.
            Action::Skip if is_open && view.due.as_millis() <= mark.time && !view.topic.starts_with(RESERVED) => {
                if view.lane.class() == Class::Blocked { Verdict::Keep } else { Verdict::Change }
            }
            Action::Skip if is_open && !is_owned => Verdict::Pending,
            Action::Skip => Verdict::Ignore,
            _ if view.id.starts_with(DEBOUNCE_TIMER) => Verdict::Ignore,
            _ if is_open && is_owned => Verdict::Keep,
            Action::Abort if is_open => Verdict::Change,
            Action::Abort => Verdict::Ignore,
            _ if view.state == Outcome::Scheduled => Verdict::Change,
            _ if !is_owned && view.receipt.fired.is_some_and(|fired| fired.index > mark.index) => Verdict::Fired,
            _ if is_open => Verdict::Pending,
            _ => Verdict::Ignore,
        }
    }

    fn judge_dead_letter(&self, view: &TriggerView, mark: &Mark) -> Verdict {
        // A dropped dead letter keeps its state, but leaves the lane. Dead-lettering does not change the generation.
        if view.lane.class() != Class::Dead || view.receipt.log_index > mark.index {
            return Verdict::Ignore;
        }
        // Reuse the validation of the single calls, which decides which internal triggers a caller may change.
        let id = view.id.clone();
        let is_allowed = if self.action == Action::Requeue {
            convert::requeue(v1::RequeueDeadLetterRequest { id, ..Default::default() }).is_ok()
        } else {
            convert::drop_letter(v1::DropDeadLetterRequest { id, ..Default::default() }).is_ok()
        };
        if is_allowed { Verdict::Change } else { Verdict::Keep }
    }

    /// Rejects a skip if the trigger's topic is not paused.
    pub fn check_paused(&self, partition: &Replica, view: &TriggerView) -> Result<(), Error> {
        let is_paused =
            || partition.feed().topics().get(view.topic_id.0 as usize).is_some_and(|topic| topic.is_paused());
        if self.action == Action::Skip && !is_paused() {
            Err(Error::NotPaused { topic: view.topic.clone() })
        } else {
            Ok(())
        }
    }

    pub fn command(&self, view: TriggerView) -> Kind {
        let (namespace, id, expected_generation) = (view.namespace, view.id, view.generation.number());
        match self.action {
            Action::Cancel => Kind::Cancel(Cancel { namespace, id, expected_generation, ..Cancel::default() }),
            Action::Abort => Kind::Abort(Abort { namespace, id, expected_generation, ..Abort::default() }),
            Action::Shift(by) => {
                let links = view.content.as_ref().and_then(|content| content.links.as_ref());
                let is_shift = links.is_some_and(|links| links.concurrency.is_some());
                let own_due = view.due.as_millis().saturating_sub(view.content.map_or(0, |it| it.blocked_ms));
                let when = Some(When::At(own_due.saturating_add_signed(by)));
                Kind::Reschedule(Reschedule {
                    namespace,
                    id,
                    expected_generation,
                    when,
                    is_shift,
                    ..Default::default()
                })
            }
            Action::Skip => Kind::Skip(Skip { namespace, id, generation: expected_generation }),
            Action::Requeue => Kind::Requeue(Requeue { namespace, id, expected_generation, ..Requeue::default() }),
            Action::Drop => Kind::Drop(command::Drop { namespace, id, expected_generation, ..Default::default() }),
        }
    }
}
