//! The fields and variants of every exhaustive type that release 0.6.0 exports.
//!
//! Callers may construct these structs and match these enums without a wildcard. A new, removed or retyped field or
//! variant breaks such callers, and it breaks this file too. The non-exhaustive structs at the end may gain
//! fields.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::retry::{Backoff, Target};
use client::{Client, FieldViolation, Reason, Refusal};
use executor::business::{Messengers, Payments, Templates};
use executor::engine::{StreamId, WorkId};
use executor::providers::EndpointConfig;
use executor::providers::address::Address;
use executor::providers::message::{Language, Link, Template};
use executor::providers::payment::{CancelOutcome, Captured, ConfirmOutcome, Mismatch, QueryOutcome};
use executor::providers::smtp::Tls;
use executor::{Outcome, Settled};
use proto::v1::{Delivery, OutcomeResult, OutcomeVerdict, Receipt, WorkRequest, WorkResponse};
use tonic::Code;

/// Compiles only if the type has exactly these fields or variants. The fields of a tuple variant are named 0, 1 and on.
macro_rules! released {
    (struct $type:path { $($field:ident: $of:ty),* $(,)? }) => {
        const _: () = {
            type Released = $type;
            let _construct = |$($field: $of),*| Released { $($field),* };
        };
    };
    (enum $type:path { $($variant:ident $({ $($field:tt: $of:ty),* })?),* $(,)? }) => {
        const _: () = {
            type Released = $type;
            let _match = |value: Released| match value {
                $(Released::$variant { $($($field: _),*)? } => ()),*
            };
            $($($(
                let _field = |value: Released| -> Option<$of> {
                    if let Released::$variant { $field: field, .. } = value { Some(field) } else { None }
                };
            )*)?)*
        };
    };
}

