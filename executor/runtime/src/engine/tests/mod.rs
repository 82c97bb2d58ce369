//! Scripted tests of the engine: each one feeds it events and checks the actions that it returns.

mod backlog;
mod control;
mod occupancy;
mod offers;
mod outputs;
mod routes;
mod stopping;

use proto::v1::{DeliveryOutcome, FencingToken, HeldLease, WorkRequest, work_request};

use super::streams::HELLO_LEASES_MAX;
use super::*;

const MS: Duration = Duration::from_millis(1);
const S: Duration = Duration::from_secs(1);

/// An engine, with a text log of its actions.
struct Script {
    engine: Engine,
    now: Duration,
    /// The actions since the last check.
    logged: Vec<String>,
    last_work: WorkId,
    last_abort_cause: Option<AbortCause>,
    counter: u64,
    largest_message: usize,
}

impl Script {
    fn new(settings: Settings) -> Self {
        let engine = Engine::new(settings);
        Script {
            engine,
            now: Duration::ZERO,
            logged: Vec::new(),
            last_work: 0,
            last_abort_cause: None,
            counter: 0,
            largest_message: 0,
        }
    }

    /// Returns an engine whose stream 1 is connected to partition 0 at node `a`.
    fn connected(settings: Settings) -> Self {
        let mut script = Script::new(settings);
        script.advance(Duration::ZERO);
        script.event(Event::Leaders(vec![(0, "a".into(), 1)]));
        script.message(1, work_response::Message::Welcome(Welcome::default()));
        script.logged.clear();
        script
    }

    fn event(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.engine.handle(self.now, event, &mut actions);
        self.engine.advance(self.now, &mut actions);
        self.note(actions);
    }

    fn message(&mut self, stream: StreamId, message: work_response::Message) {
        self.event(Event::Message { stream, message: WorkResponse { message: Some(message) } });
    }

    /// Advances the time, and calls the engine at each of its timers.
    fn advance(&mut self, by: Duration) {
        let end = self.now + by;
        loop {
            let mut actions = Vec::new();
            self.engine.advance(self.now, &mut actions);
            self.note(actions);
            match self.engine.wake_at() {
                // The engine polls for leaders all the time. These scripts ignore that it gets no response.
                Some(at) if at <= end && at > self.now => self.now = at,
                Some(at) if at <= end => self.now += MS,
                _ => break,
            }
        }
        self.now = end;
    }

    fn deliver(&mut self, stream: StreamId, id: &str, generation: u64, attempt: u32) -> FencingToken {
        self.deliver_with(stream, id, generation, |delivery| delivery.attempt = attempt)
    }

    fn deliver_with(
        &mut self,
        stream: StreamId,
        id: &str,
        generation: u64,
        edit: impl Fn(&mut Delivery),
    ) -> FencingToken {
        self.counter += 1;
        let token = FencingToken { epoch: 1, term: 1, counter: self.counter };
        let mut delivery = Delivery {
            id: id.to_owned(),
            topic: "t".to_owned(),
            generation,
            attempt: 1,
            token: Some(token),
            lease: Some(prost_types::Duration { seconds: 10, nanos: 0 }),
            ..Delivery::default()
        };
        edit(&mut delivery);
        let deliveries = Deliveries { deliveries: vec![delivery] };
        self.message(stream, work_response::Message::Deliveries(deliveries));
        token
    }

    fn finish(&mut self, work: WorkId, outcome: Outcome) {
        self.event(Event::Finished { work, outcome });
    }

    fn result(&mut self, stream: StreamId, sequence: u64, verdict: OutcomeVerdict) {
        let result = OutcomeResult { sequence, verdict: verdict.into(), receipt: None, error: None };
        let results = OutcomeResults { results: vec![result] };
        self.message(stream, work_response::Message::Results(results));
    }

    fn logged(&mut self) -> Vec<String> {
        std::mem::take(&mut self.logged)
    }

