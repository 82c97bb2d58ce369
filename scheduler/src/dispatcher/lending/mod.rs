//! Keeps deliveries within this partition's [share](crate::shares) of a topic's limits, and commits the changes that
//! the coordinator assigns.
//!
//! A decrease binds from the moment at which it is proposed, and an increase only when it is committed.

mod demand;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::deliver::earlier;
use super::inherited::Inherited;
use super::leases::Leases;
use super::outcomes::Proposal;
use super::types::RowSource;
use super::{Dispatcher, Sessions, TopicState};
use crate::command::{Kind, Part, SetShare, Share};
use crate::lane::TopicId;
use crate::shares::{Assignment, rate_units};
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use demand::Reporting;

/// How long a topic counts as having an executor after its last session or waiting poll.
pub(super) const ATTENDED_FOR: Delay = Delay::from_secs(10);
/// How long after a poll the share still allows for polling workers.
const POLLED_FOR: Delay = Delay::from_secs(600);
/// The most executors that a share lists.
const EXECUTORS_MAX: usize = 32;

/// The dispatcher's state of a topic that has, or once had, a limit for all partitions together.
#[derive(Debug, Default)]
pub(super) struct Lending {
    /// The version of the topic's settings.
    pub version: u64,
    /// The committed share. Without one, the even share in the settings applies.
    pub stored: Option<Share>,
    /// The share that is being committed.
    proposed: Option<Share>,
    /// The latest assignment, until it is committed.
    assignment: Option<Assignment>,
    pub inherited: Inherited,
    /// The units of rate that the topic's buckets stand for, and their rate in thousandths of a trigger per second.
    pub units: u32,
    pub rate_milli: u64,
    pub has_delivered: bool,
    pub attended_until: Uptime,
    polled_until: Uptime,
    reporting: Reporting,
}

impl Lending {
    /// Returns the part of a limit that holds whether or not the proposal in flight is committed. Returns `None` while
    /// the even share applies.
    fn in_force(&self, part: fn(&Share) -> Part) -> Option<Part> {
        let stored = self.stored.as_ref().map(part);
        let Some(proposed) = self.proposed.as_ref().map(part) else { return stored };
        let stored = stored.unwrap_or_default();
        Some(Part { granted: stored.granted.min(proposed.granted), owned: stored.owned.min(proposed.owned) })
    }

    /// Returns whether the next leader will know that this executor may hold leases.
    fn lists(&self, executor: &str, is_poll: bool) -> bool {
        let lists =
            |share: &Share| share.has_unlisted || (!is_poll && share.executors.iter().any(|listed| listed == executor));
        self.stored.iter().chain(&self.proposed).all(lists)
    }
}

impl TopicState {
    /// Returns the number of slots that are occupied. A slot is free again when the log has decided the outcome.
    pub(super) fn slots_used(&self) -> u32 {
        let known: usize = self.lanes.iter().map(|lane| lane.held.len()).sum();
        let unknown = self.lending.as_ref().map_or(0, |lending| lending.inherited.count());
        u32::try_from(known).unwrap_or(u32::MAX).saturating_add(unknown)
    }

    /// Returns how many more deliveries the concurrency limit allows, or `None` if there is no limit.
    pub(super) fn slots_free(&self) -> Option<u32> {
        let settings = &self.info.settings;
        match self.lending.as_ref().and_then(|lending| lending.in_force(|share| share.slots)) {
            Some(part) => (settings.concurrency_total > 0).then(|| part.granted.saturating_sub(self.slots_used())),
            None => (settings.concurrency_max > 0).then(|| settings.concurrency_max.saturating_sub(self.working)),
        }
    }

    /// Like `slots_free`, but no slot is free until the share lists all of the topic's executors.
    pub(super) fn slots_usable(&self, sessions: &Sessions) -> Option<u32> {
        let free = self.slots_free()?;
        let Some(lending) = self.lending.as_ref().filter(|_| free > 0) else { return Some(free) };
        let mut members = self.shards.members().iter().filter_map(|member| sessions.get(&member.session));
        Some(if members.all(|session| lending.lists(&session.executor, session.poll)) { free } else { 0 })
    }

