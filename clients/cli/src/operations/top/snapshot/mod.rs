//! Merges the nodes' responses of one polling round into a snapshot, and computes the changes since the previous round.
//! A partition's leader is the preferred source. This module does no I/O: see [`super::poll`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::admin::v1::{LatenessCounts, PartitionStatus, ReplicaHealth, StatusResponse};
use proto::v1::ForecastResponse;

use crate::common::duration;

/// The `poll_error` of a node that was only discovered in this round. It is not reported as a problem.
const NOT_ASKED: &str = "not asked yet";

/// The responses of one polling round.
#[derive(Clone, Debug, Default)]
pub struct PollRound {
    /// The time of the round, since the start of the command.
    pub since_start: Duration,
    /// The time of the round by this machine's clock, in seconds since the Unix epoch.
    pub unix_time_s: i64,
    /// Each queried endpoint, with its status or its error.
    pub responses: Vec<(String, Result<StatusResponse, String>)>,
    /// The forecast per minute of the next hour, if the call succeeded.
    pub next_hour_forecast: Option<ForecastResponse>,
    /// The forecast per 15 minutes of the next day, if the call succeeded.
    pub next_day_forecast: Option<ForecastResponse>,
}

/// The state of the cluster in one round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterSnapshot {
    pub cluster: String,
    /// The version of the nodes, or a list if they differ.
    pub version: String,
    /// Sorted by number.
    pub nodes: Vec<NodeSummary>,
    /// Endpoints that did not respond and belong to no known node, with their errors.
    pub unidentified_endpoints: Vec<(String, String)>,
    /// Sorted by number.
    pub partitions: Vec<PartitionSummary>,
    /// Sorted by name.
    pub executors: Vec<ExecutorSummary>,
    pub has_unlisted_executors: bool,
    /// The alarms of all nodes that responded.
    pub alarms: Vec<String>,
    /// The triggers due in each minute of the next hour; empty if unknown.
    pub next_hour_forecast: Vec<u64>,
    /// The triggers due in each 15 minutes of the next day; empty if unknown.
    pub next_day_forecast: Vec<u64>,
    /// The time since the previous round; `None` in the first.
    pub since_previous_poll: Option<Duration>,
    /// The lateness of the first attempts that were dispatched since the previous round.
    pub lateness: Lateness,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSummary {
    pub node: u64,
    pub endpoint: String,
    /// The reason why the node did not respond; empty if it did.
    pub poll_error: String,
    /// Whether leadership is being moved off the node.
    pub draining: bool,
    /// The number of partitions that the node leads.
    pub led_partition_count: usize,
}

/// One partition, as reported by its leader if the leader responded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionSummary {
    pub partition: u32,
    /// 0 if no node knows a leader.
    pub leader_node_id: u64,
    pub term: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The number of entries that the slowest follower is behind.
    pub follower_lag_entries: u64,
    /// Triggers that are not due yet, or are held back from firing.
    pub unfired: u64,
    /// Triggers that have fired and not ended, also called *overdue*.
    pub fired_unfinished: u64,
    /// The time since the oldest overdue trigger was due.
    pub oldest_overdue_age: Option<Duration>,
    /// Triggers that were dispatched and have not ended.
    pub in_flight: u64,
    pub dead_letters: u64,
    /// The rate since the previous round.
    pub fired_per_s: Option<f64>,
    /// The rate since the previous round.
    pub completed_per_s: Option<f64>,
    pub health: PartitionHealth,
    /// Whether the counts come from a running replica that has a leader. Otherwise they are stale, or zero for lack of
    /// data.
    pub has_current_counts: bool,
    /// Whether the leader responded. Only the leader knows the lag, the oldest trigger, the executors and the
    /// deliveries in flight.
    pub is_from_leader: bool,
    /// Triggers completed since the partition was created.
    completed_total: u64,
    /// The leader's histogram for its current term.
    lateness: LatenessCounts,
}

/// The health of a partition, ordered from best to worst.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionHealth {
    /// The leader responded, and nothing is wrong.
    #[default]
    Good,
    /// A follower is behind by more than [`LAG_MAX`] entries.
    Lagging,
    /// The leader did not respond, so the numbers come from another node.
    LeaderSilent,
    /// Replicated time is stopped, for the given reason.
    TimeStopped(String),
    /// The replica on the queried node is being reopened, or is shut down.
    Down,
    /// A replica has stopped permanently.
    Halted,
    Leaderless,
    /// No node responds.
    Unknown,
}

