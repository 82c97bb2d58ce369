//! Metrics about series. A series *keeps skipping* if it has skipped three or more occurrences in a row, because the
//! trigger of an earlier occurrence has not ended in its usual time.

use std::collections::BTreeMap;

use domain::series::{self, NotRunReason, TIMER_TOPIC};
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::targets::{DefaultTargets, lateness_target};
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;

/// Occurrences that did not run, by `namespace`, `partition` and `reason`.
const NOT_RUN_METRIC: &str = "bosingak_series_not_run_total";
/// Series that keep skipping, by `namespace` and `partition`.
const SKIPPING_METRIC: &str = "bosingak_series_skipping";
/// The maximum number of series that the cluster status lists by name.
const WARNINGS_MAX: usize = 5;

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
        "Series that skipped 3 or more occurrences in a row because a run is stuck. Labels: namespace, partition.",
    );
    for replica in led_replicas {
        let mut counts: BTreeMap<String, u32> =
            namespaces_with_series(replica).into_iter().map(|name| (name, 0)).collect();
        let count = |namespace: &str, _| *counts.entry(namespace.to_owned()).or_default() += 1;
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

/// Asks for the series of a partition that keep skipping. Only nodes of release 0.5.0 send it.
#[derive(prost::Message)]
pub(super) struct RepeatedlySkippingSeriesQuery {}

#[derive(prost::Message)]
pub(super) struct SkippingSeries {
    /// The warnings about the first of them.
    #[prost(string, repeated, tag = "1")]
    warnings: Vec<String>,
    #[prost(uint64, tag = "2")]
    count: u64,
}

impl Query for RepeatedlySkippingSeriesQuery {
    const NAME: &'static str = "series.skipping";
    type Response = SkippingSeries;

    async fn run(&self, replica: &Replica) -> Result<SkippingSeries, Error> {
        let mut skipping = SkippingSeries::default();
        let warn = |namespace: &str, series: series::Series| {
            skipping.count += 1;
            if skipping.warnings.len() < WARNINGS_MAX {
                skipping.warnings.push(format!(
                    "series {namespace}/{} has skipped {} occurrences in a row, because trigger {} has not ended: \
                     abort it, or give topic {} a maximum run time",
                    series.id, series.skipped_in_a_row, series.latest_work_trigger_id, series.settings.template.topic
                ));
            }
        };
        let now_ms = replica.current_time().as_millis();
        replica.read_local(|rows| series::for_each_series_that_keeps_skipping(rows, now_ms, |_, _| 0, warn))?;
        Ok(skipping)
    }
}

/// Returns the namespaces that have had a series in this partition.
fn namespaces_with_series(replica: &Replica) -> Vec<String> {
    let topics = replica.published_state().topics();
    topics.iter().filter(|topic| topic.name == TIMER_TOPIC).map(|topic| topic.namespace.clone()).collect()
}
