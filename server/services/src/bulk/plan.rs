//! A validated bulk change: the triggers that it selects, and the command for each.
//!
//! A caller first gets a *preview* with a token, and then applies the change with that token. The token holds the log
//! position of each partition, so that triggers created after the preview are left alone.

use node::error::Error;
use node::extension::Extension;
use node::partition::Replica;
use node::validate::{INTERNAL_NAME_PREFIX, Violations, is_application_trigger};
use node::wire::{DurationBoundsMs, delay_from_proto};
use prost::Message;
use proto::v1;
use scheduler::command::{self, Abort, Cancel, CommandKind, Requeue, Reschedule, RetryNow, SkipToDeadLetters, When};
use scheduler::lane::Class;
use scheduler::machine::SCHEDULING_HORIZON;
use scheduler::read::{ListQuery, TriggerView};
use scheduler::reply::TriggerStatus;
use sha2::{Digest, Sha256};

use super::token::PreviewLogPosition;
use crate::convert;
use crate::triggers::list::filter_to_query;

/// The number of triggers in a page, which is also the number of commands in flight.
const PAGE_TRIGGERS: usize = 500;
/// The prefix of the timers that clean up after debounced calls. A preview would count each such call twice.
const DEBOUNCE_TIMER_PREFIX: &str = "bosingak.debounce-timer.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BulkAction {
    /// Cancels the triggers that have not fired.
    Cancel,
    /// Cancels triggers even if they have fired.
    Abort,
    /// Moves the due time by this many milliseconds.
    Shift(i64),
    /// A *skip*: dead-letters the due triggers of paused topics.
    SkipToDeadLetters,
    Requeue,
    DropDeadLetters,
    /// Ends the backoffs of the triggers that have failed.
    RetryNow,
}

/// The effect of a change on a trigger that matches its filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BulkEffect {
    Change,
    /// It is not changed, because it belongs to a gift, an order or another record, is debounced, or is the timer of a
    /// series. A skip also leaves blocked triggers alone.
    ExemptFromBulkChange,
    /// It fired after the preview.
    FiredAfterPreview,
    /// It will still run, because the action does not apply to its state. An abort would stop it.
    WillStillRun,
    Ignore,
}

pub(super) struct BulkPlan {
    extension: &'static dyn Extension,
    pub action: BulkAction,
    pub trigger_filter: ListQuery,
    /// The hash of the namespace and the change, which ties a token to this plan.
    pub change_hash: u64,
}

impl BulkPlan {
    pub fn new(
        extension: &'static dyn Extension,
        namespace: &str,
        change: Option<&v1::BulkChange>,
    ) -> Result<BulkPlan, Error> {
        let change = change.cloned().unwrap_or_default();
        let hash =
            Sha256::new().chain_update(namespace).chain_update([0]).chain_update(change.encode_to_vec()).finalize();
        let change_hash = hash[..8].iter().fold(0, |digest, byte| digest << 8 | u64::from(*byte));
        Violations::run_checks(|v| v.reject_reserved_namespace("namespace", namespace))?;
        let mut v = Violations::with_prefix("change.");
        let is_shift = change.action() == v1::BulkAction::Shift;
        v.require(is_shift || change.by.is_none(), "by", || "expected only with the action SHIFT".into());
        let action = match change.action() {
            v1::BulkAction::Cancel => BulkAction::Cancel,
            v1::BulkAction::Abort => BulkAction::Abort,
            v1::BulkAction::Skip => BulkAction::SkipToDeadLetters,
            v1::BulkAction::Requeue => BulkAction::Requeue,
            v1::BulkAction::Drop => BulkAction::DropDeadLetters,
            v1::BulkAction::RetryNow => BulkAction::RetryNow,
            v1::BulkAction::Shift => {
                let shift = delay_from_proto(
                    &mut v,
                    "by",
                    &change.by.unwrap_or_default(),
                    DurationBoundsMs(1, SCHEDULING_HORIZON.as_millis()),
                );
                BulkAction::Shift(shift.as_millis() as i64 * if change.earlier { -1 } else { 1 })
            }
            v1::BulkAction::Unspecified => {
                return Err(Error::invalid(
                    "change.action",
                    "expected CANCEL, ABORT, SHIFT, SKIP, RETRY_NOW, REQUEUE or DROP",
                ));
            }
        };
        let mut filter = change.filter.unwrap_or_default();
        // `blocked` and `dead_letters` each imply a state, which the filter may repeat.
        let is_for_dead_letters = filter.dead_letters.is_some();
        if filter.blocked && filter.states().eq([v1::TriggerState::Scheduled])
            || is_for_dead_letters && filter.states().eq([v1::TriggerState::DeadLettered])
        {
            filter.states.clear();
        }
        v.require(
            !is_for_dead_letters || matches!(action, BulkAction::Requeue | BulkAction::DropDeadLetters),
            "filter.dead_letters",
            || "expected only with the actions REQUEUE and DROP".into(),
        );
        v.require(filter != v1::TriggerFilter::default(), "filter", || {
            "expected a topic, a label, a due range, blocked or dead_letters".into()
        });
        v.require(filter.states.is_empty(), "filter.states", || {
            "expected none: the action determines the states".into()
        });
        v.reject_reserved_name("filter.topic", &filter.topic);
        let mut query = ListQuery { limit: PAGE_TRIGGERS, ..filter_to_query(&mut v, namespace.to_owned(), filter) };
        if matches!(action, BulkAction::Requeue | BulkAction::DropDeadLetters) {
            query.states = vec![TriggerStatus::DeadLettered];
        }
        query.only_retrying = action == BulkAction::RetryNow;
        let is_empty = query.due_from.zip(query.due_to).is_some_and(|(from, to)| to <= from);
        v.require(!is_empty, "filter.due_to", || "expected a time after due_from".into());
        v.into_result(BulkPlan { extension, action, trigger_filter: query, change_hash })
    }

