//! Measures how much of a topic's limits this partition could use, and reports that to the *coordinator* of
//! [shares](crate::shares), the leader of partition 0.
//!
//! A concurrency limit is counted in *slots*, one for each delivery. A rate limit is divided into
//! [units](total_rate_units), each of which has one *token* in the partition's token bucket.

use super::unknown_leases::{SCAN_BYTES, SCAN_ROWS};
use crate::command::ShareOfLimit;
use crate::dispatcher::deliver::earlier;
use crate::dispatcher::lanes::LaneState;
use crate::dispatcher::types::RowSource;
use crate::dispatcher::{Dispatcher, TopicState};
use crate::lane::Position;
use crate::shares::{ShareReport, ShareState, Usage, total_rate_units};
use crate::store::StoreError;
use crate::time::{Delay, Timestamp, Uptime};

/// The most waiting rows that are counted. A partition with so many can use any share.
const WAITING_MAX: u32 = 256;
/// The minimum interval between reports that differ only in the amount of demand.
const REPORT_DELAY: Delay = Delay::from_millis(50);

/// The reports on one topic.
#[derive(Debug, Default)]
pub(super) struct DemandReporter {
    /// The state at the last update.
    latest: Option<ShareState>,
    /// The state that was last marked for sending, and when.
    reported: Option<(ShareState, Uptime)>,
    /// Whether `latest` must be sent.
    pub must_send: bool,
}

impl DemandReporter {
    /// Records the current state. Returns when to call again if its report is delayed.
    pub fn update(&mut self, now: Uptime, state: ShareState) -> Option<Uptime> {
        self.latest = Some(state);
        match self.reported {
            Some((reported, _)) if reported == state => return None,
            Some((reported, at))
                if !self.must_send && coarse_state(reported) == coarse_state(state) && now < at.after(REPORT_DELAY) =>
            {
                return Some(at.after(REPORT_DELAY));
            }
            _ => {}
        }
        self.reported = Some((state, now));
        self.must_send = true;
        None
    }
}

/// Reduces each demand to whether it is below (0), at (1) or above (2) the amount that the partition may use.
fn coarse_state(state: ShareState) -> ShareState {
    let reduce = |usage: Usage| {
        let wanted = u32::from(usage.wanted >= usage.partition_share.granted)
            + u32::from(usage.wanted > usage.partition_share.granted);
        Usage { wanted, ..usage }
    };
    ShareState { concurrency_slots: reduce(state.concurrency_slots), rate_units: reduce(state.rate_units), ..state }
}

impl LaneState {
    /// Returns the number of due rows that wait for delivery, or for the released mark to pass them. It may stop at
    /// `WAITING_MAX`.
    fn count_due_undelivered(&mut self, watermark: Timestamp, source: &dyn RowSource) -> Result<u32, StoreError> {
        // Ready rows are in memory already. A hot shard, one with very many waiting rows, has only its first rows
        // there, and counts as one more.
        let ready = (self.ready_count + self.hot_shards.len()).min(WAITING_MAX as usize) as u32;
        if ready == WAITING_MAX {
            return Ok(ready);
        }
        if let Some((_, count)) = self.cached_due_row_count.filter(|(cursor, _)| *cursor == self.first_unread_position)
        {
            return Ok(ready + count);
        }
        let id = self.id;
        let count = |from: Position, to: Position| -> Result<u32, StoreError> {
            let counted =
                if from <= to { source.last_position_and_count(id, from, to, WAITING_MAX as usize)? } else { None };
            Ok(counted.map_or(0, |(_, count)| count as u32))
        };
        let fired_to = self.last_fired_position(watermark);
        self.skip_ended(fired_to, source)?;
        let mut unread_rows = if self.may_have_unread_rows { count(self.first_unread_position, fired_to)? } else { 0 };
        if let Some(released) = self.marks.released.filter(|_| self.may_have_unreleased_due_rows) {
            let unreleased =
                count(released.next_possible().max(self.marks.floor), Position::last_possible_at(watermark))?;
            self.may_have_unreleased_due_rows = unreleased > 0;
            unread_rows += unreleased;
        }
        if ready + unread_rows == 0 {
            self.delivery_wait_cause = None;
            self.firing_wait_cause = None;
        }
        self.cached_due_row_count = Some((self.first_unread_position, unread_rows));
        Ok(ready + unread_rows)
    }

