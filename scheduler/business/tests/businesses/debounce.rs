//! Debounced calls. Times are counted from `NOON`.

use business::debounce::{
    self, Command, CommandKind, DebounceBusiness, DebounceCall, DebounceRow, RememberedCall, Round,
};
use business::{BusinessCommand, CommandOutcome, keys, stored, triggers};
use bytes::Bytes;
use golden::Golden;
use prost::Message;
use scheduler::command::{
    Cancel, CommandKind as Proposed, DeliveryRef, Fail, PauseDetails, Retry, Schedule, SetNamespace,
};
use scheduler::read::{self, TriggerView};
use scheduler::record::StoredReceipt;
use scheduler::reply::TriggerStatus;

use crate::world::{NOON, SHOP, World};

/// Returns a call with a quiet time of 10 s and a maximum wait of 60 s.
fn command(payload: &str, request: Bytes) -> BusinessCommand {
    let trigger = Schedule { topic: "index".into(), payload: payload.to_owned().into(), ..Schedule::default() };
    let call = DebounceCall { trigger, quiet_ms: 10_000, max_wait_ms: 60_000, request_id: request };
    BusinessCommand::wrap::<DebounceBusiness>(&Command {
        id: "doc-42".into(),
        kind: Some(CommandKind::Call(Box::new(call))),
    })
}

fn ask(world: &mut World, at_ms: u64, own: BusinessCommand) -> CommandOutcome<Round> {
    world.now = NOON + at_ms;
    world.command(own)
}

fn call(world: &mut World, at_ms: u64, payload: &str) -> Round {
    ask(world, at_ms, command(payload, Bytes::new())).answer
}

/// Runs all triggers that are due at this time, and returns the payloads of the callers' triggers.
fn run(world: &mut World, at_ms: u64) -> Vec<Bytes> {
    world.now = NOON + at_ms;
    let mut payloads = Vec::new();
    for work in world.all_due() {
        world.complete(&work);
        if work.topic != triggers::INTERNAL_TOPIC {
            payloads.push(work.payload);
        }
    }
    payloads
}

fn has_row(world: &World) -> bool {
    stored::read::<DebounceRow>(&world.store, "debounce", &keys::debounce(SHOP, "doc-42")).expect("read").is_some()
}

#[test]
fn it_fires_when_calls_stop_with_the_newest_payload() {
    let mut world = World::default();
    let rounds = [(0, "a"), (5_000, "b"), (12_000, "c")].map(|(at, payload)| call(&mut world, at, payload));
    assert_eq!((rounds[2].number, rounds[2].call_count), (rounds[0].number, 3));
    assert!(run(&mut world, 21_999).is_empty());
    // A call in the millisecond in which the trigger fires is too late for that round, but is not lost.
    assert_eq!(call(&mut world, 22_000, "d").call_count, 1);
    assert_eq!(run(&mut world, 22_000), ["c"]);
    assert_eq!(run_all(&mut world, 32_000), ["d"]);
}

/// Works like [`run`], and also runs the triggers that the timers make due.
fn run_all(world: &mut World, at_ms: u64) -> Vec<Bytes> {
    let mut payloads = run(world, at_ms);
    payloads.extend(run(world, at_ms));
    payloads
}

/// Runs only the timers that are due at this time, and returns the states of these rounds.
fn states(world: &mut World, at_ms: u64, rounds: [&Round; 2]) -> [TriggerStatus; 2] {
    world.now = NOON + at_ms;
    for work in world.all_due().into_iter().filter(|work| work.topic == triggers::INTERNAL_TOPIC) {
        world.complete(&work);
    }
    let get = |round: &Round| read::get_trigger(&world.store, SHOP, &debounce::trigger_id("doc-42", round.number));
    rounds.map(|round| get(round).expect("read").expect("the trigger").state)
}

#[test]
fn a_round_waits_for_the_previous_one_and_takes_calls_meanwhile() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    // Long after the time for which the row is usually kept, the first round is still running.
    assert_eq!(states(&mut world, 500_000, [&first, &first])[0], TriggerStatus::Fired);
    let second = call(&mut world, 500_000, "newer");
    assert_eq!((second.awaited_round, second.due().as_millis()), (first.number, NOON + 510_000));
    assert_eq!(states(&mut world, 900_000, [&first, &second]), [TriggerStatus::Fired, TriggerStatus::Scheduled]);
    assert_eq!(call(&mut world, 900_000, "newest").number, second.number);
    assert_eq!(run(&mut world, 900_001), ["old"]);
    assert_eq!(run_all(&mut world, 930_001), ["newest"]);
    run(&mut world, 2_000_000);
    assert!(!has_row(&world));
}

