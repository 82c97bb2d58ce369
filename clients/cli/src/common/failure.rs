//! The error type of all commands: a message, the invalid fields, a hint and an exit code.

use std::io::Write;

use client::{DisconnectCause, Error, FieldViolation, Reason};
use proto::v1::Receipt;
use serde_json::{Value, json};
use tables::text::escape_controls;
use tonic::Code;

use crate::common::format::Format;

/// The exit code of any error that has no code below.
pub const EXIT_ERROR: u8 = 1;
/// The exit code for invalid arguments, including fields that the server rejected.
pub const EXIT_USAGE: u8 = 2;
/// The exit code for a missing object.
pub const EXIT_NOT_FOUND: u8 = 3;
/// The exit code for a conflict, or an object in the wrong state.
pub const EXIT_CONFLICT: u8 = 4;
/// The exit code for a partial success or an unhealthy cluster.
pub const EXIT_PARTIAL_OR_UNHEALTHY: u8 = 5;
/// The exit code for an unavailable cluster or a timeout.
pub const EXIT_UNAVAILABLE: u8 = 6;
/// The exit code for denied access.
pub const EXIT_DENIED: u8 = 7;

/// The hint for a server that lacks a feature.
const UPGRADE_HINT: &str = "upgrade the server, which is older than this program";

/// The reason why a command stops early.
#[derive(Debug)]
pub struct Failure {
    exit_code: u8,
    message: String,
    reason: Option<Reason>,
    field_violations: Vec<FieldViolation>,
    /// The partition, log index and outcome of the command that the cluster rejected.
    receipt: Option<Box<Receipt>>,
    /// The suggested next step. It is printed after `try:`.
    hint: Option<String>,
}

impl Failure {
    /// Creates a failure with the generic exit code.
    pub fn error(message: impl Into<String>) -> Self {
        let message = message.into();
        Failure { exit_code: EXIT_ERROR, message, reason: None, field_violations: vec![], receipt: None, hint: None }
    }

    /// Creates a failure for an invalid argument.
    pub fn usage(argument: &str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        let message = format!("{argument}: {}", message.into());
        Failure { exit_code: EXIT_USAGE, hint: Some(hint.into()), ..Failure::error(message) }
    }

    /// Creates the failure for a response from a node that was removed, or has not been added yet.
    pub fn not_member(node: u64) -> Self {
        let failure = Failure::error(format!("node {node} is not a member of the cluster"));
        Failure {
            exit_code: EXIT_UNAVAILABLE,
            ..failure.with_hint_if_missing("--address with the address of a running member")
        }
    }

    /// Ends the command silently with code 0, because the reader of stdout has closed the pipe.
    fn closed_pipe() -> Self {
        Failure { exit_code: 0, ..Failure::error(String::new()) }
    }

    /// Sets the exit code.
    pub fn with_exit_code(self, exit_code: u8) -> Self {
        Failure { exit_code, ..self }
    }

    /// Sets the hint, unless there already is one.
    pub fn with_hint_if_missing(mut self, hint: impl Into<String>) -> Self {
        self.hint.get_or_insert_with(|| hint.into());
        self
    }

    /// Replaces the default hints, which name commands for triggers, with hints for another kind of object. `list` is
    /// the command that lists such objects, and `get` the one that shows one.
    pub fn with_lookup_hints(mut self, list: &str, get: &str) -> Self {
        match self.reason {
            Some(Reason::NotFound) => self.hint = Some(format!("{list}, with the right -n NAMESPACE")),
            Some(Reason::AlreadyExists) => self.hint = Some(format!("another id, or {get} to see the existing one")),
            Some(Reason::NotDeadLettered | Reason::AlreadyFired) => self.hint = Some(format!("{get} to see its state")),
            _ => {}
        }
        self
    }

    /// Replaces the hint about API keys, for a rejected login of a user.
    pub fn with_login_hint(mut self) -> Self {
        if matches!(self.reason, Some(Reason::Unauthenticated | Reason::PermissionDenied)) {
            self.hint = Some("`bosingak user get LOGIN`".to_owned());
        }
        self
    }

