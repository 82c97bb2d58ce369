//! Tests of namespace pauses, and of Skip for paused triggers.

use scheduler::command::*;
use scheduler::record::default_topic_settings;
use scheduler::reply::Reply;
use scheduler::reply::TriggerStatus::{self, DeadLettered, Fired, Scheduled};
use scheduler::upgrade::{LEVEL_0_1, LEVEL_0_3};

use crate::machine::harness::{NAMESPACE, Partition, entry_at_level, retry, schedule};

fn namespace(name: &str, version: u64, paused: bool) -> CommandKind {
    CommandKind::SetNamespace(SetNamespace {
        namespace: name.into(),
        version,
        pause: paused.then(PauseDetails::default),
        ..SetNamespace::default()
    })
}

fn topic(name: &str, version: u64, paused: bool) -> CommandKind {
    let settings = TopicSettings {
        paused,
        pause: paused.then(PauseDetails::default),
        lateness_target_ms: 5,
        ..default_topic_settings()
    };
    CommandKind::SetTopic(SetTopic {
        namespace: NAMESPACE.into(),
        topic: name.into(),
        version,
        settings: Some(settings),
    })
}

fn states<const N: usize>(replica: &Partition, ids: [&str; N]) -> [TriggerStatus; N] {
    scheduler::verify::check_rows(&replica.store, &mut |problem| panic!("{problem:?}")).unwrap();
    ids.map(|id| replica.get(id).unwrap().state)
}

#[test]
fn a_trigger_fires_when_the_last_of_its_pauses_ends() {
    let topics = ["old", "new", "paused", "bosingak.internal", "operator.alert"];
    let mut replica = Partition::default();
    replica.at(1_000, vec![topic("old", 1, false), topic("paused", 1, true), namespace("*", 2, true)]);
    replica
        .at(2_000, topics.map(|id| CommandKind::Schedule(Schedule { topic: id.into(), ..schedule(id, 2_000) })).into());
    let held = [Scheduled, Scheduled, Scheduled, Fired, Fired];
    let steps = [
        (namespace("*", 1, false), held),
        (topic("old", 2, false), held),
        (namespace(NAMESPACE, 1, true), held),
        (namespace("*", 3, false), held),
        (namespace("other", 1, true), held),
        (namespace(NAMESPACE, 2, false), [Fired, Fired, Scheduled, Fired, Fired]),
        (topic("paused", 2, false), [Fired; 5]),
    ];
    for (time, (command, expected)) in (3_000..).zip(steps) {
        replica = Partition::of(replica.store);
        assert_eq!(replica.one(time, command.clone()), Reply::Done);
        assert_eq!(states(&replica, topics), expected, "{command:?}");
    }
    assert_eq!(replica.get("new").unwrap().receipt.fired.unwrap().time.as_millis(), 3_005);
}

#[test]
fn skip_takes_the_due_triggers_of_a_paused_topic() {
    let ids = ["fired", "retrying", "held", "future"];
    let mut replica = Partition::default();
    for (id, due) in ids.into_iter().zip([1_000, 1_000, 4_000, 9_000]) {
        replica.one(1_000, CommandKind::Schedule(schedule(id, due)));
    }
    replica.one(1_500, retry("retrying", replica.get("retrying").unwrap().generation, 1));
    let skips = ids.map(|id| {
        let generation = replica.get(id).unwrap().generation.number();
        CommandKind::Skip(SkipToDeadLetters { namespace: NAMESPACE.into(), id: id.into(), generation })
    });
    replica.at(2_000, skips.to_vec());
    assert_eq!(states(&replica, ids), [Fired, TriggerStatus::Retrying, Scheduled, Scheduled]);
    replica.one(3_000, namespace(NAMESPACE, 1, true));
    replica.at(5_000, skips.to_vec());
    assert_eq!(states(&replica, ids), [DeadLettered, DeadLettered, DeadLettered, Scheduled]);
    replica.one(9_000, namespace(NAMESPACE, 2, false));
    assert_eq!(states(&replica, ids), [DeadLettered, DeadLettered, DeadLettered, Fired]);
}