    /// Returns this partition's part of the rate, or `None` while the even share applies.
    pub(super) fn rate_part(&self) -> Option<Part> {
        self.lending.as_ref()?.in_force(|share| share.rate)
    }

    /// Returns whether no tokens may be taken, because the partition has no rate or is about to give some away.
    pub(super) fn is_rate_closed(&self) -> bool {
        self.rate_part().is_some_and(|part| part.granted == 0 || part.owned > part.granted)
    }

    /// Returns how many tokens both buckets hold, under a share of the rate.
    pub(super) fn tokens(&mut self, now: Uptime) -> u32 {
        let Some(lending) = self.lending.as_ref().filter(|lending| lending.units > 0) else { return 0 };
        let tokens = self.bucket.fill(now, lending.rate_milli).min(self.delivery_bucket.fill(now, lending.rate_milli));
        u32::try_from(tokens).unwrap_or(u32::MAX)
    }

    /// Returns when both buckets will hold this many tokens.
    pub(super) fn tokens_at(&self, tokens: u32) -> Uptime {
        let rate = self.lending.as_ref().map_or(0, |lending| lending.rate_milli);
        self.bucket.holds_at(tokens.into(), rate).max(self.delivery_bucket.holds_at(tokens.into(), rate))
    }

    /// Adapts the buckets to the share. Each unit moves with one token, so a move neither adds nor loses deliveries.
    fn resize_buckets(&mut self, now: Uptime) {
        let Some(Part { owned: units, .. }) = self.rate_part() else { return };
        let Some(lending) = self.lending.as_deref_mut() else { return };
        for bucket in [&mut self.bucket, &mut self.delivery_bucket] {
            bucket.fill(now, lending.rate_milli);
            if lending.units == 0 {
                bucket.empty();
            }
            bucket.put_back(units.saturating_sub(lending.units).into());
            bucket.take(lending.units.saturating_sub(units).into());
        }
        let total = self.info.settings.rate_per_second_total;
        let milli = (u64::from(total) * 1_000).saturating_mul(units.into());
        (lending.units, lending.rate_milli) = (units, milli.checked_div(rate_units(total).into()).unwrap_or(0));
    }

    /// Notes which kinds of executor ask for the topic's work.
    fn note_executors(&mut self, now: Uptime, sessions: &Sessions) {
        let Some(lending) = self.lending.as_deref_mut() else { return };
        let members = self.shards.members();
        if !members.is_empty() || self.working > 0 {
            lending.attended_until = now.after(ATTENDED_FOR);
        }
        if members.iter().any(|member| sessions.get(&member.session).is_some_and(|session| session.poll)) {
            lending.polled_until = now.after(POLLED_FOR);
        }
    }

    /// Lists in `share` the executors that hold leases or may get some.
    fn list_executors(&self, now: Uptime, sessions: &Sessions, leases: &Leases, share: &mut Share) {
        let Some(lending) = &self.lending else { return };
        let members = self.shards.members().iter().filter_map(|member| sessions.get(&member.session));
        let mut names: BTreeSet<&str> = members.filter(|open| !open.poll).map(|open| &*open.executor).collect();
        let mut has_unlisted = now < lending.polled_until || (share.has_unlisted && names.is_empty());
        has_unlisted |= names.len() > EXECUTORS_MAX;
        let is_same = has_unlisted == share.has_unlisted
            && (has_unlisted || names.iter().copied().eq(share.executors.iter().map(String::as_str)));
        if is_same {
            return;
        }
        let (absent, may_be_unlisted) = lending.inherited.holders();
        names.extend(absent);
        let positions = self.lanes.iter().flat_map(|lane| &lane.held);
        // A withheld row has no executor.
        for held in positions.filter_map(|at| leases.get(at.generation)).filter(|held| !held.executor.is_empty()) {
            has_unlisted |= held.poll;
            names.insert(&held.executor);
        }
        share.has_unlisted = has_unlisted || may_be_unlisted || names.len() > EXECUTORS_MAX;
        share.executors = if share.has_unlisted { Vec::new() } else { names.into_iter().map(String::from).collect() };
    }

