//! One visit to a topic: reads its lanes of one priority, and dispatches their rows in due order, within credit and
//! limits.
//!
//! A *member* is an executor's session among which the topic's shards are divided. A row is *ready* once it was read
//! into the lane's *look-ahead*, a buffer of limited size. A *hot* shard has many rows that wait for its executor.
//! During the *grace period* at the start of a term, executors report the leases that they still hold.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{TopicVisit, earlier};
use crate::dispatcher::lanes::{DeliverySideEffect, LaneState};
use crate::dispatcher::leases::{HolderKind, Lease, LeaseState};
use crate::dispatcher::priority::retry_debt_of;
use crate::dispatcher::types::{Action, Config, Delivery, FiredRow, SessionId, WaitCause};
use crate::dispatcher::{Dispatcher, Sessions, TopicState};
use crate::injected_bugs::{self, Bug};
use crate::lane::{Position, TopicId};
use crate::store::StoreError;
use crate::time::{Now, Timestamp, Uptime};
use crate::upgrade::ApplyRule;

/// Maximum number of reads from a topic's lanes in one visit.
const READS_MAX: u32 = 64;

/// The numbers of rows that a topic's limits allow in one visit. `usize::MAX` means unlimited.
pub(super) struct VisitLimits {
    concurrency: usize,
    rate_tokens: usize,
    /// The rate at which the token bucket for deliveries fills, in thousandths per second, if `rate_tokens` comes from
    /// it.
    rate_milli: Option<u64>,
    /// The smallest of these numbers and the visit's own maximum.
    pub rows_max: usize,
}

/// The progress of a visit.
#[derive(Default)]
struct VisitProgress {
    /// For each executor of the topic, the number of deliveries that it still accepts.
    free_credits: Vec<u32>,
    /// The number of rows dispatched or skipped.
    rows_taken: usize,
    reads: u32,
    /// Whether the last pass held rows back for the grace period.
    waits_for_grace: bool,
    /// The part of `rows_taken` that was past its deadline.
    rows_skipped: usize,
    /// Executors whose shards must move.
    stalled_sessions: Vec<SessionId>,
    read_error: Option<StoreError>,
}

impl Dispatcher {
    /// Returns how many rows it dispatched or skipped. Fewer than `visit.rows_max` means that there are no more in this
    /// call of [`Dispatcher::poll`].
    pub(super) fn deliver_topic(
        &mut self,
        id: TopicId,
        visit: &TopicVisit<'_>,
        actions: &mut Vec<Action>,
    ) -> Result<usize, StoreError> {
        let progress = self.with_topic(id, |this, topic| this.visit_topic(id, topic, visit, actions));
        let Some(progress) = progress else { return Ok(0) };
        for session in progress.stalled_sessions {
            self.mark_stalled_and_move_shards(session);
        }
        progress.read_error.map_or(Ok(progress.rows_taken), Err)
    }

    /// Lends out both the dispatcher and one of its topics. `self.topics` is empty meanwhile.
    pub(super) fn with_topic<T>(
        &mut self,
        id: TopicId,
        work: impl FnOnce(&mut Self, &mut TopicState) -> Option<T>,
    ) -> Option<T> {
        let mut topics = std::mem::take(&mut self.topics);
        let result = topics.get_mut(&id).and_then(|topic| work(self, topic));
        self.topics = topics;
        result
    }

