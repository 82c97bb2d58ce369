//! Metrics about series. A series *keeps skipping* if three or more occurrences in a row were skipped or wait, because
//! the trigger of an earlier occurrence has not ended in its usual time, or if three were replaced without a success.

use std::collections::BTreeMap;

use business::series::{self, NotRunReason, TIMER_TOPIC};
use node::leadership::targets::{DefaultTargets, lateness_target};
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;

/// Occurrences that did not run, by `namespace`, `partition` and `reason`.
const NOT_RUN_METRIC: &str = "bosingak_series_not_run_total";
/// Series that keep skipping, by `namespace` and `partition`.
const SKIPPING_METRIC: &str = "bosingak_series_skipping";

/// Writes the metrics of the partitions that this node leads. The counts are stored, so a new leader continues them.
pub fn write_metrics(page: &mut MetricsPage, led_replicas: &[Replica], default_targets: DefaultTargets) {
    page.begin_counter(NOT_RUN_METRIC, "Occurrences of series that did not run. Labels: namespace, partition, reason.");
    for replica in led_replicas {
        for namespace in namespaces_with_series(replica) {
            // Report zeros too: `rate()` misses the increase from no sample to the first one.
            for reason in NotRunReason::ALL {
                let Ok(count) = replica.read_few_rows_local(|rows| series::not_run_count(rows, &namespace, reason))
                else {
                    continue;
                };
                let namespace = namespace.clone();
                let number = replica.number().to_string();
                let labels = [("namespace", namespace), ("partition", number), ("reason", reason.name().to_owned())];
                page.add_sample(&labels, count as f64);
            }
        }
    }
    page.begin_gauge(
        SKIPPING_METRIC,
        "Series with 3 or more occurrences in a row that are held up by a stuck run, or were replaced. Labels: namespace, partition.",
    );
    for replica in led_replicas {
        let mut counts: BTreeMap<String, u32> =
            namespaces_with_series(replica).into_iter().map(|name| (name, 0)).collect();
        let count = |namespace: &str| *counts.entry(namespace.to_owned()).or_default() += 1;
        let now_ms = replica.current_time().as_millis();
        let topics = replica.published_state().topics();
        let target_ms = |namespace: &str, name: &str| {
            let topic = topics.iter().find(|topic| topic.namespace == namespace && topic.name == name);
            topic.map_or(0, |topic| lateness_target(name, &topic.settings, default_targets).as_millis())
        };
        if replica
            .read_local(|rows| series::for_each_series_that_keeps_skipping(rows, now_ms, target_ms, count))
            .is_ok()
        {
            for (namespace, count) in counts {
                page.add_sample(&[("namespace", namespace), ("partition", replica.number().to_string())], count.into());
            }
        }
    }
}

/// Returns the namespaces that have had a series in this partition.
fn namespaces_with_series(replica: &Replica) -> Vec<String> {
    let topics = replica.published_state().topics();
    topics.iter().filter(|topic| topic.name == TIMER_TOPIC).map(|topic| topic.namespace.clone()).collect()
}
