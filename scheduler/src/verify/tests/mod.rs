//! Damages every kind of row in ways that a checksum would not detect.

mod campaigns;
mod links;

use bytes::Bytes;
use prost::Message;

use super::*;
use crate::command::*;
use crate::keys::IdHash;
use crate::lane::{Generation, Position, TopicId};
use crate::machine::domain::NoDomain;
use crate::machine::{FEATURE_LEVEL, Machine};
use crate::memory::MemoryStore;
use crate::overlay::encode_counter;
use crate::record::{
    EndedTriggerDetails, IdRecord, Run, Stage, encode_ended_details, encode_fire_record, encode_released_range,
    encode_trigger,
};
use crate::reply::FiringEntry;
use crate::store::Write;

const MINUTE: u64 = 60_000;

/// Topic 0.
fn mail(class: Class) -> LaneId {
    LaneId::new(TopicId(0), class)
}

/// Topic 1, rate-limited.
fn slow() -> LaneId {
    LaneId::new(TopicId(1), Class::Normal)
}

fn at(due: u64, index: u64, place: usize) -> Position {
    Position { due: Timestamp::from_millis(due), generation: Generation::new(index, place) }
}

fn schedule(id: &str, topic: &str, due: u64) -> CommandKind {
    CommandKind::Schedule(Schedule {
        namespace: "shop".into(),
        id: id.into(),
        topic: topic.into(),
        when: Some(When::At(due)),
        priority: 1,
        fingerprint: 1,
        payload: Bytes::from_static(b"hello"),
        ..Schedule::default()
    })
}

fn report(id: &str, position: Position) -> Option<DeliveryRef> {
    Some(DeliveryRef {
        namespace: "shop".into(),
        id: id.into(),
        generation: position.generation.number(),
        fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: 9 }),
        attempt: 1,
        executor: "e1".into(),
        delivered_ms: None,
    })
}

fn run(lane: LaneId, positions: &[Position]) -> CommandKind {
    let successes: Vec<_> = positions
        .iter()
        .map(|&position| crate::command::run_codec::Success {
            position,
            executor: "e1".into(),
            token_counter: 1,
            delivered_at: None,
        })
        .collect();
    CommandKind::CompleteRun(crate::command::run_codec::encode(lane, 1, 1, successes.iter()))
}

/// Returns a partition with rows of every kind:
///
/// - `a` was completed in a run before the floor, and `c` above it; `b` has fired and lies between them;
/// - `far` and `later` are not due yet; `gone` was cancelled; `alone` was completed individually;
/// - `again` is in the retry lane, and `dead` is a dead letter;
/// - `s0` was released in a rate-limited lane, and `s1` is held back there.
fn partition() -> MemoryStore {
    let limited = TopicSettings { rate_milli_per_second: 1_000, ..crate::record::default_topic_settings() };
    let limits = SetTopic { namespace: "shop".into(), topic: "slow".into(), version: 1, settings: Some(limited) };
    let mut first: Vec<CommandKind> = ["a", "b", "c", "gone", "alone", "again", "dead"]
        .into_iter()
        .map(|id| schedule(id, "mail", if id == "gone" { 5 * MINUTE } else { 1_000 }))
        .collect();
    first.extend([schedule("far", "mail", 9 * MINUTE), schedule("later", "mail", 9 * MINUTE + 5)]);
    first.extend([CommandKind::SetTopic(limits), schedule("s0", "slow", 1_500), schedule("s1", "slow", 1_600)]);
    let failed = |id, place| Retry { delivery: report(id, at(1_000, 1, place)), ..Retry::default() };
    let cancel = Cancel { namespace: "shop".into(), id: "gone".into(), ..Cancel::default() };
    let mark = |position: Position| (position.due.as_millis(), position.generation.number());
    let (floor, released) = (mark(at(1_000, 1, 1)), mark(at(1_500, 1, 10)));
    let log = vec![
        (1_000, first),
        (
            2_000,
            vec![
                run(mail(Class::Normal), &[at(1_000, 1, 0), at(1_000, 1, 2)]),
                CommandKind::Cancel(cancel),
                CommandKind::Complete(Complete {
                    delivery: report("alone", at(1_000, 1, 4)),
                    business_command: Bytes::new(),
                    output: Default::default(),
                }),
                CommandKind::Retry(Retry { retry_after_ms: 3 * MINUTE, ..failed("again", 5) }),
                CommandKind::Fail(Fail { delivery: report("dead", at(1_000, 1, 6)), error: "no".into() }),
                CommandKind::Release(Release { lane: slow().number(), due: released.0, generation: released.1 }),
            ],
        ),
        (
            3_000,
            vec![CommandKind::RaiseFloor(RaiseFloor {
                lane: mail(Class::Normal).number(),
                due: floor.0,
                generation: floor.1,
            })],
        ),
    ];
    applied(1, log)
}