    fn note(&mut self, actions: Vec<Action>) {
        for action in actions {
            let line = match action {
                Action::AskLeaders => {
                    // The request fails, unless the script sends `Event::Leaders` itself.
                    self.engine.handle(self.now, Event::LeadersFailed, &mut Vec::new());
                    continue;
                }
                Action::Dial { stream, endpoint, hello } => {
                    self.largest_message = self.largest_message.max(prost::Message::encoded_len(&hello));
                    let Some(work_request::Message::Hello(hello)) = hello.message else {
                        panic!("the first message is the hello")
                    };
                    let held: Vec<_> = hello.held.iter().map(held).collect();
                    let route = if hello.direct { "" } else { " forwarded" };
                    format!("dial {stream} {endpoint} held [{}]{route}", held.join(" "))
                }
                Action::HangUp { stream } => format!("hang up {stream}"),
                Action::Send { stream, request } => {
                    self.largest_message = self.largest_message.max(prost::Message::encoded_len(&request));
                    format!("send {stream} {}", sent(&request))
                }
                Action::Start { work, delivery, .. } => {
                    self.last_work = work;
                    format!("start {} attempt {}", delivery.id, delivery.attempt)
                }
                Action::Abort { cause, .. } => {
                    self.last_abort_cause = Some(cause);
                    "abort".to_owned()
                }
                Action::Settled(settled) => {
                    format!("settled {} {}", settled.delivery.id, settled.verdict.as_str_name())
                }
                Action::Drained => "drained".to_owned(),
            };
            self.logged.push(line);
        }
    }
}

/// Describes a lease as `ID`, or as `ID@DONE` if it has progress.
fn held(lease: &HeldLease) -> String {
    lease.progress.as_ref().map_or_else(|| lease.id.clone(), |progress| format!("{}@{}", lease.id, progress.done))
}

fn sent(request: &WorkRequest) -> String {
    use work_request::Message;
    match request.message.as_ref().expect("a message") {
        Message::Hello(_) => panic!("a hello goes with the dial"),
        Message::Credit(credit) => format!("credit {}", credit.deliveries),
        Message::Outcomes(report) => {
            let outcomes = report.outcomes.iter().map(|o| {
                let kind = match &o.outcome {
                    Some(delivery_outcome::Outcome::Success(_)) => "success".to_owned(),
                    Some(delivery_outcome::Outcome::Retry(f)) => format!("retry({})", f.error),
                    Some(delivery_outcome::Outcome::Fail(f)) => format!("fail({})", f.error),
                    Some(delivery_outcome::Outcome::Release(_)) => "release".to_owned(),
                    Some(delivery_outcome::Outcome::Snooze(_)) => "snooze".to_owned(),
                    None => "nothing".to_owned(),
                };
                let counter = o.token.map_or(0, |token| token.counter);
                format!("{}:{} {kind} token {counter}", o.sequence, o.id)
            });
            format!("outcomes {}", outcomes.collect::<Vec<_>>().join(", "))
        }
        Message::Extend(extend) => {
            let ids: Vec<_> = extend.leases.iter().map(held).collect();
            format!("extend {}{}", ids.join(" "), if extend.not_started { " not started" } else { "" })
        }
        Message::Occupancy(occupancy) => format!("{:?}", proto::v1::Occupancy::try_from(*occupancy).unwrap()),
        Message::Drain(_) => "drain".to_owned(),
    }
}

#[test]
fn a_delivery_runs_and_is_reported() {
    let mut script = Script::new(Settings::default());
    script.advance(Duration::ZERO);
    script.event(Event::Leaders(vec![(0, "a".into(), 1)]));
    assert_eq!(script.logged(), ["dial 1 a held []"]);
    script.message(1, work_response::Message::Welcome(Welcome::default()));
    script.deliver(1, "x", 1, 1);
    assert_eq!(script.logged(), ["start x attempt 1"]);
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["send 1 outcomes 1:x success token 1", "send 1 credit 1"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    assert_eq!(script.logged(), ["settled x OUTCOME_VERDICT_ACCEPTED"]);
    assert_eq!(script.engine.counts(), (0, 0, 0));
}

/// Fails if `Outbox::disconnected` does not mark the sent reports as unsent.
#[test]
fn a_report_is_sent_on_every_new_stream_until_it_is_answered() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::Success);
    script.logged();
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    // The lease is still held, so that the new leader does not dispatch the trigger before the report arrives.
    assert_eq!(script.logged(), ["dial 2 b held [x]"]);
    let held = HeldLease { id: "x".into(), generation: 1, ..HeldLease::default() };
    let welcome = Welcome { adopted: vec![held], ..Welcome::default() };
    script.message(2, work_response::Message::Welcome(welcome));
    assert_eq!(script.logged(), ["send 2 outcomes 1:x success token 1", "send 2 credit 1"]);
    script.event(Event::Closed { stream: 2, leader: Some("c".into()) });
    script.advance(S);
    assert_eq!(script.logged(), ["dial 3 c held [x]"]);
    // The lease is not adopted, so another executor may have the trigger. A success still counts.
    script.message(3, work_response::Message::Welcome(Welcome::default()));
    assert_eq!(script.logged(), ["send 3 outcomes 1:x success token 1"]);
    script.result(3, 1, OutcomeVerdict::AlreadyDecided);
    assert_eq!(script.logged(), ["settled x OUTCOME_VERDICT_ALREADY_DECIDED"]);
}

