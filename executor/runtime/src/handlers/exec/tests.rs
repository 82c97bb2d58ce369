use std::path::Path;
use std::sync::Arc;

use proto::v1::FencingToken;
use rustix::process::Pid;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::*;
use crate::delivery::JobHandle;
use crate::handlers::describe_report;

fn delivery(payload: &str) -> Delivery {
    let facts = proto::v1::Delivery {
        namespace: "shop".into(),
        id: "order-1".into(),
        generation: 8192,
        idempotency_key: "shop/order-1/8192".into(),
        attempt: 2,
        payload: payload.to_owned().into(),
        token: Some(FencingToken { epoch: 1, term: 2, counter: 3 }),
        due: Some(prost_types::Timestamp { seconds: 1_800_000_000, nanos: 5_000_000 }),
        created: Some(prost_types::Timestamp { seconds: 1_799_999_940, nanos: 7_000_000 }),
        labels: [("k".to_owned(), "v\"".to_owned())].into(),
        ..Default::default()
    };
    Delivery::new(Arc::new(facts), Some(Instant::now() + Duration::from_secs(30)))
}

async fn shell(line: &str, payload: &str) -> Outcome {
    Exec::shell(line).handle(delivery(payload)).await
}

#[tokio::test]
async fn the_time_left_of_a_command_without_a_limit_fits_a_32_bit_timer() {
    let unlimited = Delivery::from_proto(proto::v1::Delivery::default());
    assert_eq!(Exec::shell(r#"[ "$BOSINGAK_LEASE_MS" = 2147483647 ]"#).handle(unlimited).await, Outcome::Success);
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
        test "$BOSINGAK_ATTEMPT" = 2 || exit 70
        test "$BOSINGAK_CREATED" = 2027-01-15T07:59:00.007Z || exit 71"#;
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
async fn standard_output_becomes_the_output() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let background = format!("printf early; while test -e {}; do sleep 0.05; done 2>&1 &", file.path().display());
    let too_large = format!("never: {}", crate::DataError::OutputTooLarge);
    for (line, expected) in [
        (r"printf 'a\377\n'; echo log >&2", r"done with a\xff\n"),
        ("true", "done"),
        (r"head -c 65536 /dev/zero | tr '\0' a", &format!("done with {}", "a".repeat(65_536))),
        ("head -c 65537 /dev/zero", &too_large),
        ("yes", &too_large),
        ("echo lost; exit 1", "again: exit code 1"),
        // A program in the background holds the pipe until the test ends.
        (&background, "done with early"),
    ] {
        let delivery = delivery("");
        let outcome = Exec::shell(line).keep_output().handle(delivery.clone()).await;
        assert!(describe_report(&delivery, outcome) == expected, "{line}");
    }
}

#[tokio::test]
async fn the_largest_dependencies_fit_into_the_environment() {
    let dependency = |n: u8| proto::v1::Dependency {
        id: format!("{n:0>128}"),
        state: proto::v1::TriggerState::Completed.into(),
        output: vec![n; 2_048].into(),
        output_omitted: false,
    };
    let child_counts =
        Some(proto::v1::ChildCounts { total: 6, completed: 3, failed: 2, cancelled: 1, ..Default::default() });
    let facts =
        proto::v1::Delivery { dependencies: (0..32).map(dependency).collect(), child_counts, ..Default::default() };
    let file = tempfile::NamedTempFile::new().expect("a file");
    let line =
        format!(r#"printf '[%s,%s]' "$BOSINGAK_DEPENDENCIES" "$BOSINGAK_CHILD_COUNTS" > {}"#, file.path().display());
    assert_eq!(Exec::shell(line).handle(Delivery::from_proto(facts)).await, Outcome::Success);
    let seen: serde_json::Value = serde_json::from_reader(file).expect("JSON");
    let (id, output) = (format!("{:0>128}", 31), "Hx8f".repeat(682) + "Hx8=");
    let last =
        serde_json::json!({ "id": id, "state": "TRIGGER_STATE_COMPLETED", "output": output, "outputOmitted": false });
    assert_eq!(seen[0][31], last);
    assert_eq!(seen[1], serde_json::json!({ "total": 6, "completed": 3, "failed": 2, "cancelled": 1 }));
    assert_eq!(
        shell(r#"test "$BOSINGAK_DEPENDENCIES,${BOSINGAK_CHILD_COUNTS-unset}" = '[],'"#, "").await,
        Outcome::Success
    );
}

/// Returns the content of a file, once it has a complete line.
async fn line_of(file: &Path) -> String {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        if let Some(line) = std::fs::read_to_string(file).unwrap_or_default().strip_suffix('\n') {
            return line.to_owned();
        }
        assert!(Instant::now() < deadline, "{} was not written", file.display());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns a command that leaves a program in the background. When the file `go` exists, the program writes more than a
/// pipe holds to standard error, and then creates the file `survived`. It ends early if the directory is removed.
fn with_background_program(directory: &Path, end: &str) -> String {
    let wait = r#"until [ -e go ]; do [ -d "$PWD" ] || exit; sleep 0.02; done"#;
    let program = format!("{wait}; printf '%100000s' '' >&2 && echo yes >survived");
    format!("cd {}; exec 3<&0; ({program}) <&3 & {end}", directory.display())
}

/// The payload is larger than the pipe, and the program never reads it.
#[tokio::test]
async fn a_background_program_that_holds_the_pipes_does_not_delay_a_failure_and_survives_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let line = with_background_program(directory.path(), "echo bad >&2; exit 1");
    let work = Exec::shell(line).handle(delivery(&"x".repeat(2 << 20)));
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), work).await, Ok(Outcome::retry("exit code 1: bad")));
    std::fs::write(directory.path().join("go"), "").expect("written");
    assert_eq!(line_of(&directory.path().join("survived")).await, "yes");
}

#[tokio::test]
async fn a_job_gets_nothing_from_the_previous_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let first = with_background_program(directory.path(), "export LEFT_OVER=1");
    let second = format!(
        r#"cd {}; touch go; until [ -e survived ]; do sleep 0.02; done
        echo "[$LEFT_OVER$BOSINGAK_SHARD_KEY$BOSINGAK_TRACEPARENT$(cat)]" >&2; exit 1"#,
        directory.path().display()
    );
    let handler = Exec::shell(format!(r#"if [ -z "$BOSINGAK_ID" ]; then {first}; else {second}; fi"#));
    let (shard_key, traceparent, payload) = ("kim\0".into(), "00-1".into(), "unread".into());
    let facts = proto::v1::Delivery { shard_key, traceparent, payload, ..Default::default() };
    assert_eq!(handler.handle(Delivery::from_proto(facts)).await, Outcome::Success);
    let outcome = tokio::time::timeout(Duration::from_secs(30), handler.handle(delivery(""))).await;
    assert_eq!(outcome, Ok(Outcome::retry("exit code 1: []")));
}

/// Runs a handler until its command has written a process id to a file.
async fn written_pid(work: &mut BoxFuture<'static, Outcome>, file: &Path) -> Pid {
    tokio::select! {
        line = line_of(file) => Pid::from_raw(line.parse().expect("a number")).expect("not zero"),
        outcome = work => panic!("the command has ended: {outcome:?}"),
    }
}

#[tokio::test]
async fn exit_code_75_with_a_delay_snoozes() {
    for (stderr, code, expected) in [
        ("busy\\nretry-after: 30", 75, "snoozed for 30s: exit code 75: busy"),
        ("Retry-After:0.5", 75, "snoozed for 500ms: "),
        ("retry-after: 30s", 75, "snoozed for 30s: "),
        ("retry-after: 0", 75, "snoozed for 1s: "),
        ("retry-after: -1", 75, "snoozed for 1s: "),
        ("retry-after: 0.00001", 75, "snoozed for 1ms: "),
        ("retry-after: 99999999999999999999999", 75, "snoozed for 3153600000s: "),
        ("retry-after: soon", 75, "again: "),
        ("retry-after: 30", 1, "again: "),
        ("retry-after: 30\\nbusy", 75, "again: "),
        ("errors: 30", 75, "again: "),
    ] {
        let delivery = delivery("");
        let outcome = Exec::shell(format!("printf '{stderr}\\n' >&2; exit {code}")).handle(delivery.clone()).await;
        let report = describe_report(&delivery, outcome);
        assert!(report.starts_with(expected), "{stderr}: {report}");
    }
}

impl JobHandle for mpsc::Sender<()> {}

/// The inner shell outlives the group's leader, writes to standard error, and never exits by itself. Fails if the
/// delivery is dropped earlier than the command dies: the executor would report the job, or start it again.
#[tokio::test]
async fn a_stopped_command_gets_sigterm_and_sigkill_before_its_job_ends() {
    let directory = tempfile::tempdir().expect("a directory");
    let inner = r#"trap "echo bye >&2; touch cleaned" TERM; echo $$ >pid; while :; do sleep 1; done"#;
    let line = format!("cd {}; sh -c '{inner}'; true", directory.path().display());
    let (guard, mut job_ended) = mpsc::channel::<()>(1);
    let mut work = Exec::shell(line).handle(delivery("").with_job_handle(Arc::new(guard)));
    let pid = written_pid(&mut work, &directory.path().join("pid")).await;
    drop(work);
    job_ended.recv().await;
    assert!(directory.path().join("cleaned").exists());
    // It is gone, or is a zombie that no parent reaps.
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    assert!(stat.as_ref().map_or(true, |stat| stat.contains(") Z ")), "still alive: {stat:?}");
}

#[derive(Debug)]
struct Draining;

impl JobHandle for Draining {
    fn is_shutting_down(&self) -> bool {
        true
    }
}

/// Fails if a supervisor that signals all processes of the executor's service can make a dead letter.
#[tokio::test]
async fn a_command_that_is_terminated_during_a_shutdown_is_interrupted() {
    use proto::v1::delivery_outcome::Outcome as Report;
    for (line, is_interrupted) in [("kill $$", true), ("exit 143", true), ("kill -9 $$", false), ("exit 1", false)] {
        let delivery = delivery("").with_job_handle(Arc::new(Draining));
        let report = delivery.report(Exec::shell(line).handle(delivery.clone()).await);
        let cause = if let Report::Snooze(snooze) = &report { Some(snooze.cause()) } else { None };
        assert_eq!(cause, is_interrupted.then_some(proto::v1::SnoozeCause::Interrupted), "{line}");
    }
    assert_eq!(shell("kill $$", "").await, Outcome::retry("killed by signal 15"));
}

/// Fails if the first process of a container collects zombies.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_inherited_background_program_is_reaped() {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).expect("a subreaper");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("pid");
    assert_eq!(shell(&format!("sleep 600 2>/dev/null & echo $! >{}", file.display()), "").await, Outcome::Success);
    let pid: i32 = std::fs::read_to_string(file).expect("written").trim().parse().expect("a number");
    rustix::process::kill_process(Pid::from_raw(pid).expect("a process"), Signal::KILL).expect("killed");
    let reaped = async {
        while Path::new(&format!("/proc/{pid}")).exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), reaped).await.expect("no zombie");
}
