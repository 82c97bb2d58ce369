//! The entries, rows and keys of links and outputs.

use std::fmt::Debug;

use super::*;
use crate::record::links::{
    self, ConcurrencyKeyMember, ConcurrencyKeyRow, Dependency, Dependent, FollowUp, FollowUpMoves, ParentRow,
    PendingChild, QueuedTrigger, ResultForDependents, StoppedParent,
};
use crate::reply::{ChildCounts, TriggerStatus};

const CHILDREN: Option<ParentOptions> = Some(ParentOptions { wait_for_dead_letters: true });
const COUNTS: ChildCounts = ChildCounts { closed: true, pending: 1, completed: 2, failed: 3, cancelled: 4 };

fn concurrency() -> Option<Concurrency> {
    Some(Concurrency { key: "shop-3".into(), limit: 5, strict: true })
}

fn dependency() -> Dependency {
    Dependency {
        output_omitted: true,
        ..Dependency::ended("a".into(), TriggerStatus::Completed, Bytes::from_static(b"42"))
    }
}

fn dependents() -> Vec<Dependent> {
    vec![Dependent { id: "d".into(), first_generation: 4_099, relinked_generation: 0 }]
}

fn row<T: Message + Default + Debug + PartialEq>(golden: &mut Golden, name: &str, value: T) {
    golden.value(name, value, links::encode, |kept| links::decode(&kept).unwrap());
}

