//! Placed clusters: bootstrap, leader hints, and moving replicas.

use std::collections::BTreeSet;

use raft::{CheckpointConfig, Error, GroupChangeError, Health, Node, ProposeError};

use crate::cluster_support::*;

/// Returns the voters and the learners of a partition, as its leader reports them to the node at `at`.
async fn placed(cluster: &Cluster, at: usize, partition: usize) -> (Vec<u64>, Vec<u64>) {
    let placement = cluster.node(at).fetch_placements().await.swap_remove(partition).unwrap();
    (placement.voters, placement.learners)
}

fn ids(node: &Node<Counters>) -> Vec<u64> {
    node.members().iter().map(|member| member.node).collect()
}

/// Waits until a node has nothing left of a partition but its `CURRENT` file.
async fn deleted(cluster: &Cluster, at: usize, partition: u32) {
    until("the replica to be deleted", || {
        let files = std::fs::read_dir(cluster.dir(at).join(format!("state/{partition}"))).unwrap().count();
        let pinned = cluster.node(at).log_stats().unwrap().pinned_bytes;
        let is_in_log = pinned.iter().any(|(group, bytes)| group % 1024 == partition && *bytes > 0);
        (cluster.group(at, partition).status().health == Health::NoReplica && files == 1 && !is_in_log).then_some(())
    })
    .await;
}

/// Waits until a node has a usable replica in which the counter `a` is `sum`.
async fn serves(cluster: &Cluster, at: usize, partition: u32, sum: i64) {
    let group = cluster.group(at, partition);
    until("a usable replica", || {
        group.store_if_open().filter(|store| group.has_member_replica_with_data() && counter(store, "a") == sum)
    })
    .await;
}

