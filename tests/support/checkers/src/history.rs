//! The recorded history of a run: operations with their times and outcomes, deliveries, completions and final reads.
//!
//! All times come from one clock: that of the machine on which the recorder and the executors run.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead, Write};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The namespace and id of a trigger.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Key {
    pub namespace: String,
    /// Unique within the namespace.
    pub id: String,
}

impl Key {
    pub fn new(namespace: impl Into<String>, id: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), id: id.into() }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.id)
    }
}

impl From<Key> for String {
    fn from(key: Key) -> Self {
        key.to_string()
    }
}

/// The error for a key that has no slash between namespace and id.
#[derive(Debug, thiserror::Error)]
#[error("a key is namespace/id")]
pub struct NotAKey;

impl FromStr for Key {
    type Err = NotAKey;
    fn from_str(text: &str) -> Result<Self, NotAKey> {
        // A namespace cannot contain a slash, but an id can.
        let (namespace, id) = text.split_once('/').ok_or(NotAKey)?;
        Ok(Self::new(namespace, id))
    }
}

impl TryFrom<String> for Key {
    type Error = NotAKey;
    fn try_from(text: String) -> Result<Self, NotAKey> {
        text.parse()
    }
}

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A client made a call.
    Operation(Operation),
    /// An executor received a trigger.
    Delivery(Delivery),
    /// A delivery went back to the server without using an attempt.
    Returned(Returned),
    /// The server responded to an executor's report.
    Completion(Completion),
    /// A linearizable read returned a trigger's state after the run had settled.
    FinalRead(FinalRead),
}

/// A call of a client, with all its retries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Operation {
    /// The id of the caller. Each caller makes one call at a time.
    pub client: u64,
    pub trigger: Key,
    pub request: Request,
    /// The time before the first byte was sent, in microseconds since the Unix epoch.
    pub invoked_us: i64,
    /// The time after the response was read, or `None` if no response came.
    pub returned_us: Option<i64>,
    pub outcome: Outcome,
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Schedule {
        /// The requested due time, or `None` if the request gave a delay.
        due_ms: Option<i64>,
        /// The [`checksum`](crate::triggers::content::checksum) of payload and labels, if it was recorded.
        #[serde(default)]
        content: Option<u32>,
    },
    Cancel {
        /// 0 matches any generation.
        expected_generation: u64,
    },
    Reschedule {
        /// The new due time, or `None` if the request gave a delay.
        due_ms: Option<i64>,
        /// 0 matches any generation.
        expected_generation: u64,
    },
    RunNow {
        /// 0 matches any generation.
        expected_generation: u64,
    },
    Abort {
        /// 0 matches any generation.
        expected_generation: u64,
    },
    RetryNow {
        /// 0 matches any generation.
        expected_generation: u64,
    },
    /// Linearizable read.
    Get,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A definite response, which may be a rejection by the state machine.
    Ok(Answer),
    /// The request was rejected before it was proposed. It had no effect.
    Fail {
        /// The server's error text.
        reason: String,
    },
    /// The outcome is unknown: the call timed out, or the connection broke.
    Info { reason: String },
}

impl Outcome {
    /// Returns the outcome of a Schedule that may have had several attempts. ALREADY_FIRED or ALREADY_ENDED then leaves
    /// open whether an earlier attempt created the trigger.
    #[must_use]
    pub fn of_retried_schedule(self) -> Self {
        match self {
            Self::Ok(Answer::Refused(Refusal::AlreadyFired)) => Self::Info { reason: "ALREADY_FIRED".into() },
            Self::Ok(Answer::Refused(Refusal::AlreadyEnded)) => Self::Info { reason: "ALREADY_ENDED".into() },
            outcome => outcome,
        }
    }
}

/// The position of the log entry that decided a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Decided {
    pub partition: u32,
    pub index: u64,
}

