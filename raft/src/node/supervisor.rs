//! Supervises a replica's Raft core, which is openraft's main task. It publishes leadership changes, and **rebuilds**
//! the replica if the core dies: it starts a new core and state machine on the same rows.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft_rt::WatchReceiver;

use crate::error::Error;
use crate::group::{GroupInner, leadership_from_metrics};
use crate::metrics;
use crate::node::host::NodeInner;
use crate::replica::{APPLY_TIMEOUT, RunningReplica};
use crate::status::Health;

/// Most rebuilds of a group within `REBUILD_WINDOW`. One more ends the process.
const REBUILDS_MAX: usize = 3;
const REBUILD_WINDOW: Duration = Duration::from_secs(600);

/// Delay after a rebuild that failed to start.
const REBUILD_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Supervises a replica that was just put into its group.
pub(crate) fn supervise(node: &Arc<NodeInner>, group: &Arc<GroupInner>, replica: Arc<RunningReplica>) {
    node.spawn(run(node.clone(), group.clone(), replica));
}

async fn run(node: Arc<NodeInner>, group: Arc<GroupInner>, mut replica: Arc<RunningReplica>) {
    let mut death_times: VecDeque<Instant> = VecDeque::new();
    loop {
        tokio::select! {
            () = publish_leadership(&group, &replica) => {}
            () = node.shutdown_token.cancelled() => return,
        }
        // If the replica was taken out of its group on purpose, the code that took it out stops it.
        if !group.running_replica().is_ok_and(|current| Arc::ptr_eq(&current, &replica)) {
            return;
        }
        let reason = match replica.raft_metrics().running_state {
            Ok(()) => "its tasks ended".to_owned(),
            Err(fatal) => fatal.to_string(),
        };
        group.set_replica_and_health(None, Health::Rebuilding);
        tokio::select! {
            () = replica.stop() => {}
            () = async { node.shutdown_token.cancelled().await; tokio::time::sleep(APPLY_TIMEOUT).await } => return,
        }
        if node.shutdown_token.is_cancelled() {
            return;
        }
        // The core ended because applying or storing failed. That is not repaired by a rebuild.
        if let Some(failure) = replica.rows.progress.failure() {
            return handle_failure(&node, &group, Error::from(failure.clone()));
        }
        // A failure of the shared log ends the process anyway.
        if node.log_failed() {
            return;
        }
        tracing::error!(partition = group.partition, reason, "a partition's Raft core died; restarting it from disk");
        let rows = replica.rows.clone();
        drop(replica);
        replica = loop {
            let now = Instant::now();
            death_times.retain(|at| now.duration_since(*at) < REBUILD_WINDOW);
            death_times.push_back(now);
            group.replica_restart_count.fetch_add(1, Ordering::Relaxed);
            metrics::count_replica_restart(group.partition);
            if death_times.len() > REBUILDS_MAX {
                let minutes = REBUILD_WINDOW.as_secs() / 60;
                let times = death_times.len();
                return node.report_fatal(format!(
                    "partition {} died {times} times within {minutes} minutes, last: {reason}",
                    group.partition
                ));
            }
            let machine = node.new_state_machine(group.partition);
            match node.start_replica(&group, rows.clone(), machine).await {
                Ok(replica) => break replica,
                Err(error @ (Error::Halt(_) | Error::Store(_))) => return handle_failure(&node, &group, error),
                Err(error) => {
                    tracing::error!(partition = group.partition, %error, "cannot restart the replica");
                }
            }
            tokio::select! {
                () = tokio::time::sleep(REBUILD_RETRY_DELAY) => {}
                () = node.shutdown_token.cancelled() => return,
            }
        };
        // A shutdown during the rebuild found no replica to stop, so stop it here.
        let guard = node.replica_open_close_lock.lock().await;
        if node.shutdown_token.is_cancelled() {
            drop(guard);
            return replica.stop().await;
        }
        group.set_replica_and_health(Some(replica.clone()), Health::Running);
    }
}

