//! `bosingak trigger schedule`: schedules one trigger from options, or many from lines of JSON.

use std::borrow::Cow;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use client::{Error, id_for, new_id};
use prost::Name;
use proto::v1::{
    IfExists, LatePolicy, Outcome, Priority, Receipt, ScheduleRequest, ScheduleResponse, TriggerState, When, when,
};
use protojson::{Document, RawJson};

use crate::common::failure::Failure;
use crate::common::output::{Format, print_note, warn};
use crate::common::table::escape_controls;
use crate::common::when::WhenOptions;
use crate::common::{Context, duration, json, text_file, timestamp, when as time_arguments};
use crate::scheduling::retry::RetryOptions;
use crate::scheduling::trigger::batch::{BatchResults, item_results};
use crate::scheduling::trigger::links::Links;
use crate::scheduling::trigger::list::{label_map, parse_label};
use crate::scheduling::trigger::{listed_line, state_name};

/// The maximum number of items in one call.
const BATCH_ITEMS_MAX: usize = 1_000;

#[derive(clap::Args)]
pub struct ScheduleOptions {
    /// The topic, which selects the handler.
    #[arg(long, required_unless_present = "batch")]
    topic: Option<String>,
    /// The id of the trigger (default: a generated one). It is the idempotency key: repeating a request changes
    /// nothing, until the trigger has ended and its topic's retention is over.
    #[arg(long)]
    id: Option<String>,
    #[command(flatten)]
    when: WhenOptions,
    #[command(flatten)]
    content: ContentOptions,
    #[command(flatten)]
    links: Links,
    /// The rule for an id that is already in use. With --batch, the default for lines without a rule.
    #[arg(long, value_enum, value_name = "RULE")]
    if_exists: Option<IfExistsRule>,
    /// Your id for this request, with --if-exists replace or restart. A retry with the same id returns the first
    /// response, and does not undo a later replacement.
    #[arg(long, value_name = "TEXT", requires = "if_exists")]
    request_id: Option<String>,
    /// Schedules many triggers from a file with one JSON request per line; - is standard input. Besides the fields of
    /// the protocol, a line may have `payloadText`, and `at` or `in` as on the command line. A line of
    /// `trigger list -o jsonl` replaces its trigger, unless that has changed, fired or ended since.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "id", "what", "when", "labels", "shard_key",
        "priority", "max_attempts", "initial_backoff", "max_backoff", "skip_when_later_than", "local_policy",
        "traceparent", "request_id", "Links"])]
    batch: Option<PathBuf>,
}

/// The fields of a trigger other than its topic, id and due time.
#[derive(clap::Args)]
pub(super) struct ContentOptions {
    /// The payload for the executor, as text.
    #[arg(long, value_name = "TEXT", group = "what")]
    payload: Option<String>,
    /// Reads the payload from a file; - is standard input.
    #[arg(long, value_name = "FILE", group = "what")]
    payload_file: Option<PathBuf>,
    /// A label, as in customer=42. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// The key that determines which executor gets the trigger (default: the id).
    #[arg(long)]
    shard_key: Option<String>,
    /// The priority within the topic.
    #[arg(long, value_enum)]
    priority: Option<PriorityOption>,
    #[command(flatten)]
    retry: RetryOptions,
    /// Delivers no attempt later than this after the due time: 1s to 30d.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    skip_when_later_than: Option<Duration>,
    /// A W3C trace context, which is passed to the executor with every attempt.
    #[arg(long, value_name = "TEXT")]
    traceparent: Option<String>,
}

/// The rule for an id that is already in use.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum IfExistsRule {
    /// The default: identical content changes nothing. Different content is rejected, and so is the id of a trigger
    /// that was stopped, or that has run if the due time is in the future.
    Same,
    /// Keeps the existing trigger.
    Keep,
    /// Replaces the existing trigger, unless it has fired or ended, or is in another topic.
    Replace,
    /// Like replace, but also starts a new trigger if the old one has ended, is a dead letter or waits for a retry.
    /// Needs an id.
    Restart,
}

/// The priority within a topic.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum PriorityOption {
    /// Dispatched first.
    High,
    /// The default.
    Normal,
    /// Dispatched last.
    Low,
}

impl From<PriorityOption> for Priority {
    fn from(priority: PriorityOption) -> Priority {
        match priority {
            PriorityOption::High => Priority::High,
            PriorityOption::Normal => Priority::Normal,
            PriorityOption::Low => Priority::Low,
        }
    }
}

