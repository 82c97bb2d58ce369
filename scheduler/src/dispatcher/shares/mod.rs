//! Keeps deliveries within this partition's [share](crate::shares) of a topic's limits, and commits the changes that
//! the coordinator assigns.
//!
//! The coordinator is the leader of partition 0. So that the shares never add up to more than the limit, a decrease
//! applies as soon as it is proposed, and an increase only when it is committed.
//!
//! A *slot* is the right to have one delivery in flight, and a *unit* is a fraction of the rate. The coordinator
//! *grants* both. After a grant is lowered, the partition keeps the excess *reserved*: slots until their deliveries
//! have ended, and units until it has saved one token to hand over with each. `reserved` includes `granted`. Until a
//! share is stored, the limit is divided equally: that is the *even share*.
//!
//! A topic has two token buckets: one paces firing, and one paces deliveries. Each partition sends the coordinator
//! *reports* of its demand.
//!
//! *Unknown leases* are those that an earlier leader may have granted. They occupy slots too. The share lists the
//! topic's executors, so that a new leader knows when all of them have presented their leases.

mod demand;
mod unknown_leases;

use std::collections::BTreeSet;

use super::deliver::earlier;
use super::leases::Leases;
use super::proposals::{Proposal, Proposals};
use super::types::{Config, RowSource, TermStart};
use super::{Dispatcher, Sessions, TopicState, Topics};
use crate::command::{CommandKind, SetShare, Share, ShareOfLimit};
use crate::lane::TopicId;
use crate::shares::{ShareAssignment, total_rate_units};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use demand::DemandReporter;
use unknown_leases::UnknownLeases;

/// How long a topic counts as having an executor after its last session or waiting poll.
pub(super) const EXECUTOR_PRESENCE_TTL: Delay = Delay::from_secs(10);
/// How long after a poll the share keeps `has_unlisted_executors` set. Polling workers are never listed by name.
const EXPECT_POLLERS_FOR: Delay = Delay::from_secs(600);
/// The most executors that a share lists.
const EXECUTORS_MAX: usize = 32;

/// The dispatcher's state of a topic that has, or once had, a limit for all partitions together.
#[derive(Debug, Default)]
pub(super) struct LimitShare {
    /// The version of the topic's settings.
    pub settings_version: u64,
    /// The committed share. Without one, the even share in the settings applies.
    pub committed_share: Option<Share>,
    /// The share that is being committed.
    proposed: Option<Share>,
    /// The latest assignment, until it is committed.
    assignment: Option<ShareAssignment>,
    pub unknown_leases: UnknownLeases,
    /// The units of rate that the topic's buckets stand for, and their rate in thousandths of a trigger per second.
    pub rate_units: u32,
    pub rate_milli_per_second: u64,
    /// Whether this leader has delivered anything since a grant last rose from zero.
    pub has_delivered_since_grant: bool,
    pub has_executor_until: Uptime,
    expects_pollers_until: Uptime,
    reporter: DemandReporter,
    /// Whether work waits, or the share or its report may change as time passes.
    pub needs_visits: bool,
}

impl LimitShare {
    /// Returns the part of a limit that holds whether or not the proposal in flight is committed. Returns `None` while
    /// the even share applies.
    fn part_in_force(&self, part: fn(&Share) -> ShareOfLimit) -> Option<ShareOfLimit> {
        let stored = self.committed_share.as_ref().map(part);
        let Some(proposed) = self.proposed.as_ref().map(part) else { return stored };
        let stored = stored.unwrap_or_default();
        Some(ShareOfLimit {
            granted: stored.granted.min(proposed.granted),
            reserved: stored.reserved.min(proposed.reserved),
        })
    }

    /// Returns whether the next leader will know that this executor may hold leases.
    fn lists_executor(&self, executor: &str, is_poll: bool) -> bool {
        let is_listed = |share: &Share| {
            share.has_unlisted_executors || (!is_poll && share.executors.iter().any(|listed| listed == executor))
        };
        self.committed_share.iter().chain(&self.proposed).all(is_listed)
    }
}

impl TopicState {
    /// Returns the number of slots that are occupied. A slot is free again when the log has decided the outcome.
    pub(super) fn slots_used(&self) -> u32 {
        let known: usize = self.lanes.iter().map(|lane| lane.leased_positions.len()).sum();
        u32::try_from(known).unwrap_or(u32::MAX).saturating_add(self.unknown_lease_count())
    }