released!(struct client::AccessError { file: String, reason: String });
released!(enum client::Error {
    Refused { 0: Box<Refusal> }, Disconnected { endpoint: String, message: String }, TimedOut { after: Duration },
    Invalid { field: String, message: String }, Closed,
});
released!(struct client::Refusal {
    code: Code, reason: Reason, message: String, metadata: BTreeMap<String, String>, fields: Vec<FieldViolation>,
    retry_after: Option<Duration>, receipt: Option<Receipt>,
});
released!(struct client::FieldViolation { field: String, description: String });
released!(enum client::Repeat { Never, NotExecuted, MaybeExecuted });
released!(enum client::Reason {
    InvalidField, NotFound, AlreadyExists, AlreadyFired, AlreadyEnded, NotDeadLettered, VersionMismatch, RequestTooOld,
    BeyondHorizon, NotLeader, NoQuorum, Overloaded, DiskLow, OutcomeUnknown, StaleCursor, TopicVersionStale,
    ClockNotVirtual, ClockHeld, UnknownNode, MembershipBusy, ShuttingDown, Internal, DomainRefused, TooManyTopics,
    WrongState, TooLate, StaleLink, PaymentNotReached, NotConfigured, TerminalNotAuthenticated, TerminalLocked,
    Unauthenticated, PermissionDenied, NoSuchCall, Other { 0: String },
});
released!(struct client::retry::Backoff { initial: Duration, max: Duration, multiplier_percent: u32 });
released!(struct client::retry::Policy { total: Duration, attempt: Duration, attempts_max: u32, backoff: Backoff });
released!(enum client::retry::Target { Same, Other, Leader { 0: String } });
released!(enum client::retry::Next { Again { after: Duration, target: Target }, GiveUp });
released!(struct client::StreamOptions { window: usize, per_partition: bool });
released!(enum client::window::Answered<u8> {
    Settled { 0: u8 }, Failed { 0: u8, 1: client::Error }, Again { 0: Target }, Unknown,
});
released!(struct executor::Error { field: &'static str, message: String });
released!(struct executor::business::config::Error { key: String, message: String });
released!(struct executor::business::Services {
    client: Client, payments: Payments, messengers: Messengers, templates: Templates, operators: Language,
    settle: Duration,
});
released!(enum executor::business::Subject {
    Gift, Reserved, Sent, Received, Failed, PassOn, Refunded, Arrived, ExpiresSoon, Attention, Declined,
    TerminalLocked,
});
released!(struct executor::business::TemplateConfig { id: String, variables: BTreeMap<String, String> });
released!(struct executor::engine::Settings {
    name: String, namespace: String, topics: Vec<String>, concurrency: usize, max_in_flight: u32,
    lease_margin: Duration, extend_up_to: Option<Duration>, seed: u64,
});
released!(enum executor::engine::Event {
    Leaders { 0: Vec<(u32, String, u64)> }, LeadersFailed, Message { stream: StreamId, message: WorkResponse },
    Closed { stream: StreamId, leader: Option<String> }, Finished { work: WorkId, outcome: Outcome }, Drain,
});
released!(enum executor::engine::Action {
    AskLeaders, Dial { stream: StreamId, endpoint: String, hello: WorkRequest }, HangUp { stream: StreamId },
    Send { stream: StreamId, request: WorkRequest },
    Start { work: WorkId, delivery: Arc<Delivery>, deadline: Duration }, Abort { work: WorkId },
    Settled { 0: Settled }, Drained,
});
released!(struct executor::engine::Settled {
    delivery: Arc<Delivery>, outcome: proto::v1::delivery_outcome::Outcome, verdict: OutcomeVerdict,
    result: OutcomeResult,
});
released!(struct executor::options::RunOptions {
    topics: Vec<String>, exec: Option<String>, http: Option<String>, headers: Vec<String>,
    sign_key_file: Option<PathBuf>, gift: Option<PathBuf>, metrics: Option<SocketAddr>, name: Option<String>,
    concurrency: usize, extend_leases: Option<u64>, drain_timeout: u64,
});
released!(enum executor::Outcome {
    Success, Result { 0: prost_types::Any }, Retry { error: String, after: Option<Duration> }, Fail { error: String },
});
released!(struct executor::providers::EndpointConfig { base_url: String, timeout: Duration, ca_file: Option<PathBuf> });
released!(struct executor::providers::fcm::Config { endpoint: EndpointConfig, service_account_file: PathBuf });
released!(enum executor::providers::message::Channel { Kakao, Sms, Email, Push, Operator });
released!(enum executor::providers::message::Idempotency { Honoured { within: Duration }, None });
released!(enum executor::providers::message::Language { Korean, English });
released!(struct executor::providers::message::Message {
    to: Address, title: String, body: String, link: Option<Link>, template: Option<Template>, idempotency_key: String,
    language: Language,
});
released!(struct executor::providers::message::Link { label: String, url: String });
released!(struct executor::providers::message::Template { id: String, variables: BTreeMap<String, String> });
released!(enum executor::providers::message::SendOutcome {
    Accepted { provider_id: String }, Rejected { code: String, message: String }, Unregistered,
    Later { after: Option<Duration>, error: String }, Unknown { error: String },
});
released!(enum executor::providers::message::FindOutcome {
    Found { provider_id: String, delivered: Option<bool> }, NotFound, CannotTell { reason: String },
});
released!(struct executor::providers::message::InvalidMessage { field: &'static str, expected: String });
released!(struct executor::providers::Error { field: &'static str, message: String });
released!(struct executor::providers::payment::Confirm {
    payment_key: String, order_id: String, amount_won: u64, idempotency_key: String,
});
released!(enum executor::providers::payment::PaymentRef { Key { 0: String }, Order { 0: String } });
released!(struct executor::providers::payment::Cancel {
    payment_key: String, reason: String, amount_won: u64, balance_won: Option<u64>, idempotency_key: String,
});
released!(struct executor::providers::payment::Captured {
    payment_key: String, order_id: String, amount_won: u64, method: String, approved_at: SystemTime,
});
released!(struct executor::providers::payment::Mismatch {
    captured: Captured, asked_order_id: String, asked_amount_won: u64,
});
released!(enum executor::providers::payment::ConfirmOutcome {
    Done { 0: Captured }, Mismatch { 0: Mismatch }, Declined { code: String, message: String },
    NotReached { error: String }, Later { after: Option<Duration>, error: String }, Unknown { error: String },
});
released!(enum executor::providers::payment::QueryOutcome {
    Done { 0: Captured }, Cancelled { captured: Captured, refunded_won: u64, remaining_won: u64 },
    Open { status: String }, Ended { status: String }, NotFound, Unknown { error: String },
});
released!(enum executor::providers::payment::CancelOutcome {
    Done { refunded_won: u64, at: SystemTime }, AlreadyDone, Refused { code: String, message: String },
    Later { after: Option<Duration>, error: String }, Unknown { error: String },
});
released!(struct executor::providers::slack::Config {
    webhook_file: PathBuf, timeout: Duration, ca_file: Option<PathBuf>,
});
released!(enum executor::providers::smtp::Tls { Implicit, StartTls, None });
released!(struct executor::providers::smtp::Config {
    host: String, port: u16, tls: Tls, user: Option<String>, password_file: Option<PathBuf>, sender: String,
    timeout: Duration, content_timeout: Duration, connections_max: usize,
});
released!(struct executor::providers::solapi::Config {
    endpoint: EndpointConfig, api_key: String, api_secret_file: PathBuf, sender: String,
});
released!(struct executor::providers::solapi::Report {
    provider_id: String, tag: Option<String>, delivered: Option<bool>, status_code: String,
});
released!(struct executor::providers::toss::Config { endpoint: EndpointConfig, secret_key_file: PathBuf });
released!(struct executor::Summary {
    started: u64, accepted: u64, already_decided: u64, superseded: u64, refused: u64, aborted: u64, streams: u64,
    partitions: u64, left: u64,
});
released!(struct executor::Trouble { message: String, error: Option<client::Error> });

/// Compiles only if the struct has at least these fields.
macro_rules! released_fields {
    ($type:path { $($field:ident: $of:ty),* $(,)? }) => {
        $(const _: fn($type) -> $of = |value| value.$field;)*
    };
}

released_fields!(executor::options::WorkerOptions { run: executor::options::RunOptions });
released_fields!(executor::providers::message::DeliveryStatus {
    outcome: executor::providers::message::FindOutcome,
    is_account_failure: bool,
});
released_fields!(executor::providers::message::Search<'static> {
    keys: &'static [String], to: &'static Address, not_before: SystemTime, as_of: tokio::time::Instant,
    listing_delay: Duration,
});
released_fields!(executor::providers::payment::Balance {
    outcome: QueryOutcome, tax_free_won: u64, retry_after: Option<Duration>, whole_refund_only: bool,
});
released_fields!(executor::providers::payment::CaptureResponse { outcome: ConfirmOutcome, whole_refund_only: bool });
released_fields!(executor::providers::payment::RefundResponse {
    outcome: CancelOutcome, is_stored: bool, retry_after: Option<Duration>,
});
released_fields!(executor::providers::solapi::Limits { send_calls_per_5s: u32, read_calls_per_5s: u32 });
released_fields!(executor::providers::toss::Transaction {
    transaction_key: String,
    payment_key: String,
    order_id: String,
    status: String,
    currency: String,
    amount: f64,
});

#[test]
fn new_public_types_are_non_exhaustive() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    for folder in ["src", "../clients/rust/src"] {
        collect_exhaustive_types(&root.join(folder), &mut found);
    }
    let lines = include_str!("shapes.rs").lines().filter_map(|line| line.strip_prefix("released!("));
    // AccessError is defined in the crate `tls`.
    for path in lines.filter_map(|line| line.split([' ', '<']).nth(1)).filter(|path| *path != "client::AccessError") {
        let position = found.iter().position(|name| path.ends_with(&format!("::{name}")));
        found.swap_remove(position.unwrap_or_else(|| panic!("the search of the sources missed {path}")));
    }
    assert!(found.is_empty(), "mark these types #[non_exhaustive], or make them pub(crate): {found:?}");
}

/// Collects the names of public enums, and of public structs without a private field. It relies on rustfmt's layout.
fn collect_exhaustive_types(path: &Path, names: &mut Vec<String>) {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().for_each(|entry| collect_exhaustive_types(&entry.unwrap().path(), names));
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return;
    }
    let source = fs::read_to_string(path).unwrap();
    let lines: Vec<&str> = source.lines().map(str::trim).filter(|line| !line.starts_with("//")).collect();
    for (index, line) in lines.iter().enumerate() {
        let Some(rest) = line.strip_prefix("pub enum ").or_else(|| line.strip_prefix("pub struct ")) else { continue };
        let mut attributes = lines[..index].iter().rev().take_while(|line| line.starts_with("#["));
        let mut fields = lines[index + 1..].iter().take_while(|line| **line != "}");
        let is_open = match rest.split_once('(') {
            _ if line.starts_with("pub enum ") => true,
            Some((_, tuple)) => tuple.starts_with("pub "),
            None => rest.ends_with(';') || fields.all(|line| line.starts_with("pub ") || line.starts_with("#[")),
        };
        if is_open && !attributes.any(|line| *line == "#[non_exhaustive]") {
            names.push(rest.chars().take_while(|letter| letter.is_alphanumeric()).collect());
        }
    }
}
