//! The handler that runs a command for each trigger.

mod pipes;
mod process_group;

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::sync::{Notify, oneshot};

use crate::delivery::Delivery;
use crate::engine::AbortCause;
use crate::handler::Handler;
use crate::handlers::{format_fencing_token, links};
use crate::outbound::{format_rfc3339, parse_seconds};
use crate::outcome::{DataError, OUTPUT_BYTES_MAX, Outcome};
use process_group::ProcessGroup;

/// The exit code of sysexits.h for invalid input. The trigger fails permanently.
const EX_DATAERR: i32 = 65;
/// The exit code of sysexits.h for a temporary failure.
const EX_TEMPFAIL: i32 = 75;
/// The time between SIGTERM and SIGKILL.
const KILL_GRACE: Duration = Duration::from_secs(5);
/// The time between SIGTERM and SIGKILL at the time limit or the end of the lease, when the next attempt is about to
/// start.
const KILL_GRACE_AT_EXPIRY: Duration = Duration::from_secs(1);
/// The longest time between the signals that a service manager, such as systemd, sends to a command and to its
/// executor.
const SERVICE_MANAGER_SIGNAL_GAP_MAX: Duration = Duration::from_millis(250);
/// The delay for `retry-after: 0`. Rate limiters that round down ask for 0, which would be a busy loop.
const SNOOZE_FOR_ZERO_RETRY_AFTER: Duration = Duration::from_secs(1);
/// The highest `BOSINGAK_LEASE_MS`, almost 25 days. Many timers take a signed 32-bit number of milliseconds.
const TIME_LEFT_MAX: Duration = Duration::from_millis(i32::MAX as u64);
/// The size limit of `BOSINGAK_DEPENDENCIES`. The outputs of all dependencies of a delivery fit, and Linux allows 128
/// KiB in one variable.
const DEPENDENCIES_BYTES_MAX: usize = 120 << 10;

/// A handler that runs a command for each trigger. The command gets the payload on standard input, and the trigger's
/// metadata in `BOSINGAK_*` environment variables.
///
/// Exit code 0 is success, and 65 (EX_DATAERR) is a permanent failure. Any other exit, such as 75 (EX_TEMPFAIL), is
/// retried. The end of standard error becomes the error text. The command shares the executor's standard output,
/// except with [`Exec::keep_output`].
///
/// To snooze (postpone the job without using an attempt), the command writes `retry-after: SECONDS` as the last line of
/// standard error and exits with 75.
///
/// The command leads its own process group. When the trigger is aborted or a shutdown times out, the group gets
/// SIGTERM, and SIGKILL 5 s later. At the [time limit](Handler), or if the lease could not be renewed, SIGKILL follows
/// after 1 s. If the command ends by itself, the programs that it has left in the background keep running, also after
/// the executor has exited.
///
/// Environment: `BOSINGAK_NAMESPACE`, `_ID`, `_TOPIC`, `_SHARD_KEY`, `_PARTITION`, `_GENERATION`, `_ATTEMPT`, `_DUE`,
/// `_FIRED` and `_CREATED` (RFC 3339, UTC), `_FENCING_TOKEN` (`epoch.term.counter`), `_IDEMPOTENCY_KEY`, `_LEASE_MS`
/// (time left), `_LABELS` (a JSON object), `_TRACEPARENT` (empty without a trace), `_DEPENDENCIES` (a JSON list) and
/// `_CHILD_COUNTS` (a JSON object, or empty).
#[derive(Clone, Debug)]
pub struct Exec {
    program: OsString,
    args: Vec<OsString>,
    keeps_output: bool,
}

impl Exec {
    /// Creates a handler that runs a program with these arguments.
    pub fn new(program: impl Into<OsString>, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        Exec { program: program.into(), args: args.into_iter().map(Into::into).collect(), keeps_output: false }
    }

