//! Lateness targets: how late a topic's triggers may be delivered before alerts count them.
//!
//! A deadline is the user's to set. A topic without one may wait for its executors for the default target, but the
//! cluster itself may delay it only by `late.bound`.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Delivery, LateCause};
use scheduler::lane::TopicId;
use scheduler::record::{ALERT_TOPIC, Topic};
use scheduler::time::{Delay, Timestamp};

use crate::metrics::lateness::is_first;

/// Returns the target of a topic, or `None` if it has only the default.
fn own(topic: &str, settings: &TopicSettings) -> Option<Delay> {
    Some(match topic {
        _ if settings.target_ms > 0 => Delay::from_millis(settings.target_ms),
        "payment.refund" | "payment.refund-part" | "bosingak.internal" => Delay::from_secs(600),
        domain::series::TIMER_TOPIC | ALERT_TOPIC => Delay::from_secs(60),
        _ if topic.starts_with("gift.") || topic.starts_with("notify.") => Delay::from_secs(60),
        _ => return None,
    })
}

/// Returns the target of a topic.
pub fn of(topic: &str, settings: &TopicSettings, default: Duration) -> Delay {
    own(topic, settings).unwrap_or(crate::time::clock::delay(default))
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
    pub fn set(&mut self, topic: &Topic, now: Timestamp, default: Duration) {
        let before = self.0.get(&topic.id).map_or(Timestamp::MIN, |known| known.held_until);
        let is_held = topic.is_held() || topic.settings.concurrency_max > 0;
        let held_until = if is_held { Timestamp::MAX } else { before.min(now) };
        self.0.insert(topic.id, Target { target: of(&topic.name, &topic.settings, default), held_until });
    }

    /// Returns by how much a trigger that still waits at `now` has missed its target.
    pub fn missed_by(&self, topic: TopicId, due: Timestamp, now: Timestamp) -> Delay {
        self.target(topic, due).map_or(Delay::ZERO, |target| now.since(due.after(target)))
    }

    /// Returns `None` for a trigger that was delayed on purpose.
    fn target(&self, topic: TopicId, due: Timestamp) -> Option<Delay> {
        self.0.get(&topic).filter(|known| due > known.held_until).map(|known| known.target)
    }

    /// Returns how many first attempts among these deliveries met their target, and how many missed it. A trigger
    /// that an executor has returned counts again only when it has missed its target since.
    pub fn count(&self, deliveries: &[Delivery], now: Timestamp) -> (u64, u64) {
        deliveries.iter().filter(|one| is_first(one)).fold((0, 0), |(met, missed), one| {
            let due = one.row.position.due;
            let is_missed = self.target(one.topic.id, due).is_some_and(|target| match one.late_cause {
                Some(LateCause::NoLeader | LateCause::Consensus | LateCause::DispatchQueue)
                    if own(&one.topic.name, &one.topic.settings).is_none() =>
                {
                    true
                }
                _ => (one.delivered_before.unwrap_or(due)..now).contains(&due.after(target)),
            });
            (met + u64::from(!is_missed && one.delivered_before.is_none()), missed + u64::from(is_missed))
        })
    }
}
