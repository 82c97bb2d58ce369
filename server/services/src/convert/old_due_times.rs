//! Rejects a caller's due time that is more than 30 days ago, unless the request sets `allow_past`.
//!
//! Such a time is usually a mistake, such as last year's date or seconds taken for milliseconds, and its trigger would
//! fire at once. The leader checks it before it proposes, so the triggers of series and businesses are not affected. A
//! request that can change nothing passes, so that a late duplicate still gets its first response.

use node::error::Error;
use node::partition::Replica;
use node::time::zones::TimeZones;
use node::wire;
use proto::v1;
use proto::v1::operation::Operation as ProtoOperation;
use scheduler::command::{IfExists, Reschedule, Schedule, Transact, TransactChange, When};
use scheduler::machine::is_duplicate_request_id;
use scheduler::read;
use scheduler::time::{Delay, Timestamp};

use super::prefix_invalid_field_paths;
use super::requests::{ValidatedSchedule, validate_schedule};

const DUE_AGE_MAX: Delay = Delay::from_days(30);

/// Works like [`validate_schedule`] on the leader of the trigger's partition, and also checks the due time.
pub(crate) fn validate_schedule_on_leader(
    replica: &Replica,
    request: v1::ScheduleRequest,
    zones: &TimeZones,
    field_prefix: &str,
) -> Result<ValidatedSchedule, Error> {
    let allows_past = request.allow_past;
    let validated = validate_schedule(request, zones, field_prefix)?;
    if !allows_past {
        check_schedule(replica, &validated.command, &validated.command.request_id)
            .map_err(|error| prefix_invalid_field_paths(field_prefix, error))?;
    }
    Ok(validated)
}

/// Checks the operations of a transaction. `command` was converted from `request`.
pub(crate) fn check_transaction(
    replica: &Replica,
    request: &v1::TransactRequest,
    command: &Transact,
) -> Result<(), Error> {
    for (index, (requested, operation)) in request.operations.iter().zip(&command.operations).enumerate() {
        let (kind, result) = match (&requested.operation, &operation.change) {
            (Some(ProtoOperation::Schedule(requested)), Some(TransactChange::Schedule(schedule)))
                if !requested.allow_past =>
            {
                ("schedule", check_schedule(replica, schedule, &command.request_id))
            }
            (Some(ProtoOperation::Reschedule(requested)), Some(TransactChange::Reschedule(reschedule)))
                if !requested.allow_past =>
            {
                ("reschedule", check_reschedule(replica, reschedule, &command.request_id))
            }
            _ => continue,
        };
        result.map_err(|error| prefix_invalid_field_paths(&format!("operations[{index}].{kind}."), error))?;
    }
    Ok(())
}

/// Checks a Reschedule. `request_id` is its own, or that of its transaction.
pub(crate) fn check_reschedule(replica: &Replica, command: &Reschedule, request_id: &[u8]) -> Result<(), Error> {
    let Some(due) = due_if_too_old(replica, command.when) else { return Ok(()) };
    if is_duplicate(replica, &command.namespace, &command.id, request_id)? {
        return Ok(());
    }
    Err(too_old_error(due))
}

fn check_schedule(replica: &Replica, command: &Schedule, request_id: &[u8]) -> Result<(), Error> {
    let Some(due) = due_if_too_old(replica, command.when) else { return Ok(()) };
    let Schedule { namespace, id, .. } = command;
    let changes_nothing = match command.if_exists() {
        IfExists::Same | IfExists::Keep => {
            let now = replica.current_time();
            replica.read_few_rows_local(|rows| read::get_if_retained_at(rows, namespace, id, now))?.is_some()
        }
        IfExists::Replace | IfExists::Restart => is_duplicate(replica, namespace, id, request_id)?,
    };
    if changes_nothing { Ok(()) } else { Err(too_old_error(due)) }
}

fn due_if_too_old(replica: &Replica, when: Option<When>) -> Option<Timestamp> {
    let Some(When::At(due_ms)) = when else { return None };
    let due = Timestamp::from_millis(due_ms);
    (due.after(DUE_AGE_MAX) < replica.current_time()).then_some(due)
}

fn is_duplicate(replica: &Replica, namespace: &str, id: &str, request_id: &[u8]) -> Result<bool, Error> {
    let now = replica.current_time();
    replica.read_few_rows_local(|rows| is_duplicate_request_id(rows, namespace, id, request_id, now))
}

fn too_old_error(due: Timestamp) -> Error {
    let due = wire::timestamp_to_proto(due);
    let advice = "check its year and unit, or set allow_past to fire it at once";
    Error::invalid("when", format!("expected a time at most 30 days ago, got {due}; {advice}"))
}
