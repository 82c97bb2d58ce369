//! Successes whose business commands are merged into runs.

use bytes::Bytes;
use scheduler::command::CommandKind;
use scheduler::dispatcher::{Delivery, OutcomeReporterId, OutcomeVerdict, SessionId, WorkResult};
use scheduler::lane::Class;
use scheduler::time::Delay;
use scheduler::upgrade::{LEVEL_0_5, LEVEL_0_6};

use super::store::REFUSED;
use super::world::*;

/// Returns a leader to which one success for each command was reported, in reverse order.
fn reported(level: u32, commands: &[&[u8]]) -> World {
    let (mut w, topic) = with_topic();
    w.d.set_feature_level(level);
    for number in 0..commands.len() {
        w.schedule(topic, Class::Normal, 2_000, &format!("job-{number}"), "");
    }
    let session = w.open("a", "shop", &["send"], 1_000);
    w.advance(2_000);
    let jobs = of(&w.settle(), session);
    for (job, command) in jobs.chunks(1).zip(commands).rev() {
        let business_command = Bytes::copy_from_slice(command);
        w.report(
            session,
            job,
            WorkResult::Success { business_command, output: Bytes::new(), is_command_mergeable: true },
        );
    }
    w.poll();
    w
}

fn commands_of_runs(w: &World) -> Vec<Vec<Bytes>> {
    let commands = |(_, kind): &(_, CommandKind)| match kind {
        CommandKind::CompleteRun(run) => Some(run.business_commands.clone()),
        _ => None,
    };
    w.proposals.iter().filter_map(commands).collect()
}

#[test]
fn small_commands_join_a_run_from_level_6_on() {
    let commands: [&[u8]; 4] = [b"one", b"", &[7; 1_025], b"two"];
    assert_eq!(commands_of_runs(&reported(LEVEL_0_6, &commands)), [["one", "", "two"]]);
    assert_eq!(commands_of_runs(&reported(LEVEL_0_5, &commands)), [[""; 0]]);
}

/// An entry has generations for 511 business commands.
#[test]
fn many_commands_are_divided_among_runs() {
    let mut w = reported(LEVEL_0_6, &[&b"sent"[..]; 600]);
    assert!(commands_of_runs(&w).iter().map(Vec::len).max().is_some_and(|longest| longest < 512));
    w.settle();
    assert_eq!(w.store.completed.len(), 600);
}

#[test]
fn a_rejected_command_affects_only_its_own_job() {
    let mut w = reported(LEVEL_0_6, &[b"one", REFUSED, b""]);
    assert!(w.settle().is_empty(), "a job was delivered again");
    let verdicts: Vec<_> = w.results.iter().map(|(_, result)| &result.verdict).collect();
    assert!(
        matches!(verdicts[..], [OutcomeVerdict::Accepted, OutcomeVerdict::Refused(_), OutcomeVerdict::Accepted]),
        "{verdicts:?}"
    );
    assert_eq!((w.store.completed.len(), w.status().sessions.remove(0).in_flight), (2, 1));
}

fn sent() -> WorkResult {
    WorkResult::Success { business_command: "sent".into(), output: Bytes::new(), is_command_mergeable: true }
}

/// Returns a leader that has delivered four jobs, and has committed the result of the first.
fn after_first_of_four(result: WorkResult) -> (World, SessionId, Vec<Delivery>) {
    let (mut w, topic) = with_topic();
    w.d.set_feature_level(LEVEL_0_6);
    for number in 0..4 {
        w.schedule(topic, Class::Normal, 2_000, &format!("job-{number}"), "");
    }
    let session = w.open("a", "shop", &["send"], 1_000);
    w.advance(2_000);
    let jobs = of(&w.settle(), session);
    w.report(session, &jobs[..1], result);
    w.settle();
    assert_eq!(w.store.completed.len(), 1);
    (w, session, jobs)
}

#[test]
fn further_commands_wait_briefly_while_other_jobs_run() {
    let (mut w, session, jobs) = after_first_of_four(sent());
    w.report(session, &jobs[1..2], sent());
    w.wait(399);
    w.report(session, &jobs[2..3], sent());
    w.poll();
    assert!(commands_of_runs(&w).is_empty());
    assert_eq!(w.d.next_wake(), Some(w.now().uptime.after(Delay::from_millis(1))));
    w.wait(1);
    w.poll();
    assert_eq!(commands_of_runs(&w), [["sent"; 2]]);

    w.report(session, &jobs[3..], sent());
    w.settle();
    assert_eq!(w.store.completed.len(), 4, "the last result waited");
}

#[test]
fn plain_successes_and_those_of_a_call_do_not_wait() {
    let (mut w, session, jobs) = after_first_of_four(success());
    w.report(session, &jobs[1..2], success());
    w.settle();
    assert_eq!(w.store.completed.len(), 2);

    let (mut w, _, jobs) = after_first_of_four(sent());
    w.d.report_outcomes(w.now(), OutcomeReporterId::Call(1), &"a".into(), vec![outcome(&jobs[1], sent())]);
    w.settle();
    assert_eq!(w.store.completed.len(), 2);
}
