//! The input of a handler.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::panic::{AssertUnwindSafe, RefUnwindSafe};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::v1::{ChildCounts, Dependency, FencingToken, Progress, delivery_outcome};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::{self, AbortCause};
use crate::outcome::{DataError, DelayKind, OUTPUT_BYTES_MAX, Outcome, ReportExtras, SNOOZE_DELAY_MIN};

/// The longest time until a deadline, a century. A longer time could overflow the clock.
pub(crate) const DEADLINE_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
/// The delay of a throttled job if the other system names none.
const THROTTLE_DELAY_DEFAULT: Duration = Duration::from_secs(1);

/// A fired trigger that is passed to a handler under a lease. It is cheap to clone.
///
/// A handler that the executor has dropped counts as running while a clone of its delivery exists: see
/// [`crate::Handler`].
#[derive(Clone, Debug)]
pub struct Delivery {
    proto: Arc<proto::v1::Delivery>,
    /// `None` if the handler has no time limit.
    deadline: Option<Instant>,
    /// The additions to the handler's report, such as its output. `AssertUnwindSafe` keeps this public type unwind
    /// safe.
    report_extras: Arc<AssertUnwindSafe<Mutex<ReportExtras>>>,
    /// Dropped with the last clone.
    job_handle: Option<Arc<dyn JobHandle>>,
    seller_name: Arc<str>,
}

/// A handler's connection to the executor that runs it. Dropping it shows the executor that the handler has ended.
pub(crate) trait JobHandle: Debug + Send + Sync + RefUnwindSafe {
    /// Returns whether the executor is shutting down.
    fn is_shutting_down(&self) -> bool {
        false
    }

    /// See [`Delivery::abort_cause`].
    fn abort_cause(&self) -> Option<AbortCause> {
        None
    }

    /// See [`Delivery::opt_into_interrupt_signal`].
    fn opt_into_interrupt_signal(&self) -> Option<watch::Receiver<bool>> {
        None
    }

    /// Passes the handler's progress to the executor.
    fn report_progress(&self, _progress: Progress) {}
}

impl Delivery {
    pub(crate) fn new(proto: Arc<proto::v1::Delivery>, deadline: Option<Instant>) -> Self {
        Delivery { proto, deadline, report_extras: Arc::default(), job_handle: None, seller_name: Arc::default() }
    }

    pub(crate) fn with_seller_name(self, seller_name: Arc<str>) -> Self {
        Delivery { seller_name, ..self }
    }

    /// Returns the cluster's option `seller.name`, for messages to customers. It is empty if that is not set.
    pub fn seller_name(&self) -> &str {
        &self.seller_name
    }

    /// Keeps `job_handle` alive until the delivery and all its clones are dropped.
    pub(crate) fn with_job_handle(self, job_handle: Arc<dyn JobHandle>) -> Self {
        Delivery { job_handle: Some(job_handle), ..self }
    }

    /// Returns an outcome that postpones the work by `after` (at least 1 ms) without using an attempt. The handler must
    /// return that outcome. A delay above 30 days makes a dead letter.
    ///
    /// It counts as an ordinary retry with the same delay after 1,000 snoozes of one trigger, and for the triggers of
    /// gifts, orders and payments.
    ///
    /// ```
    /// # use executor_runtime as executor;
    /// # use std::time::Duration;
    /// async fn export(delivery: executor::Delivery) -> executor::Outcome {
    ///     delivery.snooze(Duration::from_secs(60), "the report is not ready yet")
    /// }
    /// ```
    #[must_use = "the handler must return this outcome"]
    pub fn snooze(&self, after: Duration, reason: impl Display) -> Outcome {
        self.delayed_retry(DelayKind::Snooze, after, reason.to_string())
    }

    /// Returns a failure that is retried after `after` or after the backoff of the retry policy, whichever is longer.
    /// It uses an attempt. Use it to pass on the `Retry-After` of another system's error.
    #[must_use = "the handler must return this outcome"]
    pub fn retry_at_least(&self, after: Duration, error: impl Display) -> Outcome {
        self.delayed_retry(DelayKind::AtLeast, after, error.to_string())
    }

    /// Returns an outcome for work that another system has rejected because of its rate limit. It uses no attempt, and
    /// waits for `after` (by default 1 s) or for the backoff of the retry policy, whichever is longer. It counts
    /// towards the 1,000 snoozes of a trigger.
    #[must_use = "the handler must return this outcome"]
    pub fn throttled(&self, after: Option<Duration>, reason: impl Display) -> Outcome {
        self.delayed_retry(DelayKind::Throttled, after.unwrap_or(THROTTLE_DELAY_DEFAULT), reason.to_string())
    }

    /// Returns whether [`Delivery::snooze`] or [`Delivery::throttled`] was called on this delivery or on a clone of it.
    pub fn is_snoozed(&self) -> bool {
        self.report_extras.lock().has_created_snooze()
    }

