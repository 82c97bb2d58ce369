//! Nothing is delivered after its deadline.

use scheduler::command::{CommandKind, RetryPolicy, TopicSettings};
use scheduler::dispatcher::{Hello, Occupancy};
use scheduler::lane::{Class, Generation, TopicId};
use scheduler::time::Delay;
use scheduler::upgrade::{LEVEL_0_7, LEVEL_0_8};

use super::store::SUSPECT;
use super::world::{World, held, ids, of, retry, world};

fn with_settings(settings: TopicSettings) -> (World, TopicId) {
    let mut w = world();
    w.d.set_feature_level(LEVEL_0_8);
    let topic = w.topic_with("shop", "send", settings);
    (w, topic)
}

/// Schedules a trigger that is due at 2 s, with a deadline of 3 s.
fn schedule_brief(w: &mut World, topic: TopicId, id: &str) -> Generation {
    w.schedule_with(topic, Class::Normal, 2_000, id, "", Delay::from_secs(1), 10)
}

#[test]
fn a_deadline_binds_retries_from_level_8() {
    for (level, now, deliveries) in [(LEVEL_0_8, 3_000, 1), (LEVEL_0_8, 3_001, 0), (LEVEL_0_7, 3_001, 1)] {
        let (mut w, topic) = with_settings(TopicSettings::default());
        w.d.set_feature_level(level);
        schedule_brief(&mut w, topic, "a");
        let session = w.open("e", "shop", &["send"], 10);
        w.advance(2_000);
        let first = of(&w.settle(), session);
        w.report(session, &first, retry());
        w.settle();
        w.advance(now);
        assert_eq!((w.settle().len(), w.store.dead.len()), (deliveries, 1 - deliveries), "level {level} at {now}");
    }
}

#[test]
fn a_skip_says_whether_the_job_was_never_delivered() {
    for is_from_earlier_term in [false, true] {
        let (mut w, topic) = with_settings(TopicSettings { deadline_ms: 1_000, ..TopicSettings::default() });
        w.schedule(topic, Class::Normal, 2_000, "a", "");
        w.advance(2_000);
        if is_from_earlier_term {
            w.new_term();
            w.d.set_feature_level(LEVEL_0_8);
        }
        w.advance(3_001);
        w.open("e", "shop", &["send"], 10);
        assert_eq!(w.poll(), []);
        let claims = w.proposals.iter().filter_map(|(_, command)| match command {
            CommandKind::SkipLate(skip) => Some(skip.was_never_delivered),
            _ => None,
        });
        assert_eq!(Vec::from_iter(claims), [!is_from_earlier_term]);
    }
}

#[test]
fn expired_jobs_use_none_of_the_rate() {
    let (mut w, topic) = with_settings(TopicSettings { rate_milli_per_second: 10_000, ..TopicSettings::default() });
    for number in 0..20 {
        schedule_brief(&mut w, topic, &format!("old-{number}"));
    }
    for id in ["first", "second"] {
        w.schedule(topic, Class::Normal, 4_000, id, "");
    }
    w.advance(4_000);
    w.open("e", "shop", &["send"], 10);
    assert_eq!(ids(&w.settle()), ["first"]);
    assert_eq!(w.store.dead.len(), 20);
}

#[test]
fn a_suspect_ends_at_its_deadline() {
    let (mut w, topic) = with_settings(TopicSettings::default());
    let suspect = schedule_brief(&mut w, topic, SUSPECT);
    w.advance(2_000);
    let hello = Hello { accepts_offers: true, reports_occupancy: true, ..w.hello("e", "shop", &["send"], 8) };
    let session = w.open_with(hello).session;
    assert_eq!(w.settle(), []);
    w.advance(3_001);
    w.d.report_occupancy(session, Occupancy::Idle);
    assert_eq!(w.settle(), []);
    assert_eq!(w.store.dead, [suspect]);
}

#[test]
fn an_offer_cannot_be_claimed_after_the_deadline() {
    for (now, claimed) in [(3_000, 1), (3_001, 0)] {
        let retry = Some(RetryPolicy { max_attempts: 1, ..RetryPolicy::default() });
        let (mut w, topic) = with_settings(TopicSettings { retry, ..TopicSettings::default() });
        schedule_brief(&mut w, topic, "a");
        let session = w.open_with(Hello { accepts_offers: true, ..w.hello("e", "shop", &["send"], 8) }).session;
        w.advance(2_000);
        let offer = held(&of(&w.settle(), session)[0]);
        w.advance(now);
        w.d.claim_offers(w.now(), std::slice::from_ref(&offer));
        assert_eq!(w.d.extend_leases(w.now(), vec![offer]).extended.len(), claimed);
        assert_eq!((w.settle().len(), w.store.dead.len()), (0, 1 - claimed));
    }
}