    /// Returns the share to commit next, if it differs from the stored one.
    fn next_share(&mut self, now: Uptime, has_waiting: bool, sessions: &Sessions, leases: &Leases) -> Option<Share> {
        let (tokens, is_bounded) = (self.tokens(now), self.info.settings.concurrency_total > 0);
        let used = if is_bounded { self.slots_used() } else { 0 };
        let lending = self.lending.as_deref_mut().filter(|lending| lending.proposed.is_none())?;
        let stored = lending.stored.clone().unwrap_or_default();
        lending
            .assignment
            .take_if(|assignment| assignment.id <= stored.assignment || assignment.version != lending.version);
        let mut share = stored.clone();
        if let Some(assignment) = &lending.assignment {
            share.assignment = assignment.id;
            if let Some(grants) = assignment.grants {
                (share.slots.granted, share.rate.granted) = (grants.slots, grants.rate);
            }
            share.slots.owned = share.slots.granted.max(used);
            share.rate.owned = share.rate.owned.max(share.rate.granted);
        } else if lending.stored.is_none() {
            return None;
        }
        share.slots.owned = share.slots.owned.min(share.slots.granted.max(used));
        if tokens >= share.rate.owned.saturating_sub(share.rate.granted) {
            share.rate.owned = share.rate.granted;
        }
        // Executors that come and go while there is no work cause no writes.
        if share.slots.owned > 0 && (share != stored || has_waiting || used > 0) {
            self.list_executors(now, sessions, leases, &mut share);
        }
        (share != stored).then_some(share)
    }
}