#[test]
fn a_redelivery_of_finished_work_repeats_only_the_report() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::Success);
    script.logged();
    script.deliver(1, "x", 1, 2);
    assert_eq!(script.logged(), ["send 1 outcomes 1:x success token 2", "send 1 credit 1"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    // A new generation is new work.
    script.deliver(1, "x", 2, 1);
    assert!(script.logged().contains(&"start x attempt 1".to_owned()));
}

#[test]
fn a_failure_that_was_counted_otherwise_gives_way_to_the_next_attempt() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::retry("no"));
    script.logged();
    script.deliver(1, "x", 1, 2);
    assert_eq!(script.logged(), ["start x attempt 2"]);
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["send 1 outcomes 2:x success token 2", "send 1 credit 1"]);
}

#[test]
fn an_accepted_failure_is_settled_although_its_retry_arrived_first() {
    for (verdict, expected) in [
        (OutcomeVerdict::Accepted, &["settled x OUTCOME_VERDICT_ACCEPTED"][..]),
        (OutcomeVerdict::Superseded, &[]),
        (OutcomeVerdict::Error, &[]),
    ] {
        let mut script = Script::connected(Settings::default());
        script.deliver(1, "x", 1, 1);
        script.finish(script.last_work, Outcome::retry("no"));
        script.deliver(1, "x", 1, 2);
        script.logged();
        script.result(1, 1, verdict);
        script.advance(60 * MS);
        assert_eq!(script.logged(), expected);
    }
}

#[test]
fn a_newer_delivery_replaces_the_handler_at_work() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    let older = script.last_work;
    script.logged();
    script.deliver(1, "x", 1, 2);
    assert_eq!(script.logged(), ["abort", "start x attempt 2", "send 1 credit 1"]);
    // The outcome of the older handler is ignored.
    script.finish(older, Outcome::Success);
    assert_eq!(script.logged(), Vec::<String>::new());
}

#[test]
fn leases_that_were_not_adopted_stop_and_the_others_go_on() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    let y = script.last_work;
    script.logged();
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    assert_eq!(script.logged(), ["dial 2 b held [x y]"]);
    let held = HeldLease { id: "y".into(), generation: 2, ..HeldLease::default() };
    let welcome = Welcome { adopted: vec![held], ..Welcome::default() };
    script.message(2, work_response::Message::Welcome(welcome));
    assert_eq!(script.logged(), ["abort"]);
    script.finish(y, Outcome::Success);
    assert_eq!(script.logged(), ["send 2 outcomes 1:y success token 2", "send 2 credit 1"]);
}

/// Fails if `Lease::expires_at` ignores the margin: the report would arrive after the end of the lease.
#[test]
fn a_handler_is_dropped_before_the_end_of_a_lease_that_is_not_extended() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.logged();
    script.advance(9_499 * MS);
    assert_eq!(script.logged(), ["send 1 extend x"]);
    script.advance(MS);
    // A snooze uses no attempt.
    assert_eq!(script.logged(), ["abort", "send 1 outcomes 1:x snooze token 1", "send 1 credit 1"]);
}

