//! Golden tests of everything that this crate stores: keys, values and log entries.
//!
//! Existing rows and logs must stay readable, and this build must write identical bytes. Otherwise replicas of two
//! versions would diverge. `tests/support/golden/src/lib.rs` explains how to add a format.

mod campaigns;
mod commands;
mod deadlines;
mod kept_rows;
mod linked;
mod replacements;
mod successors;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use golden::Golden;
use prost::Message;

use crate::command::*;
use crate::keys::{self, IdHash};
use crate::lane::{Class, Generation, LaneId, Position, TopicId};
use crate::overlay::{decode_counter, encode_counter};
use crate::record::*;
use crate::reply::FiringEntry;
use crate::time::Timestamp;

fn dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn lane() -> LaneId {
    LaneId::new(TopicId(0x0102), Class::Low)
}

fn position() -> Position {
    Position { due: Timestamp::from_millis(0x0001_8f00_1234_5678), generation: Generation::new(0x0a_bcde, 0x123) }
}

fn at(ms: u64) -> Timestamp {
    Timestamp::from_millis(ms)
}

fn token() -> Option<FencingToken> {
    Some(FencingToken { epoch: 3, term: 7, counter: 1_234 })
}

fn local() -> Option<LocalTime> {
    let (date_time, zone, tzdb) = ("2027-02-14T00:00:00".into(), "Asia/Seoul".into(), "2026a".into());
    Some(LocalTime { date_time, zone, policy: 2, tzdb_version: tzdb })
}

fn policy() -> Option<RetryPolicy> {
    Some(RetryPolicy {
        max_attempts: 5,
        initial_backoff_ms: 1_000,
        max_backoff_ms: 60_000,
        multiplier_percent: 250,
        jitter_percent_plus_one: 21,
    })
}

fn settings() -> TopicSettings {
    TopicSettings {
        paused: true,
        lease_ms: 30_000,
        retry: policy(),
        rate_milli_per_second: 1_500,
        concurrency_per_partition: 8,
        retention_ms: 86_400_000,
        rate_per_second_total: 11,
        concurrency_total: 12,
        pause: None,
        lateness_target_ms: 0,
        max_run_ms: 0,
        history: 0,
        deadline_ms: 0,
        retry_origin: None,
        pause_stamp: 0,
    }
}

fn receipt(outcome: u32) -> StoredReceipt {
    StoredReceipt {
        log_index: 99,
        generation: position().generation.number(),
        due_ms: 5_000,
        fired_index: 98,
        fired_ms: 5_001,
        outcome,
        decided_ms: 6_000,
        executor: "e-1".into(),
        attempt: 2,
        fencing_token: token(),
        delivered_ms: None,
    }
}

fn keys_of_every_table(golden: &mut Golden) {
    let hash = IdHash::of("shop", "order-1");
    let all: [(&str, Vec<u8>); 14] = [
        ("meta", keys::meta().to_vec()),
        ("topic-name", keys::topic_number_by_name("shop", "mail")),
        ("topic", keys::topic(TopicId(0x0102)).to_vec()),
        ("lane", keys::lane_marks(lane()).to_vec()),
        ("due", keys::trigger(lane(), position()).to_vec()),
        ("id", keys::id_record(hash).to_vec()),
        ("run", keys::run(lane(), position().due, 0x0a_bcde, 0x0a_bcdf).to_vec()),
        ("fired", keys::fire_record(position().due).to_vec()),
        ("release", keys::released_range(lane(), position()).to_vec()),
        ("count", keys::due_in_minute_counter(keys::start_of_minute(position().due), lane()).to_vec()),
        ("live", keys::unfinished_counter(lane()).to_vec()),
        ("ended", keys::ended_trigger_expiry(position().due, hash).to_vec()),
        ("history", keys::individually_ended_index(lane(), position()).to_vec()),
        ("done", keys::completions_counter(lane()).to_vec()),
    ];
    for (name, today) in all {
        let kept = golden.assert_matches_and_read(&format!("key-{name}"), &today);
        match name {
            "due" | "release" | "history" => {
                assert_eq!((keys::lane_of(&kept), keys::position_of(&kept)), (Some(lane()), Some(position())));
            }
            "run" => assert_eq!(keys::decode_run_key(&kept), Some((position().due, 0x0a_bcde, 0x0a_bcdf))),
            "fired" => assert_eq!(keys::fire_record_time(&kept), Some(position().due)),
            "count" => {
                assert_eq!(keys::minute_counter_fields(&kept), Some((keys::start_of_minute(position().due), lane())))
            }
            "ended" => assert_eq!(keys::decode_expiry_key(&kept), Some((position().due, hash))),
            "lane" | "live" | "done" => assert_eq!(keys::lane_of(&kept), Some(lane())),
            _ => {}
        }
    }
}

