//! Which successes may wait for the node's next entry.

use scheduler::command::{RetryPolicy, TopicSettings};
use scheduler::dispatcher::{Delivery, OutcomeReporterId, SessionId};
use scheduler::lane::{Class, TopicId};

use super::world::{World, of, outcome, retry, success, world};

/// An executor that is running two jobs.
struct Running {
    world: World,
    session: SessionId,
    jobs: Vec<Delivery>,
}

impl Running {
    fn new(settings: TopicSettings, credit: u32) -> Running {
        let mut world = world();
        let topic = world.topic_with("shop", "send", settings);
        let session = world.open("a", "shop", &["send"], credit);
        for id in ["first", "second"] {
            world.schedule(topic, Class::Normal, 60_000, id, "");
        }
        world.advance(60_000);
        let jobs = of(&world.settle(), session);
        assert_eq!(jobs.len(), 2);
        Running { world, session, jobs }
    }

    fn may_defer_first(&self) -> bool {
        let outcomes = [outcome(&self.jobs[0], success())];
        self.world.d.may_defer_commit(OutcomeReporterId::Session(self.session), &outcomes, &self.world.store).unwrap()
    }
}

#[test]
fn only_a_lone_success_is_deferred() {
    let mut running = Running::new(TopicSettings::default(), 8);
    let both = running.jobs.iter().map(|job| outcome(job, success())).collect();
    for outcomes in [both, vec![outcome(&running.jobs[0], retry())]] {
        assert!(
            !running.world.d.may_defer_commit(OutcomeReporterId::Call(1), &outcomes, &running.world.store).unwrap()
        );
    }
    running.world.complete(running.session, &running.jobs[1..]);
    assert!(!running.may_defer_first(), "another outcome is undecided");
    running.world.settle();
    assert!(running.may_defer_first());
}

#[test]
fn a_success_that_another_job_may_wait_for_is_not_deferred() {
    let limited = TopicSettings { concurrency_per_partition: 5, ..TopicSettings::default() };
    assert!(!Running::new(limited, 8).may_defer_first(), "a concurrency limit");

    let retry = Some(RetryPolicy { max_attempts: 1, ..RetryPolicy::default() });
    assert!(!Running::new(TopicSettings { retry, ..TopicSettings::default() }, 8).may_defer_first(), "a last attempt");

    assert!(!Running::new(TopicSettings::default(), 2).may_defer_first(), "an executor without credit");

    let mut running = Running::new(TopicSettings::default(), 8);
    running.world.store.has_links = true;
    assert!(!running.may_defer_first(), "a link that was added after the delivery");

    let mut running = Running::new(TopicSettings::default(), 8);
    running.world.schedule(TopicId(0), Class::Low, 0, "third", "");
    assert!(!running.may_defer_first(), "a backlog");
}
