//! Converts a Transact request, which changes several triggers atomically, to a command.

use node::error::Error;
use node::replica::routing::hash_tag;
use node::security::api_keys::namespace_or_default;
use node::time::zones::TimeZones;
use node::validate::{Violations, quote_value};
use prost::Message;
use proto::v1;
use proto::v1::operation::Operation as ProtoOperation;
use scheduler::command::{Operation, Transact, TransactChange};

use super::requests::{
    RESTART_NEEDS_REQUEST_ID, cancel_command, reschedule_command, run_now_command, validate_schedule_operation,
};

/// The maximum total size of the operations.
const OPERATIONS_BYTES_MAX: usize = 256 << 10;

/// Validates a Transact request.
pub fn transact_command(request: v1::TransactRequest, zones: &TimeZones) -> Result<Transact, Error> {
    check_size(&request.operations)?;
    let mut v = Violations::new();
    let request_id = v.parse_request_id("request_id", &request.request_id);
    let traceparent = v.parse_traceparent(&request.traceparent);
    check_ids(&mut v, &request.operations);
    let mut operations = Vec::with_capacity(request.operations.len());
    for (index, requested) in request.operations.into_iter().enumerate() {
        let path = format!("operations[{index}]");
        let Some(requested) = requested.operation else {
            v.push(&path, "expected one of schedule, cancel, reschedule, run_now, got none");
            continue;
        };
        let is_restart_if_exists = matches!(&requested, ProtoOperation::Schedule(request) if request.restarts());
        v.require(!is_restart_if_exists || !request.request_id.is_empty(), "request_id", || {
            RESTART_NEEDS_REQUEST_ID.into()
        });
        let change =
            v.collect_violations_from(operation_to_change(requested, &path, &request.namespace, &traceparent, zones))?;
        operations.push(Operation { change });
    }
    v.into_result(Transact { operations, request_id })
}

fn check_size(operations: &[v1::Operation]) -> Result<(), Error> {
    let mut v = Violations::new();
    let count = operations.len();
    let max = Transact::OPERATIONS_MAX;
    v.require((1..=max).contains(&count), "operations", || format!("expected 1 to {max} operations, got {count}"));
    let bytes: usize = operations.iter().map(Message::encoded_len).sum();
    v.require(bytes <= OPERATIONS_BYTES_MAX, "operations", || {
        format!("expected at most {OPERATIONS_BYTES_MAX} bytes in all, got {bytes}")
    });
    v.into_result(())
}

/// Checks that the ids are distinct and have the same `{tag}`, because only that puts them into one partition in every
/// cluster. A missing id is reported when its operation is validated.
fn check_ids(v: &mut Violations, operations: &[v1::Operation]) {
    let indexed_ids: Vec<_> =
        operations.iter().map(v1::Operation::id).enumerate().filter(|(_, id)| !id.is_empty()).collect();
    let Some(&(_, first)) = indexed_ids.first() else { return };
    for (count, &(index, id)) in indexed_ids.iter().enumerate() {
        let path = format!("operations[{index}]");
        v.require(hash_tag(id) == hash_tag(first), &path, || {
            let wanted = quote_value(hash_tag(first));
            let found = quote_value(hash_tag(id));
            format!("expected an id with the tag {wanted}, got the tag {found}; the tag of pay-{{order-1}} is order-1")
        });
        if let Some((other, _)) = indexed_ids[..count].iter().find(|(_, earlier)| *earlier == id) {
            v.push(&path, format!("expected each id once, got {} in operation {other} too", quote_value(id)));
        }
    }
}

/// Validates one operation like the single call of its kind, after filling in the namespace and the trace of the
/// transaction.
fn operation_to_change(
    mut requested: ProtoOperation,
    path: &str,
    namespace: &str,
    traceparent: &str,
    zones: &TimeZones,
) -> Result<TransactChange, Error> {
    let (kind, own_namespace, request_id) = match &mut requested {
        ProtoOperation::Schedule(request) => ("schedule", &mut request.namespace, &request.request_id),
        ProtoOperation::Cancel(request) => ("cancel", &mut request.namespace, &request.request_id),
        ProtoOperation::Reschedule(request) => ("reschedule", &mut request.namespace, &request.request_id),
        ProtoOperation::RunNow(request) => ("run_now", &mut request.namespace, &request.request_id),
    };
    let mut v = Violations::with_prefix(format!("{path}.{kind}."));
    v.require(own_namespace.is_empty() || *own_namespace == namespace_or_default(namespace), "namespace", || {
        format!("expected {} as in the request, or nothing", namespace_or_default(namespace))
    });
    namespace.clone_into(own_namespace);
    v.require(request_id.is_empty(), "request_id", || {
        "expected none: set request_id on the transaction instead".into()
    });
    let checked = match requested {
        ProtoOperation::Schedule(mut request) => {
            v.require(!request.id.is_empty(), "id", || {
                "expected an id with the same tag as the others, got none".into()
            });
            if request.traceparent.is_empty() {
                traceparent.clone_into(&mut request.traceparent);
            }
            validate_schedule_operation(request, zones).map(|checked| TransactChange::Schedule(checked.command))
        }
        // The prefix for field paths is empty, because `v` adds it.
        ProtoOperation::Cancel(request) => cancel_command(request, "").map(TransactChange::Cancel),
        ProtoOperation::Reschedule(request) => reschedule_command(request, zones).map(TransactChange::Reschedule),
        ProtoOperation::RunNow(request) => run_now_command(request).map(TransactChange::RunNow),
    };
    let change = v.collect_violations_from(checked)?;
    v.into_result(change)?.ok_or_else(|| Error::Internal("an operation was rejected without a reason".into()))
}