    /// Alternates between reading and dispatching. Returns `None` if the topic has no backlog or must wait.
    fn visit_topic(
        &mut self,
        id: TopicId,
        topic: &mut TopicState,
        visit: &TopicVisit<'_>,
        actions: &mut Vec<Action>,
    ) -> Option<VisitProgress> {
        // Here a poll is one call of `Dispatcher::poll`, not an executor's call for work.
        if topic.exhausted_in_poll[visit.priority] == self.delivery.poll_number || !has_backlog(topic, visit) {
            return None;
        }
        if topic.info.settings.paused {
            for &lane_index in visit.lane_indexes {
                topic.set_or_clear_wait_cause(lane_index, WaitCause::Paused);
            }
            return None;
        }
        let now = visit.now.uptime;
        if let Some(end) = topic.end_of_reservation(now) {
            self.delivery.wake_at = earlier(self.delivery.wake_at, Some(end));
            return None;
        }
        let limits = visit_limits(topic, now, visit.rows_max, &self.sessions);
        let free_credits =
            topic.shards.members().iter().map(|member| self.sessions.free_credit(member.session)).collect();
        let mut progress = VisitProgress { free_credits, ..VisitProgress::default() };
        // Work from the previous term counts against a concurrency limit, and is known only after the grace period. So
        // a topic with such a limit waits with all its rows.
        let has_concurrency_limit = limits.concurrency != usize::MAX;
        let defer_fired_before_index = (now < self.failover_grace_end).then_some(if has_concurrency_limit {
            u64::MAX
        } else {
            self.term.first_index
        });
        let mut heads = QueueHeads::new();
        while progress.rows_taken < limits.rows_max
            && progress.read_error.is_none()
            && progress.reads < READS_MAX
            && progress.free_credits.iter().any(|&credit| credit > 0)
        {
            let has_read = self.read_lanes(topic, visit, &mut progress);
            progress.waits_for_grace = false;
            for (member, _) in progress.free_credits.iter().enumerate().filter(|&(_, &credit)| credit > 0) {
                for &lane in visit.lane_indexes {
                    progress.waits_for_grace |=
                        push_head(&mut heads, &topic.lanes[lane], lane, member, defer_fired_before_index);
                }
            }
            self.delivery.waits_for_grace |= progress.waits_for_grace;
            if heads.is_empty() && !has_read {
                if now < self.failover_grace_end
                    || !topic.move_work_to_idle_members(
                        visit.lane_indexes,
                        &progress.free_credits,
                        now,
                        self.config.wait_before_moving_shards,
                    )
                {
                    break;
                }
                // The executors must be notified of their new numbers of shards.
                self.topics_with_unannounced_shards.insert(id);
                // Rows of other priorities may have moved too.
                self.delivery.wake_at = Some(now);
            }
            while progress.rows_taken < limits.rows_max
                && let Some(Reverse((_, member, lane_index))) = heads.pop()
            {
                if self
                    .dispatch_first_ready_row(topic, (member, lane_index), visit.now, &mut progress, actions)
                    .is_some()
                {
                    push_head(&mut heads, &topic.lanes[lane_index], lane_index, member, defer_fired_before_index);
                }
            }
            heads.clear();
        }
        self.end_visit(topic, visit, &limits, &mut progress);
        Some(progress)
    }

    /// Reads rows for the executors that have credit and no ready rows. Returns whether it read any.
    fn read_lanes(&mut self, topic: &mut TopicState, visit: &TopicVisit<'_>, progress: &mut VisitProgress) -> bool {
        let VisitProgress { free_credits, reads, read_error, .. } = progress;
        let mut has_read = false;
        for &lane_index in visit.lane_indexes {
            let lane = &mut topic.lanes[lane_index];
            // Rows with a concurrency key that fired before this term wait for a grace period of their own.
            lane.defers_concurrency_keys_before_index =
                self.concurrency_key_grace_end.map_or(0, |_| self.term.first_index);
            let shards = &topic.shards;
            let leases = &self.leases;
            let bytes_before = lane.ready_bytes;
            let rows_before = lane.ready_count;
            match lane.refill_hot_shards(&self.config, shards, leases, visit.row_source) {
                // There is more to read.
                Ok(true) => self.delivery.wake_at = Some(visit.now.uptime),
                Ok(false) => {}
                Err(error) => *read_error = Some(error),
            }
            has_read |= lane.ready_count > rows_before;
            self.total_ready_bytes += lane.ready_bytes - bytes_before;
            while read_error.is_none() && *reads < READS_MAX && has_starving_member(lane, free_credits) {
                *reads += 1;
                let bytes_before = lane.ready_bytes;
                match lane.read_next_chunk(
                    &self.config,
                    self.watermark,
                    self.total_ready_bytes,
                    shards,
                    leases,
                    visit.row_source,
                ) {
                    Ok(true) => {}
                    // Nothing was read. If that was for lack of space, make room and try again.
                    Ok(false) if lane.is_lookahead_full(&self.config) && lane.try_trim_hottest_shard(free_credits) => {}
                    Ok(false) => break,
                    // Rows that are already ready are still dispatched.
                    Err(error) => {
                        *read_error = Some(error);
                        break;
                    }
                }
                self.total_ready_bytes = self.total_ready_bytes + lane.ready_bytes - bytes_before;
                has_read = true;
            }
        }
        has_read
    }

