//! What is wrong, in plain words. Status, metrics and health tell by the same functions whether a partition is led and a node answers.

use std::time::Duration;

use crate::node::Node;

/// How long a node, or a replica on one that answers, may be silent. Nodes ask each other more than once a second.
pub const SILENT_MAX: Duration = Duration::from_secs(3);

/// What is said of a canary that is overdue.
pub fn canary(partition: u32, age: Duration) -> String {
    format!("partition {partition} may not be firing: no canary came through for {} s", age.as_secs())
}

/// All there are, worst first.
pub fn of(node: &Node) -> Vec<String> {
    let mut alarms: Vec<String> =
        node.overdue_canaries().into_iter().map(|(partition, age)| canary(partition, age)).collect();
    let unreachable = node.unreachable();
    let groups = node.raft().status();
    alarms.extend(groups.iter().filter_map(|status| without_leader(status, &unreachable)));
    alarms.extend(groups.iter().filter_map(replica));
    alarms.extend(vacant(&groups));
    alarms.extend(unreachable.iter().map(|node| format!("node {node} is unreachable")));
    alarms.extend(groups.iter().flat_map(|status| silent(status, &unreachable)));
    alarms.extend(crate::warnings::gift_key_alarms(node));
    if let Err(error) = node.disk().check() {
        alarms.push(format!("writes are refused: {error}"));
    }
    for partition in node.partitions() {
        if let Some(hold) = partition.clock_hold() {
            alarms.push(format!("clock of partition {}: {hold}", partition.number()));
        }
    }
    alarms
}

/// Nobody leads, and whether anybody could.
fn without_leader(status: &raft::GroupStatus, unreachable: &[u64]) -> Option<String> {
    if status.led || status.health != raft::Health::Running {
        return None;
    }
    let partition = status.partition;
    let voters: Vec<u64> = status.replicas.iter().filter(|it| it.voter).map(|it| it.node).collect();
    let lost = voters.iter().filter(|voter| unreachable.contains(voter)).count();
    Some(match lost * 2 >= voters.len() && lost > 0 {
        true => format!("partition {partition} has no leader: {lost} of its {} voters are unreachable", voters.len()),
        false => format!("partition {partition} has no leader"),
    })
}

/// What is wrong with the replica here.
fn replica(status: &raft::GroupStatus) -> Option<String> {
    let partition = status.partition;
    match &status.health {
        raft::Health::Halted(reason) => Some(format!("partition {partition} halted on this node: {reason}")),
        raft::Health::Rebuilding => Some(format!("partition {partition} is being rebuilt on this node")),
        _ => None,
    }
}

/// Partitions without a replica here.
fn vacant(groups: &[raft::GroupStatus]) -> Option<String> {
    let vacant: Vec<String> = groups
        .iter()
        .filter(|status| status.health == raft::Health::Vacant)
        .map(|status| status.partition.to_string())
        .collect();
    match vacant.len() {
        0 => None,
        all if all == groups.len() => {
            Some("this node is a member of no partition: it is starting, waits to be added, or was removed".into())
        }
        _ => Some(format!("this node is no member of partitions {}", vacant.join(", "))),
    }
}

/// Replicas that do not answer their leader here, though their nodes answer.
fn silent(status: &raft::GroupStatus, unreachable: &[u64]) -> Vec<String> {
    let silent = status.replicas.iter().filter(|replica| !unreachable.contains(&replica.node));
    let silent = silent.filter_map(|replica| Some((replica.node, replica.silent.filter(|it| *it > SILENT_MAX)?)));
    silent
        .map(|(node, since)| {
            format!("node {node} is silent for {} s in partition {}", since.as_secs(), status.partition)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(partition: u32, health: raft::Health, led: bool) -> raft::GroupStatus {
        let replica = |node| raft::ReplicaStatus {
            node,
            endpoint: String::new(),
            peer_endpoint: String::new(),
            voter: node <= 3,
            matched: None,
            silent: (node > 1).then(|| Duration::from_secs(2 * node)),
        };
        raft::GroupStatus {
            partition,
            health,
            leadership: raft::Leadership::default(),
            led,
            last_index: 0,
            committed_index: 0,
            applied_index: 0,
            checkpoint_index: 0,
            checkpoint_age: None,
            purged_index: 0,
            replicas: (1..=4).map(replica).collect(),
            rebuilds: 0,
        }
    }

    /// Turns red when a partition that nobody leads is passed over, or learners are counted among its voters.
    #[test]
    fn nobody_leads() {
        use raft::Health::{Halted, Running};
        let said = |health, led, unreachable: &[u64]| without_leader(&group(7, health, led), unreachable);
        assert_eq!(said(Running, true, &[2, 3]), None);
        assert_eq!(said(Running, false, &[]).unwrap(), "partition 7 has no leader");
        assert_eq!(said(Running, false, &[2, 4]).unwrap(), "partition 7 has no leader");
        let lost = said(Running, false, &[2, 3, 4]).unwrap();
        assert_eq!(lost, "partition 7 has no leader: 2 of its 3 voters are unreachable");
        assert_eq!(said(Halted("odd".into()), false, &[]), None, "said by the replica's own alarm");
    }

    /// Turns red when a node that has no part in anything is well, or one that has part in some.
    #[test]
    fn a_node_without_replicas_says_so() {
        use raft::Health::{Running, Vacant};
        let of = |groups: [raft::Health; 2]| {
            let groups: Vec<_> = (0..).zip(groups).map(|(number, health)| group(number, health, true)).collect();
            vacant(&groups)
        };
        assert_eq!(of([Running, Running]), None);
        assert_eq!(of([Running, Vacant]).unwrap(), "this node is no member of partitions 1");
        assert!(of([Vacant, Vacant]).unwrap().contains("waits to be added"));
    }

    /// Turns red when a replica that is silent on a node that answers is passed over.
    #[test]
    fn a_replica_may_be_silent_where_its_node_answers() {
        let said = silent(&group(7, raft::Health::Running, true), &[3]);
        assert_eq!(said, ["node 2 is silent for 4 s in partition 7", "node 4 is silent for 8 s in partition 7"]);
    }
}
