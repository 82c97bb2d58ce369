//! The command of a replacement that requires a generation.

use super::*;

pub(super) fn entries(golden: &mut Golden) {
    let schedule = Schedule { expected_generation: 4_096, ..Schedule::default() };
    let commands = vec![Command { kind: Some(CommandKind::Schedule(schedule)) }];
    let entry = Entry { time: 6_000, commands, feature_level: 8 };
    golden.value("entry-expected-generation", entry, Entry::encode_to_vec, |kept: Bytes| Entry::decode(kept).unwrap());
}