    /// Creates a handler that runs `sh -c LINE`.
    pub fn shell(line: impl Into<OsString>) -> Self {
        Exec::new("sh", [OsString::from("-c"), line.into()])
    }

    /// Stores the standard output of a successful command as the trigger's output. More than 64 KiB stops the command,
    /// and is a permanent failure.
    #[must_use]
    pub fn keep_output(self) -> Self {
        Exec { keeps_output: true, ..self }
    }

    fn spawn(&self, delivery: &Delivery) -> std::io::Result<Child> {
        Command::new(&self.program)
            .args(&self.args)
            .envs(environment(delivery))
            .stdin(Stdio::piped())
            .stdout(if self.keeps_output { Stdio::piped() } else { Stdio::inherit() })
            .stderr(Stdio::piped())
            // 0 creates a new group, which the command leads.
            .process_group(0)
            .spawn()
    }

    async fn run(self, delivery: Delivery) -> Outcome {
        let child = match self.spawn(&delivery) {
            Ok(child) => child,
            Err(error) => return Outcome::retry(format!("{}: {error}", self.program.to_string_lossy())),
        };
        // The command has its own task, because stopping it takes time after this future has been dropped. The executor
        // counts the job as running until that task drops the delivery.
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move { supervise(child, &delivery, sender).await });
        receiver.await.unwrap_or_else(|_| Outcome::retry("the command was stopped"))
    }
}

impl Handler for Exec {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        Box::pin(self.clone().run(delivery))
    }
}

/// Runs a command to its end and sends its outcome, or stops it when the receiver of the outcome is dropped.
async fn supervise(mut child: Child, delivery: &Delivery, mut outcome_sender: oneshot::Sender<Outcome>) {
    if let Some(mut stdin) = child.stdin.take() {
        let payload = delivery.payload().clone();
        // The job does not wait for this task: a background program may hold the pipe without reading it.
        tokio::spawn(async move { stdin.write_all(&payload).await });
    }
    let stdout = child.stdout.take();
    let stderr = child.stderr.take().expect("standard error is piped");
    let mut group = ProcessGroup::new(child);
    let (ended_sender, has_ended) = oneshot::channel();
    let output_too_large = Notify::new();
    let run = async {
        let status = tokio::select! {
            // A command that has just ended by itself keeps its background programs.
            biased;
            status = group.wait() => Some(status),
            () = outcome_sender.closed() => None,
            () = output_too_large.notified() => None,
        };
        if status.is_none() {
            let has_expired = delivery.abort_cause() == Some(AbortCause::Expired);
            group.terminate(if has_expired { KILL_GRACE_AT_EXPIRY } else { KILL_GRACE }).await;
        }
        let _ = ended_sender.send(());
        status
    };
    let has_ended = has_ended.shared();
    let (status, output, stderr_tail) = tokio::join!(
        run,
        pipes::collect_stdout(stdout, has_ended.clone(), &output_too_large),
        pipes::relay_stderr_keeping_tail(stderr, has_ended)
    );
    let _ = outcome_sender.send(match status {
        _ if output.as_ref().is_some_and(|bytes| bytes.len() > OUTPUT_BYTES_MAX) => {
            Outcome::fail(DataError::OutputTooLarge)
        }
        Some(Ok(status)) if status.success() => {
            output.map_or(Outcome::Success, |output| delivery.succeed_with_output(output))
        }
        Some(Ok(status)) if was_stopped_by_signal(status) => {
            // A service manager signals all processes of a service, and the command may get its signal first. Wait to
            // see whether the executor is shutting down too.
            tokio::time::sleep(SERVICE_MANAGER_SIGNAL_GAP_MAX).await;
            let interrupted =
                delivery.outcome_if_shutting_down("ended by a signal during the shutdown of its executor");
            interrupted.unwrap_or_else(|| failure_outcome(delivery, status, &stderr_tail))
        }
        Some(Ok(status)) => failure_outcome(delivery, status, &stderr_tail),
        Some(Err(error)) => Outcome::retry(format!("waiting for the command: {error}")),
        // The handler was dropped, so no outcome is needed.
        None => return,
    });
}

