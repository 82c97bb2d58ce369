//! The entries of the basic commands.

use super::*;

pub(super) fn of_every_kind(golden: &mut Golden) {
    let (namespace, id, request) = ("shop".to_owned(), "order-1".to_owned(), Bytes::from_static(&[7; 16]));
    let report = Some(DeliveryRef {
        namespace: namespace.clone(),
        id: id.clone(),
        generation: 4_097,
        fencing_token: token(),
        attempt: 2,
        executor: "e-1".into(),
        delivered_ms: None,
    });
    let expected_generation = 4_097;
    let schedule = Schedule {
        namespace: namespace.clone(),
        id: id.clone(),
        topic: "mail".into(),
        when: Some(When::At(5_000)),
        shard_key: "customer-9".into(),
        payload: Bytes::from_static(b"\x00\xffhello"),
        labels: vec![Label { key: "kind".into(), value: "gift".into() }],
        priority: 2,
        retry: policy(),
        dead_letter_lateness_ms: 700,
        fingerprint: 0x0123_4567_89ab_cdef,
        local_time: local(),
        ..Schedule::default()
    };
    let kinds = [
        ("schedule", CommandKind::Schedule(schedule)),
        (
            "cancel",
            CommandKind::Cancel(Cancel {
                namespace: namespace.clone(),
                id: id.clone(),
                expected_generation,
                request_id: request.clone(),
            }),
        ),
        (
            "reschedule",
            CommandKind::Reschedule(Reschedule {
                namespace: namespace.clone(),
                id: id.clone(),
                expected_generation,
                request_id: request.clone(),
                when: Some(When::After(9)),
                local_time: local(),
                is_bulk_shift: false,
            }),
        ),
        (
            "run-now",
            CommandKind::RunNow(RunNow {
                namespace: namespace.clone(),
                id: id.clone(),
                expected_generation,
                request_id: request.clone(),
            }),
        ),
        (
            "complete",
            CommandKind::Complete(Complete {
                delivery: report.clone(),
                business_command: Bytes::from_static(b"sold"),
                output: Default::default(),
            }),
        ),
        (
            "retry",
            CommandKind::Retry(Retry {
                delivery: report.clone(),
                error: "no".into(),
                retry_after_ms: 8,
                lease_expired: true,
                ..Retry::default()
            }),
        ),
        ("fail", CommandKind::Fail(Fail { delivery: report, error: "never".into() })),
        (
            "complete-run",
            CommandKind::CompleteRun(CompleteRun {
                lane: 58,
                due_deltas: vec![5_000, 0, 3],
                generation_deltas: vec![4_096, 1, -2],
                executors: vec!["e-1".into(), "e-2".into()],
                executor_counts: vec![2, 1],
                first_fencing_token: token(),
                token_counter_deltas: vec![1, -9],
                ids: Bytes::new(),
                business_commands: Vec::new(),
                delivery_times: Vec::new(),
            }),
        ),
        ("release", CommandKind::Release(Release { lane: 58, due: 5_000, generation: 4_097 })),
        (
            "skip-late",
            CommandKind::SkipLate(SkipLate {
                namespace: namespace.clone(),
                id: id.clone(),
                generation: 4_097,
                ..SkipLate::default()
            }),
        ),
        (
            "set-topic",
            CommandKind::SetTopic(SetTopic {
                namespace: namespace.clone(),
                topic: "mail".into(),
                version: 4,
                settings: Some(settings()),
            }),
        ),
        (
            "requeue",
            CommandKind::Requeue(Requeue {
                namespace: namespace.clone(),
                id: id.clone(),
                expected_generation,
                request_id: request.clone(),
                ..Requeue::default()
            }),
        ),
        (
            "drop",
            CommandKind::Drop(Drop { namespace: namespace.clone(), id, expected_generation, request_id: request }),
        ),
        ("raise-floor", CommandKind::RaiseFloor(RaiseFloor { lane: 58, due: 5_000, generation: 4_097 })),
        (
            "clear",
            CommandKind::ClearCompleted(ClearCompleted {
                lane: 58,
                from_due: 4_000,
                from_generation: 4_096,
                due: 5_000,
                generation: 4_097,
                consecutive_rows_min: 64,
            }),
        ),
        ("business", CommandKind::Business(Business { namespace, body: Bytes::from_static(b"buy") })),
    ];
    let decode = |kept: Bytes| Entry::decode(kept).unwrap();
    for (name, kind) in kinds {
        let entry = Entry { time: 5_000, commands: vec![Command { kind: Some(kind) }], feature_level: 1 };
        golden.value(&format!("entry-{name}"), entry, Entry::encode_to_vec, decode);
    }
    let bare = Entry { time: 5_000, commands: Vec::new(), feature_level: 1 };
    golden.value("entry-bare", bare, Entry::encode_to_vec, decode);
}