    /// Returns the number of slots that leases of earlier leaders may occupy.
    pub(super) fn unknown_lease_count(&self) -> u32 {
        self.limit_share.as_ref().map_or(0, |limit_share| limit_share.unknown_leases.count())
    }

    /// Returns how many more deliveries the concurrency limit allows, or `None` if there is no limit.
    pub(super) fn free_concurrency_slots(&self) -> Option<u32> {
        let settings = &self.info.settings;
        match self.limit_share.as_ref().and_then(|limit_share| limit_share.part_in_force(|share| share.concurrency)) {
            Some(part) => (settings.concurrency_total > 0).then(|| part.granted.saturating_sub(self.slots_used())),
            None => (settings.concurrency_per_partition > 0)
                .then(|| settings.concurrency_per_partition.saturating_sub(self.in_flight)),
        }
    }

    /// Like `free_concurrency_slots`, but no slot is free until the share lists all of the topic's executors.
    pub(super) fn usable_concurrency_slots(&self, sessions: &Sessions) -> Option<u32> {
        let free = self.free_concurrency_slots()?;
        let Some(limit_share) = self.limit_share.as_ref().filter(|_| free > 0) else { return Some(free) };
        let mut members = self.shards.members().iter().filter_map(|member| sessions.get(member.session));
        Some(if members.all(|session| limit_share.lists_executor(&session.executor, session.is_poll)) {
            free
        } else {
            0
        })
    }

    /// Returns this partition's part of the rate, or `None` while the even share applies.
    pub(super) fn assigned_rate_share(&self) -> Option<ShareOfLimit> {
        self.limit_share.as_ref()?.part_in_force(|share| share.rate)
    }

    /// Returns whether no tokens may be taken, because the partition has no rate or is about to give some away.
    pub(super) fn is_rate_share_unusable(&self) -> bool {
        self.assigned_rate_share().is_some_and(|part| part.granted == 0 || part.reserved > part.granted)
    }

    /// Returns the tokens in the emptier of the two buckets, or 0 if the partition has no units of rate.
    pub(super) fn available_rate_tokens(&mut self, now: Uptime) -> u32 {
        let Some(limit_share) = self.limit_share.as_ref().filter(|limit_share| limit_share.rate_units > 0) else {
            return 0;
        };
        let rate_tokens = self
            .firing_bucket
            .refill_and_count_tokens(now, limit_share.rate_milli_per_second)
            .min(self.delivery_bucket.refill_and_count_tokens(now, limit_share.rate_milli_per_second));
        u32::try_from(rate_tokens).unwrap_or(u32::MAX)
    }

    /// Returns when both buckets will hold this many tokens.
    pub(super) fn time_when_rate_tokens_reach(&self, rate_tokens: u32) -> Uptime {
        let rate = self.limit_share.as_ref().map_or(0, |limit_share| limit_share.rate_milli_per_second);
        self.firing_bucket
            .time_when_tokens_available(rate_tokens.into(), rate)
            .max(self.delivery_bucket.time_when_tokens_available(rate_tokens.into(), rate))
    }

    /// Adapts the buckets to the share. Partitions pass units of a topic's rate to each other. The giver removes one
    /// token for each unit and the receiver adds one, so the cluster's total stays the same.
    fn resize_buckets(&mut self, now: Uptime) {
        let Some(ShareOfLimit { reserved: units, .. }) = self.assigned_rate_share() else { return };
        let Some(limit_share) = self.limit_share.as_deref_mut() else { return };
        for bucket in [&mut self.firing_bucket, &mut self.delivery_bucket] {
            bucket.refill_and_count_tokens(now, limit_share.rate_milli_per_second);
            if limit_share.rate_units == 0 {
                bucket.discard_all_tokens();
            }
            bucket.add_tokens(units.saturating_sub(limit_share.rate_units).into());
            bucket.take(limit_share.rate_units.saturating_sub(units).into());
        }
        let total = self.info.settings.rate_per_second_total;
        let milli = (u64::from(total) * 1_000).saturating_mul(units.into());
        limit_share.rate_units = units;
        limit_share.rate_milli_per_second = milli.checked_div(total_rate_units(total).into()).unwrap_or(0);
    }

