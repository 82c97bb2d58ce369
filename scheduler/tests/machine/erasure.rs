//! The record of erasures, and the keys that may hold erased data.

use scheduler::command::{CommandKind, Schedule};
use scheduler::keys;
use scheduler::read::erasure;
use scheduler::store::Write;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_4};

use crate::machine::harness::*;

#[test]
fn reaching_level_four_counts_as_an_erasure_if_there_are_business_rows() {
    for (has_rows, expected) in [(true, Some(Timestamp::from_millis(2_000))), (false, None)] {
        let mut replica = Partition::default();
        if has_rows {
            replica.store.write(vec![Write::Put { key: vec![keys::FIRST_DOMAIN_TABLE_TAG + 2], value: Vec::new() }]);
        }
        for (index, level) in [(1, LEVEL_0_3), (2, LEVEL_0_4), (3, FEATURE_LEVEL)] {
            replica.apply_bytes(index, entry_at_level(level, index * 1_000, Vec::new())).unwrap();
        }
        let first_after = |index| erasure::first_time_after_index(&replica.store, index).unwrap();
        assert_eq!([0, 1, 2].map(first_after), [expected, expected, None]);
    }
}

#[test]
fn only_the_large_lanes_of_callers_are_left_out() {
    let mut replica = Partition::default();
    for (topic, thousands) in [("small", 1), ("large", 10), ("gift.send", 10)] {
        for thousand in 0..thousands {
            let one = |number| {
                let id = format!("{topic}-{thousand}-{number}");
                CommandKind::Schedule(Schedule { topic: topic.into(), ..schedule(&id, 9_000) })
            };
            replica.at(1_000, (0..1_000).map(one).collect());
        }
    }
    let ranges = erasure::key_ranges_to_scrub(&replica.store).unwrap();
    let is_covered = |key: &Vec<u8>| ranges.iter().any(|range| range.contains(key));
    let triggers = replica.store.rows().keys().filter(|key| key[0] == keys::TRIGGER);
    assert_eq!(triggers.filter(|key| is_covered(key)).count(), 11_000);
    assert_eq!(
        [keys::ID, keys::FIRST_DOMAIN_TABLE_TAG, 0xfe].map(|tag| is_covered(&vec![tag, 1])),
        [false, true, true]
    );
}
