//! The id of a cluster, and initial members that return with an empty disk.

use std::time::Duration;

use raft::{CheckpointConfig, Error, Health, Node};
use tokio::net::TcpListener;

use crate::cluster_support::*;

/// Bootstraps a cluster of `founders` nodes, and adds nodes until it has `nodes`.
async fn grown(founders: usize, nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(founders, 2).await;
    for partition in 0..2 {
        cluster.propose(partition, "add a 1").await;
    }
    for _ in founders..nodes {
        let member = cluster.open_next().await;
        cluster.node(0).add_node(member).await.unwrap();
    }
    cluster
}

/// Waits until all running nodes have the same id, and returns it.
async fn agreed(cluster: &Cluster) -> u64 {
    until("one id on all nodes", || {
        let ids: Vec<_> = cluster.live().iter().map(|node| node.cluster_id()).collect();
        ids[0].filter(|_| ids.iter().all(|id| *id == ids[0]))
    })
    .await
}

async fn wipe(cluster: &mut Cluster, at: usize) {
    cluster.stop(at).await;
    std::fs::remove_dir_all(cluster.dir(at)).unwrap();
}

async fn fatal(node: &Node<Counters>) -> String {
    until("a fatal error", || node.watch_fatal_error().borrow().clone()).await
}

/// Makes a stopped node look as if an older release had written its directory.
fn forget_id(cluster: &Cluster, at: usize) {
    std::fs::remove_file(cluster.dir(at).join("CLUSTER")).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_with_an_empty_disk_waits_for_the_cluster_and_can_be_replaced() {
    let mut cluster = grown(1, 3).await;
    let id = agreed(&cluster).await;
    wipe(&mut cluster, 0).await;
    cluster.founder_wait = Duration::from_secs(3600);
    cluster.start(0).await;
    let (node, alone) = (cluster.node(0).clone(), [cluster.members[0].clone()]);
    tokio::select! {
        outcome = node.bootstrap(&alone) => panic!("the bootstrap ended: {outcome:?}"),
        reason = fatal(&node) => assert!(reason.contains("replace-node 1"), "{reason}"),
    }
    assert!(node.group_statuses().iter().all(|group| group.health == Health::NoReplica));
    drop(node);

    // A restart does not depend on another call.
    cluster.stop(0).await;
    cluster.start(0).await;
    assert!(matches!(
        cluster.node(0).bootstrap(&alone).await,
        Err(Error::MemberOfEarlierCluster { node: 1, peer: 2 | 3, .. })
    ));
    for partition in 0..2 {
        cluster.propose(partition, "add a 1").await;
    }
    cluster.node(1).remove_node(1).await.unwrap();
    cluster.add_restarted(1, alone[0].clone()).await;
    cluster.stop(0).await;
    cluster.start(0).await;
    cluster.settle(1).await;
    assert_eq!((agreed(&cluster).await, counter(&cluster.group(0, 1).store_if_open().unwrap(), "a")), (id, 2));
    cluster.down().await;
}

/// The first cluster is down while its founders start a second one. It may have no id, as after an upgrade.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_cluster_stops_for_good_when_the_first_returns() {
    for (founders, nodes, has_id) in [(1, 3, true), (1, 3, false), (2, 5, true)] {
        let mut cluster = grown(founders, nodes).await;
        let id = agreed(&cluster).await;
        for partition in 0..2 {
            cluster.settle(partition).await;
        }
        for at in founders..nodes {
            cluster.stop(at).await;
            if !has_id {
                forget_id(&cluster, at);
            }
        }
        for at in 0..founders {
            wipe(&mut cluster, at).await;
        }
        for at in 0..founders {
            cluster.start(at).await;
        }
        let second = cluster.live().into_iter().map(|node| node.bootstrap(&cluster.members[..founders]));
        futures::future::try_join_all(second).await.unwrap();
        assert_ne!(agreed(&cluster).await, id);
        cluster.propose(1, "add a 100").await;

        for at in founders..nodes {
            cluster.start(at).await;
        }
        for at in 0..founders {
            assert!(fatal(cluster.node(at)).await.contains("cluster.join = true"));
        }
        for at in 0..founders {
            cluster.stop(at).await;
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let opened = Node::open(cluster.config(at), listener, |_| Counters::default()).await.map(drop);
            assert!(matches!(opened, Err(Error::MemberOfEarlierCluster { .. })), "{opened:?}");
        }
        cluster.propose(1, "add a 1").await;
        let (leader, _) = cluster.leader(1).await;
        assert_eq!(counter(&cluster.group(leader, 1).store_if_open().unwrap(), "a"), 2);
        assert!(cluster.live().iter().all(|node| node.watch_fatal_error().borrow().is_none()));
        cluster.down().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_an_id_agrees_on_one_and_a_node_without_it_copies_it() {
    let mut cluster = Cluster::placed(4, &[vec![1, 2, 3], vec![2, 3, 4]], CheckpointConfig::default()).await;
    let first = agreed(&cluster).await;
    cluster.propose(0, "add a 1").await;
    for at in 0..4 {
        cluster.stop(at).await;
        forget_id(&cluster, at);
    }
    for at in 0..4 {
        cluster.start(at).await;
    }
    let id = agreed(&cluster).await;
    assert_ne!(id, first);

    // Only the learner keeps the id, as if its leader had failed after choosing it.
    for at in 0..3 {
        cluster.stop(at).await;
        forget_id(&cluster, at);
    }
    for at in 0..3 {
        cluster.start(at).await;
    }
    assert_eq!(agreed(&cluster).await, id);
    cluster.propose(1, "add a 1").await;
    cluster.down().await;
}

/// Fails if adding the node deletes its replicas, or stops it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_with_the_same_name_cannot_be_added() {
    let cluster = Cluster::unfounded(2, 1, false, CheckpointConfig::default()).await;
    for at in 0..2 {
        cluster.node(at).bootstrap(&cluster.members[at..=at]).await.unwrap();
        leadership(&cluster.group(at, 0), |leadership| leadership.we_lead).await;
    }
    let id = cluster.node(1).cluster_id();
    let refused = cluster.node(0).add_node(cluster.members[1].clone()).await.unwrap_err().to_string();
    assert!(refused.contains("another cluster that is also named"), "{refused}");
    assert_eq!((cluster.node(0).members().len(), cluster.node(1).cluster_id()), (1, id));
    assert!(
        cluster.group(1, 0).watch_leadership().borrow().we_lead
            && cluster.node(1).watch_fatal_error().borrow().is_none()
    );
    cluster.down().await;
}

/// Fails if a mistyped address of a member stops the healthy node that has the same id in another cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_to_the_wrong_address_stops_no_node() {
    let (ours, theirs) = (Cluster::new(2, 1).await, Cluster::new(1, 1).await);
    ours.propose(0, "add a 1").await;
    ours.settle(0).await;
    let refused =
        ours.node(1).call_at_address(&theirs.members[0], Default::default(), LIMIT).await.unwrap_err().to_string();
    assert!(refused.contains("another cluster that is also named"), "{refused}");
    assert_eq!(*theirs.node(0).watch_fatal_error().borrow(), None);
    ours.down().await;
    theirs.down().await;
}
