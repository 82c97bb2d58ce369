//! Metrics of topics and pauses. Every replica reports its partition, so that no time series moves when a leader
//! changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use node::Node;
use node::concurrent::join_all;
use node::metrics::gauges::MetricsPage;
use node::partition::{Partition, Replica};
use scheduler::record::Topic;

use super::counts::{self, TriggerCounts};
use super::{pause, usage_metrics};

/// Topics that are reported by name. The rest are added up as `other`.
const NAMED_TOPICS_MAX: usize = 200;
/// A replica that takes longer is left out of this scrape.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

/// Namespace and name.
type TopicName<'a> = (&'a str, &'a str);
/// A topic in one partition.
type CountedTopic<'a> = (&'a Replica, Topic, TriggerCounts);
type Labels = Vec<(&'static str, String)>;

pub async fn write_metrics(page: &mut MetricsPage, node: &Node) {
    let replicas: Vec<Replica> = node.partitions().iter().filter_map(Partition::member_replica_with_data).collect();
    // The filter `|_| true` selects all topics.
    let queries: Vec<_> = replicas
        .iter()
        .map(|replica| tokio::time::timeout(REPLICA_TIMEOUT, counts::topics_with_trigger_counts(replica, |_| true)))
        .collect();
    let mut counted_topics = Vec::new();
    for (response, replica) in join_all(queries).await.into_iter().zip(&replicas) {
        counted_topics.extend(response.into_iter().flatten().flatten().map(|(topic, counts)| (replica, topic, counts)));
    }
    let named = largest_topics(&counted_topics);
    let topic_labels = |topic: &Topic| name_labels(reported_name(&named, topic));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (replica, topic, counts) in &counted_topics {
        groups.entry((reported_name(&named, topic), replica.number())).or_default().push((topic, counts));
    }
    let write = |page: &mut MetricsPage, state: Option<&str>, value: fn(&Topic, &TriggerCounts) -> u64| {
        for ((name, partition), topics) in &groups {
            let mut labels = name_labels(*name);
            labels.push(("partition", partition.to_string()));
            labels.extend(state.map(|state| ("state", state.to_owned())));
            page.add_sample(&labels, topics.iter().map(|(topic, counts)| value(topic, counts)).sum::<u64>() as f64);
        }
    };
    page.begin_gauge(
        "bosingak_topic_due_triggers",
        "Triggers that are due within 12 hours, or held back by a pause. Labels: namespace, topic, partition.",
    );
    write(page, None, |topic, triggers| {
        triggers.due_within_12_hours
            + if topic.is_paused() { triggers.first_attempts_due + triggers.retries_due } else { 0 }
    });
    page.begin_gauge(
        "bosingak_topic_triggers",
        "Triggers by state; fired means due, not paused, first attempt. Labels: namespace, topic, partition, state.",
    );
    write(page, Some("fired"), |topic, triggers| if topic.is_paused() { 0 } else { triggers.first_attempts_due });
    write(page, Some("retrying"), |_, triggers| triggers.retrying);
    write(page, Some("dead_lettered"), |_, triggers| triggers.dead_lettered);
    page.begin_counter(
        "bosingak_topic_completed_total",
        "Triggers completed since the partition was created. Labels: namespace, topic, partition.",
    );
    write(page, None, |_, triggers| triggers.completed);
    page.begin_counter(
        "bosingak_topic_expired_total",
        "Triggers aborted because they waited past their deadlines. Labels: namespace, topic, partition.",
    );
    write(page, None, |_, triggers| triggers.expired);

    write_pause_ages(page, node, &counted_topics, topic_labels);
    write_blocked(page, &counted_topics, topic_labels);
    write_failing(page, &replicas, topic_labels);
    usage_metrics::write_metrics(page, node);
}

fn reported_name<'a>(named: &BTreeSet<TopicName<'a>>, topic: &'a Topic) -> TopicName<'a> {
    named.get(&(&*topic.namespace, &*topic.name)).copied().unwrap_or(("other", "other"))
}

fn name_labels((namespace, topic): TopicName<'_>) -> Labels {
    vec![("namespace", namespace.to_owned()), ("topic", topic.to_owned())]
}

fn write_pause_ages(
    page: &mut MetricsPage,
    node: &Node,
    counted_topics: &[CountedTopic<'_>],
    topic_labels: impl Fn(&Topic) -> Labels,
) {
    let mut ages = BTreeMap::new();
    for (replica, topic, _) in counted_topics.iter().filter(|(_, topic, _)| topic.is_paused()) {
        let age = ages.entry(topic_labels(topic)).or_insert(0);
        *age = paused_seconds(node, replica, topic).max(*age);
    }
    page.begin_gauge("bosingak_paused_seconds", "Time for which a topic has been paused. Labels: namespace, topic.");
    ages.into_iter().for_each(|(labels, age)| page.add_sample(&labels, age as f64));
}

/// Writes the gauges of the topics that have blocked triggers.
fn write_blocked(page: &mut MetricsPage, counted_topics: &[CountedTopic<'_>], topic_labels: impl Fn(&Topic) -> Labels) {
    let mut blocked = BTreeMap::new();
    for (replica, topic, counts) in counted_topics.iter().filter(|(.., counts)| counts.blocked > 0) {
        let labels = [topic_labels(topic), vec![("partition", replica.number().to_string())]].concat();
        let most_overdue = replica.most_overdue_blocked_trigger(topic.id).ok().flatten();
        let (count, seconds) = blocked.entry(labels).or_insert((0, 0));
        *count += counts.blocked;
        *seconds = most_overdue.map_or(0, |(past_due, _)| past_due.as_millis() / 1_000).max(*seconds);
    }
    page.begin_gauge(
        "bosingak_topic_blocked_triggers",
        "Triggers that wait for dependencies, children or a concurrency key. Labels: namespace, topic, partition.",
    );
    blocked.iter().for_each(|(labels, (count, _))| page.add_sample(labels, *count as f64));
    page.begin_gauge(
        "bosingak_topic_blocked_seconds",
        "How far the oldest blocked trigger is past its due time. Labels: namespace, topic, partition.",
    );
    blocked.iter().for_each(|(labels, (_, seconds))| page.add_sample(labels, *seconds as f64));
}

/// Writes the gauge of the topics that have triggers which keep failing.
fn write_failing(page: &mut MetricsPage, replicas: &[Replica], topic_labels: impl Fn(&Topic) -> Labels) {
    let mut counts = BTreeMap::new();
    for replica in replicas {
        for (topic, failing) in replica.topics_that_keep_failing() {
            let labels = [topic_labels(&topic), vec![("partition", replica.number().to_string())]].concat();
            *counts.entry(labels).or_insert(0) += failing.count;
        }
    }
    page.begin_gauge(
        "bosingak_topic_failing_triggers",
        "Triggers that have failed 8 times or more, and are still being retried. Labels: namespace, topic, partition.",
    );
    counts.iter().for_each(|(labels, count)| page.add_sample(labels, *count as f64));
}

fn paused_seconds(node: &Node, replica: &Replica, topic: &Topic) -> i64 {
    /// A pause stored by the first release has no start time. Its age counts from when this process first saw one.
    static FIRST_SEEN: OnceLock<i64> = OnceLock::new();
    let now = node::wire::timestamp_to_proto(node.current_time()).seconds;
    let pause = replica.read_few_rows_local(|rows| pause::read_effective_pause(rows, topic));
    let Ok(Some(pause)) = pause else { return 0 };
    now - pause.since.map_or_else(|| *FIRST_SEEN.get_or_init(|| now), |since| since.seconds)
}

/// Returns the topics with the most triggers. Completed triggers count too, so that the selection rarely changes.
fn largest_topics<'a>(counted_topics: &'a [CountedTopic<'_>]) -> BTreeSet<TopicName<'a>> {
    let mut sizes = BTreeMap::new();
    for (_, topic, triggers) in counted_topics {
        *sizes.entry((&*topic.namespace, &*topic.name)).or_insert(0) += triggers.due_within_12_hours
            + triggers.first_attempts_due
            + triggers.blocked
            + triggers.dead_lettered
            + triggers.completed;
    }
    choose_topics_to_name(sizes.into_iter().collect(), NAMED_TOPICS_MAX)
}

/// Returns at most `max` topics that a metric reports by name: the largest topic of every namespace, then the second
/// largest, and so on. So one namespace cannot crowd out the others.
pub(super) fn choose_topics_to_name<'a>(mut sizes: Vec<(TopicName<'a>, u64)>, max: usize) -> BTreeSet<TopicName<'a>> {
    sizes.sort_by_key(|(_, size)| Reverse(*size));
    let mut topics_per_namespace = BTreeMap::<&str, usize>::new();
    let mut ranked = Vec::new();
    for (name, _) in sizes {
        let rank = topics_per_namespace.entry(name.0).or_default();
        *rank += 1;
        ranked.push((*rank, name));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(max).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_namespace_leaves_names_for_a_small_one() {
        let sizes = vec![(("big", "a"), 70), (("big", "b"), 90), (("big", "c"), 80), (("small", "a"), 1)];
        assert_eq!(Vec::from_iter(choose_topics_to_name(sizes, 3)), [("big", "b"), ("big", "c"), ("small", "a")]);
    }
}
