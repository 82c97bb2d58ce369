//! The engine against a model of a server with a backlog, one millisecond at a time.

use std::collections::{BTreeSet, VecDeque};

use super::*;

/// The time that a message takes in each direction.
const LATENCY: Duration = Duration::from_millis(2);

#[derive(Default)]
struct Run {
    /// The partition and number of each job, in order of start.
    started: Vec<(u32, u64)>,
    releases: usize,
    extensions: usize,
    /// The most deliveries that waited for a handler after the first second.
    waiting_max: usize,
    took: Duration,
}

#[derive(Default)]
struct Leader {
    ready: BTreeSet<u64>,
    credit: u32,
}

/// Runs all jobs. Each partition has one shard with the given number of jobs, and uses the stream `partition + 1`.
fn run(concurrency: usize, backlogs: &[u64], run_time: impl Fn(usize) -> Duration) -> Run {
    use work_response::Message;
    let max_in_flight = 4 * concurrency as u32;
    let mut engine = Engine::new(Settings { concurrency, max_in_flight, ..Settings::default() });
    let mut leaders: Vec<Leader> =
        backlogs.iter().map(|jobs| Leader { ready: (1..=*jobs).collect(), credit: 0 }).collect();
    let (mut run, mut now, mut counter) = (Run::default(), Duration::ZERO, 0);
    let mut requests = VecDeque::<(Duration, StreamId, WorkRequest)>::new();
    let mut events = vec![(now, Event::Leaders((0..).zip(backlogs).map(|(p, _)| (p, "a".into(), 1)).collect()))];
    while run.started.len() < backlogs.iter().sum::<u64>() as usize {
        let mut actions = Vec::new();
        let due: Vec<_> = events.extract_if(.., |(at, _)| *at <= now).collect();
        // The engine is called only when it would be in production, so that a missing timer shows.
        if !due.is_empty() || engine.wake_at().is_some_and(|at| at <= now) {
            due.into_iter().for_each(|(_, event)| engine.handle(now, event, &mut actions));
            engine.advance(now, &mut actions);
            assert!(engine.wake_at().is_none_or(|at| at > now), "it spins at {now:?}");
        }
        for action in actions {
            match action {
                Action::Dial { stream, hello: request, .. } | Action::Send { stream, request } => {
                    requests.push_back((now + LATENCY, stream, request));
                }
                Action::Start { work, delivery, .. } => {
                    let finished = Event::Finished { work, outcome: Outcome::Success };
                    events.push((now + run_time(run.started.len()), finished));
                    run.started.push((delivery.partition, delivery.generation));
                }
                Action::Abort { .. } => panic!("a job was cut off at {now:?}"),
                _ => {}
            }
        }
        let mut respond = |stream, message| {
            events.push((now + LATENCY, Event::Message { stream, message: WorkResponse { message: Some(message) } }));
        };
        while let Some((_, stream, request)) = requests.pop_front_if(|(at, ..)| *at <= now) {
            let leader = &mut leaders[stream as usize - 1];
            match request.message.expect("a message") {
                work_request::Message::Hello(hello) => {
                    leader.credit = hello.max_in_flight;
                    respond(stream, Message::Welcome(Welcome { accepts_release: true, ..Welcome::default() }));
                }
                work_request::Message::Credit(credit) => leader.credit += credit.deliveries,
                work_request::Message::Outcomes(report) => {
                    let mut results = Vec::new();
                    for DeliveryOutcome { outcome, generation, sequence, .. } in report.outcomes {
                        if matches!(outcome, Some(delivery_outcome::Outcome::Release(_))) {
                            leader.ready.insert(generation);
                            run.releases += 1;
                        }
                        let verdict = OutcomeVerdict::Accepted.into();
                        results.push(OutcomeResult { sequence, verdict, ..OutcomeResult::default() });
                    }
                    respond(stream, Message::Results(OutcomeResults { results }));
                }
                work_request::Message::Extend(extend) => {
                    run.extensions += 1;
                    respond(stream, Message::Extended(ExtendResults { extended: extend.leases, lost: Vec::new() }));
                }
                work_request::Message::Drain(_) => panic!("no drain expected"),
            }
        }
        for (stream, leader) in (1..).zip(&mut leaders) {
            while leader.credit > 0
                && let Some(generation) = leader.ready.pop_first()
            {
                (leader.credit, counter) = (leader.credit - 1, counter + 1);
                let token = Some(FencingToken { epoch: 1, term: 1, counter });
                let delivery = Delivery { id: format!("{stream}"), generation, token, ..Delivery::default() };
                respond(stream, Message::Deliveries(Deliveries { deliveries: vec![delivery] }));
            }
        }
        if now > S {
            run.waiting_max = run.waiting_max.max(engine.counts().1);
        }
        now += MS;
        assert!(now < 600 * S, "only {} jobs started", run.started.len());
    }
    for partition in 0..backlogs.len() as u32 {
        let numbers = run.started.iter().filter(|(p, _)| *p == partition).map(|(_, number)| *number);
        assert!(numbers.eq(1..=backlogs[partition as usize]), "out of order: {:?}", run.started);
    }
    Run { took: now, ..run }
}

#[test]
fn slow_jobs_are_not_hoarded_and_none_is_cut_off() {
    let run = run(16, &[25; 4], |_| 20 * S);
    assert_eq!((run.releases, run.waiting_max), (48, 0));
    assert!(run.took < 121 * S, "{:?}", run.took);
}

#[test]
fn fast_jobs_cause_no_releases_or_extensions() {
    for milliseconds in [1, 10, 60] {
        let run = run(16, &[400; 4], |_| milliseconds * MS);
        assert_eq!((run.releases, run.extensions), (0, 0), "{milliseconds} ms");
    }
}

#[test]
fn jobs_of_any_length_keep_the_handlers_busy_with_few_releases() {
    for milliseconds in [70, 90, 100, 130, 200, 260, 1_000] {
        let run = run(8, &[100; 4], |_| milliseconds * MS);
        assert!(run.releases <= 32, "{milliseconds} ms: {} releases", run.releases);
        assert!(run.took < 53 * milliseconds * MS, "{milliseconds} ms: {:?}", run.took);
    }
}

#[test]
fn many_partitions_take_turns_at_one_handler() {
    let run = run(1, &[4; 16], |_| S);
    assert_eq!(run.releases, 15);
    let partitions: BTreeSet<u32> = run.started[..17].iter().map(|(partition, _)| *partition).collect();
    assert_eq!(partitions.len(), 16);
}

#[test]
fn empty_partitions_do_not_slow_a_busy_one() {
    let mut backlogs = [1; 16];
    backlogs[7] = 60;
    let run = run(1, &backlogs, |_| S);
    assert!(run.took < 75 * S && run.releases == 15, "{:?}, {} releases", run.took, run.releases);
}

#[test]
fn prefetch_returns_when_handlers_become_fast() {
    let run = run(4, &[2_000; 2], |number| if number < 8 { S } else { MS });
    // Without prefetch, every job would take a round trip as well: 7 s in all.
    assert!(run.took < 3_500 * MS && run.releases == 12, "{:?}, {} releases", run.took, run.releases);
}

#[test]
fn handlers_that_get_stuck_cause_no_endless_releases() {
    let run = run(4, &[200; 2], |number| if (200..204).contains(&number) { 20 * S } else { MS });
    assert!(run.releases <= 12, "{} releases", run.releases);
}
