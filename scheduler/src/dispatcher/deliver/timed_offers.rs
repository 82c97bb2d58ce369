//! Keeps suspects from blocking a concurrency limit at executors that accept offers but report no occupancy, such as
//! those of release 0.5.0.
//!
//! Such an executor keeps a suspect until it is idle, and the suspect occupies a slot meanwhile. So a partition offers
//! it one suspect of a topic at a time. That alone is not enough, because the suspects of different partitions can
//! still fill all slots. So an offer that is not claimed soon is withdrawn, and the partition makes no other until a
//! time that is the same in all partitions. Only the offer of an overdue suspect stays, and it drains its executor.

use super::earlier;
use crate::command::{CommandKind, Retry};
use crate::dispatcher::leases::Lease;
use crate::dispatcher::sessions::Session;
use crate::dispatcher::{Dispatcher, TopicState};
use crate::lane::{Position, TopicId};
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
}

#[derive(Clone, Copy, Debug)]
struct TimedOffer {
    position: Position,
    /// `None` for an overdue suspect.
    claim_by: Option<Uptime>,
}

impl TimedOffers {
    pub fn has_unclaimed(&self) -> bool {
        self.unclaimed.is_some()
    }

    /// Records the offer of the suspect at this position.
    pub(super) fn open(&mut self, now: Now, position: Position, is_overdue: bool) {
        let delayed_ms = now.time.saturating_since(position.due.max(self.paused_until)).as_millis();
        let claim_wait = Delay::from_millis(CLAIM_WAIT_MS.saturating_sub(delayed_ms).max(CLAIM_WAIT_MIN_MS));
        self.unclaimed = Some(TimedOffer { position, claim_by: (!is_overdue).then(|| now.uptime.after(claim_wait)) });
    }

    /// Returns since when the suspect at this position has waited, regardless of withdrawn offers.
    pub(super) fn waits_since(&self, position: Position) -> Timestamp {
        if position.due < self.paused_until { position.due.min(self.withdrawn_waits_since) } else { position.due }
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

    /// Returns whether an executor may get a suspect now, without reporting that it is idle.
    pub(super) fn may_send_suspect_to(&self, now: Now, session: &Session) -> bool {
        if self.needs_timed_offers(session) {
            !self.timed_offers.has_unclaimed() && self.timed_offers.pause_end(now).is_none()
        } else {
            !session.reports_occupancy_for(&self.info.name)
        }
    }
}

impl Dispatcher {
    /// Forgets the offers that were claimed or have ended, and withdraws those whose time is over.
    pub(super) fn close_timed_offers(&mut self, now: Now) {
        for id in self.topics.active_ids_where(|topic| topic.timed_offers.has_unclaimed()) {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            let is_unclaimed = |lease: &Lease| lease.is_awaiting_outcome() && lease.is_offer;
            let offers = &mut topic.timed_offers;
            offers.unclaimed.take_if(|offer| !self.leases.get(offer.position.generation).is_some_and(is_unclaimed));
            match offers.unclaimed.take_if(|offer| offer.claim_by.is_some_and(|time| time <= now.uptime)) {
                Some(offer) => self.withdraw_offer(now, id, offer.position),
                None => {
                    let claim_by = offers.unclaimed.and_then(|offer| offer.claim_by);
                    self.delivery.wake_at = earlier(self.delivery.wake_at, claim_by);
                }
            }
        }
    }

    /// Begins a pause, and snoozes the suspect without a delay, so that an executor that reports can still take it. The
    /// snooze goes through the log, so that no later leader accepts a claim of the offer.
    fn withdraw_offer(&mut self, now: Now, id: TopicId, position: Position) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        let offers = &mut topic.timed_offers;
        offers.withdrawn_waits_since = offers.waits_since(position);
        let pause_ms = OFFER_INTERVAL_MS - now.time.as_millis() % OFFER_INTERVAL_MS;
        offers.paused_until = now.time.after(Delay::from_millis(pause_ms));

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
