//! Time limits, releases, snoozes and jobs that run alone.

use super::*;

fn one_handler() -> Settings {
    Settings { concurrency: 1, ..Settings::default() }
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

impl Script {
    /// Grants every extension until the handler is aborted, and returns how long that took.
    fn time_until_abort(&mut self, id: &str, generation: u64, token: FencingToken) -> Duration {
        let began = self.now;
        loop {
            let logged = self.logged();
            if logged.iter().any(|line| line == "abort") {
                return self.now - began;
            }
            if logged.iter().any(|line| line.contains("extend")) {
                let lease = HeldLease { id: id.into(), generation, token: Some(token), ..HeldLease::default() };
                let results = ExtendResults { extended: vec![lease], lost: Vec::new() };
                self.message(1, work_response::Message::Extended(results));
            }
            self.advance(10 * MS);
        }
    }
}

#[test]
fn a_handler_that_waited_gets_its_whole_time() {
    for (extend_up_to, max_run_time, expected_ms) in [
        (Some(S), None, 9_500),
        (Some(25 * S), None, 24_500),
        (Some(25 * S), seconds(12), 11_500),
        (None, seconds(10), 9_500),
    ] {
        let mut script = Script::connected(Settings { extend_up_to, ..one_handler() });
        script.deliver(1, "x", 1, 1);
        let token = script.deliver_with(1, "y", 2, |delivery| delivery.max_run_time = max_run_time);
        script.advance(200 * MS);
        script.finish(script.last_work, Outcome::Success);
        assert_eq!(script.logged.contains(&"send 1 extend y not started".into()), max_run_time.is_some());
        assert_eq!(script.time_until_abort("y", 2, token), expected_ms * MS, "{extend_up_to:?} {max_run_time:?}");
    }
}

#[test]
fn renewal_ends_at_the_limit_that_the_error_names() {
    for (extend_up_to, built_in, max_run_time, expected_ms, expected_error) in [
        (None, None, seconds(40), 39_500, "the topic's maximum run time of 40 s"),
        (Some(25 * S), None, seconds(40), 24_500, "within 25 s; to allow more, raise --extend-leases"),
        (None, Some(20 * S), None, 19_500, "the built-in handler's limit of 20 s"),
        (None, Some(S), None, 9_500, "the built-in handler's limit of 10 s"),
        (None, Some(20 * S), seconds(40), 39_500, "the topic's maximum run time of 40 s"),
        (Some(25 * S), Some(20 * S), None, 24_500, "within 25 s; to allow more, raise --extend-leases"),
    ] {
        let mut script = Script::connected(Settings { extend_up_to, ..one_handler() });
        let built_in_limits = built_in.map(|limit| ("t".to_owned(), limit)).into_iter().collect();
        script.engine = script.engine.with_built_in_time_limits(built_in_limits).with_incident_recording();
        let token = script.deliver_with(1, "x", 1, |delivery| delivery.max_run_time = max_run_time);
        assert_eq!(script.time_until_abort("x", 1, token), expected_ms * MS, "{expected_error}");
        let incidents = script.engine.take_incidents();
        let [(_, Incident::Failed { error, .. })] = &incidents[..] else { panic!("{incidents:?}") };
        assert!(error.contains(expected_error), "{error}");
    }
}

#[test]
fn a_handler_without_a_time_limit_keeps_its_lease_also_during_a_drain() {
    let mut script = Script::connected(Settings::default());
    script.engine = script.engine.with_built_in_time_limits([("another topic".to_owned(), S)].into());
    let token = script.deliver(1, "x", 1, 1);
    let lease = HeldLease { id: "x".into(), generation: 1, token: Some(token), ..HeldLease::default() };
    for renewal in 0..1_000 {
        if renewal == 500 {
            script.event(Event::Drain);
        }
        script.logged();
        script.advance(5 * S);
        assert_eq!(script.logged(), ["send 1 extend x"], "at {:?}", script.now);
        let results = ExtendResults { extended: vec![lease.clone()], lost: Vec::new() };
        script.message(1, work_response::Message::Extended(results));
    }
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["send 1 outcomes 1:x success token 1"]);
}

#[test]
fn a_drain_releases_what_waits_or_still_arrives_and_finishes_what_runs() {
    let mut script = Script::connected(one_handler());
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.logged();
    script.event(Event::Drain);
    assert_eq!(script.logged(), ["send 1 drain", "send 1 extend ", "send 1 outcomes 1:y release token 2"]);
    script.finish(script.last_work, Outcome::Success);
    script.result(1, 1, OutcomeVerdict::Accepted);
    script.result(1, 2, OutcomeVerdict::Accepted);
    assert!(!script.logged().contains(&"drained".into()), "deliveries may still be on their way");
    script.deliver_with(1, "z", 3, |delivery| delivery.run_alone = true);
    script.message(1, work_response::Message::Extended(ExtendResults::default()));
    assert_eq!(script.logged(), ["send 1 outcomes 3:z release token 3"]);
    script.result(1, 3, OutcomeVerdict::Accepted);
    assert_eq!(script.logged(), ["settled z OUTCOME_VERDICT_ACCEPTED", "drained"]);
}

