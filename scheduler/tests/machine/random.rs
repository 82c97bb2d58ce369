//! Compares random commands with the model, and runs the same log on replicas that batch, crash and compact
//! differently.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use scheduler::command::*;
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::read;
use scheduler::record::retention;
use scheduler::reply::{Effect, Reply, TriggerStatus};
use scheduler::time::{Delay, Timestamp};

use crate::machine::agreement::same_as;
use crate::machine::campaigns::{campaigns, labels};
use crate::machine::harness::{NAMESPACE, Partition, cancel, complete, entry, retry, run, schedule, token, transact};
use crate::machine::model::{Model, plain};
use crate::machine::split::children_match;

/// An abstract command. Its generations and positions are filled in later, from the model's state.
#[derive(Clone, Debug)]
enum Op {
    Schedule { id: u8, topic: u8, class: u32, when: When, fingerprint: u64, skip: bool, if_exists: IfExists },
    Transact(Vec<Op>),
    Cancel(u8, bool),
    Reschedule(u8, When),
    RunNow(u8),
    Complete(u8, u32, bool),
    Retry(u8, u32),
    Fail(u8, u32),
    SkipLate(u8),
    Run { topic: u8, class: u32, pick: u64 },
    Floor { topic: u8, class: u8, pick: u64 },
    Clear { topic: u8, class: u8, from: u64, pick: u64 },
    Release { topic: u8, class: u8, pick: u64 },
    SetTopic { topic: u8, paused: bool, rate: bool, long: bool, version: u64, history: i32 },
    DeleteTopic { topic: u8, version: u64 },
    Requeue(u8, bool),
    Drop(u8),
    Abort(u8),
    RetryNow(u8),
}

fn when() -> impl Strategy<Value = When> {
    prop_oneof![
        (0u64..200_000).prop_map(When::At),
        (0u64..3).prop_map(When::After),
        (0u64..20_000).prop_map(When::After),
        Just(When::After(70_000)),
        Just(When::After(u64::MAX)),
    ]
}

