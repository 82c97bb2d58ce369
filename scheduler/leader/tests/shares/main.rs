//! The limits of a topic hold for all partitions together, and their shares go where the work is.

mod moves;
mod suspects;
mod world;

use std::collections::BTreeSet;

use scheduler::record::default_topic_settings;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2, LEVEL_0_3};
use world::{LEASE_MS, World};

/// Returns a cluster with these limits, whose leaders are past their grace period.
fn limited(partitions: usize, concurrency: u32, rate: u32) -> World {
    let mut world = World::new(1, partitions);
    world.set_limits(concurrency, rate);
    world.run(1_000);
    world
}

fn schedule_everywhere(world: &mut World, count: u64) {
    (0..world.partitions()).for_each(|partition| world.schedule(partition, count));
}

fn partitions_served(world: &World) -> usize {
    world.deliveries.iter().map(|(_, partition)| partition).collect::<BTreeSet<_>>().len()
}

/// `SEEDS=N` runs more seeds.
#[test]
fn limits_hold_and_no_share_is_lost_under_random_faults() {
    for seed in 0..std::env::var("SEEDS").map_or(40, |seeds| seeds.parse().unwrap()) {
        let mut world = World::new(seed, 2 + seed as usize % 4);
        (world.has_stream, world.has_poller) = world.random.pick(&[(true, false), (false, true), (true, true)]);
        world.job_ms = world.random.pick(&[(2, 10), (2, 200), (300, 1_500)]);
        world.is_faulty = true;
        let change_limits = |world: &mut World| {
            let (concurrency, rate) =
                (world.random.pick(&[0, 1, 1, 2, 3, 9]), world.random.pick(&[0, 0, 0, 4, 25, 90]));
            world.set_limits(concurrency, rate);
        };
        change_limits(&mut world);
        for _ in 0..80 {
            let partition = world.random.below(world.partitions() as u64) as usize;
            let amount = world.random.below(1_500);
            match world.random.below(40) {
                0..=15 => world.schedule(partition, 1 + amount % 6),
                16..=20 => world.change_leader(partition, amount),
                21..=25 => world.change_coordinator(),
                26..=27 => change_limits(&mut world),
                28 if world.partitions() < 4 => world.restore_doubled(),
                29..=34 => world.move_leader(partition, amount / 2),
                _ => {}
            }
            let ms = world.random.below(400);
            world.run(ms);
        }
        world.is_faulty = false;
        world.finish();
    }
}

#[test]
fn sixty_four_partitions_take_turns_under_a_limit_of_one() {
    let mut world = limited(64, 1, 0);
    schedule_everywhere(&mut world, 20);
    world.run(9_000);
    assert_eq!(partitions_served(&world), 64);
    // One partition alone would run a job of 20 ms every 22 ms.
    assert!(world.deliveries.len() >= 9_000 / 22 * 8 / 10, "{} jobs", world.deliveries.len());
}

#[test]
fn partitions_take_turns_under_a_low_rate_with_or_without_a_concurrency_limit() {
    for concurrency in [0, 1, 3] {
        let mut world = limited(16, concurrency, 5);
        schedule_everywhere(&mut world, 10);
        world.run(10_000);
        assert_eq!(partitions_served(&world), 16, "concurrency {concurrency}");
        assert!(world.deliveries.len() >= 43, "concurrency {concurrency}: {} jobs", world.deliveries.len());
    }
}

#[test]
fn a_busy_partition_gets_the_whole_concurrency_and_gives_way_to_others() {
    let mut world = limited(16, 32, 0);
    world.job_ms = (200, 200);
    world.schedule(5, 300);
    world.run(50);
    assert_eq!(world.running(), 32);
    world.schedule(9, 1);
    world.run(200);
    assert_eq!(partitions_served(&world), 2);
    world.finish();
}

#[test]
fn a_busy_partition_gets_the_whole_rate() {
    let mut world = limited(16, 0, 200);
    world.schedule(5, 600);
    world.run(2_000);
    assert!(world.deliveries.len() >= 390, "{} jobs", world.deliveries.len());
    world.finish();
}