    /// Proposes the share that is being committed. The command is idempotent.
    pub(super) fn propose_share(&self, proposals: &mut Proposals) {
        let topic = self.info.id;
        if let Some(share) = self.limit_share.as_ref().and_then(|limit_share| limit_share.proposed.clone()) {
            proposals
                .propose(CommandKind::SetShare(SetShare { topic_id: topic.0, share }), Proposal::ShareChange { topic });
        }
    }

    /// Handles the reply to a SetShare. The stored share has arrived before, through `set_share`.
    pub(super) fn finish_share_change(&mut self, now: Uptime) {
        if let Some(limit_share) = &mut self.limit_share {
            limit_share.proposed = None;
        }
        self.resize_buckets(now);
    }

    /// Notes which kinds of executor ask for the topic's work. The members of `shards` are the streams and polls that
    /// receive it.
    fn record_executors(&mut self, now: Uptime, sessions: &Sessions) {
        let Some(limit_share) = self.limit_share.as_deref_mut() else { return };
        let members = self.shards.members();
        if !members.is_empty() || self.in_flight > 0 {
            limit_share.has_executor_until = now.after(EXECUTOR_PRESENCE_TTL);
        }
        if members.iter().any(|member| sessions.get(member.session).is_some_and(|session| session.is_poll)) {
            limit_share.expects_pollers_until = now.after(EXPECT_POLLERS_FOR);
        }
    }

    /// Lists in `share` the executors that hold leases or may get some.
    fn list_executors(&self, now: Uptime, sessions: &Sessions, leases: &Leases, share: &mut Share) {
        let Some(limit_share) = &self.limit_share else { return };
        let members = self.shards.members().iter().filter_map(|member| sessions.get(member.session));
        let mut names: BTreeSet<&str> =
            members.filter(|session| !session.is_poll).map(|session| &*session.executor).collect();
        let mut has_unlisted =
            now < limit_share.expects_pollers_until || (share.has_unlisted_executors && names.is_empty());
        has_unlisted |= names.len() > EXECUTORS_MAX;
        let is_same = has_unlisted == share.has_unlisted_executors
            && (has_unlisted || names.iter().copied().eq(share.executors.iter().map(String::as_str)));
        if is_same {
            return;
        }
        let (possible_holders, may_be_unlisted) = limit_share.unknown_leases.possible_holders();
        names.extend(possible_holders);
        let positions = self.lanes.iter().flat_map(|lane| &lane.leased_positions);
        // A row that is withheld from delivery while it is aborted or completed has a lease, but no executor.
        for held in positions.filter_map(|at| leases.get(at.generation)).filter(|held| !held.executor.is_empty()) {
            has_unlisted |= held.is_poll();
            names.insert(&held.executor);
        }
        share.has_unlisted_executors = has_unlisted || may_be_unlisted || names.len() > EXECUTORS_MAX;
        share.executors =
            if share.has_unlisted_executors { Vec::new() } else { names.into_iter().map(String::from).collect() };
    }

    /// Returns the share to commit next, if it differs from the stored one.
    fn next_share(
        &mut self,
        now: Uptime,
        has_waiting_triggers: bool,
        sessions: &Sessions,
        leases: &Leases,
    ) -> Option<Share> {
        let rate_tokens = self.available_rate_tokens(now);
        let has_concurrency_limit = self.info.settings.concurrency_total > 0;
        let slots_used = if has_concurrency_limit { self.slots_used() } else { 0 };
        let limit_share = self.limit_share.as_deref_mut().filter(|limit_share| limit_share.proposed.is_none())?;
        let stored = limit_share.committed_share.clone().unwrap_or_default();
        limit_share.assignment.take_if(|assignment| {
            assignment.id <= stored.assignment_id || assignment.settings_version != limit_share.settings_version
        });
        let mut share = stored.clone();
        if let Some(assignment) = &limit_share.assignment {
            share.assignment_id = assignment.id;
            if let Some(grants) = assignment.grants {
                share.concurrency.granted = grants.concurrency_slots;
                share.rate.granted = grants.rate_units;
            }
            share.concurrency.reserved = share.concurrency.granted.max(slots_used);
            share.rate.reserved = share.rate.reserved.max(share.rate.granted);
        } else if limit_share.committed_share.is_none() {
            return None;
        }
        share.concurrency.reserved = share.concurrency.reserved.min(share.concurrency.granted.max(slots_used));
        if rate_tokens >= share.rate.reserved.saturating_sub(share.rate.granted) {
            share.rate.reserved = share.rate.granted;
        }
        // Executors that come and go while there is no work cause no writes.
        if share.concurrency.reserved > 0 && (share != stored || has_waiting_triggers || slots_used > 0) {
            self.list_executors(now, sessions, leases, &mut share);
        }
        (share != stored).then_some(share)
    }
}