/// The engine may miss its timer, as when its process is paused. It then learns first that a handler is free.
#[test]
fn a_prefetched_job_that_has_waited_too_long_is_released_although_a_handler_is_free() {
    let mut script = Script::connected(Settings { concurrency: 1, ..Settings::default() });
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.logged();
    script.now += 2 * S;
    script.finish(script.last_work, Outcome::Success);
    let logged = script.logged().join("; ");
    assert!(logged.contains("y release") && !logged.contains("start y"), "{logged}");
}

#[test]
fn a_handler_whose_extension_gets_no_response_has_only_its_first_lease() {
    let mut script = Script::connected(Settings { concurrency: 1, ..Settings::default() });
    script.deliver(1, "x", 1, 1);
    script.deliver(1, "y", 2, 1);
    script.advance(200 * MS);
    script.finish(script.last_work, Outcome::Success);
    assert!(script.logged().contains(&"start y attempt 1".to_owned()));
    // The extension would make up for the wait.
    script.advance(9_299 * MS);
    assert_eq!(script.logged(), ["send 1 extend y"]);
    script.advance(MS);
    assert!(script.logged()[1].contains("y snooze"));
}

#[test]
fn leases_of_running_handlers_are_extended_up_to_a_limit() {
    let settings = Settings { extend_up_to: Some(25 * S), ..Settings::default() };
    let mut script = Script::connected(settings);
    let token = script.deliver(1, "x", 1, 1);
    script.logged();
    let lease = HeldLease { id: "x".into(), generation: 1, token: Some(token), ..HeldLease::default() };
    for _ in 0..3 {
        script.advance(5 * S);
        assert_eq!(script.logged(), ["send 1 extend x"], "at {:?}", script.now);
        let extended = ExtendResults { extended: vec![lease.clone()], lost: vec![] };
        script.message(1, work_response::Message::Extended(extended));
    }
    // 15 s have passed, and the lease now ends at 25 s, which is the limit.
    script.advance(9_499 * MS);
    assert_eq!(script.logged(), Vec::<String>::new());
    script.advance(MS);
    assert_eq!(script.logged()[0], "abort");
}

#[test]
fn a_lease_that_is_lost_stops_its_handler_but_not_its_successor() {
    let mut script = Script::connected(Settings::default());
    let first = script.deliver(1, "x", 1, 1);
    let second = script.deliver(1, "x", 1, 2);
    script.logged();
    let mut lost = |token| {
        let lease = HeldLease { id: "x".into(), generation: 1, token: Some(token), ..Default::default() };
        let results = ExtendResults { extended: vec![], lost: vec![lease] };
        script.message(1, work_response::Message::Extended(results));
        script.logged()
    };
    assert_eq!(lost(first), Vec::<String>::new());
    assert_eq!(lost(second), ["abort", "send 1 credit 1"]);
}

#[test]
fn a_report_that_cannot_be_taken_now_is_repeated_later() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.finish(script.last_work, Outcome::Success);
    script.logged();
    // An error without details is treated as transient.
    script.result(1, 1, OutcomeVerdict::Error);
    assert_eq!(script.logged(), Vec::<String>::new());
    script.advance(60 * MS);
    assert_eq!(script.logged(), ["send 1 outcomes 1:x success token 1"]);
    let error = proto::RpcStatus { code: 3, message: "bad".into(), details: vec![] };
    let result =
        OutcomeResult { sequence: 1, verdict: OutcomeVerdict::Error.into(), receipt: None, error: Some(error) };
    let results = OutcomeResults { results: vec![result] };
    script.message(1, work_response::Message::Results(results));
    assert_eq!(script.logged(), ["settled x OUTCOME_VERDICT_ERROR"]);
}

#[test]
fn go_away_is_followed_and_old_streams_are_not_listened_to() {
    let mut script = Script::connected(Settings::default());
    let go_away = GoAway { reason: "not leader".into(), leader: "b".into() };
    script.message(1, work_response::Message::GoAway(go_away));
    assert_eq!(script.logged(), ["hang up 1", "dial 2 b held []"]);
    script.deliver(1, "x", 1, 1);
    assert_eq!(script.logged(), Vec::<String>::new());
    assert_eq!(script.engine.counts(), (0, 0, 0));
}

