//! The ways in which `executor run` exits. The fake server delivers one job to each executor.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use proto::v1::SnoozeCause;
use proto::v1::delivery_outcome::Outcome;

use crate::{bosingak, fake};

/// Returns the causes of the snoozes that were reported for a topic. Panics at any other outcome.
fn snoozes(topic: &str) -> Vec<SnoozeCause> {
    let reported = fake::REPORTED.lock().clone();
    let cause = |(_, outcome)| match outcome {
        Outcome::Snooze(snooze) => snooze.cause(),
        other => panic!("expected a snooze, got {other:?}"),
    };
    reported.into_iter().filter(|(of, _)| of == topic).map(cause).collect()
}

fn lines(child: &mut Child) -> impl Iterator<Item = String> + use<> {
    BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok)
}

#[test]
fn a_second_signal_stops_the_command_and_reports_its_job() {
    let command = "trap 'echo stopped; exit' TERM; echo started; for _ in $(seq 200); do sleep 0.1; done";
    let args = ["executor", "run", "--topic", "signals", "--exec", command];
    let mut child = bosingak(&args).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = lines(&mut child);
    assert_eq!(lines.next().as_deref(), Some("started"));
    // Two signals of one kind could be merged.
    let signals = format!("kill -TERM {0} && kill -INT {0}", child.id());
    assert!(Command::new("sh").args(["-c", &signals]).status().expect("it runs").success());
    assert_eq!(child.wait().expect("it ends").code(), Some(5));
    assert_eq!(lines.next().as_deref(), Some("stopped"));
    assert_eq!(snoozes("signals"), [SnoozeCause::Interrupted]);
}

#[test]
fn a_delivery_that_cannot_be_printed_is_handed_back() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let status = bosingak(&["executor", "run", "--topic", "unprinted", "--print"]).stdout(writer).status();
    assert_eq!(status.expect("it ends").code(), Some(0));
    assert_eq!(snoozes("unprinted"), [SnoozeCause::Unspecified]);
}

/// The fake's job in this topic is larger than a pipe, which the test never reads.
#[test]
fn a_lease_is_renewed_while_the_output_is_blocked() {
    let args = ["executor", "run", "--topic", "full-pipe", "--print", "--output", "json"];
    let mut child = bosingak(&args).stdout(Stdio::piped()).spawn().expect("it starts");
    let is_missing = |topics: &mut Vec<String>| !topics.iter().any(|topic| topic == "full-pipe");
    let patience = Duration::from_secs(60);
    let wait = fake::RENEWAL_ARRIVED.wait_while_for(&mut fake::RENEWED_TOPICS.lock(), is_missing, patience);
    child.kill().expect("it is killed");
    child.wait().expect("it ends");
    assert!(!wait.timed_out(), "no renewal has arrived");
}

#[test]
fn a_background_program_outlives_the_executor_and_the_reader_of_its_log() {
    // The program waits until the executor is gone, and then writes more than a pipe holds.
    let command = "(while kill -0 $PPID 2>/dev/null; do sleep 0.02; done; printf '%300000s' '' >&2 && echo survived) &";
    let args = ["executor", "run", "--topic", "background", "--exec", command, "--count", "1"];
    let mut child = bosingak(&args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    drop(child.stderr.take());
    assert_eq!(child.wait().expect("it ends").code(), Some(0));
    assert_eq!(lines(&mut child).next().as_deref(), Some("survived"));
}
