//! The handler that runs a command for each trigger.

use std::ffi::OsString;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::oneshot;

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::handlers::process_group::ProcessGroup;
use crate::handlers::{rfc3339, token_text};
use crate::outcome::Outcome;

/// The exit code of sysexits.h for invalid input. The trigger fails permanently.
const EX_DATAERR: i32 = 65;
/// The exit code of sysexits.h for a temporary failure.
const EX_TEMPFAIL: i32 = 75;
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
/// The time between SIGTERM and SIGKILL at the end of the lease, when the next attempt is about to start.
const GRACE_AT_LEASE_END: Duration = Duration::from_secs(1);
/// How much of the end of standard error is kept for the error text.
const STDERR_TAIL_BYTES: usize = 2_048;
/// How long standard error is still read after the command has ended. Processes that it left behind may keep the pipe
/// open.
const STDERR_GRACE: Duration = Duration::from_millis(200);

/// A handler that runs a command for each trigger. The command gets the payload on standard input, and the trigger's
/// metadata in `BOSINGAK_*` environment variables.
///
/// Exit code 0 is success, and 65 (EX_DATAERR) is a permanent failure. Any other exit, such as 75 (EX_TEMPFAIL), is
/// retried. The end of standard error becomes the error text. The command shares the executor's standard output.
///
/// To snooze, the command writes `retry-after: SECONDS` as the last line of standard error and exits with 75.
///
/// The command leads its own process group. When the trigger is aborted or a shutdown times out, the group gets
/// SIGTERM, and SIGKILL 5 s later. At the end of the lease, SIGKILL follows after 1 s.
///
/// Environment: `BOSINGAK_NAMESPACE`, `_ID`, `_TOPIC`, `_SHARD_KEY`, `_PARTITION`, `_GENERATION`, `_ATTEMPT`, `_DUE`
/// and `_FIRED` (RFC 3339, UTC), `_FENCING_TOKEN` (`epoch.term.counter`), `_IDEMPOTENCY_KEY`, `_LEASE_MS` (time left),
/// `_LABELS` (a JSON object) and `_TRACEPARENT` (empty without a trace).
#[derive(Clone, Debug)]
pub struct Exec {
    program: OsString,
    args: Vec<OsString>,
}

impl Exec {
    /// Creates a handler that runs a program with these arguments.
    pub fn new(program: impl Into<OsString>, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        Exec { program: program.into(), args: args.into_iter().map(Into::into).collect() }
    }

    /// Creates a handler that runs `sh -c LINE`.
    pub fn shell(line: impl Into<OsString>) -> Self {
        Exec::new("sh", [OsString::from("-c"), line.into()])
    }

    fn spawn(&self, delivery: &Delivery) -> std::io::Result<Child> {
        Command::new(&self.program)
            .args(&self.args)
            .envs(environment(delivery))
            .stdin(Stdio::piped())
            .stdout(Stdio::inherit())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
    }

    async fn run(self, delivery: Delivery) -> Outcome {
        let cleanup = delivery.cleanup_guard();
        let child = match self.spawn(&delivery) {
            Ok(child) => child,
            Err(error) => return Outcome::retry(format!("{}: {error}", self.program.to_string_lossy())),
        };
        // The command has its own task, because stopping it takes time after this future has been dropped.
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            supervise(child, &delivery, sender).await;
            drop(cleanup);
        });
        receiver.await.unwrap_or_else(|_| Outcome::retry("the command was stopped"))
    }
}

impl Handler for Exec {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        Box::pin(self.clone().run(delivery))
    }
}

/// Runs a command to its end and sends its outcome, or stops it when the receiver of the outcome is dropped.
async fn supervise(mut child: Child, delivery: &Delivery, mut result: oneshot::Sender<Outcome>) {
    let (stdin, stderr) = (child.stdin.take(), child.stderr.take());
    let mut group = ProcessGroup::new(child);
    let feed = async move {
        if let Some(mut stdin) = stdin {
            // A command need not read its input.
            let _ = stdin.write_all(delivery.payload()).await;
        }
    };
    let ended = async {
        tokio::select! {
            (status, ()) = async { tokio::join!(group.wait(), feed) } => return Some(status),
            () = result.closed() => {}
        }
        group.terminate(if delivery.time_left().is_zero() { GRACE_AT_LEASE_END } else { GRACE }).await;
        None
    };
    let mut tail = Vec::new();
    let status = {
        // Standard error stays open during the termination, or the command would die of SIGPIPE.
        let read = read_tail(stderr, &mut tail);
        tokio::pin!(read, ended);
        tokio::select! {
            status = &mut ended => {
                let _ = tokio::time::timeout(STDERR_GRACE, read).await;
                status
            }
            () = &mut read => ended.await,
        }
    };
    let _ = result.send(match status {
        Some(Ok(status)) => outcome(delivery, status, &tail),
        Some(Err(error)) => Outcome::retry(format!("waiting for the command: {error}")),
        None => return,
    });
}

