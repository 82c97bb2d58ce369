//! Keeps suspects from blocking a concurrency limit at executors that accept offers but report no occupancy.
//!
//! Such an executor keeps a suspect until it is idle, and the suspect occupies a slot meanwhile. So a partition offers
//! it one suspect of a topic at a time. That alone is not enough, because the suspects of different partitions can
//! still fill all slots. So an offer that is not claimed soon is withdrawn, and the partition makes no other until a
//! time that is the same in all partitions.
//!
//! If suspects are overdue, and no executor that reports is draining for them, one offer stays and drains its executor.
//! That is the executor with the lowest name, so that all partitions choose the same one.

use std::sync::Arc;

use super::earlier;
use super::suspects::DRAIN_MAX;
use crate::command::{CommandKind, Retry};
use crate::dispatcher::leases::Lease;
use crate::dispatcher::sessions::Session;
use crate::dispatcher::{Dispatcher, TopicState};
use crate::lane::Position;
use crate::time::{Delay, Now, Timestamp, Uptime};

/// A pause between offers ends at the next multiple of this.
const OFFER_INTERVAL_MS: u64 = 15_000;
/// The time for a claim, counted from when the suspect could first be offered.
const CLAIM_WAIT_MS: u64 = 1_000;
/// The time for the claim of a suspect that is offered late. It is enough for an executor that is already idle.
const CLAIM_WAIT_MIN_MS: u64 = 100;

/// The offers of one topic's suspects to such executors.
#[derive(Debug, Default)]
pub(in crate::dispatcher) struct TimedOffers {
    unclaimed: Option<TimedOffer>,
    paused_until: Timestamp,
    /// Since when the suspect of the last withdrawn offer has waited. Its due time has lost that information.
    withdrawn_waits_since: Timestamp,
    /// The executor to drain. It asks for no work while it drains, so it stays the candidate for that long.
    drain_candidate: Arc<str>,
    drain_candidate_expires_at: Uptime,
}

#[derive(Clone, Copy, Debug)]
struct TimedOffer {
    position: Position,
    /// `None` if the offer drains its executor.
    claim_by: Option<Uptime>,
}

impl TimedOffers {
    pub(super) fn has_unclaimed(&self) -> bool {
        self.unclaimed.is_some()
    }

    pub(super) fn is_draining(&self) -> bool {
        self.unclaimed.is_some_and(|offer| offer.claim_by.is_none())
    }

    pub(super) fn consider_for_drain(&mut self, now: Uptime, executor: &Arc<str>) {
        if *executor <= self.drain_candidate || self.drain_candidate_expires_at <= now {
            self.drain_candidate = executor.clone();
            self.drain_candidate_expires_at = now.after(DRAIN_MAX);
        }
    }

    /// Records the offer of the suspect at this position.
    pub(super) fn open(&mut self, now: Now, position: Position, drains: bool) {
        let delayed_ms = now.time.saturating_since(position.due.max(self.paused_until)).as_millis();
        let claim_wait = Delay::from_millis(CLAIM_WAIT_MS.saturating_sub(delayed_ms).max(CLAIM_WAIT_MIN_MS));
        self.unclaimed = Some(TimedOffer { position, claim_by: (!drains).then(|| now.uptime.after(claim_wait)) });
    }

    /// Returns since when the suspect at this position has waited, regardless of withdrawn offers.
    pub(super) fn waits_since(&self, position: Position) -> Timestamp {
        if position.due < self.paused_until { position.due.min(self.withdrawn_waits_since) } else { position.due }
    }

    fn begin_pause(&mut self, now: Now, withdrawn: Position) {
        self.withdrawn_waits_since = self.waits_since(withdrawn);
        let pause_ms = OFFER_INTERVAL_MS - now.time.as_millis() % OFFER_INTERVAL_MS;
        self.paused_until = now.time.after(Delay::from_millis(pause_ms));
    }

    /// Returns when the pause between offers ends, if there is one.
    pub(super) fn pause_end(&self, now: Now) -> Option<Uptime> {
        (now.time < self.paused_until).then(|| now.uptime.after(self.paused_until.saturating_since(now.time)))
    }
}

impl TopicState {
    pub(super) fn needs_timed_offers(&self, session: &Session) -> bool {
        session.accepts_offers && !session.reports_occupancy && self.free_concurrency_slots().is_some()
    }

    pub(super) fn should_drain_by_offer(&self, now: Now, session: &Session) -> bool {
        let is_candidate = self.timed_offers.drain_candidate == session.executor;
        is_candidate && self.has_overdue_suspect(now) && !self.has_reporting_drain(now.uptime)
    }

    /// Returns whether an executor may get a suspect now, without reporting that it is idle.
    pub(super) fn may_send_suspect_to(&self, now: Now, session: &Session) -> bool {
        if self.needs_timed_offers(session) {
            let is_paused = self.timed_offers.pause_end(now).is_some();
            !self.timed_offers.has_unclaimed() && (!is_paused || self.should_drain_by_offer(now, session))
        } else {
            !session.reports_occupancy_for(&self.info.name)
        }
    }
}

impl Dispatcher {
    /// Forgets the offers that were claimed or have ended, and withdraws those that are late or no longer needed.
    pub(super) fn close_timed_offers(&mut self, now: Now) {
        for id in self.topics.active_ids_where(|topic| topic.timed_offers.has_unclaimed()) {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            let has_reporting_drain = topic.has_reporting_drain(now.uptime);
            let is_over = |offer: &mut TimedOffer| offer.claim_by.map_or(has_reporting_drain, |end| end <= now.uptime);
            let offers = &mut topic.timed_offers;
            offers.unclaimed.take_if(|offer| !self.leases.get(offer.position.generation).is_some_and(Lease::is_offer));
            match offers.unclaimed.take_if(is_over) {
                Some(offer) => {
                    offers.begin_pause(now, offer.position);
                    self.withdraw_offer(now, offer.position);
                }
                None => {
                    let claim_by = offers.unclaimed.and_then(|offer| offer.claim_by);
                    self.delivery.wake_at = earlier(self.delivery.wake_at, claim_by);
                }
            }
        }
    }

    /// Snoozes the suspect without a delay, so that an executor that reports can still take it. The snooze goes through
    /// the log, so that no later leader accepts a claim of the offer.
    fn withdraw_offer(&mut self, now: Now, position: Position) {
        let Some(lease) = self.leases.get(position.generation) else { return };
        let snooze = Retry {
            delivery: Some(self.topics.delivery_ref_for(lease)),
            error: "lease expired earlier; waiting for an idle worker to run alone".to_owned(),
            snooze: true,
            retry_immediately: true,
            ..Retry::default()
        };
        self.queue_lease_revocation(lease.lane, position);
        self.mark_outcome_known(now, position.generation);
        // `None`: no caller waits for the result.
        self.proposals.propose_single_command(CommandKind::Retry(snooze), self.leases.get(position.generation), None);
    }
}