#[test]
fn work_within_the_shares_moves_none() {
    let mut world = limited(4, 100, 1_000);
    schedule_everywhere(&mut world, 3);
    world.run(200);
    let writes = world.share_writes;
    schedule_everywhere(&mut world, 3);
    // The rate limit needs one commit to release them.
    world.run(4);
    assert_eq!(world.running(), 12);
    world.run(2_000);
    assert_eq!(world.share_writes, writes);
}

#[test]
fn a_backlog_without_executors_causes_no_writes() {
    let mut world = World::new(1, 4);
    world.has_stream = false;
    world.set_limits(1, 5);
    schedule_everywhere(&mut world, 3);
    world.run(3_000);
    let writes = world.share_writes;
    world.run(20_000);
    assert_eq!(world.share_writes, writes);
    world.has_poller = true;
    world.finish();
}

#[test]
fn a_new_leader_goes_on_as_soon_as_it_knows_all_leases() {
    for polls in [false, true] {
        let mut world = World::new(1, 1);
        (world.has_stream, world.has_poller, world.job_ms) = (!polls, polls, (1_000, 1_000));
        world.set_limits(1, 0);
        world.schedule(0, 3);
        world.run(900);
        assert_eq!(world.running(), 1);
        world.change_leader(0, 2_000 * u64::from(polls));
        world.run(LEASE_MS / 2);
        assert!(world.deliveries.len() >= 2, "polls: {polls}");
    }
}

#[test]
fn a_slot_that_is_not_accounted_for_waits_for_its_executor_and_not_for_a_lease() {
    let mut world = limited(1, 1, 0);
    world.schedule(0, 3);
    world.run(10);
    world.change_leader(0, 600);
    // The job is lost with its outcome.
    world.lose_jobs();
    world.run(590);
    assert_eq!(world.deliveries.len(), 1);
    world.run(20);
    assert_eq!(world.deliveries.len(), 2);
}

#[test]
fn work_from_before_a_lower_lease_keeps_the_longer_one_with_a_new_leader() {
    // The new leader either adopts the lease, or keeps its slot for an executor that is absent.
    for has_stream in [true, false] {
        for (level, is_older, is_kept) in
            [(FEATURE_LEVEL, true, true), (FEATURE_LEVEL, false, false), (LEVEL_0_3, true, false)]
        {
            let mut world = World::new(1, 1);
            (world.level, world.job_ms) = (level, (LEASE_MS * 100, LEASE_MS * 100));
            world.set_limits(1, 0);
            // That has lowered the default lease, for which a new leader would wait too.
            world.run(default_topic_settings().lease_ms);
            world.set_lease(LEASE_MS * 4);
            if !is_older {
                world.set_lease(1_000);
                world.run(LEASE_MS * 4);
            }
            world.run(1_000);
            world.schedule(0, 1);
            world.run(10);
            world.set_lease(1_000);
            if is_older {
                world.run(LEASE_MS * 3);
            }
            world.change_leader(0, 100);
            (world.has_stream, world.has_poller) = (has_stream, !has_stream);
            world.run(200);
            world.lose_jobs();
            world.job_ms = (20, 20);
            world.run(LEASE_MS * 3);
            assert_eq!(world.deliveries.len(), if is_kept { 1 } else { 2 }, "{has_stream} {level} {is_older}");
            world.run(LEASE_MS * 3);
            assert_eq!(world.deliveries.len(), 2, "{has_stream} {level} {is_older}");
        }
    }
}

#[test]
fn an_executor_gets_work_only_when_the_share_lists_it() {
    let mut world = World::new(1, 1);
    world.has_stream = false;
    world.set_limits(1, 0);
    world.schedule(0, 1);
    world.run(1_000);
    world.has_stream = true;
    world.run(2);
    assert_eq!((world.running(), world.shares()[0].executors.len()), (0, 0));
    world.run(2);
    assert_eq!((world.running(), world.shares()[0].executors.len()), (1, 1));
}

#[test]
fn even_shares_apply_until_the_feature_level_rises() {
    let mut world = World::new(1, 4);
    (world.level, world.job_ms) = (LEVEL_0_2, (1_000, 1_000));
    world.set_limits(1, 0);
    schedule_everywhere(&mut world, 3);
    world.run(700);
    assert_eq!((world.running(), world.shares().len()), (4, 0));
    world.level = FEATURE_LEVEL;
    world.run(1_500);
    assert_eq!((world.running(), world.shares().len()), (1, 4));
    world.finish();
}
