//! One example for each ending of a linked trigger, and for each event that meets links.

use scheduler::lane::{Class, TopicId};
use scheduler::read;
use scheduler::reply::ChildCounts;

use super::*;

const DAY: u64 = 86_400_000;

/// Returns a partition in which `x` has fired. It has two dependents, a parent that is not closed, and a successor.
fn around_x(wait_for_dead_letters: bool, strict: bool) -> Linked {
    Linked::with([
        new("parent", parent(wait_for_dead_letters)),
        new("x", Links { parent: "parent".into(), ..keyed("k", 1, strict) }),
        new("dependent", after("x")),
        new("anyway", after_any_end("x")),
        new("successor", keyed("k", 1, false)),
    ])
}

/// Returns the states of the triggers around `x`, and the pending, completed, failed and cancelled children.
fn neighbours(linked: &Linked) -> (String, [u32; 4]) {
    let ChildCounts { pending, completed, failed, cancelled, .. } = linked.get("parent").child_counts.unwrap();
    (linked.states("dependent anyway successor"), [pending, completed, failed, cancelled])
}

fn with(if_exists: IfExists, command: Schedule) -> CommandKind {
    CommandKind::Schedule(Schedule { if_exists: if_exists.into(), fingerprint: 2, ..command })
}

#[test]
fn a_success_lets_the_others_go_on_also_in_a_run() {
    for output in ["42", ""] {
        let mut linked = around_x(false, false);
        let (x, generation) = (linked.get("x"), linked.get("dependent").generation);
        match output {
            "" => linked.all([run(x.lane.number(), &[x.position]), run(x.lane.number(), &[x.position])]),
            _ => linked.complete("x", output),
        }
        assert_eq!(neighbours(&linked), ("Fired Fired Fired".into(), [0, 1, 0, 0]));
        assert_eq!(
            linked.dependencies("dependent"),
            [Dependency::ended("x".into(), TriggerStatus::Completed, output.into())]
        );
        assert_eq!((linked.get("x").output, linked.get("dependent").generation), (output.into(), generation));
        linked.all([new("later", after("x"))]);
        assert_eq!(linked.dependencies("later"), linked.dependencies("dependent"));
    }
}

#[test]
fn a_retry_or_a_snooze_keeps_the_others_waiting() {
    for snooze in [false, true] {
        let mut linked = around_x(false, false);
        linked.all([CommandKind::Retry(Retry {
            delivery: linked.report("x"),
            snooze,
            retry_after_ms: 50,
            ..Retry::default()
        })]);
        linked.pass(100);
        assert_eq!(neighbours(&linked), ("Blocked Blocked Blocked".into(), [1, 0, 0, 0]));
        assert_eq!(linked.get("successor").blocked_by.unwrap().concurrency_slot_holder_ids, ["x"]);
        linked.complete("x", "");
        assert_eq!(neighbours(&linked), ("Fired Fired Fired".into(), [0, 1, 0, 0]));
    }
}

#[test]
fn a_dead_letter_holds_only_those_that_wait_for_it_until_it_is_dropped_or_restarted() {
    for (is_patient, dead) in
        [(false, ("Blocked Fired Fired", [0, 0, 1, 0])), (true, ("Blocked Fired Blocked", [1, 0, 0, 0]))]
    {
        for end in [drop_dead("x"), with(IfExists::Restart, schedule("x", 0))] {
            let mut linked = around_x(is_patient, is_patient);
            linked.fail("x");
            assert_eq!(neighbours(&linked), (dead.0.into(), dead.1));
            assert_eq!(linked.dependencies("anyway")[0].outcome(), Some(TriggerStatus::DeadLettered));
            assert!(linked.get("x").blocks_others);
            linked.all([end]);
            assert_eq!(neighbours(&linked), ("Cancelled Fired Fired".into(), [0, 0, 1, 0]));
            assert_eq!(linked.get("dependent").last_error, "the dependency x was dropped");
        }
    }
}

#[test]
fn an_abort_or_a_cancellation_spreads_down_the_chain() {
    let mut linked = around_x(false, false);
    linked.all([new("second", after("dependent")), abort("x")]);
    assert_eq!(neighbours(&linked), ("Cancelled Fired Fired".into(), [0, 0, 0, 1]));
    assert_eq!(linked.get("dependent").last_error, "the dependency x was aborted");
    assert_eq!(linked.get("second").last_error, "the dependency dependent was cancelled");
    assert_eq!(linked.refused(new("late", after("x"))), link_problem("x", LinkProblem::FailedDependency));
}

