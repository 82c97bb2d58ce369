//! The limits on topics and namespaces, and the deletion of topics.

use std::ops::Range;

use scheduler::command::*;
use scheduler::machine::{
    NAMESPACES_MAX, TOPICS_PER_NAMESPACE_MAX, TOPICS_PER_PARTITION_SOFT_MAX, TOPICS_RESERVED_PER_NAMESPACE,
};
use scheduler::read;
use scheduler::record::{Topic, default_topic_settings};
use scheduler::reply::{Refusal, Reply, TriggerStatus};
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_7, LEVEL_0_8};

use crate::machine::harness::{NAMESPACE, Partition, cancel, entry, entry_at_level, schedule};

const DAY: u64 = 86_400_000;

/// Schedules a trigger whose id is the name of its topic.
fn trigger(namespace: &str, topic: &str) -> CommandKind {
    CommandKind::Schedule(Schedule { namespace: namespace.into(), topic: topic.into(), ..schedule(topic, 30 * DAY) })
}

fn triggers(namespace: &str, numbers: Range<u32>) -> Vec<CommandKind> {
    numbers.map(|number| trigger(namespace, &format!("t{number}"))).collect()
}

fn delete(topic: &str, version: u64, pause_stamp: u64) -> CommandKind {
    CommandKind::DeleteTopic(DeleteTopic { namespace: NAMESPACE.into(), topic: topic.into(), version, pause_stamp })
}

fn refusals(replies: Vec<Reply>) -> Vec<Refusal> {
    replies.into_iter().filter_map(|reply| if let Reply::Refused(why) = reply { Some(why) } else { None }).collect()
}

fn stored(replica: &Partition, name: &str) -> Option<Topic> {
    read::topic_by_name(&replica.store, NAMESPACE, name).unwrap()
}

fn sweep(replica: &mut Partition, time: u64) {
    while replica.apply_bytes(replica.machine.applied_index() + 1, entry(time, vec![])).unwrap().has_unfinished_work {}
}

fn assert_verified(replica: &Partition) {
    scheduler::verify::check_rows(&replica.store, &mut |problem| panic!("{problem:?}")).unwrap();
}

#[test]
fn full_namespaces_leave_a_reserve_and_the_built_in_topics() {
    let mut replica = Partition::default();
    for number in 0..TOPICS_PER_PARTITION_SOFT_MAX / TOPICS_PER_NAMESPACE_MAX {
        let replies = replica.at(1_000, triggers(&format!("n{number}"), 0..TOPICS_PER_NAMESPACE_MAX + 1));
        assert_eq!(refusals(replies), [Refusal::TooManyTopics { max: TOPICS_PER_NAMESPACE_MAX }]);
    }
    let replies = replica.at(1_000, triggers(NAMESPACE, 0..TOPICS_RESERVED_PER_NAMESPACE + 1));
    assert_eq!(refusals(replies), [Refusal::TooManyTopics { max: TOPICS_PER_PARTITION_SOFT_MAX }]);
    for namespace in ["n0", NAMESPACE] {
        let built_in = ["gift.send", "operator.alert", "bosingak.series"].map(|topic| trigger(namespace, topic));
        assert_eq!(refusals(replica.at(1_000, built_in.into())), []);
    }
}

#[test]
fn a_deleted_namespace_makes_room_for_another() {
    let mut replica = Partition::default();
    replica.one(1_000, trigger(NAMESPACE, "t"));
    let replies = replica.at(1_000, (0..NAMESPACES_MAX).map(|number| trigger(&format!("n{number}"), "t")).collect());
    assert_eq!(refusals(replies), [Refusal::TooManyNamespaces { max: NAMESPACES_MAX }]);
    let commands = vec![trigger("n0", "more"), cancel("t"), delete("t", 0, 0), trigger("new", "t")];
    assert_eq!(refusals(replica.at(1_000, commands)), []);
    assert_eq!(refusals(replica.at(1_000, vec![trigger("gifts", "gift.send")])), []);
}

#[test]
fn the_previous_level_keeps_its_limit() {
    let mut replica = Partition::default();
    let mut apply = |index, commands| replica.apply_bytes(index, entry_at_level(LEVEL_0_3, 1_000, commands));
    for index in 1..=4 {
        assert_eq!(refusals(apply(index, triggers(&format!("n{index}"), 0..1_024)).unwrap().replies), []);
    }
    let replies = apply(5, vec![trigger(NAMESPACE, "gift.send")]).unwrap().replies;
    assert_eq!(refusals(replies), [Refusal::TooManyTopics { max: 4_096 }]);
    assert!(apply(6, vec![delete("t", 0, 0)]).is_err());
}