/// A definite response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// The response to schedule.
    Scheduled {
        /// The new generation.
        generation: u64,
        /// The resolved due time.
        due_ms: i64,
        decided: Decided,
        /// Whether the request was a duplicate.
        replayed: bool,
    },
    /// The response to cancel, or to an abort of a trigger that has not fired.
    Cancelled {
        /// The generation that was cancelled.
        generation: u64,
        decided: Decided,
    },
    /// The response to reschedule.
    Rescheduled {
        /// The new generation.
        generation: u64,
        /// The resolved due time.
        due_ms: i64,
        decided: Decided,
    },
    /// The response to run-now.
    Started {
        /// The new generation.
        generation: u64,
        decided: Decided,
    },
    /// The response to an abort of a trigger that has fired.
    Aborted {
        /// The generation that was aborted.
        generation: u64,
        decided: Decided,
        /// The receipt states that no executor has received the work.
        never_delivered: bool,
    },
    /// The response to retry-now.
    Retrying {
        /// The generation, which stays the same.
        generation: u64,
    },
    /// The response to get.
    Read { state: State, generation: u64, due_ms: i64 },
    /// A rejection by the state machine. The request had no effect.
    Refused(Refusal),
}

impl Answer {
    /// Returns the entry that decided a successful write, if the response names one.
    #[must_use]
    pub fn decided(&self) -> Option<Decided> {
        match self {
            Self::Scheduled { decided, .. }
            | Self::Cancelled { decided, .. }
            | Self::Rescheduled { decided, .. }
            | Self::Started { decided, .. }
            | Self::Aborted { decided, .. } => Some(*decided),
            Self::Retrying { .. } | Self::Read { .. } | Self::Refused(_) => None,
        }
    }
}

/// The reason why the state machine rejected a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// No such id.
    NotFound,
    /// The id exists with different content.
    AlreadyExists,
    /// The trigger has already fired.
    AlreadyFired,
    /// The trigger is already cancelled, aborted, completed or dead-lettered.
    AlreadyEnded,
    /// The trigger is not waiting for a retry.
    NotRetrying,
    /// The generation differs from the expected one.
    VersionMismatch,
}

impl Refusal {
    /// Parses an error reason. Returns `None` for reasons that reveal nothing about the trigger.
    #[must_use]
    pub fn from_reason(reason: &str) -> Option<Self> {
        Some(match reason {
            "NOT_FOUND" => Self::NotFound,
            "ALREADY_EXISTS" => Self::AlreadyExists,
            "ALREADY_FIRED" => Self::AlreadyFired,
            "ALREADY_ENDED" => Self::AlreadyEnded,
            "NOT_RETRYING" => Self::NotRetrying,
            "VERSION_MISMATCH" => Self::VersionMismatch,
            _ => return None,
        })
    }
}

/// The state of a trigger as the API shows it, or its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// No such id.
    Absent,
    /// Waiting for its due time.
    Scheduled,
    /// Released for delivery.
    Fired,
    Completed,
    /// Failed permanently, or its retries are exhausted.
    DeadLettered,
    Cancelled,
    /// Stopped after it fired.
    Aborted,
}

/// A fencing token. Tokens are ordered by epoch, then term, then counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Token {
    /// The cluster's epoch.
    pub epoch: u64,
    /// The leader's term.
    pub term: u64,
    /// A number that grows with each delivery.
    pub counter: u64,
}

/// The arrival of a trigger at an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    pub executor: String,
    pub trigger: Key,
    pub generation: u64,
    /// Counted from 1.
    pub attempt: u32,
    /// The server states that no executor has received this generation before.
    #[serde(default)]
    pub first: bool,
    pub token: Token,
    /// The partition whose leader sent the delivery.
    pub partition: u32,
    /// The due time in the delivery.
    pub due_ms: i64,
    /// The replicated time at which the trigger fired.
    pub fired_ms: i64,
    /// The [`checksum`](crate::triggers::content::checksum) of payload and labels, if it was recorded.
    #[serde(default)]
    pub content: Option<u32>,
    /// The time of arrival, in microseconds since the Unix epoch.
    pub received_us: i64,
}

/// A delivery after which the server may repeat the attempt number.
///
/// It is recorded when the executor sends its report, because the response may be lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Returned {
    pub trigger: Key,
    pub generation: u64,
    /// The token of the delivery.
    pub token: Token,
    /// Why the delivery uses no attempt.
    pub reason: ReturnReason,
}

