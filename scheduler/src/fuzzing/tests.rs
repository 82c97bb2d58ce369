//! Short, deterministic runs of the fuzz targets.

use std::path::Path;

use bytes::Bytes;
use fuzz::allocations::Counted;
use prost::Message;

use super::machine::Log;
use super::*;
use crate::command::*;
use crate::lane::{Class, Generation, LaneId, Position};
use crate::time::Timestamp;

#[global_allocator]
static COUNTED: Counted = Counted;

/// Returns the contents of the golden files whose names pass the filter.
fn golden(wanted: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    golden::all(&dir).into_iter().filter(|(name, _)| wanted(name)).map(|(_, bytes)| bytes).collect()
}

/// Fails if a row decoder indexes without a bounds check, or accepts data that it cannot encode again.
#[test]
fn any_value_is_read_or_rejected() {
    let is_value = |name: &str| !["key-", "entry-", "share-", "counter."].iter().any(|other| name.starts_with(other));
    fuzz::sweep(&VALUES, &golden(is_value));
}

#[test]
fn any_key_is_read_or_rejected() {
    let has_fields = |name: &str| {
        ["due", "release", "history", "run", "fired", "count", "ended"]
            .iter()
            .any(|of| name == format!("key-{of}.1.hex"))
    };
    fuzz::sweep(&KEYS, &golden(has_fields));
}

#[test]
fn any_entry_is_read_or_rejected() {
    fuzz::sweep(&ENTRIES, &golden(|name| name.starts_with("entry-")));
}

fn entry(time: u64, kinds: Vec<CommandKind>) -> Bytes {
    entry_at_level(1, time, kinds)
}

fn entry_at_level(level: u32, time: u64, kinds: Vec<CommandKind>) -> Bytes {
    let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
    Bytes::from(Entry { time, commands, feature_level: level }.encode_to_vec())
}

fn report(id: &str, generation: u64, attempt: u32) -> Option<DeliveryRef> {
    let token = Some(FencingToken { epoch: 1, term: 1, counter: 7 });
    Some(DeliveryRef {
        namespace: "shop".into(),
        id: id.into(),
        generation,
        fencing_token: token,
        attempt,
        executor: "e-1".into(),
        delivered_ms: None,
    })
}

/// Returns a log that uses each basic command, in a topic with these settings.
fn log(rate_milli_per_second: u64, paused: bool) -> Vec<u8> {
    let namespace = || "shop".to_owned();
    let settings = TopicSettings { rate_milli_per_second, paused, retention_ms: 60_000, ..default_topic_settings() };
    let set = |version, settings| {
        CommandKind::SetTopic(SetTopic {
            namespace: namespace(),
            topic: "mail".into(),
            version,
            settings: Some(settings),
        })
    };
    let new = |id: &str, at| {
        CommandKind::Schedule(Schedule {
            namespace: namespace(),
            id: id.into(),
            topic: "mail".into(),
            when: Some(When::At(at)),
            priority: 1,
            fingerprint: 1,
            ..Schedule::default()
        })
    };
    let (now, later) = (2_000, 90_000);
    let lane = LaneId::new(TopicId(0), Class::Normal);
    let at = |place| Position { due: Timestamp::from_millis(now), generation: Generation::new(2, place) };
    let generation = |place| at(place).generation.number();
    let success =
        |place| Success { position: at(place), executor: "e".into(), token_counter: place as u64, delivered_at: None };
    let run = run_codec::encode(lane, 1, 1, [success(0), success(1)].iter());
    let request = Bytes::from_static(&[0, 0, 0, 0, 0x0f, 0xa0, 0x70, 0, 0x80, 0, 0, 0, 0, 0, 0, 1]);
    let (due, generation_7) = (now, generation(7));
    let release = Release { lane: lane.number(), due, generation: generation_7 };
    let entries = vec![
        entry(1_000, vec![set(1, settings.clone())]),
        entry(
            1_000,
            (0..8).map(|n| new(&format!("a{n}"), now)).chain((8..12).map(|n| new(&format!("a{n}"), later))).collect(),
        ),
        entry(3_000, vec![CommandKind::Release(release)]),
        entry(
            4_000,
            vec![
                CommandKind::CompleteRun(run),
                CommandKind::Complete(Complete {
                    delivery: report("a2", generation(2), 1),
                    business_command: Bytes::new(),
                    output: Default::default(),
                }),
                CommandKind::Retry(Retry {
                    delivery: report("a3", generation(3), 1),
                    error: "no".into(),
                    ..Retry::default()
                }),
                CommandKind::Fail(Fail { delivery: report("a4", generation(4), 1), error: "no".into() }),
                CommandKind::Fail(Fail { delivery: report("a5", generation(5), 1), error: "no".into() }),
                CommandKind::SkipLate(SkipLate {
                    namespace: namespace(),
                    id: "a6".into(),
                    generation: generation(6),
                    was_never_delivered: true,
                }),
                CommandKind::Cancel(Cancel {
                    namespace: namespace(),
                    id: "a8".into(),
                    request_id: request.clone(),
                    ..Cancel::default()
                }),
                CommandKind::Reschedule(Reschedule {
                    namespace: namespace(),
                    id: "a9".into(),
                    when: Some(When::After(60_000)),
                    request_id: request,
                    ..Reschedule::default()
                }),
                CommandKind::RunNow(RunNow { namespace: namespace(), id: "a10".into(), ..RunNow::default() }),
                CommandKind::Requeue(Requeue { namespace: namespace(), id: "a4".into(), ..Requeue::default() }),
                CommandKind::Drop(Drop { namespace: namespace(), id: "a5".into(), ..Drop::default() }),
                CommandKind::RaiseFloor(RaiseFloor { lane: lane.number(), due: now, generation: generation(2) }),
            ],
        ),
        entry(5_000, vec![set(2, TopicSettings { paused: !paused, ..settings.clone() }), new("a0", 6_000)]),
        entry(
            80_000,
            vec![CommandKind::Complete(Complete {
                delivery: report("a3", generation(3), 2),
                business_command: Bytes::new(),
                output: Default::default(),
            })],
        ),
        entry(200_000, vec![set(3, settings), new("a1", 0)]),
        entry(1_000_000, vec![]),
    ];
    Log { entries }.encode_to_vec()
}

