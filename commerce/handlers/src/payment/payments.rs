//! The configured payment providers, and helpers that the payment handlers share. To *confirm* a payment is to capture
//! its money.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use executor_runtime::{Delivery, Outcome};
use providers::payment::PaymentProvider;
use providers::rate_limiter::RateLimiter;
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use crate::bulkhead::Bulkhead;
use crate::metrics;
use crate::report::truncate_error;

/// The number of concurrent jobs for each provider and [`PaymentJobKind`].
const JOBS_MAX: usize = 64;
/// The time after a customer's approval in which a payment can be captured.
pub(super) const CAPTURE_WINDOW: Duration = Duration::from_secs(600);

/// A set of payment providers, by name. Clones share the providers.
#[derive(Clone, Default)]
pub struct Payments(BTreeMap<&'static str, Arc<LimitedProvider>>);

struct LimitedProvider {
    provider: Box<dyn PaymentProvider>,
    rate_limiter: RateLimiter,
    /// Queries and refunds wait for the rate limit one at a time, so that a confirmation can overtake their backlog.
    low_priority_queue: Mutex<()>,
    /// One concurrency limit for each [`PaymentJobKind`].
    bulkheads: [Bulkhead; 3],
}

/// The kinds of work that have their own capacity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PaymentJobKind {
    Confirm,
    Query,
    Refund,
}

/// A provider that one job may call. The job counts towards the provider's concurrency until this is dropped.
pub(super) struct AcquiredProvider {
    entry: Arc<LimitedProvider>,
    job: PaymentJobKind,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Payments {
    /// Creates an empty set.
    pub fn new() -> Self {
        Payments::default()
    }

    /// Adds a provider, and replaces any other with the same name. `rate_per_s` limits how many deliveries per second
    /// this process passes to it; `None` means no limit.
    ///
    /// If the set has several providers, each runs at most 64 confirmations, 64 queries and 64 refunds at a time, so
    /// that a hung one does not block the others.
    pub fn with(mut self, provider: impl PaymentProvider, rate_per_s: Option<u32>) -> Self {
        // These are the counters of confirmations, by their `result` label.
        metrics::export_as_zero(["begun", "decided"].map(|result| metrics::captures_counter(provider.name(), result)));
        let entry = LimitedProvider {
            provider: Box::new(provider),
            rate_limiter: RateLimiter::new(rate_per_s),
            low_priority_queue: Mutex::default(),
            bulkheads: std::array::from_fn(|_| Bulkhead::new(JOBS_MAX)),
        };
        self.0.insert(entry.provider.name(), Arc::new(entry));
        self
    }

    /// Returns whether the set has no provider.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of handlers that one [`PaymentJobKind`] needs for all providers.
    pub(crate) fn pool_size(&self) -> usize {
        JOBS_MAX * self.0.len().max(1)
    }

    /// Returns the name of the provider that recognizes this error as one of its account, and the error's code.
    pub(crate) fn find_account_error<'a>(&self, error: &'a str) -> Option<(&'static str, &'a str)> {
        self.0.iter().find_map(|(name, entry)| Some((*name, entry.provider.account_error_code(error)?)))
    }

    /// Waits for the limits of the named provider, and returns the provider.
    ///
    /// An unknown name fails permanently, so that an operator sees it in the dead letters. Another executor might know
    /// the name, but there may be no such executor.
    pub(super) async fn acquire_provider_within_limits(
        &self,
        name: &str,
        job: PaymentJobKind,
        delivery: &Delivery,
    ) -> Result<AcquiredProvider, Outcome> {
        let Some(entry) = self.0.get(name) else {
            let known_names: Vec<_> = self.0.keys().copied().collect();
            return Err(Outcome::fail(format!("provider: one of {known_names:?} expected, not {name:?}")));
        };
        // A throttled delivery is retried without using an attempt. `None` selects the default delay.
        let throttled = || delivery.throttled(None, format!("{JOBS_MAX} calls to {name} are already in flight"));
        // A single provider may use the whole pool.
        let permit = match self.0.len() {
            1 => None,
            _ => Some(entry.bulkheads[job as usize].acquire_unless_hung().await.ok_or_else(throttled)?),
        };
        let acquired = AcquiredProvider { entry: entry.clone(), job, _permit: permit };
        acquired.wait_for_rate_limit().await;
        Ok(acquired)
    }
}

