//! Lateness targets: how late a topic's triggers may be delivered before alerts count them.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::command::TopicSettings;
use scheduler::dispatcher::Delivery;
use scheduler::lane::TopicId;
use scheduler::record::{ALERT_TOPIC, Topic};
use scheduler::time::{Delay, Timestamp};

use crate::metrics::lateness::is_first;

/// Returns the target of a topic.
pub fn of(topic: &str, settings: &TopicSettings, late_bound: Duration) -> Delay {
    match topic {
        _ if settings.target_ms > 0 => Delay::from_millis(settings.target_ms),
        "payment.refund" | "payment.refund-part" | "bosingak.internal" => Delay::from_secs(600),
        domain::series::TIMER_TOPIC => Delay::from_secs(60),
        _ if topic.starts_with("gift.") || topic.starts_with("notify.") || topic == ALERT_TOPIC => Delay::from_secs(60),
        _ => crate::time::clock::delay(late_bound),
    }
}

/// The targets of a partition's topics, in one term of its leader.
#[derive(Clone, Debug, Default)]
pub struct Targets(BTreeMap<TopicId, Target>);

#[derive(Clone, Copy, Debug)]
struct Target {
    target: Delay,
    /// Triggers due up to this time were delayed on purpose, by a pause, a rate limit or a concurrency limit.
    held_until: Timestamp,
}

impl Targets {
    /// Records the settings that a topic has from `now` on.
    pub fn set(&mut self, topic: &Topic, now: Timestamp, late_bound: Duration) {
        let before = self.0.get(&topic.id).map_or(Timestamp::MIN, |known| known.held_until);
        let is_held = topic.is_held() || topic.settings.concurrency_max > 0;
        let held_until = if is_held { Timestamp::MAX } else { before.min(now) };
        self.0.insert(topic.id, Target { target: of(&topic.name, &topic.settings, late_bound), held_until });
    }

    /// Returns by how much a trigger that still waits at `now` has missed its target.
    pub fn missed_by(&self, topic: TopicId, due: Timestamp, now: Timestamp) -> Delay {
        let counted = self.0.get(&topic).filter(|known| due > known.held_until);
        counted.map_or(Delay::ZERO, |known| now.since(due.after(known.target)))
    }

    /// Returns how many first attempts among these deliveries met their target, and how many missed it.
    pub fn count(&self, deliveries: &[Delivery], now: Timestamp) -> (u64, u64) {
        deliveries.iter().filter(|one| is_first(one)).fold((0, 0), |(met, missed), one| {
            let in_time = self.missed_by(one.topic.id, one.row.position.due, now) == Delay::ZERO;
            (met + u64::from(in_time), missed + u64::from(!in_time))
        })
    }
}