/// The reason why a delivery uses no attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReturnReason {
    /// The executor released it before a handler started.
    Released,
    /// The handler postponed it.
    Snoozed,
    /// It had not arrived when the executor sent a hello, or it was an offer that never started. Only a recorder on the
    /// server's side sees such a delivery.
    Unlisted,
}

/// The outcome that an executor reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Report {
    Success,
    /// The attempt failed and should be retried.
    Retry,
    /// The attempt failed and must not be retried.
    Fail,
    /// The work is postponed without using an attempt.
    Snooze,
}

/// The server's verdict on a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReportVerdict {
    /// This report decided the outcome.
    Accepted,
    /// Another report had already decided the outcome.
    AlreadyDecided,
    /// The report is too old to count.
    Superseded,
    /// No such trigger.
    NotFound,
    /// The result is unknown. The executor sends the report again.
    Error,
}

/// The fields of a receipt that the checkers use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// The entry that decided the outcome.
    pub decided: Decided,
    pub generation: u64,
    pub due_ms: i64,
    /// The replicated time and the log index at which the trigger fired.
    pub fired: Option<(i64, u64)>,
    /// [`State::Fired`] while a retry is pending.
    pub outcome: State,
    /// The executor whose report was accepted.
    pub executor: String,
    /// The attempt that ended the trigger, counted from 1.
    pub attempt: u32,
    /// The trigger was aborted, and the receipt states that no executor has received it.
    #[serde(default)]
    pub never_delivered: bool,
}

/// An executor's report and the server's response to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Completion {
    pub executor: String,
    pub trigger: Key,
    pub generation: u64,
    /// The attempt number of the delivery.
    pub attempt: u32,
    /// The token of the delivery.
    pub token: Token,
    pub report: Report,
    pub verdict: ReportVerdict,
    /// The receipt in the response.
    pub receipt: Option<Facts>,
    /// The time at which the response was read, in microseconds since the Unix epoch.
    pub answered_us: i64,
}

/// The state of a trigger at the end of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FinalRead {
    pub trigger: Key,
    pub state: State,
    /// Empty if the trigger is absent.
    pub topic: String,
    /// 0 if the trigger is absent.
    pub generation: u64,
    pub due_ms: i64,
    /// Failed attempts so far.
    pub attempt: u32,
    /// Whether an executor holds the trigger under a lease.
    pub leased: bool,
    /// The due time of the next retry.
    pub retry_at_ms: Option<i64>,
    /// The receipt, once fired.
    pub receipt: Option<Facts>,
    /// The [`checksum`](crate::triggers::content::checksum) of payload and labels, while they are still stored.
    #[serde(default)]
    pub content: Option<u32>,
    /// The time of the read, in microseconds since the Unix epoch.
    pub read_us: i64,
}

/// A recorded run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Client calls.
    pub operations: Vec<Operation>,
    pub deliveries: Vec<Delivery>,
    /// Deliveries that used no attempt.
    pub returns: Vec<Returned>,
    /// Executors' reports with their responses.
    pub completions: Vec<Completion>,
    /// The newest final read of each trigger.
    pub final_reads: BTreeMap<Key, FinalRead>,
}

/// An error in reading a history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file cannot be read.
    #[error("cannot read the history: {0}")]
    Io(#[from] std::io::Error),
    /// A line is not a valid event.
    #[error("line {line} of the history: {error}")]
    Line {
        /// Counted from 1.
        line: usize,
        error: serde_json::Error,
    },
}

/// The numbers of records that were checked. A run without faults, deliveries or reads proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Operations with a definite response.
    pub answered: usize,
    /// Operations with an unknown outcome.
    pub unknown: usize,
    /// Operations that were rejected before they could have an effect.
    pub refused: usize,
    /// Deliveries seen by executors.
    pub deliveries: usize,
    /// Reports that were accepted.
    pub completions: usize,
    /// Triggers read at the end.
    pub final_reads: usize,
    /// Ids the black-box search decided.
    pub searched: usize,
    /// Ids for which the search reached a limit. The run is accepted only if this is 0.
    pub undecided: usize,
}

