//! Checks that a dispatcher keeps the deliveries of a topic within the topic's rate.

use std::collections::BTreeMap;

use scheduler::lane::TopicId;
use scheduler::record::Topic;
use scheduler::time::Uptime;

/// The name of the promise.
pub const PROMISE: &str = "deliveries keep to the topic's rate";
/// One delivery, in the unit of a rate in thousandths per second times milliseconds.
const DELIVERY: u64 = 1_000_000;
/// A burst may be as large as the deliveries of this time, and at least one.
const BURST_MS: u64 = 100;

/// The deliveries of one term.
#[derive(Debug, Default)]
pub struct DeliveryRates(BTreeMap<TopicId, Excess>);

/// The deliveries beyond the rate, over the worst period that ends with the last delivery.
#[derive(Debug)]
struct Excess {
    /// The version of the topic's settings.
    version: u64,
    at: Uptime,
    amount: u64,
}

impl DeliveryRates {
    /// Counts a delivery. Returns false if it exceeds the rate of its topic.
    pub fn allows(&mut self, now: Uptime, topic: &Topic) -> bool {
        let (version, rate) = (topic.settings_version, topic.settings.rate_milli_per_second);
        if rate == 0 {
            return true;
        }
        let last = self.0.get(&topic.id).filter(|last| last.version == version);
        let left = last.map_or(0, |last| last.amount.saturating_sub(rate * now.saturating_since(last.at).as_millis()));
        self.0.insert(topic.id, Excess { version, at: now, amount: left + DELIVERY });
        left + DELIVERY <= (rate * BURST_MS).max(DELIVERY)
    }
}