    /// Prefixes the message with `subject: `, which is usually the id of the object concerned.
    pub fn with_prefix(mut self, subject: &str) -> Self {
        self.message = format!("{subject}: {}", self.message);
        self
    }

    /// Adds a line to the message.
    pub fn with_note(mut self, note: &str) -> Self {
        self.message = format!("{}\n  {note}", self.message);
        self
    }

    /// Replaces the description of each invalid field in the message. The JSON list of fields keeps the API's names.
    pub fn reword_fields(mut self, describe: impl Fn(&FieldViolation) -> String) -> Self {
        for violation in &self.field_violations {
            self.message = self.message.replacen(
                &format!("{}: {}", violation.field, violation.description),
                &describe(violation),
                1,
            );
        }
        self
    }

    pub fn exit_code(&self) -> u8 {
        self.exit_code
    }

    /// Returns the message without the hint.
    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn to_json(&self) -> Value {
        let fields = self.field_violations.iter();
        let mut error = json!({ "message": self.message, "exitCode": self.exit_code });
        if let Some(reason) = self.reason.as_ref().filter(|reason| !reason.as_str().is_empty()) {
            error["reason"] = json!(reason.as_str());
        }
        if !self.field_violations.is_empty() {
            error["fields"] = fields
                .map(|violation| json!({ "field": violation.field, "description": violation.description }))
                .collect();
        }
        if let Some(receipt) = self.receipt.as_deref().and_then(|receipt| protojson::to_proto_json(receipt).ok()) {
            error["receipt"] = receipt;
        }
        if let Some(hint) = &self.hint {
            error["try"] = json!(hint);
        }
        error
    }

    /// Writes the failure to stderr, in the output format.
    pub fn print(&self, format: Format, stderr: &mut impl Write) {
        if self.exit_code == 0 {
            return;
        }
        // A failed write to stderr cannot be reported anywhere.
        let _ = match format {
            Format::Json | Format::Jsonl => {
                writeln!(stderr, "{}", json!({ "error": self.to_json() }))
            }
            Format::Table => {
                let receipt = self.receipt.as_deref().map(|receipt| {
                    let outcome = receipt.outcome().as_str_name();
                    let outcome = outcome.trim_start_matches("OUTCOME_");
                    format!("\n  {outcome} at log index {} of partition {}", receipt.log_index, receipt.partition)
                });
                let hint = self.hint.as_deref().map(|hint| format!("\n  try: {hint}"));
                let receipt = receipt.unwrap_or_default();
                let hint = hint.unwrap_or_default();
                let text = format!("error: {}{receipt}{hint}", self.message);
                // A message may quote a server or a file, and may have several lines.
                text.split('\n').try_for_each(|line| writeln!(stderr, "{}", escape_controls(line)))
            }
        };
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => Failure::closed_pipe(),
            _ => Failure::error(error.to_string()),
        }
    }
}

impl From<tls::Error> for Failure {
    fn from(error: tls::Error) -> Self {
        Failure::error(error.to_string())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit_code = match &error {
            Error::Refused(refusal) => exit_code_for(refusal.code),
            Error::Disconnected { .. } | Error::TimedOut { .. } => EXIT_UNAVAILABLE,
            Error::Invalid { .. } => EXIT_USAGE,
            Error::Closed => EXIT_ERROR,
        };
        let message = match &error {
            Error::TimedOut { after } => format!("no answer within {}", input::duration::format(*after)),
            _ => error.to_string(),
        };
        Failure {
            exit_code,
            message,
            reason: error.reason().cloned(),
            field_violations: error.field_violations().to_vec(),
            receipt: error.receipt().cloned().map(Box::new),
            hint: hint_for(&error).map(str::to_owned),
        }
    }
}

/// Turns the error NOT_FOUND of a lookup into `None`.
pub fn none_if_not_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.reason() == Some(&Reason::NotFound) => Ok(None),
        result => result.map(Some),
    }
}

