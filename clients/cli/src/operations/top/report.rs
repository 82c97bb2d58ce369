//! Prints a snapshot of the cluster as JSON or plain text.
//!
//! *Pending* triggers are not due yet, or are held back. *Overdue* triggers have fired and not ended. A partition's
//! counts are *current* if they come from a running replica that has a leader.

use std::time::Duration;

use input::number::format_with_commas;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::snapshot::{ClusterSnapshot, ExecutorSummary, NodeSummary, PartitionSummary, question_mark_unless_known};
use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::{Table, escape_controls};
use crate::common::{duration, timestamp};

/// Returns a snapshot as JSON. Counts are numbers, durations are in milliseconds, and `null` means unknown.
///
/// Counts remain numbers when they are stale or incomplete; `current` is then false. The executors, the work in flight
/// and the lateness are partial unless `fromLeaders` is true.
pub fn to_json(snapshot: &ClusterSnapshot, now_s: i64) -> Value {
    json!({
        "at": timestamp::format(Some(Timestamp { seconds: now_s, nanos: 0 })),
        "cluster": snapshot.cluster,
        "version": snapshot.version,
        "intervalMs": to_millis(snapshot.since_previous_poll),
        "current": snapshot.has_current_counts(),
        "fromLeaders": snapshot.all_leaders_responded(),
        "pending": snapshot.sum(|partition| partition.unfired),
        "overdue": snapshot.sum(|partition| partition.fired_unfinished),
        "oldestOverdueMs": to_millis(snapshot.oldest_overdue_age()),
        "inFlight": snapshot.sum(|partition| partition.in_flight),
        "deadLettered": snapshot.sum(|partition| partition.dead_letters),
        "firedPerS": snapshot.total_rate(|partition| partition.fired_per_s),
        "completedPerS": snapshot.total_rate(|partition| partition.completed_per_s),
        "latenessMs": {
            "count": snapshot.lateness.count,
            "p50": to_millis(snapshot.lateness.p50),
            "p99": to_millis(snapshot.lateness.p99),
        },
        "nodes": snapshot.nodes.iter().map(node_json).collect::<Vec<_>>(),
        "partitions": snapshot.partitions.iter().map(partition_json).collect::<Vec<_>>(),
        "executors": snapshot.executors.iter().map(executor_json).collect::<Vec<_>>(),
        "forecast": {
            "hour": { "cellMs": 60_000, "counts": snapshot.next_hour_forecast },
            "day": { "cellMs": 900_000, "counts": snapshot.next_day_forecast },
        },
        "notes": snapshot.problem_notes(),
    })
}

fn node_json(node: &NodeSummary) -> Value {
    json!({
        "node": node.node,
        "endpoint": node.endpoint,
        "answers": node.poll_error.is_empty(),
        // The reason why the node did not respond.
        "silent": if node.poll_error.is_empty() { Value::Null } else { node.poll_error.clone().into() },
        "draining": node.draining,
        "leads": node.led_partition_count,
    })
}

fn partition_json(partition: &PartitionSummary) -> Value {
    json!({
        "partition": partition.partition,
        "leader": partition.leader_node_id,
        "term": partition.term,
        "appliedIndex": partition.applied_index,
        "lag": partition.follower_lag_entries,
        "current": partition.has_current_counts,
        "pending": partition.unfired,
        "overdue": partition.fired_unfinished,
        "oldestOverdueMs": to_millis(partition.oldest_overdue_age),
        "inFlight": partition.in_flight,
        "deadLettered": partition.dead_letters,
        "firedPerS": partition.fired_per_s,
        "completedPerS": partition.completed_per_s,
        "health": partition.health.label(),
    })
}

fn executor_json(executor: &ExecutorSummary) -> Value {
    json!({
        "executor": executor.executor,
        "partitions": executor.partition_count,
        "topics": executor.topics,
        "inFlight": executor.in_flight,
        "credit": executor.credit,
    })
}

fn to_millis(duration: Option<Duration>) -> Option<u64> {
    duration.map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// Prints a snapshot as text, for output that is not a terminal.
pub fn print_text(snapshot: &ClusterSnapshot, out: &mut Output) -> Result<(), Failure> {
    let answering = format!("{} of {} nodes answer", snapshot.responding_node_count(), snapshot.nodes.len());
    out.write_line(&format!(
        "cluster {}, version {}: {answering}",
        escape_controls(&snapshot.cluster),
        escape_controls(&snapshot.version)
    ))?;
    for note in snapshot.problem_notes() {
        let line = out.in_red(&format!("! {}", escape_controls(&note)));
        out.write_line(&line)?;
    }
    let format_duration = |value: Option<Duration>| value.map_or_else(|| "-".to_owned(), duration::format);
    let rate = |rate: Option<f64>| rate.map_or_else(|| "-".to_owned(), |rate| format!("{rate:.1}"));
    let mut sums = Table::new(&["PENDING", "OVERDUE", "OLDEST", "DEAD", "FIRED/S", "DONE/S", "LATE P50", "LATE P99"]);
    let has_current_counts = snapshot.has_current_counts();
    let all_leaders_responded = snapshot.all_leaders_responded();
    sums.add_row([
        question_mark_unless_known(has_current_counts, format_with_commas(snapshot.sum(|partition| partition.unfired))),
        question_mark_unless_known(
            has_current_counts,
            format_with_commas(snapshot.sum(|partition| partition.fired_unfinished)),
        ),
        question_mark_unless_known(all_leaders_responded, format_duration(snapshot.oldest_overdue_age())),
        question_mark_unless_known(
            has_current_counts,
            format_with_commas(snapshot.sum(|partition| partition.dead_letters)),
        ),
        question_mark_unless_known(has_current_counts, rate(snapshot.total_rate(|partition| partition.fired_per_s))),
        question_mark_unless_known(
            has_current_counts,
            rate(snapshot.total_rate(|partition| partition.completed_per_s)),
        ),
        question_mark_unless_known(all_leaders_responded, format_duration(snapshot.lateness.p50)),
        question_mark_unless_known(all_leaders_responded, format_duration(snapshot.lateness.p99)),
    ]);
    let mut partitions = Table::new(&["PARTITION", "LEADER", "TERM", "APPLIED", "LAG", "PENDING", "OVERDUE", "HEALTH"]);
    for partition in &snapshot.partitions {
        partitions.add_row([
            partition.partition.to_string(),
            partition.leader_node_id.to_string(),
            partition.term.to_string(),
            partition.applied_index.to_string(),
            question_mark_unless_known(partition.is_from_leader, partition.follower_lag_entries.to_string()),
            question_mark_unless_known(partition.has_current_counts, format_with_commas(partition.unfired)),
            question_mark_unless_known(partition.has_current_counts, format_with_commas(partition.fired_unfinished)),
            partition.health.label(),
        ]);
    }
    let mut executors = Table::new(&["EXECUTOR", "PARTITIONS", "IN FLIGHT", "CREDIT", "TOPICS"]);
    for executor in &snapshot.executors {
        executors.add_row([
            executor.executor.clone(),
            executor.partition_count.to_string(),
            format_with_commas(executor.in_flight),
            format_with_commas(executor.credit),
            executor.topics.iter().cloned().collect::<Vec<_>>().join(","),
        ]);
    }
    for table in [&sums, &partitions, &executors] {
        out.write_line("")?;
        out.write_table(table)?;
    }
    if !all_leaders_responded {
        out.write_line("the list of executors is partial, because not every leader has responded")?;
    }
    Ok(())
}
