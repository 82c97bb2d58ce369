//! Checks the planner on examples, on random clusters, and against a search of all layouts.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;

/// Returns one host for each character, which is its zone. `-` means no zone.
fn hosts(zones: &str) -> Vec<Host> {
    let host =
        |(node, zone): (u64, char)| Host { node, zone: zone.to_string().replace('-', ""), accepts_new_replicas: true };
    (1..).zip(zones.chars()).map(host).collect()
}

fn bootstrap(hosts: &[Host], partitions: usize) -> Vec<Vec<u64>> {
    best_layout(hosts, &vec![Vec::new(); partitions], 3, Goal::Balance)
}

fn plan(hosts: &[Host], current: &[Vec<u64>], replicas: u32, goal: Goal) -> Vec<Move> {
    moves_between(hosts, current, &best_layout(hosts, current, replicas, goal))
}

fn loads(hosts: &[Host], layout: &[Vec<u64>]) -> Vec<usize> {
    hosts.iter().map(|host| layout.iter().filter(|voters| voters.contains(&host.node)).count()).collect()
}

/// Returns the number of voters in the zone of each host.
fn in_zones(hosts: &[Host], voters: &[u64]) -> Vec<usize> {
    let voting = || hosts.iter().filter(|host| voters.contains(&host.node));
    hosts.iter().map(|host| voting().filter(|other| *other == host || have_same_zone(host, other)).count()).collect()
}

/// Returns hosts, and a layout that may use two nodes that are leaving.
fn random_cluster(rng: &mut StdRng, nodes_max: usize, partitions_max: usize) -> (Vec<Host>, Vec<Vec<u64>>) {
    let (nodes, kinds) = (rng.random_range(1..=nodes_max), rng.random_range(1..=5));
    let zones: String = (0..nodes).map(|_| ['-', 'a', 'b', 'c', 'd'][rng.random_range(0..kinds)]).collect();
    let mut all: Vec<u64> = (1..=nodes as u64 + 2).collect();
    let current = (0..rng.random_range(1..=partitions_max)).map(|_| {
        all.shuffle(rng);
        let mut voters = all[..rng.random_range(1..=all.len().min(5))].to_vec();
        voters.sort_unstable();
        voters
    });
    (hosts(&zones), current.collect())
}

#[test]
fn doubling_the_nodes_moves_half_of_the_replicas() {
    for zones in ["------", "abcabc"] {
        let (all, before) = (hosts(zones), bootstrap(&hosts(&zones[..3]), 16));
        assert_eq!(plan(&all, &before, 3, Goal::Balance).len(), 24);
        assert_eq!(loads(&all, &best_layout(&all, &before, 3, Goal::Balance)), [8; 6]);
        assert_eq!(plan(&all, &before, 3, Goal::Repair), []);
    }
}

#[test]
fn zones_matter_more_than_equal_shares() {
    let uneven = hosts("aabc");
    assert_eq!(loads(&uneven, &bootstrap(&uneven, 16)), [8, 8, 16, 16]);
}

#[test]
fn a_new_node_gets_exactly_the_replicas_of_the_one_that_it_replaces() {
    let before = bootstrap(&hosts("abcabc"), 16);
    let mut after = hosts("abcabcc");
    after.remove(2);
    let moves = plan(&after, &before, 3, Goal::Repair);
    assert!(moves.len() == 8 && moves.iter().all(|one| (one.add, one.remove) == (Some(7), Some(3))), "{moves:?}");
}

#[test]
fn an_unavailable_node_gets_no_replica_and_loses_a_surplus_one() {
    let mut all = hosts("----");
    all[0].accepts_new_replicas = false;
    let after = best_layout(&all, &[vec![2], vec![1, 2], vec![1, 2, 3, 4]], 3, Goal::Repair);
    assert_eq!((&after[0], &after[2]), (&vec![2, 3, 4], &vec![2, 3, 4]));
    assert!(after[1].len() == 3 && after[1].starts_with(&[1, 2]), "{after:?}");
}

