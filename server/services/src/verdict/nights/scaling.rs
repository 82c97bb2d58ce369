//! Nights in which the number of handlers follows the demand.

use std::iter::repeat_n;

use business::series::{Rule, Settings, WorkTemplate};
use scheduler::command::TopicSettings;
use scheduler::lane::Class;
use scheduler::record::default_topic_settings;

use super::world::World;
use super::{EVENING, MINUTE, Random, afternoon, configure, schedule};
use crate::verdict::demand;

const TOPIC: &str = "mail";

fn needed(world: &World) -> u32 {
    demand::of_topics(&world.night())[0].handlers.expect("the topic has run")
}

/// Plays random waves with the demand divided by `divisor`, and returns whether they met their target.
fn is_on_time(seed: u64, divisor: u32) -> bool {
    let random = &mut Random::new(seed);
    let mut world = afternoon(random);
    let lateness_target_ms = random.pick(&[10_000, 20_000]);
    configure(&mut world, TOPIC, 1, &TopicSettings { lateness_target_ms, ..default_topic_settings() });
    world.run_ms.insert(TOPIC.into(), random.pick(&[900, 1_300]));
    world.connect("worker", &[TOPIC], random.pick(&[1, 8]));
    let early = repeat_n(world.now + MINUTE, random.pick(&[3, 30]));
    schedule(&mut world, TOPIC, Class::Normal, early, "early");
    world.play_until(EVENING);
    world.jobs.clear();

    let gap_ms = random.pick(&[3_000, MINUTE]);
    let mut count = 0;
    for wave in 0..random.pick(&[1, 3]) {
        let dues = repeat_n(EVENING + 10 * MINUTE + wave * gap_ms, random.pick(&[100, 200]));
        count += schedule(&mut world, TOPIC, Class::Normal, dues, &wave.to_string());
    }
    let handlers = needed(&world) / divisor;
    world.connect("worker", &[TOPIC], handlers);
    world.play_until(EVENING + 20 * MINUTE);
    assert_eq!((world.jobs[TOPIC].len(), needed(&world)), (count, 0), "night {seed}");
    world.jobs[TOPIC].iter().all(|job| job.dispatched - job.due <= lateness_target_ms)
}

#[test]
fn the_demand_meets_the_target_and_half_of_it_does_not() {
    let wrong: Vec<_> = (0..20)
        .map(|seed| (seed, [1, 2].map(|divisor| is_on_time(seed, divisor))))
        .filter(|(_, on_time)| *on_time != [true, false])
        .collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// Returns a world in which 60 jobs a minute need three handlers.
fn with_idle_worker() -> World {
    let mut world = World::new(EVENING, 2);
    world.run_ms.insert(TOPIC.into(), 2_000);
    world.connect("worker", &[TOPIC], 20);
    world
}

#[test]
fn only_a_lasting_rate_of_immediate_jobs_keeps_handlers() {
    for (delay_ms, counts, expected) in [
        (0, [60, 60, 60, 60, 0, 0, 0], [0, 0, 3, 3, 3, 3, 0]),
        (0, [200, 200, 0, 0, 0, 0, 0], [0; 7]),
        (30_000, [60; 7], [0; 7]),
    ] {
        let mut world = with_idle_worker();
        let after_each_minute = counts.map(|count| {
            let start = world.now;
            schedule(&mut world, TOPIC, Class::Normal, repeat_n(start + delay_ms, count), &start.to_string());
            world.play_until(start + MINUTE);
            needed(&world)
        });
        assert_eq!(after_each_minute, expected, "{counts:?} after {delay_ms} ms");
    }
}

#[test]
fn the_jobs_of_series_do_not_count_again_as_immediate_ones() {
    let mut world = with_idle_worker();
    for number in 0..70 {
        let rule = Rule { cron: "* * * * *".into(), zone: "UTC".into(), ..Rule::default() };
        let template = WorkTemplate { topic: TOPIC.into(), priority: Class::Normal as u32, ..WorkTemplate::default() };
        world.put_series(number % 2, &format!("sync-{number}"), Settings { rule, template, ..Settings::default() });
    }
    world.play_until(EVENING + 6 * MINUTE + 30_000);
    assert_eq!(needed(&world), 3);
}
