//! Tests of how long an executor that hangs, is overloaded or keeps failing can delay the others.

use super::world::*;
use scheduler::dispatcher::{Config, shard_of};
use scheduler::lane::Class;
use scheduler::time::Uptime;

/// Fails if rebalancing moves nothing. The rows of the hung executor then fill the look-ahead.
#[test]
fn an_executor_that_hangs_holds_up_the_others_for_a_second_at_most() {
    let mut w = World::new(Config { lookahead_rows_max: 64, ..Config::default() });
    let topic = w.topic("shop", "send");
    for n in 0..1_000 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let hung = w.open("hung", "shop", &["send"], 1);
    let live = w.open("live", "shop", &["send"], 2_000);
    w.advance(2_000);
    let mut delivered = w.poll();
    assert!(of(&delivered, live).len() < 200, "{} before the look-ahead was full", of(&delivered, live).len());
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(3_000)));
    w.wait(1_000);
    delivered.extend(w.poll());
    delivered.extend(w.poll());
    // Everything is delivered, except the rows in the shard that the hung executor is working on.
    let working = of(&delivered, hung);
    let behind = (0..1_000).filter(|n| shard_of(n.to_string().as_bytes()) == working[0].row.shard).count() - 1;
    assert_eq!((of(&delivered, live).len(), working.len()), (999 - behind, 1));
    // When it responds again, it receives work again.
    w.complete(hung, &of(&delivered, hung));
    for n in 0..100 {
        w.schedule(topic, Class::Normal, 2_000, &format!("more-{n}"), "");
    }
    assert_eq!(of(&w.poll(), hung).len(), 1);
}

/// Fails if `try_trim_hottest_shard` frees nothing. No other user is then served until the first user's triggers are
/// done.
#[test]
fn a_hot_shard_delays_no_other_shard() {
    let (mut w, topic) = with_topic();
    for n in 0..20_000 {
        w.schedule(topic, Class::Normal, 2_000, &format!("hot-{n:05}"), "hot");
    }
    for n in 0..200 {
        w.schedule(topic, Class::Normal, 2_000, &n.to_string(), "");
    }
    let sessions = ["a", "b"].map(|name| w.open(name, "shop", &["send"], 10));
    w.advance(2_000);
    let (mut hot, mut others) = (Vec::new(), 0);
    while hot.len() < 20_000 {
        let delivered = w.settle();
        for session in sessions {
            w.complete(session, &of(&delivered, session));
        }
        let (of_hot, more): (Vec<_>, Vec<_>) = delivered.into_iter().partition(|(_, d)| &*d.row.id > "hot");
        hot.extend(of_hot.into_iter().map(|(_, delivery)| delivery.row.id));
        others += more.len();
        w.wait(10);
        assert!(others == 200 || hot.len() < 2_000, "{others} of others after {}", hot.len());
        let ready = w.status().lanes[0].ready_rows_in_memory;
        assert!(ready <= 4_096 + 256, "{ready} ready");
    }
    assert!(hot.is_sorted());
    w.d.raise_floors();
    w.settle();
    assert_eq!(w.store.completed.len(), 20_200);
    assert!(w.store.reads.get() < 5_000, "{} reads", w.store.reads.get());
}

/// Fails if rebalancing moves nothing, ignores work in flight, or requires a second without any progress.
#[test]
fn waiting_rows_move_from_a_busy_executor_to_an_idle_one_by_shards() {
    let (mut w, topic) = with_topic();
    for n in 0..400 {
        w.schedule(topic, Class::Normal, 2_000, &format!("n-{n:03}"), &format!("user-{}", n % 40));
    }
    let busy = w.open("busy", "shop", &["send"], 3);
    let idle = w.open("idle", "shop", &["send"], 1_000);
    w.advance(2_000);
    let mut all = w.settle();
    let mut working = of(&all, busy);
    let own = of(&all, idle).len();
    assert!((100..300).contains(&own) && working.len() == 3, "{own} of its own, {} with the other", working.len());
    // The busy executor makes slow, steady progress.
    for _ in 0..9 {
        w.wait(100);
        w.complete(busy, &[working.remove(0)]);
        let more = w.settle();
        assert_eq!(of(&more, idle), []);
        working.extend(of(&more, busy));
        all.extend(more);
    }
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(3_000)));
    w.wait(100);
    let moved = w.settle();
    let in_flight: Vec<u16> = working.iter().map(|delivery| delivery.row.shard).collect();
    assert!(!moved.is_empty() && of(&moved, busy).is_empty());
    assert!(moved.iter().all(|(_, delivery)| !in_flight.contains(&delivery.row.shard)));
    all.extend(moved);
    // It finishes its work in flight, and grants no more credit.
    w.report(busy, &working, success());
    all.extend(w.settle());
    assert_eq!(distinct(&all).len(), 400);
    let mut by_user = std::collections::BTreeMap::<u16, Vec<&str>>::new();
    all.iter().for_each(|(_, d)| by_user.entry(d.row.shard).or_default().push(&d.row.id));
    assert!(by_user.values().all(|ids| ids.is_sorted()), "order kept per shard, whoever has it");
}

/// Fails if a retry goes to the owner of its shard. All work of the failing executor would end as dead letters.
#[test]
fn one_failing_executor_of_two_loses_nothing() {
    let (mut w, topic) = with_topic();
    for n in 0..200 {
        w.schedule(topic, Class::Normal, 2_000, &n.to_string(), "");
    }
    let sick = w.open("sick", "shop", &["send"], 1_000);
    let well = w.open("well", "shop", &["send"], 1_000);
    for second in 2..5 {
        w.advance(second * 1_000);
        let delivered = w.settle();
        w.complete(well, &of(&delivered, well));
        w.report(sick, &of(&delivered, sick), retry());
        w.settle();
    }
    assert_eq!((w.store.completed.len(), w.store.dead.len()), (200, 0));
}
