//! Regression cases of the state machine. Most name a small change to the code that makes them fail.

use bytes::Bytes;
use prost::Message;
use scheduler::command::*;
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::machine::{FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::read;
use scheduler::record::retention;
use scheduler::reply::{Refusal, Reply, TriggerStatus};
use scheduler::store::Read;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_1, LEVEL_0_2};

use crate::machine::harness::{
    NAMESPACE, Partition, at, cancel, complete, entry, entry_at_level, receipt, report, request, retry, run, schedule,
};
use crate::machine::stock::Stock;

fn settings(paused: bool, retention_ms: u64) -> TopicSettings {
    let retry = RetryPolicy {
        max_attempts: 5,
        initial_backoff_ms: 1_000,
        max_backoff_ms: 60_000,
        multiplier_percent: 200,
        jitter_percent_plus_one: 1,
    };
    TopicSettings { paused, lease_ms: 30_000, retry: Some(retry), retention_ms, ..TopicSettings::default() }
}

fn set_topic(version: u64, settings: TopicSettings) -> CommandKind {
    CommandKind::SetTopic(SetTopic {
        namespace: NAMESPACE.into(),
        topic: "mail".into(),
        version,
        settings: Some(settings),
    })
}

pub fn normal() -> LaneId {
    LaneId::new(TopicId(0), Class::Normal)
}

fn floor(position: Position) -> CommandKind {
    let (due, generation) = (position.due.as_millis(), position.generation.number());
    CommandKind::RaiseFloor(RaiseFloor { lane: normal().number(), due, generation })
}

/// A requeue creates a new generation, and a report about the old one changes nothing.
///
/// Fails if `complete` does not compare the generation.
#[test]
fn late_completion_of_occurrence_1_after_the_id_was_rescheduled() {
    let mut replica = Partition::default();
    let first = receipt(&replica.one(1_000, CommandKind::Schedule(schedule("a", 1_000)))).generation;
    // The first generation is delivered and dead-lettered, and then requeued.
    let fail = CommandKind::Fail(Fail { delivery: report("a", first, 1), error: "refused".into() });
    replica.one(2_000, fail);
    let requeue = CommandKind::Requeue(Requeue { namespace: NAMESPACE.into(), id: "a".into(), ..Requeue::default() });
    let second = receipt(&replica.one(3_000, requeue)).generation;
    assert_ne!(first, second);
    let before = replica.get("a");
    assert_eq!(replica.one(4_000, complete("a", first, 1)), Reply::Superseded);
    assert_eq!(replica.get("a"), before);

    // Likewise, the old generation of a rescheduled trigger never completes.
    let first = receipt(&replica.one(5_000, CommandKind::Schedule(schedule("b", 9_000)))).generation;
    let moved = CommandKind::Reschedule(Reschedule {
        namespace: NAMESPACE.into(),
        id: "b".into(),
        when: Some(When::At(6_000)),
        ..Reschedule::default()
    });
    replica.one(5_500, moved);
    assert_eq!(replica.one(9_500, complete("b", first, 1)), Reply::Superseded);
    assert_eq!(replica.get("b").unwrap().state, TriggerStatus::Fired);
}

/// Only a report about the current attempt can fail a trigger.
///
/// Fails if `find_current_attempt` also accepts earlier attempts (`<=` instead of `==`).
#[test]
fn late_retry_beside_a_newer_attempt() {
    let mut replica = Partition::default();
    let generation = receipt(&replica.one(1_000, CommandKind::Schedule(schedule("a", 1_000)))).generation;
    let mut expired = Retry { delivery: report("a", generation, 1), lease_expired: true, ..Retry::default() };
    assert!(matches!(replica.one(31_000, CommandKind::Retry(expired.clone())), Reply::OutcomeDecided(_)));
    // The second attempt is in flight when the first executor finally reports, with its own token.
    let due = replica.get("a").unwrap().retry_at.unwrap().as_millis();
    expired.delivery.as_mut().unwrap().fencing_token.as_mut().unwrap().counter = 99;
    expired.lease_expired = false;
    assert_eq!(replica.one(due + 1, CommandKind::Retry(expired)), Reply::Superseded);
    assert_eq!(replica.get("a").unwrap().failed_attempts, 1);
    let reply = replica.one(due + 2, retry("a", generation, 2));
    assert_eq!((receipt(&reply).outcome, receipt(&reply).attempt), (TriggerStatus::Retrying, 2));
}

