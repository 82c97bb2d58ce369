//! Merges the nodes' responses of one polling round into a snapshot, and computes the changes since the previous round.
//! A partition's leader is the preferred source. This module does no I/O: see [`super::poll`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::admin::v1::{LatenessCounts, PartitionStatus, ReplicaHealth, StatusResponse};
use proto::v1::ForecastResponse;

use crate::common::duration;

/// The state of a node that was discovered in this round. It is not a problem.
const NOT_ASKED: &str = "not asked yet";

/// The responses of one polling round.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// The time of the round, since the start of the command.
    pub at: Duration,
    /// The time of the round by this machine's clock, in seconds since the Unix epoch.
    pub now_s: i64,
    /// Each queried endpoint, with its status or its error.
    pub answers: Vec<(String, Result<StatusResponse, String>)>,
    /// The forecast per minute of the next hour, if the call succeeded.
    pub hour: Option<ForecastResponse>,
    /// The forecast per 15 minutes of the next day, if the call succeeded.
    pub day: Option<ForecastResponse>,
}

/// The state of the cluster in one round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    pub cluster: String,
    /// The version of the nodes, or a list if they differ.
    pub version: String,
    /// Sorted by number.
    pub nodes: Vec<Node>,
    /// Endpoints that did not respond and belong to no known node, with their errors.
    pub unknown: Vec<(String, String)>,
    /// Sorted by number.
    pub partitions: Vec<Partition>,
    /// Sorted by name.
    pub executors: Vec<Executor>,
    /// The alarms of all nodes that responded.
    pub alarms: Vec<String>,
    /// The triggers due in each minute of the next hour; empty if unknown.
    pub hour: Vec<u64>,
    /// The triggers due in each 15 minutes of the next day; empty if unknown.
    pub day: Vec<u64>,
    /// The time since the previous round; `None` in the first.
    pub interval: Option<Duration>,
    /// The lateness of the first attempts that were dispatched since the previous round.
    pub lateness: Lateness,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    pub node: u64,
    pub endpoint: String,
    /// The reason why the node did not respond; empty if it did.
    pub silent: String,
    /// Whether leadership is being moved off the node.
    pub draining: bool,
    /// The number of partitions that the node leads.
    pub leads: usize,
}

/// One partition, as reported by its leader if the leader responded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    pub partition: u32,
    /// 0 if no node knows a leader.
    pub leader: u64,
    pub term: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The number of entries that the slowest follower is behind.
    pub lag: u64,
    /// Triggers that are not due yet, or are held back.
    pub pending: u64,
    /// Triggers that have fired and not ended.
    pub overdue: u64,
    /// The time since the oldest overdue trigger was due.
    pub oldest: Option<Duration>,
    /// Triggers that were dispatched and have not ended.
    pub in_flight: u64,
    /// Dead letters.
    pub dead: u64,
    /// The rate since the previous round.
    pub fired_per_s: Option<f64>,
    /// The rate since the previous round.
    pub completed_per_s: Option<f64>,
    pub health: Health,
    /// Whether the counts come from a running replica that has a leader. Otherwise they are stale, or zero for lack of
    /// data.
    pub is_current: bool,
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
pub enum Health {
    /// The leader responded, and nothing is wrong.
    #[default]
    Good,
    /// A follower is behind by more than [`LAG_MAX`] entries.
    Lagging,
    /// The leader did not respond, so the numbers come from another node.
    Hearsay,
    /// Replicated time is stopped, for the given reason.
    Held(String),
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
pub struct Executor {
    pub executor: String,
    /// The number of partitions whose leader it is connected to.
    pub partitions: usize,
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
/// The number of forecast cells and their width in seconds, for the hour and for the day.
const HOUR: (usize, i64) = (60, 60);
const DAY: (usize, i64) = (96, 900);

impl Health {
    /// Returns the text for the HEALTH column.
    pub fn word(&self) -> String {
        match self {
            Health::Good => "ok".into(),
            Health::Lagging => "LAGGING".into(),
            Health::Hearsay => "HEARSAY".into(),
            Health::Held(why) => format!("TIME HELD: {why}"),
            Health::Down => "DOWN".into(),
            Health::Halted => "HALTED".into(),
            Health::Leaderless => "NO LEADER".into(),
            Health::Unknown => "UNKNOWN".into(),
        }
    }
}

impl Round {
    /// Returns whether any node responded.
    pub fn is_answered(&self) -> bool {
        self.answers.iter().any(|(_, answer)| answer.is_ok())
    }

