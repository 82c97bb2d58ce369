//! Runs the scripts in `tests/scripts`. The `README.txt` there describes their syntax.
//!
//! Each case runs twice: once with every entry written before the next is applied, and once with all entries in one
//! overlay.

mod queries;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use bytes::Bytes;
use scheduler::command::*;
use scheduler::lane::{Class, Generation, LaneId, Position};
use scheduler::machine::{FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::reply::{Receipt, Refusal, Reply, TriggerStatus};
use scheduler::store::Read;
use scheduler::time::Timestamp;

use self::queries::answer;
use crate::machine::harness::{NAMESPACE, entry_at_level, request};
use crate::machine::stock::Stock;

macro_rules! scripts {
    ($($name:ident),* $(,)?) => { $(
        mod $name {
            #[test]
            fn holds() {
                super::run_file(concat!(stringify!($name), ".script"));
            }
        }
    )* };
}

scripts!(
    schedule,
    cancel,
    reschedule,
    requests,
    outcomes,
    runs,
    pause,
    rate,
    dead_letters,
    retention,
    list,
    counts,
    business,
    abort,
    snooze,
    retries,
    restart,
    taken_ids
);

#[test]
fn every_script_has_a_test() {
    let here = include_str!("mod.rs");
    for file in std::fs::read_dir(folder()).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        if let Some(stem) = name.strip_suffix(".script") {
            assert!(here.split(['(', ',', ')', ' ', '\n']).any(|word| word == stem), "{name} is run by no test");
        }
    }
}

fn folder() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts")
}

/// A line with its number.
type Line<'t> = (usize, &'t str);

fn run_file(name: &str) {
    let text = std::fs::read_to_string(folder().join(name)).unwrap();
    let mut cases: Vec<(&str, u32, Vec<Line<'_>>)> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap().trim_end();
        if let Some(title) = line.strip_prefix("case: ") {
            cases.push((title, FEATURE_LEVEL, Vec::new()));
        } else if let Some((level, title)) = line.strip_prefix("case of level ").and_then(|rest| rest.split_once(": "))
        {
            cases.push((title, level.parse().unwrap(), Vec::new()));
        } else if !line.is_empty() {
            cases.last_mut().expect("a case before the first line").2.push((number + 1, line));
        }
    }
    assert!(!cases.is_empty(), "{name} has no case");
    let mut failures = String::new();
    for (title, level, lines) in &cases {
        for together in [false, true] {
            for failure in run_case(*level, lines, together) {
                let _ = writeln!(failures, "{name}, {title} (all in one overlay: {together}), {failure}");
            }
        }
    }
    assert!(failures.is_empty(), "\n{failures}");
}

fn run_case(level: u32, lines: &[Line<'_>], together: bool) -> Vec<String> {
    let mut machine = Machine::new(Stock);
    let mut store = MemoryStore::default();
    let mut failures = Vec::new();
    let mut entries: Vec<(_, Vec<Line<'_>>, Vec<Line<'_>>)> = Vec::new();
    for &(number, line) in lines {
        if let Some(time) = line.strip_prefix('@') {
            let (time, level) = time.split_once(" level=").map_or((time, level), |(at, to)| (at, to.parse().unwrap()));
            let time = time.parse().unwrap_or_else(|_| panic!("line {number}: time {time}"));
            entries.push(((time, level), Vec::new(), Vec::new()));
            continue;
        }
        let (_, commands, reads) =
            entries.last_mut().unwrap_or_else(|| panic!("line {number}: before the first entry"));
        match line.trim().strip_prefix("? ") {
            Some(question) => reads.push((number, question)),
            None if reads.is_empty() => commands.push((number, line.trim())),
            None => panic!("line {number}: a command behind a question, which is asked after the whole entry"),
        }
    }
    let empty = MemoryStore::default();
    let mut whole = Overlay::new(&empty);
    for (number, ((time, level), commands, reads)) in entries.into_iter().enumerate() {
        let kinds = commands.iter().map(|&(line, text)| command(line, text, &machine)).collect();
        let bytes = entry_at_level(level, time, kinds);
        let index = number as u64 + 1;
        let applied = if together {
            machine.apply(index, bytes, &mut whole).unwrap()
        } else {
            store.apply(&mut machine, index, bytes).unwrap()
        };
        for (&(line, text), reply) in commands.iter().zip(&applied.replies) {
            check(line, text, &show(reply), &mut failures);
        }
        let now: &dyn Read = if together { &whole } else { &store };
        for (line, text) in reads {
            check(line, text, &answer(line, text, now, &machine), &mut failures);
        }
    }
    failures
}

/// Checks a result. After `=>`, it must contain every expected word. After `==`, it must be equal.
fn check(line: usize, text: &str, found: &str, failures: &mut Vec<String>) {
    let holds = if let Some((_, expected)) = text.split_once(" ==") {
        expected.trim() == found
    } else {
        let (_, expected) = text.split_once(" => ").unwrap_or_else(|| panic!("line {line}: nothing expected"));
        let words: Vec<&str> = found.split(' ').collect();
        expected.split_whitespace().all(|word| words.contains(&word))
    };
    if !holds {
        failures.push(format!("line {line}: {text}\n    found: {found}"));
    }
}

/// The words of a command: positional ones, and `name=value` pairs.
struct Words<'t> {
    line: usize,
    bare: Vec<&'t str>,
    named: BTreeMap<&'t str, &'t str>,
}

