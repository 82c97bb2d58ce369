//! Work that was dispatched and never started goes back into its lane. That needs no log entry and uses no attempt.
//!
//! A connection that seems to have lost a delivery may still have carried it. So the next delivery states that an
//! earlier one may have had an effect, unless the holder of the lease has guaranteed that it had none.

use super::{DeliverySideEffect, Dispatcher, Lease};
use crate::dispatcher::types::{SessionId, WaitCause};
use crate::lane::Generation;
use crate::time::{Now, Timestamp};

impl Dispatcher {
    /// Closes the session of a poll whose caller hung up before the response, and takes back all its deliveries.
    pub fn abandon_poll(&mut self, now: Now, session: SessionId) {
        self.close_session(session);
        for generation in self.leases.generations_where(|held| held.is_awaiting_outcome() && held.session == session) {
            self.take_back_for_redelivery(now, generation, DeliverySideEffect::PossibleEffect);
        }
    }

    /// Takes back the deliveries of the polls whose responses this executor reports as lost. The executor chooses a
    /// poll's id. The poll's session and leases store it in `process_or_poll_id`, which is 0 if the executor gave none.
    pub fn take_back_lost_polls(&mut self, now: Now, namespace: &str, executor: &str, poll_ids: &[u64]) {
        if poll_ids.is_empty() {
            return;
        }
        // The node that served such a poll may hang with its session open, which would get the work again.
        let lost_sessions = self.sessions.iter().filter(|(_, session)| {
            let is_same_executor = *session.executor == *executor && *session.namespace == *namespace;
            is_same_executor
                && session.is_poll
                && session.process_or_poll_id != 0
                && poll_ids.contains(&session.process_or_poll_id)
        });
        for session in lost_sessions.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close_session(session);
        }
        let lost_leases = self.leases.generations_where(|held| {
            held.is_awaiting_outcome()
                && held.is_poll()
                && held.process_or_poll_id != 0
                && poll_ids.contains(&held.process_or_poll_id)
                && *held.executor == *executor
                && self.topics.namespace_of(held.lane).is_some_and(|lane_namespace| **lane_namespace == *namespace)
        });
        for generation in lost_leases {
            self.take_back_for_redelivery(now, generation, DeliverySideEffect::PossibleEffect);
        }
    }

    /// Ends a lease, and makes the lane read its row again before dispatching any later row.
    pub(in crate::dispatcher) fn take_back_for_redelivery(
        &mut self,
        now: Now,
        generation: Generation,
        effect: DeliverySideEffect,
    ) {
        let Some(&Lease { lane: lane_id, position, started_at: started, .. }) = self.leases.get(generation) else {
            return;
        };
        self.remove_lease(now, generation);
        if let Some(lane) = self.topics.lane_mut(lane_id) {
            // `put_back_row` drops the lane's ready rows: those that are in memory and wait for an executor.
            self.total_ready_bytes -= lane.ready_bytes;
            // Converts the lease's start from the monotonic clock to a timestamp.
            let delivered_ms = now.time.as_millis().saturating_sub(now.uptime.saturating_since(started).as_millis());
            lane.put_back_row(position, effect, Timestamp::from_millis(delivered_ms));
            // The delay of the next delivery is attributed to busy executors.
            lane.delivery_wait_cause = Some(WaitCause::NoCredit);
        }
    }
}