#[test]
fn at_the_first_level_rows_are_those_of_the_first_release() {
    let mut replica = Partition::default();
    replica.apply_bytes(1, entry_at_level(LEVEL_0_1, 1_000, vec![topic("mail", 1, true)])).unwrap();
    let stored = &replica.machine.topics().find(NAMESPACE, "mail").unwrap().settings;
    assert_eq!(*stored, TopicSettings { paused: true, ..default_topic_settings() });
    assert!(replica.apply_bytes(2, entry_at_level(LEVEL_0_1, 1_000, vec![namespace("*", 1, true)])).is_err());
}

/// Returns a pause for an odd stamp, and a resume for an even one.
fn stamped(topic: &str, stamp: u64) -> SetPause {
    SetPause {
        namespace: NAMESPACE.into(),
        topic: topic.into(),
        stamp,
        pause: (stamp % 2 == 1).then(PauseDetails::default),
    }
}

/// Returns a version of the settings that contains this pause or resume.
fn versioned(pause: &SetPause, version: u64) -> CommandKind {
    let SetPause { namespace, topic, stamp, .. } = pause.clone();
    if topic.is_empty() {
        let pause = pause.pause.clone();
        return CommandKind::SetNamespace(SetNamespace {
            namespace,
            version,
            pause,
            settings: None,
            pause_stamp: stamp,
        });
    }
    let mut settings = TopicSettings { lateness_target_ms: version, ..default_topic_settings() };
    pause.apply_if_newer(&mut settings);
    CommandKind::SetTopic(SetTopic { namespace, topic, version, settings: Some(settings) })
}

#[test]
fn the_highest_stamp_decides_a_pause_and_the_highest_version_all_other_settings() {
    for name in ["mail", ""] {
        let mut replica = Partition::default();
        let steps = [
            (CommandKind::SetPause(stamped(name, 11)), Scheduled),
            (versioned(&stamped(name, 4), 1), Scheduled),
            (CommandKind::SetPause(stamped(name, 10)), Scheduled),
            (versioned(&stamped(name, 12), 2), Fired),
            (CommandKind::SetPause(stamped(name, 11)), Fired),
            (CommandKind::SetPause(stamped(name, 15)), Scheduled),
            (CommandKind::SetPause(stamped(name, 16)), Fired),
            (versioned(&stamped(name, 15), 3), Fired),
        ];
        for (time, (command, expected)) in (1_000..).step_by(10).zip(steps) {
            replica = Partition::of(replica.store);
            assert_eq!(replica.one(time, command.clone()), Reply::Done);
            let id = time.to_string();
            replica.one(time + 1, CommandKind::Schedule(Schedule { topic: "mail".into(), ..schedule(&id, time + 2) }));
            replica.at(time + 3, Vec::new());
            assert_eq!(states(&replica, [&id]), [expected], "{command:?}");
        }
        let topic = replica.machine.topics().find(NAMESPACE, "mail").unwrap();
        let version = if name.is_empty() { 0 } else { 3 };
        assert_eq!((topic.settings_version, topic.settings.lateness_target_ms), (version, version));
    }
}

#[test]
fn below_level_4_rows_have_no_stamps() {
    let mut replica = Partition::default();
    let versions = ["mail", ""].map(|name| versioned(&stamped(name, 11), 1));
    replica.apply_bytes(1, entry_at_level(LEVEL_0_3, 1_000, versions.into())).unwrap();
    let topic = &replica.machine.topics().find(NAMESPACE, "mail").unwrap().settings;
    let row = scheduler::read::namespace(&replica.store, NAMESPACE).unwrap();
    assert_eq!((topic.paused, topic.pause_stamp, row.pause.is_some(), row.pause_stamp), (true, 0, true, 0));
    let resume = vec![CommandKind::SetPause(stamped("mail", 12))];
    assert!(replica.apply_bytes(2, entry_at_level(LEVEL_0_3, 1_000, resume)).is_err());
}