/// A trigger that becomes due during a pause has not fired.
///
/// Fails if `LaneMarks::has_fired` ignores `released`.
#[test]
fn paused_topic_due_triggers_can_still_be_cancelled() {
    let mut replica = Partition::default();
    replica.at(1_000, vec![CommandKind::Schedule(schedule("a", 5_000)), CommandKind::Schedule(schedule("b", 5_000))]);
    replica.one(2_000, set_topic(1, settings(true, 60_000)));
    replica.one(6_000, cancel("a"));
    assert_eq!(replica.get("a").unwrap().state, TriggerStatus::Cancelled);
    replica.one(7_000, set_topic(2, settings(false, 60_000)));
    let view = replica.get("b").unwrap();
    assert_eq!((view.state, view.receipt.fired.unwrap().time), (TriggerStatus::Fired, Timestamp::from_millis(7_000)));
    assert_eq!(replica.get("a").unwrap().state, TriggerStatus::Cancelled);
}

/// A due time before the watermark becomes the entry's time, so the trigger sorts after every row that was already
/// read.
///
/// Fails if `resolve_due` returns the requested time unchanged.
#[test]
fn due_behind_the_watermark_fires_at_once_never_skipped() {
    let mut replica = Partition::default();
    replica.one(1_000, CommandKind::Schedule(schedule("first", 2_000)));
    replica.at(5_000, vec![]);
    let rows = |replica: &Partition, after: Position| {
        read::fired_unfinished_rows(
            &replica.store,
            normal(),
            after,
            Position::last_possible_at(Timestamp::MAX),
            10,
            1 << 20,
        )
        .unwrap()
        .rows
    };
    let cursor = rows(&replica, Position::MIN).last().unwrap().position;
    replica.one(6_000, CommandKind::Schedule(schedule("late", 1_500)));
    let found = rows(&replica, cursor);
    assert_eq!(found.iter().map(|row| row.id.as_str()).collect::<Vec<_>>(), ["late"]);
    assert_eq!(found[0].firing_entry.time, Timestamp::from_millis(6_000));
    assert_eq!(replica.get("late").unwrap().requested_due, Some(Timestamp::from_millis(1_500)));
}

/// The watermark advances before the commands of an entry. So a trigger has fired at its due millisecond, but not one
/// millisecond earlier.
///
/// Fails if `LaneMarks::has_fired` compares with `<`.
#[test]
fn cancel_and_fire_in_the_same_millisecond() {
    for (time, fired) in [(4_999, false), (5_000, true), (5_001, true)] {
        let mut replica = Partition::default();
        replica.one(1_000, CommandKind::Schedule(schedule("a", 5_000)));
        let reply = replica.one(time, cancel("a"));
        assert_eq!(matches!(reply, Reply::Refused(Refusal::AlreadyFired(_))), fired, "at {time}: {reply:?}");
        assert_eq!(receipt(&reply).fired.is_some(), fired);
        // The reply stays true later.
        replica.at(9_000, vec![]);
        let state = replica.get("a").unwrap().state;
        assert_eq!(state, if fired { TriggerStatus::Fired } else { TriggerStatus::Cancelled });
    }
}

