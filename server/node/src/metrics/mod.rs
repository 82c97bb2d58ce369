//! The metrics of the server. docs/reference/metrics.md is generated from their help texts.
//!
//! Counters and histograms of events go to the recorder of the process, and [`describe`] has their help texts. Metrics
//! of the current state are written to a [`gauges::MetricsPage`] at scrape time, together with their help texts.
//!
//! A help text ends with the metric's labels, as in "Labels: partition, cause." A name includes its unit. Durations are
//! histograms with buckets, so that they can be added up across nodes.

pub mod gauges;
pub mod lateness;

use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Duration;

use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use scheduler::dispatcher::{Delivery, LateCause, LatenessEvents, OutcomeResult, OutcomeVerdict};
use scheduler::reply::TriggerStatus;
use scheduler::time::Timestamp;

use lateness::{is_first_attempt, lateness};

pub const LATENESS: &str = "bosingak_trigger_lateness_seconds";
pub const CANARY_LATENESS: &str = "bosingak_canary_lateness_seconds";
pub const CANARY_AGE: &str = "bosingak_canary_age_seconds";
pub const CANARY_OVERDUE_AGE: &str = "bosingak_canary_age_max_seconds";
pub const LATE_TRIGGERS: &str = "bosingak_late_triggers_total";
pub const CERTIFICATE_REMAINING: &str = "bosingak_certificate_remaining_seconds";
pub const PLAINTEXT_CONNECTIONS: &str = "bosingak_plain_connections_total";
pub const PLAINTEXT_CONNECTIONS_OPEN: &str = "bosingak_plain_connections_open";
pub const CONNECTIONS_OPEN: &str = "bosingak_connections_open";
pub const CONNECTIONS_MAX: &str = "bosingak_connections_max";
pub const CONNECTIONS_ANONYMOUS: &str = "bosingak_connections_anonymous";
pub const MEMORY_BUDGET_USED: &str = "bosingak_budget_used_bytes";
pub const MEMORY_BUDGET_MAX: &str = "bosingak_budget_max_bytes";
pub const LIMIT_HITS: &str = "bosingak_limit_hits_total";
pub const LEASES_EXPIRED: &str = "bosingak_lease_expired_total";
pub const TRIGGERS_DUE_PER_HOUR: &str = "bosingak_forecast_triggers";
pub const EXECUTOR_CAPACITY: &str = "bosingak_executor_capacity";
pub const DEAD_LETTERS: &str = "bosingak_dead_letters";
pub const DELIVERIES: &str = "bosingak_deliveries_total";
pub const REDELIVERIES: &str = "bosingak_redeliveries_total";
pub const OUTCOMES: &str = "bosingak_outcomes_total";
pub const PENDING_TRIGGERS: &str = "bosingak_triggers_pending";
pub const COMMANDS: &str = "bosingak_commands_total";
pub const ENTRIES: &str = "bosingak_entries_total";
pub const EMPTY_ENTRIES: &str = "bosingak_bare_entries_total";
pub const ENTRY_BYTES: &str = "bosingak_entry_bytes_total";
pub const PROPOSAL_SECONDS: &str = "bosingak_raft_proposal_seconds";
pub const OVERLOADED: &str = "bosingak_overloaded_total";
pub const ABANDONED_COMMANDS: &str = "bosingak_given_up_total";
pub const APPLY_SECONDS: &str = "bosingak_apply_seconds";
pub const RECOUNT_SECONDS: &str = "bosingak_wheel_recount_seconds";
pub const WHEEL_DRIFT: &str = "bosingak_wheel_drift_total";
pub const CALLS: &str = "bosingak_calls_total";
pub const CALL_SECONDS: &str = "bosingak_call_seconds";
pub const FORWARDED_CALLS: &str = "bosingak_calls_forwarded_total";
pub const PASSWORD_HASHES: &str = "bosingak_password_hashes_total";
pub const USER_CALLS_LIMITED: &str = "bosingak_user_calls_limited_total";
pub const CALLS_WITHOUT_KEY: &str = "bosingak_calls_without_key_total";
pub const TERMINAL_ATTEMPTS: &str = "bosingak_terminal_attempts_total";
pub const TERMINALS_LOCKED: &str = "bosingak_terminals_locked_total";
pub const HAS_LEADER: &str = "bosingak_raft_has_leader";
pub const LEADER_CHANGES: &str = "bosingak_raft_leader_changes_total";
pub const EXECUTORS: &str = "bosingak_executor_connected";
pub const IN_FLIGHT: &str = "bosingak_executor_in_flight";
pub const OVERDUE_TRIGGERS: &str = "bosingak_overdue_triggers";
pub const OLDEST_OVERDUE: &str = "bosingak_oldest_overdue_seconds";
pub const OLDEST_WAITING: &str = "bosingak_oldest_waiting_seconds";
pub const PAST_LATENESS_TARGET: &str = "bosingak_past_target_seconds";
pub const LATENESS_TARGET_RESULTS: &str = "bosingak_target_triggers_total";
pub const WAITING_TRIGGERS: &str = "bosingak_waiting_triggers";
pub const TRIGGERS_WITHOUT_EXECUTOR: &str = "bosingak_unserved_triggers";
pub const CLOCK_OFFSET: &str = "bosingak_clock_offset_seconds";
pub const PEER_RTT: &str = "bosingak_raft_peer_rtt_seconds";
pub const TIME_HELD_AFTER_JUMP: &str = "bosingak_clock_held";
pub const NODE_UNFIT: &str = "bosingak_node_unfit";
pub const DISK_FREE: &str = "bosingak_disk_free_bytes";
pub const ALLOCATED_BYTES: &str = "bosingak_memory_allocated_bytes";
pub const BUILD_INFO: &str = "bosingak_build_info";
pub const TZDB_INFO: &str = "bosingak_tzdb_info";

