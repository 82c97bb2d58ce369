//! Warns about nodes whose configuration would bootstrap a second cluster if they lost their disk.
//!
//! Before it bootstraps, a node with an empty disk asks only the nodes in its `cluster.members` whether a cluster
//! exists. It learns of other members only when they call it, which may be too late if they are down or cut off.

use std::collections::BTreeMap;

use crate::cluster::format_noun_with_numbers;
use crate::config::Config;
use crate::node::Node;

/// Returns the nodes with which this configuration would bootstrap a cluster. It is empty for a node that only joins.
pub(super) fn from_config(config: &Config) -> Vec<u64> {
    match (config.joins_existing_cluster, config.initial_members.as_slice()) {
        (true, _) => Vec::new(),
        (false, []) => vec![config.node_id],
        (false, members) => members.iter().map(|member| member.node).collect(),
    }
}

/// Returns the warning about the members whose `cluster.members` lacks another member, if there are any.
pub fn outdated_member_config_warning(node: &Node) -> Option<String> {
    let mut initial_members_by_node = BTreeMap::from([(node.raft().id(), from_config(node.config()))]);
    initial_members_by_node.extend(
        node.cluster().warning_reports.lock().by_peer.iter().map(|(id, other)| (*id, other.initial_members.clone())),
    );
    let members: Vec<u64> = node.raft().members().iter().map(|member| member.node).collect();
    describe(&members, &initial_members_by_node)
}

fn describe(members: &[u64], initial_members_by_node: &BTreeMap<u64, Vec<u64>>) -> Option<String> {
    let lacks_a_member = |list: &Vec<u64>| !list.is_empty() && members.iter().any(|member| !list.contains(member));
    let ids: Vec<_> =
        members.iter().filter(|member| initial_members_by_node.get(member).is_some_and(lacks_a_member)).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "{}: the cluster has grown beyond cluster.members, so an empty disk could start a second cluster. In \
             the section [cluster] of the configuration, write `join = \"true\"` instead of the line `members`. No \
             restart is needed, but this warning lasts until the next one",
            format_noun_with_numbers("node", &ids)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_whose_list_lacks_another_member_are_named() {
        let lists = BTreeMap::from([(1, vec![1, 2]), (2, vec![1, 2]), (3, vec![]), (4, vec![1, 2, 3, 4, 5])]);
        let named = |members: &[u64]| describe(members, &lists).map(|text| text.split(':').next().unwrap().to_owned());
        assert_eq!(named(&[1, 2]), None);
        assert_eq!(named(&[2]), None);
        assert_eq!(named(&[3, 4, 5]), None);
        assert_eq!(named(&[2, 3]).unwrap(), "node 2");
        assert_eq!(named(&[1, 2, 3, 4, 5]).unwrap(), "nodes 1, 2");
    }
}