/// Returns the rows after entries with these times and commands, which must be accepted.
fn applied(level: u32, log: Vec<(u64, Vec<CommandKind>)>) -> MemoryStore {
    let mut store = MemoryStore::default();
    let mut machine = Machine::new(NoDomain);
    for (number, (time, commands)) in log.into_iter().enumerate() {
        let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
        let entry = Entry { time, commands, feature_level: level }.encode_to_vec().into();
        let applied = store.apply(&mut machine, number as u64 + 1, entry).unwrap();
        let refused = |reply: &crate::reply::Reply| matches!(reply, crate::reply::Reply::Refused(_));
        assert!(!applied.replies.iter().any(refused), "{:?}", applied.replies);
    }
    store
}

fn problems(store: &MemoryStore) -> Vec<Problem> {
    let mut problems = Vec::new();
    let summary = check_rows(store, &mut |problem| problems.push(problem)).unwrap();
    assert_eq!(summary.problem_count, problems.len() as u64);
    problems
}

fn put(key: &[u8], value: impl Into<Vec<u8>>) -> Write {
    Write::Put { key: key.to_vec(), value: value.into() }
}

fn id_key(id: &str) -> Vec<u8> {
    keys::id_record(IdHash::of("shop", id)).to_vec()
}

fn id_row(store: &MemoryStore, id: &str, change: impl FnOnce(&mut IdRecord)) -> Write {
    let mut record = IdRecord::decode(&store.rows()[&id_key(id)]).unwrap();
    change(&mut record);
    put(&id_key(id), record.encode())
}

#[test]
fn a_partition_with_rows_of_every_kind_has_no_problem() {
    let store = partition();
    assert_eq!(problems(&store), []);
    let tags: std::collections::BTreeSet<u8> = store.rows().keys().map(|key| key[0]).collect();
    let all = [
        keys::META,
        keys::TOPIC_ID_BY_NAME,
        keys::TOPIC,
        keys::LANE_MARKS,
        keys::TRIGGER,
        keys::ID,
        keys::RUN,
        keys::FIRE_RECORD,
        keys::RELEASED_RANGE,
        keys::DUE_PER_MINUTE_COUNT,
        keys::UNFINISHED_COUNT,
        keys::ENDED_TRIGGER_EXPIRY,
        keys::INDIVIDUALLY_ENDED_INDEX,
        keys::COMPLETION_COUNT,
    ];
    assert_eq!(tags, all.into(), "the test means every kind");
    let summary = check_rows(&store, &mut |_| ()).unwrap();
    assert_eq!((summary.triggers, summary.completed_in_runs, summary.ended_individually, summary.topics), (8, 2, 2, 2));
    assert_eq!(summary.rows, store.rows().len() as u64);
}

#[test]
fn missing_rows_are_reported() {
    let whole = partition();
    for (key, value) in whole.rows() {
        let mut store = whole.clone();
        store.write(vec![Write::Delete { key: key.clone() }]);
        let row = describe::row(key, &[]);
        // No other row can confirm these: releases, old fire records, and the counter of the watermark's minute.
        let now = keys::fire_record(Timestamp::from_millis(3_000));
        let lost_for_good = match key[0] {
            keys::RELEASED_RANGE => true,
            keys::FIRE_RECORD => key[..] != now,
            keys::DUE_PER_MINUTE_COUNT => {
                keys::minute_counter_fields(key).is_some_and(|(minute, _)| minute == Timestamp::MIN)
            }
            _ => false,
        };
        // Initial marks and a zero counter are equivalent to an absent row.
        let says_nothing =
            (key[0] == keys::LANE_MARKS && value.len() == 33 && value[1..].iter().all(|&byte| byte == 0))
                || value[..] == encode_counter(0);
        if !lost_for_good && !says_nothing {
            assert!(!problems(&store).is_empty(), "without {row}");
        }
    }
}

