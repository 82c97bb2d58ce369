//! The rows and commands with which a successor replaces a failing trigger.

use super::*;

pub(super) fn rows_and_entries(golden: &mut Golden) {
    let streak = FailureStreak { count: 9, first_fired_ms: 1, latest_failure_ms: 2, latest_error: "no".into() };
    golden.value(
        "trigger-with-inherited-failures",
        ("c".to_owned(), Trigger { inherited_failures: Some(Box::new(streak)), ..Trigger::default() }),
        |row| encode_trigger(&row.0, &row.1),
        |kept| decode_id_and_trigger(&kept).unwrap(),
    );

    let postpone = PostponeRetry { namespace: "n".into(), id: "c".into(), generation: 3, due_ms: 4 };
    let commands = vec![Command { kind: Some(CommandKind::PostponeRetry(postpone)) }];
    let entry = Entry { time: 5, commands, feature_level: 8 };
    golden.value("entry-postpone-retry", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}
