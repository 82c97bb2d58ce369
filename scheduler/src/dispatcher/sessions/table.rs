//! The executors' open sessions, with their credit and the messages that wait to be sent: deliveries, and *verdicts*,
//! the responses to outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::dispatcher::types::{Action, Config, Delivery, OutcomeReporterId, OutcomeResult, OutcomeVerdict, SessionId};
use crate::lane::TopicId;
use crate::reply::Receipt;
use crate::time::Uptime;

/// Upper bound on the size of a delivery, excluding its row.
const DELIVERY_OVERHEAD_BYTES: usize = 512;

/// An executor's stream, or one unary poll.
#[derive(Debug, Default)]
pub struct Session {
    pub executor: Arc<str>,
    pub namespace: Arc<str>,
    pub topic_names: Vec<Arc<str>>,
    /// The subscribed topics that exist.
    pub existing_topic_ids: Vec<TopicId>,
    pub is_poll: bool,
    pub accepts_offers: bool,
    pub reports_occupancy: bool,
    pub run_alone_exempt_topics: Vec<Arc<str>>,
    /// If it knows that jobs wait to run alone: whether it was told that they are overdue.
    pub announced_overdue: Option<bool>,
    /// The number of jobs that the executor can run at once, or 0 if that is unknown.
    pub handler_count: u32,
    /// The number by which the executor identifies its process or this poll, or 0 if it gives none.
    pub process_or_poll_id: u64,
    /// Number of further deliveries that the executor allows.
    pub credit: u32,
    pub in_flight: u32,
    pub in_flight_max: u32,
    /// Bytes of deliveries that the executor still accepts. `usize::MAX` means no limit.
    pub bytes_left: usize,
    /// Whether the executor only finishes its work in flight, and gets no new deliveries.
    pub draining: bool,
    /// Whether its shards were moved to other executors until it responds again.
    pub stalled: bool,
    /// Since when it has accepted no deliveries. Meaningful only while `free_credit()` is 0.
    pub out_of_credit_since: Uptime,
    /// Deliveries collected during the current call of `Dispatcher::poll`.
    pub outbox: Vec<Delivery>,
    pub outbox_bytes: usize,
    pub delivery_count: u64,
    pub lost_lease_count: u64,
}

impl Session {
    /// Returns how many deliveries it accepts now.
    pub fn free_credit(&self) -> u32 {
        if self.draining || self.bytes_left == 0 {
            0
        } else {
            self.credit.min(self.in_flight_max.saturating_sub(self.in_flight))
        }
    }

    /// Returns whether it takes a topic's jobs that must run alone only by reporting that it is idle.
    pub fn reports_occupancy_for(&self, topic: &Arc<str>) -> bool {
        self.reports_occupancy && !self.run_alone_exempt_topics.contains(topic)
    }

    pub fn can_own_shards(&self) -> bool {
        !self.draining && !self.stalled
    }
}

#[derive(Debug, Default)]
pub struct Sessions {
    by_id: BTreeMap<SessionId, Session>,
    /// The sessions that are not polls, by namespace and executor. An executor has at most one.
    streams: BTreeMap<(Arc<str>, Arc<str>), SessionId>,
    last_id: u64,
    /// Sessions with deliveries in their outbox.
    unflushed: BTreeSet<SessionId>,
    /// Verdicts that wait to be sent, including those for unary calls.
    unsent_outcome_results: BTreeMap<OutcomeReporterId, Vec<OutcomeResult>>,
    poll_deliveries: u64,
}

impl Sessions {
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(&id)
    }

    pub fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.by_id.get_mut(&id)
    }

    pub fn find_stream(&self, namespace: &Arc<str>, executor: &Arc<str>) -> Option<SessionId> {
        self.streams.get(&(namespace.clone(), executor.clone())).copied()
    }

    /// Returns the sessions in order of opening.
    pub fn iter(&self) -> impl Iterator<Item = (&SessionId, &Session)> {
        self.by_id.iter()
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.by_id.values_mut()
    }

    pub fn insert(&mut self, session: Session) -> SessionId {
        self.last_id += 1;
        let id = SessionId(self.last_id);
        if !session.is_poll {
            self.streams.insert((session.namespace.clone(), session.executor.clone()), id);
        }
        self.by_id.insert(id, session);
        id
    }

    /// Removes a session, and drops its unsent verdicts.
    pub fn remove(&mut self, id: SessionId) -> Option<Session> {
        self.unsent_outcome_results.remove(&OutcomeReporterId::Session(id));
        let session = self.by_id.remove(&id)?;
        if !session.is_poll {
            self.streams.remove(&(session.namespace.clone(), session.executor.clone()));
        }
        Some(session)
    }

    /// Returns the number of deliveries that went to unary polls.
    pub fn poll_deliveries(&self) -> u64 {
        self.poll_deliveries
    }

    /// Returns how many deliveries the session accepts now.
    pub fn free_credit(&self, session: SessionId) -> u32 {
        self.by_id.get(&session).map_or(0, Session::free_credit)
    }

    /// Charges a delivery to the session's credit, and puts it into the outbox, which is sent when full. Returns the
    /// remaining [`Session::free_credit`], or `None` if the session is closed.
    pub fn charge_credit_and_enqueue(
        &mut self,
        id: SessionId,
        delivery: Delivery,
        now: Uptime,
        config: &Config,
        actions: &mut Vec<Action>,
    ) -> Option<u32> {
        let session = self.by_id.get_mut(&id)?;
        let bytes = delivery.row.encoded_trigger.len();
        session.credit -= 1;
        session.in_flight += 1;
        session.delivery_count += 1;
        self.poll_deliveries += u64::from(session.is_poll);
        if session.bytes_left != usize::MAX {
            session.bytes_left = session.bytes_left.saturating_sub(bytes + DELIVERY_OVERHEAD_BYTES);
        }
        let free_credit = session.free_credit();
        if free_credit == 0 {
            session.out_of_credit_since = now;
        }
        if session.outbox.is_empty() {
            self.unflushed.insert(id);
        }
        session.outbox_bytes += bytes;
        session.outbox.push(delivery);
        if session.outbox.len() >= config.batch_rows_max || session.outbox_bytes >= config.batch_bytes_max {
            session.outbox_bytes = 0;
            actions.push(Action::Deliver { session: id, deliveries: std::mem::take(&mut session.outbox) });
        }
        Some(free_credit)
    }

    /// Sends the deliveries that have accumulated in the outboxes.
    pub fn flush_deliveries(&mut self, actions: &mut Vec<Action>) {
        for id in std::mem::take(&mut self.unflushed) {
            if let Some(session) = self.by_id.get_mut(&id)
                && !session.outbox.is_empty()
            {
                session.outbox_bytes = 0;
                actions.push(Action::Deliver { session: id, deliveries: std::mem::take(&mut session.outbox) });
            }
        }
    }

    /// Queues the verdict on the outcome with this sequence number, unless its session is closed.
    pub fn queue_verdict(
        &mut self,
        to: OutcomeReporterId,
        sequence: u64,
        verdict: OutcomeVerdict,
        receipt: Option<Receipt>,
    ) {
        if let OutcomeReporterId::Session(session) = to
            && !self.by_id.contains_key(&session)
        {
            return;
        }
        self.unsent_outcome_results.entry(to).or_default().push(OutcomeResult { sequence, verdict, receipt });
    }

    pub fn flush_outcome_results(&mut self, actions: &mut Vec<Action>) {
        for (to, results) in std::mem::take(&mut self.unsent_outcome_results) {
            actions.push(Action::SendVerdicts { to, results });
        }
    }
}
