//! Calculates the *layout*: the nodes that vote in each partition. The result depends only on the arguments, so every
//! node gets the same.
//!
//! The layout is a flow of minimum cost: each replica flows from its partition through a zone to a node. The result is
//! optimal, so after any move of a plan the next plan is shorter. A caller can therefore keep no state, and plan again
//! before each move.
//!
//! ```text
//! partition --+--> zone a --+--> node 1     to a zone: costs `crowded_zone` if the zone has too many
//!             |             +--> node 2     to a node: costs `copy` unless the node has the replica
//!             +--> zone b -----> node 3     at a node: costs `load` for each replica that it has got
//! ```

use std::cmp::Reverse;
use std::collections::VecDeque;

/// A node that may have replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub node: u64,
    /// Empty if it is unset or unknown. The node is then a zone of its own.
    pub zone: String,
    /// If false, the node may keep its replicas but gets no new ones.
    pub accepts_new_replicas: bool,
}

/// The goal of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// In this order: spread each partition over the zones, give the nodes equally many replicas, and copy little.
    Balance,
    /// Copy only the replicas that are missing. The zones and the nodes' numbers of replicas decide where they go.
    Repair,
}

/// One change of a partition's voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: u32,
    pub add: Option<u64>,
    pub remove: Option<u64>,
    /// The voters afterwards, sorted.
    pub voters: Vec<u64>,
}

/// The penalty for each drawback of a layout (see the diagram above). Each is larger than any possible sum of the
/// smaller ones.
struct Costs {
    copy: i64,
    load: i64,
    crowded_zone: i64,
}

impl Goal {
    fn costs(self) -> Costs {
        match self {
            Goal::Balance => Costs { crowded_zone: 1 << 42, load: 1 << 16, copy: 2 },
            Goal::Repair => Costs { copy: 1 << 46, crowded_zone: 1 << 26, load: 1 },
        }
    }
}

/// Returns the best voters of each partition, sorted. `replicas` is the wanted number per partition, and a partition
/// gets fewer only if there are too few hosts. `hosts` must be sorted by node. A node that is not among them loses its
/// replicas.
pub fn best_layout(hosts: &[Host], current_voters: &[Vec<u64>], replicas: u32, goal: Goal) -> Vec<Vec<u64>> {
    let costs = goal.costs();
    // With at most this many replicas in each zone, a majority survives the loss of any zone.
    let replicas_per_zone_max = ((i64::from(replicas) - 1) / 2).max(1);
    let zones = group_by_zone(hosts);
    // The first vertices are the hosts.
    let mut network = FlowNetwork { edges: Vec::new(), outgoing: vec![Vec::new(); hosts.len()] };
    let mut loads = vec![0; hosts.len()];
    let mut edges_by_partition = Vec::new();
    for voters in current_voters {
        let partition = network.add_vertex();
        let mut edges = Vec::new();
        for zone_hosts in &zones {
            let zone = network.add_vertex();
            for nth in (1..=i64::from(replicas)).take(zone_hosts.len()) {
                network.add_edge(partition, zone, costs.crowded_zone * (nth - replicas_per_zone_max).max(0));
            }
            for index in zone_hosts {
                let cost = match (voters.contains(&hosts[*index].node), hosts[*index].accepts_new_replicas) {
                    (true, true) => 0,
                    // If there are too many replicas, the plan removes unreachable ones first.
                    (true, false) => costs.copy / 2,
                    (false, true) => costs.copy,
                    (false, false) => continue,
                };
                edges.push((hosts[*index].node, network.add_edge(zone, *index, cost)));
            }
        }
        for _ in 0..replicas {
            let paths = network.cheapest_paths(partition);
            let host_costs =
                loads.iter().enumerate().filter_map(|(index, load)| Some((paths[index]?.0 + load * costs.load, index)));
            let Some((_, end)) = host_costs.min() else { break };
            network.send_replica(&paths, partition, end);
            loads[end] += 1;
        }
        edges_by_partition.push(edges);
    }
    // An edge from a zone to a node carries a replica if its capacity is used up.
    let chosen_nodes = |mut edges: Vec<(u64, usize)>| {
        edges.sort_unstable();
        edges.into_iter().filter(|(_, edge)| !network.edges[*edge].has_capacity).map(|(node, _)| node).collect()
    };
    edges_by_partition.into_iter().map(chosen_nodes).collect()
}

/// Returns the indexes of the hosts of each zone.
fn group_by_zone(hosts: &[Host]) -> Vec<Vec<usize>> {
    let mut zones: Vec<Vec<usize>> = Vec::new();
    for (index, host) in hosts.iter().enumerate() {
        match zones.iter_mut().find(|zone| have_same_zone(&hosts[zone[0]], host)) {
            Some(zone) => zone.push(index),
            None => zones.push(vec![index]),
        }
    }
    zones
}

/// Returns the layout for [`Goal::Repair`] that gives the nodes in `avoided` no new replica. It uses them after all if
/// a partition would otherwise have fewer replicas, or be in fewer zones.
pub fn repair_avoiding(hosts: &[Host], current_voters: &[Vec<u64>], replicas: u32, avoided: &[u64]) -> Vec<Vec<u64>> {
    let best = best_layout(hosts, current_voters, replicas, Goal::Repair);
    if avoided.is_empty() {
        return best;
    }
    let avoid = |host: &Host| Host {
        accepts_new_replicas: host.accepts_new_replicas && !avoided.contains(&host.node),
        ..host.clone()
    };
    let alternative = best_layout(&hosts.iter().map(avoid).collect::<Vec<_>>(), current_voters, replicas, Goal::Repair);
    let zones = |voters: &[u64]| zone_count(hosts, voters);
    let is_as_safe =
        alternative.iter().zip(&best).all(|(voters, best)| voters.len() == best.len() && zones(voters) >= zones(best));
    if is_as_safe { alternative } else { best }
}

