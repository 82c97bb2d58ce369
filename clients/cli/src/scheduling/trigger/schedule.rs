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
use protojson::{Document, Error as JsonError, Json, Member};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::{Format, remark};
use crate::common::table::clean;
use crate::common::when::WhenOptions;
use crate::common::{duration, json, text_file, timestamp, when as words};
use crate::scheduling::retry::RetryOptions;
use crate::scheduling::trigger::batch::Results;
use crate::scheduling::trigger::links::Links;
use crate::scheduling::trigger::list::{label, label_map};
use crate::scheduling::trigger::state_name;

/// The maximum number of items in one call.
const BATCH: usize = 1_000;

#[derive(clap::Args)]
pub struct Options {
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
    content: Content,
    #[command(flatten)]
    links: Links,
    /// The rule for an id that is already in use. With --batch, the default for lines without a rule.
    #[arg(long, value_enum, value_name = "RULE")]
    if_exists: Option<Rule>,
    /// Your id for this request, with --if-exists replace or restart. A retry with the same id returns the first
    /// response, and does not undo a later replacement.
    #[arg(long, value_name = "TEXT", requires = "if_exists")]
    request_id: Option<String>,
    /// Schedules many triggers from a file with one JSON request per line; - is standard input. Besides the fields of
    /// the protocol, a line may have `payloadText`, and `at` or `in` as on the command line.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "id", "what", "when", "labels", "shard_key",
        "priority", "max_attempts", "initial_backoff", "max_backoff", "skip_when_later_than", "local_policy",
        "traceparent", "request_id", "Links"])]
    batch: Option<PathBuf>,
}

/// The fields of a trigger other than its topic, id and due time.
#[derive(clap::Args)]
pub(super) struct Content {
    /// The payload for the executor, as text.
    #[arg(long, value_name = "TEXT", group = "what")]
    payload: Option<String>,
    /// Reads the payload from a file; - is standard input.
    #[arg(long, value_name = "FILE", group = "what")]
    payload_file: Option<PathBuf>,
    /// A label, as in customer=42. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    /// The key that determines which executor gets the trigger (default: the id).
    #[arg(long)]
    shard_key: Option<String>,
    /// The priority within the topic.
    #[arg(long, value_enum)]
    priority: Option<Class>,
    #[command(flatten)]
    retry: RetryOptions,
    /// Dead-letters the trigger if its first delivery would be later than this: 1s to 30d.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    skip_when_later_than: Option<Duration>,
    /// A W3C trace context, which is passed to the executor with every attempt.
    #[arg(long, value_name = "TEXT")]
    traceparent: Option<String>,
}

/// The rule for an id that is already in use.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Rule {
    /// The default: identical content changes nothing, and different content is rejected.
    Same,
    /// Keeps the existing trigger.
    Keep,
    /// Replaces the existing trigger, unless it has fired or ended.
    Replace,
    /// Like replace, but also starts a new trigger if the old one has ended or is a dead letter. Needs an id.
    Restart,
}

/// The priority within a topic.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Class {
    /// Dispatched first.
    High,
    /// The default.
    Normal,
    /// Dispatched last.
    Low,
}

impl From<Class> for Priority {
    fn from(class: Class) -> Priority {
        match class {
            Class::High => Priority::High,
            Class::Normal => Priority::Normal,
            Class::Low => Priority::Low,
        }
    }
}

pub async fn run(context: &mut Context, options: Options) -> Result<u8, Failure> {
    let if_exists = match options.if_exists {
        None => IfExists::Unspecified,
        Some(Rule::Same) => IfExists::Same,
        Some(Rule::Keep) => IfExists::Keep,
        Some(Rule::Replace) => IfExists::Replace,
        Some(Rule::Restart) => IfExists::Restart,
    };
    if let Some(file) = &options.batch {
        return batch(context, file, if_exists).await;
    }
    let content = options.links.added_to(options.content.request()?);
    let generated = || if if_exists == IfExists::Restart { String::new() } else { id_for(&content, new_id()) };
    let request = ScheduleRequest {
        topic: options.topic.unwrap_or_default(),
        id: options.id.unwrap_or_else(generated),
        when: if content.has_links() { options.when.when()? } else { Some(options.when.required()?) },
        if_exists: if_exists.into(),
        request_id: options.request_id.unwrap_or_default(),
        ..content
    };
    let answer = context.client.schedule_request(request).await?;
    context.out.print(&answer, &sentence(&answer, if_exists))?;
    context.out.flush()?;
    warn_if_ended(context.out.format, &answer, if_exists);
    Ok(0)
}

