//! Removing old data from the files of the log and of a node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use openraft::storage::RaftLogStorage;
use raft::{CheckpointConfig, Health, Node};

use crate::cluster_support::{Cluster, Counters, until};
use crate::log_support::{append, contents, entry, fill, log_id, open};

const SECRET: &str = "Jonggak";

/// Returns the names of the files below `dir` that contain [`SECRET`].
fn holders(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(holders(&path));
        } else if fs::read(&path).is_ok_and(|bytes| memchr::memmem::find(&bytes, SECRET.as_bytes()).is_some()) {
            found.push(path.file_name().unwrap().to_string_lossy().into_owned());
        }
    }
    found
}

/// Fails if a file is recycled, if another group can pin one, or if that group loses an entry.
#[tokio::test]
async fn purged_entries_leave_recycled_and_pinned_files() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    let (mut erasing, mut idle) = (log.group(1), log.group(2));
    let secrets = |range: std::ops::Range<u64>| range.map(|index| entry(1, index, SECRET.repeat(500))).collect();
    append(&mut erasing, secrets(0..40)).await.unwrap();
    fill(&mut idle, 1, 0..50, 1_000).await;
    append(&mut erasing, secrets(40..50)).await.unwrap();
    erasing.purge(log_id(1, 49)).await.unwrap();
    let is_in = |kind| holders(dir.path()).iter().any(|name| name.starts_with(kind));
    until("a recycled file", || is_in("spare-").then_some(())).await;
    assert!(is_in("segment-"));
    let kept = contents(&idle).await;

    log.scrub().await.unwrap();
    assert_eq!(holders(dir.path()), [""; 0]);
    drop(log);
    assert_eq!(contents(&open(dir.path()).group(2)).await, kept);
}

/// Returns the default limits, under which nothing is purged during a test.
fn checkpoints() -> CheckpointConfig {
    CheckpointConfig { check_interval: Duration::from_millis(20), ..CheckpointConfig::default() }
}

fn rewrite(node: &Node<Counters>, partition: u32) {
    let mut next = Some(node.begin_row_scrub(partition, &|_| Ok(vec![vec![1]..vec![0xff]])).unwrap());
    while let Some(rewrite) = next {
        next = rewrite.scrub_next_range().unwrap();
    }
}

/// Fails if a follower or an idle partition keeps the log, or if a scrub needs room above the reserve.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_shortens_the_log_and_can_be_scrubbed() {
    let cluster = Cluster::with(2, 2, false, checkpoints()).await;
    cluster.propose(0, "add a 1").await;
    for _ in 0..50 {
        cluster.propose(1, &format!("big {}", "x".repeat(100_000))).await;
    }
    cluster.settle(1).await;
    for node in cluster.live() {
        let segments = || node.log_stats().unwrap().segments;
        assert!(segments() > 4);
        node.set_disk_nearly_full(true);
        node.set_spare_disk_bytes(0);
        until("a short log", || (segments() <= 2).then_some(())).await;
    }

    let node = cluster.node(0);
    node.set_free_disk_bytes(1_000);
    assert_eq!(node.compact_rows(1, vec![1]..vec![0xff]).await.unwrap_err(), "the disk is nearly full");
    node.set_free_disk_bytes(10 << 20);
    node.compact_rows(1, vec![1]..vec![0xff]).await.unwrap();
    assert_eq!(node.scrub_progress(1).unwrap().rows_scrubbed_index, 0, "a compaction is no scrub");
    rewrite(node, 1);
    node.scrub_log_and_checkpoints(vec![1], false).await.unwrap();
    cluster.down().await;
}

/// Fails if an idle partition is not purged, or if a backup's checkpoint or an abandoned snapshot is overlooked.
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_scrubbed_when_its_log_and_its_copies_are() {
    let mut cluster = Cluster::with(1, 2, false, checkpoints()).await;
    let index = cluster.propose(1, "add a 1").await;
    let (node, incoming) = (cluster.node(0), cluster.dir(0).join("state/1/incoming"));
    fs::create_dir(&incoming).unwrap();
    fs::write(incoming.join("000001.sst"), SECRET).unwrap();
    assert!(node.scrub_progress(1).unwrap().abandoned_files_since.is_some());
    let backup = cluster.group(0, 1).take_checkpoint().unwrap();

    rewrite(node, 1);
    let scrub = tokio::spawn(node.scrub_log_and_checkpoints(vec![1], false));
    until("the purge", || (cluster.group(0, 1).status().purged_index >= index).then_some(())).await;
    let scrubbed = node.scrub_progress(1).unwrap();
    assert_eq!(
        (scrubbed.rows_scrubbed_index, scrubbed.all_files_scrubbed_index, scrubbed.abandoned_files_since),
        (index, 0, None)
    );
    drop(backup);
    scrub.await.unwrap().unwrap();
    assert_eq!(holders(&cluster.dir(0)), [""; 0]);

    cluster.stop(0).await;
    cluster.start(0).await;
    assert_eq!(
        [0, 1].map(|partition| cluster.node(0).scrub_progress(partition).unwrap().all_files_scrubbed_index),
        [0, index]
    );
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_replica_leaves_its_old_node_and_takes_the_state_of_its_rows_along() {
    let cluster = Cluster::placed(2, &[vec![1], vec![1]], checkpoints()).await;
    let index = cluster.propose(1, &format!("big {SECRET}")).await;
    rewrite(cluster.node(0), 1);
    cluster.node(0).scrub_log_and_checkpoints(vec![1], false).await.unwrap();
    cluster.propose(1, &format!("big {SECRET}")).await;
    cluster.node(0).move_partition(1, &[2]).await.unwrap();
    let (old, new) = (cluster.node(0), cluster.node(1));
    let scrubbed = new.scrub_progress(1).unwrap();
    assert_eq!((scrubbed.rows_scrubbed_index, scrubbed.all_files_scrubbed_index), (index, 0));

    let is_vacant = || cluster.group(0, 1).status().health == Health::NoReplica;
    until("the deletion", || old.scrub_progress(1).ok()?.abandoned_files_since.filter(|_| is_vacant())).await;
    assert!(holders(&cluster.dir(0)).iter().any(|name| name.starts_with("segment-")));
    old.scrub_log_and_checkpoints(vec![1], false).await.unwrap();
    assert_eq!((holders(&cluster.dir(0)), old.scrub_progress(1).unwrap().abandoned_files_since), (Vec::new(), None));
    cluster.down().await;
}
