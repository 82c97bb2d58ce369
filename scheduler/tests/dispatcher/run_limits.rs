//! Limits on work that has fired: the rate of deliveries, and the maximum run time.

use scheduler::command::{CommandKind, TopicSettings};
use scheduler::dispatcher::{Config, Hello};
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::world::{World, held, of};

#[test]
fn a_rate_slows_work_that_fired_before_it_was_set() {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    for number in 0..400 {
        w.schedule(topic, Class::Normal, 2_000, &format!("t-{number}"), "");
    }
    w.advance(2_000);
    w.set(topic, TopicSettings { rate_milli_per_second: 5_000, ..TopicSettings::default() });
    w.open("e", "shop", &["send"], 1_000);
    let (end, mut delivered) = (w.up.after(Delay::from_secs(4)), 0);
    while w.up < end {
        delivered += w.settle().len();
        let wake = w.d.next_wake().expect("the dispatcher wakes for the next delivery");
        w.wait(wake.saturating_since(w.up).as_millis().max(1));
    }
    assert_eq!(delivered, 20);
}

#[test]
fn partitions_take_turns_after_a_pause() {
    let first_delivery_ms = |partition| {
        let mut w = World::new(Config { partition, ..Config::default() });
        let topic = w.topic("shop", "send");
        w.schedule(topic, Class::Normal, 2_000, "a", "");
        w.advance(2_000);
        // A quarter of one trigger per second.
        w.set(topic, TopicSettings { paused: true, rate_milli_per_second: 250, ..TopicSettings::default() });
        w.open("e", "shop", &["send"], 1);
        w.wait(60_000);
        w.pause(topic, false);
        let resumed = w.up;
        while w.settle().is_empty() {
            let wake = w.d.next_wake().expect("the dispatcher wakes for the delivery");
            w.wait(wake.saturating_since(w.up).as_millis().max(1));
        }
        w.up.saturating_since(resumed).as_millis()
    };
    assert_eq!([0, 1, 2, 3].map(first_delivery_ms), [0, 2_000, 1_000, 3_000]);
}

#[test]
fn a_crash_counts_as_an_expired_lease_also_under_a_maximum_run_time() {
    let mut w = World::new(Config::default());
    let topic = w.topic_with("shop", "send", TopicSettings { max_run_ms: 2_000, ..TopicSettings::default() });
    w.schedule(topic, Class::Normal, 2_000, "a", "");
    w.advance(2_000);
    let session = w.open("e", "shop", &["send"], 1);
    w.poll();
    w.d.close_session(session);
    w.wait(3_000);
    w.poll();
    assert!(matches!(&w.proposals[0].1, CommandKind::Retry(retry) if retry.lease_expired));
}

#[test]
fn no_extension_passes_the_maximum_run_time() {
    for (waited_ms, expected_ms) in [(0, 25_500), (8_000, 33_500)] {
        let mut w = World::new(Config::default());
        let settings = TopicSettings { lease_ms: 10_000, max_run_ms: 25_000, ..TopicSettings::default() };
        let topic = w.topic_with("shop", "send", settings);
        w.schedule(topic, Class::Normal, 2_000, "a", "");
        w.advance(2_000);
        let session = w.open("e", "shop", &["send"], 1);
        let lease = held(&of(&w.poll(), session)[0]);
        let mut elapsed_ms = waited_ms;
        w.wait(waited_ms);
        w.d.restart_max_run_time(w.now(), std::slice::from_ref(&lease));
        while w.proposals.is_empty() && elapsed_ms < 60_000 {
            w.d.extend_leases(w.now(), vec![lease.clone()]);
            w.wait(500);
            elapsed_ms += 500;
            w.poll();
        }
        assert_eq!(elapsed_ms, expected_ms);
        let CommandKind::Retry(retry) = &w.proposals[0].1 else { panic!("a failed attempt") };
        assert_eq!((retry.error.as_str(), retry.lease_expired), ("exceeded the topic's maximum run time", false));
    }
}

#[test]
fn a_lower_lease_does_not_shorten_the_extensions_of_running_work() {
    for reconnects in [false, true] {
        let mut w = World::new(Config::default());
        let topic = w.topic_with("shop", "send", TopicSettings { lease_ms: 60_000, ..TopicSettings::default() });
        w.schedule(topic, Class::Normal, 2_000, "a", "");
        w.advance(2_000);
        let session = w.open("e", "shop", &["send"], 1);
        let lease = held(&of(&w.poll(), session)[0]);
        w.set(topic, TopicSettings { lease_ms: 2_000, ..TopicSettings::default() });
        if reconnects {
            w.open_with(Hello { held_leases: vec![lease.clone()], ..w.hello("e", "shop", &["send"], 1) });
        }
        w.wait(30_000);
        w.poll();
        assert_eq!(w.d.extend_leases(w.now(), vec![lease]).extended.len(), 1);
        w.wait(59_999);
        w.poll();
        assert!(w.proposals.is_empty());
        w.wait(1_000);
        w.poll();
        assert!(matches!(&w.proposals[0].1, CommandKind::Retry(retry) if retry.lease_expired));
    }
}

#[test]
fn a_lease_is_no_longer_than_the_maximum_run_time() {
    let mut w = World::new(Config::default());
    let topic = w.topic_with("shop", "send", TopicSettings { max_run_ms: 2_000, ..TopicSettings::default() });
    w.schedule(topic, Class::Normal, 2_000, "a", "");
    w.advance(2_000);
    w.open("e", "shop", &["send"], 1);
    assert_eq!(w.poll()[0].1.lease_duration, Delay::from_secs(2));
}
