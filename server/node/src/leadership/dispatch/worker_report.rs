//! A node's report of the workers that poll at it. They count as connected in every partition, although a waiting poll
//! asks none of them. The field numbers are a protocol between nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use scheduler::time::Now;

use super::{DispatchLoop, PollerName};

#[derive(Clone, prost::Message)]
pub struct WorkerReport {
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<WorkerGroup>,
    /// Whether workers were left out, to limit the size.
    #[prost(bool, tag = "2")]
    pub is_cut: bool,
}

/// The workers that poll one set of topics.
#[derive(Clone, prost::Message)]
pub struct WorkerGroup {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, repeated, tag = "2")]
    pub topics: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    pub workers: Vec<PollingWorker>,
}

#[derive(Clone, prost::Message)]
pub struct PollingWorker {
    #[prost(string, tag = "1")]
    pub executor: String,
    /// The time since its last poll ended, or 0 during a poll.
    #[prost(uint32, tag = "2")]
    pub time_without_poll_ms: u32,
    #[prost(uint32, tag = "3")]
    pub handler_count: u32,
    /// The polls that it has recently listed as lost. Any partition may have to take their work back.
    #[prost(uint64, repeated, tag = "4")]
    pub lost_poll_ids: Vec<u64>,
}

impl DispatchLoop {
    pub(super) fn record_workers(&mut self, leader_time: Now, report: WorkerReport) {
        let now = Instant::now();
        if report.is_cut {
            self.pollers.record_unlisted_workers(now);
        }
        for group in report.groups {
            let namespace: Arc<str> = group.namespace.into();
            let topics: Vec<Arc<str>> = group.topics.into_iter().map(Arc::from).collect();
            self.pollers.mark_topics_polled(now, &namespace, &topics);
            for worker in group.workers {
                self.driver.dispatcher.take_back_lost_polls(
                    leader_time,
                    &namespace,
                    &worker.executor,
                    &worker.lost_poll_ids,
                );
                let name = PollerName { namespace: namespace.clone(), executor: worker.executor.into() };
                let polled_at = now.checked_sub(Duration::from_millis(worker.time_without_poll_ms.into()));
                self.pollers.record_poll(polled_at.unwrap_or(now), name, &topics, worker.handler_count);
            }
        }
    }
}
