//! Counts the leases that earlier leaders may have granted and that this one does not know. They occupy slots of a
//! concurrency limit.
//!
//! A new leader assumes that every slot of its share is occupied. The count falls as executors reconnect: the *hello*
//! that opens an executor's session lists its leases. The stored share lists the executors that may hold leases, so the
//! count is zero when all of them have sent a hello, or at the time that the earlier leader has handed over, and at the
//! latest after one lease duration.

use std::collections::BTreeSet;

use crate::command::Share;
use crate::dispatcher::lanes::LaneState;
use crate::dispatcher::types::RowSource;
use crate::lane::Generation;
use crate::record::LeaseDurationHistory;
use crate::store::StoreError;
use crate::time::{Delay, Timestamp, Uptime};

/// The limits of one read of a lane's rows.
pub(super) const SCAN_ROWS: usize = 256;
pub(super) const SCAN_BYTES: usize = 1 << 20;

/// The unknown leases of one topic.
#[derive(Debug, Default)]
pub struct UnknownLeases {
    /// An upper bound on their number.
    count: u32,
    /// When the last of them expires.
    expires_at: Uptime,
    /// Replaces `expires_at`, which counts from the start of this term.
    expiry_from_handover: Option<Uptime>,
    /// The executors that the share lists, and that have sent no hello in this term.
    absent_executors: BTreeSet<String>,
    /// Whether executors that the share does not list, such as polling workers, may hold leases too.
    has_unlisted_executors: bool,
    adopted_leases: BTreeSet<Generation>,
    has_scanned_lanes: bool,
    /// Whether this leader has delivered a job while leases were unknown.
    may_have_redelivered: bool,
}

impl UnknownLeases {
    pub fn new(share: &Share, leases_expire_at: Uptime) -> Self {
        let absent_executors = share.executors.iter().cloned().collect();
        let has_unlisted = share.has_unlisted_executors;
        let mut unknown_leases = UnknownLeases {
            // After a decrease of the share, `reserved` still includes the slots that may be in use.
            count: share.concurrency.reserved,
            expires_at: leases_expire_at,
            absent_executors,
            has_unlisted_executors: has_unlisted,
            ..UnknownLeases::default()
        };
        unknown_leases.clear_if_all_known();
        unknown_leases
    }

    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn expires_at(&self) -> Option<Uptime> {
        (self.count > 0).then_some(self.expiry_from_handover.unwrap_or(self.expires_at))
    }

    /// Returns a time at which none of them is left, unless the scan of the lanes may still postpone that.
    pub fn final_expiry(&self) -> Option<Uptime> {
        let is_final = self.count == 0 || self.has_scanned_lanes || self.expiry_from_handover.is_some();
        is_final.then(|| self.expires_at().unwrap_or_default())
    }

    /// Returns the executors that may hold unknown leases, and whether unlisted ones may too.
    pub fn possible_holders(&self) -> (impl Iterator<Item = &str>, bool) {
        (self.absent_executors.iter().map(String::as_str), self.has_unlisted_executors)
    }

    /// Records that an executor has listed all its leases.
    pub fn record_all_leases_listed(&mut self, executor: &str) {
        self.absent_executors.remove(executor);
        self.clear_if_all_known();
    }

    pub fn record_delivery(&mut self) {
        self.may_have_redelivered = true;
    }

    /// Records that earlier leaders have handed over all their leases, and that any others end at `expiry`. If one of
    /// those jobs was delivered again, its lease was not adopted and its first attempt may still run, so nothing changes.
    pub fn record_handover(&mut self, now: Uptime, expiry: Uptime) {
        if self.may_have_redelivered {
            return;
        }
        if expiry <= now {
            *self = UnknownLeases::default();
        } else if self.expiry_from_handover.is_none_or(|known| expiry < known) {
            self.expiry_from_handover = Some(expiry);
        }
    }

    /// Records that a lease of an earlier term is now known. It accounts for one slot, because a leader reuses a slot
    /// only after the log has decided the outcome.
    pub fn adopt(&mut self, generation: Generation) {
        if self.count > 0 && self.adopted_leases.insert(generation) {
            self.count -= 1;
            self.clear_if_all_known();
        }
    }

    /// Sets the count to zero once all unknown leases must have expired.
    ///
    /// The first call also scans the lanes. Only rows that had fired at `watermark` and have not ended can have a
    /// lease, so their number limits the count. If one of them may have been delivered when the topic had a longer
    /// lease duration, the expiry is postponed.
    pub fn scan_once_and_expire(
        &mut self,
        now: Uptime,
        lanes: &[LaneState],
        lease_history: &LeaseDurationHistory,
        lease_slack: Delay,
        watermark: Timestamp,
        source: &dyn RowSource,
    ) -> Result<(), StoreError> {
        if self.count > 0 && !self.has_scanned_lanes {
            let mut unended_rows = 0;
            let count_max = self.count as usize;
            for lane in lanes {
                let mut from = lane.marks.floor;
                let to = lane.last_fired_position(watermark);
                while from <= to {
                    let mut rows = Vec::new();
                    let scanned = source.read_unended_rows(lane.id, from, to, SCAN_ROWS, SCAN_BYTES, &mut rows)?;
                    unended_rows +=
                        rows.iter().filter(|row| !self.adopted_leases.contains(&row.position.generation)).count();
                    let lease = rows.first().map(|oldest| lease_history.longest_former_lease_for(oldest.position.due));
                    if let Some(lease) = lease.filter(|lease| *lease > Delay::ZERO) {
                        self.expires_at = self.expires_at.max(now.after(lease).after(lease_slack));
                    }
                    let Some(last) = scanned
                        .last_scanned_position
                        .filter(|_| scanned.has_more && (unended_rows < count_max || rows.is_empty()))
                    else {
                        break;
                    };
                    from = last.next_possible();
                }
            }
            self.count = unended_rows.min(count_max) as u32;
            self.has_scanned_lanes = true;
        }
        if self.expires_at().is_some_and(|expiry| now >= expiry) {
            self.count = 0;
        }
        self.clear_if_all_known();
        Ok(())
    }

    fn clear_if_all_known(&mut self) {
        if self.count == 0 || (self.absent_executors.is_empty() && !self.has_unlisted_executors) {
            *self = UnknownLeases::default();
        }
    }
}