impl Content {
    /// Returns a request in which only these fields are set.
    pub fn request(self) -> Result<ScheduleRequest, Failure> {
        let payload = match (self.payload, &self.payload_file) {
            (Some(text), _) => Bytes::from(text),
            (None, Some(file)) => read(file, "--payload-file")?,
            (None, None) => Bytes::new(),
        };
        let priority = self.priority.map_or(Priority::Unspecified, Priority::from);
        Ok(ScheduleRequest {
            traceparent: self.traceparent.unwrap_or_default(),
            shard_key: self.shard_key.unwrap_or_default(),
            payload,
            labels: label_map(&self.labels)?,
            priority: priority.into(),
            retry: self.retry.policy(),
            late: self
                .skip_when_later_than
                .map(|lateness| LatePolicy { skip_when_later_than: Some(duration::proto(lateness)) }),
            ..ScheduleRequest::default()
        })
    }
}

/// Describes a response in one line.
pub(super) fn sentence(answer: &ScheduleResponse, if_exists: IfExists) -> String {
    let outcome = answer.receipt.as_ref().map_or(Outcome::Scheduled, Receipt::outcome);
    let (id, generation) = (clean(&answer.id), answer.generation);
    let again = match (answer.existed, if_exists) {
        (true, IfExists::Keep) if outcome != Outcome::Scheduled => {
            let state = outcome.as_str_name().trim_start_matches("OUTCOME_");
            return format!("{id} is {state}, generation {generation} (kept)");
        }
        (true, IfExists::Keep) => " (kept)",
        _ if answer.replayed => " (scheduled before)",
        (true, IfExists::Restart) => " (restarted)",
        (true, _) => " (replaced)",
        (false, _) => "",
    };
    match answer.state() {
        // Servers before 0.3.0 leave the state unset.
        TriggerState::Unspecified | TriggerState::Scheduled => {}
        TriggerState::Fired if !answer.replayed => {}
        state => return format!("{id} is {}, generation {generation}{again}", state_name(state)),
    }
    format!("{id} is due {}, generation {generation}{again}", timestamp::both(answer.due))
}

fn has_ended(answer: &ScheduleResponse) -> bool {
    !matches!(answer.state(), TriggerState::Unspecified | TriggerState::Scheduled | TriggerState::Fired)
}

/// Warns if a request has succeeded without scheduling anything, because its id names a trigger that has ended.
pub(super) fn warn_if_ended(format: Format, answer: &ScheduleResponse, if_exists: IfExists) {
    if !has_ended(answer) {
        return;
    }
    let (id, state) = (clean(&answer.id), state_name(answer.state()));
    let hint = if if_exists == IfExists::Restart { "another --request-id" } else { "--if-exists restart" };
    remark(format, &format!("warning: nothing was scheduled: {id} is {state}\n  try: {hint} to start a new trigger"));
}

