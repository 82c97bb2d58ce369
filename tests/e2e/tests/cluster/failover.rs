//! Failover after a leader is killed or suspended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use checkers::Options as Allowed;
use e2e::{PATIENCE, Scene, in_ms};
use futures::future::join_all;
use harness::cluster::Options;
use harness::worker::Act;
use harness::{clock, record, wait};
use proto::v1;

/// No trigger is lost, and none completes twice.
///
/// Fails if a completion is acknowledged before its entry is committed, or if a new leader starts its cursors at the
/// watermark instead of the floor.
#[tokio::test]
async fn leader_killed_in_the_middle_of_a_burst() {
    const BURST: u64 = 1_000;
    let mut scene = Scene::three().await.unwrap();
    let killed = Arc::new(AtomicBool::new(false));
    // Some triggers are held until the kill, so that the burst cannot end before it.
    let act = |killed: Arc<AtomicBool>| {
        move |delivery: &v1::Delivery| {
            let waits = delivery.id.ends_with("00") || delivery.id.ends_with("40") || delivery.id.ends_with("80");
            if waits && !killed.load(Ordering::SeqCst) { Act::Hold } else { Act::Succeed }
        }
    };
    let one = scene.worker("e1", "burst", act(killed.clone())).await.unwrap();
    let two = scene.worker("e2", "burst", act(killed.clone())).await.unwrap();
    scene.schedule("burst", BURST, in_ms(2_000)).await;
    let leader = scene.cluster.busiest_leader().await.unwrap();
    scene.until("first completions", PATIENCE, |history| history.completions.len() >= 50).await.unwrap();
    scene.cluster.kill(leader).unwrap();
    killed.store(true, Ordering::SeqCst);
    let held = scene.recorder.look(record::unfinished);
    for number in (0..BURST).step_by(20) {
        one.finish(&format!("burst-{number}"), Act::Succeed);
        two.finish(&format!("burst-{number}"), Act::Succeed);
    }
    scene.finished().await.unwrap();
    scene.cluster.spawn(leader).unwrap();
    scene.cluster.ready().await.unwrap();
    let verdict = scene.verdict(&Allowed::default()).await;
    assert!(held > 0, "the burst was over before the kill");
    assert!(verdict.checked.deliveries as u64 >= BURST);
}

/// Kills nodes one at a time while callers schedule, reschedule, cancel and read. All responses must stay consistent.
///
/// A kill keeps the page cache, so this test cannot detect an acknowledgement before its sync.
/// `a_power_failure_at_any_call_loses_nothing_acknowledged` in `raft/tests/log_power.rs` does.
#[tokio::test]
async fn random_nodes_killed_under_load() {
    let mut scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "chaos", |_| Act::Succeed).await.unwrap();
    let (caller, recorder) = (scene.cluster.caller().unwrap(), scene.recorder.clone());
    let stop = AtomicBool::new(false);
    let load = join_all((0..8u64).map(|client| {
        let session = record::Session { caller: &caller, recorder: &recorder, client };
        let stop = &stop;
        async move {
            let mut turn = 0u64;
            while !stop.load(Ordering::Relaxed) {
                let id = format!("chaos-{client}-{turn}");
                let due_ms = in_ms(i64::try_from(turn * 37 % 900).unwrap());
                if session.schedule(record::request(&id, "chaos", due_ms)).await.is_ok() {
                    match turn % 5 {
                        0 => drop(session.cancel("default", &id).await),
                        1 => drop(session.reschedule("default", &id, due_ms + 300, 0).await),
                        2 => drop(session.get("default", &id).await),
                        _ => {}
                    }
                }
                turn += 1;
            }
            turn
        }
    }));
    let kills = async {
        // Each may be a leader or a follower, in the middle of any operation. The last has already recovered once.
        for node in [1, 2, 3, 1] {
            let before = recorder.look(|history| history.operations.len());
            scene.cluster.kill(node).unwrap();
            // The other two nodes keep serving.
            wait::until("operations without the node", PATIENCE, || async {
                let now = recorder.look(|history| history.operations.len());
                if now > before + 60 { Ok(()) } else { Err(now) }
            })
            .await
            .unwrap();
            scene.cluster.spawn(node).unwrap();
            scene.cluster.ready().await.unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    };
    let (turns, ()) = futures::future::join(load, kills).await;
    assert!(turns.iter().sum::<u64>() > 300, "too little load: {turns:?}");
    scene.ended().await.unwrap();
    scene.verdict(&Allowed::default()).await;
}

