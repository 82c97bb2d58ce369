//! Tests of how the dispatcher counts the work of each topic.

use scheduler::dispatcher::{MinuteActivity, RetryHints, WorkResult};
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::world::*;

/// Returns a world in which `count` triggers have just become due.
fn with_due(count: usize) -> World {
    let (mut w, topic) = with_topic();
    for number in 0..count {
        w.schedule(topic, Class::Normal, 3_000, &format!("t{number}"), "");
    }
    w.advance(3_000);
    w
}

fn minutes(w: &mut World) -> Vec<MinuteActivity> {
    w.d.take_activity().into_iter().flat_map(|(_, minutes)| minutes).collect()
}

#[test]
fn outcomes_count_once_and_only_failures_have_errors() {
    let mut w = with_due(6);
    let a = w.open("a", "shop", &["send"], 10);
    let jobs = of(&w.settle(), a);
    assert_eq!(w.d.in_flight_by_executor("shop", "send").into_iter().collect::<Vec<_>>(), [("a".into(), 6)]);
    w.wait(2_500);
    let snooze =
        WorkResult::Snooze { reason: "later".into(), after: Delay::from_secs(600), hints: RetryHints::default() };
    let fail = |order: u64| WorkResult::Fail { error: format!("no order {order}") };
    for (job, result) in jobs.iter().zip([success(), success(), snooze, fail(1_234_567), fail(7_654_321)]) {
        w.report(a, std::slice::from_ref(job), result);
    }
    w.settle();
    w.report(a, &jobs[..1], success());
    w.settle();
    let [minute] = &minutes(&mut w)[..] else { panic!("one minute") };
    assert_eq!(
        (minute.completed, minute.failed, minute.attempts_with_run_time, minute.saturated_attempts),
        (2, 2, 4, 0)
    );
    assert_eq!(
        (minute.total_run_ms, minute.first_dispatch_ms, minute.last_outcome_ms, minute.busy_second_bits),
        (10_000, 3_000, 5_500, 0b111_000)
    );
    let [error] = &minute.errors[..] else { panic!("one group: {minute:?}") };
    assert_eq!((&*error.error, error.count, &*error.example_id), ("no order *", 2, "t4"));

    w.wait(60_000);
    w.settle();
    let [minute] = &minutes(&mut w)[..] else { panic!("one minute") };
    assert_eq!((minute.start_ms, minute.failed, &*minute.errors[0].error), (60_000, 1, "lease expired"));
}

#[test]
fn attempts_are_saturated_only_while_work_waits_for_the_executors() {
    let mut w = with_due(6);
    let a = w.open("a", "shop", &["send"], 2);
    for _ in 0..3 {
        let jobs = of(&w.settle(), a);
        w.wait(100);
        w.complete(a, &jobs);
    }
    let minute = minutes(&mut w).remove(0);
    assert_eq!((minute.attempts_with_run_time, minute.saturated_attempts, minute.peak_handler_count), (6, 4, 1));
}

#[test]
fn an_outcome_from_an_earlier_term_counts_without_a_run_time() {
    let mut w = with_due(1);
    let a = w.open("a", "shop", &["send"], 1);
    let jobs = of(&w.settle(), a);
    w.new_term();
    w.report(a, &jobs, success());
    w.settle();
    let minute = minutes(&mut w).remove(0);
    assert_eq!((minute.completed, minute.attempts_with_run_time), (1, 0));
}
