//! Prints a snapshot of the cluster as JSON or plain text.

use std::time::Duration;

use input::number::grouped;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::round::{ClusterSnapshot, ExecutorSummary, NodeSummary, PartitionSummary, if_known};
use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::{Table, sanitize};
use crate::common::{duration, timestamp};

/// Returns a snapshot as JSON. Counts are numbers, durations are in milliseconds, and `null` means unknown.
///
/// Counts remain numbers when they are stale or incomplete; `current` is then false. The executors, the work in flight
/// and the lateness are partial unless `fromLeaders` is true.
pub fn json(snapshot: &ClusterSnapshot, now_s: i64) -> Value {
    json!({
        "at": timestamp::show(Some(Timestamp { seconds: now_s, nanos: 0 })),
        "cluster": snapshot.cluster,
        "version": snapshot.version,
        "intervalMs": to_millis(snapshot.interval),
        "current": snapshot.is_current(),
        "fromLeaders": snapshot.is_from_leaders(),
        "pending": snapshot.sum(|partition| partition.pending),
        "overdue": snapshot.sum(|partition| partition.overdue),
        "oldestOverdueMs": to_millis(snapshot.oldest()),
        "inFlight": snapshot.sum(|partition| partition.in_flight),
        "deadLettered": snapshot.sum(|partition| partition.dead),
        "firedPerS": snapshot.rate(|partition| partition.fired_per_s),
        "completedPerS": snapshot.rate(|partition| partition.completed_per_s),
        "latenessMs": {
            "count": snapshot.lateness.count,
            "p50": to_millis(snapshot.lateness.p50),
            "p99": to_millis(snapshot.lateness.p99),
        },
        "nodes": snapshot.nodes.iter().map(node_json).collect::<Vec<_>>(),
        "partitions": snapshot.partitions.iter().map(partition_json).collect::<Vec<_>>(),
        "executors": snapshot.executors.iter().map(executor_json).collect::<Vec<_>>(),
        "forecast": {
            "hour": { "cellMs": 60_000, "counts": snapshot.hour },
            "day": { "cellMs": 900_000, "counts": snapshot.day },
        },
        "notes": snapshot.notes(),
    })
}

fn node_json(node: &NodeSummary) -> Value {
    json!({
        "node": node.node,
        "endpoint": node.endpoint,
        "answers": node.poll_error.is_empty(),
        "silent": if node.poll_error.is_empty() { Value::Null } else { node.poll_error.clone().into() },
        "draining": node.draining,
        "leads": node.leads,
    })
}

fn partition_json(partition: &PartitionSummary) -> Value {
    json!({
        "partition": partition.partition,
        "leader": partition.leader,
        "term": partition.term,
        "appliedIndex": partition.applied,
        "lag": partition.lag,
        "current": partition.is_current,
        "pending": partition.pending,
        "overdue": partition.overdue,
        "oldestOverdueMs": to_millis(partition.oldest),
        "inFlight": partition.in_flight,
        "deadLettered": partition.dead,
        "firedPerS": partition.fired_per_s,
        "completedPerS": partition.completed_per_s,
        "health": partition.health.label(),
    })
}

fn executor_json(executor: &ExecutorSummary) -> Value {
    json!({
        "executor": executor.executor,
        "partitions": executor.partitions,
        "topics": executor.topics,
        "inFlight": executor.in_flight,
        "credit": executor.credit,
    })
}

fn to_millis(duration: Option<Duration>) -> Option<u64> {
    duration.map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// Prints a snapshot as text, for output that is not a terminal.
pub fn text(snapshot: &ClusterSnapshot, out: &mut Output) -> Result<(), Failure> {
    let answering = format!("{} of {} nodes answer", snapshot.responding_nodes(), snapshot.nodes.len());
    out.line(&format!(
        "cluster {}, version {}: {answering}",
        sanitize(&snapshot.cluster),
        sanitize(&snapshot.version)
    ))?;
    for note in snapshot.notes() {
        let line = out.in_red(&format!("! {}", sanitize(&note)));
        out.line(&line)?;
    }
    let format_duration = |value: Option<Duration>| value.map_or_else(|| "-".to_owned(), duration::show);
    let rate = |rate: Option<f64>| rate.map_or_else(|| "-".to_owned(), |rate| format!("{rate:.1}"));
    let mut sums = Table::new(&["PENDING", "OVERDUE", "OLDEST", "DEAD", "FIRED/S", "DONE/S", "LATE P50", "LATE P99"]);
    let is_current = snapshot.is_current();
    let is_from_leaders = snapshot.is_from_leaders();
    sums.row([
        if_known(is_current, grouped(snapshot.sum(|partition| partition.pending))),
        if_known(is_current, grouped(snapshot.sum(|partition| partition.overdue))),
        if_known(is_from_leaders, format_duration(snapshot.oldest())),
        if_known(is_current, grouped(snapshot.sum(|partition| partition.dead))),
        if_known(is_current, rate(snapshot.rate(|partition| partition.fired_per_s))),
        if_known(is_current, rate(snapshot.rate(|partition| partition.completed_per_s))),
        if_known(is_from_leaders, format_duration(snapshot.lateness.p50)),
        if_known(is_from_leaders, format_duration(snapshot.lateness.p99)),
    ]);
    let mut partitions = Table::new(&["PARTITION", "LEADER", "TERM", "APPLIED", "LAG", "PENDING", "OVERDUE", "HEALTH"]);
    for partition in &snapshot.partitions {
        partitions.row([
            partition.partition.to_string(),
            partition.leader.to_string(),
            partition.term.to_string(),
            partition.applied.to_string(),
            if_known(partition.is_from_leader, partition.lag.to_string()),
            if_known(partition.is_current, grouped(partition.pending)),
            if_known(partition.is_current, grouped(partition.overdue)),
            partition.health.label(),
        ]);
    }
    let mut executors = Table::new(&["EXECUTOR", "PARTITIONS", "IN FLIGHT", "CREDIT", "TOPICS"]);
    for executor in &snapshot.executors {
        executors.row([
            executor.executor.clone(),
            executor.partitions.to_string(),
            grouped(executor.in_flight),
            grouped(executor.credit),
            executor.topics.iter().cloned().collect::<Vec<_>>().join(","),
        ]);
    }
    for table in [&sums, &partitions, &executors] {
        out.line("")?;
        out.table(table)?;
    }
    if !is_from_leaders {
        out.line("the list of executors is partial, because not every leader has responded")?;
    }
    Ok(())
}