/// Commits about `mebibytes` of rows that do not compress, and waits until a new replica needs a snapshot.
async fn fill(cluster: &Cluster, partition: u32, mebibytes: usize) {
    let mut state = 1_u64;
    let mut letter = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'!' + (state >> 58) as u8)
    };
    let row: String = (0..128 << 10).map(|_| letter()).collect();
    for _ in 0..mebibytes * 8 {
        cluster.propose(partition, &format!("big {row}")).await;
    }
    until("the log to be purged", || {
        let statuses = cluster.live().into_iter().map(|node| node.group_statuses().swap_remove(partition as usize));
        statuses.filter(|it| it.health == Health::Running).all(|it| it.purged_index > 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_without_a_replica_follows_the_leader() {
    let mut cluster = Cluster::placed(4, &[vec![1, 2, 4], vec![1, 2, 3]], CheckpointConfig::default()).await;
    cluster.propose(1, "add a 1").await;
    let remote = cluster.group(3, 1);
    until("a hint", || remote.has_live_leader().then_some(())).await;
    assert!(
        !remote.has_member_replica_with_data()
            && remote.store_if_open().is_none()
            && cluster.node(3).not_all_members_vote_everywhere()
    );
    assert!(matches!(remote.propose(1, "add a 1".into()).await, Err(ProposeError::NotLeader { .. })));
    assert_eq!(placed(&cluster, 3, 0).await, (vec![1, 2, 4], vec![3]));
    assert_eq!(placed(&cluster, 3, 1).await, (vec![1, 2, 3], vec![]));
    assert!(cluster.live().into_iter().all(|node| ids(node) == [1, 2, 3, 4]));
    assert!(
        matches!(cluster.node(3).transfer_leadership(0, 3).await, Err(GroupChangeError::UnknownNode(3))),
        "a learner"
    );

    cluster.settle(1).await;
    cluster.node(3).transfer_leadership(1, 3).await.unwrap();
    let before = leadership(&remote, |now| now.leader.as_ref().is_some_and(|leader| leader.node == 3)).await;
    assert_eq!(before.leader.unwrap().client_endpoint, "client-3:7300");
    cluster.stop(2).await;
    let after = leadership(&remote, |now| now.leader.as_ref().is_some_and(|leader| leader.node != 3)).await;
    assert!(after.term > before.term && !after.we_lead);

    cluster.stop(1).await;
    until("the hint to expire", || {
        (!remote.has_live_leader() && remote.status().leadership.leader.is_none()).then_some(())
    })
    .await;
    cluster.down().await;
}

/// Fails if each group prefers its (p mod n)-th voter: node 2 would lead two partitions, and node 4 none.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn leaders_spread_over_all_nodes_after_a_drain() {
    let voters = [vec![1, 2, 3], vec![1, 2, 4], vec![2, 3], vec![1, 3]];
    let cluster = Cluster::unfounded(4, 4, true, CheckpointConfig::default()).await;
    cluster.found(&voters).await;
    let leaders = || -> Vec<usize> {
        let leader = |p: u32| (0..4).find(|at| cluster.group(*at, p).watch_leadership().borrow().we_lead);
        (0..4).filter_map(leader).collect()
    };
    let is_even = || (leaders().into_iter().collect::<BTreeSet<_>>().len() == 4).then_some(());
    until("one leader per node", is_even).await;
    cluster.node(3).drain().await.unwrap();
    assert!(!leaders().contains(&3));
    cluster.node(3).set_draining_leadership(false);
    until("one leader per node again", is_even).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_partition_moves_to_a_new_node_and_back() {
    let voters = [vec![1, 2, 3], vec![1, 2, 3]];
    let mut cluster = Cluster::placed(3, &voters, eager()).await;
    let founders = cluster.members.clone();
    cluster.propose(1, "add a 1").await;
    fill(&cluster, 1, 1).await;
    let member = cluster.open_next().await;
    assert!(matches!(cluster.node(0).move_partition(1, &[1, 2, 4]).await, Err(GroupChangeError::UnknownNode(4))));
    for refused in [&[][..], &[1, 1, 2]] {
        assert!(matches!(cluster.node(0).move_partition(1, refused).await, Err(GroupChangeError::Refused(_))));
    }
    for _ in 0..2 {
        cluster.node(0).add_node_as_learner(member.clone()).await.unwrap();
    }
    assert_eq!(placed(&cluster, 0, 0).await, (vec![1, 2, 3], vec![4]));
    assert_eq!(cluster.group(3, 1).status().health, Health::NoReplica);

    // The leader leaves.
    let (gone, _) = cluster.leader(1).await;
    let others: Vec<u64> = (1..=4).filter(|node| *node != gone as u64 + 1).collect();
    for via in [3, gone] {
        cluster.node(via).move_partition(1, &others).await.unwrap();
    }
    assert_eq!(placed(&cluster, gone, 1).await, (others.clone(), vec![]));
    cluster.propose(1, "add a 1").await;
    serves(&cluster, 3, 1, 2).await;
    deleted(&cluster, gone, 1).await;

    // The bootstrap list still gives it the partition.
    cluster.stop(gone).await;
    cluster.start(gone).await;
    cluster.node(gone).bootstrap_with_placement(&founders, &voters).await.unwrap();
    assert_eq!(cluster.group(gone, 1).status().health, Health::NoReplica);

    cluster.node(0).move_partition(0, &others).await.unwrap();
    assert_eq!(placed(&cluster, 0, 0).await, (others, vec![gone as u64 + 1]));
    cluster.propose(0, "add a 7").await;
    serves(&cluster, gone, 0, 7).await;

    for partition in 0..2 {
        cluster.node(1).move_partition(partition, &[1, 2, 3]).await.unwrap();
    }
    serves(&cluster, gone, 1, 2).await;
    cluster.node(0).remove_node(4).await.unwrap();
    until("node 4 to be forgotten", || (0..3).all(|at| ids(cluster.node(at)) == [1, 2, 3]).then_some(())).await;
    cluster.settle(1).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_only_voter_hands_its_partition_over() {
    let cluster = Cluster::placed(2, &[vec![1], vec![2]], CheckpointConfig::default()).await;
    cluster.propose(1, "add a 1").await;
    assert!(matches!(cluster.node(1).drain().await, Err(GroupChangeError::Refused(_))));
    cluster.node(1).move_partition(1, &[1]).await.unwrap();
    serves(&cluster, 0, 1, 1).await;
    deleted(&cluster, 1, 1).await;
    cluster.node(1).drain().await.unwrap();
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_replaced_voter_deletes_its_replica_when_it_returns() {
    let mut cluster = Cluster::placed(4, &[vec![1, 2, 4], vec![1, 2, 3]], CheckpointConfig::default()).await;
    cluster.propose(1, "add a 1").await;
    cluster.settle(1).await;
    cluster.stop(2).await;
    cluster.node(3).move_partition(1, &[1, 2, 4]).await.unwrap();
    cluster.propose(1, "add a 1").await;
    serves(&cluster, 3, 1, 2).await;
    let refused = cluster.node(3).move_partition(1, &[1, 2, 3]).await.unwrap_err().to_string();
    assert!(refused.contains("node 3"), "{refused}");

    cluster.start(2).await;
    let stale = cluster.group(2, 1);
    until("the stale replica to stop", || {
        assert!(!stale.has_member_replica_with_data());
        stale.store_if_open().is_none().then_some(())
    })
    .await;
    deleted(&cluster, 2, 1).await;
    until("a hint", || stale.has_live_leader().then_some(())).await;
    cluster.down().await;
}

/// Fails if the bandwidth limit is ignored: the copy would end, and the first move with it.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_unfinished_copy_is_not_usable_and_can_be_undone() {
    let mut cluster = Cluster::unfounded(0, 2, false, eager()).await;
    cluster.snapshot_bytes_per_second = 64 << 10;
    for _ in 0..2 {
        cluster.open_next().await;
    }
    cluster.found(&[vec![1], vec![1]]).await;
    fill(&cluster, 1, 8).await;
    let (driver, incoming) = (cluster.node(0).clone(), cluster.dir(1).join("state/1/incoming"));
    let received = || {
        let files = std::fs::read_dir(&incoming).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>()
    };
    tokio::select! {
        moved = driver.move_partition(1, &[1, 2]) => panic!("the move ended: {moved:?}"),
        () = until("a part of the copy", || (received() > 0).then_some(())) => {}
    }
    assert_eq!(placed(&cluster, 1, 1).await, (vec![1], vec![2]));
    let new = cluster.group(1, 1);
    assert!(new.store_if_open().is_some() && !new.has_member_replica_with_data());
    leadership(&new, |now| now.leader.as_ref().is_some_and(|leader| leader.node == 1)).await;

    cluster.node(1).move_partition(1, &[1]).await.unwrap();
    assert_eq!(placed(&cluster, 1, 1).await, (vec![1], vec![]));
    deleted(&cluster, 1, 1).await;
    cluster.down().await;
}

/// Starts two nodes that keep next to no log for a follower, and fills partition 1 on the first.
async fn short_of_log(snapshot_bytes_per_second: u64) -> Cluster {
    let mut cluster = Cluster::unfounded(0, 2, false, CheckpointConfig { log_bytes_max: 1, ..eager() }).await;
    cluster.snapshot_bytes_per_second = snapshot_bytes_per_second;
    for _ in 0..2 {
        cluster.open_next().await;
    }
    cluster.found(&[vec![1], vec![1]]).await;
    fill(&cluster, 1, 2).await;
    cluster
}

/// Moves partition 1 to both nodes during continuous writes. Calls `watch` after each write.
async fn copy_under_writes(cluster: &Cluster, mut watch: impl FnMut()) -> Result<(), GroupChangeError> {
    let writes = async {
        loop {
            cluster.propose(1, "add a 1").await;
            watch();
        }
    };
    tokio::select! {
        // The request goes through the second node, so that the result crosses the network.
        moved = tokio::time::timeout(LIMIT, cluster.node(1).move_partition(1, &[1, 2])) => moved.expect("the move ends"),
        never = writes => never,
    }
}

/// Fails if the log after the snapshot is purged: the move would repeat its snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_copy_under_writes_needs_one_snapshot_and_then_releases_the_log() {
    let cluster = short_of_log(1 << 20).await;
    let (leader, mut seen) = (cluster.group(0, 1), Vec::new());
    copy_under_writes(&cluster, || seen.extend(leader.snapshot_copies())).await.unwrap();
    assert!(seen.iter().any(|copy| copy.node == 2 && (1..copy.total_bytes).contains(&copy.sent_bytes)));
    assert!(seen.iter().all(|copy| copy.total_bytes == seen[0].total_bytes && copy.failure.is_none()));
    assert!(seen.is_sorted_by_key(|copy| copy.sent_bytes));
    let index = cluster.propose(1, "add a 1").await;
    cluster.settle(1).await;
    until("the log to be purged", || (leader.status().purged_index >= index).then_some(())).await;
    assert_eq!(leader.snapshot_copies(), []);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_copy_without_room_fails_with_the_reason_and_leaves_nothing() {
    let cluster = short_of_log(64 << 10).await;
    for (full, reason) in [(0, "writes outran the copy, and node 1"), (1, "the receiver has room for 0 MiB")] {
        (0..2).for_each(|at| cluster.node(at).set_spare_disk_bytes(if at == full { 0 } else { u64::MAX }));
        let failed = copy_under_writes(&cluster, || ()).await;
        assert!(matches!(&failed, Err(GroupChangeError::Permanent(text)) if text.contains(reason)), "{failed:?}");
        assert_eq!(placed(&cluster, 0, 1).await, (vec![1], vec![]));
        deleted(&cluster, 1, 1).await;
    }
    cluster.down().await;
}

/// Fails if a voter's copy is given up for good, or fails without a trace.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn the_failed_copy_of_a_follower_is_reported_and_starts_again() {
    let mut cluster = Cluster::with(3, 1, false, eager()).await;
    let behind = (cluster.leader(0).await.0 + 1) % 3;
    cluster.stop(behind).await;
    // A dangling link keeps the follower from creating the directory of a snapshot.
    let obstacle = cluster.dir(behind).join("state/0/incoming");
    std::os::unix::fs::symlink("no/such/directory", &obstacle).unwrap();
    let index = cluster.propose(0, "add a 1").await;
    let is_purged = |node: &&Node<Counters>| node.group_statuses()[0].purged_index >= index;
    until("the log to be purged", || cluster.live().iter().all(is_purged).then_some(())).await;
    cluster.start(behind).await;
    let copies = || cluster.live().into_iter().flat_map(|node| node.groups()[0].snapshot_copies());
    let failure = until("a failure", || copies().find_map(|copy| copy.failure)).await;
    assert!(failure.contains("prepare for a snapshot"), "{failure}");
    std::fs::remove_file(obstacle).unwrap();
    serves(&cluster, behind, 0, 1).await;
    until("the copy to end", || copies().next().is_none().then_some(())).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_bootstrap_that_could_split_a_partition_is_rejected() {
    let mut cluster = Cluster::unfounded(2, 2, false, CheckpointConfig::default()).await;
    let founders = cluster.members.clone();
    for voters in [vec![vec![1]], vec![vec![1], vec![]], vec![vec![1], vec![3]], vec![vec![1, 1], vec![2]]] {
        let refused = cluster.node(0).bootstrap_with_placement(&founders, &voters).await;
        assert!(matches!(refused, Err(Error::Config { field: "voters", .. })), "{voters:?}: {refused:?}");
    }
    let (voters, other) = ([vec![1], vec![2]], [vec![1], vec![1]]);
    let (first, second) = tokio::join!(
        cluster.node(0).bootstrap_with_placement(&founders, &other),
        cluster.node(1).bootstrap_with_placement(&founders, &voters)
    );
    for refused in [first, second] {
        assert!(refused.unwrap_err().to_string().contains("the same settings"));
    }
    // A restart forgets the first attempt.
    cluster.stop(0).await;
    cluster.start(0).await;
    cluster.found(&voters).await;
    cluster.propose(0, "add a 1").await;
    serves(&cluster, 1, 0, 1).await;

    // A new node takes itself for an initial member, and a member is restarted with the new list.
    cluster.open_next().await;
    let grown = [vec![1], vec![3]];
    cluster.node(0).bootstrap_with_placement(&cluster.members, &grown).await.unwrap();
    let refused = cluster.node(2).bootstrap_with_placement(&cluster.members, &grown).await.unwrap_err().to_string();
    assert!(refused.contains("must join"), "{refused}");
    cluster.node(0).bootstrap(&founders).await.unwrap();
    assert!([0, 2].iter().all(|at| cluster.group(*at, 1).status().health == Health::NoReplica));

    cluster.stop(1).await;
    std::fs::remove_dir_all(cluster.dir(1)).unwrap();
    cluster.start(1).await;
    let refused = cluster.node(1).bootstrap_with_placement(&founders, &voters).await;
    assert!(matches!(refused, Err(Error::DataLost { node: 2, peer: 1 })), "{refused:?}");
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_interrupted_bootstrap_continues() {
    let mut cluster = Cluster::unfounded(1, 3, false, CheckpointConfig::default()).await;
    let (members, voters) = (cluster.members.clone(), [vec![1], vec![1], vec![1]]);
    // A dangling link makes the creation of partition 2 fail.
    let obstacle = cluster.dir(0).join("state/2/CURRENT.tmp");
    std::os::unix::fs::symlink("no/such/directory", &obstacle).unwrap();
    assert!(matches!(cluster.node(0).bootstrap_with_placement(&members, &voters).await, Err(Error::Io { .. })));
    assert_eq!(cluster.group(0, 1).status().health, Health::Running);
    cluster.stop(0).await;
    std::fs::remove_file(obstacle).unwrap();
    cluster.start(0).await;
    cluster.found(&voters).await;
    for partition in 0..3 {
        cluster.propose(partition, "add a 1").await;
    }
    cluster.down().await;
}

/// Fails if the nodes without a replica count as members that may still apply the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_without_a_replica_can_skip_an_entry() {
    let cluster = Cluster::placed(3, &[vec![1], vec![2]], CheckpointConfig::default()).await;
    let index = cluster.propose(1, "add a 1").await + 1;
    let (at, term) = cluster.leader(1).await;
    let _ = cluster.group(at, 1).propose(term, "poison".into()).await;
    until("a halt", || matches!(cluster.group(at, 1).status().health, Health::Halted(_)).then_some(())).await;
    until("the members", || cluster.node(2).not_all_members_vote_everywhere().then_some(())).await;
    assert_eq!(cluster.node(2).skip_entry(1, index, crc32fast::hash(b"poison"), &[]).await.unwrap(), [2]);
    cluster.propose(1, "add a 2").await;
    serves(&cluster, at, 1, 3).await;
    cluster.down().await;
}