async fn batch(context: &mut Context, file: &Path, if_exists: IfExists) -> Result<u8, Failure> {
    let text = read(file, "--batch")?;
    let text = input::file::decode(&text)
        .map_err(|error| Failure::usage("--batch", error.to_string(), "one request in JSON on each line"))?;
    let mut items = Vec::new();
    // Parse all lines before sending any, so that a typo in the last line schedules nothing.
    for (number, line) in text.lines().enumerate().filter(|(_, line)| !input::text::plain(line).is_empty()) {
        items.push(item(line).map_err(|failure| {
            let message = format!("line {}: {}", number + 1, failure.message());
            Failure::usage("--batch", message, r#"{"topic":"orders","id":"order-1","in":"5m","payloadText":"hi"}"#)
        })?);
    }
    for item in items.iter_mut().filter(|item| item.if_exists() == IfExists::Unspecified) {
        item.set_if_exists(if_exists);
    }
    let (mut results, mut ended) = (Results::new(), 0);
    // Once an item has failed temporarily, later items of its key are not sent. A second run then keeps their order.
    let mut stopped: HashMap<_, Error> = HashMap::new();
    let key = |item: &ScheduleRequest| item.concurrency.as_ref().map(|it| (item.namespace.clone(), it.key.clone()));
    for chunk in items.chunks(BATCH) {
        let held: Vec<Option<Error>> = chunk.iter().map(|item| stopped.get(&key(item)?).cloned()).collect();
        let sent = chunk.iter().zip(&held).filter(|(_, error)| error.is_none()).map(|(item, _)| item.clone());
        let answers = context.client.batch_schedule(sent.collect()).await;
        // Every item has an id, given or generated. Report it, so that the caller can retry safely.
        let mut answers = answers.unwrap_or_else(|error| vec![Err(error); chunk.len()]).into_iter();
        for (item, held) in chunk.iter().zip(held) {
            match held.map(Err).or_else(|| answers.next()).expect("every item that was sent has a result") {
                Ok(answer) => {
                    ended += usize::from(has_ended(&answer));
                    warn_if_ended(context.out.format, &answer, item.if_exists());
                    results.done(&answer.id, json::value(&answer)?, sentence(&answer, item.if_exists()));
                }
                Err(error) => {
                    let is_temporary =
                        error.is_retryable() || error.reason().is_some_and(|it| it.as_str() == "QUOTA_EXCEEDED");
                    stopped.extend(key(item).filter(|_| is_temporary).map(|key| (key, error.clone())));
                    results.failed(&item.id, error);
                }
            }
        }
    }
    let note = if ended > 0 { format!(", {ended} had ended before") } else { String::new() };
    remark(context.out.format, &format!("{} scheduled, {} refused{note}", results.done - ended, results.refused()));
    results.print(context)
}

/// Reads a request that may have `at` or `in` instead of `when`. They are parsed as on the command line.
pub(super) fn read_timed<M: Name + Default>(
    object: Json<'_>,
    when_of: fn(&mut M) -> &mut Option<When>,
) -> Result<M, Failure> {
    let when = match (text_of(object, "at")?, text_of(object, "in")?) {
        (Some(_), Some(_)) => return Err(Failure::error("at and in exclude each other")),
        (Some(at), None) => Some(words::at(&at)?),
        (None, Some(after)) => {
            Some(when::When::After(duration::proto(duration::parse(&after).map_err(Failure::error)?)))
        }
        (None, None) => None,
    };
    // Some programs write an empty `payload` beside `payloadText`.
    let has_text = text_of(object, "payloadText")?.is_some();
    let is_left_out = |(name, value): &Member<'_>| has_text && name == "payload" && value.text() == Ok(Some("".into()));
    let members = object.without(&["at", "in"]).map_err(invalid)?.filter(|member| !is_left_out(member));
    let mut request = protojson::read(members).map_err(invalid)?;
    if let Some(when) = when {
        let before = when_of(&mut request).get_or_insert_default().when.replace(when.clone());
        if before.is_some_and(|before| before != when) {
            return Err(Failure::error("when: expected one of at, in, when, got different times"));
        }
    }
    Ok(request)
}

fn text_of<'a>(object: Json<'a>, key: &str) -> Result<Option<Cow<'a, str>>, Failure> {
    let Some(value) = object.get(key).map_err(invalid)? else { return Ok(None) };
    value.text().map_err(invalid)?.ok_or_else(|| Failure::error(format!("{key}: {value} is not text"))).map(Some)
}

fn invalid(error: JsonError) -> Failure {
    Failure::error(error.to_string())
}

/// Parses one line of a batch.
fn item(line: &str) -> Result<ScheduleRequest, Failure> {
    let line = Document::parse(line).map_err(invalid)?;
    let mut request = read_timed(line.json(), |request: &mut ScheduleRequest| &mut request.when)?;
    if request.when.is_none() && !request.has_links() {
        return Err(Failure::error("a due time is required: at, in or when"));
    }
    if request.topic.is_empty() {
        return Err(Failure::error("topic: is missing"));
    }
    if request.id.is_empty() && !request.restarts() {
        request.id = id_for(&request, new_id());
    }
    Ok(request)
}

/// Reads a file, or standard input for `-`.
pub fn read(file: &Path, flag: &str) -> Result<Bytes, Failure> {
    let failed = |error: std::io::Error| {
        Failure::usage(flag, format!("{}: {error}", file.display()), "a file that can be read, or -")
    };
    text_file::all_bytes(file).map(Bytes::from).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_may_be_short_or_in_full() {
        let short = item(r#"{"topic":"t","id":"x","in":"5m","payloadText":"종"}"#).expect("it is right");
        assert_eq!(short.payload, "종".as_bytes());
        let full = r#"{"topic":"t","id":"x","when":{"after":"300s"},"payload":"7KKF"}"#;
        assert_eq!(item(full).expect("it is right"), short);
        assert_eq!(item(r#"{"topic":"t","in":"1s"}"#).expect("it is right").id.len(), 36);
        let both = item(r#"{"topic":"t","id":"x","in":"5m","payload":"","payloadText":"종"}"#);
        assert_eq!(both.expect("it is right"), short);
        let exact = item(r#"{"topic":"t","in":"5m","when":{"after":"300s"},"payloadJson":{"won": 1.10}}"#);
        assert_eq!(exact.expect("it is right").payload, r#"{"won":1.10}"#);
    }

    #[test]
    fn a_label_has_one_value() {
        let labels =
            |texts: [&str; 2]| label_map(&texts.map(|text| label(text).expect(text))).map(|map| map.len()).ok();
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
            let failure = item(line).expect_err(line);
            assert!(failure.message().contains(expected), "{line}: {}", failure.message());
        }
    }
}