impl Dispatcher {
    /// Sets the stored share of a topic, and the version of its settings. Call it after each [`Self::set_topic`].
    pub fn set_share(&mut self, now: Now, id: TopicId, settings_version: u64, share: Option<&Share>) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        let settings = &topic.info.settings;
        let is_limited = settings.concurrency_total > 0 || settings.rate_per_second_total > 0;
        if !is_limited && share.is_none() && topic.limit_share.is_none() {
            return;
        }
        self.shares.topic_ids.insert(id);
        let epoch = self.term.epoch;
        // A restore combines partitions from different moments, and may copy one share into two partitions. So the
        // grants of a share from another epoch are dropped.
        let share = share.cloned().map(|share| match share {
            Share { revision, old_longer_leases_until_ms: long_leases_until_ms, .. }
                if share.cluster_epoch != epoch =>
            {
                Share {
                    cluster_epoch: epoch,
                    revision,
                    old_longer_leases_until_ms: long_leases_until_ms,
                    ..Share::default()
                }
            }
            share => share,
        });
        let is_newly_tracked = topic.limit_share.is_none();
        let lease = topic.lease_duration();
        let limit_share = topic.limit_share.get_or_insert_default();
        if let Some(share) = share.as_ref().filter(|_| is_newly_tracked) {
            // If the topic's lease duration was shortened, an older lease may outlast the current duration.
            let longest =
                lease.max(Timestamp::from_millis(share.old_longer_leases_until_ms).saturating_since(now.time));
            limit_share.unknown_leases =
                UnknownLeases::new(share, now.uptime.after(longest).after(self.config.lease_slack));
        }
        if topic.info.settings.concurrency_total == 0 {
            limit_share.unknown_leases = UnknownLeases::default();
        }
        let granted = |share: &Option<Share>| {
            share.as_ref().map_or([false; 2], |share| [share.concurrency.granted > 0, share.rate.granted > 0])
        };
        if granted(&limit_share.committed_share)
            .into_iter()
            .zip(granted(&share))
            .any(|(before, after)| after && !before)
        {
            limit_share.has_delivered_since_grant = false;
        }
        let has_share = share.is_some();
        limit_share.settings_version = settings_version;
        limit_share.committed_share = share;
        topic.resize_buckets(now.uptime);
        if is_newly_tracked && has_share {
            // The previous leader may have spent the tokens.
            topic.firing_bucket.discard_all_tokens();
            topic.delivery_bucket.discard_all_tokens();
        }
    }

    /// Accepts an assignment of the coordinator. A report follows even if the assignment is outdated or repeated.
    pub fn assign_share(&mut self, assignment: ShareAssignment) {
        let topic =
            self.topics.find_by_name_mut(&assignment.namespace.as_str().into(), &assignment.topic.as_str().into());
        let Some(limit_share) = topic.and_then(|topic| topic.limit_share.as_deref_mut()) else { return };
        let is_new = limit_share.committed_share.as_ref().is_none_or(|share| assignment.id > share.assignment_id)
            && limit_share.assignment.as_ref().is_none_or(|known| assignment.id > known.id);
        if is_new && assignment.settings_version == limit_share.settings_version {
            limit_share.assignment = Some(assignment);
        } else {
            limit_share.reporter.must_send = true;
        }
    }

    /// Returns whether a concurrency limit counts leases of an earlier leader that no executor has presented.
    pub fn inherited_leases_occupy_concurrency(&self) -> bool {
        let mut shares = self.topics.active().filter_map(|topic| topic.limit_share.as_ref());
        shares.any(|limit_share| limit_share.unknown_leases.count() > 0)
    }

    /// Returns when a share or a report may change without an event. [`Self::next_wake`] includes it.
    pub fn next_share_change(&self) -> Option<Uptime> {
        self.shares.next_change
    }
}