/// Generates an operation that can be part of a Transact.
fn change() -> impl Strategy<Value = Op> {
    let id = || 0u8..7;
    let if_exists = prop_oneof![3 => Just(IfExists::Same), 1 => Just(IfExists::Keep), 2 => Just(IfExists::Replace), 2 => Just(IfExists::Restart)];
    prop_oneof![
        8 => (id(), 0u8..2, 0u32..3, when(), 1u64..4, any::<bool>(), if_exists).prop_map(|(id, topic, class, when, fingerprint, skip, if_exists)| Op::Schedule { id, topic, class, when, fingerprint, skip, if_exists }),
        3 => (id(), any::<bool>()).prop_map(|(id, expect)| Op::Cancel(id, expect)),
        3 => (id(), when()).prop_map(|(id, when)| Op::Reschedule(id, when)),
        1 => id().prop_map(Op::RunNow),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    let id = || 0u8..7;
    let topic = || 0u8..2;
    prop_oneof![
        15 => change(),
        4 => proptest::collection::vec(change(), 0..4).prop_map(Op::Transact),
        2 => (id(), 1u32..3, any::<bool>()).prop_map(|(id, attempt, stale)| Op::Complete(id, attempt, stale)),
        3 => (id(), 1u32..4).prop_map(|(id, attempt)| Op::Retry(id, attempt)),
        1 => (id(), 1u32..3).prop_map(|(id, attempt)| Op::Fail(id, attempt)),
        2 => id().prop_map(Op::SkipLate),
        6 => (topic(), 0u32..4, any::<u64>()).prop_map(|(topic, class, pick)| Op::Run { topic, class, pick }),
        4 => (topic(), 0u8..7, any::<u64>()).prop_map(|(topic, class, pick)| Op::Floor { topic, class, pick }),
        4 => (topic(), 0u8..4, any::<u64>(), any::<u64>()).prop_map(|(topic, class, from, pick)| Op::Clear { topic, class, from, pick }),
        2 => (topic(), 0u8..7, any::<u64>()).prop_map(|(topic, class, pick)| Op::Release { topic, class, pick }),
        2 => (topic(), any::<bool>(), any::<bool>(), any::<bool>(), 0u64..3, 0..3).prop_map(|(topic, paused, rate, long, version, history)| Op::SetTopic { topic, paused, rate, long, version, history }),
        2 => (topic(), 0u64..3).prop_map(|(topic, version)| Op::DeleteTopic { topic, version }),
        1 => (id(), any::<bool>()).prop_map(|(id, keeps_deadline)| Op::Requeue(id, keeps_deadline)),
        1 => id().prop_map(Op::Drop),
        2 => id().prop_map(Op::Abort),
        2 => id().prop_map(Op::RetryNow),
    ]
}

fn log() -> impl Strategy<Value = Vec<(u64, Vec<Op>)>> {
    let step = prop_oneof![Just(0u64), Just(1), 0u64..2_000, 0u64..9_000, Just(61_000)];
    proptest::collection::vec((step, proptest::collection::vec(op(), 0..6)), 1..40)
}

fn name(topic: u8) -> String {
    format!("topic-{topic}")
}

/// Runs at least 400 cases. `PROPTEST_CASES` can raise the number.
fn config() -> ProptestConfig {
    let config = ProptestConfig::default();
    ProptestConfig { cases: config.cases.max(400), ..config }
}

/// Turns an abstract command into a real one.
fn resolve(op: &Op, model: &Model, time: u64) -> CommandKind {
    let id = |number: &u8| format!("id-{number}");
    let generation =
        |number: &u8| model.ids.get(&id(number)).map_or(Generation::new(1, 0), |trigger| trigger.generation);
    let namespace = || NAMESPACE.to_owned();
    let lane = |topic: u8, class: u32| {
        let number = model.topics.iter().position(|(own, _)| *own == name(topic)).unwrap_or(9);
        (number, LaneId::new(TopicId(number as u32), Class::ALL[class as usize]))
    };
    // The positions of the lane's triggers, including ended ones.
    let positions = |number: usize, lane: LaneId| -> Vec<Position> {
        let own = model.ids.values().filter(|trigger| trigger.topic == number && trigger.place.0 == lane.class());
        let mut positions: Vec<_> = own.map(|trigger| trigger.place.1).collect();
        positions.sort();
        positions
    };
    let pick_one = |number: usize, lane: LaneId, pick: u64| -> Position {
        let mut all: Vec<Position> =
            positions(number, lane).into_iter().flat_map(|position| [position, position.next_possible()]).collect();
        all.push(Position { due: Timestamp::from_millis(time), generation: Generation::new(0, 0) });
        all.push(Position::last_possible_at(Timestamp::from_millis(time.saturating_sub(1))));
        all[(pick % all.len() as u64) as usize]
    };
    match op {
        Op::Schedule { id: number, topic, class, when, fingerprint, skip, if_exists } => {
            CommandKind::Schedule(Schedule {
                if_exists: (*if_exists).into(),
                topic: name(*topic),
                priority: *class,
                when: Some(*when),
                fingerprint: *fingerprint,
                labels: if *fingerprint == 1 { Vec::new() } else { labels(&fingerprint.to_string()) },
                dead_letter_lateness_ms: if *skip { 1_000 } else { 0 },
                ..schedule(&id(number), 0)
            })
        }
        Op::Transact(ops) => CommandKind::Transact(transact(ops.iter().map(|op| resolve(op, model, time)))),
        Op::Cancel(number, expect) => {
            let expected_generation = if *expect { generation(number).number() } else { 0 };
            match cancel(&id(number)) {
                CommandKind::Cancel(command) => CommandKind::Cancel(Cancel { expected_generation, ..command }),
                other => other,
            }
        }
        Op::Reschedule(number, when) => CommandKind::Reschedule(Reschedule {
            namespace: namespace(),
            id: id(number),
            when: Some(*when),
            ..Reschedule::default()
        }),
        Op::RunNow(number) => {
            CommandKind::RunNow(RunNow { namespace: namespace(), id: id(number), ..RunNow::default() })
        }
        Op::Abort(number) => CommandKind::Abort(Abort { namespace: namespace(), id: id(number), ..Abort::default() }),
        Op::RetryNow(number) => {
            CommandKind::RetryNow(RetryNow { namespace: namespace(), id: id(number), ..RetryNow::default() })
        }
        Op::Complete(number, attempt, stale) => {
            let generation = if *stale { Generation::new(1, 0) } else { generation(number) };
            complete(&id(number), generation, *attempt)
        }
        Op::Retry(number, attempt) => retry(&id(number), generation(number), *attempt),
        Op::Fail(number, attempt) => match retry(&id(number), generation(number), *attempt) {
            CommandKind::Retry(command) => CommandKind::Fail(Fail { delivery: command.delivery, error: command.error }),
            other => other,
        },
        Op::SkipLate(number) => CommandKind::SkipLate(SkipLate {
            namespace: namespace(),
            id: id(number),
            generation: generation(number).number(),
            was_never_delivered: false,
        }),
        Op::Run { topic, class, pick } => {
            let (number, lane) = lane(*topic, *class);
            let all = positions(number, lane);
            let picked: Vec<_> = all
                .into_iter()
                .enumerate()
                .filter(|(item, _)| pick >> (item % 60) & 3 != 0)
                .map(|(_, position)| position)
                .collect();
            run(lane.number(), &picked)
        }
        Op::Floor { topic, class, pick } => {
            let (number, lane) = lane(*topic, (*class).into());
            let position = pick_one(number, lane, *pick);
            CommandKind::RaiseFloor(RaiseFloor {
                lane: lane.number(),
                due: position.due.as_millis(),
                generation: position.generation.number(),
            })
        }
        Op::Clear { topic, class, from, pick } => {
            let (number, lane) = lane(*topic, (*class).into());
            let (from, to) = (pick_one(number, lane, *from), pick_one(number, lane, *pick));
            CommandKind::ClearCompleted(ClearCompleted {
                lane: lane.number(),
                from_due: from.due.as_millis(),
                from_generation: from.generation.number(),
                due: to.due.as_millis(),
                generation: to.generation.number(),
                consecutive_rows_min: 1,
            })
        }
        Op::Release { topic, class, pick } => {
            let (number, lane) = lane(*topic, (*class).into());
            let position = pick_one(number, lane, *pick);
            CommandKind::Release(Release {
                lane: lane.number(),
                due: position.due.as_millis(),
                generation: position.generation.number(),
            })
        }
        Op::SetTopic { topic, paused, rate, long, version, history } => {
            let found = model.topics.iter().find(|(own, _)| *own == name(*topic)).map_or(0, |(_, topic)| topic.version);
            let retry = RetryPolicy {
                max_attempts: 3,
                initial_backoff_ms: 500,
                max_backoff_ms: 60_000,
                multiplier_percent: 200,
                jitter_percent_plus_one: 51,
            };
            let settings = TopicSettings {
                paused: *paused,
                lease_ms: 30_000,
                retry: Some(retry),
                rate_milli_per_second: if *rate { 1_000 } else { 0 },
                concurrency_per_partition: 0,
                rate_per_second_total: 0,
                concurrency_total: 0,
                pause: None,
                lateness_target_ms: 0,
                max_run_ms: 0,
                history: *history,
                pause_stamp: 0,
                deadline_ms: if *history == 2 { 3_000 } else { 0 },
                retry_origin: None,
                retention_ms: if *long { 100_000 } else { 2_000 },
            };
            let version = (found + version).saturating_sub(1).max(1);
            CommandKind::SetTopic(SetTopic {
                namespace: namespace(),
                topic: name(*topic),
                version,
                settings: Some(settings),
            })
        }
        Op::DeleteTopic { topic, version } => {
            let found = model.topics.iter().find(|(own, _)| *own == name(*topic)).map_or(0, |(_, topic)| topic.version);
            let version = (found + version).saturating_sub(1);
            CommandKind::DeleteTopic(DeleteTopic {
                namespace: namespace(),
                topic: name(*topic),
                version,
                pause_stamp: 0,
            })
        }
        &Op::Requeue(ref number, keeps_deadline) => CommandKind::Requeue(Requeue {
            namespace: namespace(),
            id: id(number),
            keeps_deadline,
            ..Requeue::default()
        }),
        Op::Drop(number) => CommandKind::Drop(Drop { namespace: namespace(), id: id(number), ..Drop::default() }),
    }
}

/// Returns each entry of a log, with the model's replies and its state afterwards.
fn written(log: &[(u64, Vec<Op>)]) -> Vec<(Bytes, Vec<Reply>, Model)> {
    let mut model = Model::default();
    let mut time = 1_000;
    let mut entries = Vec::new();
    for (step, ops) in log {
        time += step;
        let commands: Vec<CommandKind> = ops.iter().map(|op| resolve(op, &model, time)).collect();
        let replies = model.entry(time, &commands);
        entries.push((entry(time, commands), replies, model.clone()));
    }
    entries
}

proptest! {
    #![proptest_config(config())]

    /// Fails if `FiringEntryFinder::entry_that_fired` does not raise the index to that of the generation, if
    /// `LaneMarks::has_fired` compares with `<` instead of `<=`, or if `remove_trigger_row` always decrements the
    /// minute counter.
    #[test]
    fn agrees_with_the_model(log in log()) {
        let mut replica = Partition::default();
        let mut wheel: BTreeMap<(Timestamp, LaneId), i64> = BTreeMap::new();
        for (number, (entry, expected, model)) in written(&log).into_iter().enumerate() {
            let applied = replica.apply_bytes(number as u64 + 1, entry).unwrap();
            let replies: Vec<_> = applied.replies.into_iter().map(plain).collect();
            prop_assert_eq!(replies, expected);
            same_as(&model, &replica.store)?;
            prop_assert_eq!(campaigns(&replica.store), model.named_campaigns());
            // The effects alone are enough to keep the wheel's counts correct.
            let now = applied.watermark;
            for effect in applied.effects {
                let (lane, position, change) = match effect {
                    Effect::RowInserted { lane, position } => (lane, position, 1),
                    Effect::UnfiredRowRemoved { lane, position } => (lane, position, -1),
                    _ => continue,
                };
                if position.due > now && lane.class() != Class::Dead {
                    *wheel.entry((position.due, lane)).or_default() += change;
                }
            }
            wheel.retain(|(due, _), count| *due > now && *count != 0);
            let dues = read::count_by_due_time(&replica.store, now.after(Delay::from_millis(1)), Timestamp::MAX).unwrap();
            let counted: BTreeMap<_, _> = dues.into_iter().map(|(due, lane, count)| ((due, lane), count as i64)).collect();
            prop_assert_eq!(&counted, &wheel);
        }
    }

    /// Fails if `Overlay::into_writes` puts range deletes last.
    #[test]
    fn one_overlay_for_many_entries_writes_the_same_bytes(log in log(), batch in 1usize..9) {
        let entries = written(&log);
        let mut single = Partition::default();
        let mut batched = Partition::default();
        let mut index = 0;
        for batch in entries.chunks(batch) {
            let mut overlay = Overlay::new(&batched.store);
            for (entry, _, _) in batch {
                index += 1;
                let one = single.apply_bytes(index, entry.clone()).unwrap();
                let other = batched.machine.apply(index, entry.clone(), &mut overlay).unwrap();
                prop_assert_eq!(one, other);
            }
            let writes = overlay.into_writes();
            batched.store.write(writes);
            prop_assert_eq!(single.store.rows(), batched.store.rows());
        }
        prop_assert_eq!(single.store.digest(), batched.store.digest());
    }

    /// A replica that restarts before every entry has the same rows, so all in-memory state can be derived from the
    /// rows.
    #[test]
    fn two_replicas_have_the_same_digest(log in log()) {
        let mut one = Partition::default();
        let mut other = Partition::default();
        for (number, (entry, _, _)) in written(&log).into_iter().enumerate() {
            let index = number as u64 + 1;
            one.apply_bytes(index, entry.clone()).unwrap();
            other = Partition::of(other.store);
            other.apply_bytes(index, entry).unwrap();
            prop_assert_eq!(one.store.digest(), other.store.digest());
        }
    }

    /// Compactions drop a random part of the rows that the last flush's marks allow, and a crash loses everything since
    /// that flush. Replies and queries must stay the same.
    ///
    /// Fails if `retention::read_marks` uses the floor instead of `retention_floor`.
    #[test]
    fn a_crash_and_any_compaction_change_no_answer(
        log in log(),
        moves in proptest::collection::vec((0u8..8, any::<u64>()), 40),
    ) {
        let entries = written(&log);
        let mut whole = Partition::default();
        let mut replica = Partition::default();
        let mut flushed = MemoryStore::default();
        for (number, (entry, expected, model)) in entries.iter().enumerate() {
            let index = number as u64 + 1;
            whole.apply_bytes(index, entry.clone()).unwrap();
            // After a crash everything since the flush is applied again.
            for again in replica.machine.applied_index() + 1..=index {
                let (entry, expected, _) = &entries[again as usize - 1];
                let replies: Vec<_> = replica.apply_bytes(again, entry.clone()).unwrap().replies.into_iter().map(plain).collect();
                prop_assert_eq!(&replies, expected);
            }
            prop_assert_eq!(entry, &entries[number].0);
            prop_assert_eq!(expected.len(), entries[number].1.len());
            same_as(model, &replica.store)?;
            prop_assert_eq!(read::digest(&replica.store).unwrap(), read::digest(&whole.store).unwrap());
            let (kind, seed) = moves[number % moves.len()];
            let drops = retention::compaction_filter(retention::read_marks(&flushed).unwrap());
            let mut bits = seed;
            let mut compact = |store: &mut MemoryStore| store.retain(|key, value| {
                bits = bits.rotate_left(7).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ seed;
                !(bits & 1 == 0 && drops(key, value))
            });
            match kind {
                0 | 1 => flushed = replica.store.clone(),
                2 | 3 => {
                    compact(&mut replica.store);
                    compact(&mut flushed);
                }
                4 => {
                    compact(&mut flushed);
                    replica = Partition::of(flushed.clone());
                }
                _ => {}
            }
        }
    }

    #[test]
    fn the_children_of_a_split_answer_like_their_parent(log in log()) {
        let mut replica = Partition::default();
        for (number, (entry, _, _)) in written(&log).into_iter().enumerate() {
            replica.apply_bytes(number as u64 + 1, entry).unwrap();
        }
        children_match(&replica.store)?;
    }

    /// Fails if arithmetic on a number from a command is unchecked.
    #[test]
    fn no_bytes_make_it_panic(before in log(), bytes in proptest::collection::vec(any::<u8>(), 0..120), wild in wild_entry()) {
        let mut replica = Partition::default();
        for (number, (entry, _, _)) in written(&before).into_iter().take(5).enumerate() {
            replica.apply_bytes(number as u64 + 1, entry).unwrap();
        }
        let index = replica.machine.applied_index() + 1;
        let store = replica.store.clone();
        if replica.apply_bytes(index, bytes.into()).is_err() {
            prop_assert_eq!(&replica.store, &store);
            replica = Partition::of(store);
        }
        let index = replica.machine.applied_index() + 1;
        if let Ok(applied) = replica.apply_bytes(index, wild) {
            let _ = replica.apply_bytes(index + 1, entry(applied.watermark.as_millis() + 61_000, Vec::new()));
        }
        for lane in 0..40 {
            if let Some(lane) = LaneId::from_number(lane) {
                read::fired_unfinished_rows(&replica.store, lane, Position::MIN, Position::last_possible_at(Timestamp::MAX), 10, 100).unwrap();
            }
        }
    }
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        Just(NAMESPACE.to_owned()),
        Just("topic-0".to_owned()),
        (0u8..7).prop_map(|id| format!("id-{id}")),
        ".{0,12}"
    ]
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![
        0u64..10,
        Just(1_000),
        (0u64..100).prop_map(|number| number << 12),
        Just(u64::MAX),
        Just(i64::MAX as u64),
        any::<u64>()
    ]
}

