//! Nights with default settings, and workers that have run before.

use proto::v1::Readiness;
use scheduler::lane::Class;

use super::world::{DEFAULT_TARGET, World};
use super::{EVENING, LOOKAHEAD_MS, MINUTE, Random, TOPICS, afternoon, model, plan_work, schedule};

#[test]
fn a_night_that_needs_half_of_its_time_is_ready_and_raises_no_alert() {
    let allowed_ms = DEFAULT_TARGET.as_millis() as u64;
    let mut long_nights = 0;
    let mut late_nights = 0;
    for seed in 0..100 {
        let random = &mut Random::new(seed);
        let mut world = afternoon(random);
        let topics = &TOPICS[..random.pick(&[1, 2])];
        for number in 0..random.pick(&[1, 1, 2]) {
            world.connect(&format!("worker-{number}"), topics, random.pick(&[1, 3, 8]));
        }
        for &topic in topics {
            world.run_ms.insert(topic.into(), random.pick(&[200, 900, 3_000, 8_000]));
            let at = world.now + MINUTE;
            schedule(&mut world, topic, Class::Normal, (0..random.pick(&[1, 3, 30])).map(|_| at), "early");
            world.play_until(at + 10 * MINUTE);
        }
        world.play_until(EVENING);
        world.jobs.clear();
        for topic in topics {
            plan_work(&mut world, topic, random);
        }
        let verdict = model::judge(&world.night());
        world.play_until(EVENING + LOOKAHEAD_MS);

        let jobs = || world.jobs.values().flatten();
        let late = jobs().filter(|job| job.dispatched - job.due > allowed_ms).count() as u64;
        assert_eq!(world.missed, late, "night {seed}");
        let needed_ms = jobs().map(|job| job.ended - job.due).max().unwrap_or(0);
        if needed_ms <= allowed_ms / 2 {
            assert_eq!(verdict.readiness(), Readiness::Ready, "night {seed} needed {needed_ms} ms: {verdict:?}");
            long_nights += u32::from(needed_ms > allowed_ms / 5);
        } else if late > 0 {
            assert_ne!(verdict.readiness(), Readiness::Ready, "night {seed} needed {needed_ms} ms");
            late_nights += 1;
        }
    }
    assert!(long_nights >= 5 && late_nights >= 3, "{long_nights} long nights, and {late_nights} late ones");
}

#[test]
fn a_delay_by_the_cluster_misses_only_the_default_target() {
    for (topic, missed) in [("mail", 1), ("notify.sms", 0)] {
        let mut world = World::new(EVENING, 1);
        world.connect("worker", &[topic], 1);
        schedule(&mut world, topic, Class::Normal, [EVENING + MINUTE].into_iter(), "job");
        // The log stands still until three seconds after the due time.
        world.now += MINUTE + 3_000;
        world.play_until(EVENING + 2 * MINUTE);
        assert_eq!(world.missed, missed, "{topic}");
    }
}
