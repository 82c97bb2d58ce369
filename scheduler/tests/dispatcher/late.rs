//! Tests of how the dispatcher records late triggers and their causes.

use super::world::*;
use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Config, LateCause, LateTrigger, LatenessEvents, WorkResult};
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

fn config() -> Config {
    Config { failover_grace: Delay::from_millis(500), lease_slack: Delay::ZERO, ..Config::default() }
}

/// Returns a world whose grace period is over.
fn world() -> World {
    let mut world = World::new(config());
    world.advance(2_000);
    world
}

fn noted(w: &mut World) -> LatenessEvents {
    w.d.take_lateness_events().unwrap_or_default()
}

fn seen(late: &LateTrigger) -> (&str, LateCause, &'static str, u64) {
    (&late.id, late.cause, late.detail, late.lateness_ended_at.saturating_since(late.due).as_millis())
}

/// Fails if `is_late` compares with `>=`, or if a trigger that is on time is recorded.
#[test]
fn punctual_triggers_are_not_recorded() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    w.schedule(topic, Class::Normal, 3_000, "a", "");
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(3_000);
    w.wait(1_000);
    let delivered = w.settle();
    w.complete(a, &of(&delivered, a));
    w.settle();
    assert_eq!(w.d.take_lateness_events(), None);
}

#[test]
fn a_backlog_of_busy_executors_is_theirs_and_returned_work_counts_once() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    for number in 0..80 {
        w.schedule(topic, Class::Normal, 3_000, &format!("t{number}"), "");
    }
    // Its credit lasts for several turns of the topic.
    let a = w.open("a", "shop", &["send"], 40);
    w.advance(3_000);
    for is_returned in [true, true, false, false] {
        let jobs = of(&w.settle(), a);
        w.wait(1_500);
        w.report(a, &jobs, if is_returned { WorkResult::Release { no_effect: true } } else { success() });
        w.d.grant_credit(w.now(), a, 40);
    }
    w.settle();
    assert_eq!(noted(&mut w).late_counts_by_cause, [0, 0, 0, 0, 80, 0]);
}

/// Fails if `newly_due` does not record the missing executor, if a delivery is not checked for lateness, or if a late
/// delivery is counted again at completion.
#[test]
fn late_without_an_executor_or_without_credit() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    for id in ["a", "b"] {
        w.schedule(topic, Class::Normal, 3_000, id, "");
    }
    w.advance(3_000);
    w.settle();
    w.wait(1_500);
    let one = w.open("one", "shop", &["send"], 1);
    let first = w.settle();
    w.wait(1_500);
    w.complete(one, &of(&first, one));
    let second = w.settle();
    w.advance(9_000);
    w.complete(one, &of(&second, one));
    w.settle();
    let noted = noted(&mut w);
    let late: Vec<_> = noted.late.iter().map(seen).collect();
    let expected = [("a", LateCause::NoCredit, "no executor", 1_500), ("b", LateCause::NoCredit, "busy", 3_000)];
    assert_eq!(late, expected);
    assert_eq!((noted.late_counts_by_cause, &*noted.late[0].topic.name), ([0, 0, 0, 0, 2, 0], "send"));
    assert_eq!(w.d.take_lateness_events(), None, "told once");
}

/// Fails if the start of the term is not recorded.
#[test]
fn due_while_there_was_no_leader() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    w.schedule(topic, Class::Normal, 3_000, "a", "");
    w.wait(3_000);
    w.new_term();
    w.open("a", "shop", &["send"], 10);
    w.advance(5_010);
    w.settle();
    let noted = noted(&mut w);
    assert_eq!(noted.late.iter().map(seen).collect::<Vec<_>>(), [("a", LateCause::NoLeader, "no leader", 2_010)]);
}

/// Fails if the commit time from `record_commit_time` is ignored.
#[test]
fn decided_long_after_it_was_stamped() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    w.schedule(topic, Class::Normal, 3_000, "a", "");
    w.open("a", "shop", &["send"], 10);
    w.advance(3_000);
    w.wait(1_200);
    w.d.record_commit_time(w.now(), w.store.index, Timestamp::from_millis(3_000));
    w.wait(100);
    w.settle();
    let noted = noted(&mut w);
    assert_eq!(noted.late.iter().map(seen).collect::<Vec<_>>(), [("a", LateCause::Consensus, "decided late", 1_300)]);
}

/// Fails if a lane forgets what it waited for as soon as it continues.
#[test]
fn held_back_by_its_topic() {
    let mut w = world();
    let paused = w.topic("shop", "paused");
    let full = w.topic_with(
        "shop",
        "full",
        TopicSettings { concurrency_per_partition: 1, lease_ms: 30_000, ..Default::default() },
    );
    w.schedule(paused, Class::Normal, 3_000, "p", "");
    w.schedule(full, Class::Normal, 3_000, "f-1", "");
    w.schedule(full, Class::Normal, 3_000, "f-2", "");
    let a = w.open("a", "shop", &["paused", "full"], 10);
    w.pause(paused, true);
    w.advance(3_000);
    let first = w.settle();
    assert_eq!(ids(&first), ["f-1"]);
    w.advance(6_000);
    w.complete(a, &of(&first, a));
    w.pause(paused, false);
    w.settle();
    let noted = noted(&mut w);
    let mut late: Vec<_> = noted.late.iter().map(seen).collect();
    late.sort_unstable();
    let expected = [
        ("f-1", LateCause::Executor, "slow", 3_000),
        ("f-2", LateCause::RateLimit, "concurrency", 3_000),
        ("p", LateCause::RateLimit, "paused", 3_000),
    ];
    assert_eq!(late, expected);
}

