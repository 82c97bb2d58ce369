//! Plays random nights on the deterministic core, and compares what happens with the verdict from before.

mod healthy;
mod incidents;
mod restarts;
mod scaling;
mod series;
mod world;

use std::cell::Cell;
use std::collections::BTreeMap;

use business::series::{OverlapPolicy, Rule, Settings, WorkTemplate};
use node::cluster::shares::settings_with_even_share;
use proto::v1::{FindingKind, GetVerdictResponse, Readiness};
use scheduler::command::{CommandKind, Schedule, SetTopic, TopicSettings, When};
use scheduler::lane::Class;
use scheduler::record::default_topic_settings;

use super::{LOOKAHEAD_MS, model};
use world::{Job, NAMESPACE, World};

thread_local! {
    /// Removes the backlog rule from the model.
    pub(super) static FORGETS_BACKLOG: Cell<bool> = const { Cell::new(false) };
}

const NIGHTS: u64 = 250;
const MINUTE: u64 = 60_000;
/// The time of the verdict: 2036-02-13 23:50 UTC.
const EVENING: u64 = 2_086_559_400_000;
const TOPICS: [&str; 2] = ["mail", "sms"];

struct Random(u64);

impl Random {
    fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}

/// The target of each topic, the number of its triggers, and the times of those that were dispatched, in due order.
type Played = BTreeMap<&'static str, (u64, usize, Vec<Job>)>;

/// Returns a world of one to four partitions, an hour before the verdict.
fn afternoon(random: &mut Random) -> World {
    World::new(EVENING - 60 * MINUTE, random.pick(&[1, 2, 4]))
}

fn configure(world: &mut World, topic: &str, version: u64, settings: &TopicSettings) {
    for partition in 0..world.partitions() {
        let settings = Some(settings_with_even_share(settings, partition as u32, world.partitions() as u32));
        let command = SetTopic { namespace: NAMESPACE.into(), topic: topic.into(), version, settings };
        world.ask(partition, vec![CommandKind::SetTopic(command)]);
    }
}

fn schedule(world: &mut World, topic: &str, class: Class, dues: impl Iterator<Item = u64>, prefix: &str) -> usize {
    let trigger = |(number, due)| {
        let (namespace, id, when) = (NAMESPACE.into(), format!("{topic}-{prefix}-{number}"), Some(When::At(due)));
        let priority = class as u32;
        CommandKind::Schedule(Schedule { namespace, id, topic: topic.into(), when, priority, ..Schedule::default() })
    };
    let commands: Vec<_> = dues.enumerate().map(trigger).collect();
    let partitions = world.partitions();
    for partition in 0..partitions {
        world.ask(partition, commands.iter().skip(partition).step_by(partitions).cloned().collect());
    }
    commands.len()
}

/// Schedules waves of triggers and some series, and returns the number of triggers that will run.
fn plan_work(world: &mut World, topic: &str, random: &mut Random) -> usize {
    let start = EVENING + random.pick(&[1_500, 10 * MINUTE, 10 * MINUTE, 130 * MINUTE]);
    let (size, gap_ms) = (random.pick(&[1, 4, 15, 30, 50]), random.pick(&[1_000, 3_000, 10_000, MINUTE]));
    let (step_ms, has_several_lanes, mut count) = (random.pick(&[0, 0, 0, 7, 300]), random.below(5) == 0, 0);
    for wave in 0..random.pick(&[0, 1, 3, 6, 10]) {
        let class = if has_several_lanes { random.pick(&[Class::High, Class::Low]) } else { Class::Normal };
        let dues = (0..size).map(|number| start + wave * gap_ms + number * step_ms);
        count += schedule(world, topic, class, dues, &wave.to_string());
    }
    let ((cron, dates), overlap) = (
        random.pick(&[("0 0 * * *", 1), ("0 */12 * * *", 2)]),
        random.pick(&[OverlapPolicy::Skip, OverlapPolicy::Allow]),
    );
    for number in 0..random.pick(&[0, 0, 1, 20]) {
        let rule = Rule { cron: cron.into(), zone: "UTC".into(), ..Rule::default() };
        let template = WorkTemplate { topic: topic.into(), priority: Class::Normal as u32, ..WorkTemplate::default() };
        let settings = Settings { rule, overlap: overlap.into(), template, ..Settings::default() };
        world.put_series(number % world.partitions(), &format!("{topic}-{number}"), settings);
        count += dates;
    }
    count
}

