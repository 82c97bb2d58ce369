//! Metrics of what each namespace uses of this node.

use std::collections::BTreeMap;

use node::Node;
use node::fairness::{OTHER_LABEL, UsageSummary};
use node::metrics::gauges::MetricsPage;
use node::replica::disk::DataKind;

pub(super) fn write_metrics(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge("bosingak_shared", "1 while several namespaces use this node, and take turns.");
    page.add_sample(&[], node.fairness().is_shared().into());

    let totals = node.fairness().totals_by_label();
    let mut write_counter = |name, help, value: fn(&UsageSummary) -> f64| {
        page.begin_counter(name, help);
        totals.iter().for_each(|(label, usage)| page.add_sample(&[("namespace", label.clone())], value(usage)));
    };
    write_counter(
        "bosingak_namespace_calls_total",
        "Calls and items of batches that arrived at this node. Labels: namespace.",
        |usage| usage.calls as f64,
    );
    write_counter(
        "bosingak_namespace_commands_total",
        "Commands that this node proposed as a leader. Labels: namespace.",
        |usage| usage.commands as f64,
    );
    write_counter(
        "bosingak_namespace_written_bytes_total",
        "Size of the commands that this node proposed as a leader. Labels: namespace.",
        |usage| usage.written_bytes as f64,
    );
    write_counter(
        "bosingak_namespace_read_seconds_total",
        "Time that calls spent reading rows. Labels: namespace.",
        |usage| seconds(usage.read_micros),
    );
    write_counter(
        "bosingak_namespace_turn_wait_seconds_total",
        "Time for which writes and long reads waited for their turn. Labels: namespace.",
        |usage| seconds(usage.wait_micros),
    );
    write_counter(
        "bosingak_namespace_rejections_total",
        "Requests for which a shared queue, pool or disk had no room. Labels: namespace.",
        |usage| usage.rejections as f64,
    );
    write_counter(
        "bosingak_namespace_load_seconds_total",
        "Rough processor time of calls, commands and reads, for ranking namespaces. Labels: namespace.",
        |usage| usage.load().as_secs_f64(),
    );
    write_gauges(page, node, &totals);
}

/// Writes the gauges, with the same labels as the counters in `totals`.
fn write_gauges(page: &mut MetricsPage, node: &Node, totals: &BTreeMap<String, UsageSummary>) {
    let mut write_gauge = |name, help, values: Vec<(&String, f64)>, combine: fn(f64, f64) -> f64| {
        let mut by_label: BTreeMap<&str, f64> = totals.keys().map(|label| (label.as_str(), 0.0)).collect();
        for (namespace, value) in values {
            let label = totals.get_key_value(namespace).map_or(OTHER_LABEL, |(label, _)| label.as_str());
            let combined = by_label.entry(label).or_default();
            *combined = combine(*combined, value);
        }
        page.begin_gauge(name, help);
        by_label.into_iter().for_each(|(label, value)| page.add_sample(&[("namespace", label.to_owned())], value));
    };
    let last_minute = node.fairness().last_minute();
    write_gauge(
        "bosingak_namespace_longest_turn_wait_seconds",
        "Longest wait for a turn in the last minute. Labels: namespace.",
        last_minute.iter().map(|(name, usage)| (name, seconds(usage.longest_wait_micros))).collect(),
        f64::max,
    );
    let stored = node.disk().stored_bytes();
    write_gauge(
        "bosingak_namespace_stored_bytes",
        "Estimated space on this node's disk, including dead letters. Labels: namespace.",
        stored.by_namespace.iter().map(|(name, bytes)| (name, bytes.total as f64)).collect(),
        |sum, bytes| sum + bytes,
    );
    write_gauge(
        "bosingak_namespace_dead_letter_bytes",
        "Estimated space of dead letters on this node's disk. Labels: namespace.",
        stored.by_namespace.iter().map(|(name, bytes)| (name, bytes.of_kind(DataKind::DeadLetters) as f64)).collect(),
        |sum, bytes| sum + bytes,
    );
    page.begin_gauge("bosingak_unattributed_bytes", "Stored data that belongs to no one namespace, such as the log.");
    page.add_sample(&[], stored.unattributed as f64);
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