#[test]
fn unreadable_rows_are_reported() {
    let whole = partition();
    for key in whole.rows().keys() {
        for value in [&b""[..], b"\x07", b"\x01", b"\x01\xff\xff"] {
            let mut store = whole.clone();
            store.write(vec![put(key, value)]);
            // Describe the key without topic names, because the damaged row may be the topic's.
            assert!(!problems(&store).is_empty(), "{} is {value:?}", describe::row(key, &[]));
        }
    }
}

/// Each case must be reported with the given words.
#[test]
fn inconsistent_rows_are_reported() {
    let whole = partition();
    let normal = mail(Class::Normal);
    let trigger = |id: &str| encode_trigger(id, &crate::record::Trigger::default());
    let deleted = |number| {
        let topic = read::topic(&whole, TopicId(number)).unwrap().unwrap();
        put(&keys::topic(topic.id), Topic { deleted: true, ..topic }.encode())
    };
    let run_key = keys::run(normal, Timestamp::from_millis(1_000), 1, 2);
    let changed_run = |change: &dyn Fn(&mut Run)| {
        let mut run = Run::decode(&whole.rows()[&run_key[..]]).unwrap();
        change(&mut run);
        put(&run_key, run.encode())
    };
    let marks = |lane: LaneId, change: &dyn Fn(&mut LaneMarks)| {
        let key = keys::lane_marks(lane);
        let mut marks =
            whole.rows().get(&key[..]).map_or_else(LaneMarks::default, |value| LaneMarks::decode(value).unwrap());
        change(&mut marks);
        put(&key, marks.encode())
    };
    let meta = |change: &dyn Fn(&mut Meta)| {
        let mut meta = Meta::from_value(&whole.rows()[&keys::meta()[..]]).unwrap();
        change(&mut meta);
        put(&keys::meta(), meta.to_value())
    };
    let counter = |key: &[u8], count: i64| put(key, encode_counter(count).to_vec());
    let minute = |minutes: u64| Timestamp::from_millis(minutes * MINUTE);
    let far = minute(9);
    let cases: Vec<(Write, &str)> = vec![
        (meta(&|meta| meta.watermark_ms = 2_000), "newer than the last applied entry"),
        (meta(&|meta| meta.applied_index = 2), "newer than the last applied entry"),
        (meta(&|meta| meta.epoch = 0), "impossible applied index or epoch"),
        (put(&[keys::META, 7], ""), "longer than one byte"),
        (put(&[0x07, 1], ""), "unknown tag 0x07"),
        (put(&[0x7f, 1], ""), "unknown tag 0x7f"),
        (put(&keys::erasure(1), ""), "cannot be read"),
        (put(&keys::highest_deleted_topic_version(), ""), "cannot be read"),
        (deleted(0), "triggers have not ended"),
        (deleted(1), "above the stored highest"),
        (put(&keys::namespace_settings("shop"), ""), "namespace row cannot be read"),
        (
            put(&keys::topic_number_by_name("shop", "other"), crate::record::encode_topic_id(TopicId(0))),
            "has another name",
        ),
        (
            put(&keys::topic(TopicId(7)), whole.rows()[&keys::topic(TopicId(1))[..]].to_vec()),
            "topic number 2 is missing",
        ),
        (marks(normal, &|marks| marks.floor = at(4_000, 3, 0)), "after the watermark"),
        (marks(normal, &|marks| marks.floor = at(1_000, 1, 2)), "lies before the floor"),
        (marks(normal, &|marks| marks.retention_floor = at(2_000, 1, 0)), "beyond the floor"),
        (marks(normal, &|marks| marks.floor = at(500, 1, 0)), "has no row"),
        (marks(normal, &|marks| marks.released = Some(at(1_000, 1, 0))), "neither paused nor rate-limited"),
        (marks(slow(), &|marks| marks.released = None), "paused or rate-limited"),
        (marks(slow(), &|marks| marks.released = Some(at(9_000, 1, 0))), "released mark is after the watermark"),
        (marks(mail(Class::Dead), &|marks| marks.floor = at(1, 0, 0)), "must not have a floor"),
        (marks(mail(Class::Retry), &|marks| marks.retention_floor = at(1, 0, 0)), "only a first-attempt lane"),
        (
            put(&keys::lane_marks(LaneId::new(TopicId(5), Class::High)), LaneMarks::default().encode()),
            "unknown topic or lane",
        ),
        (put(&keys::fire_record(Timestamp::from_millis(2_500)), encode_fire_record(1)), "the earlier record"),
        (
            put(&keys::fire_record(Timestamp::from_millis(4_000)), encode_fire_record(4)),
            "newer than the last applied entry",
        ),
        (
            put(
                &keys::released_range(slow(), at(1_500, 1, 10)),
                encode_released_range(at(1_600, 1, 0), FiringEntry { time: minute(0), index: 2 }),
            ),
            "has an empty range",
        ),
        (
            put(
                &keys::released_range(mail(Class::Retry), at(1_500, 1, 10)),
                encode_released_range(Position::MIN, FiringEntry { time: minute(0), index: 2 }),
            ),
            "stores no releases",
        ),
        (put(&keys::trigger(normal, at(1_000, 1, 1)), trigger("x")), "\"x\", but the row of that id is missing"),
        (put(&keys::trigger(normal, at(1_000, 1, 1)), trigger("far")), "that id has the stage Live"),
        (put(&keys::trigger(normal, at(1_000, 1, 2)), trigger("b")), "its run has the id \"c\""),
        (put(&keys::trigger(normal, at(8 * MINUTE, 1, 20)), trigger("y")), "\"y\", but the row of that id is missing"),
        (put(&keys::trigger(normal, at(8 * MINUTE, 9, 0)), trigger("z")), "was created after the last applied entry"),
        (put(&keys::trigger(LaneId::new(TopicId(4), Class::High), at(1, 1, 0)), trigger("z")), "unknown topic or lane"),
        (put(&keys::trigger(mail(Class::Dead), at(2_000, 1, 6)), trigger("dead")), "no failed attempt"),
        (put(&[keys::TRIGGER, 0, 0, 0, 1, 9], trigger("z")), "has a malformed key"),
        (id_row(&whole, "b", |record| record.position = at(1_000, 1, 20)), "refers to a missing trigger"),
        (id_row(&whole, "b", |record| record.position = at(1_000, 1, 2)), "refers to the trigger of another id"),
        (id_row(&whole, "far", |record| record.position = at(1_000, 1, 0)), "that no run has completed"),
        (id_row(&whole, "a", |record| record.position = at(999, 1, 0)), "that no run has completed"),
        (id_row(&whole, "a", |record| record.position = at(999, 1, 0)), "the row of that id does not match"),
        (id_row(&whole, "b", |record| record.first_scheduled_at = far), "newer than the last applied entry"),
        (
            id_row(&whole, "b", |record| record.lane = LaneId::new(TopicId(3), Class::Normal)),
            "a lane of an unknown topic",
        ),
        (id_row(&whole, "gone", |record| record.visible_until = far), "history row or expiry row is missing"),
        (id_row(&whole, "gone", |record| record.extras.final_receipt = None), "its final receipt"),
        (id_row(&whole, "gone", |record| record.position = at(5 * MINUTE, 1, 4)), "has a receipt that does not match"),
        (
            id_row(&whole, "dead", |record| (record.stage, record.lane) = (Stage::Live, normal)),
            "that id has the stage Live",
        ),
        (changed_run(&|run| run.groups_by_firing_entry[0].ids[1] = "b".into()), "has another id"),
        (changed_run(&|run| run.groups_by_firing_entry[0].ids[0] = "b".into()), "does not match"),
        (changed_run(&|run| run.groups_by_firing_entry[0].ids[0] = "x".into()), "is missing"),
        (changed_run(&|run| run.groups_by_firing_entry[0].places_in_entry[0] = 2), "a second time"),
        (changed_run(&|run| run.groups_by_firing_entry[0].places_in_entry[0] = 5_000), "beyond the limit of an entry"),
        (changed_run(&|run| run.groups_by_firing_entry[0].places_in_entry[1] = 30), "has no row"),
        (changed_run(&|run| run.groups_by_firing_entry[0].fired_index = 3), "after it was completed"),
        (changed_run(&|run| run.groups_by_firing_entry[0].executor_counts[0] = 1), "has executors for 1"),
        (changed_run(&|run| run.decided_at = far), "impossible time or entry index"),
        (changed_run(&|run| run.visible_until = minute(0)), "visible until"),
        (put(&keys::run(normal, far, 1, 2), whole.rows()[&run_key[..]].to_vec()), "has not fired"),
        (
            put(
                &keys::individually_ended_index(normal, at(77, 1, 3)),
                encode_ended_details("nobody", &EndedTriggerDetails::default()),
            ),
            "neither an expiry row nor an id row",
        ),
        (
            put(
                &keys::individually_ended_index(normal, at(5 * MINUTE, 1, 3)),
                encode_ended_details("b", &EndedTriggerDetails::default()),
            ),
            "a different id",
        ),
        (
            put(
                &keys::ended_trigger_expiry(far, IdHash::of("shop", "b")),
                keys::individually_ended_index(normal, at(5 * MINUTE, 1, 3)).to_vec(),
            ),
            "a different id",
        ),
        (
            put(
                &keys::ended_trigger_expiry(far, IdHash::of("shop", "x")),
                keys::individually_ended_index(normal, at(1, 1, 3)).to_vec(),
            ),
            "a missing row",
        ),
        (put(&keys::ended_trigger_expiry(far, IdHash::of("shop", "x")), "what"), "the key of a history row"),
        (
            counter(&keys::unfinished_counter(normal), 4),
            "is 4 but should be 3: the lane has 4 rows, of which 1 are completed",
        ),
        (counter(&keys::unfinished_counter(mail(Class::Retry)), 0), "is 0 but should be 1"),
        (counter(&keys::completions_counter(normal), 2), "is 2, but 3 completions are still stored"),
        (put(&keys::completions_counter(normal), "short"), "has 5 bytes"),
        (counter(&keys::due_in_minute_counter(far, normal), 1), "is 1, but 2 triggers are due"),
        (counter(&keys::due_in_minute_counter(minute(11), normal), 1), "no trigger is due"),
        (counter(&keys::due_in_minute_counter(minute(11), normal), -1), "is negative: -1"),
        (counter(&keys::due_in_minute_counter(minute(11), mail(Class::Dead)), 1), "a dead lane"),
        (
            counter(&keys::due_in_minute_counter(Timestamp::from_millis(61_000), normal), 1),
            "does not start at a whole minute",
        ),
    ];
    for (number, (write, words)) in cases.into_iter().enumerate() {
        let mut store = whole.clone();
        store.write(vec![write.clone()]);
        let reported = problems(&store);
        assert!(
            reported.iter().any(|problem| problem.message.contains(words)),
            "case {number}, {words:?}: {write:?}: {reported:#?}"
        );
    }
}