    /// Takes an executor's first ready row of a lane, and leases it or sets it aside. Returns `None` if the executor
    /// can take no row from this lane.
    fn dispatch_first_ready_row(
        &mut self,
        topic: &mut TopicState,
        (member, lane_index): (usize, usize),
        now: Now,
        progress: &mut VisitProgress,
        actions: &mut Vec<Action>,
    ) -> Option<()> {
        if progress.free_credits[member] == 0 {
            return None;
        }
        let row = topic.lanes[lane_index].pop_ready_row(member)?;
        self.total_ready_bytes -= row.encoded_trigger.len();
        let session = topic.shards.members()[member].session;
        let is_too_late = self.is_past_deadline(topic, &row, now);
        if row.runs_alone(&topic.info)
            && !is_too_late
            && self.sessions.get(session).is_some_and(|state| !topic.may_send_suspect_to(now, state))
        {
            topic.lanes[lane_index].suspects.insert(row.position);
            // The next poll asks for an idle executor.
            self.delivery.wake_at = Some(now.uptime);
            return Some(());
        }
        progress.rows_taken += 1;
        // The *retry debt* counts dispatched retries, so that they regularly yield to lower priorities.
        if let Some(debt) =
            retry_debt_of(&mut self.round_robin_by_namespace[topic.namespace_index].retry_debts, lane_index)
        {
            debt.record_retries(1);
        }
        let lane = &topic.lanes[lane_index];
        let delivery_time = now.time.max(self.watermark);
        let overdue = delivery_time.saturating_since(row.position.due);
        // A row that was snoozed, or taken back from its executor, keeps its attempt number.
        let is_first_attempt = row.attempt == 1 && !lane.id.class().is_retry();
        let is_late = is_first_attempt && self.lateness.is_late(overdue);
        let was_already_late = |before: Timestamp| self.lateness.is_late(before.saturating_since(row.position.due));
        let is_newly_late = is_late && !lane.previous_delivery_time(row.position).is_some_and(was_already_late);
        let late_cause = is_newly_late.then(|| {
            let mostly_paused = topic.resumed_at.saturating_since(row.firing_entry.time)
                > delivery_time.saturating_since(topic.resumed_at);
            let wait_cause = if mostly_paused { Some(WaitCause::Paused) } else { lane.delivery_wait_cause };
            self.lateness.record_late_delivery(&topic.info, &row, delivery_time, lane.firing_wait_cause, wait_cause)
        });
        if is_too_late {
            progress.rows_skipped += 1;
            self.skip_late_row(topic, lane_index, &row);
            return Some(());
        }
        let delivery = self.lease_row(topic, lane_index, row, session, is_late, now)?;
        let delivery = Delivery { late_cause, ..delivery };
        progress.free_credits[member] =
            self.sessions.charge_credit_and_enqueue(session, delivery, now.uptime, &self.config, actions)?;
        Some(())
    }