    /// Declares that neither this delivery nor an earlier one had any effect, so that the next one need not check: see
    /// [`Delivery::has_no_earlier_effect`]. Call it just before returning a retry or a snooze. It is ignored if the
    /// handler panics or is dropped.
    pub fn mark_no_effect(&self) {
        self.report_extras.lock().no_effect = true;
    }

    /// Returns `true` if no earlier delivery of the trigger can have had an effect: this is the first one, or the
    /// earlier ones were released before they started or called [`Delivery::mark_no_effect`]. `false` implies nothing.
    pub fn has_no_earlier_effect(&self) -> bool {
        self.proto.first || self.proto.no_earlier_effect || self.proto.untouched
    }

    /// Sets the trigger's output, which is stored if the handler then succeeds. It replaces an earlier one. Fails if it
    /// is larger than 64 KiB.
    ///
    /// ```
    /// # use executor_runtime as executor;
    /// async fn count(delivery: executor::Delivery) -> Result<(), executor::DataError> {
    ///     let rows = delivery.dependency_output("export-{c9}")?.split(|byte| *byte == b'\n').count();
    ///     delivery.set_output(rows.to_string())
    /// }
    /// ```
    pub fn set_output(&self, output: impl Into<Bytes>) -> Result<(), DataError> {
        let output = output.into();
        if output.len() > OUTPUT_BYTES_MAX {
            return Err(DataError::OutputTooLarge);
        }
        self.report_extras.lock().output = output;
        Ok(())
    }

    /// Reports progress, which Get and List show until this attempt ends. A `total` of 0 means unknown, and the first
    /// 200 characters of `message` are kept. It gives the handler no more time.
    ///
    /// The call does no I/O, so it may be made for every item. The executor sends the newest value every 200 ms.
    pub fn progress(&self, done: u64, total: u64, message: impl Into<String>) {
        if let Some(job_handle) = &self.job_handle {
            job_handle.report_progress(Progress { done, total, message: message.into() });
        }
    }

    /// Returns the results of the trigger's dependencies, in the order of its request.
    pub fn dependencies(&self) -> &[Dependency] {
        &self.proto.dependencies
    }

    /// Returns the output of a dependency, which is empty if it set none or did not complete. Fails if the trigger has
    /// no such dependency, or if the output is omitted.
    pub fn dependency_output(&self, id: &str) -> Result<&Bytes, DataError> {
        match self.dependencies().iter().find(|dependency| dependency.id == id) {
            None => Err(DataError::UnknownDependency(id.to_owned())),
            Some(dependency) if dependency.output_omitted => Err(DataError::OutputOmitted(id.to_owned())),
            Some(dependency) => Ok(&dependency.output),
        }
    }

    /// Returns the final counts of the trigger's children, or `None` if it is not a parent.
    pub fn child_counts(&self) -> Option<ChildCounts> {
        self.proto.child_counts
    }

    /// Returns the report that the executor sends if the handler returns `outcome`. Use it to test handlers.
    pub fn report(&self, outcome: Outcome) -> delivery_outcome::Outcome {
        self.report_extras.lock().build_report(outcome)
    }

    /// Returns the outcome of work that the executor's shutdown has interrupted, or `None` if there is no shutdown.
    #[doc(hidden)]
    pub fn outcome_if_shutting_down(&self, reason: &str) -> Option<Outcome> {
        let is_shutting_down = self.job_handle.as_ref().is_some_and(|job_handle| job_handle.is_shutting_down());
        is_shutting_down.then(|| self.delayed_retry(DelayKind::Interrupted, SNOOZE_DELAY_MIN, reason.to_owned()))
    }

    /// Returns why the executor has dropped the handler, if it has.
    pub(crate) fn abort_cause(&self) -> Option<AbortCause> {
        self.job_handle.as_ref()?.abort_cause()
    }

    /// Asks the executor not to drop the handler at a shutdown, but to set the returned channel to `true`. The handler
    /// must then return soon. Returns `None` if no executor runs the handler.
    #[doc(hidden)]
    pub fn opt_into_interrupt_signal(&self) -> Option<watch::Receiver<bool>> {
        self.job_handle.as_ref()?.opt_into_interrupt_signal()
    }

    /// Returns a success with this output, or a permanent failure if it is too large.
    pub(crate) fn succeed_with_output(&self, output: Vec<u8>) -> Outcome {
        self.set_output(output).map_or_else(Outcome::fail, |()| Outcome::Success)
    }

    fn delayed_retry(&self, delay: DelayKind, after: Duration, error: String) -> Outcome {
        self.report_extras.lock().create_delayed_retry(delay, after, error)
    }