impl Dispatcher {
    /// Sets the stored share of a topic, and the version of its settings. Call it after each [`Self::set_topic`].
    pub fn set_share(&mut self, now: Now, id: TopicId, version: u64, share: Option<&Share>) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        let settings = &topic.info.settings;
        let is_limited = settings.concurrency_total > 0 || settings.rate_per_second_total > 0;
        if !is_limited && share.is_none() && topic.lending.is_none() {
            return;
        }
        self.lent.insert(id);
        let epoch = self.term.epoch;
        // A restore combines partitions from different moments, and may copy one share into two partitions.
        let share = share.cloned().map(|share| match share {
            Share { revision, long_leases_until_ms, .. } if share.epoch != epoch => {
                Share { epoch, revision, long_leases_until_ms, ..Share::default() }
            }
            share => share,
        });
        let (is_first, lease) = (topic.lending.is_none(), topic.lease());
        let lending = topic.lending.get_or_insert_default();
        if let Some(share) = share.as_ref().filter(|_| is_first) {
            let longest = lease.max(Timestamp::from_millis(share.long_leases_until_ms).since(now.time));
            lending.inherited = Inherited::new(share, now.up.after(longest).after(self.config.lease_slack));
        }
        if topic.info.settings.concurrency_total == 0 {
            lending.inherited = Inherited::default();
        }
        let granted = |share: &Option<Share>| {
            share.as_ref().map_or([false; 2], |share| [share.slots.granted > 0, share.rate.granted > 0])
        };
        if granted(&lending.stored).into_iter().zip(granted(&share)).any(|(before, after)| after && !before) {
            lending.has_delivered = false;
        }
        let has_share = share.is_some();
        (lending.version, lending.stored) = (version, share);
        topic.resize_buckets(now.up);
        if is_first && has_share {
            // The previous leader may have spent the tokens.
            topic.bucket.empty();
            topic.delivery_bucket.empty();
        }
    }

    /// Accepts an assignment of the coordinator. A report follows even if the assignment is outdated or repeated.
    pub fn assign_share(&mut self, assignment: Assignment) {
        let name: (Arc<str>, Arc<str>) =
            (Arc::from(assignment.namespace.as_str()), Arc::from(assignment.topic.as_str()));
        let topic = self.names.get(&name).and_then(|id| self.topics.get_mut(id));
        let Some(lending) = topic.and_then(|topic| topic.lending.as_deref_mut()) else { return };
        let is_new = lending.stored.as_ref().is_none_or(|share| assignment.id > share.assignment)
            && lending.assignment.as_ref().is_none_or(|known| assignment.id > known.id);
        if is_new && assignment.version == lending.version {
            lending.assignment = Some(assignment);
        } else {
            lending.reporting.is_due = true;
        }
    }

    /// Returns whether a concurrency limit counts leases of an earlier leader that no executor has presented.
    pub fn has_unknown_leases(&self) -> bool {
        let mut lendings = self.lent.iter().filter_map(|id| self.topics.get(id)?.lending.as_ref());
        lendings.any(|lending| lending.inherited.count() > 0)
    }

    /// Returns when a share or a report may change without an event. [`Self::next_wake`] includes it.
    pub fn next_share_change(&self) -> Option<Uptime> {
        self.shares_at
    }

    /// Records that an executor has listed all its leases in a hello.
    pub(super) fn greet(&mut self, namespace: &str, executor: &str) {
        for id in &self.lent {
            if let Some(TopicState { info, lending: Some(lending), .. }) = self.topics.get_mut(id)
                && *info.namespace == *namespace
            {
                lending.inherited.greet(executor);
            }
        }
    }

    /// Frees the slots that leases of earlier leaders cannot occupy.
    pub(super) fn update_inherited(&mut self, now: Uptime, source: &dyn RowSource) -> Result<(), StoreError> {
        for id in &self.lent {
            if let Some(TopicState { lanes, former_leases, lending: Some(lending), .. }) = self.topics.get_mut(id) {
                let slack = self.config.lease_slack;
                lending.inherited.update(now, lanes, former_leases, slack, self.term.watermark, source)?;
            }
        }
        Ok(())
    }

    /// Proposes the changes of shares that are possible now, and updates the reports.
    pub(super) fn lend(&mut self, now: Uptime, source: &dyn RowSource) -> Result<(), StoreError> {
        self.shares_at = None;
        for id in self.lent.clone() {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            topic.note_executors(now, &self.sessions);
            let waiting = topic.count_waiting(self.watermark, source)?;
            let changed = topic.next_share(now, waiting > 0, &self.sessions, &self.leases);
            let Some(lending) = topic.lending.as_deref_mut() else { continue };
            let (is_changed, expiry) = (changed.is_some(), lending.inherited.until());
            if let Some(share) = changed {
                let (epoch, revision) = (self.term.epoch, share.revision.saturating_add(1));
                lending.proposed = Some(Share { epoch, revision, ..share });
                topic.resize_buckets(now);
            }
            let owed = topic.rate_part().map_or(0, |part| part.owned.saturating_sub(part.granted));
            let repaid = (owed > 0).then(|| topic.tokens_at(owed)).filter(|at| *at > now);
            self.shares_at = [topic.measure(now, waiting), expiry, repaid].into_iter().fold(self.shares_at, earlier);
            if is_changed {
                self.propose_share(id);
            }
        }
        Ok(())
    }

    /// Proposes the share that is being committed. The command is idempotent.
    pub(super) fn propose_share(&mut self, id: TopicId) {
        if let Some(share) = self.topics.get(&id).and_then(|topic| topic.lending.as_ref()?.proposed.clone()) {
            self.propose(Kind::SetShare(SetShare { topic: id.0, share }), Proposal::Share { topic: id });
        }
    }

    /// Handles the reply to a SetShare. The stored share has arrived before, through `set_share`.
    pub(super) fn decided_share(&mut self, now: Uptime, id: TopicId) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        if let Some(lending) = &mut topic.lending {
            lending.proposed = None;
        }
        topic.resize_buckets(now);
    }
}