#[test]
fn a_requeue_keeps_a_strict_slot_and_runs_nothing_twice() {
    for (strict, requeued) in [(true, "Fired Blocked"), (false, "Blocked Fired")] {
        let mut linked = around_x(false, strict);
        linked.fail("x");
        linked.complete("anyway", "");
        linked.all([requeue("x")]);
        assert_eq!((linked.states("x successor"), neighbours(&linked).1), (requeued.into(), [1, 0, 0, 0]));
        for id in if strict { ["x", "successor"] } else { ["successor", "x"] } {
            linked.complete(id, "");
        }
        assert_eq!(neighbours(&linked), ("Fired Completed Completed".into(), [0, 1, 0, 0]));
    }
}

#[test]
fn a_parent_accepts_children_until_its_counts_are_final() {
    let mut linked = Linked::with([new("p", parent(false)), new("a", child_of("p")), close("p")]);
    // The counts are checked after the commands of an entry.
    linked.all([
        CommandKind::Complete(Complete { delivery: linked.report("a"), ..Complete::default() }),
        new("b", child_of("p")),
    ]);
    assert!(linked.get("p").blocked_by.unwrap().waits_for_children);
    linked.fail("b");
    let counts = Some(ChildCounts { closed: true, completed: 1, failed: 1, ..ChildCounts::default() });
    linked.all([requeue("b")]);
    assert_eq!((linked.state("p"), linked.get("p").child_counts), ("Fired".into(), counts));
    assert_eq!(linked.refused(new("c", child_of("p"))), link_problem("p", LinkProblem::FinishedParent));
    assert_eq!(linked.entry(vec![close("p")]), [Reply::ChildrenClosed(counts)]);
    linked.complete("p", "");
    assert_eq!(linked.entry(vec![close("p")]), [Reply::ChildrenClosed(None)]);

    // The child of the earlier parent does not count for a later one with the same id.
    linked.all([with(IfExists::Restart, super::linked("p", 0, parent(false)))]);
    linked.complete("b", "");
    linked.all([close("p")]);
    assert_eq!((linked.state("p"), linked.get("p").child_counts.unwrap().total()), ("Fired".into(), 0));
}

/// Fails if the request id is remembered from the creation of the parent instead of from the request.
#[test]
fn a_duplicate_close_does_not_close_a_later_parent() {
    let mut linked = Linked::with([new("p", parent(false))]);
    linked.pass(2 * DAY);
    let CommandKind::CloseChildren(command) = close("p") else { unreachable!() };
    let command = CommandKind::CloseChildren(CloseChildren { request_id: Bytes::from_static(&[1; 16]), ..command });
    linked.all([command.clone()]);
    linked.complete("p", "");
    linked.all([with(IfExists::Restart, super::linked("p", 0, parent(false))), command]);
    assert_eq!(linked.state("p"), "Blocked");
}

#[test]
fn a_holder_that_has_not_fired_yields_and_keeps_its_due_time() {
    let mut linked =
        Linked::with([CommandKind::Schedule(linked("x", DAY, keyed("k", 1, false))), new("y", keyed("k", 1, false))]);
    assert_eq!(linked.states("x y"), "Blocked Fired");
    let counted = |linked: &Linked| {
        let minutes = read::minute_counts(&linked.partition.store).unwrap();
        minutes.iter().filter(|it| it.minute.as_millis() == DAY).map(|it| it.count).sum::<u64>()
    };
    let counts = read::topic_counts(&linked.partition.store, TopicId(0)).unwrap();
    assert_eq!((counted(&linked), counts.scheduled, counts.blocked), (1, 1, 1));
    linked.complete("y", "");
    let x = linked.get("x");
    assert_eq!((x.lane.class(), x.due.as_millis(), x.requested_due, counted(&linked)), (Class::Normal, DAY, None, 1));
    linked.pass(DAY);
    linked.complete("x", "");
    assert_no_links(&linked.partition.store);
}

#[test]
fn the_newest_trigger_sets_the_limit_and_stops_no_running_job() {
    let mut linked = Linked::with(["a", "b", "c"].map(|id| new(id, keyed("k", 1, false))));
    linked.all([new("d", keyed("k", 3, false))]);
    assert_eq!(linked.states("a b c d"), "Fired Fired Fired Blocked");
    linked.all([new("e", keyed("k", 2, false))]);
    linked.complete("a", "");
    assert_eq!(linked.states("b c d e"), "Fired Fired Blocked Blocked");
    linked.complete("c", "");
    assert_eq!(linked.states("b d e"), "Fired Fired Blocked");
}