    /// Returns whether the change ends triggers that others may wait for.
    pub fn ends_triggers(&self) -> bool {
        matches!(self.action, BulkAction::Cancel | BulkAction::Abort)
    }

    pub fn shifts_earlier(&self) -> bool {
        matches!(self.action, BulkAction::Shift(..0))
    }

    /// Returns the states that a preview lists.
    pub fn previewed_states(&self) -> Vec<TriggerStatus> {
        match self.action {
            BulkAction::Cancel | BulkAction::Abort => {
                vec![TriggerStatus::Scheduled, TriggerStatus::Fired, TriggerStatus::DeadLettered]
            }
            BulkAction::Shift(_) | BulkAction::SkipToDeadLetters => {
                vec![TriggerStatus::Scheduled, TriggerStatus::Fired]
            }
            BulkAction::Requeue | BulkAction::DropDeadLetters => vec![TriggerStatus::DeadLettered],
            BulkAction::RetryNow => vec![TriggerStatus::Retrying],
        }
    }

    /// Returns whether a trigger of the namespace matches the filter.
    pub fn matches(&self, view: &TriggerView) -> bool {
        self.trigger_filter.topic.as_ref().is_none_or(|topic| *topic == view.topic)
            && self.trigger_filter.matches_except_namespace_and_topic(view)
    }

    /// Returns whether the change applies to a trigger of the namespace.
    pub fn selects(&self, view: &TriggerView, preview: &PreviewLogPosition) -> bool {
        self.matches(view) && self.effect_on(view, preview) == BulkEffect::Change
    }

    /// Returns the effect of the change on a trigger that matches the filter.
    pub fn effect_on(&self, view: &TriggerView, preview: &PreviewLogPosition) -> BulkEffect {
        let is_unfinished =
            matches!(view.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying);
        let belongs_to_business_record =
            view.id.starts_with(INTERNAL_NAME_PREFIX) && !view.id.starts_with(business::series::WORK_ID_PREFIX);
        match self.action {
            _ if view.generation.log_index() > preview.applied_index => BulkEffect::Ignore,
            BulkAction::Requeue | BulkAction::DropDeadLetters => self.effect_on_dead_letter(view, preview),
            BulkAction::RetryNow => effect_on_retry(view, preview),
            // The server's own topics cannot be paused.
            BulkAction::SkipToDeadLetters
                if is_unfinished
                    && view.due.as_millis() <= preview.watermark_ms
                    && !view.topic.starts_with(INTERNAL_NAME_PREFIX) =>
            {
                if view.lane.class() == Class::Blocked {
                    BulkEffect::ExemptFromBulkChange
                } else {
                    BulkEffect::Change
                }
            }
            BulkAction::SkipToDeadLetters if is_unfinished && !belongs_to_business_record => BulkEffect::WillStillRun,
            BulkAction::SkipToDeadLetters => BulkEffect::Ignore,
            _ if view.id.starts_with(DEBOUNCE_TIMER_PREFIX) => BulkEffect::Ignore,
            _ if is_unfinished && belongs_to_business_record => BulkEffect::ExemptFromBulkChange,
            BulkAction::Abort if is_unfinished => BulkEffect::Change,
            BulkAction::Abort => BulkEffect::Ignore,
            _ if view.state == TriggerStatus::Scheduled => BulkEffect::Change,
            _ if !belongs_to_business_record
                && view.receipt.fired.is_some_and(|fired| fired.index > preview.applied_index) =>
            {
                BulkEffect::FiredAfterPreview
            }
            _ if is_unfinished => BulkEffect::WillStillRun,
            _ => BulkEffect::Ignore,
        }
    }

