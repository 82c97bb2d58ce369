//! Tests of how the proposer rejects, drops and answers commands.

use scheduler::command::{Cancel, Schedule, SetNamespace, SetPause, SetTopic, When};
use scheduler::reply::Reply;

use super::*;
use crate::replica::machine::EntryReplies;

fn cancel(id: &str) -> CommandKind {
    CommandKind::Cancel(Cancel { id: id.into(), ..Default::default() })
}

fn proposer(queue_bytes_max: usize) -> Proposer {
    let config = ProposerConfig { entry_bytes_max: 1_024, entries_in_flight_max: 3, queue_bytes_max };
    let rounds = SharedProposalRounds::start(&tokio::runtime::Handle::current());
    Proposer::new(7, config, DiskSpaceMonitor::new(0), Fairness::default(), rounds)
}

/// Returns a command of about 400 bytes.
fn schedule_in(namespace: &str) -> CommandKind {
    CommandKind::Schedule(Schedule { namespace: namespace.into(), payload: vec![0; 380].into(), ..Default::default() })
}

/// Proposes commands of a namespace until one is rejected.
fn flood(proposer: &Proposer, namespace: &str) -> Vec<PendingReply> {
    std::iter::from_fn(|| proposer.propose(schedule_in(namespace)).ok()).collect()
}

fn namespaces_of(batch: &[QueuedCommands<ReplyTo>]) -> Vec<Option<&str>> {
    batch.iter().map(|group| group.namespace.as_deref()).collect()
}

/// Returns the next entry, as if a round began at once.
fn next(proposer: &Proposer) -> Option<Vec<QueuedCommands<ReplyTo>>> {
    proposer.next_batch(proposer.0.rounds.now(), 0).or_else(|| {
        proposer.admit_to_round();
        proposer.next_batch(proposer.0.rounds.now(), 0)
    })
}

