//! Rate limits. A limited lane fires only up to its released mark. A *release* is the command that advances that mark,
//! and this module decides when to propose one. Deliveries have a second token bucket with the same rate.
//!
//! Rates are in thousandths of a trigger per second. The *even* rate is this partition's part when the limit is divided
//! equally. It applies until the partition has a [share](crate::shares).
//!
//! A *member* is an executor's session that takes the topic's work. A row is *ready* once it has been read from the
//! store and queued for a member. The rows from a lane's `first_unread_position` on are *unread*.

use super::lanes::LaneState;
use super::priority::{HIGH_AND_NORMAL_RETRY_LANES, LANES_BY_PRIORITY, retry_debt_of};
use super::proposals::Proposals;
use super::types::{RowSource, WaitCause};
use super::{Sessions, TopicState, Topics};
use crate::command::TopicSettings;
use crate::injected_bugs::{self, Bug};
use crate::lane::{LaneId, Position};
use crate::reply::Reply;
use crate::store::StoreError;
use crate::time::{Delay, Timestamp, Uptime};

/// The bucket level that stands for one trigger. A level is a rate multiplied by milliseconds.
const LEVEL_PER_TRIGGER: u64 = 1_000_000;
/// The capacity of a bucket, as the time that it takes to fill. It is short, because a rate limit should smooth the
/// load.
const FULL_AFTER_MS: u64 = 100;

/// A token bucket. It starts with one trigger instead of full, so that a change of leader causes no burst.
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenBucket {
    level: u64,
    filled_at: Uptime,
}

impl TokenBucket {
    pub fn new(now: Uptime) -> Self {
        TokenBucket { level: LEVEL_PER_TRIGGER, filled_at: now }
    }

    /// Leaves at most a part of one trigger in the bucket, so that partitions do not all deliver at one moment.
    /// Reversing the bits spreads any number of partitions evenly over the period.
    pub fn stagger(&mut self, now: Uptime, rate: u64, partition: u32) {
        self.refill_and_count_tokens(now, rate);
        self.level =
            self.level.min(LEVEL_PER_TRIGGER - ((u64::from(partition.reverse_bits()) * LEVEL_PER_TRIGGER) >> 32));
    }

    /// Returns how many triggers a full bucket holds, at least one.
    fn capacity(rate: u64) -> u64 {
        (rate.saturating_mul(FULL_AFTER_MS) / LEVEL_PER_TRIGGER).max(1)
    }

    /// Fills the bucket up to `now`, and returns how many triggers it holds.
    pub fn refill_and_count_tokens(&mut self, now: Uptime, rate: u64) -> u64 {
        let gained = rate.saturating_mul(now.saturating_since(self.filled_at).as_millis());
        self.filled_at = self.filled_at.max(now);
        let full = Self::capacity(rate).saturating_mul(LEVEL_PER_TRIGGER);
        self.level = if injected_bugs::is_enabled(Bug::IgnoresRate) {
            full
        } else {
            self.level.saturating_add(gained).min(full)
        };
        self.level / LEVEL_PER_TRIGGER
    }

    pub fn take(&mut self, triggers: u64) {
        self.level = self.level.saturating_sub(triggers.saturating_mul(LEVEL_PER_TRIGGER));
    }

    pub fn discard_all_tokens(&mut self) {
        self.level = 0;
    }

    /// Returns unused tokens to the bucket. The level may exceed the capacity until the next `refill_and_count_tokens`.
    pub fn add_tokens(&mut self, triggers: u64) {
        self.level = self.level.saturating_add(triggers.saturating_mul(LEVEL_PER_TRIGGER));
    }

    /// Returns when the bucket will hold one trigger.
    pub fn next_token_at(&self, rate: u64) -> Uptime {
        self.time_when_tokens_available(1, rate)
    }

    /// Returns when the bucket will hold this many triggers.
    pub fn time_when_tokens_available(&self, triggers: u64, rate: u64) -> Uptime {
        let missing = triggers.saturating_mul(LEVEL_PER_TRIGGER).saturating_sub(self.level);
        self.filled_at.after(Delay::from_millis(missing.div_ceil(rate.max(1))))
    }
}

/// Returns the even share of the topic's rate limit, if it has one and is not paused.
pub(super) fn even_rate_share_milli(settings: &TopicSettings) -> Option<u64> {
    (!settings.paused && settings.rate_milli_per_second > 0).then_some(settings.rate_milli_per_second)
}

