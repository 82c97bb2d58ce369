//! The state of an executor at one partition, and the messages that it has to send there.
//!
//! A stream begins with the executor's *hello*, which lists the leases that it holds, and the server's *welcome*. A
//! *release* is the report that returns a delivery unstarted, and a *result* is the server's response to a report. A
//! *drain* asks the server to send no more deliveries.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto::v1::work_request::Message;
use proto::v1::{Delivery, Drain, Extend, HeldLease, OutcomeReport, Release, WorkRequest, delivery_outcome};

use super::Action;
use super::connection::LeaderConnection;
use super::credit_window::CreditWindow;
use super::outbox::{MESSAGE_BYTES_MAX, Outbox};

/// The longest wait for the server to confirm a drain.
const DRAIN_CONFIRMATION_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct PartitionState {
    pub connection: LeaderConnection,
    pub outbox: Outbox,
    pub credit_window: CreditWindow,
    /// The number of deliveries that were dropped without an accepted report. A leader may still count them as held,
    /// for example if a deposed leader declined to adopt them.
    pub dropped_without_report_count: u64,
    /// Set while deliveries that the server sent before it saw the drain may still arrive.
    pub drain_unconfirmed_until: Option<Duration>,
    /// Whether the server has announced on this stream that jobs wait to run alone.
    pub wants_occupancy: bool,
    /// Whether it last announced that jobs have waited too long to run alone.
    pub has_overdue_jobs: bool,
    /// The leases to extend with the next flush. The index is the value of the request's flag `not_started`, which
    /// means that the handlers have not started, so the maximum run time does not count yet.
    pending_extensions: [Vec<HeldLease>; 2],
}

impl PartitionState {
    /// Reports the outcome of a delivery, which frees its credit.
    pub fn queue_report(&mut self, delivery: Arc<Delivery>, outcome: delivery_outcome::Outcome) {
        self.credit_window.on_delivery_ended();
        self.outbox.push(delivery, outcome);
    }

    /// Returns a delivery that has not started to the server. The caller must not start it afterwards.
    pub fn queue_release(&mut self, delivery: Arc<Delivery>) {
        self.queue_report(delivery, delivery_outcome::Outcome::Release(Release { no_effect: true }));
    }

    /// Returns whether the server may be given credit for more deliveries.
    ///
    /// A delivery that arrives while a release has no result may have to be released too, to keep the order of its
    /// shard. That could repeat without end, so credit waits until all releases have results.
    pub fn can_grant_credit(&self) -> bool {
        self.connection.established_stream().is_some() && !self.outbox.has_releases_awaiting_result()
    }

    pub fn queue_lease_extension(&mut self, lease: HeldLease, not_started: bool) {
        self.pending_extensions[usize::from(not_started)].push(lease);
    }

    /// Asks the server to send no more deliveries. A stream that is still opening does so after its welcome.
    pub fn request_drain(&mut self, now: Duration, actions: &mut Vec<Action>) {
        let until = now.saturating_add(DRAIN_CONFIRMATION_MAX);
        let Some(stream) = self.connection.established_stream() else {
            self.drain_unconfirmed_until = self.connection.opening_or_established_stream().map(|_| until);
            return;
        };
        actions.push(Action::Send { stream, request: work_request_of(Message::Drain(Drain {})) });
        self.drain_unconfirmed_until = Some(until);
        // A drain has no response. So send an empty lease extension too: its response arrives after all earlier
        // deliveries, and confirms the drain.
        actions.push(Action::Send { stream, request: work_request_of(Message::Extend(Extend::default())) });
    }

    /// Sends all reports, credit and extensions that are due, if the stream is open.
    pub fn flush(&mut self, now: Duration, actions: &mut Vec<Action>) {
        self.drain_unconfirmed_until = self.drain_unconfirmed_until.filter(|until| *until > now);
        let Some(stream) = self.connection.established_stream() else {
            return;
        };
        let mut send = |message| actions.push(Action::Send { stream, request: work_request_of(message) });
        loop {
            let outcomes = self.outbox.take_unsent(now);
            if outcomes.is_empty() {
                break;
            }
            send(Message::Outcomes(OutcomeReport { outcomes }));
        }
        if let Some(credit) = self.credit_window.take_unsent() {
            send(Message::Credit(credit));
        }
        for (unsent, not_started) in std::mem::take(&mut self.pending_extensions).into_iter().zip([false, true]) {
            let mut unsent = unsent.into_iter().peekable();
            while unsent.peek().is_some() {
                let mut bytes = 0;
                let mut fits = |lease: &HeldLease| {
                    let is_first = bytes == 0;
                    bytes += lease.encoded_len();
                    is_first || bytes <= MESSAGE_BYTES_MAX
                };
                let leases = std::iter::from_fn(|| unsent.next_if(&mut fits)).collect();
                send(Message::Extend(Extend { leases, not_started }));
            }
        }
    }

    /// Forgets everything that belonged to the stream. The next hello lists the leases that are held.
    pub fn on_stream_lost(&mut self, now: Duration, leader_hint: Option<&str>, backoff_jitter: u32) {
        self.connection.on_stream_lost(now, leader_hint, backoff_jitter);
        self.outbox.on_disconnect();
        self.credit_window = CreditWindow::default();
        self.pending_extensions = Default::default();
        self.drain_unconfirmed_until = None;
        self.wants_occupancy = false;
    }
}

pub(super) fn work_request_of(message: Message) -> WorkRequest {
    WorkRequest { message: Some(message) }
}

pub(super) fn held_lease_proto(delivery: &Delivery) -> HeldLease {
    HeldLease {
        namespace: delivery.namespace.clone(),
        id: delivery.id.clone(),
        generation: delivery.generation,
        token: delivery.token,
        attempt: delivery.attempt,
        progress: None,
    }
}