const LATENESS_BUCKETS: &[f64] =
    &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0];
const CALL_BUCKETS: &[f64] = &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// The buckets for all other durations, such as those of disk writes.
const DISK_BUCKETS: &[f64] =
    &[0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5];

/// The buckets for histograms of counts or bytes.
const COUNT_BUCKETS: &[f64] =
    &[1.0, 4.0, 16.0, 64.0, 256.0, 1_024.0, 4_096.0, 16_384.0, 65_536.0, 262_144.0, 1_048_576.0, 4_194_304.0];

/// Installs the recorder of this process. A second call returns the same handle. Fails if other code has already
/// installed a recorder.
pub fn install(cluster: &str, node: u64) -> Result<PrometheusHandle, String> {
    static HANDLE: parking_lot::Mutex<Option<PrometheusHandle>> = parking_lot::Mutex::new(None);
    let mut installed = HANDLE.lock();
    if let Some(handle) = &*installed {
        return Ok(handle.clone());
    }
    // Every histogram needs buckets. Without them it is exported as a summary, which cannot be added up across nodes.
    let builder = PrometheusBuilder::new()
        .add_global_label("cluster", cluster)
        .add_global_label("node", node.to_string())
        .set_buckets_for_metric(Matcher::Full(LATENESS.into()), LATENESS_BUCKETS)
        .and_then(|builder| builder.set_buckets_for_metric(Matcher::Full(CANARY_LATENESS.into()), LATENESS_BUCKETS))
        .and_then(|builder| builder.set_buckets_for_metric(Matcher::Full(CALL_SECONDS.into()), CALL_BUCKETS))
        .and_then(|builder| builder.set_buckets_for_metric(Matcher::Suffix("_seconds".into()), DISK_BUCKETS))
        .and_then(|builder| builder.set_buckets(COUNT_BUCKETS))
        .map_err(|error| error.to_string())?;
    let handle = builder.install_recorder().map_err(|error| error.to_string())?;
    describe();
    start_counters_at_zero();
    *installed = Some(handle.clone());
    Ok(handle)
}

/// Registers the help texts of all metrics that go to the recorder, including those of Raft.
pub fn describe() {
    raft::metrics::describe();
    let seconds = [
        (LATENESS, "Time from due time to dispatch or to durable completion, for first attempts. Labels: stage."),
        (CANARY_LATENESS, "Time from a canary's due time to its dispatch or durable completion. Labels: stage."),
        (PROPOSAL_SECONDS, "Time from proposing a log entry until it is applied here or fails. Labels: result."),
        (APPLY_SECONDS, "Time to apply one batch of log entries, without the write to storage."),
        (RECOUNT_SECONDS, "Time to count the rows of a coarse slot of the timing wheel."),
        (CALL_SECONDS, "Duration of unary calls. Labels: method."),
        (PEER_RTT, "Round-trip time of the request that reads another node's clock. Labels: peer."),
    ];
    for (name, text) in seconds {
        describe_histogram!(name, Unit::Seconds, text);
    }
    let counters = [
        (
            LATE_TRIGGERS,
            "Triggers first dispatched, or completed, more than late.bound after their due time. Labels: cause.",
        ),
        (LEASES_EXPIRED, "Leases that expired, or that ended because their executor reconnected without them."),
        (LATENESS_TARGET_RESULTS, "First attempts that met or missed their topic's target. Labels: partition, result."),
        (DELIVERIES, "Triggers dispatched to executors."),
        (REDELIVERIES, "Deliveries of second and later attempts."),
        (OUTCOMES, "Outcomes that executors reported, by the server's verdict. Labels: verdict."),
        (COMMANDS, "Commands proposed in log entries."),
        (ENTRIES, "Proposed log entries that contained commands."),
        (EMPTY_ENTRIES, "Empty log entries proposed only to advance time."),
        (ENTRY_BYTES, "Bytes of proposed log entries."),
        (OVERLOADED, "Commands rejected because a queue was full."),
        (ABANDONED_COMMANDS, "Commands dropped before they were proposed, because their caller had stopped waiting."),
        (WHEEL_DRIFT, "Recounts in which the timing wheel disagreed with the stored rows, which indicates a bug."),
        (CALLS, "Finished calls, by gRPC status code. Labels: method, code."),
        (FORWARDED_CALLS, "Calls forwarded to the leader."),
        (PASSWORD_HASHES, "Password hashes computed, to store or to verify a password."),
        (USER_CALLS_LIMITED, "Calls of signed-in users that a rate limit rejected. Labels: limit."),
        (CALLS_WITHOUT_KEY, "Calls without an API key that api.anonymous allowed, on a node with api.keys_file."),
        (TERMINAL_ATTEMPTS, "Attempts of shop terminals to redeem a code. Labels: result."),
        (TERMINALS_LOCKED, "Shop terminals locked after ten failed attempts within an hour."),
        (LEADER_CHANGES, "Leader changes that this node has seen."),
    ];
    for (name, text) in counters {
        describe_counter!(name, text);
    }
    describe_gauge!(CLOCK_OFFSET, "How far another node's clock is ahead of this node's clock. Labels: peer.");
}

