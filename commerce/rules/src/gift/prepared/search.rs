//! Searches for gifts to prepare, for prepared gifts, and for those to settle. To *settle* a prepared gift is to merge
//! its second row into its main row.

use business::stored;
use scheduler::lane::{LaneId, Position};
use scheduler::read;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use super::{PreparedGift, UnsettledGift};
use crate::base::{keys, triggers};
use crate::gift::{EDIT_CUTOFF_BEFORE_SEND, Gift, State};

const MINUTE: Delay = Delay::from_secs(60);

impl Gift {
    /// Returns whether the gift is paid and waits for its send time, needs no review, and cannot have been sent by the
    /// lost cluster (`restored_while_due_at` is 0 unless a restore found it due and unsent).
    pub(super) fn can_be_prepared(&self, now: Timestamp) -> bool {
        self.state() == State::Reserved
            && now.as_millis() < self.send_at
            && self.restored_while_due_at == 0
            && !self.needs_review
    }
}

/// Returns the coming minutes in which at least `triggers_min` triggers of a lane are due, and whose gifts can no
/// longer be edited.
pub fn upcoming_burst_minutes(
    rows: &dyn Read,
    lane: LaneId,
    now: Timestamp,
    triggers_min: u64,
) -> Result<Vec<Timestamp>, StoreError> {
    let mut busy = Vec::new();
    let mut minute = scheduler::keys::start_of_minute(now).after(MINUTE);
    while minute.after(MINUTE) <= now.after(EDIT_CUTOFF_BEFORE_SEND) {
        if read::count_due_in_minute(rows, minute, lane)? >= triggers_min {
            busy.push(minute);
        }
        minute = minute.after(MINUTE);
    }
    Ok(busy)
}

/// Reads at most `max` send triggers of a lane, from `from` to the end of that minute. Returns their gifts that can be
/// prepared, and the position of the last trigger.
pub fn gifts_to_prepare(
    rows: &dyn Read,
    namespace: &str,
    (lane, from): (LaneId, Position),
    now: Timestamp,
    max: usize,
) -> Result<(Vec<Gift>, Option<Position>), StoreError> {
    let end = scheduler::keys::start_of_minute(from.due).after(MINUTE);
    let send_triggers = read::ids_due_before(rows, lane, from, end, max)?;
    let mut gifts = Vec::with_capacity(send_triggers.len());
    for parsed_id in send_triggers.iter().filter_map(|(_, id)| triggers::parse_id(id)) {
        if !PreparedGift::exists(rows, namespace, &parsed_id.subject)? {
            let gift = stored::read::<Gift>(rows, "gift", &keys::gift(namespace, &parsed_id.subject))?;
            gifts.extend(gift.filter(|gift| gift.can_be_prepared(now)));
        }
    }
    Ok((gifts, send_triggers.last().map(|(position, _)| *position)))
}

/// Returns at most `max` gifts that wait to be settled, in the order in which they were sent. Each comes with its
/// version, the generation of the command that reported it as sent, which is at least `from_version`.
pub fn list_unsettled(rows: &dyn Read, from_version: u64, max: usize) -> Result<Vec<(u64, UnsettledGift)>, StoreError> {
    let mut gifts = Vec::new();
    rows.scan(&keys::unsettled_gift(from_version), &[keys::UNSETTLED_GIFT + 1], &mut |key, value| {
        let version = key.last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        gifts.push(stored::decode("unsettled gift", value).map(|gift| (version, gift)));
        stored::continue_if(gifts.len() < max)
    })?;
    gifts.into_iter().collect()
}

/// Returns the first `max` prepared gifts of all namespaces, as (namespace, id, row).
pub fn list_prepared(rows: &dyn Read, max: usize) -> Result<Vec<(String, String, PreparedGift)>, StoreError> {
    let mut gifts = Vec::new();
    rows.scan(&[keys::PREPARED_GIFT], &[keys::PREPARED_GIFT + 1], &mut |key, value| {
        let row = stored::decode("prepared gift", value);
        gifts.push(row.map(|row| (keys::namespace_of(key), keys::two_texts_after_namespace(key).0, row)));
        stored::continue_if(gifts.len() < max)
    })?;
    gifts.into_iter().collect()
}
