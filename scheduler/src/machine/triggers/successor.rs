//! Ends a trigger that a successor replaces, so that its failures are not forgotten. Its history states the reason and
//! its last error, and the successor [inherits the failures](crate::record::FailureStreak).

use crate::command::Abort;
use crate::keys;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, PartitionWriter, check, history};
use crate::record::{FailureStreak, Trigger, encode_trigger};
use crate::reply::Reply;
use crate::state::trigger_state::TriggerState;
use crate::store::StoreError;
use crate::upgrade::ApplyRule;

impl ApplyContext<'_, '_> {
    /// Aborts a trigger that a business replaces. The ended trigger shows `reason` as its error.
    pub(crate) fn abort_replaced(&mut self, namespace: &str, id: &str, reason: &str) -> Result<Reply, CommandError> {
        let lookup = self.partition.require_trigger(namespace, id)?;
        let has_failed = matches!(lookup.state, TriggerState::Retrying);
        let cause = if has_failed && history::is_kept(self.partition, lookup.record.lane, id)? {
            with_last_error(reason, &self.partition.read_id_and_trigger(&lookup.record)?.1)
        } else {
            reason.to_owned()
        };
        self.abort_with_cause(Abort { namespace: namespace.to_owned(), id: id.to_owned(), ..Abort::default() }, &cause)
    }

    /// Lets a successor with another id inherit the failures of a trigger. Neither may have ended.
    pub(crate) fn pass_failures_on(
        &mut self,
        namespace: &str,
        id: &str,
        successor_id: &str,
    ) -> Result<Reply, CommandError> {
        let replaced = self.partition.require_trigger(namespace, id)?;
        let successor = self.partition.require_trigger(namespace, successor_id)?.record;
        let (_, mut trigger) = self.partition.read_id_and_trigger(&successor)?;
        trigger.inherited_failures = failures_to_inherit(self.partition, &replaced)?;
        let key = keys::trigger(successor.lane, successor.position);
        self.partition.buffered_store.put(&key, encode_trigger(successor_id, &trigger));
        self.partition.report_if_failing(successor.lane, successor.position, &trigger);
        Ok(Reply::Done)
    }
}

/// Returns the failures that the successor of a trigger inherits. A dead letter passes none on, because it has been
/// reported already.
pub(super) fn failures_to_inherit(
    partition: &PartitionWriter<'_, '_>,
    replaced: &IdRecordWithState,
) -> Result<Option<Box<FailureStreak>>, StoreError> {
    if replaced.state.has_ended_or_is_dead() || !partition.has(ApplyRule::InheritFailures) {
        return Ok(None);
    }
    Ok(partition.read_id_and_trigger(&replaced.record)?.1.failure_streak())
}

/// Appends the error of a trigger's last failed attempt to the reason for its end.
pub(super) fn with_last_error(reason: &str, trigger: &Trigger) -> String {
    match &trigger.attempt_history {
        Some(history) if history.failed_attempts > 0 && !history.error.is_empty() => {
            check::truncate_error(format!("{reason}; last error: {}", history.error))
        }
        _ => reason.to_owned(),
    }
}