#[test]
fn a_drain_that_is_not_confirmed_still_ends() {
    let mut script = Script::connected(one_handler());
    script.event(Event::Drain);
    script.advance(2 * S);
    assert_eq!(script.logged(), ["send 1 drain", "send 1 extend ", "drained"]);
}

#[test]
fn work_does_not_overtake_released_work_of_its_shard() {
    let mut script = Script::connected(one_handler());
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.advance(250 * MS);
    script.finish(script.last_work, Outcome::Success);
    script.logged();
    script.deliver(1, "z", 3, 1);
    assert_eq!(script.logged(), ["send 1 outcomes 3:z release token 3"]);
    script.deliver_with(1, "other", 4, |delivery| delivery.shard = 1);
    assert_eq!(script.logged(), ["start other attempt 1"]);
}

#[test]
fn a_new_leader_gets_the_snooze_and_the_release_again() {
    let mut script = Script::connected(one_handler());
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.advance(250 * MS);
    script.engine.snoozed(script.now, script.last_work, S, "later".into());
    script.advance(MS);
    assert_eq!(script.logged()[1..], ["send 1 outcomes 1:y release token 2", "send 1 outcomes 2:x snooze token 1"]);
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    let adopted = script.engine.build_hello(0).held;
    script.message(2, work_response::Message::Welcome(Welcome { adopted, ..Welcome::default() }));
    assert_eq!(script.logged(), ["dial 2 b held [y x]", "send 2 outcomes 1:y release token 2, 2:x snooze token 1"]);
}

#[test]
fn a_job_that_runs_alone_waits_for_the_others_and_their_results() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.logged();
    for (id, generation, run_alone) in [("crash", 2, true), ("crash-too", 3, true), ("y", 4, false)] {
        script.deliver_with(1, id, generation, |delivery| delivery.run_alone = run_alone);
    }
    script.advance(S);
    script.finish(script.last_work, Outcome::Success);
    script.result(1, 1, OutcomeVerdict::Accepted);
    script.result(1, 2, OutcomeVerdict::Accepted);
    let logged = script.logged();
    assert_eq!(logged[..2], ["send 1 outcomes 1:crash-too release token 3", "send 1 outcomes 2:y release token 4"]);
    assert!(!logged.iter().any(|line| line.starts_with("start") || line.contains("credit")), "{logged:?}");
    script.result(1, 3, OutcomeVerdict::Accepted);
    assert_eq!(script.logged()[1..], ["start crash attempt 1"]);
    script.deliver(1, "z", 5, 1);
    assert_eq!(script.logged(), ["send 1 outcomes 4:z release token 5"]);
    script.result(1, 4, OutcomeVerdict::Accepted);
    script.finish(script.last_work, Outcome::Success);
    script.advance(S);
    assert!(script.logged().contains(&"send 1 credit 5".into()));
}

#[test]
fn only_the_exempt_topics_ignore_run_alone() {
    let mut script = Script::connected(Settings::default());
    script.engine = script.engine.with_run_alone_exempt_topics(["gifts".to_owned()].into());
    for (id, generation, topic) in [("x", 1, "gifts"), ("y", 2, "gifts"), ("z", 3, "t")] {
        script.deliver_with(1, id, generation, |delivery| (delivery.topic, delivery.run_alone) = (topic.into(), true));
    }
    assert_eq!(script.logged(), ["start x attempt 1", "start y attempt 1"]);
}

#[test]
fn a_result_that_never_comes_delays_a_job_that_runs_alone_only_briefly() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::Success);
    script.logged();
    script.deliver_with(1, "crash", 2, |delivery| delivery.run_alone = true);
    script.advance(2 * S);
    assert_eq!(script.logged(), ["start crash attempt 1"]);
}

/// Work whose report was rejected has run. The server must not conclude that it never arrived.
#[test]
fn a_rejected_report_changes_the_instance() {
    let mut script = Script::connected(Settings { seed: 7, ..Settings::default() });
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.engine.build_hello(0).instance, 7);
    let error = Some(proto::RpcStatus { code: 3, message: "bad".into(), details: vec![] });
    let result = OutcomeResult { sequence: 1, verdict: OutcomeVerdict::Error.into(), receipt: None, error };
    script.message(1, work_response::Message::Results(OutcomeResults { results: vec![result] }));
    assert_ne!(script.engine.build_hello(0).instance, 7);
}

/// A deposed leader adopts nothing. The real leader must still count the attempt of the handler that was stopped.
#[test]
fn work_that_was_not_adopted_changes_the_instance() {
    let mut script = Script::connected(Settings { seed: 7, ..Settings::default() });
    script.deliver(1, "x", 1, 1);
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    assert_eq!(script.engine.build_hello(0).instance, 7);
    script.message(2, work_response::Message::Welcome(Welcome::default()));
    let hello = script.engine.build_hello(0);
    assert!(hello.held.is_empty() && hello.instance != 7, "{hello:?}");
}