/// When an id is reused, all replicas reply alike: one that compacted, one that did not, and one that crashed after
/// compacting and lost its unflushed writes.
///
/// Fails if `retention::read_marks` uses the floor instead of `retention_floor`, or if `first_attempt_state` compares
/// with the floor before it looks for a run.
#[test]
fn id_reused_after_retention_same_answer_on_every_replica() {
    let first = schedule("a", 1_000);
    let again = Schedule { fingerprint: 2, ..schedule("a", 200_000) };
    let log = [
        (1_000, vec![set_topic(1, settings(false, 5_000)), CommandKind::Schedule(first)]),
        (2_000, vec![run(normal().number(), &[at(1_000, Generation::new(1, 1))])]),
        (3_000, vec![floor(Position::last_possible_at(Timestamp::from_millis(2_500)))]),
        // The id is visible until 7,000. Different content is rejected just before that time, and accepted at it.
        (6_999, vec![CommandKind::Schedule(again.clone())]),
        (7_000, vec![CommandKind::Schedule(again.clone()), cancel("a")]),
        // The id is swept, and is reused once more after the cancelled trigger's retention.
        (61_000, vec![]),
        (62_000, vec![CommandKind::Schedule(Schedule { fingerprint: 3, ..again })]),
    ];
    let everything_droppable = |store: &mut MemoryStore, flushed: &MemoryStore| {
        let drops = retention::compaction_filter(retention::read_marks(flushed).unwrap());
        store.retain(|key, value| !drops(key, value));
    };
    let mut plain = Partition::default();
    let expected: Vec<_> = log.iter().map(|(time, commands)| plain.at(*time, commands.clone())).collect();
    assert!(matches!(expected[3][0], Reply::Refused(Refusal::AlreadyExists(_))));
    assert!(matches!(expected[4][0], Reply::Scheduled { replayed: false, .. }));
    assert!(matches!(expected[6][0], Reply::Scheduled { replayed: false, .. }));

    // Try every flush point with every later crash point, and compact before each entry.
    for flush in 0..log.len() {
        for crash in flush..=log.len() {
            let mut replica = Partition::default();
            let mut flushed = MemoryStore::default();
            let mut number = 0;
            let mut crashed = false;
            while number < log.len() {
                if number == flush && !crashed {
                    flushed = replica.store.clone();
                }
                if number == crash && !crashed {
                    crashed = true;
                    let marks_of = flushed.clone();
                    everything_droppable(&mut flushed, &marks_of);
                    replica = Partition::of(flushed.clone());
                    number = flush;
                }
                everything_droppable(&mut replica.store, &flushed);
                let (time, commands) = &log[number];
                assert_eq!(
                    replica.at(*time, commands.clone()),
                    expected[number],
                    "flush {flush}, crash {crash}, entry {number}"
                );
                number += 1;
            }
            assert_eq!(read::digest(&replica.store).unwrap(), read::digest(&plain.store).unwrap());
        }
    }
}

/// Checks that a droppable row really occurs, so that the test above is not vacuous.
#[test]
fn a_compaction_drops_ids_behind_the_forgotten_mark() {
    let mut replica = Partition::default();
    replica.at(
        1_000,
        vec![
            set_topic(1, settings(false, 5_000)),
            CommandKind::Schedule(schedule("a", 1_000)),
            CommandKind::Schedule(schedule("b", 90_000)),
        ],
    );
    replica.one(2_000, run(normal().number(), &[at(1_000, Generation::new(1, 1))]));
    replica.one(3_000, floor(Position::last_possible_at(Timestamp::from_millis(2_500))));
    let droppable = |replica: &Partition| {
        let marks = retention::read_marks(&replica.store).unwrap();
        replica.store.rows().iter().filter(|(key, value)| marks.may_drop_row(key, value)).count()
    };
    assert_eq!(droppable(&replica), 0);
    replica.at(61_000, vec![]);
    assert_eq!(droppable(&replica), 1);
    assert_eq!(replica.get("a"), None);
    assert!(replica.get("b").is_some());
}

