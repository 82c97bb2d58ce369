//! Decides whether a node can take a replica: it must be healthy, and have room.

use std::collections::BTreeMap;

use node::health::report::Survey;
use proto::admin::v1::ReplicaMove;

const MIB: u64 = 1 << 20;

/// The health and the disk space of the nodes, and the sizes of the partitions.
pub(super) struct Targets {
    nodes: BTreeMap<u64, Target>,
    /// The size of the largest replica of each partition.
    sizes: Vec<u64>,
}

#[derive(Clone)]
struct Target {
    /// Why it is not healthy, or empty.
    unfit: String,
    /// The free space above `storage.free_space_min`.
    spare_bytes: u64,
    /// Whether it has a replica of each partition, which may be an unfinished one.
    stores: Vec<bool>,
}

impl Targets {
    /// With `accepts_drained`, a drained node counts as healthy.
    pub(super) fn of(survey: &Survey, accepts_drained: bool) -> Targets {
        let mut targets = Targets { nodes: BTreeMap::new(), sizes: Vec::new() };
        for (node, report) in survey.iter().filter_map(|(node, report)| Some((*node, report.as_ref().ok()?))) {
            targets.sizes.resize(targets.sizes.len().max(report.replica_bytes.len()), 0);
            for (size, reported) in targets.sizes.iter_mut().zip(&report.replica_bytes) {
                *size = (*size).max(*reported);
            }
            let unfit = match report.halted.first() {
                Some(partition) => format!("its replica of partition {partition} has halted"),
                None if report.drained && accepts_drained => String::new(),
                None => report.unfit.clone(),
            };
            let stores = report.replicas.iter().map(|replica| !replica.vacant).collect();
            targets.nodes.insert(node, Target { unfit, spare_bytes: report.spare_bytes(), stores });
        }
        targets
    }

    /// Returns the nodes that are not healthy, or lack room for a partition that they do not have.
    pub(super) fn doubtful(&self) -> Vec<u64> {
        let is_doubtful =
            |target: &Target| (0..target.stores.len()).any(|it| target.problem(it, self.size(it)).is_some());
        self.nodes.iter().filter(|(_, target)| is_doubtful(target)).map(|(node, _)| *node).collect()
    }

    /// Returns the reason why one of the moves cannot be made after those before it.
    pub(super) fn obstacle<'a>(&self, moves: impl IntoIterator<Item = &'a ReplicaMove>) -> Option<String> {
        let mut nodes = self.nodes.clone();
        for ReplicaMove { partition, from, to, .. } in moves {
            let (at, bytes) = (*partition as usize, self.size(*partition as usize));
            if let Some(target) = nodes.get_mut(to) {
                if let Some(problem) = target.problem(at, bytes) {
                    return Some(format!("node {to} cannot take partition {partition}: {problem}"));
                }
                target.spare_bytes -= target.missing(at, bytes);
            }
            // Every node keeps partition 0.
            if let Some(source) = nodes.get_mut(from).filter(|_| *partition != 0) {
                source.spare_bytes = source.spare_bytes.saturating_add(bytes);
            }
        }
        None
    }

    fn size(&self, partition: usize) -> u64 {
        self.sizes.get(partition).copied().unwrap_or(0)
    }
}

impl Target {
    fn missing(&self, partition: usize, bytes: u64) -> u64 {
        if self.stores.get(partition) == Some(&true) { 0 } else { bytes }
    }

    fn problem(&self, partition: usize, bytes: u64) -> Option<String> {
        if !self.unfit.is_empty() {
            return Some(self.unfit.clone());
        }
        // The log and a compaction need as much space again.
        let needed = self.missing(partition, bytes).saturating_mul(2);
        (needed > self.spare_bytes).then(|| {
            let (needed, spare) = (needed.div_ceil(MIB), self.spare_bytes / MIB);
            format!("that needs {needed} MiB above storage.free_space_min, and it would have {spare} MiB")
        })
    }
}

#[cfg(test)]
mod tests {
    use node::health::report::{ReplicaReport, Report};

    use super::*;

    /// Node 1 has three partitions of 100 MiB, and node 2 has only partition 0.
    fn targets(second: Report) -> Targets {
        let replicas =
            |vacant: [bool; 3]| vacant.map(|vacant| ReplicaReport { vacant, ..ReplicaReport::default() }).into();
        let first = Report { replicas: replicas([false; 3]), replica_bytes: vec![100 * MIB; 3], ..Report::default() };
        let second = Report { replicas: replicas([false, true, true]), ..second };
        Targets::of(&Survey::from([(1, Ok(first)), (2, Ok(second))]), true)
    }

    fn with_room(mib: u64) -> Targets {
        targets(Report { spare_bytes: Some(mib * MIB), ..Report::default() })
    }

    fn obstacle(targets: &Targets, moves: &[(u32, u64, u64)]) -> Option<String> {
        let moves: Vec<_> =
            moves.iter().map(|&(partition, from, to)| ReplicaMove { partition, from, to, voters: vec![] }).collect();
        targets.obstacle(&moves)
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
        assert_eq!((with_room(199).doubtful(), with_room(200).doubtful()), (vec![2], vec![]));
    }

    #[test]
    fn a_drained_node_can_be_accepted() {
        let drained = Report { drained: true, unfit: "it is drained".into(), ..Report::default() };
        let survey = Survey::from([(2, Ok(drained))]);
        let is_rejected = |accepts_drained| obstacle(&Targets::of(&survey, accepts_drained), &[(1, 0, 2)]).is_some();
        assert_eq!([is_rejected(false), is_rejected(true)], [true, false]);
    }

    #[test]
    fn an_unhealthy_node_may_only_lose_replicas() {
        for (report, reason) in [
            (Report { unfit: "its clock is wrong".into(), ..Report::default() }, "its clock is wrong"),
            (Report { halted: vec![0], ..Report::default() }, "its replica of partition 0 has halted"),
        ] {
            let targets = targets(report);
            assert_eq!(obstacle(&targets, &[(1, 1, 2)]).unwrap(), format!("node 2 cannot take partition 1: {reason}"));
            assert_eq!((obstacle(&targets, &[(0, 2, 1)]), targets.doubtful()), (None, vec![2]));
        }
    }
}