/// Generates commands with arbitrary field values.
fn wild_command() -> impl Strategy<Value = CommandKind> {
    let report = (text(), text(), number(), any::<u32>(), any::<bool>())
        .prop_map(|(namespace, id, generation, attempt, has)| {
            let token = if has { token(generation) } else { None };
            has.then_some(DeliveryRef {
                namespace,
                id,
                generation,
                fencing_token: token,
                attempt,
                executor: "e".into(),
                delivered_ms: None,
            })
        })
        .boxed();
    let request = || {
        prop_oneof![
            Just(Bytes::new()),
            proptest::collection::vec(any::<u8>(), 0..17).prop_map(Bytes::from),
            Just(Bytes::from_static(&[0x70; 16]))
        ]
    };
    let when = || proptest::option::of(prop_oneof![number().prop_map(When::At), number().prop_map(When::After)]);
    let position = || (0u32..50, number(), number());
    let policy = || {
        proptest::option::of((any::<u32>(), number(), number(), any::<u32>(), 0u32..200).prop_map(
            |(max_attempts, initial_backoff_ms, max_backoff_ms, multiplier_percent, jitter_percent_plus_one)| {
                RetryPolicy {
                    max_attempts,
                    initial_backoff_ms,
                    max_backoff_ms,
                    multiplier_percent,
                    jitter_percent_plus_one,
                }
            },
        ))
    };
    prop_oneof![
        (text(), text(), text(), when(), 0u32..6, policy(), number()).prop_map(
            |(namespace, id, topic, when, priority, retry, skip_when_later_ms)| CommandKind::Schedule(Schedule {
                namespace,
                id,
                topic,
                when,
                priority,
                retry,
                dead_letter_lateness_ms: skip_when_later_ms,
                ..Schedule::default()
            })
        ),
        (text(), text(), number(), request()).prop_map(|(namespace, id, expected_generation, request)| {
            CommandKind::Cancel(Cancel { namespace, id, expected_generation, request_id: request })
        }),
        (text(), text(), number(), request(), when()).prop_map(
            |(namespace, id, expected_generation, request, when)| CommandKind::Reschedule(Reschedule {
                namespace,
                id,
                expected_generation,
                request_id: request,
                when,
                ..Reschedule::default()
            })
        ),
        (text(), text(), number(), request()).prop_map(|(namespace, id, expected_generation, request)| {
            CommandKind::RunNow(RunNow { namespace, id, expected_generation, request_id: request })
        }),
        (text(), when(), -1i32..4, request()).prop_map(|(id, when, if_exists, request)| CommandKind::Schedule(
            Schedule { when, if_exists, request_id: request, ..schedule(&id, 0) }
        )),
        (proptest::collection::vec((text(), when(), -1i32..4), 0..4), request()).prop_map(|(items, request)| {
            let schedules =
                items.into_iter().map(|(id, when, if_exists)| Schedule { when, if_exists, ..schedule(&id, 0) });
            CommandKind::Transact(Transact { request_id: request, ..transact(schedules.map(CommandKind::Schedule)) })
        }),
        report.clone().prop_map(|report| CommandKind::Complete(Complete {
            delivery: report,
            business_command: Bytes::new(),
            output: Default::default()
        })),
        (report.clone(), number(), any::<bool>()).prop_map(|(report, retry_after_ms, lease_expired)| {
            CommandKind::Retry(Retry {
                delivery: report,
                error: "é".repeat(2_000),
                retry_after_ms,
                lease_expired,
                snooze: retry_after_ms % 2 == 1,
                retry_after_is_minimum: retry_after_ms % 3 == 1,
                no_effect: lease_expired,
                retry_immediately: retry_after_ms % 5 == 1,
            })
        }),
        report.prop_map(|report| CommandKind::Fail(Fail { delivery: report, error: String::new() })),
        (
            0u32..50,
            proptest::collection::vec((number(), any::<i64>(), any::<i64>(), any::<u32>()), 0..5),
            any::<bool>()
        )
            .prop_map(|(lane, items, has)| CommandKind::CompleteRun(CompleteRun {
                lane,
                due_deltas: items.iter().map(|item| item.0).collect(),
                generation_deltas: items.iter().map(|item| item.1).collect(),
                executors: items.iter().map(|_| "e".to_owned()).collect(),
                executor_counts: items.iter().map(|item| if has { 1 } else { item.3 }).collect(),
                first_fencing_token: token(u64::MAX),
                token_counter_deltas: items.iter().skip(1).map(|item| item.2).collect(),
                ..CompleteRun::default()
            })),
        position().prop_map(|(lane, due, generation)| CommandKind::Release(Release { lane, due, generation })),
        position().prop_map(|(lane, due, generation)| CommandKind::RaiseFloor(RaiseFloor { lane, due, generation })),
        (position(), position()).prop_map(|((lane, from_due, from_generation), (_, due, generation))| {
            CommandKind::ClearCompleted(ClearCompleted {
                lane,
                from_due,
                from_generation,
                due,
                generation,
                consecutive_rows_min: 0,
            })
        }),
        (text(), text(), number()).prop_map(|(namespace, id, generation)| CommandKind::SkipLate(SkipLate {
            namespace,
            id,
            generation,
            was_never_delivered: generation % 2 == 0,
        })),
        (text(), text(), number(), policy(), number(), number()).prop_map(
            |(namespace, topic, version, retry, lease_ms, retention_ms)| CommandKind::SetTopic(SetTopic {
                namespace,
                topic,
                version,
                settings: Some(TopicSettings { lease_ms, retry, retention_ms, ..TopicSettings::default() })
            })
        ),
        (text(), text(), number(), request()).prop_map(|(namespace, id, expected_generation, request)| {
            CommandKind::Requeue(Requeue {
                namespace,
                id,
                expected_generation,
                request_id: request,
                keeps_deadline: true,
            })
        }),
        (text(), text(), number(), request()).prop_map(|(namespace, id, expected_generation, request)| {
            CommandKind::Drop(Drop { namespace, id, expected_generation, request_id: request })
        }),
        (text(), text(), number(), number()).prop_map(|(namespace, topic, version, pause_stamp)| {
            CommandKind::DeleteTopic(DeleteTopic { namespace, topic, version, pause_stamp })
        }),
        (text(), text()).prop_map(|(namespace, body)| CommandKind::Business(Business { namespace, body: body.into() })),
    ]
}

fn wild_entry() -> impl Strategy<Value = Bytes> {
    let time = prop_oneof![Just(100_000_000u64), number()];
    (time, proptest::collection::vec(wild_command(), 0..12)).prop_map(|(time, commands)| entry(time, commands))
}

#[test]
fn the_model_fires_and_ends() {
    let mut model = Model::default();
    model.entry(1_000, &[CommandKind::Schedule(schedule("id-1", 2_000))]);
    model.entry(2_000, &[]);
    assert_eq!(model.get("id-1").map(|trigger| trigger.receipt().outcome), Some(TriggerStatus::Fired));
}