    fn effect_on_dead_letter(&self, view: &TriggerView, preview: &PreviewLogPosition) -> BulkEffect {
        // A dropped dead letter keeps its state, but leaves the lane. Dead-lettering does not change the generation, so
        // only the receipt of the trigger's latest change shows whether it became a dead letter after the preview.
        if view.lane.class() != Class::Dead || view.receipt.log_index > preview.applied_index {
            return BulkEffect::Ignore;
        }
        // The calls for a single dead letter decide which internal triggers a caller may change. Reuse their
        // validation.
        let id = view.id.clone();
        let is_allowed = if self.action == BulkAction::Requeue {
            convert::requeue_command(self.extension, v1::RequeueDeadLetterRequest { id, ..Default::default() }).is_ok()
        } else {
            convert::drop_dead_letter_command(self.extension, v1::DropDeadLetterRequest { id, ..Default::default() })
                .is_ok()
        };
        if is_allowed { BulkEffect::Change } else { BulkEffect::ExemptFromBulkChange }
    }

    /// Returns whether a requeue must leave a dead letter out, because its deadline has passed.
    pub fn is_too_late_for(&self, view: &TriggerView, partition: &Replica) -> bool {
        self.action == BulkAction::Requeue && view.deadline.is_some_and(|deadline| partition.current_time() > deadline)
    }

    /// Rejects a skip if the trigger's topic is not paused.
    pub fn require_paused_if_dead_lettering(&self, partition: &Replica, view: &TriggerView) -> Result<(), Error> {
        let is_paused = || {
            partition.published_state().topics().get(view.topic_id.0 as usize).is_some_and(|topic| topic.is_paused())
        };
        if self.action == BulkAction::SkipToDeadLetters && !is_paused() {
            Err(Error::NotPaused { topic: view.topic.clone() })
        } else {
            Ok(())
        }
    }

    pub fn command_for(&self, view: TriggerView) -> CommandKind {
        let namespace = view.namespace;
        let id = view.id;
        let expected_generation = view.generation.number();
        match self.action {
            BulkAction::Cancel => {
                CommandKind::Cancel(Cancel { namespace, id, expected_generation, ..Cancel::default() })
            }
            BulkAction::Abort => CommandKind::Abort(Abort { namespace, id, expected_generation, ..Abort::default() }),
            BulkAction::Shift(shift) => {
                let links = view.content.as_ref().and_then(|content| content.links.as_ref());
                let has_concurrency_key = links.is_some_and(|links| links.concurrency.is_some());
                let due_before_blocking =
                    view.due.as_millis().saturating_sub(view.content.map_or(0, |stored| stored.blocked_ms));
                let when = Some(When::At(due_before_blocking.saturating_add_signed(shift)));
                CommandKind::Reschedule(Reschedule {
                    namespace,
                    id,
                    expected_generation,
                    when,
                    // The flag only affects the order in a concurrency key's queue.
                    is_bulk_shift: has_concurrency_key,
                    ..Default::default()
                })
            }
            BulkAction::SkipToDeadLetters => {
                CommandKind::Skip(SkipToDeadLetters { namespace, id, generation: expected_generation })
            }
            BulkAction::Requeue => CommandKind::Requeue(Requeue {
                namespace,
                id,
                expected_generation,
                keeps_deadline: true,
                ..Requeue::default()
            }),
            BulkAction::RetryNow => {
                CommandKind::RetryNow(RetryNow { namespace, id, expected_generation, ..RetryNow::default() })
            }
            BulkAction::DropDeadLetters => {
                CommandKind::Drop(command::Drop { namespace, id, expected_generation, ..Default::default() })
            }
        }
    }
}

fn effect_on_retry(view: &TriggerView, preview: &PreviewLogPosition) -> BulkEffect {
    // A handler has chosen the time of a trigger that was only snoozed, and no repair changes that.
    let has_failed = view.failed_attempts > 0;
    let was_waiting = view.retry_at.is_some_and(|at| at.as_millis() > preview.watermark_ms);
    // A failure keeps the generation. Without this check, a repeated call would use up a further attempt.
    let has_run_since = view.receipt.log_index > preview.applied_index;
    if !has_failed || !was_waiting || has_run_since {
        BulkEffect::Ignore
    } else if is_application_trigger(&view.id) {
        BulkEffect::Change
    } else {
        BulkEffect::ExemptFromBulkChange
    }
}