fn values_of_every_table(golden: &mut Golden) {
    let sweep = Some(SweepProgress { next_lane_number: 9, oldest_due_seen_ms: 4_000 });
    let meta = Meta {
        watermark_ms: 5_000,
        applied_index: 99,
        feature_level: 1,
        epoch: 2,
        sweep_in_progress: sweep,
        ..Meta::default()
    };
    golden.value("meta", meta, Meta::to_value, |kept| Meta::from_value(&kept).unwrap());
    golden.value("topic-name", TopicId(7), |id| encode_topic_id(*id), |kept| decode_topic_id(&kept).unwrap());
    let lanes = Default::default();
    let (id, namespace, name) = (TopicId(7), "shop".to_owned(), "mail".to_owned());
    let topic = Topic {
        id,
        namespace,
        name,
        settings: settings(),
        settings_version: 4,
        empty_at_last_sweep: false,
        deleted: false,
        namespace_paused: false,
        share: None,
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: None,
        former_retention_end_ms: 0,
        lane_marks: lanes,
    };
    golden.value("topic", topic, Topic::encode, |kept| Topic::decode(TopicId(7), &kept).unwrap());
    let marks = LaneMarks { floor: position(), retention_floor: Position { due: at(3), ..position() }, released: None };
    golden.value("lane", marks, LaneMarks::encode, |kept| LaneMarks::decode(&kept).unwrap());
    let held = LaneMarks { released: Some(Position { due: at(9), ..position() }), ..marks };
    golden.value("lane-held", held, LaneMarks::encode, |kept| LaneMarks::decode(&kept).unwrap());

    let progress = AttemptHistory {
        first_attempt_class_number: 2,
        first_due_ms: 5_000,
        fired_time: 5_001,
        fired_index: 98,
        failed_attempts: 3,
        error: "no answer".into(),
        executor: "e-1".into(),
        fencing_token: token(),
        failure_recorded_ms: 6_000,
        failure_log_index: 99,
        ..AttemptHistory::default()
    };
    let trigger = Trigger {
        shard_key: "customer-9".into(),
        payload: Bytes::from_static(b"\x00\xffhello"),
        labels: vec![Label { key: "kind".into(), value: "gift".into() }],
        retry: policy(),
        dead_letter_lateness_ms: 700,
        local_time: local(),
        requested_due_plus_one: 4_001,
        created_ms: 1_000,
        changed_at_plus_one: 2_001,
        attempt_history: Some(progress),
        ..Trigger::default()
    };
    let encode = |row: &(String, Trigger)| encode_trigger(&row.0, &row.1);
    golden.value("trigger", ("order-1".to_owned(), trigger), encode, |kept| decode_id_and_trigger(&kept).unwrap());
    golden.value(
        "history",
        "order-1".to_owned(),
        |id| encode_ended_details(id, &EndedTriggerDetails::default()),
        |kept| decode_trigger_id(&kept).unwrap().to_owned(),
    );

    let remembered = PastRequestAndReply {
        request_id: Bytes::from_static(&[7; 16]),
        kind: 3,
        receipt: Some(receipt(0)),
        ..PastRequestAndReply::default()
    };
    let extras = IdExtras {
        first_version: Some(FirstVersion { generation: 4_096, due: 4_000 }),
        first_local_time: local(),
        final_receipt: Some(receipt(3)),
        recent_requests: vec![remembered],
        requests_evicted_before_ms: 17,
        latest_replacement: None,
        is_id_reused: false,
        has_no_labels_or_failures: false,
    };
    let stages = [
        (Stage::Live, Class::Low),
        (Stage::Retry, Class::Retry),
        (Stage::Dead, Class::Dead),
        (Stage::Ended, Class::High),
    ];
    for (stage, class) in stages {
        let record = IdRecord {
            stage,
            lane: LaneId::new(TopicId(7), class),
            position: position(),
            fingerprint: 0x0123_4567_89ab_cdef,
            first_scheduled_at: at(1_000),
            visible_until: if stage == Stage::Ended { at(9_000) } else { Timestamp::MIN },
            extras: if stage == Stage::Live { IdExtras::default() } else { extras.clone() },
        };
        let name = format!("id-{stage:?}").to_lowercase();
        golden.value(&name, record, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());
    }

    let mut group = RunGroup { fired_time: 5_001, fired_index: 98, epoch: 3, term: 7, ..RunGroup::default() };
    group.push(Generation::new(5, 2), "a", "e-1", 40, 0);
    group.push(Generation::new(5, 4), "b", "e-1", 39, 40);
    group.push(Generation::new(5, 5), "c", "e-2", 500, 39);
    let run =
        Run { visible_until: at(9_000), decided_at: at(6_000), groups_by_firing_entry: vec![group.clone(), group] };
    golden.value("run", run, Run::encode, |kept| Run::decode(&kept).unwrap());

    golden.value(
        "fired",
        0x0a_bcde,
        |index| encode_fire_record(*index),
        |kept| decode_fire_record_index(&kept).unwrap(),
    );
    let release = (position(), FiringEntry { time: at(5_001), index: 98 });
    golden.value(
        "release",
        release,
        |row| encode_released_range(row.0, row.1),
        |kept| decode_released_range(&kept).unwrap(),
    );
    golden.value("counter", -5, |count| encode_counter(*count), |kept| decode_counter(&kept));
}