    /// Returns the endpoints for the next round: those of this round, and those of all nodes in its responses.
    pub fn endpoints(&self) -> Vec<String> {
        let mut endpoints: Vec<String> = self.answers.iter().map(|(endpoint, _)| endpoint.clone()).collect();
        for node in self.statuses().flat_map(|status| &status.nodes) {
            if !node.endpoint.is_empty() && !endpoints.iter().any(|known| same(known, &node.endpoint)) {
                endpoints.push(node.endpoint.clone());
            }
        }
        endpoints
    }

    /// Merges the responses. `before` is the time and result of the previous round, for rates.
    pub fn snapshot(&self, before: Option<(Duration, &Snapshot)>) -> Snapshot {
        let interval = before.map(|(at, _)| self.at.saturating_sub(at)).filter(|interval| !interval.is_zero());
        let versions: BTreeSet<&str> = self.statuses().map(|status| status.version.as_str()).collect();
        let mut snapshot = Snapshot {
            cluster: self.statuses().next().map_or_else(String::new, |status| status.cluster.clone()),
            version: versions.into_iter().collect::<Vec<_>>().join(", "),
            partitions: self.partitions(),
            alarms: self.alarms(),
            hour: cells(self.hour.as_ref(), self.now_s, HOUR),
            day: cells(self.day.as_ref(), self.now_s, DAY),
            interval,
            ..Snapshot::default()
        };
        (snapshot.nodes, snapshot.unknown) = self.nodes(&snapshot.partitions);
        snapshot.executors = self.executors(&snapshot.partitions);
        if let (Some((_, before)), Some(interval)) = (before, interval) {
            snapshot.compare(before, interval);
        }
        snapshot
    }

    /// Returns one status per node, even if a node was queried under two names.
    fn statuses(&self) -> impl Iterator<Item = &StatusResponse> {
        let mut seen = BTreeSet::new();
        let answered = self.answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
        answered.filter(move |status| seen.insert(status.node))
    }

    fn partitions(&self) -> Vec<Partition> {
        // Prefer a leader's own report, then the newest term, then a node that knows a leader, then the highest applied
        // index.
        let worth = |node: u64, status: &PartitionStatus| {
            (status.leader != 0 && status.leader == node, status.term, (status.leader != 0, status.applied_index))
        };
        let mut best: BTreeMap<u32, (u64, &PartitionStatus)> = BTreeMap::new();
        let mut halted = BTreeSet::new();
        for status in self.statuses() {
            for partition in &status.partitions {
                if partition.health() == ReplicaHealth::Halted {
                    halted.insert(partition.partition);
                }
                let known = best.entry(partition.partition).or_insert((status.node, partition));
                // A deposed leader may still claim to lead, in an older term.
                let newer = match (worth(known.0, known.1), worth(status.node, partition)) {
                    ((true, known, _), (true, new, _)) => new > known,
                    ((true, known, _), (false, new, _)) => new > known && partition.leader != 0,
                    ((false, known, _), (true, new, _)) => new >= known,
                    (known, new) => new > known,
                };
                if newer {
                    *known = (status.node, partition);
                }
            }
        }
        best.into_values()
            .map(|(node, status)| {
                let halted = halted.contains(&status.partition);
                // A node without a replica passes on the leader's counts, or marks them as unknown.
                let is_running = matches!(
                    status.health(),
                    ReplicaHealth::Running | ReplicaHealth::Unspecified | ReplicaHealth::Vacant
                );
                let has = |field: &str| !status.unknown.iter().any(|unknown| unknown == field);
                let is_current = status.leader != 0 && is_running && has("scheduled");
                Partition {
                    partition: status.partition,
                    leader: status.leader,
                    term: status.term,
                    applied: status.applied_index,
                    lag: status.lag.values().copied().max().unwrap_or(0),
                    pending: status.scheduled,
                    overdue: status.fired,
                    oldest: duration::of_proto(status.oldest_overdue),
                    in_flight: status.in_flight,
                    dead: status.dead_lettered,
                    health: health(status, node, halted),
                    is_current,
                    is_from_leader: is_current && status.leader == node && has("in_flight"),
                    completed_total: status.completed_total,
                    lateness: status.lateness.clone().unwrap_or_default(),
                    ..Partition::default()
                }
            })
            .collect()
    }

