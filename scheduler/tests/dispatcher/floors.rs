//! Tests of when the dispatcher proposes to remove ended rows.

use super::store::REMOVED_MAX;
use super::world::*;
use scheduler::dispatcher::{Config, Delivery, SessionId};
use scheduler::lane::{Class, LaneId};
use scheduler::upgrade::{LEVEL_0_1, LEVEL_0_2};

/// Fails if `end_of_ended_prefix` ignores ready rows. Apply would be asked to remove a row that was never delivered.
#[test]
fn the_floor_stops_at_the_first_unfinished_row() {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    let generations: Vec<_> = (0..10).map(|n| w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "")).collect();
    let a = w.open("a", "shop", &["send"], 5);
    w.advance(2_000);
    let delivered = of(&w.settle(), a);
    let floor = |w: &mut World| {
        w.d.raise_floors();
        w.settle();
        w.store.marks[&LaneId::new(topic, Class::Normal)].floor.generation
    };
    w.report(a, &delivered[1..], success());
    w.settle();
    assert_eq!(floor(&mut w), generations[0]);
    w.report(a, &delivered[..1], success());
    w.settle();
    assert_eq!(floor(&mut w), generations[5]);
}

/// More ended rows lie behind a slow first attempt than one command can remove.
///
/// Fails if the floor is raised in one step. The log would reject that, and the floor would never rise again.
#[test]
fn a_floor_catches_up_however_far_it_is_behind() {
    let (mut w, lane, a, slow) = behind_a_slow_one(LEVEL_0_1);
    assert!(w.store.ended.len() > 2 * REMOVED_MAX, "{} rows", w.store.ended.len());
    w.complete(a, &slow);
    w.settle();
    w.d.raise_floors();
    w.settle();
    assert!(w.store.ended.is_empty(), "{} rows are left", w.store.ended.len());
    assert!(w.store.marks[&lane].floor > slow[0].row.position);
}

/// Fails if only raising the floor removes rows. Every new leader would read all ended rows behind one slow attempt.
#[test]
fn a_new_leader_reads_few_ended_rows_behind_a_slow_attempt() {
    let (mut w, _, _, slow) = behind_a_slow_one(LEVEL_0_2);
    w.d.raise_floors();
    w.settle();
    w.store.passed.set(0);
    w.new_term();
    let mut hello = w.hello("a", "shop", &["send"], 10);
    hello.held_leases = slow.iter().map(held).collect();
    let a = w.open_with(hello).session;
    let topic = slow[0].lane.topic();
    w.schedule(topic, Class::Normal, 3_000, "new", "");
    w.advance(3_000);
    let delivered = w.settle();
    assert_eq!(ids(&delivered), ["new"]);
    assert!(w.store.passed.get() < 2 * w.config.rows_per_removal as usize, "read {} rows", w.store.passed.get());
    // The remaining rows are removed once the slow attempt has ended.
    w.complete(a, &of(&delivered, a));
    w.report(a, &slow, success());
    w.settle();
    w.d.raise_floors();
    w.settle();
    assert!(w.store.ended.is_empty() && w.store.rows.is_empty(), "{} rows are left", w.store.ended.len());
}

/// Fails if a lane removes its rows at once or with its last completion, or never removes them.
#[test]
fn in_a_burst_removal_waits_up_to_a_bound() {
    let mut w = World::new(Config { rows_per_removal: 100, ..Config::default() });
    let topic = w.topic("shop", "send");
    for n in 0..1_200 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let a = w.open("a", "shop", &["send"], 200);
    w.advance(2_000);
    let mut delivered = of(&w.settle(), a);
    let mut kept = Vec::new();
    while !delivered.is_empty() {
        w.complete(a, &delivered);
        delivered = of(&w.settle(), a);
        kept.push(w.store.ended.len());
    }
    assert_eq!(kept, [200, 400, 600, 0, 200, 400]);
    w.d.raise_floors();
    w.settle();
    assert!(w.store.ended.is_empty(), "{} rows are left", w.store.ended.len());
}

/// Fails if removal is also postponed behind slow attempts. The remaining rows would grow with the burst.
#[test]
fn removal_keeps_up_behind_many_slow_attempts() {
    let mut w = World::new(Config { rows_per_removal: 1_000, ..Config::default() });
    w.d.set_feature_level(LEVEL_0_2);
    let topic = w.topic("shop", "send");
    for n in 0..40_000 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let a = w.open("a", "shop", &["send"], 1_000);
    w.advance(2_000);
    let mut most = 0;
    loop {
        let mut delivered = of(&w.settle(), a);
        most = most.max(w.store.ended.len());
        delivered.retain(|delivery| !delivery.row.id.ends_with("00"));
        if delivered.is_empty() {
            break;
        }
        w.complete(a, &delivered);
    }
    assert_eq!(w.store.completed.len(), 39_601);
    assert!(most < 12_000, "{most} rows");
}

/// Returns a world in which one executor has completed all of 25,000 triggers except the first.
fn behind_a_slow_one(level: u32) -> (World, LaneId, SessionId, Vec<Delivery>) {
    let mut w = World::new(Config { rows_per_removal: 1_000, ..Config::default() });
    w.d.set_feature_level(level);
    let topic = w.topic("shop", "send");
    for n in 0..25_000 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let a = w.open("a", "shop", &["send"], 2_000);
    w.advance(2_000);
    let mut slow = Vec::new();
    loop {
        let mut delivered = of(&w.settle(), a);
        if slow.is_empty() {
            slow = vec![delivered.remove(0)];
        }
        if delivered.is_empty() {
            return (w, LaneId::new(topic, Class::Normal), a, slow);
        }
        w.complete(a, &delivered);
    }
}

#[test]
fn the_floors_of_many_topics_rise_in_turns() {
    let mut w = world();
    let topics = Vec::from_iter((0..40).map(|number| {
        let name = format!("t{number}");
        (w.topic("shop", &name), w.open(&name, "shop", &[&name], 1))
    }));
    w.advance(2_000);
    // The first topics keep working, and must not take every turn.
    for (working, removals, has_more) in [(40, 16, true), (16, 16, true), (16, 16, true), (0, 8, false)] {
        for &(topic, session) in &topics[..working] {
            w.schedule(topic, Class::Normal, 2_000, &format!("job-{}", w.store.index), "");
            let jobs = of(&w.poll(), session);
            w.complete(session, &jobs);
        }
        w.settle();
        w.d.raise_floors();
        w.poll();
        assert_eq!((w.proposals.len(), w.d.has_postponed_floors()), (removals, has_more));
        w.settle();
    }
    assert!(w.store.ended.is_empty());
}