/// One executor, summed over its streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutorSummary {
    pub executor: String,
    /// The number of partitions whose leader it is connected to.
    pub partition_count: usize,
    pub topics: BTreeSet<String>,
    /// Deliveries that it holds and has not finished.
    pub in_flight: u64,
    /// The number of further deliveries that it accepts.
    pub credit: u64,
}

/// Percentiles of the time from due to dispatch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lateness {
    /// The number of samples.
    pub count: u64,
    /// An upper bound of the median. `None` if there are no samples, or if it is above the largest bucket.
    pub p50: Option<Duration>,
    /// An upper bound of the 99th percentile.
    pub p99: Option<Duration>,
}

/// The lag that is normal under load, when entries are in transit or not yet applied.
const LAG_MAX: u64 = 100;
/// The number of cells (time buckets) of a forecast and their width in seconds, for the hour and for the day.
const HOUR_CELLS: (usize, i64) = (60, 60);
const DAY_CELLS: (usize, i64) = (96, 900);

impl PartitionHealth {
    /// Returns the text for the HEALTH column.
    pub fn label(&self) -> String {
        match self {
            PartitionHealth::Good => "ok".into(),
            PartitionHealth::Lagging => "LAGGING".into(),
            PartitionHealth::LeaderSilent => "HEARSAY".into(),
            PartitionHealth::TimeStopped(error) => format!("TIME HELD: {error}"),
            PartitionHealth::Down => "DOWN".into(),
            PartitionHealth::Halted => "HALTED".into(),
            PartitionHealth::Leaderless => "NO LEADER".into(),
            PartitionHealth::Unknown => "UNKNOWN".into(),
        }
    }
}

impl PollRound {
    /// Returns whether any node responded.
    pub fn has_any_node_responded(&self) -> bool {
        self.responses.iter().any(|(_, response)| response.is_ok())
    }

    /// Returns the endpoints for the next round: those of this round, and those of all nodes in its responses.
    pub fn polled_and_discovered_endpoints(&self) -> Vec<String> {
        let mut endpoints: Vec<String> = self.responses.iter().map(|(endpoint, _)| endpoint.clone()).collect();
        for node in self.statuses().flat_map(|status| &status.nodes) {
            if !node.endpoint.is_empty() && !endpoints.iter().any(|known| is_same_endpoint(known, &node.endpoint)) {
                endpoints.push(node.endpoint.clone());
            }
        }
        endpoints
    }

    /// Merges the responses. `before` is the time and result of the previous round, for rates.
    pub fn to_snapshot(&self, before: Option<(Duration, &ClusterSnapshot)>) -> ClusterSnapshot {
        let interval = before.map(|(at, _)| self.since_start.saturating_sub(at)).filter(|interval| !interval.is_zero());
        let versions: BTreeSet<&str> = self.statuses().map(|status| status.version.as_str()).collect();
        let mut snapshot = ClusterSnapshot {
            cluster: self.statuses().next().map_or_else(String::new, |status| status.cluster.clone()),
            version: versions.into_iter().collect::<Vec<_>>().join(", "),
            partitions: self.partitions(),
            alarms: self.alarms(),
            has_unlisted_executors: self.statuses().any(StatusResponse::has_unlisted_executors),
            next_hour_forecast: forecast_cells(self.next_hour_forecast.as_ref(), self.unix_time_s, HOUR_CELLS),
            next_day_forecast: forecast_cells(self.next_day_forecast.as_ref(), self.unix_time_s, DAY_CELLS),
            since_previous_poll: interval,
            ..ClusterSnapshot::default()
        };
        (snapshot.nodes, snapshot.unidentified_endpoints) = self.nodes(&snapshot.partitions);
        snapshot.executors = self.executors(&snapshot.partitions);
        if let (Some((_, before)), Some(interval)) = (before, interval) {
            snapshot.compute_rates(before, interval);
        }
        snapshot
    }

    /// Returns one status per node, even if a node was queried under two names.
    fn statuses(&self) -> impl Iterator<Item = &StatusResponse> {
        let mut seen = BTreeSet::new();
        let answered = self.responses.iter().filter_map(|(_, response)| response.as_ref().ok());
        answered.filter(move |status| seen.insert(status.node))
    }