    fn nodes(&self, partitions: &[Partition]) -> (Vec<Node>, Vec<(String, String)>) {
        let mut nodes: BTreeMap<u64, Node> = BTreeMap::new();
        for known in self.statuses().flat_map(|status| &status.nodes) {
            let leads = partitions.iter().filter(|partition| partition.leader == known.node).count();
            let node = nodes.entry(known.node).or_insert_with(|| Node {
                node: known.node,
                endpoint: known.endpoint.clone(),
                leads,
                ..Node::default()
            });
            node.draining |= known.draining;
        }
        // A node is the first to know its own drain state.
        for status in self.statuses() {
            let own = status.nodes.iter().find(|known| known.node == status.node);
            if let (Some(own), Some(node)) = (own, nodes.get_mut(&status.node)) {
                node.draining = own.draining;
            }
        }
        let answered: BTreeSet<u64> = self.statuses().map(|status| status.node).collect();
        let mut unknown = Vec::new();
        for (endpoint, answer) in &self.answers {
            let Err(why) = answer else { continue };
            match nodes.values_mut().find(|node| same(&node.endpoint, endpoint)) {
                Some(node) if answered.contains(&node.node) => {}
                Some(node) => node.silent.clone_from(why),
                None => unknown.push((endpoint.clone(), why.clone())),
            }
        }
        for node in nodes.values_mut() {
            if node.silent.is_empty() && !answered.contains(&node.node) {
                node.silent = NOT_ASKED.into();
            }
        }
        (nodes.into_values().collect(), unknown)
    }

    /// Collects the executors from current leaders only: a former leader may still hold streams that are closing.
    fn executors(&self, partitions: &[Partition]) -> Vec<Executor> {
        let mut executors: BTreeMap<&str, Executor> = BTreeMap::new();
        for status in self.statuses() {
            let leads = |number: u32| {
                partitions.iter().any(|partition| partition.partition == number && partition.leader == status.node)
            };
            for stream in status.executors.iter().filter(|stream| leads(stream.partition)) {
                let executor = executors
                    .entry(&stream.executor)
                    .or_insert_with(|| Executor { executor: stream.executor.clone(), ..Executor::default() });
                executor.partitions += 1;
                executor.topics.extend(stream.topics.iter().chain(&stream.subscribed).cloned());
                executor.in_flight += u64::from(stream.in_flight);
                executor.credit += u64::from(stream.credit);
            }
        }
        executors.into_values().collect()
    }

    fn alarms(&self) -> Vec<String> {
        let mut alarms: Vec<String> = Vec::new();
        for alarm in self.statuses().flat_map(|status| status.alarms.iter().chain(&status.review_alarms)) {
            if !alarms.contains(alarm) {
                alarms.push(alarm.clone());
            }
        }
        alarms
    }
}

fn health(status: &PartitionStatus, node: u64, halted: bool) -> Health {
    match status.health() {
        _ if status.leader == 0 => Health::Leaderless,
        _ if halted => Health::Halted,
        ReplicaHealth::Rebuilding | ReplicaHealth::Stopped => Health::Down,
        _ if !status.clock_hold.is_empty() => Health::Held(status.clock_hold.clone()),
        _ if status.leader != node => Health::Hearsay,
        _ if status.lag.values().any(|lag| *lag > LAG_MAX) => Health::Lagging,
        _ => Health::Good,
    }
}

impl Snapshot {
    /// Computes the rates and the lateness since the previous round.
    fn compare(&mut self, before: &Snapshot, interval: Duration) {
        let mut lateness: BTreeMap<u32, u64> = BTreeMap::new();
        let mut beyond = 0;
        for partition in &mut self.partitions {
            let Some(was) = before.partitions.iter().find(|was| was.partition == partition.partition) else { continue };
            // A counter can fall if another replica responds or a dead letter is dropped. The rate is then zero.
            let is_known = partition.is_current && was.is_current;
            let rate = |now: u64, then: u64| is_known.then(|| now.saturating_sub(then) as f64 / interval.as_secs_f64());
            partition.completed_per_s = rate(partition.completed_total, was.completed_total);
            partition.fired_per_s = rate(partition.ever_fired(), was.ever_fired());
            if partition.term == was.term && partition.lateness.counts.is_empty() {
                // The leader did not respond. Keep its last histogram as the baseline for its next response.
                partition.lateness = was.lateness.clone();
            }
            let same_count = partition.term == was.term && partition.lateness.bounds_ms == was.lateness.bounds_ms;
            let mut counts = partition.lateness.counts.clone();
            if partition.term == was.term && !same_count {
                // There is no baseline. Count nothing, or the whole term would count as this interval.
                counts.clear();
            }
            if same_count {
                counts.iter_mut().zip(&was.lateness.counts).for_each(|(now, then)| *now = now.saturating_sub(*then));
            }
            for (at, count) in counts.into_iter().enumerate() {
                match partition.lateness.bounds_ms.get(at) {
                    Some(bound_ms) => *lateness.entry(*bound_ms).or_default() += count,
                    None => beyond += count,
                }
            }
        }
        let count = lateness.values().sum::<u64>() + beyond;
        self.lateness =
            Lateness { count, p50: percentile(&lateness, count, 50), p99: percentile(&lateness, count, 99) };
    }

