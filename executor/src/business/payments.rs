//! The configured payment providers, and helpers that the payment handlers share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::delivery::Delivery;
use crate::metrics;
use crate::outcome::Outcome;
use crate::pace::Pace;
use crate::providers::payment::PaymentProvider;

/// The number of characters of an error that are reported. The server stores no more.
const ERROR_CHARS_MAX: usize = 256;

/// A set of payment providers, by name. Clones share the providers.
#[derive(Clone, Default)]
pub struct Payments(BTreeMap<&'static str, Entry>);

#[derive(Clone)]
struct Entry {
    provider: Arc<dyn PaymentProvider>,
    pace: Pace,
}

impl Payments {
    /// Creates an empty set.
    pub fn new() -> Self {
        Payments::default()
    }

    /// Adds a provider, and replaces any other with the same name. `rate_per_s` limits how many deliveries per second
    /// this process passes to it; `None` means no limit.
    pub fn with(mut self, provider: impl PaymentProvider, rate_per_s: Option<u32>) -> Self {
        metrics::register_provider(provider.name());
        let entry = Entry { provider: Arc::new(provider), pace: Pace::new(rate_per_s) };
        self.0.insert(entry.provider.name(), entry);
        self
    }

    /// Returns whether the set has no provider.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for the rate limit of the named provider, and returns the provider.
    ///
    /// An unknown name fails permanently, so that an operator sees it in the dead letters. Another executor might know
    /// the name, but there may be no such executor.
    pub(super) async fn named(&self, name: &str) -> Result<Arc<dyn PaymentProvider>, Outcome> {
        match self.0.get(name) {
            Some(entry) => {
                entry.pace.turn().await;
                Ok(entry.provider.clone())
            }
            None => {
                let known: Vec<_> = self.0.keys().copied().collect();
                Err(Outcome::fail(format!("provider: one of {known:?} expected, not {name:?}")))
            }
        }
    }
}

/// Returns an idempotency key for this attempt alone, so that the provider does not replay an earlier attempt's error.
/// Use it only for requests that cannot take effect twice.
pub(super) fn attempt_key(prefix: &str, delivery: &Delivery) -> String {
    // A requeue restarts the attempt numbers, but changes the generation.
    format!("{prefix}/{}/{}", delivery.generation(), delivery.attempt())
}

/// Returns a retry after the delay that the provider asked for, or else after the trigger's backoff.
pub(super) fn later(after: Option<Duration>, error: String) -> Outcome {
    Outcome::Retry { error, after }
}

/// Formats a provider's error code and message for a report.
pub(super) fn words(code: &str, message: &str) -> String {
    cut(format!("{code}: {message}"))
}

/// Shortens an error to the length that the server stores.
pub(super) fn cut(text: String) -> String {
    match text.char_indices().nth(ERROR_CHARS_MAX) {
        Some((end, _)) => text[..end].to_owned(),
        None => text,
    }
}
