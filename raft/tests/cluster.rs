//! In-process clusters: proposals are applied on every replica, whichever node fails.

use crate::cluster_support::*;
use bytes::Bytes;
use raft::{Error, Health, Node, PeerCallError, ProposeError, ReadError};
use tokio::net::TcpListener;
use tokio::runtime::Builder;

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_single_node_is_a_cluster() {
    let mut cluster = Cluster::new(1, 2).await;
    for partition in 0..2 {
        for n in 0..20 {
            cluster.propose(partition, &format!("add a {n}")).await;
        }
    }
    let (at, _) = cluster.leader(1).await;
    assert!(cluster.group(at, 1).has_valid_leader_lease(), "it is its own majority");
    cluster.stop(0).await;
    cluster.start(0).await;
    for partition in 0..2 {
        cluster.settle(partition).await;
        let store = cluster.group(0, partition).store_if_open().unwrap();
        assert_eq!(counter(&store, "a"), 190);
    }
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn three_nodes_agree() {
    let cluster = Cluster::new(3, 2).await;
    for n in 0..100 {
        cluster.propose(n % 2, &format!("add a {n}")).await;
    }
    for partition in 0..2 {
        cluster.settle(partition).await;
    }
    for at in 0..3 {
        assert_eq!(counter(&cluster.group(at, 0).store_if_open().unwrap(), "a"), 2450);
        assert_eq!(counter(&cluster.group(at, 1).store_if_open().unwrap(), "a"), 2500);
    }
    cluster.down().await;
}

/// Fails if nodes run on the caller's runtime. Its only thread is blocked here until every entry is committed.
#[tokio::test]
async fn a_busy_application_keeps_no_peer_waiting() {
    let cluster = Cluster::new(3, 1).await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let agree = async {
        for n in 0..100 {
            let pending = group.submit(term, Bytes::from(format!("add a {n}"))).await.unwrap();
            pending.outcome().await.unwrap();
        }
    };
    let agree = || Builder::new_current_thread().enable_all().build().unwrap().block_on(agree);
    std::thread::scope(|threads| threads.spawn(agree).join()).unwrap();
    assert!(group.has_valid_leader_lease(), "a majority was heard meanwhile");
    cluster.down().await;
}

/// Fails if `Group::submit` returns before it has passed the proposal to the core.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn proposals_enter_the_log_in_the_order_of_submission() {
    let cluster = Cluster::new(3, 1).await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let mut pending = Vec::new();
    for n in 0..200 {
        let entry = Bytes::from(format!("add a {n}"));
        pending.push(group.submit(term, entry).await.unwrap());
    }
    let mut last = 0;
    for pending in pending {
        let index = pending.outcome().await.unwrap().index;
        assert!(index > last, "{index} after {last}");
        last = index;
    }
    cluster.settle(0).await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn another_node_leads_when_the_leader_is_gone() {
    let mut cluster = Cluster::new(3, 1).await;
    for n in 0..50 {
        cluster.propose(0, &format!("add a {n}")).await;
    }
    let (old, term) = cluster.leader(0).await;
    cluster.stop(old).await;
    let (new, newer) = cluster.leader(0).await;
    assert_ne!(new, old);
    assert!(newer > term);
    for n in 50..100 {
        cluster.propose(0, &format!("add a {n}")).await;
    }
    cluster.start(old).await;
    cluster.settle(0).await;
    assert_eq!(counter(&cluster.group(old, 0).store_if_open().unwrap(), "a"), 4950);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn everything_is_there_after_all_were_stopped() {
    let mut cluster = Cluster::new(3, 3).await;
    for n in 0..60 {
        cluster.propose(n % 3, &format!("add a {n}")).await;
    }
    for at in 0..3 {
        cluster.stop(at).await;
    }
    for at in 0..3 {
        cluster.start(at).await;
    }
    let mut sum = 0;
    for partition in 0..3 {
        cluster.settle(partition).await;
        sum += counter(&cluster.group(1, partition).store_if_open().unwrap(), "a");
    }
    assert_eq!(sum, 1770);
    cluster.down().await;
}

/// Fails if `GroupInner::enqueue` drops both `with_leader` and the leadership check before it.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_proposal_of_a_past_term_is_refused() {
    let cluster = Cluster::new(3, 1).await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let refused = group.propose(term - 1, Bytes::from_static(b"add a 1")).await;
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })), "{refused:?}");
    let other = cluster.group((at + 1) % 3, 0);
    leadership(&other, |l| l.leader.is_some()).await;
    match other.propose(term, Bytes::from_static(b"add a 1")).await {
        Err(e @ ProposeError::NotLeader { .. }) => {
            assert!(e.is_definitely_not_applied());
            let ProposeError::NotLeader { leader } = e else { unreachable!() };
            let leader = leader.expect("known");
            assert_eq!(leader.client_endpoint, cluster.members[at].client_endpoint);
        }
        other => panic!("{other:?}"),
    }
    cluster.settle(0).await;
    assert_eq!(counter(&group.store_if_open().unwrap(), "a"), 0);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_entry_too_large_is_refused_with_both_numbers() {
    let cluster = Cluster::new(1, 1).await;
    let (at, term) = cluster.leader(0).await;
    let limit = cluster.config(0).log.entry_bytes_max();
    let huge = Bytes::from(vec![b'x'; limit + 1]);
    let refused = cluster.group(at, 0).propose(term, huge).await;
    assert!(matches!(refused, Err(ProposeError::TooLarge { bytes, limit: l }) if bytes == limit + 1 && l == limit));
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_barrier_covers_all_earlier_acknowledged_entries() {
    let cluster = Cluster::new(3, 1).await;
    let (at, _) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    for n in 0..20 {
        let index = cluster.propose(0, &format!("add a {n}")).await;
        let readers = (0..10).map(|_| group.read_barrier());
        for read in futures::future::join_all(readers).await {
            assert!(read.unwrap() >= index);
        }
    }
    let refused = cluster.group((at + 1) % 3, 0).read_barrier().await;
    assert!(matches!(refused, Err(ReadError::NotLeader { .. })), "{refused:?}");
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_leader_alone_has_no_lease_and_serves_nothing() {
    let mut cluster = Cluster::new(3, 1).await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    until("a lease", || group.has_valid_leader_lease().then_some(())).await;
    for other in (0..3).filter(|other| *other != at) {
        cluster.stop(other).await;
    }
    until("the lease to end", || (!group.has_valid_leader_lease()).then_some(())).await;
    let read = group.read_barrier().await;
    assert!(matches!(read, Err(ReadError::NoQuorum | ReadError::NotLeader { .. })), "{read:?}");
    let refused = group.propose(term, Bytes::from_static(b"add a 1")).await;
    assert!(matches!(refused, Err(ProposeError::NoQuorum | ProposeError::NotLeader { .. })), "{refused:?}");
    cluster.down().await;
}

/// Starts two nodes. The first one leads, and has election timeouts of about a minute.
async fn patient_leader_and_follower() -> Cluster {
    let mut cluster = Cluster::unfounded(0, 1, false, Default::default()).await;
    let followers_timing = cluster.timing.clone();
    cluster.timing.election_min *= 60;
    cluster.timing.election_max *= 60;
    let leader = cluster.open_next().await;
    cluster.node(0).bootstrap(&[leader]).await.unwrap();
    cluster.propose(0, "add a 1").await;
    cluster.timing = followers_timing;
    let follower = cluster.open_next().await;
    cluster.node(0).add_node(follower).await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_follower_whose_disk_hangs_does_not_count_for_a_majority() {
    let mut cluster = patient_leader_and_follower().await;
    let group = cluster.group(0, 0);
    let term = group.watch_leadership().borrow().term;
    cluster.stop(1).await;
    until("the lease to end", || (!group.has_valid_leader_lease()).then_some(())).await;
    cluster.sync_delay = cluster.timing.election_max * 4;
    cluster.start(1).await;
    until("a lease", || group.has_valid_leader_lease().then_some(())).await;

    let write = group.submit(term, Bytes::from_static(b"add a 1")).await.unwrap();
    until("silence", || group.time_since_quorum_ack().filter(|age| *age > cluster.timing.election_max)).await;
    write.outcome().await.unwrap();
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_leader_with_longer_timeouts_keeps_to_the_lease_of_its_followers() {
    let mut cluster = patient_leader_and_follower().await;
    let group = cluster.group(0, 0);
    until("a lease", || group.has_valid_leader_lease().then_some(())).await;

    cluster.stop(1).await;
    let may_vote_after = cluster.timing.follower_lease();
    until("the follower's promise to end", || group.time_since_quorum_ack().filter(|age| *age > may_vote_after)).await;
    assert!(!group.has_valid_leader_lease());
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_unknown_entry_halts_its_group_and_no_other() {
    let mut cluster = Cluster::new(1, 2).await;
    cluster.propose(0, "add a 1").await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let fate = group.propose(term, Bytes::from_static(b"conjure")).await;
    assert!(matches!(fate, Err(ProposeError::OutcomeUnknown)), "{fate:?}");
    let halted = |group: &raft::Group<Counters>| match group.status().health {
        Health::Halted(reason) => Some(reason),
        _ => None,
    };
    let reason = until("the halt", || halted(&group)).await;
    assert!(reason.contains("conjure") && reason.contains("index"), "{reason}");
    let refused = group.propose(term, Bytes::from_static(b"add a 1")).await;
    assert!(matches!(refused, Err(ProposeError::Unavailable { .. })), "{refused:?}");
    cluster.propose(1, "add a 1").await;
    assert_eq!(*cluster.node(0).watch_fatal_error().borrow(), None);

    cluster.stop(0).await;
    cluster.start(0).await;
    until("the halt again", || halted(&cluster.group(0, 0))).await;
    cluster.propose(1, "add a 1").await;
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_panic_in_apply_halts_and_names_the_entry() {
    let cluster = Cluster::new(1, 1).await;
    let (at, term) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let _ = group.propose(term, Bytes::from_static(b"panic")).await;
    let reason = until("the halt", || match group.status().health {
        Health::Halted(reason) => Some(reason),
        _ => None,
    })
    .await;
    assert!(reason.contains("as asked") && reason.contains("entries"), "{reason}");
    cluster.down().await;
}

/// Fails if bootstrap does not ask the peers whether they know this node.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_whose_disk_was_lost_does_not_bootstrap_again() {
    let mut cluster = Cluster::new(3, 1).await;
    cluster.propose(0, "add a 1").await;
    // Followers do not hear from each other.
    cluster.node(0).transfer_leadership(0, 2).await.unwrap();
    cluster.propose(0, "add a 1").await;
    cluster.settle(0).await;
    cluster.stop(2).await;
    std::fs::remove_dir_all(cluster.dir(2)).unwrap();
    cluster.start(2).await;
    let refused = cluster.node(2).bootstrap(&cluster.members).await;
    assert!(matches!(refused, Err(Error::DataLost { node: 3, .. })), "{refused:?}");
    // One member that remembers is enough, even if the first in the list is down.
    cluster.stop(0).await;
    for refused in [
        cluster.node(2).fail_if_own_data_lost(&cluster.members).await,
        cluster.node(2).bootstrap(&cluster.members).await,
    ] {
        assert!(matches!(refused, Err(Error::DataLost { node: 3, peer: 2 })), "{refused:?}");
    }
    cluster.down().await;
}

/// Fails if a node starts with part of its directory missing. With an empty log it could vote twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_node_that_lost_a_part_of_its_directory_does_not_start() {
    let mut cluster = Cluster::new(1, 2).await;
    cluster.propose(1, "add a 1").await;
    cluster.stop(0).await;
    let dir = cluster.dir(0);
    let kept = dir.with_extension("kept");
    for (part, named) in [
        ("log", "log"),
        ("state", "state/0"),
        ("state/1", "state/1"),
        ("state/1/CURRENT", "state/1/CURRENT"),
        ("HEARD", "HEARD"),
    ] {
        let part = dir.join(part);
        let is_dir = part.is_dir();
        std::fs::rename(&part, &kept).unwrap();
        // An unmounted volume leaves an empty directory.
        for empty in [false, true].into_iter().filter(|empty| is_dir || !empty) {
            if empty {
                std::fs::create_dir(&part).unwrap();
            }
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let refused = Node::open(cluster.config(0), listener, |_| Counters::default()).await.map(drop);
            let reason = refused.expect_err(named).to_string();
            assert!(reason.contains(named) && reason.contains("missing or empty"), "{named}: {reason}");
        }
        if is_dir {
            std::fs::remove_dir_all(&part).unwrap();
        }
        std::fs::rename(&kept, &part).unwrap();
    }
    cluster.start(0).await;
    cluster.settle(1).await;
    assert_eq!(counter(&cluster.group(0, 1).store_if_open().unwrap(), "a"), 1);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_repeated_bootstrap_changes_nothing() {
    let mut cluster = Cluster::new(3, 2).await;
    cluster.propose(0, "add a 1").await;
    cluster.node(0).bootstrap(&cluster.members).await.unwrap();
    cluster.stop(0).await;
    cluster.start(0).await;
    cluster.node(0).bootstrap(&cluster.members).await.unwrap();
    cluster.settle(0).await;
    assert_eq!(counter(&cluster.group(0, 0).store_if_open().unwrap(), "a"), 1);
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn a_foreign_directory_is_refused() {
    let mut cluster = Cluster::new(1, 1).await;
    cluster.stop(0).await;
    let mut config = cluster.config(0);
    config.cluster = "other".into();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let Err(refused) = Node::open(config, listener, |_| Counters::default()).await else {
        panic!("opened");
    };
    assert!(matches!(&refused, Error::UnusableDirectory { .. }), "{refused}");
    assert!(refused.to_string().contains(r#"cluster "test""#), "{refused}");
    cluster.down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn the_application_can_call_other_nodes() {
    let cluster = Cluster::new(2, 1).await;
    let ask = |to, what: &'static str| cluster.node(0).call(to, Bytes::from_static(what.as_bytes()), LIMIT);
    let early = ask(2, "hello").await;
    assert!(matches!(early, Err(PeerCallError::Refused(_))), "{early:?}");
    cluster.node(1).set_call_handler(echo());
    assert_eq!(ask(2, "hello").await.unwrap(), "1:hello");
    assert!(matches!(ask(2, "refuse").await, Err(PeerCallError::Refused(reason)) if reason == "no"));
    assert!(matches!(ask(9, "hello").await, Err(PeerCallError::UnknownNode(9))));
    cluster.down().await;
}

/// Fails if a timer proposes an entry or saves a commit mark.
#[tokio::test(flavor = "multi_thread", worker_threads = 16)]
async fn an_idle_cluster_writes_nothing() {
    let cluster = Cluster::with(3, 2, false, eager()).await;
    for partition in 0..2 {
        cluster.propose(partition, "add a 1").await;
        cluster.settle(partition).await;
    }
    let (at, _) = cluster.leader(0).await;
    let group = cluster.group(at, 0);
    let written = || -> Vec<Vec<u8>> {
        let log = |at| std::fs::read_dir(cluster.dir(at).join("log")).unwrap();
        let mut files: Vec<_> = (0..3).flat_map(log).map(|e| e.unwrap().path()).collect();
        files.sort();
        files.iter().filter_map(|f| std::fs::read(f).ok()).collect()
    };
    // Commit marks and purges for the proposals may still be written. After them, nothing may be.
    let mut before = written();
    let mut quiet = 0;
    while quiet < 10 {
        // Wait for one full heartbeat interval.
        until("an old answer", || group.time_since_quorum_ack().is_some_and(|age| age.as_millis() > 80).then_some(()))
            .await;
        until("a new answer", || group.time_since_quorum_ack().is_some_and(|age| age.as_millis() < 80).then_some(()))
            .await;
        let now = written();
        quiet = if now == before { quiet + 1 } else { 0 };
        before = now;
    }
    cluster.down().await;
}
