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
    held_max: usize,
    dials: usize,
    /// The most credit that one leader had left at the end.
    credit_max: u32,
}

#[derive(Default)]
struct Leader {
    ready: BTreeSet<u64>,
    credit: u32,
    stream: StreamId,
    in_flight: BTreeSet<u64>,
    in_flight_max: u32,
}

/// Runs all jobs. Each partition has one shard with the given number of jobs.
fn run(concurrency: usize, backlogs: &[u64], run_time: impl Fn(usize) -> Duration) -> Run {
    use work_response::Message;
    let max_in_flight = 4 * concurrency as u32;
    let mut engine = Engine::new(Settings { concurrency, max_in_flight, ..Settings::default() });
    let mut leaders: Vec<Leader> =
        backlogs.iter().map(|jobs| Leader { ready: (1..=*jobs).collect(), ..Leader::default() }).collect();
    let (mut run, mut now, mut counter) = (Run::default(), Duration::ZERO, 0);
    let mut requests = VecDeque::<(Duration, StreamId, WorkRequest)>::new();
    let mut events = vec![(now, Event::Leaders((0..).zip(backlogs).map(|(p, _)| (p, "a".into(), 1)).collect()))];
    let mut partition_of = BTreeMap::new();
    while run.started.len() < backlogs.iter().sum::<u64>() as usize || now < run.took + S {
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
                    run.took = now;
                }
                Action::Abort { .. } => panic!("a job was cut off at {now:?}"),
                _ => {}
            }
        }
        let mut respond = |stream, message| {
            events.push((now + LATENCY, Event::Message { stream, message: WorkResponse { message: Some(message) } }));
        };
        while let Some((_, stream, request)) = requests.pop_front_if(|(at, ..)| *at <= now) {
            if let Some(work_request::Message::Hello(hello)) = &request.message {
                partition_of.insert(stream, hello.partition as usize);
            }
            let leader = &mut leaders[partition_of[&stream]];
            match request.message.expect("a message") {
                work_request::Message::Hello(hello) => {
                    let mut adopted = hello.held;
                    adopted.retain(|lease| leader.in_flight.contains(&lease.generation));
                    assert_eq!(adopted.len(), leader.in_flight.len(), "a reconnect lost a delivery");
                    (leader.stream, leader.in_flight_max) = (stream, hello.max_in_flight);
                    leader.credit = hello.max_in_flight.saturating_sub(adopted.len() as u32);
                    run.dials += 1;
                    let welcome = Welcome { adopted, ..Welcome::default() };
                    respond(stream, Message::Welcome(welcome));
                }
                work_request::Message::Credit(credit) => {
                    leader.in_flight_max = leader.in_flight_max.max(credit.max_in_flight);
                    leader.credit = leader.credit.saturating_sub(credit.withdrawn) + credit.deliveries;
                    assert!(leader.credit <= leader.in_flight_max, "the server would drop credit");
                }
                work_request::Message::Outcomes(report) => {
                    let mut results = Vec::new();
                    for DeliveryOutcome { outcome, generation, sequence, .. } in report.outcomes {
                        leader.in_flight.remove(&generation);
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
                work_request::Message::Drain(_) | work_request::Message::Occupancy(_) => panic!("unexpected message"),
            }
        }
        for (partition, leader) in leaders.iter_mut().enumerate() {
            while leader.credit > 0
                && leader.in_flight.len() < leader.in_flight_max as usize
                && let Some(generation) = leader.ready.pop_first()
            {
                (leader.credit, counter) = (leader.credit - 1, counter + 1);
                let token = Some(FencingToken { epoch: 1, term: 1, counter });
                let delivery = Delivery { id: format!("{partition}"), generation, token, ..Delivery::default() };
                leader.in_flight.insert(generation);
                respond(leader.stream, Message::Deliveries(Deliveries { deliveries: vec![delivery] }));
            }
        }
        run.held_max = run.held_max.max(engine.counts().0 + engine.counts().1);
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
    Run { credit_max: leaders.iter().map(|leader| leader.credit).max().unwrap_or(0), ..run }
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
    assert!(run.took < 75 * S && run.releases <= 16, "{:?}, {} releases", run.took, run.releases);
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

/// Returns the backlogs of 64 partitions, of which one is busy.
fn one_busy(jobs: u64) -> [u64; 64] {
    std::array::from_fn(|partition| if partition == 7 { jobs } else { 0 })
}

#[test]
fn one_partition_of_many_keeps_all_handlers_busy() {
    for milliseconds in [50, 200, 1_000] {
        let run = run(16, &one_busy(160), |_| milliseconds * MS);
        assert!(run.took < 11 * milliseconds * MS + 100 * MS, "{milliseconds} ms: {:?}", run.took);
        assert!(run.releases <= 16, "{milliseconds} ms: {} releases", run.releases);
        assert!(run.held_max <= 32 && run.dials <= 64, "{} held, {} dials", run.held_max, run.dials);
    }
}

#[test]
fn loans_grow_for_fast_jobs_and_are_withdrawn_afterwards() {
    let run = run(16, &one_busy(2_000), |_| MS);
    // With one job for each round trip, this would take 8 s.
    assert!(run.took < 700 * MS, "{:?}", run.took);
    assert_eq!((run.credit_max, run.releases), (1, 0));
}

#[test]
fn busy_partitions_share_the_loans_and_do_not_starve_a_quiet_one() {
    let mut backlogs = one_busy(200);
    (backlogs[40], backlogs[41]) = (200, 5);
    let run = run(16, &backlogs, |_| 300 * MS);
    let started = |partition| run.started[..160].iter().filter(|(p, _)| *p == partition).count();
    assert!(started(7) > 60 && started(40) > 60 && started(41) == 5, "{:?}", run.started);
}