/// Fails the first attempt of a round, which is then retried in an hour.
fn fail_for_an_hour(world: &mut World, at_ms: u64, round: &Round) {
    world.now = NOON + at_ms;
    let id = debounce::trigger_id("doc-42", round.number);
    let generation = round.trigger_receipt.generation;
    let delivery = Some(DeliveryRef { namespace: SHOP.into(), id, generation, attempt: 1, ..DeliveryRef::default() });
    world
        .apply(vec![Proposed::Retry(Retry {
            delivery,
            error: "locked".into(),
            retry_after_ms: 3_600_000,
            ..Retry::default()
        })])
        .expect("applied");
}

#[test]
fn a_new_round_aborts_one_that_waits_for_a_retry() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    fail_for_an_hour(&mut world, 10_000, &first);
    let second = call(&mut world, 20_000, "new");
    assert_eq!(states(&mut world, 20_000, [&first, &second]), [TriggerStatus::Aborted, TriggerStatus::Scheduled]);
    assert_eq!(job_of(&world, &first).last_error, "replaced by a later round; last error: locked");
    assert_eq!(run(&mut world, 30_000), ["new"]);
}

fn job_of(world: &World, round: &Round) -> TriggerView {
    let id = debounce::trigger_id("doc-42", round.number);
    read::get_trigger(&world.store, SHOP, &id).expect("read").expect("the trigger")
}

#[test]
fn rounds_count_their_failures_together_until_one_succeeds() {
    let mut world = World::default();
    let keeps_failing = |world: &World, round: &Round| job_of(world, round).content.expect("content").keeps_failing();
    for failures in 0..10 {
        let start_ms = failures * 60_000;
        call(&mut world, start_ms, "first call");
        let round = call(&mut world, start_ms + 1_000, "second call");
        assert_eq!(keeps_failing(&world, &round), failures >= 8, "after {failures} failures");
        fail_for_an_hour(&mut world, start_ms + 11_000, &round);
    }
    call(&mut world, 600_000, "good");
    assert_eq!(run(&mut world, 610_000), ["good"]);
    let next = call(&mut world, 620_000, "next");
    assert!(!keeps_failing(&world, &next));
}

#[test]
fn a_parked_round_aborts_the_previous_one_when_that_fails() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    let second = call(&mut world, 11_000, "new");
    fail_for_an_hour(&mut world, 12_000, &first);
    assert_eq!(states(&mut world, 21_000, [&first, &second]), [TriggerStatus::Aborted, TriggerStatus::Fired]);
    let inherited = job_of(&world, &second).content.expect("content").inherited_failures;
    assert_eq!(inherited.map(|streak| streak.count), Some(1));
}

#[test]
fn a_cancelled_round_aborts_nothing() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    let second = call(&mut world, 11_000, "cancelled");
    let id = debounce::trigger_id("doc-42", second.number);
    world.apply(vec![Proposed::Cancel(Cancel { namespace: SHOP.into(), id, ..Cancel::default() })]).expect("applied");
    fail_for_an_hour(&mut world, 12_000, &first);
    assert_eq!(states(&mut world, 21_000, [&first, &second]), [TriggerStatus::Retrying, TriggerStatus::Cancelled]);
}

#[test]
fn a_newer_round_drops_the_dead_letter_of_an_older_one() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    world.now = NOON + 10_000;
    let (id, generation) = (debounce::trigger_id("doc-42", first.number), first.trigger_receipt.generation);
    let report = Some(DeliveryRef { namespace: SHOP.into(), id, generation, attempt: 1, ..DeliveryRef::default() });
    world.apply(vec![Proposed::Fail(Fail { delivery: report, error: "no".into() })]).expect("applied");
    let dead = |world: &World| {
        read::list(&world.store, &read::ListQuery::of_dead_letters(SHOP), None).expect("read").items.len()
    };
    run(&mut world, 5_000_000);
    assert_eq!(dead(&world), 1);
    assert_eq!(call(&mut world, 5_000_000, "new").awaited_round, 0);
    assert_eq!(dead(&world), 0, "a requeue would apply the old payload last");
}