#[test]
fn keys_are_described() {
    let mut store = partition();
    store.write(vec![put(
        &keys::trigger(mail(Class::Normal), at(1_000, 1, 1)),
        encode_trigger("x", &Default::default()),
    )]);
    let row = "trigger of shop/mail, normal, due 1000 ms, generation 4097 (entry 1, place 1)";
    assert!(problems(&store).iter().any(|problem| problem.row_description == row), "{:#?}", problems(&store));
    // Any key can be described.
    for tag in 0..=0xffu8 {
        for length in 0..40 {
            let key: Vec<u8> = std::iter::once(tag).chain((0..length).map(|byte| byte ^ tag)).collect();
            assert!(!describe::row(&key, &[]).is_empty());
        }
    }
}

#[test]
fn a_store_that_cannot_be_read_is_an_error() {
    struct Broken(MemoryStore);
    impl Read for Broken {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
            if key.first() == Some(&keys::ID) { Err(StoreError("checksum".into())) } else { self.0.get(key) }
        }
        fn scan(
            &self,
            from: &[u8],
            to: &[u8],
            visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
        ) -> Result<(), StoreError> {
            self.0.scan(from, to, visit)
        }
    }
    assert!(check_rows(&Broken(partition()), &mut |_| ()).is_err());
}

/// Fails if this build checks rows of a newer build. It would report false problems.
#[test]
fn rows_of_a_newer_level_are_not_checked() {
    let mut store = MemoryStore::default();
    let meta = Meta { feature_level: FEATURE_LEVEL + 1, ..Meta::initial() };
    store.write(vec![Write::Put { key: keys::meta().to_vec(), value: meta.to_value() }]);
    let mut problems = 0;
    let refused = check_rows(&store, &mut |_| problems += 1).unwrap_err();
    assert!(refused.to_string().contains("use a newer build"), "{refused}");
    assert_eq!(problems, 0);
}
