//! The dispatcher reports whether a new session would receive work.

use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Config, Hello, Readiness, WaitCause};
use scheduler::lane::Class;

use super::world::{World, of};

fn readiness(w: &mut World) -> Readiness {
    let now = w.now().uptime;
    w.d.record_polls_and_get_readiness(now, &"shop".into(), &["unknown".into(), "send".into()]).0
}

/// Polls for `max` deliveries, as a session that ends at once.
fn take(w: &mut World, max: u32) -> Vec<scheduler::dispatcher::Delivery> {
    let session = w.open("e", "shop", &["send"], max);
    let taken = of(&w.settle(), session);
    w.d.close_session(session);
    taken
}

#[test]
fn readiness_has_the_highest_waiting_priority() {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    w.schedule(topic, Class::Low, 2_000, "low", "");
    w.schedule(topic, Class::High, 3_000, "high", "");
    assert!(take(&mut w, 1).is_empty());
    assert_eq!(readiness(&mut w), Readiness::Empty);
    w.advance(2_000);
    assert_eq!(readiness(&mut w), Readiness::Ready(2));
    w.advance(3_000);
    assert_eq!(readiness(&mut w), Readiness::Ready(0));
    assert_eq!(take(&mut w, 1).len(), 1);
    assert_eq!(readiness(&mut w), Readiness::Ready(2));
    w.pause(topic, true);
    assert_eq!(readiness(&mut w), Readiness::Empty);
}

#[test]
fn work_behind_a_concurrency_limit_is_limited() {
    let mut w = World::new(Config::default());
    let topic =
        w.topic_with("shop", "send", TopicSettings { concurrency_per_partition: 1, ..TopicSettings::default() });
    w.schedule(topic, Class::Normal, 2_000, "a", "");
    w.schedule(topic, Class::Normal, 2_000, "b", "");
    w.advance(2_000);
    w.wait(500);
    let taken = take(&mut w, 2);
    assert_eq!((taken.len(), readiness(&mut w)), (1, Readiness::Limited));
    let session = w.open("other", "shop", &[], 1);
    w.complete(session, &taken);
    w.settle();
    assert_eq!(readiness(&mut w), Readiness::Ready(1));
    assert_eq!(take(&mut w, 2)[0].wait_cause, Some(WaitCause::Concurrency), "a worker was polling all the time");
}

#[test]
fn a_poll_visits_only_topics_that_may_have_work() {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    w.schedule(topic, Class::Normal, 2_000, "a", "");
    assert!(take(&mut w, 1).is_empty());
    let is_visited = |w: &World, lost_polls: Vec<u64>| {
        let mut hello = Hello {
            namespace: "shop".into(),
            topics: vec!["send".into()],
            lost_poll_ids: lost_polls,
            ..Hello::default()
        };
        w.d.remove_topics_without_work(&mut hello);
        !hello.topics.is_empty()
    };
    assert!(!is_visited(&w, vec![]));
    assert!(is_visited(&w, vec![7]));
    w.advance(2_000);
    assert!(is_visited(&w, vec![]));
}