impl<'t> Words<'t> {
    fn of(line: usize, text: &'t str) -> Self {
        let said = text.split(" => ").next().unwrap().split(" ==").next().unwrap();
        let (named, bare): (Vec<&str>, Vec<&str>) = said.split_whitespace().partition(|word| word.contains('='));
        let named = named.iter().filter_map(|word| word.split_once('=')).collect();
        Words { line, bare, named }
    }

    fn number(&self, name: &str, default: u64) -> u64 {
        self.named.get(name).map_or(default, |value| self.parse(value))
    }

    fn parse(&self, value: &str) -> u64 {
        value.parse().unwrap_or_else(|_| panic!("line {}: number {value}", self.line))
    }

    fn text(&self, name: &str, default: &str) -> String {
        (*self.named.get(name).unwrap_or(&default)).to_owned()
    }

    /// Parses `index.place`.
    fn generation(&self, value: &str) -> Generation {
        let (index, place) = value.split_once('.').unwrap_or_else(|| panic!("line {}: generation {value}", self.line));
        Generation::new(self.parse(index), self.parse(place) as usize)
    }

    /// Parses `due:index.place`.
    fn position(&self, value: &str) -> Position {
        let (due, generation) = value.split_once(':').unwrap_or_else(|| panic!("line {}: position {value}", self.line));
        Position { due: Timestamp::from_millis(self.parse(due)), generation: self.generation(generation) }
    }

    fn expected_generation(&self) -> u64 {
        self.named.get("gen").map_or(0, |value| self.generation(value).number())
    }

    /// Parses a request id: `number@time`, or `number` for one without a time.
    fn request(&self) -> Bytes {
        let Some(value) = self.named.get("req") else { return Bytes::new() };
        let Some((number, time)) = value.split_once('@') else {
            return Bytes::from(vec![0x40 | self.parse(value) as u8; 16]);
        };
        request(self.parse(number) as u8, self.parse(time))
    }

    fn when(&self) -> Option<When> {
        let at = self.named.get("at").map(|value| When::At(self.parse(value)));
        at.or_else(|| self.named.get("after").map(|value| When::After(self.parse(value))))
    }

    fn if_exists(&self) -> IfExists {
        match self.bare.get(2) {
            Some(&"keep") => IfExists::Keep,
            Some(&"replace") => IfExists::Replace,
            Some(&"restart") => IfExists::Restart,
            _ => IfExists::Same,
        }
    }

    fn id(&self) -> String {
        self.bare.get(1).unwrap_or_else(|| panic!("line {}: no id", self.line)).to_string()
    }

    fn report(&self) -> Option<DeliveryRef> {
        Some(DeliveryRef {
            namespace: NAMESPACE.into(),
            id: self.id(),
            generation: self.expected_generation(),
            fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: self.number("token", 1) }),
            attempt: self.number("attempt", 1) as u32,
            executor: self.text("by", "e1"),
            delivered_ms: None,
        })
    }

    /// Parses `topic/class`.
    fn lane(&self, machine: &Machine<Stock>) -> LaneId {
        let value = self.id();
        let (topic, class) = value.split_once('/').unwrap_or_else(|| panic!("line {}: lane {value}", self.line));
        let topic =
            machine.topics().find(NAMESPACE, topic).unwrap_or_else(|| panic!("line {}: topic {topic}", self.line));
        topic.lane(class_of(class))
    }
}

fn class_of(name: &str) -> Class {
    match name {
        "high" => Class::High,
        "normal" => Class::Normal,
        "low" => Class::Low,
        "retry" => Class::Retry,
        "high-retry" => Class::HighRetry,
        "low-retry" => Class::LowRetry,
        "dead" => Class::Dead,
        _ => panic!("class {name}"),
    }
}