impl LaneState {
    /// Returns where the next release starts, or `None` if there is nothing to release or a release is in flight.
    fn next_release_start(&self, watermark: Timestamp) -> Option<Position> {
        let released = self.marks.released?;
        let needs_release = self.may_have_unreleased_due_rows
            && !self.is_release_in_flight
            && released < Position::last_possible_at(watermark);
        needs_release.then(|| released.next_possible().max(self.marks.floor))
    }

    /// Returns the number of rows released but not delivered, or `None` if the unread ones must be counted first. While
    /// a member is idle, rows that are ready for other members are not included.
    ///
    /// The number is derived from the lane's current state. So it is correct in any order of reads, releases and
    /// changes of settings.
    fn released_undelivered(&self, has_idle_member: bool) -> Option<u64> {
        let unread = match (self.marks.released, self.cached_released_unread_count) {
            (Some(released), _) if released < self.first_unread_position => 0,
            // The cached count is valid while the first unread position and the released mark have not moved.
            (Some(released), Some((cursor, to, count))) if (cursor, to) == (self.first_unread_position, released) => {
                count
            }
            (Some(_), _) => return None,
            (None, _) => 0,
        };
        Some(if has_idle_member { unread } else { unread.saturating_add(self.ready_count as u64) })
    }

    /// Like `released_undelivered`, but counts the unread rows if necessary, up to `count_max`.
    fn count_released_undelivered(
        &mut self,
        has_idle_member: bool,
        count_max: u64,
        source: &dyn RowSource,
    ) -> Result<u64, StoreError> {
        if let (None, Some(released)) = (self.released_undelivered(has_idle_member), self.marks.released) {
            let counted =
                source.last_position_and_count(self.id, self.first_unread_position, released, to_usize(count_max))?;
            let count = counted.map_or(0, |(_, count)| count as u64);
            self.cached_released_unread_count = Some((self.first_unread_position, released, count));
        }
        Ok(self.released_undelivered(has_idle_member).unwrap_or(0))
    }
}

impl TopicState {
    /// Returns this partition's rate, if the topic has a rate limit and is not paused. It is 0 if the partition's share
    /// is empty.
    pub(super) fn partition_rate_limit_milli(&self) -> Option<u64> {
        let even_rate = even_rate_share_milli(&self.info.settings)?;
        Some(
            self.assigned_rate_share()
                .and(self.limit_share.as_ref())
                .map_or(even_rate, |limit_share| limit_share.rate_milli_per_second),
        )
    }

    /// Handles the reply to a Release. The new mark arrives separately, through `set_lane_marks`.
    pub(super) fn finish_released_mark_move(&mut self, id: LaneId, count: u64, reply: &Reply) {
        if *reply != Reply::Done {
            // The topic was paused meanwhile, or its limit was removed.
            self.firing_bucket.add_tokens(count);
        }
        if let Some(lane) = self.lane_mut(id) {
            lane.is_release_in_flight = injected_bugs::is_enabled(Bug::ForgetsRelease);
        }
    }

    /// Returns whether an executor could take more work, but has no ready rows.
    fn has_idle_member(&self, sessions: &Sessions) -> bool {
        let mut members = self.shards.members().iter().enumerate();
        self.free_concurrency_slots() != Some(0)
            && members.any(|(index, member)| {
                let has_room = sessions.free_credit(member.session) > 0;
                has_room && self.lanes.iter().all(|lane| lane.first_ready_row(index).is_none())
            })
    }
}

