//! The dispatcher reports whether a new session would receive work.

use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Config, Hello, Readiness, WaitCause};
use scheduler::lane::Class;

use super::world::{World, of};

fn readiness(w: &mut World) -> Readiness {
    let now = w.now().uptime;
    w.d.record_polls_and_get_readiness(now, &("shop".into(), "send".into()), true).0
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

/// Fails if a topic without work has a cost in each poll, whatever its executors and limits.
#[test]
fn only_topics_with_work_are_visited() {
    let mut w = World::new(Config::default());
    let topics = Vec::from_iter((0..300).map(|number| {
        let name = format!("t{number}");
        let settings = match number % 10 {
            0 | 1 => TopicSettings { concurrency_total: 4, concurrency_per_partition: 4, ..TopicSettings::default() },
            2 | 3 => {
                TopicSettings { rate_per_second_total: 9, rate_milli_per_second: 9_000, ..TopicSettings::default() }
            }
            _ => TopicSettings::default(),
        };
        let topic = w.topic_with("shop", &name, settings);
        w.d.set_share(w.now(), topic, 1, None);
        let stream = (number % 2 == 0).then(|| w.open(&name, "shop", &[&name], 1));
        (topic, stream)
    }));
    w.advance(2_000);
    w.settle();
    for name in w.d.take_visited_topics() {
        assert_eq!(w.d.record_polls_and_get_readiness(w.up, &name, true).0, Readiness::Empty, "{name:?}");
    }
    for (topic, stream) in topics.into_iter().take(10) {
        let name = format!("t{}", topic.0);
        let due = w.now.as_millis() + 1_000;
        w.schedule(topic, Class::Normal, due, &name, "");
        w.advance(due);
        let session = stream.unwrap_or_else(|| w.open(&name, "shop", &[&name], 1));
        let jobs = of(&w.settle(), session);
        assert_eq!(jobs.len(), 1);
        w.complete(session, &jobs);
        w.settle();
        w.advance(due + 1_000);
        w.settle();
        assert_eq!(w.d.take_visited_topics(), [("shop".into(), name.into())].into());
    }
    w.poll();
    assert_eq!((w.d.take_visited_topics().len(), w.d.next_wake()), (0, None));
}
