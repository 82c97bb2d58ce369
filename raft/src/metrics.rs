//! Names, labels and descriptions of this crate's metrics. Label `partition` is the partition's number.
//!
//! A *checkpoint* is a flush of a replica's rows, after which older log entries can be purged.

use std::time::Duration;

use metrics::{Counter, Histogram, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

use crate::store::CompactionBacklog;

const IS_LEADER: &str = "bosingak_raft_is_leader";
const TERM: &str = "bosingak_raft_term";
const LAST_INDEX: &str = "bosingak_raft_last_index";
const COMMITTED_INDEX: &str = "bosingak_raft_committed_index";
const APPLIED_INDEX: &str = "bosingak_raft_applied_index";
const CHECKPOINT_INDEX: &str = "bosingak_raft_checkpoint_index";
const PURGED_INDEX: &str = "bosingak_raft_purged_index";
const PROPOSALS: &str = "bosingak_raft_proposals_total";
const READ_BARRIERS: &str = "bosingak_raft_read_barriers_total";
const APPLIED_TOTAL: &str = "bosingak_raft_applied_entries_total";
const APPLY_SECONDS: &str = "bosingak_raft_apply_seconds";
const CHECKPOINT_SECONDS: &str = "bosingak_raft_checkpoint_seconds";
const SNAPSHOTS: &str = "bosingak_raft_snapshots_total";
const SNAPSHOT_BYTES: &str = "bosingak_raft_snapshot_bytes_total";
const REPLICA_RESTARTS: &str = "bosingak_raft_group_rebuilds_total";
const HALTED: &str = "bosingak_raft_halted";
const TRANSFERS: &str = "bosingak_raft_leader_transfers_total";
const LAG: &str = "bosingak_raft_follower_lag_entries";
const CHECKPOINT_AGE: &str = "bosingak_raft_snapshot_age_seconds";
const BLOCK_CACHE: &str = "bosingak_rocksdb_block_cache_bytes";
const COMPACTION_PENDING: &str = "bosingak_rocksdb_compaction_pending_bytes";
const WRITE_STOPPED: &str = "bosingak_rocksdb_write_stopped";
const WRITE_BUFFER: &str = "bosingak_raft_store_write_buffer_bytes";

/// Registers the descriptions of these metrics and those of the log. Call it after the recorder is installed.
pub fn describe() {
    crate::log::metrics::describe();
    describe_gauge!(IS_LEADER, "1 if this node leads and a majority has recently confirmed it. Labels: partition.");
    describe_gauge!(TERM, "Newest Raft term that this node has seen. Labels: partition.");
    describe_gauge!(LAST_INDEX, "Index of the last entry in this node's log. Labels: partition.");
    describe_gauge!(COMMITTED_INDEX, "Index of the last entry known to be committed. Labels: partition.");
    describe_gauge!(APPLIED_INDEX, "Index of the last entry that this node has applied. Labels: partition.");
    describe_gauge!(CHECKPOINT_INDEX, "Index of the last entry in the newest durable checkpoint. Labels: partition.");
    describe_gauge!(PURGED_INDEX, "Index of the last entry purged from the log. Labels: partition.");
    describe_counter!(PROPOSALS, "Proposals by outcome: applied, refused or unknown. Labels: partition, outcome.");
    describe_counter!(READ_BARRIERS, "Read barriers (ok or failed); many reads share one. Labels: partition, outcome.");
    describe_counter!(APPLIED_TOTAL, "Applied log entries. Labels: partition.");
    describe_histogram!(APPLY_SECONDS, "Time to apply one batch of entries, including the write. Labels: partition.");
    describe_histogram!(CHECKPOINT_SECONDS, "Time to write one checkpoint. Labels: partition.");
    describe_counter!(SNAPSHOTS, "Snapshots that were sent or installed, or failed. Labels: partition, event.");
    describe_counter!(SNAPSHOT_BYTES, "Bytes of snapshots sent. Labels: partition.");
    describe_counter!(REPLICA_RESTARTS, "Restarts of a replica after its Raft core failed. Labels: partition.");
    describe_gauge!(HALTED, "1 if this node's replica of the partition has halted. Labels: partition.");
    describe_counter!(TRANSFERS, "Leadership transfers by outcome: done or failed. Labels: partition, outcome.");
    describe_gauge!(LAG, "Log entries by which a follower is behind its leader. Labels: partition, peer.");
    describe_gauge!(
        CHECKPOINT_AGE,
        "Time since the newest durable checkpoint, or since the replica was opened if that is later. Labels: partition."
    );
    describe_gauge!(BLOCK_CACHE, "Bytes in the block cache of all partitions, including write buffers.");
    describe_gauge!(COMPACTION_PENDING, "Estimated bytes that RocksDB still has to compact, in all partitions.");
    describe_gauge!(WRITE_STOPPED, "1 while RocksDB has stopped writes in any partition.");
    describe_gauge!(WRITE_BUFFER, "Bytes in write buffers that are not flushed yet, in all partitions.");
}

fn partition_label(partition: u32) -> [(&'static str, String); 1] {
    [("partition", partition.to_string())]
}

fn labels(partition: u32, key: &'static str, value: &'static str) -> [(&'static str, String); 2] {
    [("partition", partition.to_string()), (key, value.to_owned())]
}

/// The metrics of a partition's applies, which are too frequent to look them up each time.
pub(crate) struct ApplyMetrics(Counter, Histogram);

impl ApplyMetrics {
    pub(crate) fn new(partition: u32) -> ApplyMetrics {
        ApplyMetrics(
            counter!(APPLIED_TOTAL, &partition_label(partition)),
            histogram!(APPLY_SECONDS, &partition_label(partition)),
        )
    }

    pub(crate) fn record(&self, entries: usize, took: Duration) {
        self.0.increment(entries as u64);
        self.1.record(took.as_secs_f64());
    }
}

pub(crate) fn record_checkpoint(partition: u32, index: u64, took: Duration) {
    gauge!(CHECKPOINT_INDEX, &partition_label(partition)).set(index as f64);
    histogram!(CHECKPOINT_SECONDS, &partition_label(partition)).record(took.as_secs_f64());
}

pub(crate) fn count_snapshot_installed(partition: u32) {
    counter!(SNAPSHOTS, &labels(partition, "event", "installed")).increment(1);
}

pub(crate) fn count_snapshot_sent(partition: u32, bytes: u64) {
    counter!(SNAPSHOTS, &labels(partition, "event", "sent")).increment(1);
    counter!(SNAPSHOT_BYTES, &partition_label(partition)).increment(bytes);
}

pub(crate) fn count_snapshot_failed(partition: u32) {
    counter!(SNAPSHOTS, &labels(partition, "event", "failed")).increment(1);
}

pub(crate) fn count_proposal(partition: u32, outcome: &'static str) {
    counter!(PROPOSALS, &labels(partition, "outcome", outcome)).increment(1);
}

pub(crate) fn count_read_barrier(partition: u32, ok: bool) {
    let outcome = if ok { "ok" } else { "failed" };
    counter!(READ_BARRIERS, &labels(partition, "outcome", outcome)).increment(1);
}

pub(crate) fn count_replica_restart(partition: u32) {
    counter!(REPLICA_RESTARTS, &partition_label(partition)).increment(1);
}

pub(crate) fn set_halted(partition: u32) {
    gauge!(HALTED, &partition_label(partition)).set(1.0);
}

/// Resets the lag of a follower that has left a group that this node leads.
pub(crate) fn reset_follower_lag(partition: u32, node: u64) {
    let labels = [("partition", partition.to_string()), ("peer", node.to_string())];
    gauge!(LAG, &labels).set(0.0);
}

/// Resets the gauges that are only set while a replica runs.
pub(crate) fn reset_replica_gauges(partition: u32) {
    gauge!(CHECKPOINT_AGE, &partition_label(partition)).set(0.0);
}

pub(crate) fn count_leadership_transfer(partition: u32, done: bool) {
    let outcome = if done { "done" } else { "failed" };
    counter!(TRANSFERS, &labels(partition, "outcome", outcome)).increment(1);
}

/// Sets the gauges of the stores of a node.
pub(crate) fn set_store_gauges(write_buffer_bytes: usize, block_cache_bytes: usize, backlog: CompactionBacklog) {
    gauge!(WRITE_BUFFER).set(write_buffer_bytes as f64);
    gauge!(BLOCK_CACHE).set(block_cache_bytes as f64);
    gauge!(COMPACTION_PENDING).set(backlog.compaction_pending_bytes as f64);
    gauge!(WRITE_STOPPED).set(if backlog.write_stopped { 1.0 } else { 0.0 });
}

/// Sets the gauges of one group.
pub(crate) fn set_group_gauges(status: &crate::status::GroupStatus) {
    let labels = partition_label(status.partition);
    gauge!(IS_LEADER, &labels).set(if status.leadership.we_lead && status.has_live_leader { 1.0 } else { 0.0 });
    gauge!(TERM, &labels).set(status.leadership.term as f64);
    gauge!(LAST_INDEX, &labels).set(status.last_index as f64);
    gauge!(COMMITTED_INDEX, &labels).set(status.committed_index as f64);
    gauge!(APPLIED_INDEX, &labels).set(status.applied_index as f64);
    gauge!(CHECKPOINT_INDEX, &labels).set(status.checkpoint_index as f64);
    gauge!(PURGED_INDEX, &labels).set(status.purged_index as f64);
    gauge!(HALTED, &labels).set(if matches!(status.health, crate::status::Health::Halted(_)) { 1.0 } else { 0.0 });
    if let Some(age) = status.checkpoint_age {
        gauge!(CHECKPOINT_AGE, &labels).set(age.as_secs_f64());
    }
    for replica in &status.replicas {
        if status.leadership.we_lead
            && let Some(matched) = replica.matched_index
        {
            // The label `node` is taken: every metric of this process has it, and here it names the leader.
            let labels = [("partition", status.partition.to_string()), ("peer", replica.node.to_string())];
            gauge!(LAG, &labels).set(status.last_index.saturating_sub(matched) as f64);
        }
    }
}

/// Initializes the counters to 0. Prometheus sees no increase in a counter that first appears with the value 1.
pub(crate) fn init_partition_counters(partition: u32) {
    for outcome in ["applied", "refused", "unknown"] {
        counter!(PROPOSALS, &labels(partition, "outcome", outcome)).increment(0);
    }
    for outcome in ["ok", "failed"] {
        counter!(READ_BARRIERS, &labels(partition, "outcome", outcome)).increment(0);
    }
    for event in ["sent", "installed", "failed"] {
        counter!(SNAPSHOTS, &labels(partition, "event", event)).increment(0);
    }
    for outcome in ["done", "failed"] {
        counter!(TRANSFERS, &labels(partition, "outcome", outcome)).increment(0);
    }
    counter!(SNAPSHOT_BYTES, &partition_label(partition)).increment(0);
    counter!(REPLICA_RESTARTS, &partition_label(partition)).increment(0);
}