/// A delay is resolved only once. Duplicates are detected by the id and the fingerprint of the request as it was sent.
///
/// Fails if `schedule` also compares the due time.
#[test]
fn delay_based_schedule_retried_with_the_same_request() {
    let mut replica = Partition::default();
    let request = Schedule { when: Some(When::After(10_000)), ..schedule("a", 0) };
    let first = replica.one(1_000, CommandKind::Schedule(request.clone()));
    for time in [1_500, 10_999, 11_000, 50_000] {
        let again = replica.one(time, CommandKind::Schedule(request.clone()));
        let Reply::Scheduled { receipt: found, replayed: true, .. } = &again else { panic!("{again:?}") };
        assert_eq!(found, receipt(&first));
        assert_eq!(found.due, Timestamp::from_millis(11_000));
    }
}

/// An entry with an unknown command halts the replica. Nothing of it is written, and nothing is skipped.
///
/// Fails if `apply_commands` continues with the next command instead of returning the error.
#[test]
fn unknown_command_kind_halts_does_not_skip() {
    let mut replica = Partition::default();
    replica.one(1_000, CommandKind::Schedule(schedule("a", 5_000)));
    // After a known command, append one with the unknown field number 1,000.
    let mut bytes = entry(2_000, vec![cancel("a")]).to_vec();
    bytes.extend_from_slice(&[0x12, 0x03, 0xc2, 0x3e, 0x00]);
    assert_eq!(Entry::decode(&bytes[..]).unwrap().commands.len(), 2);
    let before = replica.store.clone();
    let halt = replica.apply_bytes(2, bytes.into()).unwrap_err();
    assert_eq!((halt.index, halt.reason.as_str()), (2, "command 1 is of a kind this build does not know"));
    assert_eq!(replica.store, before);
}

/// Fails if `Machine::validate_entry` omits one of its checks.
#[test]
fn entries_that_cannot_be_interpreted_halt() {
    let halts = |index: u64, bytes: Bytes, reason: &str| {
        let mut replica = Partition::default();
        replica.at(5_000, vec![]);
        let halt = replica.apply_bytes(index, bytes).unwrap_err();
        assert!(halt.reason.contains(reason), "{}", halt.reason);
        assert_eq!(halt.index, index);
    };
    halts(2, Bytes::from_static(&[0x08]), "cannot be decoded");
    halts(
        2,
        Entry { time: 6_000, feature_level: FEATURE_LEVEL + 1, ..Entry::default() }.encode_to_vec().into(),
        &format!("needs feature level {}, this build has {FEATURE_LEVEL}", FEATURE_LEVEL + 1),
    );
    halts(2, entry(4_999, vec![]), "the watermark is at 5000 ms");
    halts(2, entry(u64::MAX, vec![]), "entry has time");
    halts(1, entry(6_000, vec![]), "entry has index 1, after 1");
    halts(1 << 52, entry(6_000, vec![]), "entry has index");
    halts(2, entry(6_000, vec![cancel("a"); 4_097]), "4097 commands");
}

/// Fails if a build loads rows of a higher feature level. It would apply entries differently from the other replicas.
#[test]
fn rows_of_a_newer_level_are_not_taken_up() {
    const NEWER: u32 = FEATURE_LEVEL + 1;
    let store = MemoryStore::default();
    let mut newer = Machine::with_supported_level(scheduler::domain::NoDomain, NEWER);
    let mut overlay = Overlay::new(&store);
    let entry = Entry { time: 6_000, feature_level: NEWER, ..Entry::default() }.encode_to_vec();
    let applied = newer.apply(1, entry.into(), &mut overlay).unwrap();
    assert_eq!((applied.feature_level, newer.feature_level()), (NEWER, NEWER));
    let mut store = MemoryStore::default();
    store.write(overlay.into_writes());
    let refused = Machine::open(scheduler::domain::NoDomain, &store).unwrap_err();
    let expected = format!("the rows need feature level {NEWER}, this build has {FEATURE_LEVEL}");
    assert!(refused.to_string().contains(&expected), "{refused}");
    let mut again = Machine::with_supported_level(scheduler::domain::NoDomain, NEWER);
    again.reload_from_store(&store).unwrap();
    // The level stays in force, even for entries with a lower level.
    let mut overlay = Overlay::new(&store);
    let entry = Entry { time: 7_000, feature_level: 1, ..Entry::default() }.encode_to_vec();
    assert_eq!(again.apply(2, entry.into(), &mut overlay).unwrap().feature_level, NEWER);
}