#[test]
fn a_deleted_topic_frees_its_place_at_once_and_its_number_after_the_retention() {
    let mut replica = Partition::default();
    replica.at(1_000, triggers(NAMESPACE, 0..TOPICS_PER_NAMESPACE_MAX));
    let full = [Refusal::TooManyTopics { max: TOPICS_PER_NAMESPACE_MAX }];
    assert_eq!(refusals(replica.at(2_000, vec![delete("t0", 0, 0), cancel("t0"), trigger(NAMESPACE, "a")])), full);
    assert_eq!(refusals(replica.at(2_000, vec![delete("t0", 4, 0), trigger(NAMESPACE, "a")])), []);
    assert_eq!(replica.get("t0").map(|view| (view.topic, view.state)), Some(("t0".into(), TriggerStatus::Cancelled)));
    assert!(matches!(replica.one(2_000, trigger(NAMESPACE, "t0")), Reply::Refused(Refusal::IdHasEnded(_))));
    let again = CommandKind::Schedule(Schedule { topic: "t0".into(), ..schedule("again", 30 * DAY) });
    assert_eq!(refusals(replica.at(2_000, vec![again])), full);
    assert_verified(&replica);

    replica = Partition::of(replica.store);
    sweep(&mut replica, 6 * DAY);
    replica.at(6 * DAY, vec![cancel("t1"), delete("t1", 0, 0), trigger(NAMESPACE, "b")]);
    sweep(&mut replica, 8 * DAY);
    replica.one(8 * DAY, trigger("other", "c"));
    assert_eq!(stored(&replica, "b").map(|topic| topic.id.0), Some(TOPICS_PER_NAMESPACE_MAX + 1));
    assert_eq!(replica.machine.topics().find("other", "c").map(|topic| topic.id.0), Some(0));
    assert_eq!((stored(&replica, "t0"), replica.get("t0")), (None, None));
    assert_eq!(read::next_topic_version(&replica.store, None), Ok(5), "another partition may still have version 4");
    assert_verified(&replica);
}

#[test]
fn only_newer_settings_and_pauses_bring_a_deleted_topic_back() {
    let (namespace, topic) = (|| NAMESPACE.to_owned(), || "mail".to_owned());
    let set = |version| {
        let settings = Some(TopicSettings { concurrency_total: 3, ..default_topic_settings() });
        CommandKind::SetTopic(SetTopic { namespace: namespace(), topic: topic(), version, settings })
    };
    let pause = |stamp| {
        CommandKind::SetPause(SetPause {
            namespace: namespace(),
            topic: topic(),
            stamp,
            pause: Some(PauseDetails::default()),
        })
    };
    let mut replica = Partition::default();
    // Each command, and then whether the topic is deleted, whether it is paused, and its limit.
    for (command, expected) in [
        (set(1), (false, false, 3)),
        (pause(11), (false, true, 3)),
        (delete("mail", 1, 12), (false, true, 3)),
        (delete("mail", 2, 12), (true, false, 0)),
        (set(1), (true, false, 0)),
        (set(2), (true, false, 0)),
        (pause(11), (true, false, 0)),
        (pause(15), (false, true, 0)),
        (delete("mail", 3, 14), (false, true, 0)),
        (delete("mail", 4, 16), (true, false, 0)),
        (set(5), (false, false, 3)),
    ] {
        replica.one(1_000, command);
        let topic = stored(&replica, "mail").unwrap();
        assert_eq!((topic.deleted, topic.is_paused(), topic.settings.concurrency_total), expected);
        assert_verified(&replica);
    }
}

#[test]
fn a_deletion_that_lowers_the_lease_keeps_the_former_one() {
    let mut replica = Partition::default();
    let settings = Some(TopicSettings { lease_ms: 60_000, ..default_topic_settings() });
    let set = CommandKind::SetTopic(SetTopic { namespace: NAMESPACE.into(), topic: "t".into(), version: 1, settings });
    assert_eq!(refusals(replica.at(1_000, vec![set, trigger(NAMESPACE, "t"), delete("t", 2, 0)])), []);
    let leases = stored(&replica, "t").unwrap().former_lease_durations;
    assert_eq!(
        [1_000, 1_001].map(|due| leases.longest_former_lease_for(Timestamp::from_millis(due)).as_millis()),
        [60_000, 0]
    );
}

#[test]
fn a_default_deadline_and_the_origin_of_a_retry_policy_are_stored_from_level_8() {
    for (level, is_stored) in [(LEVEL_0_7, false), (LEVEL_0_8, true)] {
        let defaults = default_topic_settings();
        let settings = TopicSettings { deadline_ms: 1_000, retry_origin: Some(Box::default()), ..defaults.clone() };
        let command = SetTopic {
            namespace: NAMESPACE.into(),
            topic: "mail".into(),
            version: 1,
            settings: Some(settings.clone()),
        };
        let mut replica = Partition::default();
        replica.apply_bytes(1, entry_at_level(level, 1_000, vec![CommandKind::SetTopic(command)])).unwrap();
        let stored = &replica.machine.topics().find(NAMESPACE, "mail").unwrap().settings;
        assert_eq!(*stored, if is_stored { settings } else { defaults });
    }
}
