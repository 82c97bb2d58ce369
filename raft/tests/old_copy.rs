//! A node that returns with an older copy of its data directory.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use prost::Message;
use raft::Node;
use tokio::net::TcpListener;

use crate::cluster_support::{Cluster, Counters, counter, until};

/// The positions of the nodes: one has every write, one is rolled back, and one misses the last write.
const COMPLETE: usize = 0;
const REVERTED: usize = 1;
const LAGGING: usize = 2;

#[derive(Message)]
struct CounterFile {
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    values: BTreeMap<u64, u64>,
}

/// Returns the counter of the node `REVERTED` in the directory of the node `at`.
fn stored_counter(cluster: &Cluster, at: usize) -> u64 {
    let Ok(bytes) = fs::read(cluster.dir(at).join("COUNTERS")) else { return 0 };
    let file = CounterFile::decode(&bytes[..bytes.len() - 4]).expect("decodes");
    file.values.into_iter().find(|(key, _)| key >> 32 == cluster.members[REVERTED].node).map_or(0, |(_, value)| value)
}

/// Returns a stopped cluster in which only the node `COMPLETE` still has the acknowledged write `last`.
async fn reverted_cluster() -> Cluster {
    let mut cluster = Cluster::new(3, 1).await;
    cluster.settle(0).await;
    cluster.stop(REVERTED).await;
    let dir = cluster.dir(REVERTED);
    let copy = dir.with_extension("copy");
    assert!(Command::new("cp").arg("-R").args([&dir, &copy]).status().expect("runs").success());
    let copied = stored_counter(&cluster, REVERTED);
    cluster.start(REVERTED).await;
    cluster.propose(0, "add first 1").await;
    until("the counter has spread", || (stored_counter(&cluster, LAGGING) > copied).then_some(())).await;
    cluster.stop(LAGGING).await;
    cluster.propose(0, "add last 1").await;
    cluster.stop(COMPLETE).await;
    cluster.stop(REVERTED).await;
    fs::remove_dir_all(&dir).expect("removed");
    fs::rename(&copy, &dir).expect("renamed");
    cluster
}

/// Fails if the two nodes without the last write elect a leader, or if the remedy is mistaken for another old copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_elects_no_leader_and_can_be_replaced() {
    let mut cluster = reverted_cluster().await;
    cluster.start(LAGGING).await;
    cluster.start(REVERTED).await;
    let reason = until("the node stops", || cluster.node(REVERTED).watch_fatal_error().borrow().clone()).await;
    assert!(reason.contains("older copy") && reason.contains("replace-node"), "{reason}");
    // No event shows that an election has failed. The node still runs here, so it has to withhold its vote.
    let elections = cluster.config(LAGGING).timing.election_max * 2;
    assert!(tokio::time::timeout(elections, cluster.leader(0)).await.is_err());
    cluster.stop(REVERTED).await;

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let reopened = Node::open(cluster.config(REVERTED), listener, |_| Counters::default()).await;
    assert!(reopened.is_err_and(|error| error.to_string().contains("older copy")));

    cluster.start(COMPLETE).await;
    cluster.settle(0).await;
    fs::remove_dir_all(cluster.dir(REVERTED)).expect("removed");
    cluster.start(REVERTED).await;
    let member = cluster.members[REVERTED].clone();
    cluster.node(COMPLETE).remove_node(member.node).await.expect("removed");
    cluster.add_restarted(COMPLETE, member).await;
    until("the new directory has counters", || (stored_counter(&cluster, REVERTED) > 0).then_some(())).await;
    cluster.stop(REVERTED).await;
    cluster.start(REVERTED).await;
    cluster.propose(0, "add last 1").await;
    cluster.settle(0).await;
    assert_eq!(counter(&cluster.group(REVERTED, 0).store_if_open().expect("open"), "last"), 2);
    cluster.down().await;
}