fn exit_code_for(code: Code) -> u8 {
    match code {
        Code::InvalidArgument => EXIT_USAGE,
        Code::NotFound => EXIT_NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted | Code::OutOfRange => EXIT_CONFLICT,
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled => EXIT_UNAVAILABLE,
        Code::PermissionDenied | Code::Unauthenticated => EXIT_DENIED,
        Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss | Code::Unimplemented => EXIT_ERROR,
    }
}

/// Returns the next step to suggest for an error.
fn hint_for(error: &Error) -> Option<&'static str> {
    let reason = match error {
        Error::Disconnected { .. } => {
            return Some(match error.disconnect_cause() {
                Some(DisconnectCause::TlsHandshake) => {
                    "--access FILE or BOSINGAK_ACCESS, with an access file of this cluster"
                }
                Some(DisconnectCause::ClusterOutage) => "`bosingak cluster status`",
                _ => "is a server there? `bosingakd dev` starts one; --address or BOSINGAK_ADDRESS selects another",
            });
        }
        Error::TimedOut { .. } => {
            return Some("a longer --timeout, or `bosingak cluster status`; a change may have taken effect");
        }
        Error::Invalid { .. } | Error::Closed => return None,
        Error::Refused(refusal) if refusal.code == Code::Unimplemented => return Some(UPGRADE_HINT),
        Error::Refused(refusal) => &refusal.reason,
    };
    match reason {
        Reason::NotFound => Some("`bosingak trigger list` or `bosingak topic list`, with the right -n NAMESPACE"),
        Reason::AlreadyExists => Some("another id, or `bosingak trigger get ID` to see the existing one"),
        Reason::AlreadyFired => Some("`bosingak trigger abort ID` to stop it, or `bosingak trigger get ID`"),
        Reason::AlreadyEnded | Reason::NotDeadLettered => Some("`bosingak trigger get ID` to see its state"),
        Reason::VersionMismatch => Some("`get` it again, and retry with its current version"),
        Reason::NoQuorum | Reason::NotLeader | Reason::OutcomeUnknown => Some("`bosingak cluster status`"),
        Reason::Overloaded | Reason::PaymentNotReached => Some("again in a moment"),
        Reason::DiskLow => Some("`bosingak cluster status`, then free space on the data disk"),
        Reason::StaleCursor => Some("without --cursor, from the beginning"),
        Reason::ClockNotVirtual => Some("start the server with `bosingakd dev --clock virtual`"),
        Reason::ClockHeld => Some("`bosingak cluster accept-clock PARTITION` if its clock is right"),
        Reason::UnknownNode => Some("`bosingak cluster status` lists the nodes"),
        Reason::MembershipBusy => Some("again when the current membership change is done"),
        Reason::BeyondHorizon => Some("a due time within ten years"),
        Reason::RequestTooOld => Some("`bosingak trigger get ID` to see the outcome"),
        Reason::TerminalNotAuthenticated => Some("--terminal ID, and its secret in --terminal-secret-file FILE"),
        Reason::TerminalLocked => {
            Some("`bosingak shop unlock-terminal SHOP TERMINAL`, after finding out who entered the wrong codes")
        }
        Reason::Unauthenticated => Some("--api-key-file FILE, or BOSINGAK_API_KEY_FILE; with TLS --access FILE"),
        Reason::PermissionDenied => Some("a key that allows this; `bosingak api-key list FILE` shows their rights"),
        Reason::Other(text) if text == "QUOTA_EXCEEDED" => Some("`bosingak namespace list` shows quotas and their use"),
        Reason::Other(text) if text == "NOT_RETRYING" => {
            Some("`bosingak trigger explain ID`; `bosingak trigger run-now ID` fires one that is still scheduled")
        }
        // The server's message is enough.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_lines_are_kept() {
        let mut stderr = Vec::new();
        Failure::error("a\x1b[2J\nb").with_hint_if_missing("c\rd").print(Format::Table, &mut stderr);
        assert_eq!(String::from_utf8_lossy(&stderr), "error: a\\u{1b}[2J\nb\n  try: c\\rd\n");
    }
}