/// Fails if a rate-limited lane's reason for waiting is ignored.
#[test]
fn at_its_rate() {
    let mut w = world();
    let settings = TopicSettings { rate_milli_per_second: 500, lease_ms: 30_000, ..TopicSettings::default() };
    let topic = w.topic_with("shop", "slow", settings);
    w.open("a", "shop", &["slow"], 10);
    for id in ["a", "b"] {
        w.schedule(topic, Class::Normal, 3_000, id, "");
    }
    w.advance(3_000);
    assert_eq!(ids(&w.settle()), ["a"]);
    w.advance(5_100);
    assert_eq!(ids(&w.settle()), ["b"]);
    let noted = noted(&mut w);
    assert_eq!(noted.late.iter().map(seen).collect::<Vec<_>>(), [("b", LateCause::RateLimit, "rate", 2_100)]);
}

/// Fails if a retry forgets that a lease expired, or if a completion is compared with the retry time instead of the due
/// time.
#[test]
fn completed_late_though_dispatched_in_time() {
    let mut w = world();
    let topic = w.topic_with("shop", "send", TopicSettings { lease_ms: 1_000, ..TopicSettings::default() });
    for id in ["expired", "failed", "slow"] {
        w.schedule(topic, Class::Normal, 3_000, id, "");
    }
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(3_000);
    let first = of(&w.settle(), a);
    let of_id = |id: &str| first.iter().filter(|delivery| *delivery.row.id == *id).cloned().collect::<Vec<_>>();
    w.report(a, &of_id("failed"), retry());
    w.settle();
    w.d.extend_leases(w.now(), of_id("slow").iter().map(held).collect());
    w.advance(3_900);
    w.d.extend_leases(w.now(), of_id("slow").iter().map(held).collect());
    let again = of(&w.settle(), a);
    assert_eq!(again.iter().map(|delivery| &*delivery.row.id).collect::<Vec<_>>(), ["failed"]);
    w.advance(4_800);
    w.settle();
    w.complete(a, &of_id("slow"));
    w.complete(a, &again);
    w.settle();
    w.advance(4_901);
    let last = of(&w.settle(), a);
    w.complete(a, &last);
    w.settle();
    let noted = noted(&mut w);
    let mut late: Vec<_> = noted.late.iter().map(seen).collect();
    late.sort_unstable();
    let expected = [
        ("expired", LateCause::Executor, "lease expired", 1_901),
        ("failed", LateCause::Executor, "retried", 1_800),
        ("slow", LateCause::Executor, "slow", 1_800),
    ];
    assert_eq!((late, noted.leases_expired), (expected.to_vec(), 1));
}

/// Fails if `lateness_excluded_namespace` is ignored.
#[test]
fn a_namespace_can_be_left_out() {
    let mut w = World::new(Config { lateness_excluded_namespace: Some("own".into()), ..config() });
    w.advance(2_000);
    for namespace in ["own", "shop"] {
        let topic = w.topic(namespace, "send");
        w.schedule(topic, Class::Normal, 3_000, namespace, "");
    }
    w.advance(3_000);
    w.wait(2_000);
    for namespace in ["own", "shop"] {
        w.open("a", namespace, &["send"], 10);
    }
    w.settle();
    assert_eq!(noted(&mut w).late.iter().map(|late| &*late.id).collect::<Vec<_>>(), ["shop"]);
}

/// A large burst that is delivered on time leaves no lateness records.
#[test]
fn a_burst_in_time_costs_no_memory() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    for number in 0..20_000 {
        w.schedule(topic, Class::Normal, 3_000, &number.to_string(), "");
    }
    let a = w.open("a", "shop", &["send"], 65_536);
    w.advance(3_000);
    let delivered = of(&w.settle(), a);
    w.complete(a, &delivered);
    w.settle();
    assert_eq!((delivered.len(), w.d.take_lateness_events()), (20_000, None));
}

/// Fails if a topic that is paused from the start is not recorded as paused, or if an idle log before a new term counts
/// as "no leader".
#[test]
fn a_pause_is_the_cause_also_when_the_dispatcher_did_not_see_it_begin() {
    for new_term in [false, true] {
        let mut w = world();
        let topic =
            w.topic_with("shop", "send", TopicSettings { paused: true, lease_ms: 30_000, ..TopicSettings::default() });
        w.schedule(topic, Class::Normal, 3_000, "a", "");
        w.advance(3_000);
        w.wait(9_000);
        if new_term {
            w.new_term();
        }
        w.open("a", "shop", &["send"], 10);
        w.advance(13_000);
        w.settle();
        w.pause(topic, false);
        w.settle();
        assert_eq!(
            noted(&mut w).late.iter().map(seen).collect::<Vec<_>>(),
            [("a", LateCause::RateLimit, "paused", 10_000)]
        );
    }
}