/// Plays a night. Returns the verdict, the verdict without the backlog rule, and what happened.
fn play(seed: u64) -> (GetVerdictResponse, GetVerdictResponse, Played) {
    let random = &mut Random::new(seed);
    let mut world = afternoon(random);
    let (topics, mut planned) = (&TOPICS[..random.pick(&[1, 1, 2])], Vec::new());
    let is_shared = random.below(2) == 0;
    for &topic in topics {
        let settings = TopicSettings {
            rate_per_second_total: random.pick(&[0, 0, 0, 1, 3, 25]),
            concurrency_total: random.pick(&[0, 0, 0, 0, 1, 4]),
            lateness_target_ms: random.pick(&[1_000, 10_000, 30_000, MINUTE, 5 * MINUTE]),
            ..default_topic_settings()
        };
        configure(&mut world, topic, 1, &settings);
        world.run_ms.insert(topic.into(), random.pick(&[20, 200, 900, 3_000]));
        let served = if is_shared { topics } else { &[topic][..] };
        let workers = if is_shared && topic != topics[0] { 0 } else { random.pick(&[0, 1, 1, 1, 1, 1, 1, 1, 2, 2, 3]) };
        (0..workers).for_each(|number| world.connect(&format!("{topic}-{number}"), served, random.pick(&[1, 3, 8])));
        // The work of the afternoon shows the executors' speed, or a part of it.
        let (at, count) =
            (world.now + MINUTE, if workers == 0 && !is_shared { 0 } else { random.pick(&[0, 3, 80, 80]) });
        let early = schedule(&mut world, topic, Class::Normal, (0..count).map(|_| at), "early");
        world.play_until(at + 10 * MINUTE);
        if workers > 0 && random.below(4) == 0 {
            // A deployment changes the capacity after it was measured.
            world.connect(&format!("{topic}-0"), served, random.pick(&[1, 8]));
        }
        planned.push((topic, settings, early));
    }
    world.play_until(EVENING);
    let mut played = Played::new();
    for (topic, settings, early) in planned {
        let count = early + plan_work(&mut world, topic, random);
        if random.below(20) == 0 {
            configure(&mut world, topic, 2, &TopicSettings { paused: true, ..settings.clone() });
        }
        played.insert(topic, (settings.lateness_target_ms, count, Vec::new()));
    }
    // Some verdicts are made while the first waves are waiting or running.
    let now = EVENING + random.pick(&[0, 0, 0, 4_000]);
    world.play_until(now);
    let night = world.night();
    let [verdict, forgetful] = [false, true].map(|forgets| {
        FORGETS_BACKLOG.set(forgets);
        model::judge(&night)
    });
    world.play_until(now + LOOKAHEAD_MS);
    for (topic, (_, count, jobs)) in &mut played {
        *jobs = world.jobs.remove(*topic).unwrap_or_default();
        *count -= jobs.extract_if(.., |job| job.dispatched <= now).count();
        jobs.sort_by_key(|job| job.due);
    }
    (verdict, forgetful, played)
}

fn ms(at: prost_types::Timestamp) -> u64 {
    at.seconds as u64 * 1_000 + at.nanos as u64 / 1_000_000
}

