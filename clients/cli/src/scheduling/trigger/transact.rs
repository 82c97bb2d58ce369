//! `bosingak trigger transact`: applies the operations in a file atomically.

use std::path::PathBuf;

use proto::v1::operation::Operation as OperationKind;
use proto::v1::operation_result::Result as OperationResult;
use proto::v1::{IfExists, Operation, RescheduleRequest, ScheduleRequest, TransactRequest};
use protojson::{Error as JsonError, RawJson};

use super::schedule::{describe_scheduled, parse_request_with_due_time, warn_if_trigger_already_ended};
use crate::common::failure::Failure;
use crate::common::output::print_note;
use crate::common::table::escape_controls;
use crate::common::{Context, text_file, timestamp};

const EXAMPLE: &str =
    r#"{"cancel":{"id":"a-{t}"}} or {"schedule":{"id":"b-{t}","topic":"orders","in":"5m"}} on each line"#;

#[derive(clap::Args)]
pub struct TransactOptions {
    /// A file with one JSON operation per line: schedule, cancel, reschedule or runNow, as in
    /// {"cancel":{"id":"a-{t}"}}. They may have `at` or `in` as on the command line. A JSON array of operations, or the
    /// body of the HTTP call, works too. - is standard input.
    file: PathBuf,
    /// Your id for this request. A retry with the same id returns the first response, and changes nothing.
    #[arg(long, value_name = "TEXT")]
    request_id: Option<String>,
    /// A W3C trace context for the triggers that are scheduled.
    #[arg(long, value_name = "TEXT")]
    traceparent: Option<String>,
}

/// Runs the command, and returns its exit code.
pub async fn run(context: &mut Context, options: TransactOptions) -> Result<u8, Failure> {
    let parsed = text_file::read(&options.file).and_then(|text| parse_request(&text));
    let mut request = parsed.map_err(|message| Failure::usage("FILE", message, EXAMPLE))?;
    request.request_id = options.request_id.unwrap_or(request.request_id);
    request.traceparent = options.traceparent.unwrap_or(request.traceparent);
    let operations = request.operations.clone();
    let response = context.client.send(request).await?;
    if context.out.is_json() {
        context.out.write_as_json(&response)?;
        return Ok(0);
    }
    for (operation, result) in operations.iter().zip(response.results) {
        if let Some(result) = result.result {
            context.out.write_line(&describe(operation, &result))?;
            if let (Some(OperationKind::Schedule(request)), OperationResult::Schedule(response)) =
                (&operation.operation, &result)
            {
                context.out.flush()?;
                warn_if_trigger_already_ended(context.out.format, response, request.if_exists());
            }
        }
    }
    if response.replayed {
        context.out.flush()?;
        print_note(context.out.format, "this request was applied before; nothing changed now");
    }
    Ok(0)
}

fn describe(operation: &Operation, response: &OperationResult) -> String {
    let id = escape_controls(operation.id());
    match response {
        OperationResult::Schedule(response) => match &operation.operation {
            Some(OperationKind::Schedule(request)) => describe_scheduled(response, request.if_exists()),
            // `Same` is the default rule for an id that is taken: only identical content is accepted.
            _ => describe_scheduled(response, IfExists::Same),
        },
        OperationResult::Cancel(_) => format!("{id} is cancelled"),
        OperationResult::Reschedule(response) => {
            format!("{id} is due {}, generation {}", timestamp::format_with_relative(response.due), response.generation)
        }
        OperationResult::RunNow(response) => format!("{id} is due now, generation {}", response.generation),
    }
}

/// Parses the content of the file.
fn parse_request(text: &str) -> Result<TransactRequest, String> {
    let (mut request, values) = split_operations(text).map_err(|error| error.to_string())?;
    for (index, value) in values.into_iter().enumerate() {
        request.operations.push(parse_operation(value).map_err(|message| format!("operation {index}: {message}"))?);
    }
    Ok(request)
}

/// Returns the request without its operations, and the JSON of each operation.
fn split_operations(text: &str) -> Result<(TransactRequest, Vec<RawJson<'_>>), JsonError> {
    let values = protojson::split_top_level_values(text)?;
    match values[..] {
        [list] if list.is_list() => Ok((TransactRequest::default(), list.items()?.collect())),
        [body] if body.is_object() && body.get("operations")?.is_some() => {
            let list = body.get("operations")?.filter(|list| list.is_list());
            let list = list.ok_or_else(|| JsonError::for_field("operations", "expected a list"))?;
            Ok((
                protojson::message_from_object_members(body.members_except(&["operations"])?)?,
                list.items()?.collect(),
            ))
        }
        _ => Ok((TransactRequest::default(), values)),
    }
}

fn parse_operation(value: RawJson<'_>) -> Result<Operation, String> {
    let json_message = |error: JsonError| error.to_string();
    let failure_message = |failure: Failure| failure.message().to_owned();
    // `schedule` and `reschedule` are parsed separately, because they may have `at` or `in`, which the protocol lacks.
    let untimed_members = value.members_except(&["schedule", "reschedule"]).map_err(json_message)?;
    let untimed: Operation = protojson::message_from_object_members(untimed_members).map_err(json_message)?;
    let mut kinds = Vec::from_iter(untimed.operation);
    if let Some(object) = value.get("schedule").map_err(json_message)? {
        kinds.push(OperationKind::Schedule(
            parse_request_with_due_time(object, |request: &mut ScheduleRequest| &mut request.when)
                .map_err(failure_message)?,
        ));
    }
    if let Some(object) = value.get("reschedule").map_err(json_message)? {
        kinds.push(OperationKind::Reschedule(
            parse_request_with_due_time(object, |request: &mut RescheduleRequest| &mut request.when)
                .map_err(failure_message)?,
        ));
    }
    if kinds.len() > 1 {
        return Err("expected one of schedule, cancel, reschedule, runNow, got several".to_owned());
    }
    Ok(Operation { operation: kinds.pop() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_text_and_no_operation_is_dropped() {
        let read =
            parse_request(r#"[{"schedule": {"in": "5m", "payloadJson": [12345678901234567.89]}}]"#).expect("valid");
        let Some(OperationKind::Schedule(schedule)) = &read.operations[0].operation else { panic!("{read:?}") };
        assert_eq!(schedule.payload, "[12345678901234567.89]");
        for (text, expected) in [
            (r#"{"operations": [{"cancel": {}}], "operations": []}"#, "operations: expected one value"),
            (r#"{"cancel": {"id": "a"}, "cancel": {"id": "b"}}"#, "operation 0: cancel: expected one value"),
            (r#"{"schedule": {"id": "a"}, "schedule": {"id": "b"}}"#, "operation 0: schedule: expected one value"),
            (r#"{"schedule": {}, "cancel": {}}"#, "operation 0: expected one of"),
        ] {
            let error = parse_request(text).expect_err(text);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
