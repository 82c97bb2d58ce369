//! Lateness targets: how late a topic's triggers may be delivered before alerts count them.
//!
//! Users set the target of a topic, and the built-in topics have their own. Any other topic has the default target if
//! its triggers are late because they wait for executors. If the cluster itself delays them, the stricter configuration
//! option `late.bound` applies.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Delivery, LateCause, LateTrigger};
use scheduler::lane::TopicId;
use scheduler::record::Topic;
use scheduler::time::{Delay, Timestamp};

use crate::extension::BuiltInTopics;
use crate::metrics::lateness::is_first_attempt;

/// The targets of the topics whose users have set none.
#[derive(Clone, Copy, Debug)]
pub struct DefaultTargets {
    pub built_in: BuiltInTopics,
    pub other_topics: Duration,
}

/// Returns the target of a topic, or `None` if it has only that of [`DefaultTargets::other_topics`].
fn specific_target(topic: &str, settings: &TopicSettings, default: DefaultTargets) -> Option<Delay> {
    match settings.lateness_target_ms {
        0 => default.built_in.find(topic)?.lateness_target,
        target_ms => Some(Delay::from_millis(target_ms)),
    }
}

/// Returns the target of a topic.
pub fn lateness_target(topic: &str, settings: &TopicSettings, default: DefaultTargets) -> Delay {
    specific_target(topic, settings, default).unwrap_or(crate::time::clock::duration_to_delay(default.other_topics))
}

/// Returns whether a trigger that has exceeded `late.bound` was still dispatched within its target.
pub fn is_within_target(trigger: &LateTrigger, default: DefaultTargets) -> bool {
    let LateTrigger { topic, cause, due, lateness_ended_at, .. } = trigger;
    let deadline = due.after(lateness_target(&topic.name, &topic.settings, default));
    let is_late_bound_the_target =
        is_caused_by_cluster(*cause) && specific_target(&topic.name, &topic.settings, default).is_none();
    *cause == LateCause::Executor || (*lateness_ended_at <= deadline && !is_late_bound_the_target)
}

fn is_caused_by_cluster(cause: LateCause) -> bool {
    matches!(cause, LateCause::NoLeader | LateCause::Consensus | LateCause::DispatchQueue)
}

/// The targets of a partition's topics, in one term of its leader.
#[derive(Clone, Debug, Default)]
pub struct LatenessTargets(BTreeMap<TopicId, TopicTarget>);

#[derive(Clone, Copy, Debug)]
struct TopicTarget {
    target: Delay,
    is_specific: bool,
    /// Triggers due up to this time were delayed on purpose, by a pause, a rate limit or a concurrency limit.
    exempt_until: Timestamp,
}

impl LatenessTargets {
    /// Records the settings that a topic has from `now` on.
    pub fn update_topic(&mut self, topic: &Topic, now: Timestamp, default: DefaultTargets) {
        let previously_exempt_until = self.0.get(&topic.id).map_or(Timestamp::MIN, |entry| entry.exempt_until);
        let is_paused_or_limited = topic.is_paused_or_rate_limited() || topic.settings.concurrency_per_partition > 0;
        // When a pause or limit ends, the triggers that became due until now stay exempt.
        let exempt_until = if is_paused_or_limited { Timestamp::MAX } else { previously_exempt_until.min(now) };
        let target = lateness_target(&topic.name, &topic.settings, default);
        let is_specific = specific_target(&topic.name, &topic.settings, default).is_some();
        self.0.insert(topic.id, TopicTarget { target, is_specific, exempt_until });
    }

    /// Returns by how much a trigger that still waits at `now` has missed its target.
    pub fn missed_by(&self, topic: TopicId, due: Timestamp, now: Timestamp) -> Delay {
        self.target(topic, due).map_or(Delay::ZERO, |entry| now.saturating_since(due.after(entry.target)))
    }

    /// Returns `None` for a trigger that was delayed on purpose.
    fn target(&self, topic: TopicId, due: Timestamp) -> Option<&TopicTarget> {
        self.0.get(&topic).filter(|entry| due > entry.exempt_until)
    }

    /// Returns how many first attempts among these deliveries met their target, and how many missed it. A trigger that
    /// an executor has handed back counts again only if its target has passed since its previous delivery.
    pub fn count_met_and_missed(&self, deliveries: &[Delivery], now: Timestamp) -> (u64, u64) {
        let mut met = 0;
        let mut missed = 0;
        for delivery in deliveries.iter().filter(|delivery| is_first_attempt(delivery)) {
            if self.has_missed_target(delivery, now) {
                missed += 1;
            } else if delivery.previous_delivery_time.is_none() {
                met += 1;
            }
        }
        (met, missed)
    }

    fn has_missed_target(&self, delivery: &Delivery, now: Timestamp) -> bool {
        let due = delivery.row.position.due;
        self.target(delivery.topic.id, due).is_some_and(|entry| match delivery.late_cause {
            // The cluster caused the delay, so `late.bound` applies. A cause is set only when that bound is exceeded.
            Some(cause) if is_caused_by_cluster(cause) && !entry.is_specific => true,
            // Count a miss only once: at the first delivery after the target has passed.
            _ => (delivery.previous_delivery_time.unwrap_or(due)..now).contains(&due.after(entry.target)),
        })
    }
}