    /// Leases a row to an executor, and returns its delivery. Returns `None` if the session is closed.
    pub(super) fn lease_row(
        &mut self,
        topic: &mut TopicState,
        lane_index: usize,
        row: FiredRow,
        session: SessionId,
        is_late: bool,
        now: Now,
    ) -> Option<Delivery> {
        let token = self.leases.next_fencing_token(&self.term);
        let lease_duration = topic.lease_duration();
        let wait_cause = topic.lanes[lane_index].delivery_wait_cause.or(topic.lanes[lane_index].firing_wait_cause);
        let deadline = now.uptime.after(lease_duration).after(self.config.lease_slack);
        let state = self.sessions.get(session)?;
        let is_offer = state.accepts_offers && (row.is_last_attempt(&topic.info) || row.runs_alone(&topic.info));
        let is_timed_offer = row.runs_alone(&topic.info) && topic.needs_timed_offers(state);
        let blocks_other_starts = is_timed_offer && topic.should_drain_by_offer(now, state);
        if is_timed_offer {
            topic.timed_offers.open(now, row.position, blocks_other_starts);
            // The next poll schedules the withdrawal.
            self.delivery.wake_at = Some(now.uptime);
        }
        // The leader's clock may be behind the time of the log.
        let delivered_at =
            ApplyRule::KeepAttemptTimes.applies_at(self.feature_level).then(|| now.time.max(row.firing_entry.time));
        let new_lease = Lease {
            token,
            session,
            holder: HolderKind::of_session(state.is_poll),
            process_or_poll_id: state.process_or_poll_id,
            latest_claim: row.deadline(&topic.info, self.feature_level).unwrap_or(Timestamp::MAX),
            duration_sent_to_executor: lease_duration,
            started_at: now.uptime,
            delivered_at,
            deadline,
            state: LeaseState::of_delivery(is_offer),
            was_counted_as_late: is_late,
            ..Lease::without_session(row.location(topic.lanes[lane_index].id), row.id.clone(), state.executor.clone())
        };
        topic.lanes[lane_index].suspects.remove(&row.position);
        topic.lanes[lane_index].mark_leased(row.position);
        topic.add_to_in_flight(&new_lease);
        self.leases.insert(new_lease);
        let lane = &topic.lanes[lane_index];
        // An earlier leader may have dispatched a row that existed before this term. A retry keeps its old generation,
        // so only the fencing token in an executor's report can show that.
        let predates_this_term =
            !lane.id.class().is_retry() && row.position.generation.log_index() < self.term.first_index;
        let is_certainly_first = lane.is_first_attempt_never_taken_back(row.position) && !predates_this_term;
        // A delivery is *in doubt* if an earlier delivery of the row, in this lane, may have had an effect.
        let in_doubt_from_this_term =
            lane.effect_of_taken_back_delivery(row.position) == Some(DeliverySideEffect::PossibleEffect);
        let in_doubt = predates_this_term || in_doubt_from_this_term;
        let is_untouched = predates_this_term
            && !in_doubt_from_this_term
            && !self.term.was_deliverable_earlier(row.position.generation, row.firing_entry);
        let delivered_before = lane.previous_delivery_time(row.position);
        Some(Delivery {
            topic: topic.info.clone(),
            lane: lane.id,
            row,
            token,
            lease_duration,
            wait_cause,
            is_certainly_first,
            in_doubt,
            in_doubt_from_this_term,
            is_untouched,
            is_offer,
            blocks_other_starts,
            previous_delivery_time: delivered_before,
            late_cause: None,
        })
    }

    /// Charges the visit to the rate limit, records why rows still wait, and decides when to try again.
    fn end_visit(
        &mut self,
        topic: &mut TopicState,
        visit: &TopicVisit<'_>,
        limits: &VisitLimits,
        progress: &mut VisitProgress,
    ) {
        let now = visit.now.uptime;
        let taken = progress.rows_taken;
        if progress.reads == READS_MAX {
            // More rows may lie behind a hot shard.
            self.delivery.wake_at = Some(now);
        }
        if taken == limits.rows_max && progress.rows_skipped > 0 {
            // The skipped rows have used neither concurrency slots nor the rate.
            self.delivery.wake_at = Some(now);
        }
        if taken < visit.rows_max {
            topic.exhausted_in_poll[visit.priority] = self.delivery.poll_number;
        }
        topic.charge_limits(taken - progress.rows_skipped);
        if let Some(rate) = limits.rate_milli
            && taken == limits.rate_tokens
            && has_backlog(topic, visit)
        {
            self.delivery.wake_at = earlier(self.delivery.wake_at, Some(topic.delivery_bucket.next_token_at(rate)));
        }
        let cause = match () {
            () if taken == limits.concurrency => WaitCause::Concurrency,
            () if taken == limits.rate_tokens => WaitCause::RateLimit,
            () if taken == visit.rows_max => WaitCause::Queued,
            () if progress.waits_for_grace => WaitCause::Grace,
            () => WaitCause::NoCredit,
        };
        for &lane_index in visit.lane_indexes {
            topic.set_or_clear_wait_cause(lane_index, cause);
        }
        if taken < limits.rows_max {
            let VisitProgress { free_credits, stalled_sessions: stalled, .. } = progress;
            // Wake up when the next executor has been without credit for so long that its work may move.
            self.delivery.wake_at = earlier(
                self.delivery.wake_at,
                topic.track_overloaded_members(free_credits, now, self.config.wait_before_moving_shards),
            );
            for &lane_index in visit.lane_indexes {
                let next =
                    find_stalled_sessions(topic, lane_index, free_credits, now, &self.config, &self.sessions, stalled);
                self.delivery.wake_at = earlier(self.delivery.wake_at, next);
            }
        }
    }
}

