//! Damages the rows of links.

use super::*;
use crate::record::links::{self, ConcurrencyKeyRow, FollowUp, FollowUpMoves, ParentRow, QueuedTrigger, TriggerLinks};
use crate::record::{decode_ended_details, decode_id_and_trigger};

fn hash(id: &str) -> IdHash {
    IdHash::of("shop", id)
}

fn linked(id: &str, due: u64, links: Links) -> CommandKind {
    let CommandKind::Schedule(plain) = schedule(id, "mail", due) else { unreachable!() };
    CommandKind::Schedule(Schedule { links: Some(Box::new(links)), ..plain })
}

/// Returns a partition with links of every kind:
///
/// - `ran`, a child, was completed in a run above the floor, and `out` with an output; `after` waits for `child`;
/// - the closed parent `p` waits for `child`, and counts the dead letter `dead` as failed;
/// - `holder` has the slot of the key `k`, but has not fired, and `second` and `third` are in the queue.
fn partition() -> MemoryStore {
    let child = || Links { parent: "p".into(), ..Links::default() };
    let concurrency = Some(Concurrency { key: "k".into(), limit: 1, strict: false });
    let keyed = || Links { concurrency: concurrency.clone(), ..Links::default() };
    let first = vec![
        linked("p", 1_000, Links { options_as_parent: Some(ParentOptions::default()), ..Links::default() }),
        linked("ran", 1_000, child()),
        linked("dead", 1_000, child()),
        schedule("out", "mail", 1_000),
        linked("child", 1_000, child()),
        linked("after", 1_000, Links { depends_on: vec!["ran".into(), "child".into()], ..Links::default() }),
        linked("holder", MINUTE, keyed()),
        linked("second", 2 * MINUTE, keyed()),
        linked("third", 3 * MINUTE, keyed()),
        run(mail(Class::Normal), &[at(1_000, 1, 1)]),
        CommandKind::Fail(Fail { delivery: report("dead", at(1_000, 1, 2)), error: "no".into() }),
        CommandKind::Complete(Complete {
            delivery: report("out", at(1_000, 1, 3)),
            output: "42".into(),
            ..Complete::default()
        }),
        CommandKind::CloseChildren(CloseChildren {
            namespace: "shop".into(),
            id: "p".into(),
            ..CloseChildren::default()
        }),
    ];
    applied(FEATURE_LEVEL, vec![(1_000, first)])
}

fn changed<T: Message + Default>(store: &MemoryStore, key: &[u8], change: impl FnOnce(&mut T)) -> Write {
    let mut row = links::decode(&store.rows()[key]).unwrap();
    change(&mut row);
    put(key, links::encode(&row))
}

fn trigger(store: &MemoryStore, id: &str, change: impl FnOnce(&mut Option<Box<TriggerLinks>>)) -> Write {
    let record = IdRecord::decode(&store.rows()[&id_key(id)]).unwrap();
    let key = keys::trigger(record.lane, record.position);
    let (_, mut trigger) = decode_id_and_trigger(&store.rows()[&key[..]]).unwrap();
    change(&mut trigger.links);
    put(&key, encode_trigger(id, &trigger))
}

fn follow_ups(store: &MemoryStore, start: u64, end: u64) -> Write {
    let meta = Meta { stored_follow_ups_start: start, stored_follow_ups_end: end, ..read::meta(store).unwrap() };
    put(&keys::meta(), meta.to_value())
}

fn follow_up(sequence: u64, moves: Option<FollowUpMoves>) -> Write {
    put(&keys::follow_up(sequence), links::encode(&FollowUp { namespace: "shop".into(), moves }))
}

fn problems_after(store: &MemoryStore, writes: Vec<Write>) -> Vec<Problem> {
    let mut store = store.clone();
    store.write(writes);
    problems(&store)
}

#[test]
fn missing_and_unreadable_rows_of_links_are_reported() {
    let mut whole = partition();
    whole.write(vec![follow_ups(&whole, 4, 5), follow_up(4, Some(FollowUpMoves::FillConcurrencySlots("k".into())))]);
    assert_eq!(problems(&whole), []);
    assert_eq!(check_rows(&whole, &mut |_| ()).unwrap().rows, whole.rows().len() as u64);
    let new: Vec<_> = whole.rows().keys().filter(|key| key[0] >= keys::LINKED_COUNT).collect();
    let tags = [
        keys::LINKED_COUNT,
        keys::PARENT_ROW,
        keys::CONCURRENCY_KEY,
        keys::CONCURRENCY_QUEUE,
        keys::CONCURRENCY_QUEUE,
        keys::FOLLOW_UP,
        keys::PENDING_CHILD,
    ];
    assert_eq!(new.iter().map(|key| key[0]).collect::<Vec<_>>(), tags);
    for key in new {
        let damage = [&b""[..], b"\x07", b"\x01", b"\x01\xff\xff"].map(|value| put(key, value));
        for write in damage.into_iter().chain([Write::Delete { key: key.clone() }]) {
            assert!(!problems_after(&whole, vec![write.clone()]).is_empty(), "{write:?}");
        }
    }
}