    /// Marks everything as unknown, after a round in which no node responded.
    pub fn expire(&mut self) {
        for partition in &mut self.partitions {
            (partition.is_current, partition.is_from_leader) = (false, false);
            (partition.leader, partition.health) = (0, Health::Unknown);
        }
        self.executors.clear();
    }

    /// Returns whether sums over all partitions are current.
    pub fn is_current(&self) -> bool {
        self.partitions.iter().all(|partition| partition.is_current)
    }

    /// Returns whether the leaders of all partitions responded.
    pub fn is_from_leaders(&self) -> bool {
        self.partitions.iter().all(|partition| partition.is_from_leader)
    }

    /// Sums a count over all partitions.
    pub fn sum(&self, of: impl Fn(&Partition) -> u64) -> u64 {
        self.partitions.iter().map(of).sum()
    }

    /// Sums a rate over all partitions. Returns `None` until there are two rounds.
    pub fn rate(&self, of: impl Fn(&Partition) -> Option<f64>) -> Option<f64> {
        self.partitions.iter().filter_map(of).reduce(|sum, one| sum + one)
    }

    /// Returns the time since the oldest overdue trigger was due.
    pub fn oldest(&self) -> Option<Duration> {
        self.partitions.iter().filter_map(|partition| partition.oldest).max()
    }

    /// Returns the number of nodes that responded.
    pub fn answering(&self) -> usize {
        self.nodes.iter().filter(|node| node.silent.is_empty()).count()
    }

    /// Returns the problems to show at the top: unresponsive nodes first, then alarms.
    pub fn notes(&self) -> Vec<String> {
        let asked = if self.answering() > 0 { "; the others were asked" } else { "" };
        let silent = self.nodes.iter().filter(|node| !node.silent.is_empty() && node.silent != NOT_ASKED);
        let mut notes: Vec<String> = silent
            .map(|node| format!("node {} at {} does not answer: {}{asked}", node.node, node.endpoint, node.silent))
            .collect();
        notes.extend(self.unknown.iter().map(|(endpoint, why)| format!("{endpoint} does not answer: {why}{asked}")));
        notes.extend(self.alarms.iter().cloned());
        notes
    }
}

impl Partition {
    /// Returns the number of triggers that have ever fired, except aborted triggers and dropped dead letters.
    fn ever_fired(&self) -> u64 {
        self.completed_total + self.overdue + self.dead
    }
}

/// Returns the text, or a question mark if the value is unknown.
pub fn if_known(is_known: bool, text: String) -> String {
    if is_known { text } else { "?".to_owned() }
}

/// Returns the upper bound of the bucket that holds this percentile.
fn percentile(counts: &BTreeMap<u32, u64>, count: u64, percent: u64) -> Option<Duration> {
    let mut left = (count * percent).div_ceil(100);
    if left == 0 {
        return None;
    }
    for (bound_ms, count) in counts {
        left = left.saturating_sub(*count);
        if left == 0 {
            return Some(Duration::from_millis((*bound_ms).into()));
        }
    }
    None
}

/// Returns `count` cells of `width_s` seconds, starting with the current one. The response omits empty cells.
fn cells(forecast: Option<&ForecastResponse>, now_s: i64, (count, width_s): (usize, i64)) -> Vec<u64> {
    let Some(forecast) = forecast else { return Vec::new() };
    let mut cells = vec![0; count];
    let first_s = now_s - now_s.rem_euclid(width_s);
    for cell in &forecast.cells {
        let start_s = cell.start.map_or(0, |start| start.seconds);
        // Overdue triggers count in the current cell.
        let at = usize::try_from((start_s - first_s).max(0) / width_s).unwrap_or(usize::MAX);
        if let Some(cell_) = cells.get_mut(at) {
            *cell_ += cell.count;
        }
    }
    cells
}

/// Returns whether two endpoints are equal, ignoring a scheme such as `http://`.
fn same(one: &str, other: &str) -> bool {
    let bare = |endpoint: &str| endpoint.rsplit("://").next().unwrap_or("").trim_end_matches('/').to_owned();
    bare(one) == bare(other)
}

#[cfg(test)]
#[path = "round_tests.rs"]
mod tests;