impl TopicState {
    /// Records that this many rows were taken under the topic's limits.
    pub(super) fn charge_limits(&mut self, taken: usize) {
        if let Some(limit_share) = self.limit_share.as_mut().filter(|_| taken > 0) {
            limit_share.has_delivered_since_grant = true;
            limit_share.unknown_leases.record_delivery();
        }
        if self.partition_rate_limit_milli().is_some() {
            self.delivery_bucket.take(taken as u64);
        }
    }
}

fn has_backlog(topic: &TopicState, visit: &TopicVisit<'_>) -> bool {
    visit.lane_indexes.iter().any(|&lane| topic.lanes[lane].has_backlog())
}

/// Fills the topic's delivery bucket, and returns the limits of a visit.
pub(super) fn visit_limits(topic: &mut TopicState, now: Uptime, rows_max: usize, sessions: &Sessions) -> VisitLimits {
    let concurrency = topic.usable_concurrency_slots(sessions).map_or(usize::MAX, |free| free as usize);
    let rate = topic.partition_rate_limit_milli().filter(|_| !injected_bugs::is_enabled(Bug::IgnoresDeliveryRate));
    // The share is unusable while this partition has none of the topic's rate, or is about to give some away.
    let is_share_unusable = rate.is_some() && topic.is_rate_share_unusable();
    let rate = rate.filter(|_| !is_share_unusable);
    let rate_tokens = match rate {
        Some(rate) => topic.delivery_bucket.refill_and_count_tokens(now, rate) as usize,
        None if is_share_unusable => 0,
        None => usize::MAX,
    };
    VisitLimits { concurrency, rate_tokens, rate_milli: rate, rows_max: rows_max.min(concurrency).min(rate_tokens) }
}

/// Returns whether an executor has credit but no ready rows, while the lane may have unread rows.
fn has_starving_member(lane: &LaneState, free_credits: &[u32]) -> bool {
    lane.may_have_unread_rows
        && free_credits.iter().enumerate().any(|(member, &credit)| credit > 0 && lane.first_ready_row(member).is_none())
}

/// The first ready row of each queue, earliest first: its position, its member, and the index of its lane.
type QueueHeads = BinaryHeap<Reverse<(Position, usize, usize)>>;

/// Pushes the member's first ready row onto `heads`. Returns true instead if that row fired before the log index
/// `defer_fired_before_index`, and so must wait for the end of the grace period.
fn push_head(
    heads: &mut QueueHeads,
    lane: &LaneState,
    lane_index: usize,
    member: usize,
    defer_fired_before_index: Option<u64>,
) -> bool {
    let Some(row) = lane.first_ready_row(member) else {
        return false;
    };
    // Later rows wait too, because they may belong to the same shard.
    if defer_fired_before_index.is_some_and(|first_index| row.firing_entry.index < first_index) {
        return true;
    }
    heads.push(Reverse((row.position, member, lane_index)));
    false
}

/// Adds to `stalled` the executors without credit whose rows have filled the look-ahead and starved others for too
/// long. Returns when the next executor will reach that limit.
fn find_stalled_sessions(
    topic: &TopicState,
    lane_index: usize,
    free_credits: &[u32],
    now: Uptime,
    config: &Config,
    sessions: &Sessions,
    stalled: &mut Vec<SessionId>,
) -> Option<Uptime> {
    let lane = &topic.lanes[lane_index];
    if !lane.is_lookahead_full(config) || !has_starving_member(lane, free_credits) {
        return None;
    }
    let mut next = None;
    for (member, _) in free_credits
        .iter()
        .enumerate()
        .filter(|&(member, &credit)| credit == 0 && lane.first_ready_row(member).is_some())
    {
        let session = topic.shards.members()[member].session;
        let Some(state) = sessions.get(session) else {
            continue;
        };
        let at = state.out_of_credit_since.after(config.wait_before_moving_shards);
        if at <= now {
            stalled.push(session);
        } else {
            next = earlier(next, Some(at));
        }
    }
    next
}