#[test]
fn inconsistent_links_are_reported() {
    let whole = partition();
    let links = |id, change: fn(&mut TriggerLinks)| trigger(&whole, id, |links| change(links.as_mut().unwrap()));
    let parent = |change: fn(&mut ParentRow)| changed(&whole, &keys::parent_row(hash("p")), change);
    let key = |change: fn(&mut ConcurrencyKeyRow)| changed(&whole, &keys::concurrency_key(hash("k")), change);
    let third = keys::concurrency_queue(hash("k"), at(3 * MINUTE, 1, 8));
    let copy = |from: &[u8], to: &[u8]| put(to, whole.rows()[from].to_vec());
    let history = keys::individually_ended_index(mail(Class::Normal), at(1_000, 1, 3));
    let output = &whole.rows()[&history[..]];
    assert_eq!(decode_ended_details(output).unwrap().output, "42");
    let floor = LaneMarks { floor: at(1, 0, 0), ..LaneMarks::default() };
    let cases = [
        (put(&keys::linked_counter(TopicId(0)), encode_counter(8)), "is 8, but 7 triggers have links"),
        (put(&keys::linked_counter(TopicId(9)), encode_counter(0)), "unknown topic"),
        (put(&keys::lane_marks(mail(Class::Blocked)), floor.encode()), "must not have a floor"),
        (put(&history, &output[..output.len() - 1]), "cannot be read"),
        (trigger(&whole, "after", |links| *links = None), "is blocked without links"),
        (links("after", |links| links.first_attempt_class_number = 7), "cannot be read"),
        (links("after", |links| links.dependencies.clear()), "is blocked without an obstacle"),
        (links("after", |links| links.dependencies[0].outcome_number = 0), "\"ran\", which will not notify it"),
        (links("child", |links| links.dependents.clear()), "\"child\", which will not notify it"),
        (links("child", |links| links.dependents[0].first_generation += 1), "will not notify it"),
        (links("child", |links| links.options_as_parent = Some(ParentOptions::default())), "but is not blocked"),
        (links("child", |links| links.parent_id.clear()), "\"p\" has 0 pending"),
        (parent(|row| row.counts.pending = 2), "has 2 pending and 1 failed children, but \"p\" has 1 pending"),
        (parent(|row| row.counts.failed = 0), "at least 1 failed"),
        (parent(|row| row.wait_for_dead_letters = true), "\"p\" has 2 pending"),
        (parent(|row| row.first_generation -= 1), "their counts are missing"),
        (parent(|row| row.first_generation -= 1), "does not wait for children"),
        (copy(&keys::parent_row(hash("p")), &keys::parent_row(hash("q"))), "does not wait for children"),
        (key(|row| row.holders.clear()), "has no slot of the key \"k\""),
        (key(|row| row.holders.extend(row.queue_head.clone())), "\"second\", which needs no slot"),
        (key(|row| row.holders.extend(row.holders.clone())), "out of order"),
        (key(|row| row.limit = 0), "above the limit"),
        (key(|row| row.queue_head.as_mut().unwrap().queue_due_ms = 5), "later than the queue"),
        (key(|row| row.queue_head = None), "wrong length or head"),
        (key(|row| row.queue_length = 1), "its queue has 2 rows, and it counts 1"),
        (key(|row| (row.holders, row.queue_head) = (Vec::new(), None)), "is empty"),
        (copy(&keys::concurrency_key(hash("k")), &keys::concurrency_key(hash("j"))), "has the wrong name"),
        (links("third", |links| links.queue_due_ms += 1), "not in the queue of the key"),
        (
            changed(&whole, &third, |row: &mut QueuedTrigger| row.trigger.id = "after".into()),
            "does not wait at this place",
        ),
        (copy(&third, &keys::concurrency_queue(hash("j"), at(3 * MINUTE, 1, 8))), "does not wait at this place"),
        (follow_ups(&whole, 0, 1), "number 0 is missing"),
        (follow_ups(&whole, 3, 3), "number 3 is missing"),
        (follow_up(0, Some(FollowUpMoves::FillConcurrencySlots("k".into()))), "is not in the sequence"),
        (follow_up(0, None), "no valid move"),
        (links("child", |links| links.indexed_parent_generation = 0), "does not match the index"),
        (links("dead", |links| links.indexed_parent_generation = 1), "does not match the index"),
        (links("child", |links| links.indexed_parent_generation = 1), "not a pending child"),
    ];
    for (number, (write, words)) in cases.into_iter().enumerate() {
        let reported = problems_after(&whole, vec![write]);
        assert!(reported.iter().any(|it| it.message.contains(words)), "case {number}, {words:?}: {reported:#?}");
    }
}

#[test]
fn only_a_follow_up_excuses_a_trigger_without_an_obstacle() {
    let whole = partition();
    let free_slot =
        vec![changed(&whole, &keys::concurrency_key(hash("k")), |row: &mut ConcurrencyKeyRow| row.limit = 2)];
    let no_child = vec![
        changed(&whole, &keys::parent_row(hash("p")), |row: &mut ParentRow| row.counts.pending = 0),
        trigger(&whole, "child", |links| links.as_mut().unwrap().parent_id.clear()),
    ];
    for (damage, right, wrong) in [
        (free_slot, FollowUpMoves::FillConcurrencySlots("k".into()), FollowUpMoves::FinalizeChildCounts("k".into())),
        (no_child, FollowUpMoves::FinalizeChildCounts("p".into()), FollowUpMoves::FinalizeChildCounts("q".into())),
    ] {
        let with = |moves| [damage.clone(), vec![follow_ups(&whole, 0, 1), follow_up(0, Some(moves))]].concat();
        assert_eq!(problems_after(&whole, with(right)), []);
        let reported = problems_after(&whole, with(wrong));
        assert!(matches!(&reported[..], [only] if only.message.contains("without an obstacle")), "{reported:#?}");
    }
}
