//! Each case breaks one promise of a correct run.

use proto::v1::{self, TriggerState};

use super::model::Model;
use super::receipts::{self, Life};
use super::{GOES_ON, LIMIT, WAITS, counts, output, result};
use crate::Violation;
use crate::convert::token;

const A: &str = "a-output";

/// Returns `A`, `b` after it, a parent, and its children `k1` and `k2`, which share a key.
fn requests() -> [v1::ScheduleRequest; 5] {
    let plain = |id: &str| v1::ScheduleRequest { id: id.into(), ..Default::default() };
    let concurrency = Some(v1::Concurrency { key: "k".into(), limit: 1, strict: false });
    let child = |id| v1::ScheduleRequest { parent: "p".into(), concurrency: concurrency.clone(), ..plain(id) };
    let dependent = v1::ScheduleRequest { depends_on: vec![A.into()], ..plain("b") };
    let parent = v1::ScheduleRequest { children: Some(v1::Children::default()), ..plain("p") };
    [plain(A), dependent, parent, child("k1"), child("k2")]
}

fn promises(violations: &[Violation]) -> Vec<&'static str> {
    let mut promises: Vec<_> = violations.iter().map(|violation| violation.promise).collect();
    promises.dedup();
    promises
}

type Case<T> = (fn(&mut [T]), &'static [&'static str]);

#[test]
fn the_model_finds_each_wrong_state() {
    let cases: [Case<v1::Trigger>; 7] = [
        (|_| (), &[]),
        (|shown| shown[1].blocked = None, &[WAITS]),
        (|shown| shown[2].child_counts = Some(counts(false, [].into_iter())), &[WAITS]),
        (|shown| shown[4].blocked = None, &[LIMIT]),
        (|shown| (shown[3].blocked, shown[4].blocked) = (Some(behind("k2")), None), &[LIMIT]),
        (|shown| shown[3].blocked = Some(v1::Blocked::default()), &[GOES_ON]),
        (|shown| shown[0].blocked = Some(v1::Blocked::default()), &[GOES_ON]),
    ];
    fn behind(holder: &str) -> v1::Blocked {
        v1::Blocked { key_holders: vec![holder.into()], ..Default::default() }
    }
    for (number, (damage, expected)) in cases.into_iter().enumerate() {
        let mut model = Model::default();
        (1..).zip(requests()).for_each(|(generation, request)| model.schedule(0, request, generation, 10));
        let state = TriggerState::Scheduled.into();
        let mut shown = requests().map(|request| v1::Trigger { id: request.id, state, ..Default::default() });
        shown[1].dependencies = vec![result(A, TriggerState::Unspecified, Vec::new())];
        shown[1].blocked = Some(v1::Blocked { dependencies: vec![A.into()], ..Default::default() });
        shown[2].child_counts = Some(counts(false, [TriggerState::Scheduled; 2].into_iter()));
        shown[2].blocked = Some(v1::Blocked { children: true, ..Default::default() });
        shown[4].blocked = Some(behind("k1"));
        damage(&mut shown);
        model.check(0, |id| shown.iter().find(|trigger| trigger.id == id).unwrap().clone());
        assert_eq!(promises(&model.violations()), expected, "case {number}");
    }
}

/// `b` receives the failure of `a`. Then `a` succeeds on a requeue, and `b` is replaced.
///
/// Fails if the model gives the replacement the newer result of a dependency that has expired.
#[test]
fn the_model_expects_a_replacement_to_keep_the_result_of_an_expired_dependency() {
    use TriggerState::{Completed, DeadLettered, Scheduled, Unspecified};

    // The state of `a` at the replacement, which is unspecified after its expiry, and the result that `b` then shows.
    let cases: [(_, _, &[&str]); 4] = [
        (Unspecified, DeadLettered, &[]),
        (Unspecified, Completed, &[WAITS]),
        (Completed, Completed, &[]),
        (Completed, DeadLettered, &[WAITS]),
    ];
    let get = |state_of_a: TriggerState, received: TriggerState| {
        move |id: &str| {
            let (state, dependencies) = match id {
                "a" => (state_of_a, Vec::new()),
                _ => (Scheduled, vec![result("a", received, Vec::new())]),
            };
            v1::Trigger { id: id.into(), state: state.into(), dependencies, ..Default::default() }
        }
    };
    let plain = |id: &str| v1::ScheduleRequest { id: id.into(), ..Default::default() };
    let dependent =
        v1::ScheduleRequest { depends_on: vec!["a".into()], ignore_failed_dependencies: true, ..plain("b") };
    for (state_of_a, received, expected) in cases {
        let mut model = Model::default();
        model.has_level_5 = true;
        model.schedule(0, plain("a"), 1, 0);
        model.schedule(0, dependent.clone(), 2, 10);
        model.decide(1, DeadLettered, Vec::new());
        model.reschedule(0, "a", 3, 0);
        model.decide(3, Completed, Vec::new());
        model.check(0, get(Completed, DeadLettered));
        assert!(model.violations().is_empty(), "{:?}", model.violations());

        model.record_expiries(get(state_of_a, received));
        model.schedule(1, dependent.clone(), 4, 10);
        model.check(1, get(state_of_a, received));
        assert_eq!(promises(&model.violations()), expected, "a is {state_of_a:?}, and b shows {received:?}");
    }
}