/// Returns the exit code.
pub async fn run(context: &mut Context, options: ScheduleOptions) -> Result<u8, Failure> {
    let if_exists = match options.if_exists {
        None => IfExists::Unspecified,
        Some(IfExistsRule::Same) => IfExists::Same,
        Some(IfExistsRule::Keep) => IfExists::Keep,
        Some(IfExistsRule::Replace) => IfExists::Replace,
        Some(IfExistsRule::Restart) => IfExists::Restart,
    };
    if let Some(file) = &options.batch {
        let mut items = read_batch(file, if_exists)?;
        for item in &mut items {
            item.allow_past |= options.when.allow_past;
        }
        return schedule_batch(context, items).await;
    }
    let content = options.links.add_to_request(options.content.into_partial_schedule_request()?);
    // A restart needs the caller's own id, so a missing id stays empty and the request is rejected. `id_for` adds the
    // `{tag}` that linked triggers must share.
    let generate_id = || if if_exists == IfExists::Restart { String::new() } else { id_for(&content, new_id()) };
    let request = ScheduleRequest {
        topic: options.topic.unwrap_or_default(),
        id: options.id.unwrap_or_else(generate_id),
        // The due time is optional for a trigger with links.
        when: if content.has_links() { options.when.due_time()? } else { Some(options.when.required_due_time()?) },
        allow_past: options.when.allow_past,
        if_exists: if_exists.into(),
        request_id: options.request_id.unwrap_or_default(),
        ..content
    };
    let response = context.client.schedule_request(request).await?;
    context.out.print_json_or_line(&response, &describe_scheduled(&response, if_exists))?;
    context.out.flush()?;
    warn_if_trigger_already_ended(context.out.format, &response, if_exists);
    Ok(0)
}

impl ContentOptions {
    /// Returns a request in which only these fields are set.
    pub fn into_partial_schedule_request(self) -> Result<ScheduleRequest, Failure> {
        let payload = match (self.payload, &self.payload_file) {
            (Some(text), _) => Bytes::from(text),
            (None, Some(file)) => read_file_or_stdin(file, "--payload-file")?,
            (None, None) => Bytes::new(),
        };
        let priority = self.priority.map_or(Priority::Unspecified, Priority::from);
        Ok(ScheduleRequest {
            traceparent: self.traceparent.unwrap_or_default(),
            shard_key: self.shard_key.unwrap_or_default(),
            payload,
            labels: label_map(&self.labels)?,
            priority: priority.into(),
            retry: self.retry.policy_if_given(),
            late: self
                .skip_when_later_than
                .map(|lateness| LatePolicy { skip_when_later_than: Some(duration::to_proto(lateness)) }),
            ..ScheduleRequest::default()
        })
    }
}

/// Describes a response in one line.
pub(super) fn describe_scheduled(response: &ScheduleResponse, if_exists: IfExists) -> String {
    let outcome = response.receipt.as_ref().map_or(Outcome::Scheduled, Receipt::outcome);
    let id = escape_controls(&response.id);
    let generation = response.generation;
    // `existed`: KEEP, REPLACE or RESTART found a trigger with this id. `replayed`: this request is a retry.
    let note = match (response.existed, if_exists) {
        (true, IfExists::Keep) if outcome != Outcome::Scheduled => {
            let state = outcome.as_str_name().trim_start_matches("OUTCOME_");
            return format!("{id} is {state}, generation {generation} (kept)");
        }
        (true, IfExists::Keep) => " (kept)",
        _ if response.replayed => " (scheduled before)",
        (true, IfExists::Restart) => " (restarted)",
        (true, _) => " (replaced)",
        (false, _) => "",
    };
    match response.state() {
        TriggerState::Unspecified | TriggerState::Scheduled => {}
        TriggerState::Fired if !response.replayed => {}
        state => return format!("{id} is {}, generation {generation}{note}", state_name(state)),
    }
    format!("{id} is due {}, generation {generation}{note}", timestamp::format_with_relative(response.due))
}

fn has_ended(response: &ScheduleResponse) -> bool {
    !matches!(response.state(), TriggerState::Unspecified | TriggerState::Scheduled | TriggerState::Fired)
}

/// Warns if a request has succeeded without scheduling anything, because its id names a trigger that has ended.
pub(super) fn warn_if_trigger_already_ended(format: Format, response: &ScheduleResponse, if_exists: IfExists) {
    if !has_ended(response) {
        return;
    }
    let id = escape_controls(&response.id);
    let state = state_name(response.state());
    let hint = if if_exists == IfExists::Restart { "another --request-id" } else { "--if-exists restart" };
    warn(format, &format!("nothing was scheduled: {id} is {state}\n  try: {hint} to start a new trigger"));
}

