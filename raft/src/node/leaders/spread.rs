//! Chooses the leaders of partitions that have different voters, so that every node leads about as many.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// Returns whether, of any two partitions, one has all voters of the other.
///
/// That holds while every node has every partition, also in the middle of adding or removing a node. Leaders then do
/// not use [`preferred_leaders`], but the simpler rule of the previous release, so that nodes of both releases agree.
pub(crate) fn are_voter_sets_nested(voters: &[Vec<u64>]) -> bool {
    let mut by_size: Vec<&Vec<u64>> = voters.iter().collect();
    by_size.sort_by_key(|voters| voters.len());
    by_size.windows(2).all(|pair| pair[0].iter().all(|voter| pair[1].contains(voter)))
}

/// Returns the preferred leader of each partition, given its sorted voters and its pin: the node that an operator has
/// chosen to lead it, or 0 for none. Returns an empty list if the voters of a partition are unknown.
///
/// Every leader must get the same result, so it does not depend on who leads now.
pub(crate) fn preferred_leaders(voters: &[Vec<u64>], pins: &[u64]) -> Vec<u64> {
    if voters.iter().any(Vec::is_empty) {
        return Vec::new();
    }
    let choices = |(voters, pin): (&Vec<u64>, &u64)| if voters.contains(pin) { vec![*pin] } else { voters.clone() };
    let choices: Vec<Vec<u64>> = voters.iter().zip(pins).map(choices).collect();
    let mut leaders: Vec<u64> = choices.iter().enumerate().map(|(p, nodes)| nodes[p % nodes.len()]).collect();
    while let Some(moves) = find_balancing_moves(&choices, &leaders) {
        for (partition, to) in moves {
            leaders[partition] = to;
        }
    }
    leaders
}

/// Finds a chain of moves, each a partition and its new leader, that takes one partition from a node and gives one to a
/// node that leads at least two fewer. The nodes in between lead as many as before. If there is no such chain, no
/// assignment is more even.
fn find_balancing_moves(candidates_by_partition: &[Vec<u64>], leaders: &[u64]) -> Option<Vec<(usize, u64)>> {
    let mut partitions_by_leader: BTreeMap<u64, Vec<usize>> =
        candidates_by_partition.iter().flatten().map(|node| (*node, Vec::new())).collect();
    for (partition, leader) in leaders.iter().enumerate() {
        partitions_by_leader.entry(*leader).or_default().push(partition);
    }
    for (busy_node, partitions) in &partitions_by_leader {
        // The partition that each reached node would get.
        let mut received_partition: BTreeMap<u64, Option<usize>> = BTreeMap::from([(*busy_node, None)]);
        let mut queue = VecDeque::from([*busy_node]);
        while let Some(mut node) = queue.pop_front() {
            if partitions_by_leader[&node].len() + 2 <= partitions.len() {
                let mut moves = Vec::new();
                while let Some(partition) = received_partition[&node] {
                    moves.push((partition, node));
                    node = leaders[partition];
                }
                return Some(moves);
            }
            for partition in &partitions_by_leader[&node] {
                for next in &candidates_by_partition[*partition] {
                    if let Entry::Vacant(unreached) = received_partition.entry(*next) {
                        unreached.insert(Some(*partition));
                        queue.push_back(*next);
                    }
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the sum of the squared loads, which is smallest for the most even assignment.
    fn unevenness(leaders: &[u64]) -> usize {
        (1..=5).map(|node| leaders.iter().filter(|leader| **leader == node).count().pow(2)).sum()
    }

    fn least_unevenness(choices: &[Vec<u64>], chosen: &[u64]) -> usize {
        let Some(nodes) = choices.get(chosen.len()) else { return unevenness(chosen) };
        nodes.iter().map(|node| least_unevenness(choices, &[chosen, &[*node]].concat())).min().unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_assignment_is_more_even(
            partitions in prop::collection::vec((prop::collection::btree_set(1..=5_u64, 1..=3), 0..12_u64), 1..8),
        ) {
            let voters: Vec<Vec<u64>> = partitions.iter().map(|(nodes, _)| nodes.iter().copied().collect()).collect();
            let pins: Vec<u64> = partitions.iter().map(|(_, pin)| *pin).collect();
            let allowed = |p: usize| if voters[p].contains(&pins[p]) { vec![pins[p]] } else { voters[p].clone() };
            let allowed: Vec<Vec<u64>> = (0..pins.len()).map(allowed).collect();
            let leaders = preferred_leaders(&voters, &pins);
            prop_assert!(leaders.iter().zip(&allowed).all(|(leader, allowed)| allowed.contains(leader)));
            prop_assert_eq!(unevenness(&leaders), least_unevenness(&allowed, &[]));
        }
    }

    #[test]
    fn a_half_added_node_does_not_change_the_rule() {
        assert!(are_voter_sets_nested(&[vec![1, 2, 3, 4], vec![1, 2, 3], vec![], vec![1, 2, 3]]));
        assert!(!are_voter_sets_nested(&[vec![1, 2, 3], vec![2, 3, 4]]));
    }
}