#[test]
fn planning_again_after_each_move_ends_in_a_safe_and_even_layout() {
    for seed in 0..150 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let ((hosts, mut current), replicas) = (random_cluster(rng, 8, 10), rng.random_range(1..=5));
        let goal = if seed % 3 == 0 { Goal::Repair } else { Goal::Balance };
        let mut left = plan(&hosts, &current, replicas, goal);
        while let Some(next) = left.first().cloned() {
            let partition = next.partition as usize;
            let end = &left.iter().rfind(|one| one.partition == next.partition).unwrap().voters;
            let [before, now, end] = [&current[partition], &next.voters, end].map(|voters| in_zones(&hosts, voters));
            assert!((0..hosts.len()).all(|at| now[at] <= before[at].max(end[at])), "seed {seed}: {next:?}");
            assert!(!next.voters.is_empty(), "seed {seed}");
            current[partition] = next.voters;
            let copies = |moves: &[Move]| (moves.iter().filter(|one| one.add.is_some()).count(), moves.len());
            let before = copies(&std::mem::replace(&mut left, plan(&hosts, &current, replicas, goal)));
            assert!(copies(&left) < before, "seed {seed}: the plan must get shorter");
        }
        let replicas = replicas as usize;
        assert!(current.iter().all(|voters| voters.len() == replicas.min(hosts.len())), "seed {seed}");
        assert_eq!(loads(&hosts, &current).iter().sum::<usize>(), current.concat().len(), "seed {seed}");
        if goal == Goal::Repair {
            continue;
        }
        let sizes = in_zones(&hosts, &hosts.iter().map(|host| host.node).collect::<Vec<_>>());
        let minority = (replicas - 1) / 2;
        let rank = |at: usize| hosts[..at].iter().filter(|other| have_same_zone(other, &hosts[at])).count();
        if (0..hosts.len()).filter(|at| rank(*at) < minority).count() >= replicas {
            let mut counts = current.iter().flat_map(|voters| in_zones(&hosts, voters));
            assert!(counts.all(|count| count <= minority), "seed {seed}: a zone has a majority");
        }
        if sizes.iter().all(|size| *size == sizes[0]) {
            let loads = loads(&hosts, &current);
            assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "seed {seed}: {loads:?}");
        }
    }
}

#[test]
fn no_layout_is_better_than_the_planned_one() {
    for seed in 0..150 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let ((hosts, current), replicas) = (random_cluster(rng, 5, 3), rng.random_range(1..=3));
        let faults = |layout: &Vec<Vec<u64>>| {
            let pairs_in_a_zone = |voters: &Vec<u64>| -> usize {
                let counts = hosts.iter().zip(in_zones(&hosts, voters));
                counts.filter(|(host, _)| voters.contains(&host.node)).map(|(_, count)| count - 1).sum()
            };
            let new =
                layout.iter().zip(&current).flat_map(|(now, before)| now.iter().filter(|it| !before.contains(it)));
            let unevenness: usize = loads(&hosts, layout).iter().map(|load| load * load).sum();
            (layout.iter().map(pairs_in_a_zone).sum::<usize>(), unevenness, new.count())
        };
        let subsets = (0_u32..1 << hosts.len()).filter(|bits| bits.count_ones() == replicas.min(hosts.len() as u32));
        let subsets: Vec<Vec<u64>> =
            subsets.map(|bits| (1..=5).filter(|node| bits & (1 << (node - 1)) != 0).collect()).collect();
        let mut all: Vec<Vec<Vec<u64>>> = vec![Vec::new()];
        for _ in &current {
            let longer = |start: &Vec<Vec<u64>>| -> Vec<_> {
                subsets.iter().map(|voters| [start.clone(), vec![voters.clone()]].concat()).collect()
            };
            all = all.iter().flat_map(longer).collect();
        }
        let planned = faults(&best_layout(&hosts, &current, replicas, Goal::Balance));
        assert_eq!(Some(planned), all.iter().map(faults).min(), "seed {seed}");
    }
}

#[test]
fn a_repair_avoids_a_node_unless_that_costs_a_replica_or_a_zone() {
    let repaired = |zones: &str| {
        let hosts =
            (1..).zip(zones.chars()).map(|(node, zone)| Host { node, zone: zone.into(), accepts_new_replicas: true });
        repair_avoiding(&hosts.collect::<Vec<_>>(), &[vec![1, 2, 9]], 3, &[1, 3]).remove(0)
    };
    assert_eq!([repaired("abcc"), repaired("abca"), repaired("abc")], [[1, 2, 4], [1, 2, 3], [1, 2, 3]]);
}

#[test]
fn a_repair_reports_when_an_absent_node_costs_a_zone() {
    let short = |absent: u64| {
        let host = |(node, zone): (u64, &str)| Host { node, zone: zone.into(), accepts_new_replicas: node != absent };
        let (hosts, current) = ([(1, "a"), (3, "c"), (4, "a"), (5, "b")].map(host), [vec![1, 2, 3]]);
        partitions_short_of_zones(&hosts, &current, 3, &best_layout(&hosts, &current, 3, Goal::Repair))
    };
    assert_eq!([0, 4, 5].map(short), [vec![], vec![], vec![0]]);
}