/// Reads the requests of `--batch`. `if_exists` applies to the lines that have no rule of their own.
fn read_batch(file: &Path, if_exists: IfExists) -> Result<Vec<ScheduleRequest>, Failure> {
    let text = read_file_or_stdin(file, "--batch")?;
    let text = input::file::decode_text(&text)
        .map_err(|error| Failure::usage("--batch", error.to_string(), "one request in JSON on each line"))?;
    let mut items = Vec::new();
    // Parse all lines before sending any, so that a typo in the last line schedules nothing.
    for (number, line) in
        text.lines().enumerate().filter(|(_, line)| !input::text::fold_lookalikes_and_trim(line).is_empty())
    {
        items.push(parse_line(line).map_err(|failure| {
            let message = format!("line {}: {}", number + 1, failure.message());
            Failure::usage("--batch", message, r#"{"topic":"orders","id":"order-1","in":"5m","payloadText":"hi"}"#)
        })?);
    }
    // A listed trigger has the rule REPLACE, which would silently override the option.
    let keeps_existing = matches!(if_exists, IfExists::Same | IfExists::Keep);
    if keeps_existing && items.iter().any(|item| item.expected_generation != 0) {
        return Err(Failure::usage(
            "--if-exists",
            "a line with a generation replaces its trigger",
            "--if-exists replace",
        ));
    }
    for item in items.iter_mut().filter(|item| item.if_exists() == IfExists::Unspecified) {
        item.set_if_exists(if_exists);
    }
    Ok(items)
}

async fn schedule_batch(context: &mut Context, items: Vec<ScheduleRequest>) -> Result<u8, Failure> {
    let mut results = BatchResults::new();
    let mut already_ended = 0;
    // Triggers with the same concurrency key must keep their order. So after a temporary failure, later chunks leave
    // out the items of that key, and a second run sends them in order.
    let mut failed_concurrency_keys: HashMap<_, Error> = HashMap::new();
    let concurrency_key_of = |item: &ScheduleRequest| {
        item.concurrency.as_ref().map(|concurrency| (item.namespace.clone(), concurrency.key.clone()))
    };
    for chunk in items.chunks(BATCH_ITEMS_MAX) {
        let earlier_errors: Vec<Option<Error>> =
            chunk.iter().map(|item| failed_concurrency_keys.get(&concurrency_key_of(item)?).cloned()).collect();
        let sent = chunk.iter().zip(&earlier_errors).filter(|(_, error)| error.is_none()).map(|(item, _)| item.clone());
        let responses = context.client.batch_schedule(sent.collect()).await;
        // Every item has an id, given or generated. Report it, so that the caller can retry safely.
        let mut responses = item_results(responses).into_iter();
        // An item that was left out gets the earlier error of its concurrency key.
        for (item, held_back) in chunk.iter().zip(earlier_errors) {
            match held_back.map(Err).or_else(|| responses.next()).expect("every item that was sent has a result") {
                Ok(response) => {
                    already_ended += usize::from(has_ended(&response));
                    warn_if_trigger_already_ended(context.out.format, &response, item.if_exists());
                    results.record_success(
                        &response.id,
                        json::to_value(&response)?,
                        describe_scheduled(&response, item.if_exists()),
                    );
                }
                Err(error) => {
                    let is_temporary = error.is_retryable()
                        || error.reason().is_some_and(|reason| reason.as_str() == "QUOTA_EXCEEDED");
                    failed_concurrency_keys
                        .extend(concurrency_key_of(item).filter(|_| is_temporary).map(|key| (key, error.clone())));
                    results.record_failure(&item.id, error);
                }
            }
        }
    }
    let note = if already_ended > 0 { format!(", {already_ended} had ended before") } else { String::new() };
    print_note(
        context.out.format,
        &format!("{} scheduled, {} refused{note}", results.success_count - already_ended, results.failure_count()),
    );
    results.print_and_get_exit_code(context)
}

/// Reads a request that may have `at` or `in` instead of `when`. They are parsed as on the command line.
pub(super) fn parse_request_with_due_time<M: Name + Default>(
    object: RawJson<'_>,
    when_field: fn(&mut M) -> &mut Option<When>,
) -> Result<M, Failure> {
    let when = match (text_member(object, "at")?, text_member(object, "in")?) {
        (Some(_), Some(_)) => return Err(Failure::error("at and in exclude each other")),
        (Some(at), None) => Some(time_arguments::parse_at_option(&at)?),
        (None, Some(after)) => {
            Some(when::When::After(duration::to_proto(duration::parse(&after).map_err(Failure::error)?)))
        }
        (None, None) => None,
    };
    let mut request = json::parse_object_except(object, &["at", "in"])?;
    if let Some(when) = when {
        let before = when_field(&mut request).get_or_insert_default().when.replace(when.clone());
        if before.is_some_and(|before| before != when) {
            return Err(Failure::error("when: expected one of at, in, when, got different times"));
        }
    }
    Ok(request)
}

fn text_member<'a>(object: RawJson<'a>, key: &str) -> Result<Option<Cow<'a, str>>, Failure> {
    let Some(value) = object.get(key).map_err(json::failure)? else { return Ok(None) };
    value
        .decode_string()
        .map_err(json::failure)?
        .ok_or_else(|| Failure::error(format!("{key}: {value} is not text")))
        .map(Some)
}

