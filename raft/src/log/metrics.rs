//! Metrics of the log.

use std::time::Duration;

use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};

const SYNC_SECONDS: &str = "bosingak_log_sync_seconds";
const BATCH_BYTES: &str = "bosingak_log_batch_bytes";
const BATCH_REQUESTS: &str = "bosingak_log_batch_requests";
const WRITTEN_BYTES: &str = "bosingak_log_bytes_total";
const REWRITTEN_BYTES: &str = "bosingak_log_rewritten_bytes_total";
const SEGMENTS: &str = "bosingak_log_segments";
const CACHE_BYTES: &str = "bosingak_log_cache_bytes";

/// Registers the metric descriptions. Call it once, after the recorder is installed.
pub fn describe() {
    describe_histogram!(SYNC_SECONDS, Unit::Seconds, "How long one sync of the node's log took.");
    describe_histogram!(BATCH_BYTES, Unit::Bytes, "Bytes written to the log at once, for all groups together.");
    describe_histogram!(BATCH_REQUESTS, Unit::Count, "Requests served by one write of the log.");
    describe_counter!(WRITTEN_BYTES, Unit::Bytes, "Bytes written to the log.");
    describe_counter!(REWRITTEN_BYTES, Unit::Bytes, "Bytes copied from old log segments to free them.");
    describe_gauge!(SEGMENTS, Unit::Count, "Segment files in the log.");
    describe_gauge!(CACHE_BYTES, Unit::Bytes, "Bytes of log entries cached in memory.");
    // Export these metrics before their first change.
    counter!(REWRITTEN_BYTES).increment(0);
    gauge!(CACHE_BYTES).increment(0);
}

/// The metrics of writes, which are too frequent to look them up each time.
pub(super) struct WriteMetrics {
    batch_bytes: Histogram,
    bytes: Counter,
    batch_requests: Histogram,
    sync_seconds: Histogram,
}

impl WriteMetrics {
    pub(super) fn new() -> WriteMetrics {
        WriteMetrics {
            batch_bytes: histogram!(BATCH_BYTES),
            bytes: counter!(WRITTEN_BYTES),
            batch_requests: histogram!(BATCH_REQUESTS),
            sync_seconds: histogram!(SYNC_SECONDS),
        }
    }

    pub(super) fn record_write(&self, bytes: usize) {
        self.batch_bytes.record(bytes as f64);
        self.bytes.increment(bytes as u64);
    }

    pub(super) fn record_batch_requests(&self, requests: usize) {
        self.batch_requests.record(requests as f64);
    }

    pub(super) fn record_sync(&self, took: Duration) {
        self.sync_seconds.record(took.as_secs_f64());
    }
}

pub(super) fn count_rewritten_bytes(bytes: u64) {
    counter!(REWRITTEN_BYTES).increment(bytes);
}

pub(super) fn set_segment_count(count: usize) {
    gauge!(SEGMENTS).set(count as f64);
}

pub(super) fn set_cache_bytes(bytes: usize) {
    gauge!(CACHE_BYTES).set(bytes as f64);
}