/// Copies the command's standard error to the executor's until it closes, and keeps its end in `tail`.
async fn read_tail(stderr: Option<ChildStderr>, tail: &mut Vec<u8>) {
    let Some(mut stderr) = stderr else { return };
    let mut passed_on = tokio::io::stderr();
    let mut chunk = [0u8; 4_096];
    while let Ok(count) = stderr.read(&mut chunk).await {
        if count == 0 {
            return;
        }
        // The command must not fail because the executor's standard error is closed.
        let _ = passed_on.write_all(&chunk[..count]).await;
        tail.extend_from_slice(&chunk[..count]);
        let excess = tail.len().saturating_sub(STDERR_TAIL_BYTES);
        tail.drain(..excess);
    }
}

fn outcome(delivery: &Delivery, status: ExitStatus, stderr: &[u8]) -> Outcome {
    use std::os::unix::process::ExitStatusExt;
    if status.success() {
        return Outcome::Success;
    }
    let ended = match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => "ended abnormally".to_owned(),
    };
    let text = String::from_utf8_lossy(stderr);
    // The end is the most useful part. 900 characters stay below the limit of an error text.
    let from = text.char_indices().rev().nth(899).map_or(0, |(at, _)| at);
    let said = text[from..].trim();
    let error = if said.is_empty() { ended } else { format!("{ended}: {said}") };
    match (status.code(), retry_after(said)) {
        (Some(EX_DATAERR), _) => Outcome::fail(error),
        (Some(EX_TEMPFAIL), Some(after)) => delivery.snooze(super::snooze_delay(after), error),
        _ => Outcome::retry(error),
    }
}

/// Parses a last line of the form `retry-after: SECONDS`.
fn retry_after(stderr: &str) -> Option<Duration> {
    let (name, seconds) = stderr.lines().next_back()?.split_once(':')?;
    let after = Duration::try_from_secs_f64(seconds.trim().trim_end_matches('s').parse().ok()?).ok()?;
    name.trim().eq_ignore_ascii_case("retry-after").then_some(after)
}

