//! A fired trigger, handed to a handler.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use proto::v1::FencingToken;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::outcome::Outcome;

/// A fired trigger, handed to a handler under a lease. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Delivery {
    facts: Arc<proto::v1::Delivery>,
    deadline: Instant,
    snoozed: Arc<AtomicBool>,
    cleanup: Option<mpsc::WeakSender<()>>,
}

impl Delivery {
    pub(crate) fn new(facts: Arc<proto::v1::Delivery>, deadline: Instant) -> Self {
        Delivery { facts, deadline, snoozed: Arc::default(), cleanup: None }
    }

    /// Connects the delivery to an executor that does not return until all senders of this channel are dropped.
    pub(crate) fn with_cleanup(self, cleanup: &mpsc::Sender<()>) -> Self {
        Delivery { cleanup: Some(cleanup.downgrade()), ..self }
    }

    /// Returns a guard that keeps the executor from returning, for cleanup that outlives the handler.
    pub(crate) fn cleanup_guard(&self) -> Option<mpsc::Sender<()>> {
        self.cleanup.as_ref()?.upgrade()
    }

    /// Returns an outcome that postpones the work by `after` (1 ms to 24 h) without using an attempt. The handler must
    /// return that outcome.
    ///
    /// It counts as an ordinary retry with the same delay after 1,000 snoozes of one trigger, for the triggers of
    /// gifts, orders and payments, and on servers before release 0.3.0.
    ///
    /// ```
    /// # use std::time::Duration;
    /// async fn export(delivery: executor::Delivery) -> executor::Outcome {
    ///     delivery.snooze(Duration::from_secs(60), "the report is not ready yet")
    /// }
    /// ```
    #[must_use = "the handler must return this outcome"]
    pub fn snooze(&self, after: Duration, reason: impl Display) -> Outcome {
        self.snoozed.store(true, Ordering::Relaxed);
        Outcome::Retry { error: reason.to_string(), after: Some(after) }
    }

    /// Whether [`Delivery::snooze`] was called on this delivery or on a clone of it.
    pub fn is_snoozed(&self) -> bool {
        self.snoozed.load(Ordering::Relaxed)
    }

    /// A delivery of these facts, whose lease begins now: for tests of handlers.
    pub fn from_proto(facts: proto::v1::Delivery) -> Self {
        let lease = facts.lease.and_then(|lease| lease.try_into().ok()).unwrap_or_default();
        // A lease nobody could wait for ends now.
        let now = Instant::now();
        Delivery::new(Arc::new(facts), now.checked_add(lease).unwrap_or(now))
    }

    /// Tenant boundary.
    pub fn namespace(&self) -> &str {
        &self.facts.namespace
    }

    /// Id of the trigger, unique within the namespace.
    pub fn id(&self) -> &str {
        &self.facts.id
    }

    /// Name of the handler it is for.
    pub fn topic(&self) -> &str {
        &self.facts.topic
    }

    /// What the scheduling side gave.
    pub fn payload(&self) -> &Bytes {
        &self.facts.payload
    }

    /// Labels of the trigger.
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.facts.labels
    }

    /// What decided that this executor got it.
    pub fn shard_key(&self) -> &str {
        &self.facts.shard_key
    }

    /// The millisecond it was meant to fire.
    pub fn due(&self) -> SystemTime {
        moment(self.facts.due)
    }

    /// Replicated time at which it fired; never before it was due.
    pub fn fired(&self) -> SystemTime {
        moment(self.facts.fired)
    }

    /// Version of the trigger; with the id, the identity of this piece of work.
    pub fn generation(&self) -> u64 {
        self.facts.generation
    }

    /// Counted from 1.
    pub fn attempt(&self) -> u32 {
        self.facts.attempt
    }

    /// Whether nobody was handed it before, for certain. `false` says nothing: a new leader delivers again what the one before it may
    /// have delivered, with the same attempt number.
    pub fn is_first(&self) -> bool {
        self.facts.first
    }

    /// W3C trace context of the call that scheduled it. Start a new trace that links to it: the call may be months old.
    pub fn traceparent(&self) -> Option<&str> {
        Some(self.facts.traceparent.as_str()).filter(|text| !text.is_empty())
    }

    /// Partition it lives in.
    pub fn partition(&self) -> u32 {
        self.facts.partition
    }

    /// Grows with every delivery; compare epoch, then term, then counter. For downstream systems that refuse what is
    /// older than what they have seen.
    pub fn fencing_token(&self) -> FencingToken {
        self.facts.token.unwrap_or_default()
    }

    /// Returns a key for downstream systems. It is the same for every attempt, also after a requeue, and different for
    /// any other work.
    pub fn idempotency_key(&self) -> String {
        if !self.facts.idempotency_key.is_empty() {
            return self.facts.idempotency_key.clone();
        }
        // Servers before release 0.3.0 send none.
        format!("{}/{}/{}", self.namespace(), self.id(), self.generation())
    }

    /// Returns the length of the lease. The handler gets all of it, from its own start.
    pub fn lease(&self) -> Duration {
        self.facts.lease.and_then(|lease| lease.try_into().ok()).unwrap_or_default()
    }

    /// When the handler is dropped.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Time until the handler is dropped.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// As it came over the wire.
    pub fn as_proto(&self) -> &proto::v1::Delivery {
        &self.facts
    }
}

fn moment(timestamp: Option<prost_types::Timestamp>) -> SystemTime {
    timestamp.and_then(|timestamp| timestamp.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH)
}
