//! Keeps each report until its result arrives, and resends it on every new stream.
//!
//! A *report* carries the outcome of a delivery to the server, and its *result* is the server's decision on it. A
//! sequence number pairs the two. A *release* is the report that returns a delivery unstarted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use client::retry::Backoff;
use prost::Message;
use proto::v1::{Delivery, DeliveryOutcome, HeldLease, delivery_outcome};

/// The maximum number of outcomes in one message: enough to amortize its cost, but too few to delay deliveries.
pub(super) const OUTCOMES_PER_MESSAGE_MAX: usize = 1_000;
/// The most bytes of outcomes or leases in one message. It then stays below 128 KiB, the lowest message size limit that
/// a server can be configured with. The largest outcome fits.
pub(super) const MESSAGE_BYTES_MAX: usize = 96 << 10;

/// The reports of one partition.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    last_sequence: u64,
    reports: BTreeMap<u64, Report>,
    /// The sequence number for each trigger id and generation.
    sequence_by_trigger: HashMap<(String, u64), u64>,
    unsent: BTreeSet<u64>,
    /// The reports that got a transient error, each as the end of its backoff and its sequence number.
    backing_off: BTreeSet<(Duration, u64)>,
    /// The sequence numbers of the reports that are releases.
    releases: BTreeMap<ShardPosition, u64>,
    /// The sequence numbers of the reports of offers whose handlers have run.
    offer_reports: BTreeSet<u64>,
    /// Sent reports whose triggers were delivered again before the results arrived. They are never resent.
    overtaken: BTreeMap<u64, Report>,
}

/// The position of a delivery in its shard: topic, shard, due time (seconds and nanoseconds) and generation.
type ShardPosition = (String, u32, (i64, i32), u64);

/// The outcome of a delivery, waiting for the server's result.
#[derive(Debug)]
pub(super) struct Report {
    pub delivery: Arc<Delivery>,
    pub outcome: delivery_outcome::Outcome,
    /// The number of transient errors so far.
    pub transient_errors: u32,
    retry_at: Option<Duration>,
}

impl Outbox {
    /// Queues a report, and returns its sequence number.
    pub fn push(&mut self, delivery: Arc<Delivery>, outcome: delivery_outcome::Outcome) -> u64 {
        self.last_sequence += 1;
        self.sequence_by_trigger.insert((delivery.id.clone(), delivery.generation), self.last_sequence);
        if matches!(outcome, delivery_outcome::Outcome::Release(_)) {
            self.releases.insert(shard_position(&delivery), self.last_sequence);
        } else if delivery.offer {
            self.offer_reports.insert(self.last_sequence);
        }
        let report = Report { delivery, outcome, transient_errors: 0, retry_at: None };
        self.reports.insert(self.last_sequence, report);
        self.unsent.insert(self.last_sequence);
        self.last_sequence
    }

