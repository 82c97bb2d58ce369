//! Leadership transfer, membership changes, address changes, and followers that need a snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster_support::*;
use raft::GroupChangeError;

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn leadership_can_be_handed_over() {
    let cluster = Cluster::new(3, 1).await;
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    let (at, term) = cluster.leader(0).await;
    let to = (at + 1) % 3;
    cluster.group(at, 0).transfer_leadership(to as u64 + 1).await.unwrap();
    let now = leadership(&cluster.group(to, 0), |l| l.we_lead).await;
    assert!(now.term > term);
    cluster.propose(0, "add a 1").await;

    let old = cluster.group(at, 0);
    leadership(&old, |l| l.term == now.term).await;
    assert!(matches!(old.transfer_leadership(1).await, Err(GroupChangeError::NotLeader { leader: Some(_) })));
    let refused = cluster.group(to, 0).transfer_leadership(9).await;
    assert!(matches!(refused, Err(GroupChangeError::UnknownNode(9))), "{refused:?}");
    // A transfer can be requested on any node.
    cluster.node(at).transfer_leadership(0, at as u64 + 1).await.unwrap();
    leadership(&cluster.group(at, 0), |l| l.we_lead).await;
    cluster.settle(0).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn leaders_are_spread_and_a_drained_node_leads_nothing() {
    let cluster = Cluster::with(3, 3, true, raft::CheckpointConfig::default()).await;
    let leaders = || {
        let lead = |p: u32, at: usize| cluster.group(at, p).watch_leadership().borrow().we_lead;
        (0..3).filter_map(|p| (0..3).find(|at| lead(p, *at))).collect::<Vec<_>>()
    };
    until("one leader per node", || (leaders().into_iter().collect::<BTreeSet<_>>().len() == 3).then_some(())).await;
    cluster.node(0).drain().await.unwrap();
    until("leaders elsewhere", || {
        let leaders = leaders();
        (leaders.len() == 3 && !leaders.contains(&0)).then_some(())
    })
    .await;
    for partition in 0..3 {
        cluster.propose(partition, "add a 1").await;
    }
    assert!(!leaders().contains(&0));
    let refused = cluster.node(1).transfer_leadership(0, 7).await;
    assert!(matches!(refused, Err(GroupChangeError::UnknownNode(7))), "{refused:?}");
    cluster.node(0).set_draining_leadership(false);
    until("one leader per node again", || (leaders().into_iter().collect::<BTreeSet<_>>().len() == 3).then_some(()))
        .await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_stopping_node_hands_over_unless_no_voter_can_take_over() {
    let mut cluster = Cluster::new(3, 2).await;
    let (first, _) = cluster.leader(0).await;
    cluster.settle(1).await;
    let (second, last) = ((first + 1) % 3, (first + 2) % 3);
    let left = futures::future::join_all([first, second].map(|at| cluster.node(at).drain_before_shutdown())).await;
    assert!(left.concat().is_empty(), "{left:?}");
    for partition in 0..2 {
        leadership(&cluster.group(last, partition), |it| it.we_lead).await;
    }
    cluster.stop(first).await;
    let left = tokio::time::timeout(LIMIT, cluster.node(last).drain_before_shutdown()).await;
    assert!(!left.expect("it gives up").is_empty());
    cluster.down().await;
}

/// Fails if the stores divide the write buffers by the number of partitions, or keep their share when replicas move.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn the_write_buffers_follow_the_local_replicas() {
    let cluster = Cluster::placed(2, &[vec![1], vec![2], vec![2], vec![2]], raft::CheckpointConfig::default()).await;
    let memtable_bytes = || {
        let files = std::fs::read_dir(cluster.dir(0).join("state/0/rows-1")).ok()?.flatten().map(|file| file.path());
        let options = files.filter(|file| file.extension().is_none() && file.to_string_lossy().contains("OPTIONS-"));
        let text = std::fs::read_to_string(options.max()?).ok()?;
        text.lines().find_map(|line| line.trim().strip_prefix("write_buffer_size=")?.parse::<usize>().ok())
    };
    let all = cluster.config(0).store.write_buffer_bytes / 12;
    until("all for one replica", || (memtable_bytes() == Some(all)).then_some(())).await;
    cluster.node(0).move_partition(1, &[1]).await.unwrap();
    until("half for each of two", || (memtable_bytes() == Some(all / 2)).then_some(())).await;
    cluster.down().await;
}

/// Fails if a live majority elects no leader because all of its nodes are drained.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_drained_node_leads_when_no_other_node_can() {
    let mut cluster = Cluster::new(3, 2).await;
    for drained in [0, 1] {
        cluster.node(drained).drain().await.unwrap();
    }
    let (at, _) = cluster.leader(0).await;
    assert_eq!(at, 2, "the only one that is not drained");
    cluster.stop(2).await;
    for partition in 0..2 {
        cluster.propose(partition, "add a 1").await;
    }
    // Leadership moves as soon as an undrained node is back.
    cluster.start(2).await;
    until("the drained nodes to lead nothing", || {
        let leads = |p: u32| cluster.group(2, p).watch_leadership().borrow().we_lead;
        (leads(0) && leads(1)).then_some(())
    })
    .await;
    cluster.down().await;
}