fn pauses(golden: &mut Golden) {
    use crate::command::{PauseDetails, SetNamespace, SkipToDeadLetters};
    use crate::record::Namespace;
    let pause = Some(PauseDetails { reason: "wrong product".into(), since: 5_000, api_key_id: "kim".into() });
    let row = Namespace { namespace: "shop".into(), version: 3, pause: pause.clone(), settings: None, pause_stamp: 0 };
    golden.value("namespace", row, Namespace::to_value, |kept: Bytes| Namespace::from_value(&kept).unwrap());
    let settings = TopicSettings { pause: pause.clone(), lateness_target_ms: 60_000, ..settings() };
    let (id, namespace, name, lanes) = (TopicId(7), "shop".into(), "mail".into(), Default::default());
    let topic = Topic {
        id,
        namespace,
        name,
        settings,
        settings_version: 4,
        empty_at_last_sweep: false,
        deleted: false,
        namespace_paused: true,
        share: None,
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: None,
        former_retention_end_ms: 0,
        lane_marks: lanes,
    };
    golden.value("topic-paused", topic, Topic::encode, |kept: Bytes| Topic::decode(id, &kept).unwrap());
    let kinds = [
        CommandKind::SetNamespace(SetNamespace {
            namespace: "*".into(),
            version: 3,
            pause,
            settings: None,
            pause_stamp: 0,
        }),
        CommandKind::Skip(SkipToDeadLetters { namespace: "shop".into(), id: "a".into(), generation: 4_097 }),
    ];
    let entry =
        Entry { time: 5_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 2 };
    golden.value("entry-pause-and-skip", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}

fn conditions(golden: &mut Golden) {
    use crate::command::{IfExists, Operation, Transact, TransactChange};
    let traceparent = format!("00-{:032x}-{:016x}-01", 1, 2);
    let request = Bytes::from_static(&[7; 16]);
    let replace = Schedule {
        id: "a".into(),
        if_exists: IfExists::Replace.into(),
        request_id: request.clone(),
        traceparent: traceparent.clone(),
        ..Schedule::default()
    };
    let changes = [
        TransactChange::Schedule(Schedule { id: "b".into(), if_exists: IfExists::Keep.into(), ..Schedule::default() }),
        TransactChange::Cancel(Cancel { id: "c".into(), ..Cancel::default() }),
        TransactChange::Reschedule(Reschedule { id: "d".into(), ..Reschedule::default() }),
        TransactChange::RunNow(RunNow { id: "e".into(), ..RunNow::default() }),
    ];
    let operations = changes.map(|change| Operation { change: Some(change) }).into();
    let kinds =
        [CommandKind::Schedule(replace), CommandKind::Transact(Transact { operations, request_id: request.clone() })];
    let entry =
        Entry { time: 5_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 2 };
    golden.value("entry-replace-and-transact", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());

    let traced = ("a".to_owned(), Trigger { traceparent, ..Trigger::default() });
    golden.value(
        "trigger-traced",
        traced,
        |row| encode_trigger(&row.0, &row.1),
        |kept| decode_id_and_trigger(&kept).unwrap(),
    );
    let remembered = PastRequestAndReply {
        request_id: request,
        kind: 19,
        receipt: Some(receipt(0)),
        fingerprint: 9,
        trigger_existed: true,
        applied_ms: 6_000,
    };
    let extras = IdExtras {
        recent_requests: vec![remembered.clone()],
        latest_replacement: Some(Box::new(remembered)),
        ..IdExtras::default()
    };
    let record = IdRecord {
        stage: Stage::Live,
        lane: LaneId::new(TopicId(7), Class::Low),
        position: position(),
        fingerprint: 8,
        first_scheduled_at: at(1_000),
        visible_until: Timestamp::MIN,
        extras,
    };
    golden.value("id-replaced", record, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());
}

fn quotas(golden: &mut Golden) {
    use crate::command::NamespaceSettings;
    use crate::record::Namespace;
    let settings = Some(NamespaceSettings {
        pending_max: 5_000_000,
        schedules_per_second: 2_000,
        encryption_key_hash: vec![7; 16],
    });
    let row = Namespace { namespace: "shop".into(), version: 4, pause: None, settings, pause_stamp: 0 };
    let commands = vec![Command { kind: Some(CommandKind::SetNamespace(row.clone())) }];
    golden.value("namespace-quotas", row, Namespace::to_value, |kept: Bytes| Namespace::from_value(&kept).unwrap());
    let entry = Entry { time: 5_000, commands, feature_level: 2 };
    golden.value("entry-quotas", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}

fn control(golden: &mut Golden) {
    use crate::command::{Abort, IfExists, RetryNow, SetTopic};
    let (namespace, id, request) = (String::from("shop"), String::from("a"), Bytes::from_static(&[7; 16]));
    let settings = Some(TopicSettings { max_run_ms: 60_000, ..settings() });
    let kinds = [
        CommandKind::Abort(Abort {
            namespace: namespace.clone(),
            id: id.clone(),
            expected_generation: 4_097,
            request_id: request.clone(),
            undelivered_generation: 4_098,
        }),
        CommandKind::RetryNow(RetryNow { namespace, id: id.clone(), expected_generation: 4_097, request_id: request }),
        CommandKind::Retry(Retry { snooze: true, retry_after_ms: 8, ..Retry::default() }),
        CommandKind::Schedule(Schedule { if_exists: IfExists::Restart.into(), ..Schedule::default() }),
        CommandKind::SetTopic(SetTopic { settings, ..SetTopic::default() }),
    ];
    let entry =
        Entry { time: 5_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 3 };
    golden.value("entry-control", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());

    let run = CompleteRun {
        ids: crate::command::run_codec::encode_ids(["a", "order-1"].into_iter()),
        ..CompleteRun::default()
    };
    let entry =
        Entry { time: 5_000, commands: vec![Command { kind: Some(CommandKind::CompleteRun(run)) }], feature_level: 3 };
    golden.value("entry-run-with-ids", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    let run = CompleteRun { business_commands: vec!["sent".into(), Bytes::new()], ..CompleteRun::default() };
    let entry =
        Entry { time: 5_000, commands: vec![Command { kind: Some(CommandKind::CompleteRun(run)) }], feature_level: 6 };
    golden.value("entry-run-with-commands", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());

    let progress = Some(AttemptHistory { snoozes: 3, expired_leases: 2, ..AttemptHistory::default() });
    let row = (id, Trigger { idempotency_generation: 4_096, attempt_history: progress, ..Trigger::default() });
    golden.value(
        "trigger-snoozed",
        row,
        |row| encode_trigger(&row.0, &row.1),
        |kept| decode_id_and_trigger(&kept).unwrap(),
    );
    let record = IdRecord {
        stage: Stage::Ended,
        lane: LaneId::new(TopicId(7), Class::Low),
        position: position(),
        fingerprint: 8,
        first_scheduled_at: at(1_000),
        visible_until: at(9_000),
        extras: IdExtras { final_receipt: Some(receipt(6)), is_id_reused: true, ..IdExtras::default() },
    };
    let extras = IdExtras { has_no_labels_or_failures: true, ..IdExtras::default() };
    let unlabelled = IdRecord { stage: Stage::Live, visible_until: Timestamp::MIN, extras, ..record };
    golden.value("id-restarted-and-aborted", record, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());
    golden.value("id-without-labels", unlabelled, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());
}

fn shares(golden: &mut Golden) {
    use crate::shares::{Grants, ShareAssignment, ShareReport, ShareState, Usage};
    let (assignment, slots, rate) = (
        AssignmentId { term: 5, sequence: 6 },
        ShareOfLimit { granted: 1, reserved: 2 },
        ShareOfLimit { granted: 3, reserved: 4 },
    );
    let executors = vec!["e-1".to_owned()];
    let share = Share {
        cluster_epoch: 7,
        revision: 8,
        assignment_id: assignment,
        concurrency: slots,
        rate,
        executors,
        has_unlisted_executors: true,
        old_longer_leases_until_ms: 9_000,
    };
    let commands = vec![Command { kind: Some(CommandKind::SetShare(SetShare { topic_id: 7, share: share.clone() })) }];
    let entry = Entry { time: 5_000, commands, feature_level: 3 };
    golden.value("entry-set-share", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    let (id, namespace, name) = (TopicId(7), String::from("shop"), String::from("mail"));
    let topic = Topic {
        id,
        namespace: namespace.clone(),
        name: name.clone(),
        settings: settings(),
        settings_version: 4,
        empty_at_last_sweep: false,
        deleted: false,
        namespace_paused: false,
        share: Some(Box::new(share)),
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: None,
        former_retention_end_ms: 0,
        lane_marks: Default::default(),
    };
    golden.value("topic-with-share", topic, Topic::encode, |kept: Bytes| Topic::decode(id, &kept).unwrap());

    let (slots, rate) = (
        Usage { total_limit: 12, partition_share: slots, wanted: 10 },
        Usage { total_limit: 13, partition_share: rate, wanted: 11 },
    );
    let state = ShareState {
        settings_version: 4,
        committed_assignment: assignment,
        concurrency_slots: slots,
        rate_units: rate,
        has_delivered_since_grant: true,
        has_executor: true,
    };
    let report =
        ShareReport { namespace: namespace.clone(), topic: name.clone(), partition: 2, term: 3, sequence: 9, state };
    golden.value("share-report", report, ShareReport::encode_to_vec, |kept: Bytes| ShareReport::decode(kept).unwrap());
    let grants = Some(Grants { concurrency_slots: 1, rate_units: 3 });
    let assignment =
        ShareAssignment { namespace, topic: name, partition: 2, settings_version: 4, id: assignment, grants };
    golden.value("share-order", assignment, ShareAssignment::encode_to_vec, |kept: Bytes| {
        ShareAssignment::decode(kept).unwrap()
    });
}

fn handover(golden: &mut Golden) {
    use crate::dispatcher::{HandedOverLease, Handover, HandoverEnd};
    let lease = HandedOverLease {
        namespace: "shop".into(),
        id: "mail-1".into(),
        generation: 3,
        token: FencingToken { epoch: 1, term: 2, counter: 4 },
        attempt: 5,
        executor: "e-1".into(),
        is_poll: true,
        process_or_poll_id: 8,
        is_offer: true,
        duration_sent_to_executor_ms: 30_000,
        elapsed_ms: 11_000,
        remaining_ms: 19_500,
        delivered_at_ms: Some(5_000),
    };
    let end = Some(HandoverEnd { term: 2, unknown_leases_remaining_ms: [(0, 0), (7, 1_500)].into() });
    let handover = Handover { leases: vec![lease.clone()], end };
    golden.value("handover", handover, Handover::encode_to_vec, |kept: Bytes| Handover::decode(kept).unwrap());
    golden.value("handed-over-lease", lease, HandedOverLease::encode_to_vec, |kept: Bytes| {
        HandedOverLease::decode(kept).unwrap()
    });
}

fn stamps(golden: &mut Golden) {
    use crate::command::{PauseDetails, SetPause};
    use crate::record::Namespace;
    let pause = Some(PauseDetails { reason: "wrong product".into(), since: 5_000, api_key_id: "kim".into() });
    let row = Namespace { namespace: "shop".into(), version: 4, pause_stamp: 10_002, ..Namespace::default() };
    let settings = Some(TopicSettings { pause_stamp: 10_004, ..settings() });
    let kinds = [
        CommandKind::SetPause(SetPause { namespace: "shop".into(), topic: "mail".into(), stamp: 10_001, pause }),
        CommandKind::SetNamespace(row.clone()),
        CommandKind::SetTopic(SetTopic { settings, ..SetTopic::default() }),
    ];
    let entry =
        Entry { time: 5_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 4 };
    golden.value("entry-pause-stamps", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    golden.value("namespace-stamped", row, Namespace::to_value, |kept: Bytes| Namespace::from_value(&kept).unwrap());
}

fn retries(golden: &mut Golden) {
    let retry = Retry { retry_after_ms: 8, retry_after_is_minimum: true, no_effect: true, ..Retry::default() };
    let entry =
        Entry { time: 5_000, commands: vec![Command { kind: Some(CommandKind::Retry(retry)) }], feature_level: 4 };
    golden.value("entry-retry-at-least", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    let retry = Retry { snooze: true, retry_immediately: true, ..Retry::default() };
    let entry =
        Entry { time: 5_000, commands: vec![Command { kind: Some(CommandKind::Retry(retry)) }], feature_level: 4 };
    golden.value("entry-retry-at-once", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    let progress = Some(AttemptHistory { no_effect: true, ..AttemptHistory::default() });
    let row = (String::from("a"), Trigger { attempt_history: progress, ..Trigger::default() });
    let decode = |kept: Bytes| decode_id_and_trigger(&kept).unwrap();
    golden.value("trigger-without-effect", row, |row| encode_trigger(&row.0, &row.1), decode);
    for (name, class) in [("key-high-retries", Class::HighRetry), ("key-low-retries", Class::LowRetry)] {
        let lane = LaneId::new(TopicId(7), class);
        golden.value(name, lane, |lane| keys::lane_marks(*lane).to_vec(), |kept: Bytes| keys::lane_of(&kept).unwrap());
    }
}

fn deletions(golden: &mut Golden) {
    let (id, namespace, name) = (TopicId(7), "shop".to_owned(), "mail".to_owned());
    let delete = DeleteTopic { namespace: namespace.clone(), topic: name.clone(), version: 5, pause_stamp: 10_002 };
    let entry = Entry {
        time: 5_000,
        commands: vec![Command { kind: Some(CommandKind::DeleteTopic(delete)) }],
        feature_level: 4,
    };
    golden.value("entry-delete-topic", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
    let topic = Topic {
        id,
        namespace,
        name,
        settings: default_topic_settings_at(crate::upgrade::LEVEL_0_7),
        settings_version: 5,
        empty_at_last_sweep: false,
        deleted: true,
        namespace_paused: false,
        share: None,
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: None,
        former_retention_end_ms: 0,
        lane_marks: Default::default(),
    };
    let mut lowered = Topic { deleted: false, ..topic.clone() };
    lowered.former_lease_durations.record_if_shortened(60_000, 30_000, Timestamp::from_millis(5_000));
    golden.value("topic-with-former-lease", lowered, Topic::encode, |kept| Topic::decode(id, &kept).unwrap());
    golden.value("topic-deleted", topic, Topic::encode, |kept| Topic::decode(id, &kept).unwrap());
    golden.assert_matches_and_read("key-deleted-version", &keys::highest_deleted_topic_version());
    let decode = |kept: Bytes| decode_highest_deleted_topic_version(&kept).unwrap();
    golden.value("deleted-version", 5, |version| encode_highest_deleted_topic_version(*version), decode);
    golden.assert_matches_and_read("key-erased", &keys::erasure(5));
    let decode = |kept: Bytes| crate::record::decode_erasure_time(&kept).unwrap();
    golden.value("erased", Timestamp::from_millis(7), |time| crate::record::encode_erasure_time(*time), decode);
}

/// Fails if any field of a record, key or command changes its position, number or width.
#[test]
fn golden_bytes_survive_a_round_trip() {
    let mut golden = Golden::of(dir());
    keys_of_every_table(&mut golden);
    values_of_every_table(&mut golden);
    commands::of_every_kind(&mut golden);
    pauses(&mut golden);
    conditions(&mut golden);
    quotas(&mut golden);
    control(&mut golden);
    shares(&mut golden);
    handover(&mut golden);
    stamps(&mut golden);
    retries(&mut golden);
    deletions(&mut golden);
    linked::entries(&mut golden);
    linked::new_tables(&mut golden);
    linked::child_index(&mut golden);
    linked::old_tables(&mut golden);
    campaigns::rows(&mut golden);
    replacements::entries(&mut golden);
    deadlines::rows_and_entries(&mut golden);
    successors::rows_and_entries(&mut golden);
    kept_rows::rows(&mut golden);
    kept_rows::attempt_times(&mut golden);
    golden.assert_all_files_used();
}