    pub fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }

    /// Marks all reports as unsent, because the stream that carried them has ended.
    pub fn on_disconnect(&mut self) {
        self.backing_off.clear();
        self.overtaken.clear();
        for (sequence, report) in &mut self.reports {
            report.retry_at = None;
            self.unsent.insert(*sequence);
        }
    }

    /// Returns the unsent reports that fit in one message, oldest first, and marks them as sent.
    pub fn take_unsent(&mut self, now: Duration) -> Vec<DeliveryOutcome> {
        while let Some(&(until, sequence)) = self.backing_off.first()
            && until <= now
        {
            self.backing_off.pop_first();
            if let Some(report) = self.reports.get_mut(&sequence) {
                report.retry_at = None;
                self.unsent.insert(sequence);
            }
        }
        let mut outcomes = Vec::with_capacity(self.unsent.len().min(OUTCOMES_PER_MESSAGE_MAX));
        let mut bytes = 0;
        while outcomes.len() < OUTCOMES_PER_MESSAGE_MAX
            && let Some(sequence) = self.unsent.pop_first()
        {
            if let Some(report) = self.reports.get(&sequence) {
                let outcome = report.to_proto(sequence);
                bytes += outcome.encoded_len();
                if bytes > MESSAGE_BYTES_MAX && !outcomes.is_empty() {
                    self.unsent.insert(sequence);
                    break;
                }
                outcomes.push(outcome);
            }
        }
        outcomes
    }

    /// Removes a report that has its final result or no longer matters.
    pub fn remove(&mut self, sequence: u64) -> Option<Report> {
        let report = self.reports.remove(&sequence)?;
        self.sequence_by_trigger.remove(&(report.delivery.id.clone(), report.delivery.generation));
        self.unsent.remove(&sequence);
        self.offer_reports.remove(&sequence);
        if matches!(report.outcome, delivery_outcome::Outcome::Release(_)) {
            self.releases.remove(&shard_position(&report.delivery));
        }
        if let Some(until) = report.retry_at {
            self.backing_off.remove(&(until, sequence));
        }
        Some(report)
    }

    /// Withdraws a report whose trigger was delivered again. If its result is on the way, the report waits for it.
    pub fn on_overtaken(&mut self, sequence: u64) {
        let is_sent = !self.unsent.contains(&sequence);
        if let Some(report) = self.remove(sequence).filter(|report| is_sent && report.retry_at.is_none()) {
            self.overtaken.insert(sequence, report);
        }
    }

    pub fn take_overtaken(&mut self, sequence: u64) -> Option<Report> {
        self.overtaken.remove(&sequence)
    }

    /// Turns the selected successes into interruptions, so that their work is delivered again. It skips successes that
    /// carry a business result.
    pub fn retract_non_business_successes(&mut self, is_selected: impl Fn(&Delivery) -> bool) {
        for report in self.reports.values_mut().filter(|report| is_selected(&report.delivery)) {
            if matches!(&report.outcome, delivery_outcome::Outcome::Success(success) if success.result.is_none()) {
                report.outcome = super::stopping::interrupted_by_shutdown_outcome();
            }
        }
    }

    /// Returns the number of handlers that must stay unused until reports of offers have their results. A job that
    /// started meanwhile could crash the process. The report would then be lost, which could make the finished job a
    /// dead letter.
    pub fn handlers_awaiting_results(&self) -> usize {
        self.offer_reports.len()
    }

    pub fn has_releases_awaiting_result(&self) -> bool {
        !self.releases.is_empty()
    }

    /// Returns whether an earlier delivery of the same shard was released, and the server may not know that yet.
    pub fn has_earlier_release(&self, delivery: &Delivery) -> bool {
        if self.releases.is_empty() {
            return false;
        }
        let earlier = self.releases.range(..shard_position(delivery)).next_back();
        earlier.is_some_and(|((topic, shard, ..), _)| *topic == delivery.topic && *shard == delivery.shard)
    }

    /// Schedules a report that got a transient error to be sent again after a backoff.
    pub fn retry_later(&mut self, now: Duration, sequence: u64, backoff: &Backoff, random: u32) {
        let Some(report) = self.reports.get_mut(&sequence) else {
            return;
        };
        if report.retry_at.is_some() || self.unsent.contains(&sequence) {
            return;
        }
        report.transient_errors += 1;
        let until = now.saturating_add(backoff.delay(report.transient_errors, random));
        report.retry_at = Some(until);
        self.backing_off.insert((until, sequence));
    }

    /// Returns the time at which the next backoff ends.
    pub fn next_backoff_end(&self) -> Option<Duration> {
        self.backing_off.first().map(|(until, _)| *until)
    }

    /// Returns the leases of the reports that have no result yet. It omits released offers, because a new leader would
    /// count them as started.
    pub fn held_leases(&self) -> impl Iterator<Item = HeldLease> + '_ {
        let listed = self.reports.values().filter(|report| !report.is_released_offer());
        listed.map(|report| super::partition::held_lease_proto(&report.delivery))
    }

    pub fn len(&self) -> usize {
        self.reports.len()
    }

    /// Returns the pending report of a trigger, with its sequence number.
    pub fn find(&self, id: &str, generation: u64) -> Option<(u64, &Report)> {
        let sequence = *self.sequence_by_trigger.get(&(id.to_owned(), generation))?;
        self.reports.get(&sequence).map(|report| (sequence, report))
    }

    /// Returns a pending report if it is a success with an output.
    pub fn success_with_output(&self, sequence: u64) -> Option<&Report> {
        let report = self.reports.get(&sequence)?;
        matches!(&report.outcome, delivery_outcome::Outcome::Success(success) if !success.output.is_empty())
            .then_some(report)
    }

    /// Resends a report under the newer lease, for work that was delivered again after it had succeeded.
    pub fn resend_under_new_lease(&mut self, sequence: u64, delivery: Arc<Delivery>) {
        if let Some(report) = self.reports.get_mut(&sequence) {
            report.delivery = delivery;
            if let Some(until) = report.retry_at.take() {
                self.backing_off.remove(&(until, sequence));
            }
            self.unsent.insert(sequence);
        }
    }
}

impl Report {
    fn is_released_offer(&self) -> bool {
        self.delivery.offer && matches!(self.outcome, delivery_outcome::Outcome::Release(_))
    }

    fn to_proto(&self, sequence: u64) -> DeliveryOutcome {
        DeliveryOutcome {
            namespace: self.delivery.namespace.clone(),
            id: self.delivery.id.clone(),
            generation: self.delivery.generation,
            token: self.delivery.token,
            outcome: Some(self.outcome.clone()),
            sequence,
            partition: self.delivery.partition,
            attempt: self.delivery.attempt,
        }
    }
}

fn shard_position(delivery: &Delivery) -> ShardPosition {
    let due = delivery.due.unwrap_or_default();
    (delivery.topic.clone(), delivery.shard, (due.seconds, due.nanos), delivery.generation)
}
