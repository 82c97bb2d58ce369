//! The counters of messages and captures. `executor/src/metrics.rs` documents and serves them.

use metrics::{Counter, counter, describe_counter};

const SENDS: &str = "bosingak_gift_sends_total";
const CAPTURES: &str = "bosingak_payment_confirms_total";

/// Returns the counter of a channel's messages with this result.
pub(crate) fn sends_counter(channel: &'static str, result: &'static str) -> Counter {
    counter!(SENDS, "channel" => channel, "result" => result)
}

/// Returns the counter of a provider's captures with this result.
pub(crate) fn captures_counter(provider: &'static str, result: &'static str) -> Counter {
    counter!(CAPTURES, "provider" => provider, "result" => result)
}

/// Exports counters as 0 before they are used. Otherwise Prometheus would not count their first value as an increase.
pub(crate) fn export_as_zero(counters: [Counter; 2]) {
    counters.iter().for_each(|counter| counter.increment(0));
}

/// Gives the installed recorder the help texts of the counters.
pub fn describe_metrics() {
    describe_counter!(SENDS, "Messages that were begun, and those that the provider accepted.");
    describe_counter!(CAPTURES, "Captures that were begun, and those that the provider completed or declined.");
}