/// Fails if a lone command waits, or if a partition whose entry is never decided holds back another for long.
#[tokio::test(start_paused = true)]
async fn a_stuck_partition_delays_another_by_one_short_hold() {
    let stuck = proposer(1 << 20);
    let other = Proposer::new(8, stuck.0.config, DiskSpaceMonitor::new(0), Fairness::default(), stuck.0.rounds.clone());
    for (proposer, proposed_at_ms) in [(&stuck, 0), (&other, 1)] {
        proposer.start_leading();
        assert!(proposer.next_batch(proposer.0.rounds.now(), 0).is_none());
        let _awaited = proposer.propose(cancel("a")).expect("queued");
        proposer.0.wake.notified().await;
        assert_eq!(
            (
                proposer.next_batch(proposer.0.rounds.now(), 0).expect("a batch").len(),
                proposer.0.rounds.now().as_millis()
            ),
            (1, proposed_at_ms)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_command_waits_until_the_deferral_is_ended_or_expires() {
    for (is_ended, proposed_at_ms) in [(true, 0), (false, 50)] {
        let proposer = proposer(1 << 20);
        proposer.start_leading();
        assert!(proposer.next_batch(proposer.0.rounds.now(), 0).is_none());
        let _awaited = proposer.propose_deferred(TurnOwner::Namespace("a"), &cancel("a")).expect("queued");
        if is_ended {
            proposer.rounds().release_deferred_successes();
        }
        proposer.0.wake.notified().await;
        assert_eq!(proposer.next_batch(proposer.0.rounds.now(), 0).expect("a batch").len(), 1);
        assert_eq!(proposer.rounds().now().as_millis(), proposed_at_ms);
    }
}

#[tokio::test]
async fn only_the_leader_accepts_commands_and_followers_name_it() {
    let proposer = proposer(1 << 20);
    proposer.start_following(Some("10.0.0.2:7300".into()));
    match proposer.propose(cancel("a")) {
        Err(Error::NotLeader { partition: 7, leader: Some(leader) }) => assert_eq!(leader, "10.0.0.2:7300"),
        other => panic!("{:?}", other.map(drop)),
    }
    proposer.start_leading();
    assert!(proposer.propose(cancel("a")).is_ok());
    proposer.stop();
    assert!(matches!(proposer.propose(cancel("a")), Err(Error::ShuttingDown)));
}

#[tokio::test]
async fn losing_leadership_rejects_the_queued_commands() {
    let proposer = proposer(1 << 20);
    proposer.start_leading();
    let awaited = proposer.propose(cancel("a")).expect("queued");
    proposer.start_following(None);
    assert!(matches!(awaited.wait().await, Err(Error::NotLeader { leader: None, .. })));
    assert_eq!(proposer.0.state.lock().queue.bytes(), 0);
}

#[tokio::test]
async fn the_queue_is_bounded_by_bytes() {
    let proposer = proposer(200);
    proposer.start_leading();
    let big = || CommandKind::Schedule(Schedule { payload: vec![0; 150].into(), ..Default::default() });
    let kept = proposer.propose(big()).expect("one always fits");
    match proposer.propose(big()) {
        Err(Error::Overloaded { retry_after, .. }) => assert!(!retry_after.is_zero()),
        other => panic!("{:?}", other.map(drop)),
    }
    assert_eq!(next(&proposer).expect("a batch").len(), 1);
    assert!(proposer.propose(big()).is_ok());
    drop(kept);
}

#[tokio::test]
async fn only_on_a_shared_node_does_a_flood_leave_room_in_the_queue() {
    let bytes = EncodedCommands::from_command(schedule_in("noisy")).encoded_len();
    for (is_shared, flood_len) in [(false, 160), (true, 150)] {
        let proposer = proposer(160 * bytes);
        proposer.0.fairness.set_shared(is_shared);
        proposer.start_leading();
        assert_eq!(flood(&proposer, "noisy").len(), flood_len);
        assert_eq!(proposer.0.fairness.account("noisy").total(Usage::Rejections), 1);
        assert_eq!(proposer.propose(schedule_in("quiet")).is_ok(), is_shared);
        assert_eq!(proposer.propose_internal(schedule_in("noisy")).is_ok(), is_shared);
    }
}

#[tokio::test]
async fn a_pause_and_another_namespace_overtake_a_flood() {
    let config = ProposerConfig { entry_bytes_max: 256 << 10, entries_in_flight_max: 3, queue_bytes_max: 1 << 20 };
    let rounds = SharedProposalRounds::start(&tokio::runtime::Handle::current());
    let proposer = Proposer::new(7, config, DiskSpaceMonitor::new(0), Fairness::default(), rounds);
    proposer.0.fairness.set_shared(true);
    proposer.start_leading();
    let _flood = flood(&proposer, "noisy");
    let _quiet = proposer.propose(schedule_in("quiet")).expect("queued");
    let pause = CommandKind::SetPause(SetPause { namespace: "noisy".into(), ..Default::default() });
    let _pause = proposer.propose_internal(pause).expect("queued");

    let batch = next(&proposer).expect("a batch");
    let bytes = batch[1].commands.encoded_len();
    let turn = FULL_BATCH_BYTES.div_ceil(bytes);
    assert_eq!(namespaces_of(&batch), [vec![None], vec![Some("noisy"); turn], vec![Some("quiet")]].concat());
    proposer.record_usage(&batch);
    for (namespace, commands) in [("noisy", turn), ("quiet", 1)] {
        let account = proposer.0.fairness.account(namespace);
        let used = [Usage::Commands, Usage::WrittenBytes].map(|usage| account.total(usage) as usize);
        assert_eq!(used, [commands, commands * bytes], "{namespace}");
    }
}

#[tokio::test]
async fn a_full_queue_accepts_settings_and_canaries_and_proposes_them_first() {
    let bytes = EncodedCommands::from_command(schedule_in("noisy")).encoded_len();
    for command in [
        CommandKind::SetPause(SetPause { namespace: "noisy".into(), ..Default::default() }),
        CommandKind::SetNamespace(SetNamespace { namespace: "noisy".into(), ..Default::default() }),
        CommandKind::SetTopic(SetTopic { namespace: "noisy".into(), ..Default::default() }),
        schedule_in(SERVER_INTERNAL_NAMESPACE),
    ] {
        let proposer = proposer(10 * bytes);
        proposer.start_leading();
        let _flood = flood(&proposer, "noisy");
        assert!(proposer.propose_internal(command).is_ok());
        assert_eq!(namespaces_of(&next(&proposer).expect("a batch"))[..2], [None, Some("noisy")]);
    }
}

#[tokio::test]
async fn abandoned_commands_are_dropped_unless_they_are_internal() {
    let proposer = proposer(1 << 20);
    proposer.start_leading();
    drop(proposer.propose(cancel("given up")).expect("queued"));
    assert!(next(&proposer).is_none());
    assert_eq!(proposer.0.state.lock().queue.bytes(), 0);
    drop(proposer.propose_internal(cancel("the node's own")).expect("queued"));
    drop(proposer.propose(cancel("given up, but too late")).expect("queued"));
    assert_eq!(next(&proposer).expect("a batch").len(), 2);
}

#[tokio::test]
async fn commands_in_bulk_get_their_own_replies() {
    let proposer = proposer(1 << 20);
    proposer.start_leading();
    let mut two = EncodedCommands::from_command(cancel("b"));
    assert!(two.try_push(&cancel("c"), proposer.command_group_bytes_max()));
    let first = proposer.propose(cancel("a")).expect("queued");
    let bulk = proposer.propose_in_one_entry("", two).expect("queued");
    let last = proposer.propose(cancel("d")).expect("queued");
    let replies = ["a", "b", "c", "d"].map(|id| Reply::Business(id.into()));
    let answers = EntryReplies { time: Timestamp::MIN, replies: replies.to_vec() };
    reply::send_replies(7, next(&proposer).expect("a batch"), Ok(raft::AppliedProposal { index: 1, reply: answers }));
    assert_eq!(first.wait().await.expect("applied").reply, replies[0]);
    assert_eq!(bulk.wait().await.expect("applied"), replies[1..3]);
    assert_eq!(last.wait().await.expect("applied").reply, replies[3]);
}

#[tokio::test]
async fn while_time_is_held_relative_times_are_rejected() {
    let proposer = proposer(1 << 20);
    proposer.start_leading();
    proposer.0.state.lock().clock_hold_reason = Some("clocks differ".into());
    let schedule = |when| CommandKind::Schedule(Schedule { when: Some(when), ..Default::default() });
    assert!(matches!(proposer.propose(schedule(When::After(5))), Err(Error::ClockHeld { .. })));
    assert!(proposer.propose(schedule(When::At(5))).is_ok());
}