/// Returns a log with links of every kind, whose triggers end in every way.
fn linked_log() -> Vec<u8> {
    let (namespace, name) = (|| "shop".to_owned(), |place: usize| format!("{place}"));
    let keyed =
        |limit, strict| Links { concurrency: Some(Concurrency { key: "k".into(), limit, strict }), ..Links::default() };
    let after = |place, ignore_failed_dependencies| Links {
        depends_on: vec![name(place)],
        ignore_failed_dependencies,
        ..keyed(2, false)
    };
    let new = |place: usize, links: Links, if_exists: IfExists| {
        let (id, topic, when, links) = (name(place), "mail".into(), Some(When::At(2_000)), Some(Box::new(links)));
        CommandKind::Schedule(Schedule {
            namespace: namespace(),
            id,
            topic,
            when,
            links,
            if_exists: if_exists.into(),
            ..Schedule::default()
        })
    };
    let all = [
        Links { options_as_parent: Some(ParentOptions { wait_for_dead_letters: true }), ..Links::default() },
        Links { parent: name(0), ..keyed(1, true) },
        Links { parent: name(0), ..keyed(2, false) },
        Links { parent: name(0), ..after(1, false) },
        after(1, true),
        after(3, false),
        keyed(2, false),
    ];
    let at = |place| Position { due: Timestamp::from_millis(2_000), generation: Generation::new(1, place) };
    let of = |place| report(&name(place), at(place).generation.number(), 1);
    let success = Success { position: at(2), executor: "e".into(), token_counter: 1, delivered_at: None };
    let log = [
        all.into_iter().enumerate().map(|(place, links)| new(place, links, IfExists::Same)).collect(),
        vec![
            CommandKind::CloseChildren(CloseChildren {
                namespace: namespace(),
                id: name(0),
                ..CloseChildren::default()
            }),
            CommandKind::CompleteRun(run_codec::encode(LaneId::new(TopicId(0), Class::High), 1, 1, [success].iter())),
            CommandKind::Fail(Fail { delivery: of(1), error: "no".into() }),
            CommandKind::RunNow(RunNow { namespace: namespace(), id: name(5), ..RunNow::default() }),
        ],
        vec![
            CommandKind::Complete(Complete { delivery: of(4), output: "42".into(), ..Complete::default() }),
            CommandKind::Requeue(Requeue { namespace: namespace(), id: name(1), ..Requeue::default() }),
            new(6, keyed(3, false), IfExists::Replace),
        ],
        vec![
            CommandKind::Abort(Abort { namespace: namespace(), id: name(1), ..Abort::default() }),
            new(1, after(4, false), IfExists::Restart),
        ],
    ];
    let entries = (1..)
        .zip(log)
        .map(|(second, kinds)| entry_at_level(crate::upgrade::FEATURE_LEVEL, second * 1_000, kinds))
        .collect();
    Log { entries }.encode_to_vec()
}

/// Fails if apply panics instead of rejecting or halting, or leaves inconsistent counters, ids or lane marks.
#[test]
fn any_log_is_applied_or_halts() {
    fuzz::sweep(&MACHINE, &[log(0, false), log(0, true), log(1_000, false), linked_log()]);
}