#[test]
fn a_damaged_row_halts() {
    let mut replica = Partition::default();
    replica.one(1_000, CommandKind::Schedule(schedule("a", 5_000)));
    let ids: Vec<_> = replica.store.rows().keys().filter(|key| key[0] == scheduler::keys::ID).cloned().collect();
    replica.store.write(vec![scheduler::store::Write::Put { key: ids[0].clone(), value: vec![9, 9] }]);
    let halt = replica.apply_bytes(2, entry(2_000, vec![cancel("a")])).unwrap_err();
    assert!(halt.reason.contains("id row cannot be read"), "{}", halt.reason);
    assert!(read::get_trigger(&replica.store, NAMESPACE, "a").is_err());
}

/// The sweep is spread over several entries, and reports when it is unfinished.
///
/// Fails if `sweep_ids` has no limit.
#[test]
fn the_sweep_does_a_bounded_amount_per_entry() {
    let mut replica = Partition::default();
    replica.one(1_000, set_topic(1, settings(false, 5_000)));
    let ids: Vec<String> = (0..1_000).map(|number| format!("id-{number}")).collect();
    replica.at(2_000, ids.iter().map(|id| CommandKind::Schedule(schedule(id, 90_000))).collect());
    replica.at(3_000, ids.iter().map(|id| cancel(id)).collect());
    let rows = |replica: &Partition| replica.store.rows().keys().filter(|key| key[0] == scheduler::keys::ID).count();
    let mut left = rows(&replica);
    assert_eq!(left, 1_000);
    let mut entries = 0;
    loop {
        let index = replica.machine.applied_index() + 1;
        let applied = replica.apply_bytes(index, entry(61_000, vec![])).unwrap();
        entries += 1;
        let now = rows(&replica);
        assert!(left - now <= 256, "{} in one entry", left - now);
        left = now;
        if !applied.has_unfinished_work {
            break;
        }
    }
    assert_eq!((left, entries), (0, 4));
    assert!(!replica.store.rows().keys().any(|key| {
        [scheduler::keys::ENDED_TRIGGER_EXPIRY, scheduler::keys::INDIVIDUALLY_ENDED_INDEX].contains(&key[0])
    }));
}

/// The sweep of many runs before the floor is also spread over several entries.
#[test]
fn the_sweep_of_runs_continues_where_it_stopped() {
    let mut replica = Partition::default();
    replica.one(1_000, set_topic(1, settings(false, 5_000)));
    let mut positions = Vec::new();
    for part in 0..3u64 {
        let commands = (0..2_000)
            .map(|number| CommandKind::Schedule(schedule(&format!("id-{part}-{number}"), 3_000 + number)))
            .collect();
        let replies = replica.at(2_000, commands);
        positions.extend(replies.iter().map(|reply| at(receipt(reply).due.as_millis(), receipt(reply).generation)));
    }
    positions.sort();
    let reply = replica.one(6_000, run(normal().number(), &positions));
    assert_eq!(reply, Reply::RunDecided { rejected: vec![] });
    assert_eq!(replica.one(6_001, floor(Position::last_possible_at(Timestamp::from_millis(6_000)))), Reply::Done);
    let runs = |replica: &Partition| replica.store.rows().keys().filter(|key| key[0] == scheduler::keys::RUN).count();
    assert_eq!(runs(&replica), 6_000);
    let owed = |replica: &mut Partition| {
        let index = replica.machine.applied_index() + 1;
        replica.apply_bytes(index, entry(61_000, vec![])).unwrap().has_unfinished_work
    };
    assert!(owed(&mut replica));
    assert!((1..6_000).contains(&runs(&replica)));
    assert_eq!(replica.get("id-2-1999"), None);
    assert!(!owed(&mut replica));
    assert_eq!(runs(&replica), 0);
}