/// The number of triggers that become due while their leader is suspended.
const FENCED: usize = 300;

/// Schedules triggers, and suspends their leader before they are due. Returns that node and its term.
async fn stop_leader_before_due(scene: &mut Scene) -> (u64, u64) {
    // If a slow machine misses the due time, the next round gets more time.
    for lead_ms in [2_000, 6_000, 18_000] {
        let due_ms = in_ms(lead_ms);
        let calls = (0..FENCED).map(|number| {
            let session = scene.session(number as u64);
            let request = record::request(format!("fenced-{lead_ms}-{number}"), "fenced", due_ms);
            async move { session.schedule(request).await.unwrap() }
        });
        join_all(calls).await;
        let leader = scene.cluster.busiest_leader().await.unwrap();
        let term = scene.cluster.status(leader).await.unwrap().partitions[0].term;
        if in_ms(500) < due_ms {
            // The leader knows the triggers, and has an open stream to deliver them on.
            scene.cluster.pause(leader).unwrap();
            return (leader, term);
        }
        scene.finished().await.unwrap();
    }
    panic!("scheduling {FENCED} triggers took too long");
}

/// A suspended leader that resumes delivers nothing, because another node has taken over.
///
/// Fails if the dispatcher sends without checking that a majority still acknowledges its lease.
#[tokio::test]
async fn old_leader_after_sigstop_delivers_nothing() {
    let mut scene = Scene::with(Options { partitions: 1, ..Options::default() }).await.unwrap();
    let _worker = scene.worker("e1", "fenced", |_| Act::Succeed).await.unwrap();
    let (old, old_term) = stop_leader_before_due(&mut scene).await;
    scene.finished().await.unwrap();
    let resumed_us = harness::clock::now_us();
    scene.cluster.resume(old).unwrap();
    // Wait until the old leader follows again. Any stale delivery would have happened by then.
    scene.schedule("fenced-after", 1, in_ms(60_000)).await;
    let cluster = &scene.cluster;
    wait::until("old leader that follows", PATIENCE, || async move {
        let status = cluster.status(old).await.map_err(|status| status.to_string())?;
        let partition = &status.partitions[0];
        let fresh = partition.term > old_term && partition.applied_index == partition.last_log_index;
        if fresh { Ok(()) } else { Err(format!("{partition:?}")) }
    })
    .await
    .unwrap();
    scene.recorder.look(|history| {
        let stale: Vec<_> = history
            .deliveries
            .iter()
            .filter(|delivery| delivery.received_us > resumed_us && delivery.token.term <= old_term)
            .collect();
        assert!(stale.is_empty(), "the old leader delivered {stale:?}");
        let by_successor = history.deliveries.iter().filter(|delivery| delivery.token.term > old_term);
        assert!(by_successor.count() >= FENCED, "delivered before the stop");
    });
    scene.verdict(&Allowed::default()).await;
}

/// Sets the lease and the maximum number of attempts of a topic.
async fn leases(scene: &Scene, topic: &str, lease: Duration, max_attempts: u32) {
    let request = v1::UpdateTopicRequest {
        namespace: "default".into(),
        name: topic.into(),
        limits: Some(v1::TopicLimits {
            lease: Some(clock::duration(lease)),
            retry: Some(v1::RetryPolicy {
                max_attempts,
                initial_backoff: Some(clock::duration(Duration::from_millis(20))),
                max_backoff: Some(clock::duration(Duration::from_millis(50))),
                ..Default::default()
            }),
            ..Default::default()
        }),
        ..Default::default()
    };
    scene.caller.send(request).await.unwrap();
}

