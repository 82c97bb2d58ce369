//! The background tasks for triggers that keep failing: the search of each replica, and the node's alert.

use std::collections::BTreeMap;
use std::time::Duration;

use node::Node;
use node::partition::Partition;
use node::time::clock::sleep_until_process_wide_tick;
use scheduler::record::FAILURES_BEFORE_REPORT;

use crate::scan_pace::ScanPace;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The interval at which the alert of a topic is repeated while any of its triggers keeps failing.
const REPEAT_ALERT_EVERY: Duration = Duration::from_secs(3_600);

/// Finds the triggers that kept failing before their replica was opened. Runs for as long as the node does.
pub(crate) async fn run_search(node: Node, pace: ScanPace) {
    loop {
        for replica in node.partitions().iter().filter_map(Partition::local_replica) {
            while replica.needs_search_for_failing_triggers() {
                // The replica has been closed, or has halted.
                if pace.read_page(|| replica.search_page_for_failing_triggers()).await.is_err() {
                    break;
                }
            }
        }
        sleep_until_process_wide_tick(CHECK_EVERY).await;
    }
}

/// Raises the alerts for the partitions that this node leads. Runs for as long as the node does, if `alerts.namespace`
/// is set.
pub(crate) async fn run_alerts(node: Node) {
    if node.config().alerts_namespace.is_none() {
        return;
    }
    let mut raised_at_by_text = BTreeMap::<String, Duration>::new();
    loop {
        sleep_until_process_wide_tick(CHECK_EVERY).await;
        let now = node.clock().monotonic_time();
        raised_at_by_text.retain(|_, raised_at| now < *raised_at + REPEAT_ALERT_EVERY);
        for replica in node.partitions().iter().filter_map(Partition::replica_if_leader) {
            for (topic, _) in replica.topics_that_keep_failing() {
                let text = alert_text(&topic.namespace, &topic.name);
                raised_at_by_text.entry(text).or_insert_with_key(|text| {
                    // The text is also the kind, so each topic is throttled separately.
                    node::alerts::raise(text, text);
                    now
                });
            }
        }
    }
}

fn alert_text(namespace: &str, topic: &str) -> String {
    format!(
        "a trigger of {topic} has failed {FAILURES_BEFORE_REPORT} times or more, and is still being retried: \
         bosingak -n {namespace} trigger list --topic {topic} --retrying"
    )
}
