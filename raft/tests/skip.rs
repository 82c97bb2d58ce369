//! An entry that halts every replica is skipped.

use raft::{GroupChangeError, Health, ProposeError};

use crate::cluster_support::{Cluster, counter, until};

fn halt(cluster: &Cluster, at: usize) -> Option<String> {
    match cluster.group(at, 0).status().health {
        Health::Halted(reason) => Some(reason),
        _ => None,
    }
}

/// Fails if a skip succeeds without a reply from every member, or does not reach a replica that joins later.
#[tokio::test(flavor = "multi_thread")]
async fn a_skip_needs_every_member_and_reaches_those_that_come_later() {
    let mut cluster = Cluster::new(3, 1).await;
    let applied = cluster.propose(0, "add a 1").await;
    let (first, term) = cluster.leader(0).await;
    let outcome = cluster.group(first, 0).propose(term, "poison".into()).await;
    assert!(matches!(outcome, Err(ProposeError::OutcomeUnknown)), "{outcome:?}");
    let reason = until("a halt", || halt(&cluster, first)).await;
    let second = until("a second halt", || (0..3).find(|at| *at != first && halt(&cluster, *at).is_some())).await;
    let index = reason.split([' ', ':']).nth(3).unwrap().parse().unwrap();
    let digest = crc32fast::hash(b"poison");
    assert!(reason.ends_with(&format!("(digest {digest:08x})")), "{reason}");

    let node = cluster.node(first).clone();
    for (index, digest, words) in
        [(index, digest ^ 1, "another digest"), (applied, digest, "has applied"), (index + 99, digest, "0 of 3")]
    {
        let refused = node.skip_entry(0, index, digest, &[]).await.unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    }
    cluster.stop(second).await;
    assert!(matches!(node.skip_entry(0, index, digest, &[]).await, Err(GroupChangeError::Unavailable(_))));
    assert!((0..3).all(|at| !cluster.dir(at).join("state/0/SKIPPED").exists()));

    assert_eq!(node.skip_entry(0, index, digest, &[second as u64 + 1]).await.unwrap().len(), 2);
    cluster.propose(0, "add a 2").await;
    cluster.start(second).await;
    let newcomer = cluster.open_next().await;
    node.add_node(newcomer).await.unwrap();
    for at in 0..4 {
        until("both sums", || cluster.group(at, 0).store_if_open().filter(|store| counter(store, "a") == 3).map(drop))
            .await;
    }
    assert!(!cluster.dir(3).join("state/0/SKIPPED").exists(), "the newcomer was sent an empty entry");
    cluster.settle(0).await;
    cluster.down().await;
}