/// Exports the counters that alerts use as 0. Prometheus sees no increase in a counter whose first sample is 1.
fn start_counters_at_zero() {
    for name in [
        COMMANDS,
        ENTRIES,
        EMPTY_ENTRIES,
        DELIVERIES,
        REDELIVERIES,
        OVERLOADED,
        ABANDONED_COMMANDS,
        WHEEL_DRIFT,
        FORWARDED_CALLS,
        PASSWORD_HASHES,
        CALLS_WITHOUT_KEY,
        TERMINALS_LOCKED,
        LEASES_EXPIRED,
    ] {
        counter!(name).increment(0);
    }
    for cause in LateCause::ALL {
        counter!(LATE_TRIGGERS, "cause" => cause.name()).increment(0);
    }
    for limit in ["calls", "purchases"] {
        counter!(USER_CALLS_LIMITED, "limit" => limit).increment(0);
    }
    for verdict in ["accepted", "already_decided", "superseded", "not_found", "refused"] {
        counter!(OUTCOMES, "verdict" => verdict).increment(0);
    }
}

/// Adds 1 to a counter without labels.
pub fn increment(name: &'static str) {
    counter!(name).increment(1);
}

/// Records the time to apply a batch of entries.
pub fn record_apply(duration: Duration) {
    histogram!(APPLY_SECONDS).record(duration);
}

/// Records the time to recount a slot of the wheel.
pub fn record_recount(duration: Duration) {
    histogram!(RECOUNT_SECONDS).record(duration);
}

/// Counts a proposed entry.
pub fn record_proposal(commands: usize, bytes: usize) {
    if commands > 0 {
        counter!(ENTRIES).increment(1);
        counter!(COMMANDS).increment(commands as u64);
    }
    counter!(ENTRY_BYTES).increment(bytes as u64);
}

/// Records the time until a proposed entry was applied or failed.
pub fn record_proposal_result(duration: Duration, applied: bool) {
    histogram!(PROPOSAL_SECONDS, "result" => if applied { "applied" } else { "failed" }).record(duration);
}

/// Counts dispatched triggers, and records the lateness of first attempts.
pub fn record_deliveries(now: Timestamp, deliveries: &[Delivery]) {
    counter!(DELIVERIES).increment(deliveries.len() as u64);
    let lateness_histogram = histogram!(LATENESS, "stage" => "dispatched");
    let mut redeliveries = 0;
    for delivery in deliveries {
        if !is_first_attempt(delivery) {
            redeliveries += 1;
        } else if delivery.previous_delivery_time.is_none() {
            // An attempt that was taken back and is delivered again counts only the first time.
            lateness_histogram.record(lateness(now, delivery.row.position.due));
        }
    }
    if redeliveries > 0 {
        counter!(REDELIVERIES).increment(redeliveries);
    }
}

/// Counts the triggers that met and missed their topic's lateness target.
pub fn record_lateness_target_results(partition: u32, (met, missed): (u64, u64)) {
    for (result, count) in [("met", met), ("missed", missed)] {
        counter!(LATENESS_TARGET_RESULTS, "partition" => partition.to_string(), "result" => result).increment(count);
    }
}

