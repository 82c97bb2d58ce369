//! Nights after nodes have lost what they knew of outcomes and executors.

use proto::v1::{Finding, FindingKind, Readiness};
use scheduler::lane::Class;

use super::world::World;
use super::{MINUTE, Random, afternoon, model, schedule};

fn run_exports(world: &mut World, prefix: &str, random: &mut Random) {
    let at = world.now + MINUTE;
    schedule(world, "export", Class::Normal, (0..random.pick(&[1, 4, 80])).map(|_| at), prefix);
    world.play_until(at + random.pick(&[17, 200]) * MINUTE);
}

fn kinds(findings: &[Finding]) -> Vec<(String, FindingKind)> {
    findings.iter().map(|finding| (finding.topic.clone(), finding.kind())).collect()
}

#[test]
fn a_failing_topic_becomes_ready_by_a_success_and_never_by_a_restart() {
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let mut world = afternoon(random);
        let is_ready = |world: &World| model::judge(&world.night()).readiness() == Readiness::Ready;
        world.connect("worker", &["export"], 100);
        // Dead letters of an earlier incident may remain.
        world.broken.extend(random.pick(&[None, Some("export")]));
        run_exports(&mut world, "old", random);
        world.broken.clear();
        run_exports(&mut world, "good", random);
        assert!(is_ready(&world), "night {seed}");

        let former_leader = world.take_history();
        if random.below(2) == 0 { &mut world.broken } else { &mut world.retrying }.insert("export");
        run_exports(&mut world, "bad", random);
        assert!(!is_ready(&world), "night {seed}");
        world.take_history();
        assert!(!is_ready(&world), "night {seed}: no outcome is remembered");
        world.restore_history(former_leader);
        assert!(!is_ready(&world), "night {seed}: only earlier successes are remembered");

        world.broken.clear();
        world.retrying.clear();
        run_exports(&mut world, "repaired", random);
        assert!(is_ready(&world), "night {seed}");
    }
}

#[test]
fn a_new_leader_has_doubts_only_about_the_topics_whose_executors_it_lacks() {
    let mut world = afternoon(&mut Random::new(0));
    let at = world.now + MINUTE;
    for topic in ["export", "mail"] {
        schedule(&mut world, topic, Class::Normal, [at].into_iter(), "one");
    }
    world.connect("worker", &["export"], 100);

    world.awaits_executors = true;
    let verdict = model::judge(&world.night());
    assert_eq!(kinds(&verdict.problems), []);
    assert_eq!(kinds(&verdict.doubts), [("mail".to_owned(), FindingKind::UnknownExecutors)]);

    world.awaits_executors = false;
    assert_eq!(kinds(&model::judge(&world.night()).problems), [("mail".to_owned(), FindingKind::NoExecutor)]);
}

#[test]
fn a_worker_between_polls_counts_while_any_leader_remembers_it() {
    let mut world = World::new(afternoon(&mut Random::new(0)).now, 2);
    let at = world.now + MINUTE;
    for topic in ["export", "mail"] {
        // The only trigger is in partition 0.
        schedule(&mut world, topic, Class::Normal, [at].into_iter(), "one");
    }
    world.remember_poll(1, "export");

    let verdict = model::judge(&world.night());
    assert_eq!(kinds(&verdict.problems), [("mail".to_owned(), FindingKind::NoExecutor)]);
    assert_eq!(kinds(&verdict.doubts), [("export".to_owned(), FindingKind::NoExecutor)]);
}