    /// Moves the cursor past rows that have ended. A lane without a share is never read, and they would look like work.
    pub fn skip_ended(&mut self, to: Position, source: &dyn RowSource) -> Result<(), StoreError> {
        // The first row has rarely ended, so it is read alone.
        let mut rows = Vec::new();
        let mut rows_max = 1;
        while self.may_have_unread_rows && self.first_unread_position <= to {
            let scanned =
                source.read_unended_rows(self.id, self.first_unread_position, to, rows_max, SCAN_BYTES, &mut rows)?;
            if let Some(row) = rows.first() {
                self.first_unread_position = row.position;
                return Ok(());
            }
            rows_max = SCAN_ROWS;
            self.first_unread_position =
                scanned.last_scanned_position.map_or(self.first_unread_position, Position::next_possible);
            self.may_have_unread_rows = scanned.has_more && scanned.last_scanned_position.is_some();
        }
        self.may_have_unread_rows = false;
        Ok(())
    }
}

impl TopicState {
    /// Returns the number of rows that could be delivered if there were no limit, up to `WAITING_MAX`.
    pub(super) fn count_due_undelivered(
        &mut self,
        now: Uptime,
        watermark: Timestamp,
        source: &dyn RowSource,
    ) -> Result<u32, StoreError> {
        let settings = &self.info.settings;
        if settings.paused || (settings.concurrency_total == 0 && settings.rate_per_second_total == 0) {
            return Ok(0);
        }
        // A suspect needs a share only while an executor is idle.
        let mut waiting = u32::from(self.end_of_reservation(now).is_some());
        for lane in &mut self.lanes {
            waiting += lane.count_due_undelivered(watermark, source)?;
        }
        Ok(waiting.min(WAITING_MAX))
    }

    /// Updates the topic's report. Returns when to call again: when a delayed report is due, or the token bucket is
    /// full.
    pub(super) fn update_demand(&mut self, now: Uptime, waiting: u32) -> Option<Uptime> {
        let used = self.slots_used();
        let free = self.free_concurrency_slots();
        let tokens = self.available_rate_tokens(now);
        let limit_share = self.limit_share.as_deref_mut()?;
        let settings = &self.info.settings;
        let usage = |total: u32, part: ShareOfLimit, used: u32, waiting: u32| {
            let wanted = used.saturating_add(waiting);
            let is_unbounded = waiting == WAITING_MAX && wanted > part.granted;
            Usage {
                total_limit: total,
                partition_share: part,
                wanted: if is_unbounded { total } else { wanted.min(total) },
            }
        };
        let (assignment, mut slots, rate) = limit_share
            .committed_share
            .as_ref()
            .map(|share| (share.assignment_id, share.concurrency, share.rate))
            .unwrap_or_default();
        if settings.concurrency_total > 0 {
            // No other partition may get the slots that are in use here.
            slots.reserved = slots.reserved.max(used);
        }
        let tokens_spent = limit_share.rate_units.saturating_sub(tokens);
        let state = ShareState {
            settings_version: limit_share.settings_version,
            committed_assignment: assignment,
            concurrency_slots: usage(settings.concurrency_total, slots, used, waiting),
            // Work without a slot cannot use the rate.
            rate_units: usage(
                total_rate_units(settings.rate_per_second_total),
                rate,
                tokens_spent,
                waiting.min(free.unwrap_or(waiting)),
            ),
            has_delivered_since_grant: limit_share.has_delivered_since_grant,
            has_executor: now < limit_share.has_executor_until,
        };
        let report_at = limit_share.reporter.update(now, state);
        let units = limit_share.rate_units;
        earlier(report_at, (tokens_spent > 0).then(|| self.time_when_rate_tokens_reach(units)))
    }
}

impl Dispatcher {
    /// Returns the reports for the coordinator that have changed, or `all` of them. The caller must ask for all after a
    /// report may have been lost, and when the coordinator changes.
    pub fn take_share_reports(&mut self, all: bool) -> Vec<ShareReport> {
        let mut reports = Vec::new();
        let unreported_ids = std::mem::take(&mut self.shares.unreported_ids);
        for id in if all { &self.shares.topic_ids } else { &unreported_ids } {
            let Some(TopicState { info, limit_share: Some(limit_share), .. }) = self.topics.get_mut(id) else {
                continue;
            };
            let Some(state) = limit_share.reporter.latest else { continue };
            if std::mem::take(&mut limit_share.reporter.must_send) || all {
                if let Some((reported, _)) = &mut limit_share.reporter.reported {
                    *reported = state;
                }
                self.shares.last_report_sequence += 1;
                reports.push(ShareReport {
                    namespace: info.namespace.to_string(),
                    topic: info.name.to_string(),
                    partition: self.config.partition,
                    term: self.term.term,
                    sequence: self.shares.last_report_sequence,
                    state,
                });
            }
        }
        reports
    }
}