/// Keeps the shares of all topics up to date.
#[derive(Debug, Default)]
pub(super) struct ShareTracker {
    /// The topics that have a [`LimitShare`].
    topic_ids: BTreeSet<TopicId>,
    /// The topics whose reports must be sent.
    unreported_ids: BTreeSet<TopicId>,
    /// When a share or a report on it may change without an event.
    next_change: Option<Uptime>,
    last_report_sequence: u64,
}

impl ShareTracker {
    pub fn forget_topic(&mut self, id: TopicId) {
        self.topic_ids.remove(&id);
    }

    /// Records that an executor has listed all its leases in a hello, the first message of its stream.
    pub fn record_all_leases_listed(topics: &mut Topics, namespace: &str, executor: &str) {
        for id in &topics.active_ids_where(|topic| topic.limit_share.is_some()) {
            if let Some(TopicState { info, limit_share: Some(limit_share), .. }) = topics.get_mut(id)
                && *info.namespace == *namespace
            {
                limit_share.unknown_leases.record_all_leases_listed(executor);
            }
        }
    }

    /// Frees the slots that leases of earlier leaders cannot occupy.
    pub fn update_unknown_leases(
        now: Uptime,
        config: &Config,
        term: &TermStart,
        topics: &mut Topics,
        source: &dyn RowSource,
    ) -> Result<(), StoreError> {
        for id in &topics.active_ids_where(|topic| topic.limit_share.is_some()) {
            if let Some(TopicState {
                lanes,
                lease_duration_history: lease_history,
                limit_share: Some(limit_share),
                ..
            }) = topics.get_mut(id)
            {
                let slack = config.lease_slack;
                limit_share.unknown_leases.scan_once_and_expire(
                    now,
                    lanes,
                    lease_history,
                    slack,
                    term.watermark_at_start,
                    source,
                )?;
            }
        }
        Ok(())
    }

    /// Proposes the changes of shares that are possible now, and updates the reports.
    #[expect(clippy::too_many_arguments, reason = "each part of the dispatcher is borrowed separately")]
    pub fn propose_changes(
        &mut self,
        now: Uptime,
        watermark: Timestamp,
        epoch: u64,
        topics: &mut Topics,
        sessions: &Sessions,
        leases: &Leases,
        proposals: &mut Proposals,
        source: &dyn RowSource,
    ) -> Result<(), StoreError> {
        self.next_change = None;
        for id in &topics.active_ids_where(|topic| topic.limit_share.is_some()) {
            let Some(topic) = topics.get_mut(id) else { continue };
            topic.record_executors(now, sessions);
            let deliverable_backlog = topic.count_due_undelivered(now, watermark, source)?;
            let next_share = topic.next_share(now, deliverable_backlog > 0, sessions, leases);
            let Some(limit_share) = topic.limit_share.as_deref_mut() else { continue };
            let is_changed = next_share.is_some();
            let expiry = limit_share.unknown_leases.expires_at();
            if let Some(share) = next_share {
                let revision = share.revision.saturating_add(1);
                limit_share.proposed = Some(Share { cluster_epoch: epoch, revision, ..share });
                topic.resize_buckets(now);
            }
            let units_to_return =
                topic.assigned_rate_share().map_or(0, |part| part.reserved.saturating_sub(part.granted));
            let returnable_at = (units_to_return > 0)
                .then(|| topic.time_when_rate_tokens_reach(units_to_return))
                .filter(|at| *at > now);
            // `update_demand` returns when the report must be updated again.
            let changes_at =
                [topic.update_demand(now, deliverable_backlog), expiry, returnable_at, topic.end_of_reservation(now)]
                    .into_iter()
                    .fold(None, earlier);
            self.next_change = earlier(self.next_change, changes_at);
            if let Some(limit_share) = &mut topic.limit_share {
                limit_share.needs_visits = changes_at.is_some() || deliverable_backlog > 0;
                self.unreported_ids.extend(limit_share.reporter.must_send.then_some(id));
            }
            if is_changed {
                topic.propose_share(proposals);
            }
        }
        Ok(())
    }
}