/// Returns the partitions that would be in more zones than in `wanted` if a repair could use every host.
pub fn partitions_short_of_zones(
    hosts: &[Host],
    current_voters: &[Vec<u64>],
    replicas: u32,
    wanted: &[Vec<u64>],
) -> Vec<u32> {
    if hosts.iter().all(|host| host.accepts_new_replicas) {
        return Vec::new();
    }
    let all_available: Vec<Host> =
        hosts.iter().map(|host| Host { accepts_new_replicas: true, ..host.clone() }).collect();
    let best = best_layout(&all_available, current_voters, replicas, Goal::Repair);
    let is_short = |partition: &u32| {
        zone_count(hosts, &wanted[*partition as usize]) < zone_count(hosts, &best[*partition as usize])
    };
    (0..wanted.len() as u32).filter(is_short).collect()
}

fn zone_count(hosts: &[Host], voters: &[u64]) -> usize {
    let used: Vec<&Host> = hosts.iter().filter(|host| voters.contains(&host.node)).collect();
    (0..used.len()).filter(|index| !used[..*index].iter().any(|earlier| have_same_zone(earlier, used[*index]))).count()
}

/// Returns the moves from one layout to another, in the order in which they must run. No move puts more replicas of a
/// partition into a zone than it has at the start or at the end.
pub fn moves_between(hosts: &[Host], current: &[Vec<u64>], wanted: &[Vec<u64>]) -> Vec<Move> {
    let host = |node: u64| hosts.iter().find(|host| host.node == node);
    let in_same_zone = |a: u64, b: u64| host(a).zip(host(b)).is_some_and(|(a, b)| have_same_zone(a, b));
    let mut moves = Vec::new();
    for ((partition, current), wanted) in (0..).zip(current).zip(wanted) {
        let mut voters = current.clone();
        loop {
            let surplus: Vec<u64> = voters.iter().copied().filter(|node| !wanted.contains(node)).collect();
            let missing = wanted.iter().copied().filter(|node| !voters.contains(node));
            // Prefer to replace a node with one of the same zone. Otherwise remove unavailable nodes first, and then
            // those of the fullest zone.
            let add = missing.min_by_key(|node| !surplus.iter().any(|other| in_same_zone(*node, *other)));
            let remove = surplus.iter().copied().min_by_key(|node| {
                let is_replaced = add.is_some_and(|add| in_same_zone(add, *node));
                let voters_in_zone = voters.iter().filter(|other| in_same_zone(**other, *node)).count();
                (!is_replaced, host(*node).is_some_and(|host| host.accepts_new_replicas), Reverse(voters_in_zone))
            });
            if add.is_none() && remove.is_none() {
                break;
            }
            voters.retain(|node| Some(*node) != remove);
            voters.extend(add);
            voters.sort_unstable();
            moves.push(Move { partition, add, remove, voters: voters.clone() });
        }
    }
    moves
}

fn have_same_zone(a: &Host, b: &Host) -> bool {
    !a.zone.is_empty() && a.zone == b.zone
}

/// A graph whose edges each carry one replica. Edge `e ^ 1` is the reverse of edge `e`, and takes the replica back.
struct FlowNetwork {
    edges: Vec<Edge>,
    outgoing: Vec<Vec<usize>>,
}

struct Edge {
    to: usize,
    cost: i64,
    has_capacity: bool,
}

/// The cost and the last edge of the cheapest path to each vertex, or `None` if there is no path.
type CheapestPaths = Vec<Option<(i64, usize)>>;

impl FlowNetwork {
    fn add_vertex(&mut self) -> usize {
        self.outgoing.push(Vec::new());
        self.outgoing.len() - 1
    }

    fn add_edge(&mut self, from: usize, to: usize, cost: i64) -> usize {
        let edge = self.edges.len();
        self.edges.extend([Edge { to, cost, has_capacity: true }, Edge { to: from, cost: -cost, has_capacity: false }]);
        self.outgoing[from].push(edge);
        self.outgoing[to].push(edge ^ 1);
        edge
    }

    /// Runs the Bellman-Ford algorithm. It ends because replicas are sent only along cheapest paths, which leaves no
    /// cycle of negative cost.
    fn cheapest_paths(&self, start: usize) -> CheapestPaths {
        let mut paths = vec![None; self.outgoing.len()];
        paths[start] = Some((0, 0));
        let mut queue = VecDeque::from([(start, 0)]);
        while let Some((from, cost_so_far)) = queue.pop_front() {
            if paths[from].is_some_and(|(best_cost, _)| best_cost < cost_so_far) {
                continue;
            }
            for edge in &self.outgoing[from] {
                let Edge { to, cost, has_capacity } = self.edges[*edge];
                if has_capacity && paths[to].is_none_or(|(best_cost, _)| cost_so_far + cost < best_cost) {
                    paths[to] = Some((cost_so_far + cost, *edge));
                    queue.push_back((to, cost_so_far + cost));
                }
            }
        }
        paths
    }

    /// Sends one replica along the cheapest path from `start` to `end`.
    fn send_replica(&mut self, paths: &CheapestPaths, start: usize, end: usize) {
        let mut vertex = end;
        while let Some((_, edge)) = paths[vertex].filter(|_| vertex != start) {
            self.edges[edge].has_capacity = false;
            self.edges[edge ^ 1].has_capacity = true;
            vertex = self.edges[edge ^ 1].to;
        }
    }
}

#[cfg(test)]
mod tests;
