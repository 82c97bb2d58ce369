//! Schedules **suspects**: jobs whose expired leases suggest that they crash executors. A suspect runs alone, so its
//! executor claims (starts) it only when idle. While it waits for that, it already takes a *slot*: it counts against
//! the topic's concurrency limit.
//!
//! To keep those slots free most of the time, all suspects of a topic are offered together. If one is not claimed soon
//! after its due time, the partition snoozes (postpones) it and all others until the next multiple of
//! `OFFER_INTERVAL_MS`, which is the same moment in all partitions.

use crate::command::{CommandKind, Retry};
use crate::dispatcher::types::FiredRow;
use crate::dispatcher::{Dispatcher, TopicState};
use crate::lane::Generation;
use crate::time::{Delay, Now, Uptime};

const OFFER_INTERVAL_MS: u64 = 15_000;
/// The time for a claim, counted from the suspect's due time.
const CLAIM_WAIT_MS: u64 = 1_000;
/// The time for the claim of a suspect that is offered late. It is enough for an executor that is already idle.
const CLAIM_WAIT_MIN_MS: u64 = 100;
/// After this many snoozes, which take five minutes, a suspect keeps its slot, and its executor starts no other work
/// before it.
const SNOOZES_MAX: u32 = 20;

/// What happens to a suspect under a concurrency limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspectPlan {
    /// It is offered, and must be claimed by this time.
    OfferUntil(Uptime),
    /// It is snoozed without an offer.
    Snooze,
    /// It is offered, and its executor starts no other work before it.
    OfferAheadOfOtherWork,
}

impl TopicState {
    /// Decides what happens to a suspect. Returns `None` if the row is no suspect, or the topic has no concurrency
    /// limit.
    pub(in crate::dispatcher) fn plan_for_crash_suspect(&self, now: Now, row: &FiredRow) -> Option<SuspectPlan> {
        if !row.runs_alone(&self.info) || self.free_concurrency_slots().is_none() {
            return None;
        }
        if row.snoozes >= SNOOZES_MAX {
            return Some(SuspectPlan::OfferAheadOfOtherWork);
        }
        if now.time.max(row.position.due) < self.snoozes_suspects_until {
            return Some(SuspectPlan::Snooze);
        }
        let overdue_ms = now.time.saturating_since(row.position.due).as_millis();
        let wait_ms = CLAIM_WAIT_MS.saturating_sub(overdue_ms).max(CLAIM_WAIT_MIN_MS);
        Some(SuspectPlan::OfferUntil(now.uptime.after(Delay::from_millis(wait_ms))))
    }
}

impl Dispatcher {
    /// Snoozes a suspect until the next time for offers. This goes through the log, so that no later leader lets the
    /// executor claim the withdrawn offer.
    pub(in crate::dispatcher) fn snooze_suspect(&mut self, now: Now, generation: Generation) {
        let Some(lease) = self.leases.get(generation) else { return };
        let until_next_offer_ms = OFFER_INTERVAL_MS - now.time.as_millis() % OFFER_INTERVAL_MS;
        if let Some(topic) = self.topics.get_mut(&lease.lane.topic()) {
            topic.snoozes_suspects_until = now.time.after(Delay::from_millis(until_next_offer_ms));
        }
        let snooze = Retry {
            delivery: Some(self.topics.delivery_ref_for(lease)),
            error: "lease expired earlier; waiting for an idle worker to run alone".to_owned(),
            retry_after_ms: until_next_offer_ms,
            snooze: true,
            ..Retry::default()
        };
        self.queue_lease_revocation(lease.lane, lease.position);
        // From here on, the delivery no longer counts against the limits of its executor and topic.
        self.mark_outcome_known(now, generation);
        // `None`: no caller waits for the result.
        self.proposals.propose_single_command(CommandKind::Retry(snooze), self.leases.get(generation), None);
    }
}
