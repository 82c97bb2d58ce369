//! Nights of a series whose runs are long, or hang.

use std::collections::BTreeSet;

use business::series::{OverlapPolicy, Rule, Settings, WorkTemplate};
use proto::v1::{Finding, FindingKind, Readiness};
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::world::{DEFAULT_TARGET, World};
use super::{EVENING, MINUTE, Random, model, schedule};

const TOPIC: &str = "settle";
const LEASE_SLACK: Delay = Delay::from_secs(10 * 86_400);

/// Starts a series in a topic whose other jobs are quick. Returns its interval.
fn start_series(world: &mut World, overlap: OverlapPolicy, random: &mut Random) -> u64 {
    world.connect("worker", &[TOPIC], 16);
    let at = world.now + MINUTE;
    schedule(world, TOPIC, Class::Normal, (0..10).map(|_| at), "quick");
    world.play_until(at + MINUTE);
    world.jobs.clear();
    let every_s = random.pick(&[60, 120, 86_400]);
    let rule = Rule { every_s, zone: "UTC".into(), ..Rule::default() };
    let template = WorkTemplate { topic: TOPIC.into(), priority: Class::Normal as u32, ..WorkTemplate::default() };
    world.put_series(0, "settle", Settings { rule, overlap: overlap.into(), template, ..Settings::default() });
    u64::from(every_s) * 1_000
}

/// Plays until the next run has been dispatched, and returns the time of that.
fn start_run(world: &mut World, run_ms: u64, interval_ms: u64) -> u64 {
    world.run_ms.insert(TOPIC.into(), run_ms);
    world.jobs.clear();
    while !world.jobs.contains_key(TOPIC) {
        world.play_until(world.now + interval_ms / 6);
    }
    world.jobs[TOPIC][0].dispatched
}

/// Returns the readiness that follows from stuck series alone.
fn readiness(world: &World) -> Readiness {
    let verdict = model::judge(&world.night());
    let is_stuck = |findings: &[Finding]| findings.iter().any(|finding| finding.kind() == FindingKind::StuckSeries);
    match (is_stuck(&verdict.problems), is_stuck(&verdict.doubts)) {
        (true, _) => Readiness::NotReady,
        (false, true) => Readiness::Uncertain,
        (false, false) => Readiness::Ready,
    }
}

#[test]
fn a_hung_run_is_a_doubt_at_the_first_skip_and_a_problem_at_the_third() {
    let mut seen = BTreeSet::new();
    for seed in 0..30 {
        let random = &mut Random::new(seed);
        let mut world = World::with_lease_slack(EVENING, 2, LEASE_SLACK);
        let overlap = random.pick(&[OverlapPolicy::Skip, OverlapPolicy::BufferOne]);
        let interval_ms = start_series(&mut world, overlap, random);
        let with_one_hang = [900, 6 * interval_ms, 900, 900];
        let earlier_runs = &with_one_hang[..random.pick(&[0, 1, 4])];
        for run_ms in earlier_runs {
            start_run(&mut world, *run_ms, interval_ms);
        }
        let start = start_run(&mut world, 6 * interval_ms, interval_ms);
        for occurrences in 0..=5_u64 {
            world.play_until(start + occurrences * interval_ms + interval_ms / 4);
            if random.below(4) == 0 {
                world.take_history();
            }
            let skips = occurrences.saturating_sub((overlap == OverlapPolicy::BufferOne).into());
            let is_past_target = world.now - start > DEFAULT_TARGET.as_millis() as u64;
            let expected = match earlier_runs {
                _ if occurrences == 0 => Readiness::Ready,
                [] if !is_past_target => Readiness::Ready,
                [_, ..] if skips >= 3 => Readiness::NotReady,
                _ => Readiness::Uncertain,
            };
            assert_eq!(readiness(&world), expected, "night {seed}, after {occurrences} occurrences");
            assert_eq!(
                world.skipping_series(),
                usize::from(skips >= 3 && expected != Readiness::Ready),
                "night {seed}"
            );
            seen.insert((expected, earlier_runs.len()));
        }
        world.play_until(world.jobs[TOPIC][0].ended + 100);
        assert_eq!(readiness(&world), Readiness::Ready, "night {seed}, after the run has ended");
    }
    assert_eq!(seen.len(), 8, "{seen:?}");
}

#[test]
fn a_series_whose_long_runs_keep_completing_stays_quiet() {
    for seed in 0..10 {
        let random = &mut Random::new(seed);
        let mut world = World::with_lease_slack(EVENING, 2, LEASE_SLACK);
        let overlap = random.pick(&[OverlapPolicy::Skip, OverlapPolicy::BufferOne]);
        let interval_ms = start_series(&mut world, overlap, random);
        for _ in 0..2 {
            start_run(&mut world, 4 * interval_ms, interval_ms);
        }
        for _ in 0..20 {
            world.run_ms.insert(TOPIC.into(), random.pick(&[3, 5, 6]) * interval_ms);
            world.play_until(world.now + random.below(4 * interval_ms));
            if random.below(4) == 0 {
                world.take_history();
            }
            assert_eq!((readiness(&world), world.skipping_series()), (Readiness::Ready, 0), "night {seed}");
        }
    }
}