/// Returns whether SIGTERM or SIGINT has ended a command. A shell or a JVM reports that as 128 plus the signal.
fn was_stopped_by_signal(status: ExitStatus) -> bool {
    let signal = status.signal().or(status.code().map(|code| code - 128));
    [Signal::TERM, Signal::INT].iter().any(|stop_signal| signal == Some(stop_signal.as_raw()))
}

/// Returns the outcome of a command that has failed.
fn failure_outcome(delivery: &Delivery, status: ExitStatus, stderr: &[u8]) -> Outcome {
    let exit_description = match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => "ended abnormally".to_owned(),
    };
    let text = String::from_utf8_lossy(stderr);
    // The end is the most useful part. 900 characters stay below the limit of an error text.
    let tail_start = text.char_indices().rev().nth(899).map_or(0, |(at, _)| at);
    let last_output = text[tail_start..].trim();
    let error = if last_output.is_empty() { exit_description } else { format!("{exit_description}: {last_output}") };
    match (status.code(), parse_retry_after(last_output)) {
        (Some(EX_DATAERR), _) => Outcome::fail(error),
        (Some(EX_TEMPFAIL), Some(after)) => delivery.snooze(after, error),
        _ => Outcome::retry(error),
    }
}

/// Parses a last line of the form `retry-after: SECONDS`.
fn parse_retry_after(stderr: &str) -> Option<Duration> {
    let (name, seconds) = stderr.lines().next_back()?.split_once(':')?;
    let after = parse_seconds(seconds.trim().trim_end_matches('s'))?;
    name.trim().eq_ignore_ascii_case("retry-after").then_some(if after.is_zero() {
        SNOOZE_FOR_ZERO_RETRY_AFTER
    } else {
        after
    })
}

/// Returns the same variables for every job, so that a command never inherits one from the executor.
fn environment(delivery: &Delivery) -> Vec<(&'static str, String)> {
    vec![
        ("BOSINGAK_NAMESPACE", delivery.namespace().to_owned()),
        ("BOSINGAK_ID", delivery.id().to_owned()),
        ("BOSINGAK_TOPIC", delivery.topic().to_owned()),
        // No variable can contain NUL.
        ("BOSINGAK_SHARD_KEY", delivery.shard_key().replace('\0', "\u{fffd}")),
        ("BOSINGAK_PARTITION", delivery.partition().to_string()),
        ("BOSINGAK_GENERATION", delivery.generation().to_string()),
        ("BOSINGAK_ATTEMPT", delivery.attempt().to_string()),
        ("BOSINGAK_DUE", format_rfc3339(delivery.due())),
        ("BOSINGAK_FIRED", format_rfc3339(delivery.fired())),
        ("BOSINGAK_CREATED", delivery.created().map(format_rfc3339).unwrap_or_default()),
        ("BOSINGAK_FENCING_TOKEN", format_fencing_token(delivery.fencing_token())),
        ("BOSINGAK_IDEMPOTENCY_KEY", delivery.idempotency_key()),
        ("BOSINGAK_LEASE_MS", delivery.time_left().min(TIME_LEFT_MAX).as_millis().to_string()),
        ("BOSINGAK_LABELS", serde_json::json!(delivery.labels()).to_string()),
        ("BOSINGAK_TRACEPARENT", delivery.traceparent().unwrap_or_default().to_owned()),
        (
            "BOSINGAK_DEPENDENCIES",
            links::dependencies_json(delivery, DEPENDENCIES_BYTES_MAX).unwrap_or_else(|| "[]".into()),
        ),
        ("BOSINGAK_CHILD_COUNTS", links::child_counts_json(delivery).unwrap_or_default()),
    ]
}

#[cfg(test)]
mod tests;
