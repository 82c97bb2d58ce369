//! Handlers that outlive their abort, and the interruption of a drain.

use super::*;

/// Returns an engine that waits for the end of aborted handlers, and runs the job `x` as work 1.
fn running_x(concurrency: usize) -> Script {
    let mut script = Script::connected(Settings { concurrency, ..Settings::default() });
    script.engine = script.engine.with_confirmed_aborts().with_incident_recording();
    script.deliver(1, "x", 1, 1);
    script.logged();
    script
}

impl Script {
    fn stopped(&mut self, work: WorkId) {
        self.engine.stopped(self.now, work);
        self.advance(Duration::ZERO);
    }

    fn interrupt(&mut self) {
        let mut actions = Vec::new();
        self.engine.interrupt(self.now, &mut actions);
        self.note(actions);
        self.message(1, work_response::Message::Extended(ExtendResults::default()));
    }

    fn revoke(&mut self, id: &str, generation: u64, counter: u64) {
        let token = Some(FencingToken { epoch: 1, term: 1, counter });
        let lost = vec![HeldLease { id: id.into(), generation, token, ..HeldLease::default() }];
        self.message(1, work_response::Message::Extended(ExtendResults { extended: Vec::new(), lost }));
    }

    /// Returns the starts, aborts and reports since the last check.
    fn decisions(&mut self) -> Vec<String> {
        let is_decision = |line: &String| !["credit", "extend", "send 1 drain"].iter().any(|word| line.contains(word));
        self.logged().into_iter().filter(is_decision).collect()
    }

    fn incidents(&mut self) -> Vec<Incident> {
        self.engine.take_incidents().into_iter().map(|(_, incident)| incident).collect()
    }
}

/// The cause decides how soon a command is killed. After an expiry, it must be dead before the next attempt starts.
#[test]
fn an_abort_has_its_cause() {
    let cause_after = |end: fn(&mut Script)| {
        let mut script = running_x(1);
        end(&mut script);
        script.last_abort_cause
    };
    assert_eq!(cause_after(|script| script.advance(10 * S)), Some(AbortCause::Expired));
    assert_eq!(cause_after(|script| script.revoke("x", 1, 1)), Some(AbortCause::LeaseLost));
    assert_eq!(cause_after(Script::interrupt), Some(AbortCause::Shutdown));
}

#[test]
fn a_trigger_waits_for_its_earlier_handler_while_others_start() {
    // A requeue gives the trigger a new generation.
    for generation in [1, 2] {
        let mut script = running_x(4);
        script.revoke("x", 1, 1);
        script.deliver(1, "x", generation, 2);
        script.deliver(1, "y", 3, 1);
        script.advance(4 * S);
        assert_eq!(script.decisions(), ["abort", "start y attempt 1"]);
        script.stopped(1);
        assert_eq!(script.decisions(), ["start x attempt 2"]);
        assert_eq!(script.incidents(), [Incident::LeaseLost]);
    }
}

#[test]
fn a_handler_that_never_ends_is_abandoned_and_its_trigger_loses_no_attempt() {
    let mut script = running_x(4);
    script.advance(9_500 * MS);
    script.logged();
    let token = script.deliver(1, "x", 1, 2);
    script.advance(5 * S);
    assert_eq!(script.logged(), ["send 1 extend x not started"]);
    let extended = vec![HeldLease { id: "x".into(), generation: 1, token: Some(token), ..HeldLease::default() }];
    script.message(1, work_response::Message::Extended(ExtendResults { extended, lost: Vec::new() }));
    script.advance(4_999 * MS);
    assert!(matches!(script.incidents()[..], [Incident::LeaseNotExtended, Incident::Postponed { .. }]));
    assert_eq!(script.decisions(), [""; 0]);
    script.advance(MS);
    assert_eq!(script.incidents(), [Incident::Abandoned]);
    assert_eq!(script.decisions(), ["start x attempt 2"]);
    // The late outcome of the abandoned handler does not end its successor.
    script.finish(1, Outcome::Success);
    assert_eq!(script.engine.counts(), (1, 0, 0));
}

#[test]
fn an_aborted_handler_keeps_its_slot_and_delays_a_job_that_runs_alone() {
    for (concurrency, run_alone) in [(1, false), (4, true)] {
        let mut script = running_x(concurrency);
        script.revoke("x", 1, 1);
        script.deliver_with(1, "y", 2, |delivery| delivery.run_alone = run_alone);
        script.advance(100 * MS);
        assert_eq!(script.decisions(), ["abort"]);
        script.stopped(1);
        assert_eq!(script.decisions(), ["start y attempt 1"]);
    }
}

#[test]
fn a_drain_releases_a_blocked_trigger_and_waits_for_the_aborted_handler() {
    let mut script = running_x(4);
    script.deliver(1, "x", 1, 2);
    script.event(Event::Drain);
    assert_eq!(script.decisions(), ["abort", "send 1 outcomes 1:x release token 2"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    script.advance(3 * S);
    assert_eq!(script.decisions(), ["settled x OUTCOME_VERDICT_ACCEPTED"]);
    script.stopped(1);
    assert_eq!(script.decisions(), ["drained"]);
}

#[test]
fn interrupted_work_is_reported_once_its_handler_has_ended() {
    let mut script = running_x(2);
    script.deliver(1, "finishes", 2, 1);
    script.deliver(1, "waits", 3, 1);
    script.logged();
    script.interrupt();
    assert_eq!(script.decisions(), ["abort", "abort", "send 1 outcomes 1:waits release token 3"]);
    script.finish(2, Outcome::Success);
    assert_eq!(script.decisions(), ["send 1 outcomes 2:finishes success token 2"]);
    script.stopped(1);
    assert_eq!(script.decisions(), ["send 1 outcomes 3:x snooze token 1"]);
    assert_eq!(script.incidents(), [Incident::Interrupted]);
    (1..=3).for_each(|sequence| script.result(1, sequence, OutcomeVerdict::Accepted));
    assert_eq!(script.logged().last().map(String::as_str), Some("drained"));
}

#[test]
fn interrupted_work_that_reaches_its_time_limit_is_no_failure() {
    let mut script = running_x(1);
    script.advance(9 * S);
    script.interrupt();
    script.advance(S);
    assert_eq!(script.decisions(), ["abort", "send 1 outcomes 1:x snooze token 1"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    script.advance(9 * S);
    assert_eq!(script.decisions(), ["settled x OUTCOME_VERDICT_ACCEPTED", "drained"]);
    assert_eq!(script.incidents(), [Incident::Interrupted, Incident::Abandoned]);
}

#[test]
fn an_interruption_without_confirmed_aborts_reports_all_work_at_once() {
    let mut script = Script::connected(Settings { concurrency: 1, ..Settings::default() });
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.logged();
    script.interrupt();
    assert_eq!(script.decisions(), ["abort", "send 1 outcomes 1:x snooze token 1, 2:y release token 2"]);
}