/// Fails if a node with a full disk stays the leader, or if no node leads when all disks are full.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_without_room_leaves_the_lead_to_others() {
    let cluster = Cluster::new(3, 1).await;
    let (full, _) = cluster.leader(0).await;
    cluster.node(full).set_disk_nearly_full(true);
    until("another leader", || {
        let others = (0..3).filter(|at| *at != full);
        others.into_iter().find(|at| cluster.group(*at, 0).watch_leadership().borrow().we_lead)
    })
    .await;
    (0..3).for_each(|at| cluster.node(at).set_disk_nearly_full(true));
    cluster.propose(0, "add a 1").await;
    cluster.down().await;
}

/// Fails if `purge::last_purgeable_index` keeps the log for an absent follower, or if a snapshot's rows are not
/// installed.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_follower_that_was_away_for_too_long_gets_a_snapshot() {
    // The first checkpoint follows the last large entries. After an earlier one, the leader would try to send a
    // snapshot to the absent follower, and would keep the log for ten seconds after that attempt.
    let checkpoints = raft::CheckpointConfig { after_applied_bytes: 980_000, after_elapsed: Duration::MAX, ..eager() };
    let mut cluster = Cluster::with(3, 1, false, checkpoints).await;
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    let (at, _) = cluster.leader(0).await;
    let away = (at + 1) % 3;
    cluster.stop(away).await;
    let mut last = 0;
    for n in 0..50 {
        let pad = "x".repeat(20_000);
        cluster.propose(0, &format!("big {n} {pad}")).await;
        last = cluster.propose(0, "add a 1").await;
    }
    until("the log to be cut", || {
        let nodes = cluster.live();
        let purged = nodes.iter().map(|node| node.group_statuses()[0].purged_index).min();
        purged.is_some_and(|purged| purged + 20 > last).then_some(())
    })
    .await;
    cluster.start(away).await;
    cluster.settle(0).await;
    let store = cluster.group(away, 0).store_if_open().unwrap();
    assert_eq!(counter(&store, "a"), 51);
    assert!(cluster.dir(away).join("state/0/rows-2").is_dir(), "it was not a snapshot");
    drop(store);
    until("the replaced rows to be deleted", || (!cluster.dir(away).join("state/0/rows-1").exists()).then_some(()))
        .await;

    // It is a full member: with another node down, every commit needs it. Its snapshot survives a restart.
    let other = (0..3).find(|other| *other != at && *other != away).unwrap();
    cluster.stop(other).await;
    cluster.propose(0, "add a 1").await;
    cluster.stop(away).await;
    cluster.start(away).await;
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    assert_eq!(counter(&cluster.group(away, 0).store_if_open().unwrap(), "a"), 53);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_is_added_and_another_removed() {
    let mut cluster = Cluster::with(3, 2, false, eager()).await;
    for partition in 0..2 {
        for n in 0..30 {
            cluster.propose(partition, &format!("add a {n}")).await;
        }
    }
    let member = cluster.open_next().await;
    cluster.node(1).add_node(member.clone()).await.unwrap();
    cluster.node(1).add_node(member).await.unwrap();
    for partition in 0..2 {
        cluster.settle(partition).await;
        assert_eq!(counter(&cluster.group(3, partition).store_if_open().unwrap(), "a"), 435);
        let (at, _) = cluster.leader(partition).await;
        let replicas = cluster.group(at, partition).status().replicas;
        assert_eq!(replicas.iter().filter(|r| r.is_voter).count(), 4, "{replicas:?}");
    }

    // Remove a leader, which must transfer leadership first.
    let (leader, _) = cluster.leader(0).await;
    let gone = leader as u64 + 1;
    let via = (leader + 1) % 4;
    cluster.node(via).remove_node(gone).await.unwrap();
    let again = cluster.node(via).remove_node(gone).await;
    assert!(matches!(again, Ok(()) | Err(GroupChangeError::UnknownNode(_))), "{again:?}");
    for partition in 0..2 {
        let (at, _) = cluster.leader(partition).await;
        assert_ne!(at, leader);
        let replicas = cluster.group(at, partition).status().replicas;
        assert!(replicas.iter().all(|r| r.node != gone) && replicas.len() == 3, "{replicas:?}");
        let left = cluster.group(leader, partition);
        until("the removed replica to end", || (left.status().health == raft::Health::NoReplica).then_some(())).await;
        cluster.propose(partition, "add a 1").await;
    }
    // The node can rejoin as a new replica.
    let member = cluster.members[leader].clone();
    cluster.node(via).add_node(member).await.unwrap();
    for partition in 0..2 {
        cluster.settle(partition).await;
        assert_eq!(counter(&cluster.group(leader, partition).store_if_open().unwrap(), "a"), 436);
    }
    cluster.stop(leader).await;
    cluster.start(leader).await;
    cluster.settle(0).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_removal_that_would_stop_the_group_is_refused() {
    let mut cluster = Cluster::new(3, 1).await;
    let (at, _) = cluster.leader(0).await;
    let (down, up) = ((at + 1) % 3, (at + 2) % 3);
    cluster.stop(down).await;
    // Leadership may move in the meantime, so ask the current leader.
    let leads = until("the silence to be noticed", || {
        let leads = [at, up].into_iter().find(|node| cluster.group(*node, 0).status().leadership.we_lead)?;
        let replicas = cluster.group(leads, 0).status().replicas;
        let silent = replicas.iter().find(|r| r.node == down as u64 + 1)?.time_since_last_reply;
        silent.is_some_and(|s| s.as_secs() >= 2).then_some(leads)
    })
    .await;
    let other = if leads == at { up } else { at };
    let refused = cluster.node(leads).remove_node(other as u64 + 1).await;
    assert!(matches!(refused, Err(GroupChangeError::Refused(_))), "{refused:?}");
    // The stopped node can be removed.
    cluster.node(other).remove_node(down as u64 + 1).await.unwrap();
    cluster.propose(0, "add a 1").await;
    cluster.down().await;
}

/// Fails if nodes use only the stored addresses after all of them moved, or if the memberships are never updated.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn nodes_that_all_moved_find_each_other() {
    let mut cluster = Cluster::new(3, 2).await;
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    for at in 0..3 {
        cluster.stop(at).await;
    }
    for at in 0..3 {
        cluster.move_node(at).await;
    }
    for at in 0..3 {
        cluster.start(at).await;
    }
    let members = cluster.members.clone();
    for node in cluster.live() {
        node.bootstrap(&members).await.unwrap();
    }
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    assert_eq!(counter(&cluster.group(0, 0).store_if_open().unwrap(), "a"), 2);
    for partition in 0..2 {
        until("the new addresses to be written", || {
            let written = |node: &raft::Node<Counters>| {
                let replicas = node.group_statuses().swap_remove(partition).replicas.into_iter();
                let addresses = replicas.map(|it| (it.client_endpoint, it.peer_endpoint));
                addresses.eq(members.iter().map(|it| (it.client_endpoint.clone(), it.peer_endpoint.clone())))
            };
            cluster.live().into_iter().all(written).then_some(())
        })
        .await;
    }

    // One node moves alone, while its bootstrap list still has the old address.
    cluster.stop(0).await;
    cluster.move_node(0).await;
    cluster.start(0).await;
    cluster.node(0).bootstrap(&members).await.unwrap();
    let moved = cluster.members[0].clone();
    until("the others to report where it is", || {
        let known = |node: &raft::Node<Counters>| {
            node.group_statuses().iter().all(|group| group.replicas[0].peer_endpoint == moved.peer_endpoint)
        };
        cluster.live().into_iter().all(known).then_some(())
    })
    .await;
    cluster.settle(0).await;
    cluster.down().await;
}