/// After a restart, the machine has the same watermark, topics and retries.
#[test]
fn a_reopened_machine_goes_on_as_before() {
    let mut replica = Partition::default();
    let generation = receipt(&replica.one(1_000, CommandKind::Schedule(schedule("a", 1_000)))).generation;
    replica.one(2_000, retry("a", generation, 1));
    replica.one(2_100, set_topic(4, settings(true, 60_000)));
    let mut again = Partition::of(replica.store.clone());
    assert_eq!(again.machine.watermark(), Timestamp::from_millis(2_100));
    assert_eq!(again.machine.applied_index(), 3);
    let topics = |replica: &Partition| replica.machine.topics().iter().cloned().collect::<Vec<_>>();
    assert_eq!(topics(&again), topics(&replica));
    assert_eq!(topics(&again), read::topics(&again.store).unwrap());
    assert_eq!(again.one(4_000, retry("a", generation, 2)), Reply::Superseded);
    replica.at(4_000, vec![]);
    assert_eq!(again.one(5_000, complete("a", generation, 1)), replica.one(5_000, complete("a", generation, 1)));
}

/// A topic beyond the limit is rejected, and leaves no rows.
#[test]
fn topics_are_bounded() {
    let topic = |number: u32| {
        CommandKind::Schedule(Schedule { topic: format!("t{number}"), ..schedule(&format!("id-{number}"), 90_000) })
    };
    for (level, max) in [(LEVEL_0_1, 4_096), (LEVEL_0_2, 1_024)] {
        let mut replica = Partition::default();
        let mut one = |time, commands| {
            let index = replica.machine.applied_index() + 1;
            replica.apply_bytes(index, entry_at_level(level, time, commands)).unwrap().replies.pop()
        };
        one(1_000, (0..max).map(topic).collect());
        assert_eq!(one(2_000, vec![topic(max)]), Some(Reply::Refused(Refusal::TooManyTopics { max })));
        assert!(matches!(one(3_000, vec![topic(max - 1)]), Some(Reply::Scheduled { replayed: true, .. })));
        assert_eq!(replica.get(&format!("id-{max}")), None);
    }
}