/// A new leader adopts the leases that executors still hold. It redelivers only the triggers of an executor that is
/// gone.
///
/// Fails if the dispatcher ignores `held` in the hello message.
#[tokio::test]
async fn hello_adopts_leases_no_redelivery_of_what_is_still_being_worked_on() {
    let mut scene = Scene::three().await.unwrap();
    // The lease is short enough to wait for, and long enough for an executor on a busy machine to renew.
    leases(&scene, "slow", Duration::from_secs(8), 100).await;
    let mine = scene.worker("e1", "slow", |_| Act::Hold).await.unwrap();
    let lost = scene.worker("e2", "slow", |_| Act::Hold).await.unwrap();
    scene.schedule("slow", 60, in_ms(300)).await;
    scene.until("delivery of everything", PATIENCE, |history| history.deliveries.len() == 60).await.unwrap();
    let held_by = |name: &str| -> Vec<String> {
        scene.recorder.look(|history| {
            let of = history.deliveries.iter().filter(|delivery| delivery.executor == name);
            of.map(|delivery| delivery.trigger.id.clone()).collect()
        })
    };
    let (kept, orphaned) = (held_by("e1"), held_by("e2"));
    assert!(!kept.is_empty() && !orphaned.is_empty(), "one executor got everything");

    let leader = scene.cluster.busiest_leader().await.unwrap();
    let ours: Vec<u32> = scene
        .cluster
        .leaders()
        .await
        .unwrap()
        .into_iter()
        .filter(|(_, node)| *node == leader)
        .map(|(partition, _)| partition)
        .collect();
    drop(lost);
    scene.cluster.kill(leader).unwrap();
    let moved = |id: &String| ours.contains(&scene.cluster.partition_of(id));
    // Wait for the redelivery of the triggers that the dead executor got from the dead leader. Any wrong redelivery
    // would have happened by then.
    let expected: Vec<String> = orphaned.iter().filter(|id| moved(id)).cloned().collect();
    scene
        .until("redelivery of what the dead executor held", Duration::from_secs(60), |history| {
            expected
                .iter()
                .all(|id| history.deliveries.iter().filter(|delivery| delivery.trigger.id == *id).count() == 2)
        })
        .await
        .unwrap();
    scene.recorder.look(|history| {
        for id in kept.iter().filter(|id| moved(id)) {
            let count = history.deliveries.iter().filter(|delivery| delivery.trigger.id == *id).count();
            assert_eq!(count, 1, "{id} was delivered again though it was being worked on");
        }
    });
    for id in kept.iter().chain(&orphaned) {
        mine.finish(id, Act::Succeed);
    }
    let finish = || {
        // Also finish the triggers that arrive only now, after their lease expired at a surviving leader.
        orphaned.iter().for_each(|id| mine.finish(id, Act::Succeed));
    };
    wait::until("completion of everything", Duration::from_secs(60), || async {
        finish();
        match scene.recorder.look(record::unfinished) {
            0 => Ok(()),
            left => Err(left),
        }
    })
    .await
    .unwrap();
    scene.cluster.spawn(leader).unwrap();
    scene.cluster.ready().await.unwrap();
    scene.verdict(&Allowed::default()).await;
}

/// Fails if an expired lease is not logged as an attempt. The next leader would then count from one again.
#[tokio::test]
async fn trigger_whose_executor_dies_every_time_reaches_the_dead_letters_across_a_failover() {
    let mut scene = Scene::with(Options { partitions: 1, ..Options::default() }).await.unwrap();
    leases(&scene, "poison", Duration::from_secs(1), 3).await;
    scene.session(1).schedule(record::request("poison-0", "poison", in_ms(0))).await.unwrap();
    for attempt in 1..=3u32 {
        // Each attempt gets a new executor, which dies as soon as it has the trigger.
        let victim = scene.worker(&format!("victim-{attempt}"), "poison", |_| Act::Hold).await.unwrap();
        scene
            .until("delivery of the next attempt", PATIENCE, |history| {
                history.deliveries.iter().any(|delivery| delivery.attempt == attempt)
            })
            .await
            .unwrap();
        drop(victim);
        if attempt == 2 {
            let leader = scene.cluster.busiest_leader().await.unwrap();
            scene.cluster.kill(leader).unwrap();
            scene.cluster.spawn(leader).unwrap();
            scene.cluster.ready().await.unwrap();
        }
    }
    // If the leader changes before the last lease expires, that attempt needs an executor again.
    let _last = scene.worker("victim-4", "poison", |_| Act::Hold).await.unwrap();
    let dead = wait::until("death of the trigger", PATIENCE, || async {
        let trigger = record::get(&scene.caller, "default", "poison-0").await.map_err(|problem| problem.to_string())?;
        if trigger.state() == v1::TriggerState::DeadLettered { Ok(trigger) } else { Err(format!("{trigger:?}")) }
    })
    .await
    .unwrap();
    assert_eq!(dead.attempt, 3, "{dead:?}");
    assert!(!dead.last_error.is_empty());
    scene.verdict(&Allowed::default()).await;
}
