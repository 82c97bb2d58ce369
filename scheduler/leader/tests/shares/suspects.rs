//! A job that waits to run alone neither blocks a concurrency limit nor exceeds it.

use scheduler::dispatcher::Occupancy;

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
fn suspects_leave_a_limit_to_other_jobs_until_an_executor_is_idle() {
    const PARTITIONS: usize = 16;
    for (concurrency, rate) in [(1, 0), (0, 4)] {
        let mut world = World::new(1, PARTITIONS);
        world.has_stream = false;
        world.has_poller = true;
        world.idle_after_ms = Some(0);
        world.occupancy = Some(Occupancy::Busy);
        world.set_limits(1_000, 0);
        world.allow_two_attempts();
        (0..PARTITIONS).for_each(|partition| world.schedule(partition, 2));
        for _ in 0..LEASE_MS {
            world.run(2);
            world.lose_jobs();
        }
        assert_eq!(world.deliveries.len(), 32);
        world.deliveries.clear();
        world.set_limits(concurrency, rate);
        world.job_ms = (500, 500);
        for partition in 0..PARTITIONS {
            world.schedule(partition, 1);
            world.run(1_000);
        }
        assert_eq!(world.deliveries.len(), PARTITIONS);

        // A backlog that could use the whole limit does not starve the suspects.
        (0..PARTITIONS).for_each(|partition| world.schedule(partition, 100));
        world.occupancy = Some(Occupancy::Idle);
        world.job_ms = (100, 100);
        world.run(60_000);
        assert_eq!(world.retrying(), 0);
    }
}

/// Returns a cluster without a tight limit, whose polling executor has crashed with jobs in each partition. It is
/// now busy for an hour, and reports no occupancy.
fn after_crashes(partitions: usize, jobs_per_partition: usize) -> World {
    let mut world = World::new(1, partitions);
    world.has_stream = false;
    world.has_poller = true;
    world.idle_after_ms = Some(3_600_000);
    world.set_limits(1_000, 0);
    world.allow_two_attempts();
    (0..partitions).for_each(|partition| world.schedule(partition, jobs_per_partition as u64));
    for _ in 0..LEASE_MS / 2 {
        world.run(2);
        world.lose_jobs();
    }
    assert_eq!(world.deliveries.len(), partitions * jobs_per_partition);
    world.deliveries.clear();
    world
}

#[test]
fn a_busy_executor_without_reports_gets_one_suspect_of_a_partition_and_not_for_long() {
    for (partitions, jobs_per_partition, offers) in [(1, 4, 1), (4, 1, 4)] {
        let mut world = after_crashes(partitions, jobs_per_partition);
        world.set_limits(4, 0);
        let deadline = world.now + 10 * LEASE_MS;
        while world.suspects() < offers {
            assert!(world.now < deadline, "only {} suspects were offered", world.suspects());
            world.run(2);
        }
        world.schedule(0, 20);
        world.run(LEASE_MS);
        assert_eq!((world.deliveries.len(), world.suspects()), (20, offers));
    }
}

#[test]
fn many_suspects_without_reports_leave_most_of_the_time_to_other_jobs() {
    const PARTITIONS: usize = 16;
    let mut world = after_crashes(PARTITIONS, 10);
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
    world.run(40_000);
    assert_eq!(world.deliveries.len(), 220);
}

#[test]
fn suspects_drain_an_executor_without_reports_after_five_minutes() {
    for suspects in [1, 3] {
        let mut world = after_crashes(1, suspects);
        world.set_limits(1, 0);
        world.run(295_000);
        assert_eq!(world.deliveries.len(), 0);
        world.run(30_000);
        assert_eq!(world.deliveries.len(), suspects);
        world.finish();
    }
}

#[test]
fn an_executor_that_reports_takes_a_suspect_whose_offer_was_withdrawn() {
    let mut world = with_suspect(3_600_000);
    world.occupancy = Some(Occupancy::Idle);
    world.idle_after_ms = Some(0);
    // The offer would also end with its lease.
    world.run(LEASE_MS - 100);
    assert_eq!(world.deliveries.len(), 1);
}

#[test]
fn a_new_leader_rejects_the_claim_of_a_withdrawn_offer() {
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

#[test]
fn a_claimed_suspect_keeps_its_slot() {
    let mut world = with_suspect(50);
    world.job_ms = (2_000, 2_000);
    world.schedule(1, 1);
    world.run(1_950);
    assert!(matches!(world.deliveries[..], [(_, 0)]), "{:?}", world.deliveries);
    world.finish();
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
        world.occupancy = (seed % 4 < 2).then_some(Occupancy::Idle);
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
