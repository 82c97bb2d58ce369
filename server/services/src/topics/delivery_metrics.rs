//! Metrics of delivery, by partition and by topic. The leader reports the values. Followers report zero, and no topics.
//!
//! A node reports nothing for a partition that has no leader or no replica here, or whose dispatcher on this node does
//! not answer.

use std::collections::BTreeMap;
use std::time::Duration;

use node::concurrent::join_all;
use node::metrics::gauges::MetricsPage;
use node::partition::Partition;
use node::{Node, metrics as m};
use scheduler::dispatcher::WaitCause;
use scheduler::time::{Delay, Timestamp};

use super::delivery::{PartitionDeliveryCounts, TopicDeliveryCounts};
use super::metrics::choose_topics_to_name;

/// A partition that takes longer is left out of this scrape.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(1);
/// The most topics that a gauge reports by name in each partition: the largest ones of each namespace. The rest are
/// combined as `other`.
const NAMED_TOPICS_MAX: usize = 50;

/// The values of the label `cause`. `Grace` is a new leader's wait for executors to report their leases.
/// `TooManyUndecidedOutcomes` means that too many outcomes wait for their commit. `Queued` means that another topic was
/// served first, or that the rows have not been read yet.
const WAIT_CAUSE_LABELS: [(WaitCause, &str); 8] = [
    (WaitCause::NoExecutor, "no_executor"),
    (WaitCause::NoCredit, "no_credit"),
    (WaitCause::Paused, "paused"),
    (WaitCause::RateLimit, "rate_limit"),
    (WaitCause::Concurrency, "concurrency"),
    (WaitCause::Grace, "grace"),
    (WaitCause::TooManyUndecidedOutcomes, "undecided"),
    (WaitCause::Queued, "queued"),
];

type TopicValue = fn(&TopicDeliveryCounts) -> u64;
/// Combines the values of two topics that are not reported by name.
type Combine = fn(u64, u64) -> u64;

pub async fn write_metrics(page: &mut MetricsPage, node: &Node) {
    let now = node.clock().wall_time();
    let responses = join_all(node.partitions().iter().map(|partition| read_delivery_counts(partition, now))).await;
    let deliveries: Vec<(u32, PartitionDeliveryCounts)> = responses.into_iter().flatten().collect();

    let mut gauge = |name: &'static str, help: &str, value: fn(&PartitionDeliveryCounts) -> f64| {
        page.begin_gauge(name, help);
        for (partition, delivery) in &deliveries {
            page.add_sample(&[("partition", partition.to_string())], value(delivery));
        }
    };
    gauge(m::EXECUTORS, "Connected executors. Labels: partition.", |counts| {
        if counts.has_unlisted_executors { f64::NAN } else { counts.executor_count as f64 }
    });
    gauge(m::IN_FLIGHT, "Deliveries that executors hold under a lease. Labels: partition.", |counts| {
        counts.backlog.in_flight as f64
    });
    gauge(m::OVERDUE_TRIGGERS, "Triggers that have fired and not ended. Labels: partition.", |counts| {
        counts.overdue as f64
    });
    gauge(
        m::OLDEST_OVERDUE,
        "Lateness of the oldest trigger that has fired and not ended. Labels: partition.",
        |counts| seconds(counts.backlog.oldest_overdue_age),
    );
    gauge(
        m::OLDEST_WAITING,
        "Lateness of the oldest waiting trigger, except those held back on purpose. Labels: partition.",
        |counts| seconds(counts.backlog.oldest_waiting_age),
    );
    // A topic's target is the lateness that is acceptable for it.
    gauge(
        m::PAST_LATENESS_TARGET,
        "How far the oldest waiting trigger is past its topic's target. Labels: partition.",
        |counts| seconds(counts.topics.values().map(|topic| Delay::from_millis(topic.past_target_ms)).max()),
    );

    page.begin_gauge(m::EXECUTOR_CAPACITY, "Further deliveries that the executors connected to this node can accept.");
    page.add_sample(&[], deliveries.iter().map(|(_, delivery)| delivery.credit).sum::<u64>() as f64);

    page.begin_gauge(m::WAITING_TRIGGERS, "Due triggers that wait for dispatch. Labels: partition, cause.");
    for (partition, delivery) in &deliveries {
        for (cause, name) in WAIT_CAUSE_LABELS {
            let count = delivery.waiting.get(&cause).copied().unwrap_or(0);
            page.add_sample(&[("partition", partition.to_string()), ("cause", name.to_owned())], count as f64);
        }
    }

    write_topic_gauges(page, &deliveries);
}

fn write_topic_gauges(page: &mut MetricsPage, deliveries: &[(u32, PartitionDeliveryCounts)]) {
    let mut topic_gauge = |name: &'static str, help: &str, value: TopicValue, combine: Combine| {
        page.begin_gauge(name, &format!("{help} Labels: namespace, topic, partition."));
        for (partition, delivery) in deliveries {
            write_topic_values(page, *partition, delivery, value, combine);
        }
    };
    topic_gauge(
        m::TRIGGERS_WITHOUT_EXECUTOR,
        "Triggers due now or within an hour whose topic has no executor.",
        |topic| topic.unserved_within_hour,
        u64::saturating_add,
    );
    topic_gauge(
        "bosingak_topic_no_executor_triggers",
        "Due triggers for which no executor is connected.",
        |topic| topic.due_without_executor,
        u64::saturating_add,
    );
    topic_gauge(
        "bosingak_topic_in_flight_triggers",
        "Deliveries that executors hold under a lease.",
        |topic| topic.in_flight,
        u64::saturating_add,
    );
    topic_gauge(
        "bosingak_topic_past_target_seconds",
        "How far the oldest waiting trigger is past the target.",
        |topic| topic.past_target_ms / 1_000,
        u64::max,
    );
}

async fn read_delivery_counts(partition: &Partition, now: Timestamp) -> Option<(u32, PartitionDeliveryCounts)> {
    let partition = &partition.local_replica().filter(|replica| replica.has_confirmed_leader())?;
    let delivery = match partition.is_leader() {
        true => tokio::time::timeout(PARTITION_TIMEOUT, PartitionDeliveryCounts::read_on_leader(partition, now))
            .await
            .ok()??,
        false => PartitionDeliveryCounts::default(),
    };
    Some((partition.number(), delivery))
}

/// Adds a sample to the gauge that was begun last, for each topic of a partition whose value is not zero.
fn write_topic_values(
    page: &mut MetricsPage,
    partition: u32,
    delivery: &PartitionDeliveryCounts,
    value: TopicValue,
    combine: Combine,
) {
    let topics = delivery.topics.values().filter(|topic| value(topic) > 0);
    let sizes: Vec<_> = topics.map(|topic| ((&*topic.namespace, &*topic.name), value(topic))).collect();
    let named = choose_topics_to_name(sizes.clone(), NAMED_TOPICS_MAX);
    let mut totals: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for (name, count) in sizes {
        let total = totals.entry(if named.contains(&name) { name } else { ("other", "other") }).or_default();
        *total = combine(*total, count);
    }
    for ((namespace, topic), count) in totals {
        let namespace = namespace.to_owned();
        let topic = topic.to_owned();
        page.add_sample(
            &[("namespace", namespace), ("topic", topic), ("partition", partition.to_string())],
            count as f64,
        );
    }
}

fn seconds(delay: Option<Delay>) -> f64 {
    delay.map_or(0.0, |delay| delay.as_millis() as f64 / 1_000.0)
}
