//! `bosingak trigger transact`: applies the operations in a file atomically.

use std::path::PathBuf;

use proto::v1::operation::Operation as Kind;
use proto::v1::operation_result::Result as Answer;
use proto::v1::{IfExists, Operation, TransactRequest};
use serde_json::{Map, Value};

use super::schedule::{sentence, take_when, warn_if_ended};
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::remark;
use crate::common::table::clean;
use crate::common::{json, text_file, timestamp};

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
        Answer::RunNow(answer) => format!("{id} fires now, generation {}", answer.generation),
    }
}

/// Parses the content of the file.
fn request(text: &str) -> Result<TransactRequest, String> {
    let values = serde_json::Deserializer::from_str(text).into_iter::<Value>().collect::<Result<Vec<_>, _>>();
    let mut values = values.map_err(|error| error.to_string())?;
    let mut whole = Map::new();
    match values.as_mut_slice() {
        [Value::Array(items)] => values = std::mem::take(items),
        [Value::Object(body)] if body.contains_key("operations") => {
            whole = std::mem::take(body);
            let Some(Value::Array(items)) = whole.remove("operations") else {
                return Err("operations: expected a list".to_owned());
            };
            values = items;
        }
        _ => {}
    }
    let mut request: TransactRequest = json::message(Value::Object(whole))?;
    for (index, value) in values.into_iter().enumerate() {
        request.operations.push(operation(value).map_err(|message| format!("operation {index}: {message}"))?);
    }
    Ok(request)
}

fn operation(mut value: Value) -> Result<Operation, String> {
    let mut when = None;
    for kind in ["schedule", "reschedule"] {
        if let Some(Value::Object(fields)) = value.get_mut(kind) {
            when = take_when(fields).map_err(|failure| failure.message().to_owned())?;
        }
    }
    let mut operation: Operation = json::message(value)?;
    match &mut operation.operation {
        Some(Kind::Schedule(request)) if when.is_some() => request.when = when,
        Some(Kind::Reschedule(request)) if when.is_some() => request.when = when,
        _ => {}
    }
    Ok(operation)
}