/// Returns a life in which the trigger fires at this index, and is completed by the next entry.
fn completed(request: v1::ScheduleRequest, fired_index: u64) -> Life {
    let fencing = Some(v1::FencingToken { counter: fired_index, ..Default::default() });
    let receipt = v1::Receipt { fired_index, log_index: fired_index + 1, token: fencing, ..Default::default() };
    let (state, output) = (TriggerState::Completed.into(), output(&request.id, token(fencing.as_ref())).into());
    let end = v1::Trigger { state, output, receipt: Some(receipt), ..Default::default() };
    Life { request, deliveries: vec![v1::Delivery { token: fencing, ..Default::default() }], end }
}

#[test]
fn receipts_show_each_wrong_history() {
    fn fire(life: &mut Life, index: u64) {
        life.end.receipt.as_mut().unwrap().fired_index = index;
    }
    let cases: [Case<Life>; 11] = [
        (|_| (), &[]),
        (|lives| fire(&mut lives[1], 10), &[WAITS]),
        (|lives| lives[1].deliveries[0].token = None, &[WAITS]),
        (|lives| lives[1].deliveries[0].dependencies[0].output.clear(), &[WAITS]),
        (|lives| lives[1].end.output = "other".into(), &[WAITS]),
        (|lives| lives[1].end.set_state(TriggerState::Cancelled), &[WAITS]),
        (|lives| fire(&mut lives[2], 40), &[WAITS]),
        (|lives| lives[4].end.set_state(TriggerState::DeadLettered), &[WAITS]),
        (|lives| fire(&mut lives[4], 30), &[LIMIT]),
        (|lives| fire(&mut lives[3], 41), &[LIMIT]),
        (|lives| lives[2].end.set_state(TriggerState::Scheduled), &[GOES_ON]),
    ];
    for (number, (damage, expected)) in cases.into_iter().enumerate() {
        let lives = requests().into_iter().zip([10, 20, 50, 30, 40]);
        let mut lives: Vec<Life> = lives.map(|(request, index)| completed(request, index)).collect();
        lives[1].deliveries[0].dependencies = vec![result(A, TriggerState::Completed, lives[0].end.output.to_vec())];
        lives[2].deliveries[0].child_counts = Some(counts(true, [TriggerState::Completed; 2].into_iter()));
        damage(&mut lives);
        assert_eq!(promises(&receipts::check(&lives)), expected, "case {number}");
    }
}

#[test]
fn receipts_let_a_failure_free_one_of_several_slots() {
    for (limit, retry_of_first, first_token, expected) in
        [(2, false, 10, &[LIMIT][..]), (2, true, 10, &[]), (2, true, 35, &[LIMIT]), (1, true, 10, &[LIMIT])]
    {
        let concurrency = Some(v1::Concurrency { key: "k".into(), limit, strict: false });
        let keyed =
            |id: &str| v1::ScheduleRequest { id: id.into(), concurrency: concurrency.clone(), ..Default::default() };
        let mut lives = [("a", 10), ("b", 20), ("c", 30)].map(|(id, index)| completed(keyed(id), index));
        // The first two triggers end only after the third has fired.
        for life in &mut lives[..2] {
            life.end.receipt.as_mut().unwrap().log_index = 40;
        }
        lives[0].end.receipt.as_mut().unwrap().attempt = 1 + u32::from(retry_of_first);
        lives[0].deliveries[0].token = Some(v1::FencingToken { counter: first_token, ..Default::default() });
        assert_eq!(promises(&receipts::check(&lives)), expected, "{limit}, {retry_of_first}, {first_token}");
    }
}