#[test]
fn a_leader_of_a_newer_term_is_moved_to_though_the_old_one_keeps_its_stream() {
    let mut script = Script::connected(Settings::default());
    script.event(Event::Leaders(vec![(0, "a".into(), 1)]));
    assert_eq!(script.logged(), Vec::<String>::new());
    script.event(Event::Leaders(vec![(0, "b".into(), 2)]));
    assert_eq!(script.logged(), ["hang up 1", "dial 2 b held []"]);
}

#[test]
fn no_more_than_the_concurrency_runs() {
    let mut script = Script::connected(Settings { concurrency: 2, ..Settings::default() });
    for generation in 1..=3 {
        script.deliver(1, "x", generation, 1);
    }
    assert_eq!(script.logged(), ["start x attempt 1", "start x attempt 1"]);
    assert_eq!(script.engine.counts(), (2, 1, 0));
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged()[0], "start x attempt 1");
}

#[test]
fn partitions_share_the_in_flight_limit() {
    let mut script = Script::new(Settings { max_in_flight: 10, ..Settings::default() });
    script.advance(Duration::ZERO);
    let leaders = (0..4).map(|partition| (partition, "a".to_owned(), 1)).collect();
    script.event(Event::Leaders(leaders));
    assert_eq!(script.engine.base_credit_per_stream(), 3);
    assert_eq!(script.logged().len(), 4);
}

#[test]
fn a_drain_ends_when_all_work_is_finished_and_reported() {
    let mut script = Script::connected(Settings::default());
    script.deliver(1, "x", 1, 1);
    script.logged();
    script.event(Event::Drain);
    assert_eq!(script.logged(), ["send 1 drain", "send 1 extend "]);
    script.finish(script.last_work, Outcome::Success);
    // A draining executor grants no credit.
    assert_eq!(script.logged(), ["send 1 outcomes 1:x success token 1"]);
    // The leader fails before it responds, so the report goes to the next leader.
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    assert_eq!(script.logged(), ["dial 2 b held [x]"]);
    script.message(2, work_response::Message::Welcome(Welcome::default()));
    assert_eq!(script.logged(), ["send 2 drain", "send 2 extend ", "send 2 outcomes 1:x success token 1"]);
    script.message(2, work_response::Message::Extended(ExtendResults::default()));
    script.result(2, 1, OutcomeVerdict::Accepted);
    assert_eq!(script.logged(), ["settled x OUTCOME_VERDICT_ACCEPTED", "drained"]);
}

#[test]
fn an_idle_executor_is_drained_at_once() {
    let mut script = Script::new(Settings::default());
    script.event(Event::Drain);
    assert_eq!(script.logged(), ["drained"]);
    assert_eq!(script.engine.wake_at(), None);
}

/// The server must not conclude from a shortened list that the other work has never run.
#[test]
fn a_hello_with_too_many_leases_is_shortened_and_names_no_instance() {
    let mut script = Script::connected(Settings { concurrency: 1, seed: 7, ..Settings::default() });
    let delivery = |generation| Delivery { id: "x".into(), generation, ..Delivery::default() };
    let deliveries = (0..=HELLO_LEASES_MAX as u64).map(delivery).collect();
    script.message(1, work_response::Message::Deliveries(Deliveries { deliveries }));
    let hello = script.engine.build_hello(0);
    assert_eq!((hello.held.len(), hello.instance), (HELLO_LEASES_MAX, 0));
}

/// Fails if many long error texts go in one message, which could exceed the server's size limit.
#[test]
fn reports_fit_the_lowest_message_size_limit() {
    use prost::Message;
    let mut script = Script::connected(Settings::default());
    let mut works = Vec::new();
    for generation in 1..=64 {
        script.deliver(1, "x", generation, 1);
        works.push(script.last_work);
    }
    let mut actions = Vec::new();
    for work in works {
        let outcome = Outcome::fail("종".repeat(1_024));
        script.engine.handle(script.now, Event::Finished { work, outcome }, &mut actions);
    }
    script.engine.advance(script.now, &mut actions);
    let sizes = actions.iter().filter_map(|action| match action {
        Action::Send { request, .. } => Some(request.encoded_len()),
        _ => None,
    });
    let sizes: Vec<usize> = sizes.collect();
    assert!(sizes.len() > 2 && sizes.iter().all(|size| *size < 128 << 10), "{sizes:?}");
}