#[test]
fn a_round_after_a_cancelled_one_waits_for_the_round_that_still_runs() {
    let mut world = World::default();
    let first = call(&mut world, 0, "old");
    let id = debounce::trigger_id("doc-42", call(&mut world, 11_000, "cancelled").number);
    world.apply(vec![Proposed::Cancel(Cancel { namespace: SHOP.into(), id, ..Cancel::default() })]).expect("applied");
    let third = call(&mut world, 12_000, "new");
    assert_eq!((third.call_count, third.awaited_round), (1, first.number));
}

#[test]
fn calls_that_never_stop_fire_at_max_wait() {
    let mut world = World::default();
    let rounds: Vec<Round> = (0..12).map(|count| call(&mut world, count * 5_000, &count.to_string())).collect();
    assert!(run(&mut world, 59_999).is_empty());
    assert_eq!(run(&mut world, 60_000), ["11"]);
    let next = call(&mut world, 60_001, "next");
    assert_ne!(next.number, rounds[11].number);
    assert_eq!((next.call_count, next.deadline), (1, NOON + 120_001));
    // The first round's timer keeps the row for the second round, and removes it later.
    assert_eq!(run(&mut world, 120_000), ["next"]);
    assert!(has_row(&world));
    run(&mut world, 180_001);
    assert!(!has_row(&world));
}

#[test]
fn a_duplicate_undoes_no_newer_call_and_starts_no_round() {
    let mut world = World::default();
    let repeated = command("first", Bytes::from_static(&[1; 16]));
    let first = ask(&mut world, 0, repeated.clone());
    call(&mut world, 1_000, "second");
    for (at, fired) in [(2_000, vec![]), (11_000, vec!["second"]), (119_999, vec![])] {
        let again = ask(&mut world, at, repeated.clone());
        assert_eq!((&again.answer, again.replayed), (&first.answer, true));
        assert_eq!(run(&mut world, at), fired);
    }
    assert!(run(&mut world, 200_000).is_empty());
}

#[test]
fn a_round_ends_when_it_is_cancelled_and_at_max_wait_in_a_pause() {
    let mut world = World::default();
    let id = debounce::trigger_id("doc-42", call(&mut world, 0, "a").number);
    let cancel = Cancel { namespace: SHOP.into(), id, ..Cancel::default() };
    let pause =
        SetNamespace { namespace: SHOP.into(), version: 1, pause: Some(PauseDetails::default()), ..Default::default() };
    world.apply(vec![Proposed::Cancel(cancel), Proposed::SetNamespace(pause)]).expect("applied");
    let rounds = [1_000, 30_000, 61_000].map(|at| call(&mut world, at, "b"));
    assert_eq!(rounds.each_ref().map(|round| round.call_count), [1, 2, 1]);
    let held = read::get_trigger(&world.store, SHOP, &debounce::trigger_id("doc-42", rounds[0].number)).expect("read");
    assert_eq!(held.map(|view| (view.state, view.due.as_millis())), Some((TriggerStatus::Scheduled, NOON + 40_000)));
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/debounce"));
    let request = Bytes::from_static(&[7; 16]);
    golden.assert_matches_and_read("command-call", &command("a", request.clone()).encode_to_vec());
    let remove = BusinessCommand::wrap::<DebounceBusiness>(&Command {
        id: "doc-42".into(),
        kind: Some(CommandKind::TimerFired(())),
    });
    golden.assert_matches_and_read("command-remove", &remove.encode_to_vec());
    golden.assert_matches_and_read("key", &keys::debounce(SHOP, "doc-42"));
    let round = Round {
        number: 1,
        deadline: 2,
        call_count: 3,
        trigger_receipt: StoredReceipt { due_ms: 4, ..Default::default() },
        ..Round::default()
    };
    let parked = Round { awaited_round: 6, due_when_unparked: 7, ..round.clone() };
    golden.assert_matches_and_read("round-parked", &parked.encode_to_vec());
    let row = DebounceRow {
        round: round.clone(),
        timer_due: 5,
        recent_calls: vec![RememberedCall { request_id: request, round }],
    };
    golden.value("row", row, stored::encode, |kept| stored::decode("debounce", &kept).expect("a row"));
    golden.assert_all_files_used();
}
