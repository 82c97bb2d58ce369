//! The record of entries that erased personal data.
//!
//! A store keeps the old versions of a row in its files until it compacts them. This record lets each replica find out
//! whether its files may hold erased data, since when, and in which keys.

use std::ops::Range;

use crate::keys;
use crate::lane::Class;
use crate::read;
use crate::record::{decode_erasure_time, is_built_in_topic};
use crate::store::{Read, StoreError, first_row};
use crate::time::Timestamp;

use super::counts::unfinished_in_lane;

/// The number of triggers from which a lane is left out of [`key_ranges_to_scrub`], unless its topic is *built in*: one
/// that the server itself needs.
const LARGE_LANE_TRIGGERS: u64 = 10_000;

/// A key after all others.
const LAST_KEY: [u8; 64] = [u8::MAX; 64];

/// Returns whether the partition has rows of a business. Without them, nothing was ever erased in it.
pub fn has_business_rows(store: &dyn Read) -> Result<bool, StoreError> {
    // A key's first byte is its tag. All tags from `FIRST_DOMAIN_TABLE_TAG` on belong to the businesses.
    read::has_key_between(store, &[keys::FIRST_DOMAIN_TABLE_TAG], &LAST_KEY)
}

/// Returns the time of the first erasure after the entry `index`.
pub fn first_time_after_index(store: &dyn Read, index: u64) -> Result<Option<Timestamp>, StoreError> {
    first_row(store, &keys::erasure(index.saturating_add(1)), &[keys::ERASURE + 1], |_, value| {
        decode_erasure_time(value)
    })
}

/// Returns the keys whose old versions may hold erased data, in order: the rows of all businesses, and of the triggers
/// that they schedule.
///
/// Compacting a large lane is expensive, so its waiting triggers are left out if its topic is not built in. Small lanes
/// are always included: they cost little, and their topic may have taken over the number of a built-in one.
pub fn key_ranges_to_scrub(store: &dyn Read) -> Result<Vec<Range<Vec<u8>>>, StoreError> {
    let mut ranges = Vec::new();
    let mut from = vec![keys::TRIGGER];
    for topic in read::topics(store)?.iter().filter(|topic| !is_built_in_topic(&topic.name)) {
        for class in Class::ALL {
            let lane = topic.lane(class);
            if unfinished_in_lane(store, lane)? >= LARGE_LANE_TRIGGERS {
                ranges.push(from..keys::trigger(lane, topic.lane_marks[class as usize].floor).to_vec());
                from = keys::first_key_after_lane(keys::TRIGGER, lane);
            }
        }
    }
    ranges.extend([from..vec![keys::TRIGGER + 1], vec![keys::FIRST_DOMAIN_TABLE_TAG]..LAST_KEY.to_vec()]);
    Ok(ranges)
}