pub(super) fn entries(golden: &mut Golden) {
    let links = Links {
        depends_on: vec!["a".into(), "b".into()],
        ignore_failed_dependencies: true,
        parent: "p".into(),
        options_as_parent: CHILDREN,
        concurrency: concurrency(),
    };
    let (namespace, id, request) = ("shop".into(), "p".into(), Bytes::from_static(&[7; 16]));
    let kinds = [
        CommandKind::Schedule(Schedule {
            when: Some(When::After(0)),
            links: Some(Box::new(links)),
            ..Schedule::default()
        }),
        CommandKind::CloseChildren(CloseChildren { namespace, id, expected_generation: 4_097, request_id: request }),
        CommandKind::Complete(Complete { output: Bytes::from_static(b"\x00\xff42"), ..Complete::default() }),
    ];
    let entry =
        Entry { time: 5_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 4 };
    golden.value("entry-links", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}

pub(super) fn new_tables(golden: &mut Golden) {
    let hash = IdHash::of("shop", "order-1");
    assert_eq!(
        keys::topic_of_counter(&golden.assert_matches_and_read("key-linked", &keys::linked_counter(TopicId(7)))),
        Some(TopicId(7))
    );
    golden.assert_matches_and_read("key-children", &keys::parent_row(hash));
    golden.assert_matches_and_read("key-concurrency", &keys::concurrency_key(hash));
    golden.assert_matches_and_read("key-queue", &keys::concurrency_queue(hash, position()));
    golden.assert_matches_and_read("key-follow-up", &keys::follow_up(0x0102));

    let namespace = || "shop".to_owned();
    let member = |id: &str, has_fired| ConcurrencyKeyMember {
        id: id.into(),
        queue_due_ms: 5_000,
        first_generation: 4_097,
        is_known_to_have_fired: has_fired,
    };
    let (id, first_generation) = ("p".into(), 4_096);
    let parent = ParentRow {
        namespace: namespace(),
        id,
        first_generation,
        wait_for_dead_letters: true,
        counts: COUNTS,
        has_child_index: false,
    };
    row(golden, "children", parent);
    let (name, holders, head) = ("shop-3".into(), vec![member("a", true)], Some(member("b", false)));
    let key = ConcurrencyKeyRow {
        namespace: namespace(),
        name,
        limit: 5,
        limit_set_by_generation: 4_098,
        holders,
        queue_length: 9,
        queue_head: head,
    };
    row(golden, "concurrency", key);
    row(golden, "queue", QueuedTrigger { namespace: namespace(), trigger: member("b", false) });
    let ending = ResultForDependents { dependency: dependency(), may_be_requeued: true, dependents: dependents() };
    for (name, moves) in [
        ("follow-up-dependents", FollowUpMoves::PassResultToDependents(Box::new(ending))),
        ("follow-up-parent", FollowUpMoves::FinalizeChildCounts("p".into())),
        ("follow-up-key", FollowUpMoves::FillConcurrencySlots("shop-3".into())),
    ] {
        row(golden, name, FollowUp { namespace: namespace(), moves: Some(moves) });
    }
}

pub(super) fn child_index(golden: &mut Golden) {
    golden.assert_matches_and_read("key-pending-child", &keys::pending_child(4_096, 4_097));
    row(golden, "pending-child", PendingChild { namespace: "shop".into(), id: "c".into(), first_generation: 4_097 });
    row(golden, "children-with-index", ParentRow { has_child_index: true, ..Default::default() });
    row(
        golden,
        "links-of-indexed-child",
        links::TriggerLinks { indexed_parent_generation: 4_096, ..Default::default() },
    );
    let stopped = StoppedParent { id: "p".into(), first_generation: 4_096, next_child_generation: 4_098 };
    let moves = Some(FollowUpMoves::StopChildren(stopped));
    row(golden, "follow-up-stop", FollowUp { namespace: "shop".into(), moves });
}

pub(super) fn old_tables(golden: &mut Golden) {
    let meta = Meta { stored_follow_ups_start: 3, stored_follow_ups_end: 9, ..Meta::initial() };
    golden.value("meta-with-follow-ups", meta, Meta::to_value, |kept| Meta::from_value(&kept).unwrap());
    let links = links::TriggerLinks {
        first_generation: 4_097,
        first_attempt_class_number: 2,
        dependencies: vec![dependency(), Dependency::awaited("b".into())],
        ignore_failed_dependencies: true,
        dependents: dependents(),
        parent_id: "p".into(),
        options_as_parent: CHILDREN,
        final_child_counts: Some(COUNTS),
        concurrency: concurrency(),
        queue_due_ms: 5_000,
        limit_set_by_generation: 4_098,
        relinked_generation: 0,
        retry_due_ms: 0,
        indexed_parent_generation: 0,
    };
    let linked = ("c".to_owned(), Trigger { links: Some(Box::new(links)), blocked_ms: 700, ..Trigger::default() });
    golden.value(
        "trigger-linked",
        linked,
        |row| encode_trigger(&row.0, &row.1),
        |kept| decode_id_and_trigger(&kept).unwrap(),
    );
    let history = EndedTriggerDetails {
        output: Bytes::from_static(b"\x00\xff42"),
        error: "the dependency a was dropped".into(),
        ..EndedTriggerDetails::default()
    };
    golden.value(
        "history-with-output",
        history,
        |row| encode_ended_details("c", row),
        |kept| decode_ended_details(&kept).unwrap(),
    );
    let child = EndedTriggerDetails { parent: "p".into(), ..EndedTriggerDetails::default() };
    golden.value(
        "history-of-child",
        child,
        |row| encode_ended_details("c", row),
        |kept| decode_ended_details(&kept).unwrap(),
    );
    let parent = EndedTriggerDetails { first_generation: 4_097, ..EndedTriggerDetails::default() };
    golden.value(
        "history-of-parent",
        parent,
        |row| encode_ended_details("p", row),
        |kept| decode_ended_details(&kept).unwrap(),
    );
    let mut relinked = links::TriggerLinks { relinked_generation: 4_100, ..Default::default() };
    relinked.dependents.push(relinked.to_dependent_entry("d"));
    row(golden, "links-relinked", relinked);
    row(golden, "links-of-retry", links::TriggerLinks { retry_due_ms: 9_000, ..Default::default() });
    let blocked_retry = Position { due: links::BLOCKED_RETRY_DUE, ..position() };
    golden.assert_matches_and_read(
        "key-blocked-retry",
        &keys::trigger(LaneId::new(TopicId(7), Class::Retry), blocked_retry),
    );
    let record = IdRecord {
        stage: Stage::Blocked,
        lane: LaneId::new(TopicId(7), Class::Blocked),
        position: position(),
        fingerprint: 8,
        first_scheduled_at: at(1_000),
        visible_until: Timestamp::MIN,
        extras: IdExtras::default(),
    };
    golden.value("id-blocked", record, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());
}