/// A namespace that reaches its topic limit blocks no other namespace. It can reuse the numbers of empty topics,
/// whether their triggers ended in a run or individually.
///
/// Fails if `is_topic_empty` counts runs past their retention, or if `reuse_number` does not move the marks.
#[test]
fn empty_topics_give_their_number_to_others() {
    let in_topic = |number: usize, due| {
        CommandKind::Schedule(Schedule { topic: format!("t{number}"), ..schedule(&format!("id-{number}"), due) })
    };
    let mut replica = Partition::default();
    let day = 86_400_000;
    replica.at(1_000, (0..1_024).map(|number| in_topic(number, if number < 3 { 2_000 } else { 30 * day })).collect());
    let refused = Reply::Refused(Refusal::TooManyTopics { max: 1_024 });
    assert_eq!(replica.one(2_000, in_topic(1_024, 30 * day)), refused);
    let other = CommandKind::Schedule(Schedule { namespace: "other".into(), ..schedule("id-0", 30 * day) });
    assert!(matches!(replica.one(2_000, other), Reply::Scheduled { replayed: false, .. }));

    // The first trigger ends in a run, the second individually, and the third not at all.
    let lane = |number| LaneId::new(TopicId(number), Class::Normal);
    let position = at(2_000, Generation::new(1, 0));
    let up_to = position.next_possible();
    let raise =
        RaiseFloor { lane: lane(0).number(), due: up_to.due.as_millis(), generation: up_to.generation.number() };
    replica.at(3_000, vec![run(lane(0).number(), &[position]), complete("id-1", Generation::new(1, 1), 1)]);
    replica.at(3_000, vec![CommandKind::RaiseFloor(raise)]);
    let later = |replica: &mut Partition, time| {
        while replica.apply_bytes(replica.machine.applied_index() + 1, entry(time, vec![])).unwrap().has_unfinished_work
        {
        }
    };
    later(&mut replica, 6 * day);
    assert_eq!(replica.one(6 * day, in_topic(1_024, 30 * day)), refused, "what ended is still known");
    later(&mut replica, 8 * day);
    let replies = replica.at(8 * day, (1_024..1_027).map(|number| in_topic(number, 30 * day)).collect());
    assert!(matches!(replies[..2], [Reply::Scheduled { .. }, Reply::Scheduled { .. }]), "{replies:?}");
    assert_eq!(replies[2], refused);
    let topics = ["t0", "t1", "t2", "t1024", "t1025"].map(|name| replica.machine.topics().find(NAMESPACE, name));
    assert_eq!(topics.map(|topic| topic.map(|topic| topic.id.0)), [None, None, Some(2), Some(0), Some(1)]);
    assert_eq!(["id-0", "id-1"].map(|id| replica.get(id)), [None, None]);
    assert_eq!(replica.get("id-1024").unwrap().topic, "t1024");
    let counts = read::topic_counts(&replica.store, TopicId(0)).unwrap();
    assert_eq!((counts.scheduled, counts.completed_total), (1, 0));
    // The ids can be reused, and a reopened machine behaves the same.
    let mut again = Partition::of(replica.store.clone());
    for replica in [&mut replica, &mut again] {
        assert!(matches!(replica.one(9 * day, schedule_in("id-0", "t1024")), Reply::Scheduled { replayed: false, .. }));
        let mut problems = Vec::new();
        scheduler::verify::check_rows(&replica.store, &mut |problem| problems.push(problem)).unwrap();
        assert_eq!(problems, []);
    }
    assert_eq!(replica.store, again.store);
}

fn schedule_in(id: &str, topic: &str) -> CommandKind {
    CommandKind::Schedule(Schedule { topic: topic.into(), ..schedule(id, 0) })
}

/// If the store supports batch reads, the ids that may exist are read in one batch per entry, and the replies stay the
/// same.
#[test]
fn ids_of_an_entry_are_read_at_once() {
    struct Many(MemoryStore, std::cell::Cell<usize>);
    impl Read for Many {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>, scheduler::store::StoreError> {
            assert_ne!(key[0], scheduler::keys::ID, "a single read of an id");
            self.0.get(key)
        }
        fn get_batch_if_cheaper(
            &self,
            keys: &[Vec<u8>],
        ) -> Result<Option<Vec<Option<Bytes>>>, scheduler::store::StoreError> {
            self.1.set(self.1.get() + 1);
            keys.iter().map(|key| self.0.get(key)).collect::<Result<_, _>>().map(Some)
        }
        fn scan(
            &self,
            from: &[u8],
            to: &[u8],
            visit: &mut dyn FnMut(&[u8], &[u8]) -> std::ops::ControlFlow<()>,
        ) -> Result<(), scheduler::store::StoreError> {
            self.0.scan(from, to, visit)
        }
    }
    let mut replica = Partition::default();
    replica.at(1_000, vec![CommandKind::Schedule(schedule("a", 5_000)), CommandKind::Schedule(schedule("c", 5_000))]);
    let many = Many(replica.store.clone(), std::cell::Cell::new(0));
    let commands = entry(
        2_000,
        vec![
            CommandKind::Schedule(schedule("a", 5_000)),
            CommandKind::Schedule(schedule("b", 5_000)),
            CommandKind::Schedule(schedule("b", 5_000)),
            CommandKind::Schedule(schedule("c", 5_000)),
        ],
    );
    let mut machine = Machine::open(Stock, &many).unwrap();
    let mut overlay = Overlay::new(&many);
    let applied = machine.apply(2, commands.clone(), &mut overlay).unwrap();
    assert_eq!(applied, replica.apply_bytes(2, commands).unwrap());
    assert_eq!(many.1.get(), 1);
}

