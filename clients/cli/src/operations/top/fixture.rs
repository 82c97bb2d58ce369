//! Responses of a three-node cluster, for tests.

use std::time::Duration;

use proto::admin::v1::{ExecutorStatus, LatenessCounts, NodeStatus, PartitionStatus, ReplicaHealth, StatusResponse};
use proto::v1::{ForecastCell, ForecastResponse};

use super::snapshot::PollRound;

/// Sunday, 14 February 2027, 00:00:30 in Seoul.
pub const NOW_S: i64 = 1_802_530_830;

/// Returns the status that one node reports. Node 1 leads partitions 0 and 1, and node 2 leads partition 2.
pub fn status(node: u64) -> StatusResponse {
    let leaders = [1, 1, 2];
    StatusResponse {
        cluster: "demo".into(),
        cluster_id: String::new(),
        erased_data: Vec::new(),
        review_alarms: Vec::new(),
        alarm_details: Vec::new(),
        review_alarm_details: Vec::new(),
        node,
        version: "0.1.0".into(),
        nodes: (1..=3)
            .map(|node| NodeStatus {
                node,
                endpoint: format!("10.0.0.{node}:7300"),
                peer_endpoint: format!("10.0.0.{node}:7301"),
                reachable: true,
                draining: false,
                feature_level: 1,
                ..NodeStatus::default()
            })
            .collect(),
        partitions: (0..).zip(leaders).map(|(number, leader)| partition(number, leader, node)).collect(),
        replicas: 0,
        not_member: false,
        remote_executors: Vec::new(),
        executor_partitions: Vec::new(),
        has_unlisted_executors: None,
        warnings: Vec::new(),
        copies: Vec::new(),
        alarms: Vec::new(),
        executors: (0..)
            .zip(leaders)
            .filter(|(_, leader)| *leader == node)
            .flat_map(|(partition, _)| [("gift-worker", 40, 960), ("seat-worker", 0, 512)].map(|one| (partition, one)))
            .map(|(partition, (executor, in_flight, credit))| ExecutorStatus {
                executor: executor.into(),
                partition,
                subscribed: vec![executor.replace("-worker", "")],
                in_flight,
                credit,
                ..ExecutorStatus::default()
            })
            .collect(),
    }
}

/// Returns the status that `node` reports for a partition.
pub fn partition(number: u32, leader: u64, node: u64) -> PartitionStatus {
    let leads = leader == node;
    PartitionStatus {
        partition: number,
        leader,
        term: 4,
        committed_index: 1_000,
        // Followers apply entries slightly later.
        applied_index: if leads { 1_000 } else { 998 },
        scheduled: 400_000,
        fired: 25,
        dead_lettered: u64::from(number),
        in_flight: if leads { 40 } else { 0 },
        lag: if leads { [(1, 0), (2, 2), (3, 1)].into() } else { [].into() },
        completed_total: 10_000,
        oldest_overdue: leads.then_some(prost_types::Duration { seconds: i64::from(number), nanos: 250_000_000 }),
        lateness: leads.then(|| lateness([5, 5, 0, 0])),
        health: ReplicaHealth::Running.into(),
        ..PartitionStatus::default()
    }
}

/// Returns a histogram with buckets up to 1, 5 and 100 ms, and above.
pub fn lateness(counts: [u64; 4]) -> LatenessCounts {
    LatenessCounts { bounds_ms: vec![1, 5, 100], counts: counts.into() }
}

/// Returns the responses to one refresh of `bosingak top`, in which all three nodes respond.
pub fn first_poll() -> PollRound {
    PollRound {
        since_start: Duration::from_secs(10),
        unix_time_s: NOW_S,
        responses: (1..=3).map(|node| (format!("http://10.0.0.{node}:7300"), Ok(status(node)))).collect(),
        next_hour_forecast: Some(forecast(60, [(0, 100), (1, 100_000), (30, 20_000), (59, 500), (60, 7)])),
        next_day_forecast: Some(forecast(900, [(0, 120_600), (4, 40_000), (36, 90_000), (80, 60_000), (95, 1)])),
    }
}

/// Returns the poll two seconds later, after more triggers have fired and completed.
pub fn second_poll() -> PollRound {
    let mut round = first_poll();
    round.since_start = Duration::from_secs(12);
    for (_, answer) in &mut round.responses {
        for partition in answer.iter_mut().flat_map(|status| &mut status.partitions) {
            partition.completed_total += 1_000;
            partition.fired += 200;
            partition.scheduled -= 1_200;
            if let Some(lateness) = &mut partition.lateness {
                // 100 more: 40 within 1 ms, 58 within 5 ms, and 2 within 100 ms.
                *lateness = self::lateness([45, 63, 2, 0]);
            }
        }
    }
    round
}

/// `counts` has pairs of a cell's index and the number of triggers that are due in it.
fn forecast<const N: usize>(width_s: i64, counts: [(i64, u64); N]) -> ForecastResponse {
    let first_s = NOW_S - NOW_S.rem_euclid(width_s);
    let cells = counts.map(|(at, count)| ForecastCell {
        start: Some(prost_types::Timestamp { seconds: first_s + at * width_s, nanos: 0 }),
        width: Some(prost_types::Duration { seconds: width_s, nanos: 0 }),
        count,
        topics: Vec::new(),
    });
    ForecastResponse { cells: cells.into(), ..ForecastResponse::default() }
}