    /// Creates a delivery from its protocol message, with a maximum run time that starts now. Use it to test handlers.
    pub fn from_proto(proto: proto::v1::Delivery) -> Self {
        let deadline = engine::max_run_time(&proto).map(|limit| Instant::now() + limit.min(DEADLINE_MAX));
        Delivery::new(Arc::new(proto), deadline)
    }

    /// Returns the namespace (tenant) of the trigger.
    pub fn namespace(&self) -> &str {
        &self.proto.namespace
    }

    /// Returns the id of the trigger, which is unique within its namespace.
    pub fn id(&self) -> &str {
        &self.proto.id
    }

    /// Returns the topic of the trigger, which selects the handler.
    pub fn topic(&self) -> &str {
        &self.proto.topic
    }

    /// Returns the payload that the trigger was scheduled with.
    pub fn payload(&self) -> &Bytes {
        &self.proto.payload
    }

    /// Returns the labels of the trigger.
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.proto.labels
    }

    /// Returns the shard key, which determined the executor that got this delivery.
    pub fn shard_key(&self) -> &str {
        &self.proto.shard_key
    }

    /// Returns the time at which the trigger was due, to the millisecond.
    pub fn due(&self) -> SystemTime {
        time_or_epoch(self.proto.due)
    }

    /// Returns the due time of the request, if [`Delivery::due`] is later: the time was in the past, or links have
    /// delayed the trigger.
    pub fn requested_due(&self) -> Option<SystemTime> {
        self.proto.requested_due.and_then(|due| due.try_into().ok())
    }

    /// Returns the replicated time at which the trigger fired. It is never before the due time.
    pub fn fired(&self) -> SystemTime {
        time_or_epoch(self.proto.fired)
    }

    /// Returns the time at which the trigger's id was first scheduled. Retries, requeues, REPLACE and RESTART keep it.
    pub fn created(&self) -> Option<SystemTime> {
        self.proto.created.and_then(|created| created.try_into().ok())
    }

    /// Returns the version of the trigger. Together with the id, it identifies this piece of work.
    pub fn generation(&self) -> u64 {
        self.proto.generation
    }

    /// Returns the number of this attempt, starting at 1. Snoozes and interruptions use no attempt, so only
    /// [`Delivery::is_first`] shows that nothing ran before.
    pub fn attempt(&self) -> u32 {
        self.proto.attempt
    }

    /// Returns `true` if this is certainly the first delivery of the trigger.
    ///
    /// `false` does not prove an earlier delivery: a new leader redelivers the triggers that the previous leader may
    /// have delivered, with the same attempt number.
    pub fn is_first(&self) -> bool {
        self.proto.first
    }

    /// Returns the W3C trace context of the call that scheduled the trigger. That call may be months old, so start a
    /// new trace and link it to this one.
    pub fn traceparent(&self) -> Option<&str> {
        Some(self.proto.traceparent.as_str()).filter(|text| !text.is_empty())
    }

    /// Returns the partition that stores the trigger.
    pub fn partition(&self) -> u32 {
        self.proto.partition
    }

    /// Returns a token that increases with every delivery. Compare the epoch first, then the term, then the counter. A
    /// downstream system can block stale attempts by rejecting any token that is lower than the highest it has seen.
    pub fn fencing_token(&self) -> FencingToken {
        self.proto.token.unwrap_or_default()
    }

    /// Returns a key for downstream systems. It is the same for every attempt, also after a requeue, and different for
    /// any other work.
    pub fn idempotency_key(&self) -> String {
        self.proto.idempotency_key.clone()
    }

    /// Returns the length of the lease. The executor renews it while the handler runs.
    pub fn lease(&self) -> Duration {
        self.proto.lease.and_then(|lease| lease.try_into().ok()).unwrap_or_default()
    }

    /// Returns the time at which the handler is dropped, unless it loses its lease earlier. Without a
    /// [time limit](crate::Handler), that is a century from now.
    pub fn deadline(&self) -> Instant {
        self.deadline.unwrap_or_else(|| Instant::now() + DEADLINE_MAX)
    }

    /// Returns the time that is left until the [deadline](Delivery::deadline).
    pub fn time_left(&self) -> Duration {
        self.deadline().saturating_duration_since(Instant::now())
    }

    pub(crate) fn has_time_limit(&self) -> bool {
        self.deadline.is_some()
    }

    /// Returns the protocol message of this delivery.
    pub fn as_proto(&self) -> &proto::v1::Delivery {
        &self.proto
    }
}

/// Converts a timestamp of the protocol. A missing or invalid one becomes the Unix epoch.
pub fn time_or_epoch(timestamp: Option<prost_types::Timestamp>) -> SystemTime {
    timestamp.and_then(|timestamp| timestamp.try_into().ok()).unwrap_or(SystemTime::UNIX_EPOCH)
}