/// A trigger that is rescheduled all day remembers a bounded number of requests. A caller with a fast clock does not
/// make other callers' requests too old.
///
/// Fails if `remember` trusts the time in an evicted request id.
#[test]
fn requests_that_are_remembered_stay_bounded() {
    let mut replica = Partition::default();
    let moved = |number: u64, request: Bytes| {
        CommandKind::Reschedule(Reschedule {
            namespace: NAMESPACE.into(),
            id: "a".into(),
            when: Some(When::At(900_000_000 + number)),
            request_id: request,
            ..Reschedule::default()
        })
    };
    replica.one(1_000_000, CommandKind::Schedule(schedule("a", 900_000_000)));
    let ahead = 80_000_000;
    for number in 0..200 {
        let (now, request) = (1_000_000 + number, request(number as u8, 1_000_000 + number + ahead));
        assert!(matches!(replica.one(now, moved(number, request)), Reply::Moved(_)), "{number}");
    }
    // One request id comes from a correct clock, and the other has no time.
    for (number, request) in [(200, request(200, 1_000_200)), (201, Bytes::from_static(&[0x40; 16]))] {
        assert!(matches!(replica.one(1_000_200, moved(number, request)), Reply::Moved(_)), "{number}");
    }
    let bytes: usize = replica.store.rows().iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(bytes < 10_000, "{bytes} bytes");
}

/// Ids that end individually are swept as fast as they end, however many an entry has.
///
/// Fails if `continue_sweep` ignores the number of commands.
#[test]
fn ids_do_not_end_faster_than_they_are_swept() {
    let mut replica = Partition::default();
    replica.one(1_000, set_topic(1, settings(false, 1_000)));
    for minute in 1..20 {
        let id = |number| format!("id-{minute}-{number}");
        let commands =
            (0..500).flat_map(|n| [CommandKind::Schedule(schedule(&id(n), u64::from(u32::MAX))), cancel(&id(n))]);
        replica.at(minute * 60_000, commands.collect());
    }
    let kept = replica.store.rows().keys().filter(|key| key[0] == scheduler::keys::ENDED_TRIGGER_EXPIRY).count();
    assert!(kept <= 1_000, "{kept} ids are kept");
}

/// Triggers without an executor keep their own fire records alive, but no others.
#[test]
fn waiting_triggers_keep_only_their_own_fire_records() {
    let mut replica = Partition::default();
    // More triggers than one round handles, in two lanes.
    let ids: Vec<String> = (0..600).map(|number| format!("id-{number}")).collect();
    let waiting = |(id, number): (&String, u32)| {
        CommandKind::Schedule(Schedule { priority: number % 2, ..schedule(id, (1_005 + number * 50).into()) })
    };
    replica.at(1_000, ids.iter().zip(0..).map(waiting).collect());
    (1_000..40_000).step_by(10).for_each(|now| drop(replica.at(now, vec![])));
    let views = |replica: &Partition| ids.iter().map(|id| replica.get(id).unwrap()).collect::<Vec<_>>();
    let before = views(&replica);
    (40_000..=3_600_000).step_by(1_000).for_each(|now| drop(replica.at(now, vec![])));
    let kept = replica.store.rows().keys().filter(|key| key[0] == scheduler::keys::FIRE_RECORD).count();
    assert!(kept < 900, "{kept} moments are kept");
    assert_eq!(views(&replica), before);
}