/// Handles a replica that cannot continue: a halt stops its group, and any other error ends the process.
pub(crate) fn handle_failure(node: &Arc<NodeInner>, group: &Arc<GroupInner>, error: Error) {
    match error {
        Error::Halt(halt) => {
            tracing::error!(
                partition = group.partition,
                index = halt.index,
                reason = halt.reason,
                "this replica has halted: it cannot apply an entry or read its data"
            );
            metrics::set_halted(group.partition);
            group.set_replica_and_health(None, Health::Halted(halt.to_string()));
            // The replica opens again once an operator has skipped the entry.
            crate::node::skip::reopen_when_skipped(node, group);
        }
        // A disk that fails for one group will soon fail for the others.
        other => node.report_fatal(format!("partition {}: {other}", group.partition)),
    }
}

/// Publishes leadership changes until the core ends.
async fn publish_leadership(group: &GroupInner, replica: &RunningReplica) {
    let mut raft_metrics = replica.raft.server_metrics();
    loop {
        let reported = leadership_from_metrics(&raft_metrics.borrow_and_update());
        // A new replica may not have the membership with its leader's address yet. Then keep the leader that was
        // published from a hint, which is the leader's own announcement.
        let has_only_leader_hint = reported.leader.is_none()
            && group.fresh_leader_hint().is_some_and(|hint| hint.term == reported.term)
            && !group.has_member_replica_with_data();
        group.leadership.send_if_modified(|published| {
            // A core that just started has not read its vote yet.
            if reported.term < published.term || *published == reported || (has_only_leader_hint && !published.we_lead)
            {
                return false;
            }
            if reported.we_lead && !(published.we_lead && published.term == reported.term) {
                *group.leads_since.lock() = Instant::now();
            }
            *published = reported;
            true
        });
        if raft_metrics.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use bytes::Bytes;
    use tempfile::TempDir;
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::TrafficLane;
    use crate::net::link::{Dialer, PeerLinks};
    use crate::wire::admin_request::Action;
    use crate::wire::frame::Body;
    use crate::wire::{self, Frame};
    use crate::{Batch, CommittedEntry, Config, Halt, Member, Node, ReadRows, StateMachine, Store};

    const LIMIT: Duration = Duration::from_secs(60);

    /// A state machine that stores the last entry.
    #[derive(Default)]
    struct Last {
        /// While this is set, an apply blocks.
        hold: Arc<AtomicBool>,
        /// Set during an apply.
        applies: Arc<AtomicBool>,
    }

    impl StateMachine for Last {
        type Reply = ();

        fn apply(&mut self, _: &Store, entries: &[CommittedEntry], batch: &mut Batch) -> Result<Vec<()>, Halt> {
            self.applies.store(true, Ordering::SeqCst);
            while self.hold.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
            self.applies.store(false, Ordering::SeqCst);
            for entry in entries {
                batch.put(b"last", &entry.payload);
            }
            Ok(vec![(); entries.len()])
        }

        fn on_batch_written(&mut self, _: &Store) {}

        fn on_store_opened(&mut self, _: &Store) -> Result<(), Halt> {
            Ok(())
        }

        fn on_flushed(&mut self, _: &crate::Snapshot) {}
    }

    async fn node() -> (Node<Last>, Member, TempDir) {
        node_of(|_| Last::default()).await
    }

    async fn node_of(machine: impl Fn(u32) -> Last + Send + Sync + 'static) -> (Node<Last>, Member, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = Member {
            node: 1,
            client_endpoint: "client:1".into(),
            peer_endpoint: listener.local_addr().unwrap().to_string(),
        };
        let mut config = Config::new("test", member.clone(), dir.path());
        config.partitions = 1;
        config.log.segment_bytes = 1 << 20;
        let node = Node::open(config, listener, machine).await.unwrap();
        node.bootstrap(std::slice::from_ref(&member)).await.unwrap();
        (node, member, dir)
    }

    /// Fails if the supervisor does not restart the replica, or never gives up.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_dead_core_is_rebuilt_a_limited_number_of_times() {
        let (node, _, _dir) = node().await;
        let group = node.group(0).unwrap();
        let mut leadership = group.watch_leadership();
        for round in 0..=REBUILDS_MAX {
            let led = leadership.wait_for(|l| l.we_lead);
            let term = tokio::time::timeout(LIMIT, led).await.unwrap().unwrap().term;
            let entry = Bytes::from(format!("round {round}"));
            group.propose(term, entry.clone()).await.unwrap();
            assert_eq!(group.store_if_open().unwrap().get(b"last").unwrap(), Some(entry));
            let replica = group.inner.running_replica().unwrap();
            let _ = replica.raft.external_request(|_| panic!("on purpose")).await;
            drop(replica);
            let lost = leadership.wait_for(|l| !l.we_lead);
            tokio::time::timeout(LIMIT, lost).await.unwrap().unwrap();
        }
        let mut fatal = node.watch_fatal_error();
        let died = tokio::time::timeout(LIMIT, fatal.wait_for(|f| f.is_some())).await;
        let reason = died.unwrap().unwrap().clone().unwrap();
        assert!(reason.contains("partition 0"), "{reason}");
        assert_eq!(group.status().replica_restart_count, REBUILDS_MAX as u64 + 1);
        node.shutdown().await;
    }

    /// Collects the text of a log.
    #[derive(Clone, Default)]
    struct Logged(Arc<parking_lot::Mutex<String>>);

    impl std::io::Write for Logged {
        fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
            self.0.lock().push_str(&String::from_utf8_lossy(line));
            Ok(line.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// A request that has found its replica can reach the core after a stop. Fails if openraft then logs an error.
    #[tokio::test]
    async fn a_call_that_meets_a_clean_stop_logs_no_error() {
        let logged = Logged::default();
        let writer = logged.clone();
        let errors = tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR);
        let _logging = tracing::subscriber::set_default(errors.with_writer(move || writer.clone()).finish());
        let (node, _, _dir) = node().await;
        let group = node.group(0).unwrap();
        let term = group.watch_leadership().wait_for(|l| l.we_lead).await.unwrap().term;
        let replica = group.inner.running_replica().unwrap();
        group.inner.set_replica_and_health(None, Health::Stopped);
        replica.stop().await;

        let ballot = || openraft::raft::VoteRequest::new(crate::types::Vote::new(term + 1, 2), None);
        assert!(replica.vote(ballot()).await.is_err());
        assert!(replica.pre_vote(ballot()).await.is_err());
        assert!(
            replica
                .read_barrier
                .wait(0, group.inner.leader_lease(&replica), replica.core_shutdown_gate.clone(), LIMIT)
                .await
                .is_err()
        );
        assert_eq!(*logged.0.lock(), "");

        // A call that avoids the gate shows that this test would see the error.
        assert!(replica.raft.vote(ballot()).await.is_err());
        assert!(logged.0.lock().contains("raft stopped"));
        drop(replica);
        node.shutdown().await;
    }

    /// Fails if `status` locks the leadership twice: a writer that arrives in between blocks both threads forever.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_status_during_a_change_of_leader_does_not_deadlock() {
        let (node, _, _dir) = node().await;
        let reader = node.group(0).unwrap().clone();
        let writer = node.group(0).unwrap().clone();
        let (done, finished) = std::sync::mpsc::channel();
        let reading = std::thread::spawn(move || {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(1) {
                reader.status();
            }
        });
        std::thread::spawn(move || {
            while !reading.is_finished() {
                writer.inner.leadership.send_if_modified(|_| false);
            }
            done.send(())
        });
        finished.recv_timeout(Duration::from_secs(20)).expect("no deadlock");
        node.shutdown().await;
    }

    /// Fails if a replica is reopened while its previous apply still writes the rows.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replica_is_opened_again_after_its_last_apply() {
        let hold = Arc::new(AtomicBool::new(true));
        let applies = Arc::new(AtomicBool::new(false));
        let (opened, mut second) = tokio::sync::watch::channel(Vec::new());
        let machine = {
            let hold = hold.clone();
            let applies = applies.clone();
            move |_| {
                opened.send_modify(|all: &mut Vec<bool>| all.push(applies.load(Ordering::SeqCst)));
                Last { hold: hold.clone(), applies: applies.clone() }
            }
        };
        let (node, _, _dir) = node_of(machine).await;
        let group = node.group(0).unwrap().clone();
        let term = group.watch_leadership().wait_for(|l| l.we_lead).await.unwrap().term;
        let entry = tokio::spawn({
            let group = group.clone();
            async move { group.propose(term, Bytes::from_static(b"slow")).await }
        });
        let begun = Instant::now();
        while !applies.load(Ordering::SeqCst) {
            assert!(begun.elapsed() < LIMIT);
            std::thread::yield_now();
        }
        let replica = group.inner.running_replica().unwrap();
        let _ = replica.raft.external_request(|_| panic!("on purpose")).await;
        drop(replica);
        // Long enough for a supervisor that wrongly gives up after `APPLY_TIMEOUT`.
        let early = tokio::time::timeout(APPLY_TIMEOUT * 6, second.wait_for(|all| all.len() > 1)).await.is_ok();
        hold.store(false, Ordering::SeqCst);
        let again = tokio::time::timeout(LIMIT, second.wait_for(|all| all.len() > 1)).await.unwrap().unwrap().clone();
        assert_eq!((early, again), (false, vec![false, false]));
        let _ = entry.await;
        node.shutdown().await;
    }

    /// Fails if the supervisor reopens a halted replica.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replica_with_unreadable_rows_stays_halted() {
        let (node, _, _dir) = node().await;
        let group = node.group(0).unwrap();
        let mut leadership = group.watch_leadership();
        tokio::time::timeout(LIMIT, leadership.wait_for(|l| l.we_lead)).await.unwrap().unwrap();
        group.halt("wrong checksum").await;
        tokio::time::timeout(LIMIT, leadership.wait_for(|l| !l.we_lead)).await.unwrap().unwrap();
        let begun = Instant::now();
        while !matches!(group.status().health, Health::Halted(_)) {
            assert!(begun.elapsed() < LIMIT, "{:?}", group.status().health);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert!(group.store_if_open().is_none() && group.read_barrier().await.is_err());
        group.halt("again").await;
        assert!(matches!(group.status().health, Health::Halted(reason) if reason.contains("wrong checksum")));
        assert_eq!(group.status().replica_restart_count, 0);
        node.shutdown().await;
    }

    async fn ask(member: &Member, links: &PeerLinks, action: wire::AdminRequest) -> Option<Body> {
        let link = links.get_or_create(member.node, &member.peer_endpoint, TrafficLane::Control);
        let question = Frame { body: Some(Body::AdminRequest(action)), ..Frame::default() };
        link.send_and_wait(question, LIMIT).await.unwrap().body
    }

    fn links() -> PeerLinks {
        PeerLinks::new(Dialer::new("test", 2, Arc::new(crate::PlainTcp)), Default::default())
    }

    /// Fails if a late request of a deposed leader deletes a replica that a later leader relies on.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_deposed_leader_cannot_replace_a_replica() {
        let (node, member, _dir) = node().await;
        let group = node.group(0).unwrap();
        let mut leadership = group.watch_leadership();
        let deposed = leadership.wait_for(|l| l.we_lead).await.unwrap().term;
        let _ = group.inner.running_replica().unwrap().raft.external_request(|_| panic!("on purpose")).await;
        let term = leadership.wait_for(|l| l.we_lead && l.term > deposed).await.unwrap().term;
        group.propose(term, Bytes::from_static(b"kept")).await.unwrap();

        let links = links();
        let action = Action::Create(crate::types::replica_id(1, 100));
        let cluster_id = node.cluster_id().unwrap();
        let create = |term| wire::AdminRequest { action: Some(action.clone()), term, cluster_id };
        let Some(Body::AdminReply(refused)) = ask(&member, &links, create(deposed)).await else { panic!("no reply") };
        assert!(refused.reason.contains("has entries of a later term"), "{refused:?}");
        assert_eq!(group.store_if_open().unwrap().get(b"last").unwrap().unwrap(), "kept");

        ask(&member, &links, create(term + 1)).await;
        assert_eq!(group.store_if_open().unwrap().get(b"last").unwrap(), None);
        node.shutdown().await;
    }

    /// Frames that expect no reply have the number 0. Fails if a request has it too, and so could get their refusal.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_request_gets_its_own_reply() {
        let (node, member, _dir) = node().await;
        let links = links();
        let link = links.get_or_create(member.node, &member.peer_endpoint, TrafficLane::Control);
        let question = Frame { body: Some(Body::AdminRequest(Action::Heard(7).into())), ..Frame::default() };
        assert_ne!(link.send_and_wait(question, LIMIT).await.unwrap().seq, 0);
        node.shutdown().await;
    }

    /// Fails if a stuck replica keeps every append that its leader sends again.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_stuck_core_takes_a_limited_number_of_sessions() {
        let (node, member, _dir) = node().await;
        let group = node.group(0).unwrap();
        group.watch_leadership().wait_for(|l| l.we_lead).await.unwrap();
        let replica = group.inner.running_replica().unwrap();
        let link = node.inner.peer_connections.get_or_create(member.node, &member.peer_endpoint, TrafficLane::Log);
        let from = crate::types::replica_id(member.node, 100);
        let to = replica.id;
        let mut session = 0;
        let mut append_in_new_session = || {
            session += 1;
            let request = openraft::raft::AppendEntriesRequest::<crate::types::TypeConfig> {
                vote: crate::types::Vote::new_committed(0, from),
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            let frame = Frame { from, to, session, body: Some(Body::Append(request.into())), ..Frame::default() };
            Box::pin(link.send_and_wait(frame, LIMIT))
        };

        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        replica.raft.external_request(move |_| _ = tokio::task::block_in_place(|| blocked.recv())).await.unwrap();
        let appends = (0..=crate::replica::APPEND_SESSIONS_MAX).map(|_| append_in_new_session());
        let (first_reply, _, waiting) = futures::future::select_all(appends).await;
        assert!(first_reply.unwrap_err().to_string().contains("has not answered earlier appends"));

        drop(unblock);
        for reply in futures::future::join_all(waiting).await {
            assert!(matches!(reply.unwrap().body, Some(Body::Appended(_))));
        }
        let recovery = async { while append_in_new_session().await.is_err() {} };
        tokio::time::timeout(LIMIT, recovery).await.unwrap();
        drop(replica);
        node.shutdown().await;
    }

    /// Fails if the server does not compare the cluster names.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_peer_of_another_cluster_is_refused() {
        let (node, member, _dir) = node().await;
        for (cluster, answers) in [("test", true), ("other", false)] {
            let dialer = Dialer::new(cluster, 2, std::sync::Arc::new(crate::PlainTcp));
            let links = PeerLinks::new(dialer, Default::default());
            let question = Frame { body: Some(Body::AdminRequest(Action::Heard(7).into())), ..Frame::default() };
            let link = links.get_or_create(member.node, &member.peer_endpoint, TrafficLane::Control);
            match link.send_and_wait(question, LIMIT).await {
                Ok(_) => assert!(answers, "the peer of {cluster} was served"),
                Err(refused) => {
                    assert!(!answers, "{refused}");
                    assert!(refused.to_string().contains(r#"cluster "test""#), "{refused}");
                }
            }
        }
        node.shutdown().await;
    }
}