/// Proposes releases for rate-limited topics. Firing stays at most one full bucket ahead of delivery, so that
/// triggers that no executor can take yet can still be cancelled.
pub(super) fn propose_released_mark_advances(
    now: Uptime,
    watermark: Timestamp,
    topics: &mut Topics,
    sessions: &Sessions,
    proposals: &mut Proposals,
    source: &dyn RowSource,
) -> Result<(), StoreError> {
    for id in &topics.active_ids_where(|topic| topic.partition_rate_limit_milli().is_some()) {
        let Some(topic) = topics.get_mut(id) else {
            continue;
        };
        let Some(rate) = topic.partition_rate_limit_milli() else {
            continue;
        };
        let has_idle_member = topic.has_idle_member(sessions);
        // The share is unusable while it is empty, or while the partition is about to give some of it away.
        let mut tokens_left =
            if topic.is_rate_share_unusable() { 0 } else { topic.firing_bucket.refill_and_count_tokens(now, rate) };
        let mut releases = Vec::new();
        // Lanes take from the bucket by priority, first attempts before retries. So that retries cannot starve
        // lower priorities, they build up a *debt* of tokens, which they leave in the bucket in the first pass
        // (`yields`). They take those tokens in a second pass if they are unused.
        let by_priority = LANES_BY_PRIORITY.into_iter().flatten().map(|&index| (index, true));
        for (index, yields) in by_priority.chain(HIGH_AND_NORMAL_RETRY_LANES.map(|index| (index, false))) {
            let lane = &mut topic.lanes[index];
            let Some(from) = lane.next_release_start(watermark) else {
                continue;
            };
            let capacity = TokenBucket::capacity(rate);
            let mut debt = retry_debt_of(&mut topic.firing_debts, index);
            let yielded_tokens =
                debt.as_mut().filter(|_| yields && tokens_left > 0).map_or(0, |debt| debt.take_owed_deliveries());
            let count_max = match tokens_left.saturating_sub(yielded_tokens.into()) {
                0 => 0,
                usable => usable.min(capacity.saturating_sub(lane.count_released_undelivered(
                    has_idle_member,
                    capacity,
                    source,
                )?)),
            };
            if count_max == 0 {
                lane.firing_wait_cause = Some(WaitCause::RateLimit);
                continue;
            }
            let to = Position::last_possible_at(watermark);
            match source.last_position_and_count(lane.id, from, to, to_usize(count_max))? {
                Some((to, count)) if count > 0 => {
                    topic.firing_bucket.take(count as u64);
                    tokens_left -= (count as u64).min(tokens_left);
                    lane.is_release_in_flight = true;
                    if let Some(debt) = debt {
                        debt.record_retries(count);
                    }
                    releases.push((lane.id, to, count as u64));
                }
                _ => {
                    lane.may_have_unreleased_due_rows = false;
                    // The cached count may still include rows that were cancelled, so discard it.
                    lane.cached_due_row_count = None;
                    if !lane.has_backlog() {
                        lane.firing_wait_cause = None;
                    }
                }
            }
        }
        for (lane, to, count) in releases {
            proposals.propose_released_mark_move(lane, to, count);
        }
    }
    Ok(())
}

/// Returns when a rate-limited topic may fire more, if it waits only for its bucket.
pub(super) fn next_release_time(watermark: Timestamp, topics: &Topics, sessions: &Sessions) -> Option<Uptime> {
    let waiting = topics.active().filter_map(|topic| {
        let rate = topic.partition_rate_limit_milli().filter(|_| !topic.is_rate_share_unusable())?;
        let capacity = TokenBucket::capacity(rate);
        let has_idle_member = topic.has_idle_member(sessions);
        let has_room =
            |lane: &&LaneState| lane.released_undelivered(has_idle_member).is_none_or(|ahead| ahead < capacity);
        let lanes = topic.lanes.iter().filter(has_room);
        lanes.filter_map(|lane| lane.next_release_start(watermark)).next()?;
        Some(topic.firing_bucket.next_token_at(rate))
    });
    waiting.min()
}

fn to_usize(count: u64) -> usize {
    count.try_into().unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if `refill_and_count_tokens` divides before it multiplies. Slow rates would never gain a trigger.
    #[test]
    fn a_slow_rate_gains_its_triggers_over_many_small_steps() {
        let rate = 500; // One every two seconds.
        let mut bucket = TokenBucket::new(Uptime::default());
        bucket.take(1);
        let mut taken = 0;
        for ms in 1..=10_000 {
            let triggers = bucket.refill_and_count_tokens(Uptime::from_millis(ms), rate);
            bucket.take(triggers);
            taken += triggers;
        }
        assert_eq!(taken, 5);
    }

    #[test]
    fn ready_at_is_when_the_bucket_holds_a_trigger() {
        let mut bucket = TokenBucket::new(Uptime::from_millis(5));
        bucket.take(1);
        assert_eq!(bucket.next_token_at(3_000), Uptime::from_millis(5 + 334));
        assert_eq!(bucket.refill_and_count_tokens(Uptime::from_millis(5 + 333), 3_000), 0);
        assert_eq!(bucket.refill_and_count_tokens(Uptime::from_millis(5 + 334), 3_000), 1);
    }
}