/// Returns the first claim of a verdict that the night has proved wrong.
fn check(verdict: &GetVerdictResponse, played: &Played) -> Result<(), String> {
    for (topic, (target_ms, count, jobs)) in played {
        let late_ms = jobs.iter().map(|job| job.dispatched - job.due).max().unwrap_or(0);
        let (is_late, is_stuck) = (late_ms > *target_ms, jobs.len() < *count);
        let happened = format!("{} of {count} ran, up to {late_ms} ms late, with a target of {target_ms}", jobs.len());
        let is_named = verdict.problems.iter().chain(&verdict.doubts).any(|finding| finding.topic == *topic);
        if !is_named && is_late {
            return Err(format!("{topic} was ready, but {happened}"));
        }
        let problems = || verdict.problems.iter().filter(|problem| problem.topic == *topic);
        let is_stopped = problems().any(|it| matches!(it.kind(), FindingKind::Paused | FindingKind::NoExecutor));
        if is_stopped != is_stuck {
            return Err(format!("{topic} was {}stopped, but {happened}", if is_stopped { "" } else { "not " }));
        }
        for problem in problems().filter(|_| !is_stopped) {
            let by_ms = problem.late_by.map_or(0, |by| by.seconds as u64 * 1_000);
            if !is_late || late_ms < by_ms {
                return Err(format!("{}, but {happened}", problem.text));
            }
        }
        for peak in verdict.peaks.iter().filter(|peak| peak.topic == *topic) {
            let start = peak.start.map_or(0, ms);
            let own = jobs.iter().filter(|job| job.due >= start).take(peak.count as usize);
            let finish = own.map(|job| job.ended).max().unwrap_or(u64::MAX / 2);
            // Beyond the next hour, due times are known to the minute.
            let allowed_ms = (finish - start) / 4 + if start > EVENING + 60 * MINUTE { MINUTE } else { 10_000 };
            let is_close = peak.finish.is_none_or(|expected| ms(expected).abs_diff(finish) <= allowed_ms);
            if !is_close || peak.not_before.is_some_and(|earliest| ms(earliest) > finish + allowed_ms) {
                return Err(format!("{peak:?} finished after {} ms", finish - start));
            }
        }
    }
    Ok(())
}

#[test]
fn ready_nights_are_on_time_and_every_problem_happens() {
    let (mut counts, mut wrong) = (BTreeMap::<String, usize>::new(), Vec::new());
    for seed in 0..NIGHTS {
        let (verdict, forgetful, played) = play(seed);
        wrong.extend(check(&verdict, &played).err().map(|error| format!("night {seed}: {error}")));
        let mut count = |name: &str| *counts.entry(name.to_owned()).or_default() += 1;
        if played.values().any(|(_, count, _)| *count > 0) {
            count(verdict.readiness().as_str_name());
        }
        // The delay of a topic that never ran proves nothing.
        let has_run = |topic: &str| played.get(topic).is_some_and(|(_, count, jobs)| jobs.len() == *count);
        for problem in verdict.problems.iter().filter(|it| it.late_by.is_none() || has_run(&it.topic)) {
            count(problem.kind().as_str_name());
        }
        verdict.peaks.iter().filter(|peak| peak.finish.is_some()).for_each(|_| count("finish"));
        let without_peaks = GetVerdictResponse { peaks: Vec::new(), ..forgetful };
        if without_peaks.readiness() == Readiness::Ready && check(&without_peaks, &played).is_err() {
            count("wrongly ready without the backlog rule");
        }
    }
    println!("{counts:#?}");
    assert!(wrong.is_empty(), "{wrong:#?}");
    for (name, least) in [
        ("READINESS_READY", 40),
        ("READINESS_NOT_READY", 30),
        ("FINDING_KIND_PAUSED", 3),
        ("FINDING_KIND_NO_EXECUTOR", 3),
        ("FINDING_KIND_RATE_LIMIT", 5),
        ("FINDING_KIND_CONCURRENCY_LIMIT", 2),
        ("FINDING_KIND_SLOW_EXECUTORS", 2),
        ("finish", 40),
        ("wrongly ready without the backlog rule", 3),
    ] {
        assert!(counts.get(name).is_some_and(|count| *count >= least), "{name}: {counts:#?}");
    }
}
