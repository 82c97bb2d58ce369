//! Outputs and progress.

use prost::Message;
use proto::v1::Success;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::*;

/// The lowest message size limit that a server can have.
const MESSAGE_LIMIT: usize = 128 << 10;

impl Script {
    fn progress(&mut self, work: WorkId, done: u64) {
        self.engine.progress(work, Progress { done, total: 0, message: "🔔".repeat(5_000) });
    }

    fn grant(&mut self, stream: StreamId, token: FencingToken) {
        let extended = vec![HeldLease { id: "x".into(), generation: 1, token: Some(token), ..HeldLease::default() }];
        self.message(stream, work_response::Message::Extended(ExtendResults { extended, lost: Vec::new() }));
    }

    fn succeed(&mut self, work: WorkId, output_bytes: usize) {
        let success = Success { result: None, output: vec![7; output_bytes].into() };
        self.engine.report(self.now, work, delivery_outcome::Outcome::Success(success));
    }

    fn reject(&mut self, sequence: u64, code: Code, reason: &str) {
        let details = ErrorDetails::with_error_info(reason, "bosingak", std::collections::HashMap::new());
        let error = Message::decode(Status::with_error_details(code, "no", details).details()).ok();
        let results = vec![OutcomeResult { sequence, verdict: OutcomeVerdict::Error.into(), receipt: None, error }];
        self.message(1, work_response::Message::Results(OutcomeResults { results }));
    }

    /// Replaces stream 1 by stream 2, which adopts all work.
    fn fail_over(&mut self) {
        self.event(Event::Closed { stream: 1, leader: Some("b".into()) });
        let adopted = self.engine.build_hello(0).held;
        self.message(2, work_response::Message::Welcome(Welcome { adopted, ..Welcome::default() }));
    }
}

#[test]
fn the_newest_progress_is_sent_at_once_and_repeated() {
    let mut script = Script::connected(Settings::default());
    let token = script.deliver(1, "x", 1, 1);
    for done in 1..=3 {
        script.progress(script.last_work, done);
        script.advance(MS);
    }
    assert_eq!(script.logged(), ["start x attempt 1", "send 1 extend x@1"], "one extension is in flight");
    script.grant(1, token);
    script.grant(1, token);
    script.progress(script.last_work, 3);
    script.advance(S);
    assert_eq!(script.logged(), ["send 1 extend x@3"], "an unchanged value causes no message");
    script.advance(5 * S);
    assert_eq!(script.logged(), ["send 1 extend x@3"], "the regular renewal");
    script.fail_over();
    let logged = script.logged();
    assert_eq!([&logged[0], &logged[logged.len() - 1]], ["dial 2 b held [x@3]", "send 2 extend x@3"]);
}

#[test]
fn progress_gives_a_handler_no_more_time() {
    for (extend_up_to, max_run_time, expected) in [(Some(10 * S), None, 9_500 * MS), (None, Some(12 * S), 11_500 * MS)]
    {
        let mut script = Script::connected(Settings { extend_up_to, ..Settings::default() });
        let max_run_time = max_run_time.and_then(|time: Duration| time.try_into().ok());
        let token = script.deliver_with(1, "x", 1, |delivery| delivery.max_run_time = max_run_time);
        while !script.logged.contains(&"abort".into()) && script.now < 100 * S {
            script.progress(script.last_work, script.logged.len() as u64);
            script.advance(100 * MS);
            script.grant(1, token);
        }
        assert_eq!(script.now, expected);
        assert!(!script.logged.iter().any(|line| line.ends_with("not started")), "{:?}", script.logged);
    }
}

#[test]
fn the_largest_progress_and_outputs_fit_into_messages() {
    const JOBS: u64 = 250;
    let mut script = Script::connected(Settings { concurrency: 256, ..Settings::default() });
    for job in 1..=JOBS {
        script.deliver(1, &format!("job-{job}"), job, 1);
    }
    (1..=JOBS).for_each(|work| script.progress(work, 9));
    script.advance(MS);
    script.fail_over();
    (1..=JOBS).for_each(|work| script.succeed(work, if work % 2 == 0 { 64 << 10 } else { 31 << 10 }));
    script.advance(MS);
    let logged = script.logged();
    let count = |start: &str, word: &str| -> usize {
        logged.iter().filter(|line| line.starts_with(start)).map(|line| line.matches(word).count()).sum()
    };
    let counts = [count("send 1 extend", "@9"), count("send 2 extend", "@9"), count("send 2 outcomes", "success")];
    assert_eq!(counts, [JOBS as usize; 3]);
    assert!(script.largest_message < MESSAGE_LIMIT, "{}", script.largest_message);
}

#[test]
fn an_output_keeps_its_lease_until_the_server_accepts_it() {
    let mut script = Script::connected(Settings::default());
    script.deliver_with(1, "x", 1, |delivery| delivery.lease = S.try_into().ok());
    script.succeed(script.last_work, 1);
    script.advance(MS);
    script.logged();
    for _ in 0..20 {
        script.reject(1, Code::Unavailable, "UPGRADE_UNFINISHED");
        script.advance(S / 2);
        assert_eq!(script.logged(), ["send 1 extend x", "send 1 outcomes 1:x success token 1"]);
    }
    script.result(1, 1, OutcomeVerdict::Accepted);
    assert_eq!(script.logged(), ["settled x OUTCOME_VERDICT_ACCEPTED"]);
}

#[test]
fn an_output_that_cannot_be_stored_is_a_permanent_failure() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.succeed(script.last_work, 1);
    script.advance(MS);
    script.logged();
    script.reject(1, Code::FailedPrecondition, "NOT_CONFIGURED");
    let failed = "send 1 outcomes 2:x fail(the server rejected the output: no (NOT_CONFIGURED)) token 1";
    assert_eq!(script.logged(), [failed]);
    script.deliver(1, "y", 2, 1);
    script.succeed(script.last_work, (64 << 10) + 1);
    script.advance(MS);
    assert!(script.logged[1].contains("3:y fail(the output is larger than 64 KiB"), "{:?}", script.logged);
}
