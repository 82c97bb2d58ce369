//! `bosingak trigger transact`: applies the operations in a file atomically.

use std::path::PathBuf;

use proto::v1::operation::Operation as Kind;
use proto::v1::operation_result::Result as Answer;
use proto::v1::{IfExists, Operation, RescheduleRequest, ScheduleRequest, TransactRequest};
use protojson::{Error as JsonError, Json};

use super::schedule::{read_timed, sentence, warn_if_ended};
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::remark;
use crate::common::table::clean;
use crate::common::{text_file, timestamp};

const EXAMPLE: &str =
    r#"{"cancel":{"id":"a-{t}"}} or {"schedule":{"id":"b-{t}","topic":"orders","in":"5m"}} on each line"#;

#[derive(clap::Args)]
pub struct Options {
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

pub async fn run(context: &mut Context, options: Options) -> Result<u8, Failure> {
    let read = text_file::read(&options.file).and_then(|text| request(&text));
    let mut request = read.map_err(|message| Failure::usage("FILE", message, EXAMPLE))?;
    request.request_id = options.request_id.unwrap_or(request.request_id);
    request.traceparent = options.traceparent.unwrap_or(request.traceparent);
    let operations = request.operations.clone();
    let answer = context.client.send(request).await?;
    if context.out.is_json() {
        context.out.message(&answer)?;
        return Ok(0);
    }
    for (operation, result) in operations.iter().zip(answer.results) {
        if let Some(result) = result.result {
            context.out.line(&describe(operation, &result))?;
            if let (Some(Kind::Schedule(request)), Answer::Schedule(answer)) = (&operation.operation, &result) {
                context.out.flush()?;
                warn_if_ended(context.out.format, answer, request.if_exists());
            }
        }
    }
    if answer.replayed {
        context.out.flush()?;
        remark(context.out.format, "this request was applied before; nothing changed now");
    }
    Ok(0)
}

fn describe(operation: &Operation, answer: &Answer) -> String {
    let id = clean(operation.id());
    match answer {
        Answer::Schedule(answer) => match &operation.operation {
            Some(Kind::Schedule(request)) => sentence(answer, request.if_exists()),
            _ => sentence(answer, IfExists::Same),
        },
        Answer::Cancel(_) => format!("{id} is cancelled"),
        Answer::Reschedule(answer) => {
            format!("{id} is due {}, generation {}", timestamp::both(answer.due), answer.generation)
        }
        Answer::RunNow(answer) => format!("{id} is due now, generation {}", answer.generation),
    }
}

/// Parses the content of the file.
fn request(text: &str) -> Result<TransactRequest, String> {
    let (mut request, values) = split(text).map_err(|wrong| wrong.to_string())?;
    for (index, value) in values.into_iter().enumerate() {
        request.operations.push(operation(value).map_err(|message| format!("operation {index}: {message}"))?);
    }
    Ok(request)
}

/// Returns the request without its operations, and the JSON of each operation.
fn split(text: &str) -> Result<(TransactRequest, Vec<Json<'_>>), JsonError> {
    let values = protojson::values(text)?;
    match values[..] {
        [list] if list.is_list() => Ok((TransactRequest::default(), list.items()?.collect())),
        [body] if body.is_object() && body.get("operations")?.is_some() => {
            let list = body.get("operations")?.filter(|list| list.is_list());
            let list = list.ok_or_else(|| JsonError::field("operations", "expected a list"))?;
            Ok((protojson::read(body.without(&["operations"])?)?, list.items()?.collect()))
        }
        _ => Ok((TransactRequest::default(), values)),
    }
}

fn operation(value: Json<'_>) -> Result<Operation, String> {
    let (wrong, failed) = (|wrong: JsonError| wrong.to_string(), |failure: Failure| failure.message().to_owned());
    let others = value.without(&["schedule", "reschedule"]).map_err(wrong)?;
    let other: Operation = protojson::read(others).map_err(wrong)?;
    let mut kinds = Vec::from_iter(other.operation);
    if let Some(object) = value.get("schedule").map_err(wrong)? {
        kinds.push(Kind::Schedule(read_timed(object, |it: &mut ScheduleRequest| &mut it.when).map_err(failed)?));
    }
    if let Some(object) = value.get("reschedule").map_err(wrong)? {
        kinds.push(Kind::Reschedule(read_timed(object, |it: &mut RescheduleRequest| &mut it.when).map_err(failed)?));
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
        let read = request(r#"[{"schedule": {"in": "5m", "payloadJson": [12345678901234567.89]}}]"#).expect("valid");
        let Some(Kind::Schedule(schedule)) = &read.operations[0].operation else { panic!("{read:?}") };
        assert_eq!(schedule.payload, "[12345678901234567.89]");
        for (text, expected) in [
            (r#"{"operations": [{"cancel": {}}], "operations": []}"#, "operations: expected one value"),
            (r#"{"cancel": {"id": "a"}, "cancel": {"id": "b"}}"#, "operation 0: cancel: expected one value"),
            (r#"{"schedule": {"id": "a"}, "schedule": {"id": "b"}}"#, "operation 0: schedule: expected one value"),
            (r#"{"schedule": {}, "cancel": {}}"#, "operation 0: expected one of"),
        ] {
            let error = request(text).expect_err(text);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