/// Parses one line of a batch.
fn parse_line(line: &str) -> Result<ScheduleRequest, Failure> {
    let line = Document::parse(line).map_err(json::failure)?;
    if listed_line::is_listed_trigger(line.json())? {
        return listed_line::parse_replacement(line.json());
    }
    let mut request = parse_request_with_due_time(line.json(), |request: &mut ScheduleRequest| &mut request.when)?;
    if request.when.is_none() && !request.has_links() {
        return Err(Failure::error("a due time is required: at, in or when"));
    }
    if request.topic.is_empty() {
        return Err(Failure::error("topic: is missing"));
    }
    // With `if_exists` RESTART, the line must have its own id.
    if request.id.is_empty() && !request.restarts() {
        request.id = id_for(&request, new_id());
    }
    Ok(request)
}

/// Reads a file, or standard input for `-`.
pub fn read_file_or_stdin(file: &Path, flag: &str) -> Result<Bytes, Failure> {
    let usage_error = |error: std::io::Error| {
        Failure::usage(flag, format!("{}: {error}", file.display()), "a file that can be read, or -")
    };
    text_file::read_unlimited(file).map(Bytes::from).map_err(usage_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_may_be_short_or_in_full() {
        let short = parse_line(r#"{"topic":"t","id":"x","in":"5m","payloadText":"종"}"#).expect("it is right");
        assert_eq!(short.payload, "종".as_bytes());
        let full = r#"{"topic":"t","id":"x","when":{"after":"300s"},"payload":"7KKF"}"#;
        assert_eq!(parse_line(full).expect("it is right"), short);
        assert_eq!(parse_line(r#"{"topic":"t","in":"1s"}"#).expect("it is right").id.len(), 36);
        let both = parse_line(r#"{"topic":"t","id":"x","in":"5m","payload":"","payloadText":"종"}"#);
        assert_eq!(both.expect("it is right"), short);
        let exact = parse_line(r#"{"topic":"t","in":"5m","when":{"after":"300s"},"payloadJson":{"won": 1.10}}"#);
        assert_eq!(exact.expect("it is right").payload, r#"{"won":1.10}"#);
    }

    #[test]
    fn a_label_has_one_value() {
        let labels =
            |texts: [&str; 2]| label_map(&texts.map(|text| parse_label(text).expect(text))).map(|map| map.len()).ok();
        assert_eq!([["a=1", "b=2"], ["a=1", "a=1"], ["a=1", "a=2"]].map(labels), [Some(2), Some(1), None]);
    }

    #[test]
    fn invalid_lines_report_their_error() {
        for (line, expected) in [
            ("[1]", "expected an object"),
            (r#"{"topic":"t"}"#, "a due time is required"),
            (r#"{"in":"5m"}"#, "topic: is missing"),
            (r#"{"topic":"t","in":5}"#, "in: 5 is not text"),
            (r#"{"topic":"t","in":"5m","at":"2027-02-14 UTC"}"#, "exclude each other"),
            (r#"{"topic":"t","in":"5m","prio":1}"#, "prio"),
            (r#"{"topic":"t","in":"5m","in":"6m"}"#, "in: expected one value"),
            (r#"{"topic":"t","in":"5m","when":{"after":"6m"}}"#, "when: expected one of"),
            (r#"{"topic":"t","in":"5m","payload":"YQ==","payloadText":"b"}"#, "payload: expected one of"),
        ] {
            let failure = parse_line(line).expect_err(line);
            assert!(failure.message().contains(expected), "{line}: {}", failure.message());
        }
    }
}