fn command(line: usize, text: &str, machine: &Machine<Stock>) -> CommandKind {
    let words = Words::of(line, text);
    let (namespace, request) = (NAMESPACE.to_owned(), words.request());
    let expected_generation = words.expected_generation();
    match words.bare[0] {
        "schedule" => CommandKind::Schedule(schedule(&words)),
        "cancel" => CommandKind::Cancel(Cancel { namespace, id: words.id(), expected_generation, request_id: request }),
        "reschedule" => CommandKind::Reschedule(Reschedule {
            namespace,
            id: words.id(),
            expected_generation,
            request_id: request,
            when: words.when(),
            ..Reschedule::default()
        }),
        "run-now" => {
            CommandKind::RunNow(RunNow { namespace, id: words.id(), expected_generation, request_id: request })
        }
        "requeue" => CommandKind::Requeue(Requeue {
            namespace,
            id: words.id(),
            expected_generation,
            request_id: request,
            keeps_deadline: false,
        }),
        "drop" => CommandKind::Drop(Drop { namespace, id: words.id(), expected_generation, request_id: request }),
        "complete" => {
            let business = words.text("do", "").replace('_', " ").into();
            CommandKind::Complete(Complete {
                delivery: words.report(),
                business_command: business,
                output: Default::default(),
            })
        }
        "retry" => CommandKind::Retry(Retry {
            delivery: words.report(),
            error: words.text("error", ""),
            retry_after_ms: words.number("after", 0),
            lease_expired: words.bare.contains(&"expired"),
            snooze: words.bare.contains(&"snooze"),
            retry_after_is_minimum: words.bare.contains(&"at-least"),
            no_effect: words.bare.contains(&"no-effect"),
            retry_immediately: words.bare.contains(&"at-once"),
        }),
        "abort" => {
            let undelivered_generation = words.named.get("undelivered").map_or(0, |at| words.generation(at).number());
            CommandKind::Abort(Abort {
                namespace,
                id: words.id(),
                expected_generation,
                request_id: request,
                undelivered_generation,
            })
        }
        "retry-now" => {
            CommandKind::RetryNow(RetryNow { namespace, id: words.id(), expected_generation, request_id: request })
        }
        "fail" => CommandKind::Fail(Fail { delivery: words.report(), error: words.text("error", "") }),
        "skip-late" => CommandKind::SkipLate(SkipLate {
            namespace,
            id: words.id(),
            generation: expected_generation,
            was_never_delivered: false,
        }),
        "run" => {
            let positions: Vec<_> = words.bare[2..].iter().map(|value| words.position(value)).collect();
            crate::machine::harness::run(words.lane(machine).number(), &positions)
        }
        "floor" => {
            let position = words.position(words.bare[2]);
            let (due, generation) = (position.due.as_millis(), position.generation.number());
            CommandKind::RaiseFloor(RaiseFloor { lane: words.lane(machine).number(), due, generation })
        }
        "release" => {
            let position = words.position(words.bare[2]);
            let (due, generation) = (position.due.as_millis(), position.generation.number());
            CommandKind::Release(Release { lane: words.lane(machine).number(), due, generation })
        }
        "topic" => CommandKind::SetTopic(SetTopic {
            namespace,
            topic: words.id(),
            version: words.number("version", 1),
            settings: Some(TopicSettings {
                paused: words.bare.contains(&"paused"),
                lease_ms: words.number("lease", 30_000),
                retry: Some(RetryPolicy {
                    max_attempts: words.number("attempts", 5) as u32,
                    initial_backoff_ms: 1_000,
                    max_backoff_ms: 60_000,
                    multiplier_percent: 200,
                    jitter_percent_plus_one: 1,
                }),
                rate_milli_per_second: words.number("rate", 0),
                concurrency_per_partition: 0,
                retention_ms: words.number("retention", 604_800_000),
                rate_per_second_total: 0,
                concurrency_total: 0,
                pause: None,
                lateness_target_ms: 0,
                max_run_ms: words.number("max-run", 0),
                history: 0,
                deadline_ms: 0,
                retry_origin: None,
                pause_stamp: 0,
            }),
        }),
        "business" => CommandKind::Business(Business { namespace, body: words.bare[1..].join(" ").into() }),
        other => panic!("line {line}: command {other}"),
    }
}

fn schedule(words: &Words<'_>) -> Schedule {
    let retry = words.named.get("attempts").map(|value| RetryPolicy {
        max_attempts: words.parse(value) as u32,
        jitter_percent_plus_one: 1,
        ..RetryPolicy::default()
    });
    let label = words.named.get("label").and_then(|value| value.split_once(':'));
    Schedule {
        namespace: words.text("namespace", NAMESPACE),
        id: words.id(),
        topic: words.text("topic", "mail"),
        when: words.when(),
        payload: words.text("payload", "").into(),
        labels: label.map(|(key, value)| Label { key: key.into(), value: value.into() }).into_iter().collect(),
        priority: class_of(&words.text("class", "normal")) as u32,
        retry,
        dead_letter_lateness_ms: words.number("skip", 0),
        fingerprint: words.number("fp", 1),
        local_time: words.named.get("zone").map(|&zone| LocalTime { zone: zone.into(), ..LocalTime::default() }),
        if_exists: words.if_exists().into(),
        request_id: words.request(),
        ..Schedule::default()
    }
}

