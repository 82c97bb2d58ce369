//! A job that waits to run alone neither blocks a concurrency limit nor exceeds it.

use crate::world::{LEASE_MS, World};

/// Returns a cluster with a limit of 1, whose partition 0 has just offered a suspect to a polling executor.
fn with_suspect(idle_after_ms: u64) -> World {
    let mut world = World::new(1, 2);
    world.has_stream = false;
    world.has_poller = true;
    world.idle_after_ms = Some(idle_after_ms);
    world.set_limits(1, 0);
    world.allow_two_attempts();
    world.schedule(0, 1);
    let deadline = world.now + 10 * LEASE_MS;
    while world.suspects() == 0 {
        assert!(world.now < deadline, "no suspect was offered");
        world.run(2);
        world.lose_jobs();
    }
    world.deliveries.clear();
    world
}

#[test]
fn a_suspect_leaves_its_slot_to_all_partitions_and_runs_after_five_minutes() {
    let mut world = with_suspect(3_600_000);
    world.schedule(0, 3);
    world.schedule(1, 3);
    world.run(LEASE_MS);
    assert_eq!(world.deliveries.len(), 6);
    world.run(275_000);
    assert_eq!(world.deliveries.len(), 6);
    world.run(55_000);
    assert_eq!(world.deliveries.len(), 7);
    world.finish();
}

#[test]
fn many_suspects_in_many_partitions_leave_most_of_the_time_to_other_jobs() {
    const PARTITIONS: usize = 16;
    let mut world = World::new(1, 16);
    world.has_stream = false;
    world.has_poller = true;
    world.idle_after_ms = Some(3_600_000);
    world.set_limits(1_000, 0);
    world.allow_two_attempts();
    (0..PARTITIONS).for_each(|partition| world.schedule(partition, 10));
    for _ in 0..LEASE_MS / 2 {
        world.run(2);
        world.lose_jobs();
    }
    assert_eq!(world.deliveries.len(), 160);
    world.deliveries.clear();
    world.set_limits(1, 0);
    world.job_ms = (500, 500);
    // These jobs need the slot for half of the time.
    for second in 0..60 {
        world.schedule(second % PARTITIONS, 1);
        world.run(1_000);
    }
    assert!(world.suspects() > 0);
    assert!(world.deliveries.len() >= 52, "only {} jobs ran", world.deliveries.len());
    world.job_ms = (20, 20);
    world.idle_after_ms = Some(0);
    world.run(30_000);
    assert_eq!(world.deliveries.len(), 220);
}

#[test]
fn a_claimed_suspect_keeps_its_slot() {
    let mut world = with_suspect(50);
    world.job_ms = (2_000, 2_000);
    world.schedule(1, 1);
    world.run(1_950);
    assert!(matches!(world.deliveries[..], [(_, 0)]), "{:?}", world.deliveries);
    world.finish();
}

#[test]
fn a_new_leader_rejects_the_claim_of_a_suspect_whose_snooze_has_ended() {
    let mut world = with_suspect(20_000);
    world.set_lease(60_000);
    world.job_ms = (30_000, 30_000);
    world.schedule(1, 1);
    world.run(18_000);
    world.change_leader(0, 0);
    world.run(4_000);
    assert_eq!(world.suspects(), 0);
    assert_eq!(world.running(), 1);
}

/// `SEEDS=N` runs more seeds.
#[test]
fn the_limit_holds_under_random_crashes_and_claims() {
    for seed in 0..std::env::var("SEEDS").map_or(12, |seeds| seeds.parse().unwrap()) {
        let mut world = World::new(seed, 3);
        world.has_stream = seed % 3 != 0;
        world.has_poller = seed % 3 != 1;
        world.job_ms = (300, 1_500);
        world.idle_after_ms = Some(0);
        world.set_limits(1 + seed as u32 % 2, 0);
        world.allow_two_attempts();
        world.run(1_000);
        world.is_faulty = true;
        for _ in 0..80 {
            let partition = world.random.below(3) as usize;
            match world.random.below(10) {
                0..=3 => world.schedule(partition, 1),
                4..=5 => world.lose_jobs(),
                6 => world.change_leader(partition, 100),
                _ => world.idle_after_ms = Some(world.random.below(2_000)),
            }
            world.run(1_000);
        }
        world.is_faulty = false;
        world.idle_after_ms = Some(0);
        world.finish();
    }
}