impl AcquiredProvider {
    /// Waits until `rate_per_s` allows one more call.
    pub(super) async fn wait_for_rate_limit(&self) {
        let _queued =
            if self.job == PaymentJobKind::Confirm { None } else { Some(self.entry.low_priority_queue.lock().await) };
        self.entry.rate_limiter.acquire().await;
    }
}

impl Deref for AcquiredProvider {
    type Target = dyn PaymentProvider;

    fn deref(&self) -> &Self::Target {
        &*self.entry.provider
    }
}

/// Returns an idempotency key for this delivery alone, so that the provider does not replay an earlier error. Use it
/// only for requests that cannot take effect twice.
pub(super) fn per_delivery_idempotency_key(prefix: &str, delivery: &Delivery) -> String {
    // A requeue restarts the attempt numbers, and a throttle or an interruption repeats one.
    let token = delivery.fencing_token();
    format!("{prefix}/{}/{}/{}.{}", delivery.generation(), delivery.attempt(), token.term, token.counter)
}

/// Returns whether the trigger fired more than [`CAPTURE_WINDOW`] ago. From then on a throttle counts as a failure,
/// because an order keeps its stock reserved, and a gift is not sent, until its payment has a result.
pub(super) fn is_past_capture_window(delivery: &Delivery) -> bool {
    delivery.fired().elapsed().is_ok_and(|waited| waited > CAPTURE_WINDOW)
}

/// Formats a provider's error code and message for a report.
pub(super) fn format_error(code: &str, message: &str) -> String {
    truncate_error(format!("{code}: {message}"))
}

#[cfg(test)]
mod tests {
    use futures::future::{BoxFuture, join_all};
    use providers::payment::{Cancel, CancelOutcome, Confirm, ConfirmOutcome, PaymentRef, QueryOutcome};
    use tokio::time::Instant;

    use super::*;

    struct Hung(&'static str);

    impl PaymentProvider for Hung {
        fn name(&self) -> &'static str {
            self.0
        }

        fn confirm(&self, _: Confirm) -> BoxFuture<'static, ConfirmOutcome> {
            Box::pin(std::future::pending())
        }

        fn query(&self, _: PaymentRef) -> BoxFuture<'static, QueryOutcome> {
            Box::pin(std::future::pending())
        }

        fn cancel(&self, _: Cancel) -> BoxFuture<'static, CancelOutcome> {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn hung_calls_block_only_their_own_provider_and_job() {
        let payments = Payments::new().with(Hung("a"), None).with(Hung("b"), None);
        let delivery = Delivery::from_proto(proto::v1::Delivery::default());
        let hung = join_all(
            (0..payments.pool_size())
                .map(|_| payments.acquire_provider_within_limits("a", PaymentJobKind::Refund, &delivery)),
        )
        .await;
        assert_eq!(hung.iter().flatten().count(), payments.pool_size() / 2);
        assert!(delivery.is_snoozed(), "the other half uses no attempt");
        for (name, job) in [("a", PaymentJobKind::Confirm), ("a", PaymentJobKind::Query), ("b", PaymentJobKind::Refund)]
        {
            assert!(payments.acquire_provider_within_limits(name, job, &delivery).await.is_ok());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_overtakes_refunds_that_wait_for_the_rate_limit() {
        let payments = Payments::new().with(Hung("a"), Some(1));
        let (delivery, begun) = (Delivery::from_proto(proto::v1::Delivery::default()), Instant::now());
        let refunds =
            join_all((0..20).map(|_| payments.acquire_provider_within_limits("a", PaymentJobKind::Refund, &delivery)));
        let confirmation = async {
            payments
                .acquire_provider_within_limits("a", PaymentJobKind::Confirm, &delivery)
                .await
                .map(|_| begun.elapsed())
        };
        let (_, waited) = tokio::join!(biased; refunds, confirmation);
        assert_eq!((waited, begun.elapsed()), (Ok(Duration::from_secs(2)), Duration::from_secs(20)));
    }
}