fn show_receipt(receipt: &Receipt) -> String {
    let outcome = match receipt.outcome {
        TriggerStatus::Scheduled => "scheduled",
        TriggerStatus::Fired => "fired",
        TriggerStatus::Completed => "completed",
        TriggerStatus::Cancelled => "cancelled",
        TriggerStatus::DeadLettered => "dead",
        TriggerStatus::Retrying => "retrying",
        TriggerStatus::Aborted => "aborted",
    };
    let fired = receipt.fired.map_or("-".to_owned(), |fired| format!("{}/{}", fired.time.as_millis(), fired.index));
    let token = receipt.fencing_token.map_or("-".to_owned(), |token| token.counter.to_string());
    format!(
        "outcome={outcome} gen={}.{} due={} fired={fired} decided={}/{} by={} attempt={} token={token}",
        receipt.generation.log_index(),
        receipt.generation.place_in_entry(),
        receipt.due.as_millis(),
        receipt.decided_at.as_millis(),
        receipt.log_index,
        if receipt.executor.is_empty() { "-" } else { &receipt.executor },
        receipt.attempt,
    )
}

fn show_position(position: Position) -> String {
    format!("{}:{}.{}", position.due.as_millis(), position.generation.log_index(), position.generation.place_in_entry())
}

fn show(reply: &Reply) -> String {
    match reply {
        Reply::Scheduled { receipt, replayed, local_time: local } => {
            let again = if *replayed { "again" } else { "new" };
            let zone = local.as_ref().map_or("-", |local| &local.zone);
            format!("scheduled {again} zone={zone} {}", show_receipt(receipt))
        }
        Reply::KeptOrReplaced { receipt, .. } => format!("existed {}", show_receipt(receipt)),
        Reply::Transacted { replies, .. } => replies.iter().map(show).collect::<Vec<_>>().join("; "),
        Reply::Moved(receipt) => format!("moved {}", show_receipt(receipt)),
        Reply::Ended(receipt) => format!("ended {}", show_receipt(receipt)),
        Reply::OutcomeDecided(receipt) => format!("decided {}", show_receipt(receipt)),
        Reply::AlreadyDecided(receipt) => format!("already-decided {}", show_receipt(receipt)),
        Reply::Superseded => "superseded".to_owned(),
        Reply::RunDecided { rejected } => {
            let rejected: Vec<_> = rejected.iter().map(|&position| show_position(position)).collect();
            format!("run rejected=[{}]", rejected.join(","))
        }
        Reply::ChildrenClosed(counts) => format!("closed {counts:?}"),
        Reply::Done => "done".to_owned(),
        Reply::Business(body) => format!("business {}", String::from_utf8_lossy(body)),
        Reply::Refused(refusal) => format!("refused {}", show_refusal(refusal)),
    }
}

fn show_refusal(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NotFound => "not-found".to_owned(),
        Refusal::AlreadyExists(receipt) => format!("already-exists {}", show_receipt(receipt)),
        Refusal::IdInOtherTopic(receipt) => format!("id-in-other-topic {}", show_receipt(receipt)),
        Refusal::IdHasEnded(receipt) => format!("id-has-ended {}", show_receipt(receipt)),
        Refusal::IdHasFired(receipt) => format!("id-has-fired {}", show_receipt(receipt)),
        Refusal::AlreadyFired(receipt) => format!("already-fired {}", show_receipt(receipt)),
        Refusal::AlreadyEnded(receipt) => format!("already-ended {}", show_receipt(receipt)),
        Refusal::NotDeadLettered(receipt) => format!("not-dead {}", show_receipt(receipt)),
        Refusal::NotRetrying(receipt) => format!("not-retrying {}", show_receipt(receipt)),
        Refusal::VersionMismatch { found, .. } => {
            let found = Generation::from_number(*found);
            format!("version-mismatch found={}.{}", found.log_index(), found.place_in_entry())
        }
        Refusal::RequestTooOld { window_ms } => format!("request-too-old window={window_ms}"),
        Refusal::BeyondHorizon { due, horizon } => {
            format!("beyond-horizon due={} horizon={}", due.as_millis(), horizon.as_millis())
        }
        Refusal::StaleTopicVersion { given, found } => format!("stale-version given={given} found={found}"),
        Refusal::TooManyTopics { max } => format!("too-many-topics max={max}"),
        Refusal::TooManyNamespaces { max } => format!("too-many-namespaces max={max}"),
        Refusal::Operation { index, refusal } => format!("operation {index} {}", show_refusal(refusal)),
        Refusal::Link { id, problem } => format!("link {id} {problem:?}"),
        Refusal::Invalid { field, .. } => format!("invalid {field}"),
        Refusal::Business(body) => format!("business {}", String::from_utf8_lossy(body)),
    }
}
