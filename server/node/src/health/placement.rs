//! Warnings about where the replicas are: too few of them, too many in one availability zone, or none on a node.

use std::collections::BTreeMap;

use super::report::{self, Survey};
use super::warnings::Warning;
use crate::cluster::format_partition_list;
use crate::node::Node;

const REBALANCE_ADVICE: &str = "run `bosingak cluster rebalance --apply`";

/// Returns the warnings about the layout of the cluster. `survey` has the health report of each member.
pub fn warnings(node: &Node, survey: &Survey) -> Vec<Warning> {
    let voters: Vec<_> = report::group_statuses(node, survey).iter().map(report::voters).collect();
    let zone_by_node = survey.keys().map(|member| (*member, node.cluster().layout.zone(*member))).collect();
    layout_warnings(node.cluster().layout.replicas_per_partition(), &voters, &zone_by_node)
}

/// `replicas` is the wanted number of replicas per partition, or `None` if every node has every partition. `voters` has
/// the voting nodes of each partition, and is empty for one whose members are unknown. `zone_by_node` has every member,
/// with `None` if its zone is unknown, and `""` if it has none.
fn layout_warnings(
    replicas: Option<u32>,
    voters: &[Vec<u64>],
    zone_by_node: &BTreeMap<u64, Option<String>>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    // A single node promises no redundancy.
    if zone_by_node.len() <= 1 {
        return warnings;
    }
    let partitions_where = |predicate: &dyn Fn(&[u64]) -> bool| -> Vec<u32> {
        (0..)
            .zip(voters)
            .filter(|(_, voters)| !voters.is_empty() && predicate(voters))
            .map(|(number, _)| number)
            .collect()
    };
    if let Some(replicas) = replicas.map(|count| count as usize) {
        if replicas < 3 && zone_by_node.len() >= 3 {
            let remedy = "run `bosingak cluster rebalance --apply --replicas 3`";
            let text = format!("the replica count is {replicas}, so losing one node can stop partitions; {remedy}");
            warnings.push(Warning::about("replica count", text));
        }
        let under_replicated = partitions_where(&|voters| voters.len() < replicas);
        if !under_replicated.is_empty() {
            let remedy = if zone_by_node.len() < replicas { "add a node" } else { REBALANCE_ADVICE };
            let text =
                format!("fewer than {replicas} nodes store {}; {remedy}", format_partition_list(&under_replicated));
            warnings.push(Warning::about("missing replicas", text));
        }
        if voters.iter().all(|voters| !voters.is_empty()) && voters.len() * replicas >= zone_by_node.len() {
            let idle = zone_by_node.keys().filter(|node| !voters.iter().any(|voters| voters.contains(node)));
            warnings.extend(
                idle.map(|node| Warning::constant(format!("node {node} votes in no partition; {REBALANCE_ADVICE}"))),
            );
        }
    }
    let mut by_zone: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for (node, zone) in zone_by_node.iter().filter_map(|(node, zone)| Some((*node, zone.as_deref()?))) {
        by_zone.entry(zone).or_default().push(node);
    }
    if let Some(nodes_without_zone) = by_zone.remove("").filter(|_| !by_zone.is_empty()) {
        warnings.extend(
            nodes_without_zone
                .iter()
                .map(|node| Warning::constant(format!("node {node} has no node.zone, although other nodes have"))),
        );
    }
    for (zone, nodes) in &by_zone {
        let at_risk = partitions_where(&|voters| {
            let voters_in_zone = voters.iter().filter(|voter| nodes.contains(voter)).count();
            voters_in_zone > 1 && voters_in_zone * 2 >= voters.len()
        });
        if !at_risk.is_empty() {
            let remedy = if by_zone.len() < 3 { "use three zones" } else { REBALANCE_ADVICE };
            let text = format!("losing zone {zone} would stop {}; {remedy}", format_partition_list(&at_risk));
            warnings.push(Warning::about(format!("loss of zone {zone}"), text));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::warnings::texts;

    fn of(replicas: Option<u32>, voters: &[&[u64]], zones: &[&str]) -> Vec<String> {
        let voters: Vec<_> = voters.iter().map(|voters| voters.to_vec()).collect();
        let zone_by_node = (1..).zip(zones.iter().map(|zone| Some((*zone).to_owned()))).collect();
        texts(&layout_warnings(replicas, &voters, &zone_by_node))
    }

    #[test]
    fn a_sound_layout_has_no_warning() {
        assert!(of(Some(3), &[&[1, 2, 3], &[2, 3, 4], &[]], &["a", "b", "c", "a"]).is_empty());
        assert!(of(Some(3), &[&[1]], &["a"]).is_empty());
        assert!(of(Some(2), &[&[1, 2]], &["", ""]).is_empty());
        assert!(of(None, &[&[1, 2]], &["", ""]).is_empty());
    }

    #[test]
    fn each_weakness_has_a_warning_with_its_remedy() {
        assert_eq!(of(Some(3), &[&[1, 2]], &["", ""]), ["fewer than 3 nodes store partition 0; add a node"]);
        assert_eq!(
            of(Some(3), &[&[1, 2, 3], &[1, 2, 3]], &[""; 4]),
            [format!("node 4 votes in no partition; {REBALANCE_ADVICE}")]
        );
        let few = of(Some(2), &[&[1, 2], &[2, 3]], &[""; 3]);
        assert!(matches!(&few[..], [only] if only.starts_with("the replica count is 2, so losing one")), "{few:?}");
        let crowded = of(Some(3), &[&[1, 2, 3], &[1, 2, 4]], &["a", "b", "c", "a"]);
        assert_eq!(crowded, [format!("losing zone a would stop partition 1; {REBALANCE_ADVICE}")]);
        assert_eq!(of(None, &[&[1, 2, 3]], &["a", "b", ""]), ["node 3 has no node.zone, although other nodes have"]);
    }
}
