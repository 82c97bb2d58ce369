//! Nights after failures, with work that has links.

use std::collections::BTreeSet;

use proto::v1::{Finding, FindingKind, Readiness};
use scheduler::command::{CommandKind, Concurrency, Links, Schedule, TopicSettings, When};
use scheduler::lane::Class;
use scheduler::record::default_topic_settings;

use super::world::{NAMESPACE, World};
use super::{EVENING, LOOKAHEAD_MS, MINUTE, Random, afternoon, configure, model, schedule};

const NIGHT: u64 = EVENING + 10 * MINUTE;
const LINKED: u64 = 12;

/// Schedules work that shares a key, or waits for an export of the afternoon or of the night.
fn plan_links(world: &mut World, random: &mut Random) {
    let partition = random.below(world.partitions() as u64) as usize;
    let links = match random.pick(&[None, Some("early"), Some("night")]) {
        Some(export) => Links { depends_on: vec![format!("export-{export}-{partition}")], ..Links::default() },
        None => {
            let concurrency = Some(Concurrency { key: "shop".into(), limit: 1, strict: false });
            Links { concurrency, ..Links::default() }
        }
    };
    let trigger = |number| Schedule {
        namespace: NAMESPACE.into(),
        id: format!("settle-{number}"),
        topic: "settle".into(),
        when: Some(When::At(NIGHT)),
        priority: Class::Normal as u32,
        links: Some(Box::new(links.clone())),
        ..Schedule::default()
    };
    world.ask(partition, (0..LINKED).map(trigger).map(CommandKind::Schedule).collect());
}

#[test]
fn work_that_fails_or_cannot_run_is_a_problem_and_blocked_work_is_named() {
    let mut seen = BTreeSet::new();
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let mut world = afternoon(random);
        let target_ms = random.pick(&[0, 5_000]);
        configure(
            &mut world,
            "settle",
            1,
            &TopicSettings { lateness_target_ms: target_ms, ..default_topic_settings() },
        );
        for topic in ["export", "settle"] {
            world.run_ms.insert(topic.into(), 900);
            world.connect(topic, &[topic], 16);
        }
        // Exports may fail early in the afternoon, and may have been repaired since.
        let has_failed = random.below(3) > 0;
        let is_broken = has_failed && random.below(2) == 0;
        for (prefix, fails) in [("early", has_failed), ("later", is_broken)] {
            world.broken = fails.then_some("export").into_iter().collect();
            let at = world.now + MINUTE;
            schedule(&mut world, "export", Class::Normal, (0..8).map(|_| at), prefix);
            world.play_until(at + random.pick(&[1, 18]) * MINUTE);
        }
        world.play_until(EVENING);
        schedule(&mut world, "export", Class::Normal, (0..8).map(|_| NIGHT), "night");
        plan_links(&mut world, random);
        let verdict = model::judge(&world.night());
        world.play_until(EVENING + LOOKAHEAD_MS);

        let settled = world.jobs.remove("settle").unwrap_or_default();
        let has = |findings: &[Finding], kind| findings.iter().any(|finding| finding.kind() == kind);
        let context = format!("night {seed}: {verdict:?}");
        assert_eq!(has(&verdict.problems, FindingKind::Failing), is_broken, "{context}");
        assert_eq!(verdict.readiness() == Readiness::NotReady, is_broken || settled.is_empty(), "{context}");
        let has_waited = settled.is_empty() || settled.iter().any(|job| job.dispatched > NIGHT);
        assert_eq!(has(&verdict.doubts, FindingKind::Blocked), has_waited && target_ms > 0, "{context}");
        assert_eq!(has(&verdict.unjudged, FindingKind::Blocked), has_waited && target_ms == 0, "{context}");
        seen.insert((verdict.readiness(), has(&verdict.problems, FindingKind::DeadLetter), is_broken));
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
}