    fn partitions(&self) -> Vec<PartitionSummary> {
        // Prefer a leader's own report, then the newest term, then a node that knows a leader, then the highest applied
        // index.
        let rank = |node: u64, status: &PartitionStatus| {
            (status.leader != 0 && status.leader == node, status.term, (status.leader != 0, status.applied_index))
        };
        let mut best: BTreeMap<u32, (u64, &PartitionStatus)> = BTreeMap::new();
        let mut halted = BTreeSet::new();
        for status in self.statuses() {
            for partition in &status.partitions {
                if partition.health() == ReplicaHealth::Halted {
                    halted.insert(partition.partition);
                }
                let best_so_far = best.entry(partition.partition).or_insert((status.node, partition));
                // A deposed leader may still claim to lead, in an older term. So if a report claims leadership (the
                // rank's first field), the terms (its second field) decide.
                let is_better = match (rank(best_so_far.0, best_so_far.1), rank(status.node, partition)) {
                    ((true, best_so_far, _), (true, new, _)) => new > best_so_far,
                    ((true, best_so_far, _), (false, new, _)) => new > best_so_far && partition.leader != 0,
                    ((false, best_so_far, _), (true, new, _)) => new >= best_so_far,
                    (best_so_far, new) => new > best_so_far,
                };
                if is_better {
                    *best_so_far = (status.node, partition);
                }
            }
        }
        best.into_values()
            .map(|(node, status)| summarize_partition(status, node, halted.contains(&status.partition)))
            .collect()
    }

    /// Returns the nodes, and the failed endpoints that belong to none of them, with their errors.
    fn nodes(&self, partitions: &[PartitionSummary]) -> (Vec<NodeSummary>, Vec<(String, String)>) {
        let mut nodes: BTreeMap<u64, NodeSummary> = BTreeMap::new();
        for member in self.statuses().flat_map(|status| &status.nodes) {
            let leads = partitions.iter().filter(|partition| partition.leader_node_id == member.node).count();
            let node = nodes.entry(member.node).or_insert_with(|| NodeSummary {
                node: member.node,
                endpoint: member.endpoint.clone(),
                led_partition_count: leads,
                ..NodeSummary::default()
            });
            node.draining |= member.draining;
        }
        // A node is the first to know its own drain state.
        for status in self.statuses() {
            let own_entry = status.nodes.iter().find(|member| member.node == status.node);
            if let (Some(own_entry), Some(node)) = (own_entry, nodes.get_mut(&status.node)) {
                node.draining = own_entry.draining;
            }
        }
        let answered: BTreeSet<u64> = self.statuses().map(|status| status.node).collect();
        let mut unknown_endpoints = Vec::new();
        for (endpoint, response) in &self.responses {
            let Err(error) = response else { continue };
            match nodes.values_mut().find(|node| is_same_endpoint(&node.endpoint, endpoint)) {
                Some(node) if answered.contains(&node.node) => {}
                Some(node) => node.poll_error.clone_from(error),
                None => unknown_endpoints.push((endpoint.clone(), error.clone())),
            }
        }
        for node in nodes.values_mut() {
            if node.poll_error.is_empty() && !answered.contains(&node.node) {
                node.poll_error = NOT_ASKED.into();
            }
        }
        (nodes.into_values().collect(), unknown_endpoints)
    }

    /// Collects the executors from current leaders only: a former leader may still hold streams that are closing.
    fn executors(&self, partitions: &[PartitionSummary]) -> Vec<ExecutorSummary> {
        let mut executors: BTreeMap<&str, ExecutorSummary> = BTreeMap::new();
        for status in self.statuses() {
            let leads = |number: u32| {
                partitions
                    .iter()
                    .any(|partition| partition.partition == number && partition.leader_node_id == status.node)
            };
            for stream in status.executors.iter().filter(|stream| leads(stream.partition)) {
                let executor = executors.entry(&stream.executor).or_insert_with(|| ExecutorSummary {
                    executor: stream.executor.clone(),
                    ..ExecutorSummary::default()
                });
                // A polling worker serves every partition, but may be listed for only some.
                executor.partition_count = if stream.polls { partitions.len() } else { executor.partition_count + 1 };
                // Unlike `topics`, `subscribed` also has the topics that do not exist in this partition.
                executor.topics.extend(stream.subscribed.iter().cloned());
                executor.in_flight += u64::from(stream.in_flight);
                executor.credit += u64::from(stream.credit);
            }
        }
        executors.into_values().collect()
    }

