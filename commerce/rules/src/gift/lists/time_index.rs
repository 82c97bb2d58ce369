//! The index of gifts by the day of their send time, in Korean time. Summaries and searches use it.
//!
//! Until the [backfill](super::backfill) has added a partition's older gifts to the index, queries read all gifts.
//! Either way they return gifts in the order of their ids, so a page token stays valid.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::{Gift, get, is_index_backfill_complete, list};
use crate::ledger::KoreanDay;

/// The most days with gifts that a query merges. Each costs a seek, so a longer period reads all gifts instead.
const MERGED_DAYS_MAX: usize = 100;

fn day_of(ms: u64) -> u32 {
    KoreanDay::containing(Timestamp::from_millis(ms)).0
}

pub(crate) fn key(namespace: &str, gift: &Gift) -> Vec<u8> {
    keys::gift_day_index(namespace, day_of(gift.send_at), &gift.id)
}

/// Indexes a gift under its current send time.
pub(crate) fn add(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    if cx.has(ApplyRule::GiftIndexes) { cx.put(&key(cx.namespace(), gift), &gift.send_at) } else { Ok(()) }
}

/// Removes a gift from the index.
pub(crate) fn remove(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    if cx.has(ApplyRule::GiftIndexes) { cx.delete(&key(cx.namespace(), gift)) } else { Ok(()) }
}

/// Changes the send time of a gift, and its place in the index.
pub(crate) fn set_send_time_and_reindex(cx: &mut Context, gift: &mut Gift, send_at: u64) -> Result<(), DomainError> {
    remove(cx, gift)?;
    gift.send_at = send_at;
    add(cx, gift)
}

/// Examines at most `max` gifts whose ids follow `after`, in order. Returns the id of each, with the gift if its send
/// time is in `period` (in milliseconds). Fewer than `max` results mean that no further gift is in the period.
pub fn list_in_period(
    rows: &dyn Read,
    namespace: &str,
    period: &Range<u64>,
    after: &str,
    max: usize,
) -> Result<Vec<(String, Option<Gift>)>, StoreError> {
    let can_use_index = *period != (0..u64::MAX) && is_index_backfill_complete(rows)?;
    let days = if can_use_index { days_with_gifts(rows, namespace, period)? } else { None };
    let Some(days) = days else {
        let examine = |gift: Gift| (gift.id.clone(), period.contains(&gift.send_at).then_some(gift));
        return Ok(list(rows, namespace, after, max)?.into_iter().map(examine).collect());
    };
    let mut lowest_ids = BTreeMap::new();
    for day in days {
        merge_day(rows, namespace, day, after, max, &mut lowest_ids)?;
    }
    let examine = |(id, send_at): (String, u64)| {
        let gift = if period.contains(&send_at) { get(rows, namespace, &id)? } else { None };
        Ok((id, gift))
    };
    lowest_ids.into_iter().map(examine).collect()
}

/// Returns the days of a period that have gifts, or `None` if there are too many to merge.
fn days_with_gifts(rows: &dyn Read, namespace: &str, period: &Range<u64>) -> Result<Option<Vec<u32>>, StoreError> {
    let mut days = Vec::new();
    if period.is_empty() {
        return Ok(Some(days));
    }
    // With an empty gift id, a key sorts before all keys of its day.
    let end = keys::gift_day_index(namespace, day_of(period.end - 1).saturating_add(1), "");
    let mut from = keys::gift_day_index(namespace, day_of(period.start), "");
    while days.len() <= MERGED_DAYS_MAX {
        let mut next_day = None;
        if from < end {
            rows.scan(&from, &end, &mut |key, _| {
                next_day = Some(parse_key(key).map(|(day, _)| day));
                ControlFlow::Break(())
            })?;
        }
        let Some(day) = next_day.transpose()? else { return Ok(Some(days)) };
        days.push(day);
        from = keys::gift_day_index(namespace, day + 1, "");
    }
    Ok(None)
}

/// Adds the ids and send times of one day to `lowest_ids`, which keeps the `max` lowest ids after `after`.
fn merge_day(
    rows: &dyn Read,
    namespace: &str,
    day: u32,
    after: &str,
    max: usize,
    lowest_ids: &mut BTreeMap<String, u64>,
) -> Result<(), StoreError> {
    // The appended zero byte starts the scan just after that gift's key.
    let from = [keys::gift_day_index(namespace, day, after), vec![0]].concat();
    // Returns whether a later id of this day can still be among the lowest.
    let mut add_row = |key: &[u8], value: &[u8]| -> Result<bool, StoreError> {
        let (_, id) = parse_key(key)?;
        if lowest_ids.len() >= max && lowest_ids.last_key_value().is_none_or(|(last, _)| last.as_str() < id) {
            return Ok(false);
        }
        lowest_ids.insert(id.to_owned(), stored::decode("gift index", value)?);
        if lowest_ids.len() > max {
            lowest_ids.pop_last();
        }
        Ok(true)
    };
    let mut should_continue = Ok(true);
    rows.scan(&from, &keys::gift_day_index(namespace, day + 1, ""), &mut |key, value| {
        should_continue = add_row(key, value);
        stored::continue_if(matches!(should_continue, Ok(true)))
    })?;
    should_continue.map(drop)
}

fn parse_key(key: &[u8]) -> Result<(u32, &str), StoreError> {
    keys::parse_gift_index_key(key).ok_or_else(|| StoreError("a key of the gift index cannot be read".to_owned()))
}