/// Records the lateness of dispatched canaries.
pub fn record_canary_deliveries(now: Timestamp, deliveries: &[Delivery]) {
    let lateness_histogram = histogram!(CANARY_LATENESS, "stage" => "dispatched");
    for delivery in deliveries.iter().filter(|delivery| delivery.row.attempt == 1) {
        lateness_histogram.record(lateness(now, delivery.row.position.due));
    }
}

/// Records the lateness of completed canaries.
pub fn record_canary_completions(results: &[OutcomeResult]) {
    let lateness_histogram = histogram!(CANARY_LATENESS, "stage" => "acked");
    for receipt in results.iter().filter_map(|result| result.receipt.as_ref()) {
        lateness_histogram.record(lateness(receipt.decided_at, receipt.due));
    }
}

/// Counts the late triggers and expired leases of a dispatcher.
pub fn record_lateness_events(events: &LatenessEvents) {
    for (cause, count) in LateCause::ALL.into_iter().zip(events.late_counts_by_cause).filter(|(_, count)| *count > 0) {
        counter!(LATE_TRIGGERS, "cause" => cause.name()).increment(count);
    }
    counter!(LEASES_EXPIRED).increment(events.leases_expired);
}

/// Counts the server's decisions on the outcomes that executors reported, and records the lateness of completed first
/// attempts.
pub fn record_outcomes(results: &[OutcomeResult]) {
    let lateness_histogram = histogram!(LATENESS, "stage" => "acked");
    let verdict_label = |result: &OutcomeResult| match result.verdict {
        OutcomeVerdict::Accepted => "accepted",
        OutcomeVerdict::AlreadyDecided => "already_decided",
        OutcomeVerdict::Superseded => "superseded",
        OutcomeVerdict::NotFound => "not_found",
        OutcomeVerdict::Refused(_) => "refused",
    };
    for same_verdict in results.chunk_by(|one, next| verdict_label(one) == verdict_label(next)) {
        counter!(OUTCOMES, "verdict" => verdict_label(&same_verdict[0])).increment(same_verdict.len() as u64);
    }
    for result in results {
        if let (OutcomeVerdict::Accepted, Some(receipt)) = (&result.verdict, &result.receipt)
            && receipt.outcome == TriggerStatus::Completed
            && receipt.attempt == 1
        {
            lateness_histogram.record(lateness(receipt.decided_at, receipt.due));
        }
    }
}

/// Counts a finished unary call, and records its duration.
pub fn record_call(method: &'static str, code: tonic::Code, duration: Duration) {
    type Handles = HashMap<(&'static str, tonic::Code), (Counter, Histogram)>;
    // A lookup in the recorder allocates the labels, and takes a lock that all threads share.
    thread_local!(static HANDLES: RefCell<Handles> = RefCell::default());
    HANDLES.with_borrow_mut(|handles| {
        let (calls, seconds) = handles.entry((method, code)).or_insert_with(|| {
            let calls: Counter = counter!(CALLS, "method" => method, "code" => grpc_code_name(code));
            (calls, histogram!(CALL_SECONDS, "method" => method))
        });
        calls.increment(1);
        seconds.record(duration);
    });
}

/// Counts a call of a user that was rejected by the limit on `calls` or on `purchases`.
pub fn record_user_rate_limited(limit: &'static str) {
    counter!(USER_CALLS_LIMITED, "limit" => limit).increment(1);
}

/// The result of a shop terminal's attempt to redeem a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedeemAttempt {
    /// The code belongs to a gift, or the call failed without revealing whether it does.
    CorrectOrUndisclosed,
    WrongCode,
    /// The terminal is unknown, or its secret is wrong.
    WrongSecret,
    TerminalLocked,
}

/// Counts a terminal's attempt to redeem a code.
pub fn record_redeem_attempt(attempt: RedeemAttempt) {
    let result = match attempt {
        RedeemAttempt::CorrectOrUndisclosed => "right",
        RedeemAttempt::WrongCode => "wrong_code",
        RedeemAttempt::WrongSecret => "wrong_secret",
        RedeemAttempt::TerminalLocked => "locked",
    };
    counter!(TERMINAL_ATTEMPTS, "result" => result).increment(1);
}

/// Records the offset of another node's clock, and the round-trip time of reading it.
pub fn record_peer_clock(peer: u64, offset_seconds: f64, rtt: Duration) {
    gauge!(CLOCK_OFFSET, "peer" => peer.to_string()).set(offset_seconds);
    histogram!(PEER_RTT, "peer" => peer.to_string()).record(rtt);
}

/// Returns the bytes that the process has allocated, if the allocator reports them.
pub fn allocated_bytes() -> Option<usize> {
    tikv_jemalloc_ctl::epoch::advance().ok()?;
    tikv_jemalloc_ctl::stats::allocated::read().ok()
}

/// Returns the name that gRPC gives a status code.
pub fn grpc_code_name(code: tonic::Code) -> &'static str {
    use tonic::Code;
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