    fn alarms(&self) -> Vec<String> {
        let mut alarms: Vec<String> = Vec::new();
        // `review_alarms` are about overloads, manual reviews and failing providers.
        for alarm in self.statuses().flat_map(|status| status.alarms.iter().chain(&status.review_alarms)) {
            if !alarms.contains(alarm) {
                alarms.push(alarm.clone());
            }
        }
        alarms
    }
}

/// Summarizes the status that `node` reported. `halted` means that any replica of the partition has halted.
fn summarize_partition(status: &PartitionStatus, node: u64, halted: bool) -> PartitionSummary {
    // A node without a replica (`Vacant`) forwards the leader's counts, or marks them as unknown.
    let is_running =
        matches!(status.health(), ReplicaHealth::Running | ReplicaHealth::Unspecified | ReplicaHealth::Vacant);
    let is_reported = |field: &str| !status.unknown.iter().any(|unknown| unknown == field);
    let is_current = status.leader != 0 && is_running && is_reported("scheduled");
    PartitionSummary {
        partition: status.partition,
        leader_node_id: status.leader,
        term: status.term,
        applied_index: status.applied_index,
        follower_lag_entries: status.lag.values().copied().max().unwrap_or(0),
        unfired: status.scheduled,
        fired_unfinished: status.fired,
        oldest_overdue_age: duration::from_proto(status.oldest_overdue),
        in_flight: status.in_flight,
        dead_letters: status.dead_lettered,
        health: health(status, node, halted),
        has_current_counts: is_current,
        is_from_leader: is_current && status.leader == node && is_reported("in_flight"),
        completed_total: status.completed_total,
        lateness: status.lateness.clone().unwrap_or_default(),
        ..PartitionSummary::default()
    }
}

fn health(status: &PartitionStatus, node: u64, halted: bool) -> PartitionHealth {
    match status.health() {
        _ if status.leader == 0 => PartitionHealth::Leaderless,
        _ if halted => PartitionHealth::Halted,
        ReplicaHealth::Rebuilding | ReplicaHealth::Stopped => PartitionHealth::Down,
        // `clock_hold` is the reason why the partition's time does not advance.
        _ if !status.clock_hold.is_empty() => PartitionHealth::TimeStopped(status.clock_hold.clone()),
        _ if status.leader != node => PartitionHealth::LeaderSilent,
        _ if status.lag.values().any(|lag| *lag > LAG_MAX) => PartitionHealth::Lagging,
        _ => PartitionHealth::Good,
    }
}

impl ClusterSnapshot {
    /// Computes the rates and the lateness since the previous round.
    fn compute_rates(&mut self, before: &ClusterSnapshot, interval: Duration) {
        let mut lateness: BTreeMap<u32, u64> = BTreeMap::new();
        let mut above_last_bucket = 0;
        for partition in &mut self.partitions {
            let Some(previous) = before.partitions.iter().find(|previous| previous.partition == partition.partition)
            else {
                continue;
            };
            // A counter can fall if another replica responds or a dead letter is dropped. The rate is then zero.
            let is_known = partition.has_current_counts && previous.has_current_counts;
            let rate = |now: u64, then: u64| is_known.then(|| now.saturating_sub(then) as f64 / interval.as_secs_f64());
            partition.completed_per_s = rate(partition.completed_total, previous.completed_total);
            partition.fired_per_s = rate(partition.ever_fired(), previous.ever_fired());
            if partition.term == previous.term && partition.lateness.counts.is_empty() {
                // The leader did not respond. Keep its last histogram as the baseline for its next response.
                partition.lateness = previous.lateness.clone();
            }
            let has_baseline =
                partition.term == previous.term && partition.lateness.bounds_ms == previous.lateness.bounds_ms;
            let mut counts = partition.lateness.counts.clone();
            if partition.term == previous.term && !has_baseline {
                // There is no baseline. Count nothing, or the whole term would count as this interval.
                counts.clear();
            }
            if has_baseline {
                counts
                    .iter_mut()
                    .zip(&previous.lateness.counts)
                    .for_each(|(now, then)| *now = now.saturating_sub(*then));
            }
            for (index, count) in counts.into_iter().enumerate() {
                match partition.lateness.bounds_ms.get(index) {
                    Some(bound_ms) => *lateness.entry(*bound_ms).or_default() += count,
                    None => above_last_bucket += count,
                }
            }
        }
        let count = lateness.values().sum::<u64>() + above_last_bucket;
        self.lateness =
            Lateness { count, p50: percentile(&lateness, count, 50), p99: percentile(&lateness, count, 99) };
    }

