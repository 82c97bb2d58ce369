//! Decides whether a node can take a replica: it must be healthy, and have room.

use std::collections::BTreeMap;

use node::health::report::Survey;
use proto::admin::v1::ReplicaMove;

const MIB: u64 = 1 << 20;

/// The health and the disk space of the nodes, and the sizes of the partitions.
pub(super) struct MoveTargets {
    nodes: BTreeMap<u64, TargetNode>,
    /// The size of the largest replica of each partition.
    partition_bytes: Vec<u64>,
}

#[derive(Clone)]
struct TargetNode {
    /// Why it is not healthy, or empty.
    unfit_reason: String,
    /// The free space above `storage.free_space_min`.
    spare_bytes: u64,
    /// Whether it has a replica of each partition, which may be an unfinished one.
    has_replica: Vec<bool>,
}

impl MoveTargets {
    /// Reads the nodes' health reports. With `accepts_drained`, a drained node, which only avoids leadership, counts as
    /// healthy.
    pub(super) fn from_survey(survey: &Survey, accepts_drained: bool) -> MoveTargets {
        let mut targets = MoveTargets { nodes: BTreeMap::new(), partition_bytes: Vec::new() };
        for (node, report) in survey.iter().filter_map(|(node, report)| Some((*node, report.as_ref().ok()?))) {
            targets
                .partition_bytes
                .resize(targets.partition_bytes.len().max(report.replica_bytes_by_partition.len()), 0);
            for (size, reported) in targets.partition_bytes.iter_mut().zip(&report.replica_bytes_by_partition) {
                *size = (*size).max(*reported);
            }
            let unfit_reason = match report.halted_partitions.first() {
                Some(partition) => format!("its replica of partition {partition} has halted"),
                None if report.drained && accepts_drained => String::new(),
                None => report.reason_not_to_lead.clone(),
            };
            let has_replica = report.replicas_by_partition.iter().map(|replica| !replica.has_no_replica).collect();
            targets.nodes.insert(node, TargetNode { unfit_reason, spare_bytes: report.spare_disk_bytes, has_replica });
        }
        targets
    }

    /// Returns the nodes that are not healthy, or lack room for a partition that they do not have.
    pub(super) fn unsuitable_nodes(&self) -> Vec<u64> {
        let is_unsuitable = |target: &TargetNode| {
            (0..target.has_replica.len())
                .any(|partition| target.rejection_reason(partition, self.partition_size(partition)).is_some())
        };
        self.nodes.iter().filter(|(_, target)| is_unsuitable(target)).map(|(node, _)| *node).collect()
    }

    /// Returns the reason why one of the moves cannot be made after those before it.
    pub(super) fn first_obstacle<'a>(&self, moves: impl IntoIterator<Item = &'a ReplicaMove>) -> Option<String> {
        let mut nodes = self.nodes.clone();
        for ReplicaMove { partition, from, to, .. } in moves {
            let index = *partition as usize;
            let bytes = self.partition_size(*partition as usize);
            if let Some(target) = nodes.get_mut(to) {
                if let Some(problem) = target.rejection_reason(index, bytes) {
                    return Some(format!("node {to} cannot take partition {partition}: {problem}"));
                }
                target.spare_bytes -= target.bytes_to_copy(index, bytes);
            }
            // Every node keeps partition 0.
            if let Some(source) = nodes.get_mut(from).filter(|_| *partition != 0) {
                source.spare_bytes = source.spare_bytes.saturating_add(bytes);
            }
        }
        None
    }

    fn partition_size(&self, partition: usize) -> u64 {
        self.partition_bytes.get(partition).copied().unwrap_or(0)
    }
}

impl TargetNode {
    fn bytes_to_copy(&self, partition: usize, bytes: u64) -> u64 {
        if self.has_replica.get(partition) == Some(&true) { 0 } else { bytes }
    }

