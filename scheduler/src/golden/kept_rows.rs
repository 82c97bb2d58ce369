//! The rows and keys of the history of triggers.

use super::*;
use crate::record::history::{FailedAttempt, HistoryGap, kept_row_in_ended_details, reduce_row, row_has_labels};

pub(super) fn rows(golden: &mut Golden) {
    let labels =
        vec![Label { key: "a".into(), value: String::new() }, Label { key: "고객".into(), value: "42".into() }];
    let failures = vec![FailedAttempt {
        number: 3,
        attempt: 1,
        time_ms: 5_000,
        executor: "e-1".into(),
        error: "no".into(),
        is_dead_lettered: true,
        ..FailedAttempt::default()
    }];
    let trigger = Trigger { labels: labels.clone(), failures, ..Trigger::default() };
    let row = encode_trigger("c", &Trigger { payload: "secret".into(), created_ms: 7, ..trigger.clone() });
    let row = golden.assert_matches_and_read("trigger-with-failures", &row);
    let kept_row = Bytes::from(reduce_row(&row, HistoryLevel::Labels).unwrap().unwrap().into_owned());
    assert_eq!(decode_id_and_trigger(&kept_row).unwrap().1, Trigger { is_reduced: true, ..trigger });

    let details = EndedTriggerDetails { kept_row: kept_row.clone(), ..EndedTriggerDetails::default() };
    let stored = golden.assert_matches_and_read("history-with-kept-row", &encode_ended_details("c", &details));
    assert!(row_has_labels(kept_row_in_ended_details(&stored), &labels));
    assert_eq!(decode_ended_details(&stored.into()), Ok(details));

    let upper = Position::from_due_ms_and_generation(5_000, 4_097);
    let earlier_with_higher_generation = Position::from_due_ms_and_generation(4_000, 9_000);
    let rows = [(earlier_with_higher_generation, &row[..]), (upper.previous_possible(), &row), (upper, &kept_row)];
    let stored =
        golden.assert_matches_and_read("history-block-of-differences", &encode_history_block(at(9_000), &rows));
    let block = HistoryBlock::decode(&stored).unwrap();
    assert_eq!(block.visible_until, at(9_000));
    assert_eq!(Vec::from_iter(block.kept_rows()), rows);
    let key = golden
        .assert_matches_and_read("key-history-block", &keys::history_block(LaneId::new(TopicId(7), Class::Low), upper));
    let expiry =
        golden.assert_matches_and_read("key-history-block-expiry", &keys::history_block_expiry(at(9_000), &key));
    assert_eq!(keys::history_block_expiry_fields(&expiry), Some((at(9_000), &key[..])));

    let topic = Topic {
        id: TopicId(7),
        namespace: "shop".into(),
        name: "mail".into(),
        settings: TopicSettings { history: HistoryLevel::Full.into(), ..settings() },
        settings_version: 1,
        empty_at_last_sweep: false,
        deleted: false,
        namespace_paused: false,
        share: None,
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: Some(HistoryGap { ended_before_ms: 5_000, visible_until_ms: 9_000 }),
        former_retention_end_ms: 0,
        lane_marks: Default::default(),
    };
    let of_business = Topic { business_label_keys: vec!["gift".into()], ..topic.clone() };
    let with_former_retention = Topic { former_retention_end_ms: 9_000, ..topic.clone() };
    let mut with_deadline = topic.clone();
    with_deadline.settings.deadline_ms = 180_000;
    let declared = Some(RetryPolicy { max_attempts: 1, ..RetryPolicy::default() });
    with_deadline.settings.retry_origin = Some(Box::new(RetryOrigin { source: "file".into(), declared }));
    for (name, topic) in [
        ("topic-with-deadline-and-retry-origin", with_deadline),
        ("topic-with-history", topic),
        ("topic-with-business-labels", of_business),
        ("topic-with-former-retention", with_former_retention),
    ] {
        golden.value(name, topic, Topic::encode, |kept| Topic::decode(TopicId(7), &kept).unwrap());
    }
}

pub(super) fn attempt_times(golden: &mut Golden) {
    let failure = FailedAttempt { delivered_ms: Some(5_100), requeued_ms: Some(7_000), ..FailedAttempt::default() };
    let attempts = AttemptHistory { delivered_ms: Some(7_100), ..AttemptHistory::default() };
    let trigger = Trigger { failures: vec![failure], attempt_history: Some(attempts), ..Trigger::default() };
    golden.value(
        "trigger-with-attempt-times",
        ("c".to_owned(), trigger),
        |row| encode_trigger(&row.0, &row.1),
        |kept| decode_id_and_trigger(&kept).unwrap(),
    );

    let final_receipt = Some(StoredReceipt { delivered_ms: Some(5_100), ..receipt(2) });
    let record = IdRecord {
        stage: Stage::Ended,
        lane: LaneId::new(TopicId(7), Class::Low),
        position: position(),
        fingerprint: 8,
        first_scheduled_at: at(1_000),
        visible_until: at(9_000),
        extras: IdExtras { final_receipt, ..IdExtras::default() },
    };
    golden.value("id-with-delivery-time", record, IdRecord::encode, |kept| IdRecord::decode(&kept).unwrap());

    let mut group = RunGroup::default();
    for (place, delivered_at) in [None, Some(at(5_100)), None].into_iter().enumerate() {
        group.push(Generation::new(5, place), "a", "e-1", 0, 0);
        group.record_last_delivery(at(5_000), delivered_at);
    }
    let command = CompleteRun { delivery_times: group.delivery_times.clone(), ..CompleteRun::default() };
    let run = Run { visible_until: at(9_000), decided_at: at(6_000), groups_by_firing_entry: vec![group] };
    golden.value("run-with-delivery-times", run, Run::encode, |kept| Run::decode(&kept).unwrap());

    let delivery = Some(DeliveryRef { delivered_ms: Some(5_100), ..DeliveryRef::default() });
    let kinds =
        [CommandKind::CompleteRun(command), CommandKind::Complete(Complete { delivery, ..Complete::default() })];
    let entry =
        Entry { time: 6_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 7 };
    golden.value("entry-with-delivery-times", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}
