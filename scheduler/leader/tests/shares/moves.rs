//! A planned change of leader leaves a concurrency limit usable, and does not exceed it. The world checks the latter.

use crate::world::{LEASE_MS, World};

const LIMIT: u32 = 4;
/// Jobs of this length do not end in the second after a move.
const LONG_JOB_MS: (u64, u64) = (LEASE_MS - 500, LEASE_MS - 500);

/// Returns a cluster whose polling worker has run jobs, and has then stopped in order. Every partition has a backlog.
fn backlog_of_stopped_worker(seed: u64, partitions: usize) -> World {
    let mut world = World::new(seed, partitions);
    (world.has_stream, world.has_poller) = (false, true);
    world.set_limits(LIMIT, 0);
    // That has lowered the default lease, for which a new leader would wait too.
    world.run(scheduler::record::default_topic_settings().lease_ms);
    (0..partitions).for_each(|partition| world.schedule(partition, 400));
    world.run(1_000);
    world.has_poller = false;
    world.run(100);
    assert_eq!(world.running(), 0);
    world
}

#[test]
fn a_limit_is_fully_usable_within_a_second_of_planned_moves() {
    for seed in 0..20 {
        let mut world = backlog_of_stopped_worker(seed, 1 + seed as usize % 3);
        world.job_ms = LONG_JOB_MS;
        for _ in 0..=world.random.below(4) {
            let partition = world.random.below(world.partitions() as u64) as usize;
            // A second move can follow so quickly that a leader never receives the handover of its predecessor.
            for _ in 0..=world.random.below(2) {
                let handover_after_ms = world.random.below(100);
                let pause_ms = world.random.below(50);
                world.move_leader(partition, handover_after_ms);
                world.run(pause_ms);
            }
            world.run(100);
        }
        world.has_poller = true;
        world.run(1_000);
        assert_eq!((world.running(), world.held_back_slots()), (LIMIT as usize, 0), "seed {seed}");
    }
}

#[test]
fn a_running_job_keeps_its_slot_through_a_move_and_the_other_slots_are_free() {
    let mut world = World::new(1, 1);
    (world.has_stream, world.has_poller, world.job_ms) = (false, true, LONG_JOB_MS);
    world.set_limits(LIMIT, 0);
    world.schedule(0, 1);
    world.run(1_000);
    world.has_poller = false;
    world.schedule(0, 20);
    assert_eq!(world.running(), 1);

    world.move_leader(0, 10);
    world.has_poller = true;
    world.run(1_000);
    assert_eq!((world.running(), world.deliveries.len()), (LIMIT as usize, LIMIT as usize));
}

#[test]
fn slots_stay_held_back_for_a_lease_if_any_leader_of_the_series_crashed() {
    for crashes_first in [true, false] {
        let mut world = backlog_of_stopped_worker(1, 1);
        if crashes_first {
            world.change_leader(0, 0);
            world.move_leader(0, 10);
        } else {
            world.move_leader(0, 10);
            world.change_leader(0, 0);
        }
        world.has_poller = true;
        world.run(LEASE_MS - 100);
        assert_eq!((world.running(), world.held_back_slots()), (0, LIMIT), "{crashes_first}");
        world.job_ms = LONG_JOB_MS;
        world.run(2_000);
        assert_eq!((world.running(), world.held_back_slots()), (LIMIT as usize, 0), "{crashes_first}");
    }
}

#[test]
fn a_move_after_a_crash_does_not_lengthen_the_wait() {
    let mut world = backlog_of_stopped_worker(1, 1);
    world.change_leader(0, 0);
    world.run(LEASE_MS - 200);
    world.move_leader(0, 10);
    (world.has_poller, world.job_ms) = (true, LONG_JOB_MS);
    world.run(100);
    assert_eq!((world.running(), world.held_back_slots()), (0, LIMIT));
    world.run(1_000);
    assert_eq!((world.running(), world.held_back_slots()), (LIMIT as usize, 0));
}

#[test]
fn a_late_handover_does_not_free_the_slot_of_a_job_that_was_delivered_again() {
    let mut world = World::new(1, 1);
    (world.has_stream, world.has_poller, world.job_ms) = (false, true, LONG_JOB_MS);
    world.set_limits(2, 0);
    world.schedule(0, 1);
    world.run(700);
    world.move_leader(0, 900);
    world.run(800);
    assert_eq!(world.running(), 2, "the job runs twice");

    world.schedule(0, 1);
    world.run(400);
    assert_eq!((world.running(), world.held_back_slots()), (2, 1));
}