fn environment(delivery: &Delivery) -> Vec<(&'static str, String)> {
    vec![
        ("BOSINGAK_NAMESPACE", delivery.namespace().to_owned()),
        ("BOSINGAK_ID", delivery.id().to_owned()),
        ("BOSINGAK_TOPIC", delivery.topic().to_owned()),
        ("BOSINGAK_SHARD_KEY", delivery.shard_key().to_owned()),
        ("BOSINGAK_PARTITION", delivery.partition().to_string()),
        ("BOSINGAK_GENERATION", delivery.generation().to_string()),
        ("BOSINGAK_ATTEMPT", delivery.attempt().to_string()),
        ("BOSINGAK_DUE", rfc3339(delivery.due())),
        ("BOSINGAK_FIRED", rfc3339(delivery.fired())),
        ("BOSINGAK_FENCING_TOKEN", token_text(delivery.fencing_token())),
        ("BOSINGAK_IDEMPOTENCY_KEY", delivery.idempotency_key()),
        ("BOSINGAK_LEASE_MS", delivery.time_left().as_millis().to_string()),
        ("BOSINGAK_LABELS", serde_json::json!(delivery.labels()).to_string()),
        ("BOSINGAK_TRACEPARENT", delivery.traceparent().unwrap_or_default().to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v1::FencingToken;
    use std::sync::Arc;
    use tokio::time::Instant;

    fn delivery(payload: &'static str) -> Delivery {
        let facts = proto::v1::Delivery {
            namespace: "shop".into(),
            id: "order-1".into(),
            generation: 8192,
            attempt: 2,
            payload: payload.into(),
            token: Some(FencingToken { epoch: 1, term: 2, counter: 3 }),
            due: Some(prost_types::Timestamp { seconds: 1_800_000_000, nanos: 5_000_000 }),
            labels: [("k".to_owned(), "v\"".to_owned())].into(),
            ..Default::default()
        };
        Delivery::new(Arc::new(facts), Instant::now() + Duration::from_secs(30))
    }

    async fn shell(line: &str, payload: &'static str) -> Outcome {
        Exec::shell(line).handle(delivery(payload)).await
    }

    #[tokio::test]
    async fn exit_codes_decide() {
        assert_eq!(shell("exit 0", "").await, Outcome::Success);
        assert_eq!(shell("echo bad >&2; exit 65", "").await, Outcome::fail("exit code 65: bad"));
        assert_eq!(shell("echo busy >&2; exit 75", "").await, Outcome::retry("exit code 75: busy"));
        assert_eq!(shell("exit 1", "").await, Outcome::retry("exit code 1"));
        assert_eq!(shell("kill -9 $$", "").await, Outcome::retry("killed by signal 9"));
        let Outcome::Retry { error, .. } = Exec::new("/no/such", [""; 0]).handle(delivery("")).await else {
            panic!("a command that is missing may be installed later")
        };
        assert!(error.starts_with("/no/such: "), "{error}");
    }

    #[tokio::test]
    async fn payload_and_facts_arrive() {
        let line = r#"
            test "$(cat)" = "three words here" || exit 65
            test "$BOSINGAK_IDEMPOTENCY_KEY" = shop/order-1/8192 || exit 66
            test "$BOSINGAK_FENCING_TOKEN" = 1.2.3 || exit 67
            test "$BOSINGAK_DUE" = 2027-01-15T08:00:00.005Z || exit 68
            test "$BOSINGAK_LABELS" = '{"k":"v\""}' || exit 69
            test "$BOSINGAK_ATTEMPT" = 2 || exit 70"#;
        assert_eq!(shell(line, "three words here").await, Outcome::Success);
    }

    #[tokio::test]
    async fn a_command_need_not_read_and_may_write_a_lot() {
        let outcome = shell("yes 0123456789 | head -c 300000 >&2; echo 끝 >&2; exit 3", "unread").await;
        let Outcome::Retry { error, .. } = outcome else { panic!("{outcome:?}") };
        assert!(error.starts_with("exit code 3: ") && error.ends_with('끝'), "{error}");
        assert!(error.chars().count() <= 1_024);
    }

    #[tokio::test]
    async fn one_that_leaves_children_behind_is_not_waited_for() {
        let directory = tempfile::tempdir().expect("a directory");
        let pid_file = directory.path().join("pid");
        let line = format!("sleep 60 & echo $! > {}", pid_file.display());
        let begun = Instant::now();
        assert_eq!(shell(&line, "").await, Outcome::Success);
        assert!(begun.elapsed() < Duration::from_secs(30));
        let text = std::fs::read_to_string(&pid_file).expect("it was written");
        let child = rustix::process::Pid::from_raw(text.trim().parse().expect("a number"));
        rustix::process::kill_process(child.expect("not zero"), rustix::process::Signal::KILL)
            .expect("it was left alone");
    }

    /// Fails without `process_group(0)`: the grandchild would survive.
    #[tokio::test]
    async fn dropping_kills_the_whole_group() {
        let directory = tempfile::tempdir().expect("a directory");
        let pid_file = directory.path().join("pid");
        let line = format!("sh -c 'trap \"\" TERM; echo $$ > {}; exec sleep 60'; true", pid_file.display());
        let mut work = Exec::shell(line).handle(delivery(""));
        let pid: i32 = loop {
            // Poll the handler in short steps until the grandchild has written its process id.
            let driven = tokio::time::timeout(Duration::from_millis(5), &mut work).await;
            assert!(driven.is_err(), "it sleeps for a minute");
            let text = std::fs::read_to_string(&pid_file).unwrap_or_default();
            if text.ends_with('\n') {
                break text.trim().parse().expect("a number");
            }
        };
        drop(work);
        let grandchild = rustix::process::Pid::from_raw(pid).expect("not zero");
        let deadline = Instant::now() + Duration::from_secs(30);
        // Wait until it is gone, or is a zombie that no parent reaps.
        while rustix::process::test_kill_process(grandchild).is_ok() {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            if stat.contains(") Z ") {
                break;
            }
            assert!(Instant::now() < deadline, "still alive: {stat}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn exit_code_75_with_a_delay_snoozes() {
        for (line, expected_ms) in [
            ("echo busy >&2; echo 'retry-after: 30' >&2; exit 75", Some(30_000)),
            ("echo 'Retry-After:0.5' >&2; exit 75", Some(500)),
            ("echo 'retry-after: 30' >&2; exit 1", None),
            ("echo 'retry-after: 30' >&2; echo busy >&2; exit 75", None),
            ("echo 'retry-after: -1' >&2; exit 75", None),
            ("echo 'retry-after: 0' >&2; exit 75", Some(1_000)),
            ("echo 'retry-after: 30s' >&2; exit 75", Some(30_000)),
            ("echo 'errors: 30' >&2; exit 75", None),
        ] {
            let delivery = delivery("");
            let Outcome::Retry { after, .. } = Exec::shell(line).handle(delivery.clone()).await else {
                panic!("{line}: expected a retry")
            };
            assert_eq!(after, expected_ms.map(Duration::from_millis), "{line}");
            assert_eq!(delivery.is_snoozed(), expected_ms.is_some(), "{line}");
        }
    }

    /// The inner shell outlives the group's leader, writes to standard error, and never exits by itself.
    #[tokio::test]
    async fn a_stopped_command_gets_sigterm_and_then_sigkill() {
        let directory = tempfile::tempdir().expect("a directory");
        let line = format!(
            r#"cd {}; sh -c 'trap "echo bye >&2; touch cleaned" TERM; touch ready; while :; do sleep 1; done'; true"#,
            directory.path().display()
        );
        let (cleanup, mut cleaned_up) = tokio::sync::mpsc::channel(1);
        let mut work = Exec::shell(line).handle(delivery("").with_cleanup(&cleanup));
        while !directory.path().join("ready").exists() {
            tokio::time::timeout(Duration::from_millis(5), &mut work).await.expect_err("it runs forever");
        }
        drop((work, cleanup));
        cleaned_up.recv().await;
        assert!(directory.path().join("cleaned").exists());
    }
}