    /// Returns the reason why the node cannot take a replica of this size.
    fn rejection_reason(&self, partition: usize, bytes: u64) -> Option<String> {
        if !self.unfit_reason.is_empty() {
            return Some(self.unfit_reason.clone());
        }
        // The log and a compaction need as much space again.
        let needed = self.bytes_to_copy(partition, bytes).saturating_mul(2);
        (needed > self.spare_bytes).then(|| {
            let needed = needed.div_ceil(MIB);
            let spare = self.spare_bytes / MIB;
            format!("that needs {needed} MiB above storage.free_space_min, and it would have {spare} MiB")
        })
    }
}

#[cfg(test)]
mod tests {
    use node::health::report::{HealthReport, ReplicaReport};

    use super::*;

    /// Node 1 has three partitions of 100 MiB, and node 2 has only partition 0.
    fn targets(second: HealthReport) -> MoveTargets {
        let replicas = |vacant: [bool; 3]| {
            vacant.map(|vacant| ReplicaReport { has_no_replica: vacant, ..ReplicaReport::default() }).into()
        };
        let first = HealthReport {
            replicas_by_partition: replicas([false; 3]),
            replica_bytes_by_partition: vec![100 * MIB; 3],
            ..HealthReport::default()
        };
        let second = HealthReport { replicas_by_partition: replicas([false, true, true]), ..second };
        MoveTargets::from_survey(&Survey::from([(1, Ok(first)), (2, Ok(second))]), true)
    }

    fn with_room(mib: u64) -> MoveTargets {
        targets(HealthReport { spare_disk_bytes: mib * MIB, ..HealthReport::default() })
    }

    fn obstacle(targets: &MoveTargets, moves: &[(u32, u64, u64)]) -> Option<String> {
        let moves: Vec<_> =
            moves.iter().map(|&(partition, from, to)| ReplicaMove { partition, from, to, voters: vec![] }).collect();
        targets.first_obstacle(&moves)
    }

    #[test]
    fn a_target_needs_room_for_all_that_it_gets() {
        let both = [(1, 1, 2), (2, 1, 2)];
        assert_eq!(obstacle(&with_room(300), &both), None);
        assert_eq!(
            obstacle(&with_room(299), &both).unwrap(),
            "node 2 cannot take partition 2: that needs 200 MiB above storage.free_space_min, and it would have 199 MiB"
        );
        assert_eq!(obstacle(&with_room(200), &[(1, 1, 2), (1, 2, 1), (2, 1, 2)]), None, "a replica has left");
        assert_eq!(obstacle(&with_room(0), &[(0, 1, 2)]), None, "it has partition 0");
        assert_eq!((with_room(199).unsuitable_nodes(), with_room(200).unsuitable_nodes()), (vec![2], vec![]));
    }

    #[test]
    fn a_drained_node_can_be_accepted() {
        let drained =
            HealthReport { drained: true, reason_not_to_lead: "it is drained".into(), ..HealthReport::default() };
        let survey = Survey::from([(2, Ok(drained))]);
        let is_rejected =
            |accepts_drained| obstacle(&MoveTargets::from_survey(&survey, accepts_drained), &[(1, 0, 2)]).is_some();
        assert_eq!([is_rejected(false), is_rejected(true)], [true, false]);
    }

    #[test]
    fn an_unhealthy_node_may_only_lose_replicas() {
        for (report, reason) in [
            (
                HealthReport { reason_not_to_lead: "its clock is wrong".into(), ..HealthReport::default() },
                "its clock is wrong",
            ),
            (
                HealthReport { halted_partitions: vec![0], ..HealthReport::default() },
                "its replica of partition 0 has halted",
            ),
        ] {
            let targets = targets(report);
            assert_eq!(obstacle(&targets, &[(1, 1, 2)]).unwrap(), format!("node 2 cannot take partition 1: {reason}"));
            assert_eq!((obstacle(&targets, &[(0, 2, 1)]), targets.unsuitable_nodes()), (None, vec![2]));
        }
    }
}