#[test]
fn a_new_due_time_changes_the_place_in_a_key_and_skips_no_obstacle() {
    let key = || keyed("k", 1, false);
    let mut linked = Linked::with([new("a", key()), new("b", key()), new("c", key()), new("d", after("a"))]);
    linked.all([reschedule("b", DAY), run_now("d")]);
    linked.all([run_now("b"), run_now("c")]);
    assert_eq!(linked.states("b c d"), "Blocked Blocked Blocked");
    linked.complete("a", "");
    assert_eq!(linked.states("b c d"), "Blocked Fired Fired");
}

#[test]
fn a_replacement_must_repeat_the_links_and_keeps_its_dependents() {
    let links = Links { depends_on: vec!["a".into()], ..keyed("k", 1, false) };
    let mut linked = Linked::with([plain("a"), new("p", parent(false)), new("x", links.clone()), new("d", after("x"))]);
    let replace = |links| with(IfExists::Replace, Schedule { payload: "new".into(), ..super::linked("x", 0, links) });
    let key = |key, limit, strict| Links { concurrency: keyed(key, limit, strict).concurrency, ..links.clone() };
    for (other, field) in [
        (Links::default(), "depends_on"),
        (Links { ignore_failed_dependencies: true, ..links.clone() }, "ignore_failed_dependencies"),
        (Links { parent: "p".into(), ..links.clone() }, "parent"),
        (Links { options_as_parent: parent(false).options_as_parent, ..links.clone() }, "children"),
        (key("j", 1, false), "concurrency.key"),
        (key("k", 1, true), "concurrency.strict"),
    ] {
        let message = linked.refused(replace(other)).to_string();
        assert!(message.starts_with(&format!("{field}: expected the same")), "{message}");
    }
    linked.all([replace(key("k", 2, false))]);
    linked.complete("a", "");
    linked.complete("x", "");
    assert_eq!(linked.state("d"), "Fired");
}

#[test]
fn a_result_outlives_the_retention_and_the_id_of_its_dependency() {
    let mut linked = Linked::with([plain("a"), plain("b"), new("x", after("a b"))]);
    linked.complete("a", "first");
    linked.all([with(IfExists::Restart, schedule("a", 0))]);
    assert_eq!(linked.get("a").output, "");
    linked.complete("a", "second");
    linked.pass(8 * DAY);
    assert_eq!(linked.refused(new("y", after("a"))), link_problem("a", LinkProblem::UnknownDependency));
    linked.complete("b", "");
    assert_eq!((linked.state("x"), &linked.dependencies("x")[0].output[..]), ("Fired".into(), &b"first"[..]));
}

#[test]
fn the_late_policy_counts_from_the_own_due_time() {
    let x = Schedule { dead_letter_lateness_ms: 5_000, ..linked("x", 2_000, after("a")) };
    for (blocked_ms, state) in [(3_000, "Fired"), (9_000, "Aborted")] {
        let mut linked = Linked::with([plain("a"), CommandKind::Schedule(x.clone())]);
        linked.pass(blocked_ms);
        linked.complete("a", "");
        let view = linked.get("x");
        assert_eq!((view.due.as_millis(), view.requested_due.unwrap().as_millis()), (linked.now, 2_000));
        linked.entry(vec![CommandKind::SkipLate(SkipLate {
            namespace: NAMESPACE.into(),
            id: "x".into(),
            ..SkipLate::default()
        })]);
        assert_eq!(linked.state("x"), state);
    }
}

#[test]
fn a_pause_stops_firing_but_not_unblocking() {
    let mut linked = Linked::with([plain("a"), new("b", after("a")), new("c", after("b")), pause(1, true)]);
    linked.complete("a", "");
    assert_eq!(linked.states("b c"), "Scheduled Blocked");
    assert_eq!(invalid_field(linked.refused(skip("c"))), "generation");
    linked.all([pause(2, false)]);
    assert_eq!(linked.states("b c"), "Fired Blocked");
}

#[test]
fn links_and_outputs_are_ignored_below_the_fourth_level() {
    let apply = |links: Links, output: &'static str| {
        let mut partition = Partition::default();
        let report = report("a", scheduler::lane::Generation::new(1, 0), 1);
        let commands = vec![
            new("a", links.clone()),
            CommandKind::Schedule(linked("b", DAY, links.clone())),
            with(IfExists::Replace, linked("b", DAY, links)),
            CommandKind::Complete(Complete { delivery: report, output: output.into(), ..Complete::default() }),
        ];
        let replies = partition.apply_bytes(1, entry_at_level(3, 1_000, commands)).unwrap().replies;
        assert_eq!(partition.get("a").unwrap().state, TriggerStatus::Completed);
        assert!(partition.apply_bytes(2, entry_at_level(3, 1_000, vec![close("b")])).is_err());
        (replies, partition.store)
    };
    assert_eq!(apply(Links { parent: "unknown".into(), ..keyed("k", 0, true) }, "42"), apply(Links::default(), ""));
}