    /// Marks everything as unknown, after a round in which no node responded.
    pub fn mark_all_unknown(&mut self) {
        for partition in &mut self.partitions {
            partition.has_current_counts = false;
            partition.is_from_leader = false;
            partition.leader_node_id = 0;
            partition.health = PartitionHealth::Unknown;
        }
        self.executors.clear();
    }

    /// Returns whether sums over all partitions are current.
    pub fn has_current_counts(&self) -> bool {
        self.partitions.iter().all(|partition| partition.has_current_counts)
    }

    /// Returns whether the leaders of all partitions responded.
    pub fn all_leaders_responded(&self) -> bool {
        self.partitions.iter().all(|partition| partition.is_from_leader)
    }

    /// Sums a count over all partitions.
    pub fn sum(&self, value_of: impl Fn(&PartitionSummary) -> u64) -> u64 {
        self.partitions.iter().map(value_of).sum()
    }

    /// Sums a rate over all partitions. Returns `None` until there are two rounds.
    pub fn total_rate(&self, value_of: impl Fn(&PartitionSummary) -> Option<f64>) -> Option<f64> {
        self.partitions.iter().filter_map(value_of).reduce(|sum, rate| sum + rate)
    }

    /// Returns the time since the oldest overdue trigger was due.
    pub fn oldest_overdue_age(&self) -> Option<Duration> {
        self.partitions.iter().filter_map(|partition| partition.oldest_overdue_age).max()
    }

    /// Returns the number of nodes that responded.
    pub fn responding_node_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.poll_error.is_empty()).count()
    }

    /// Returns the problems to show at the top: unresponsive nodes first, then alarms.
    pub fn problem_notes(&self) -> Vec<String> {
        let suffix = if self.responding_node_count() > 0 { "; the others were asked" } else { "" };
        let unresponsive = self.nodes.iter().filter(|node| !node.poll_error.is_empty() && node.poll_error != NOT_ASKED);
        let mut notes: Vec<String> = unresponsive
            .map(|node| format!("node {} at {} does not answer: {}{suffix}", node.node, node.endpoint, node.poll_error))
            .collect();
        notes.extend(
            self.unidentified_endpoints
                .iter()
                .map(|(endpoint, error)| format!("{endpoint} does not answer: {error}{suffix}")),
        );
        notes.extend(self.alarms.iter().cloned());
        notes
    }
}

impl PartitionSummary {
    /// Returns the number of triggers that have ever fired, except aborted triggers and dropped dead letters.
    fn ever_fired(&self) -> u64 {
        self.completed_total + self.fired_unfinished + self.dead_letters
    }
}

/// Returns the text, or a question mark if the value is unknown.
pub fn question_mark_unless_known(is_known: bool, text: String) -> String {
    if is_known { text } else { "?".to_owned() }
}

/// Returns the upper bound of the bucket that holds this percentile.
fn percentile(counts: &BTreeMap<u32, u64>, count: u64, percent: u64) -> Option<Duration> {
    let mut remaining = (count * percent).div_ceil(100);
    if remaining == 0 {
        return None;
    }
    for (bound_ms, count) in counts {
        remaining = remaining.saturating_sub(*count);
        if remaining == 0 {
            return Some(Duration::from_millis((*bound_ms).into()));
        }
    }
    None
}

/// Returns `count` cells of `width_s` seconds, starting with the current one. The response omits empty cells.
fn forecast_cells(forecast: Option<&ForecastResponse>, now_s: i64, (count, width_s): (usize, i64)) -> Vec<u64> {
    let Some(forecast) = forecast else { return Vec::new() };
    let mut cells = vec![0; count];
    let first_s = now_s - now_s.rem_euclid(width_s);
    for cell in &forecast.cells {
        let start_s = cell.start.map_or(0, |start| start.seconds);
        // Overdue triggers count in the current cell.
        let index = usize::try_from((start_s - first_s).max(0) / width_s).unwrap_or(usize::MAX);
        if let Some(total) = cells.get_mut(index) {
            *total += cell.count;
        }
    }
    cells
}

/// Returns whether two endpoints are equal, ignoring a scheme such as `http://`.
fn is_same_endpoint(left: &str, right: &str) -> bool {
    let without_scheme = |endpoint: &str| endpoint.rsplit("://").next().unwrap_or("").trim_end_matches('/').to_owned();
    without_scheme(left) == without_scheme(right)
}

#[cfg(test)]
mod tests;
