//! Tests of the priority of retries, and of what a retry knows about earlier deliveries.

use super::world::*;
use scheduler::command::{CommandKind, FencingToken, TopicSettings};
use scheduler::dispatcher::{Config, Delivery, RetryHints, SessionId, WorkResult};
use scheduler::lane::{Class, TopicId};
use scheduler::record::AttemptHistory;
use scheduler::time::Delay;

fn world() -> World {
    World::new(Config { failover_grace: Delay::ZERO, lease_slack: Delay::ZERO, ..Config::default() })
}

fn add(w: &mut World, topic: TopicId, class: Class, prefix: &str, count: u32) {
    for n in 0..count {
        w.schedule(topic, class, 2_000, &format!("{prefix}{n}"), "");
    }
}

/// Completes jobs for some steps of 10 ms, and returns the first letter of each id.
fn work(w: &mut World, session: SessionId, steps: u32) -> String {
    let mut order = String::new();
    for _ in 0..steps {
        let delivered = w.settle();
        order.extend(ids(&delivered).iter().map(|id| &id[..1]));
        w.complete(session, &of(&delivered, session));
        w.wait(10);
    }
    order
}

/// The settings and credit with which first the executor is scarce, then a rate limit, and then a concurrency limit.
fn bottlenecks() -> [(TopicSettings, u32); 3] {
    [
        (TopicSettings::default(), 1),
        (TopicSettings { rate_milli_per_second: 100_000, ..TopicSettings::default() }, 1_000),
        (TopicSettings { concurrency_per_partition: 1, ..TopicSettings::default() }, 1_000),
    ]
}

/// Fails if all retries have normal priority.
#[test]
fn a_retry_keeps_its_priority_in_a_campaign() {
    for (settings, credit) in bottlenecks() {
        let mut w = world();
        let topic = w.topic_with("shop", "send", settings);
        add(&mut w, topic, Class::Low, "low", 1);
        let a = w.open("a", "shop", &["send"], credit);
        w.advance(2_000);
        for (class, prefix) in [(Class::High, "high"), (Class::Normal, "normal")] {
            let failed = of(&w.settle(), a);
            assert_eq!(failed.len(), 1);
            w.report(a, &failed, retry());
            w.d.grant_credit(w.now(), a, 1);
            assert!(w.settle().is_empty());
            add(&mut w, topic, class, prefix, if class == Class::High { 1 } else { 50 });
            w.wait(10);
        }
        w.advance(3_000);
        assert_eq!(work(&mut w, a, 100), format!("h{}l", "n".repeat(50)));
    }
}

/// Fails if `Debt` is never settled, for deliveries or for releases.
#[test]
fn retries_leave_a_share_to_lower_priorities() {
    let classes = [(Class::HighRetry, Class::Normal), (Class::HighRetry, Class::Low), (Class::Retry, Class::Low)];
    for ((retries, lower), (settings, credit)) in classes.into_iter().flat_map(|it| bottlenecks().map(|one| (it, one)))
    {
        let mut w = world();
        let topic = w.topic_with("shop", "send", settings);
        add(&mut w, topic, retries, "retry", 500);
        add(&mut w, topic, lower, "first", 500);
        let a = w.open("a", "shop", &["send"], credit);
        w.advance(2_000);
        let order = work(&mut w, a, 200);
        assert!((8..=12).contains(&order[..90].matches('f').count()), "{retries:?} and {lower:?}: {order}");
    }
}

#[test]
fn they_also_leave_a_share_to_other_topics_and_get_everything_if_nothing_else_waits() {
    let mut w = world();
    let (urgent, other) = (w.topic("shop", "urgent"), w.topic("shop", "other"));
    add(&mut w, urgent, Class::HighRetry, "high", 40);
    add(&mut w, other, Class::Low, "low", 2);
    let a = w.open("a", "shop", &["urgent", "other"], 1);
    w.advance(2_000);
    let eight = "h".repeat(8);
    assert_eq!(work(&mut w, a, 42), format!("{eight}l{eight}l{}", eight.repeat(3)));
}

fn proposes_no_effect(w: &mut World, session: SessionId, delivery: &Delivery) -> bool {
    let hints = RetryHints { no_effect: true, ..RetryHints::default() };
    w.report(
        session,
        std::slice::from_ref(delivery),
        WorkResult::Retry { error: "no".into(), after: Delay::ZERO, hints },
    );
    w.poll();
    matches!(w.proposals.last(), Some((_, CommandKind::Retry(retry))) if retry.no_effect)
}

/// Fails if an executor is believed although another one may have received the work.
#[test]
fn no_effect_is_believed_only_from_the_holder_and_in_its_term() {
    let mut w = world();
    let topic = w.topic("shop", "send");
    add(&mut w, topic, Class::Normal, "n", 2);
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    let first = of(&w.settle(), a);
    assert!(proposes_no_effect(&mut w, a, &first[0]));
    w.apply();
    w.advance(3_000);

    let progress = AttemptHistory { no_effect: true, fencing_token: Some(first[0].token), ..AttemptHistory::default() };
    let retried = of(&w.settle(), a);
    assert!(retried[0].has_no_earlier_effect(Some(&progress)));
    assert!(!retried[0].has_no_earlier_effect(Some(&AttemptHistory { no_effect: false, ..progress.clone() })));
    let earlier_term = Some(FencingToken { term: first[0].token.term - 1, ..first[0].token });
    assert!(
        !retried[0].has_no_earlier_effect(Some(&AttemptHistory { fencing_token: earlier_term, ..progress.clone() }))
    );
    w.report(a, &retried, WorkResult::Release { no_effect: true });
    let retried = of(&w.settle(), a);
    assert!(retried[0].has_no_earlier_effect(Some(&progress)));
    w.report(a, &retried, WorkResult::Release { no_effect: false });
    assert!(!of(&w.settle(), a)[0].has_no_earlier_effect(Some(&progress)));

    w.new_term();
    assert!(!proposes_no_effect(&mut w, a, &first[1]));
}