impl History {
    pub fn push(&mut self, event: Event) {
        match event {
            Event::Operation(operation) => self.operations.push(operation),
            Event::Delivery(delivery) => self.deliveries.push(delivery),
            Event::Returned(returned) => self.returns.push(returned),
            Event::Completion(completion) => self.completions.push(completion),
            Event::FinalRead(read) => {
                self.final_reads.insert(read.trigger.clone(), read);
            }
        }
    }

    /// Reads a history from JSON lines. A parse error includes the line number.
    pub fn read(source: impl BufRead) -> Result<Self, ReadError> {
        let mut history = Self::default();
        for (at, line) in source.lines().enumerate() {
            let line = line?;
            if line.trim().is_empty() {
                continue;
            }
            history.push(serde_json::from_str(&line).map_err(|error| ReadError::Line { line: at + 1, error })?);
        }
        Ok(history)
    }

    /// Writes the history as JSON lines, grouped by kind of event.
    pub fn write(&self, target: impl Write) -> std::io::Result<()> {
        let mut target = std::io::BufWriter::new(target);
        let operations = self.operations.iter().cloned().map(Event::Operation);
        let deliveries = self.deliveries.iter().cloned().map(Event::Delivery);
        let returns = self.returns.iter().cloned().map(Event::Returned);
        let completions = self.completions.iter().cloned().map(Event::Completion);
        let reads = self.final_reads.values().cloned().map(Event::FinalRead);
        for event in operations.chain(deliveries).chain(returns).chain(completions).chain(reads) {
            serde_json::to_writer(&mut target, &event)?;
            target.write_all(b"\n")?;
        }
        target.flush()
    }

    /// Counts the records that the checkers will examine.
    #[must_use]
    pub fn count(&self) -> Checked {
        let mut checked = Checked {
            deliveries: self.deliveries.len(),
            final_reads: self.final_reads.len(),
            completions: self
                .completions
                .iter()
                .filter(|completion| completion.verdict == ReportVerdict::Accepted)
                .count(),
            ..Checked::default()
        };
        for operation in &self.operations {
            match operation.outcome {
                Outcome::Ok(_) => checked.answered += 1,
                Outcome::Fail { .. } => checked.refused += 1,
                Outcome::Info { .. } => checked.unknown += 1,
            }
        }
        checked
    }

    /// Returns the operations on each trigger, in recorded order.
    #[must_use]
    pub fn by_trigger(&self) -> BTreeMap<&Key, Vec<&Operation>> {
        let mut by_trigger: BTreeMap<&Key, Vec<&Operation>> = BTreeMap::new();
        for operation in &self.operations {
            by_trigger.entry(&operation.trigger).or_default().push(operation);
        }
        by_trigger
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, ID};

    /// Fails if an event loses a field in the round trip through JSON.
    #[test]
    fn a_history_survives_its_file() {
        let mut history = fixture::life();
        history.push(fixture::returned(1, ReturnReason::Released));
        let mut file = Vec::new();
        history.write(&mut file).unwrap();
        let back = History::read(file.as_slice()).unwrap();
        assert_eq!(back.operations, history.operations);
        assert_eq!(back.deliveries, history.deliveries);
        assert_eq!(back.returns, history.returns);
        assert_eq!(back.completions, history.completions);
        assert_eq!(back.final_reads, history.final_reads);
    }

    /// Fails if a damaged line is skipped instead of reported.
    #[test]
    fn a_bad_line_is_named() {
        let error = History::read(&b"\n{\"event\":\"nothing\"}\n"[..]).unwrap_err();
        assert!(error.to_string().starts_with("line 2 "), "{error}");
    }

    #[test]
    fn keys_keep_slashes_of_ids() {
        let key: Key = "default/a/b".parse().unwrap();
        assert_eq!(key, Key::new("default", "a/b"));
        assert!("nothing".parse::<Key>().is_err());
        assert_eq!(fixture::key(ID).to_string(), format!("default/{ID}"));
    }
}
