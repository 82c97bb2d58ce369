//! The rows and commands of deadlines, and of errors that are stored once.

use super::*;
use crate::record::history::FailedAttempt;

pub(super) fn rows_and_entries(golden: &mut Golden) {
    golden.assert_matches_and_read("key-expired", &keys::expired_counter(lane()));

    let first = FailedAttempt { number: 1, error: "no".into(), ..FailedAttempt::default() };
    let repeated = FailedAttempt { number: 2, same_error_as: 1, ..FailedAttempt::default() };
    let with_repeated_error = Trigger { failures: vec![first, repeated], ..Trigger::default() };
    let with_rules = Trigger { is_dead_letter_when_late: true, ignores_default_deadline: true, ..Trigger::default() };
    for (name, trigger) in
        [("trigger-with-repeated-error", with_repeated_error), ("trigger-with-deadline-rules", with_rules)]
    {
        golden.value(
            name,
            ("c".to_owned(), trigger),
            |row| encode_trigger(&row.0, &row.1),
            |kept| decode_id_and_trigger(&kept).unwrap(),
        );
    }

    let schedule = Schedule { is_dead_letter_when_late: true, ignores_default_deadline: true, ..Schedule::default() };
    let kinds = [
        CommandKind::Schedule(schedule),
        CommandKind::SkipLate(SkipLate { was_never_delivered: true, ..SkipLate::default() }),
        CommandKind::Requeue(Requeue { keeps_deadline: true, ..Requeue::default() }),
    ];
    let entry =
        Entry { time: 6_000, commands: kinds.map(|kind| Command { kind: Some(kind) }).into(), feature_level: 8 };
    golden.value("entry-with-deadlines", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}
