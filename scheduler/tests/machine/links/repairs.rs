//! Workflows that are sent again, and dead letters that are corrected.

use scheduler::upgrade::LEVEL_0_6;

use super::*;

const DAY: u64 = 86_400_000;

fn restart(id: &str, links: Links) -> CommandKind {
    CommandKind::Schedule(Schedule { if_exists: IfExists::Restart.into(), ..linked(id, 0, links) })
}

fn tomorrow(id: &str, links: Links) -> CommandKind {
    CommandKind::Schedule(linked(id, DAY, links))
}

#[test]
fn a_batch_and_a_transaction_end_like_their_calls_one_by_one() {
    let calls = vec![restart("charge", Links::default()), restart("ship", after("charge"))];
    let singly = calls.iter().map(|call| vec![call.clone()]).collect();
    for entries in [singly, vec![calls.clone()], vec![vec![CommandKind::Transact(transact(calls))]]] {
        let mut linked = Linked::with([plain("charge"), new("ship", after("charge")), new("mail", after("ship"))]);
        linked.fail("charge");
        entries.into_iter().for_each(|commands| linked.all(commands));
        assert_eq!(linked.states("charge ship mail"), "Fired Blocked Cancelled");
        linked.complete("charge", "");
        assert_eq!(linked.state("ship"), "Fired");
    }
}

#[test]
fn a_cancellation_that_is_still_spreading_misses_the_restarted_triggers() {
    let step = |number: usize| match number {
        0 => restart("0", Links::default()),
        _ => restart(&number.to_string(), after(&(number - 1).to_string())),
    };
    let mut linked = Linked::with((0..1_100).map(step));
    linked.fail("0");
    linked.all((0..1_100).map(step));
    assert_eq!((1..1_100).find(|number| linked.state(&number.to_string()) != "Blocked"), None);
}

#[test]
fn a_restart_waits_for_the_new_dependency_and_keeps_its_dependents() {
    let mut linked = Linked::with([plain("sum"), tomorrow("pay", after("sum")), new("log", after_any_end("pay"))]);
    linked.complete("sum", "old");
    linked.all([restart("sum", Links::default()), restart("pay", after("sum"))]);
    linked.complete("sum", "new");
    assert_eq!(linked.dependencies("pay")[0].output, "new");
    assert_eq!(linked.states("pay log"), "Fired Blocked");
}

/// Fails if `relink_parent_and_dependencies` looks up a dependency that has delivered its result and has expired.
#[test]
fn a_replacement_keeps_the_old_result_only_if_its_dependency_has_expired() {
    for (passed_ms, outcome) in [(DAY, TriggerStatus::Completed), (8 * DAY, TriggerStatus::DeadLettered)] {
        let pay = linked("pay", 30 * DAY, after_any_end("sum"));
        let mut linked = Linked::with([plain("sum"), CommandKind::Schedule(pay.clone())]);
        linked.fail("sum");
        linked.all([requeue("sum")]);
        linked.complete("sum", "");
        linked.pass(passed_ms);
        linked.all([CommandKind::Schedule(Schedule { if_exists: IfExists::Replace.into(), fingerprint: 2, ..pay })]);
        assert_eq!(linked.dependencies("pay")[0].outcome(), Some(outcome), "after {passed_ms} ms");
    }
}

#[test]
fn a_restart_cannot_make_a_cycle() {
    let mut linked = Linked::with([plain("a"), tomorrow("b", after("a")), new("c", after("b"))]);
    linked.complete("a", "");
    linked.all([restart("a", after("c"))]);
    assert_eq!(invalid_field(linked.refused(restart("b", after("a")))), "depends_on");

    let below = |id: &str| Links { parent: id.into(), ..parent(false) };
    linked.all([new("p", parent(false)), new("q", below("p"))]);
    // A child of a cancelled parent is stopped only after the commands of the entry.
    let replies = linked.entry(vec![cancel("p"), restart("p", below("q")), restart("q", below("p"))]);
    assert!(matches!(replies[2], Reply::Refused(Refusal::Invalid { field: "parent", .. })), "{replies:?}");
}

#[test]
fn the_search_for_a_cycle_is_bounded() {
    let mut linked = Linked::with([plain("a"), plain("b"), tomorrow("0", after("a"))]);
    linked.complete("a", "");
    let chain = (1..=1_001).map(|number| new(&number.to_string(), after(&(number - 1).to_string())));
    linked.all(chain.chain([restart("a", after("b"))]));
    assert_eq!(invalid_field(linked.refused(restart("0", after("a")))), "depends_on");
    linked.all([cancel("0"), restart("0", after("a"))]);
}

#[test]
fn a_corrected_dead_letter_keeps_its_place_in_a_strict_key() {
    let mut linked = Linked::with(["a", "b"].map(|id| new(id, keyed("k", 1, true))));
    linked.fail("a");
    linked.all([pause(1, true), restart("a", keyed("k", 1, true))]);
    linked.all([restart("a", keyed("k", 1, true)), pause(2, false)]);
    assert_eq!(linked.states("a b"), "Fired Blocked");
}

#[test]
fn a_shift_after_a_requeue_keeps_the_order_of_a_strict_key() {
    let mut linked = Linked::with(["a", "b"].map(|id| new(id, keyed("k", 1, true))));
    linked.fail("a");
    linked.pass(5_000);
    linked.all([pause(1, true), requeue("a")]);
    let shifts = ["b", "a"].map(|id| shift(id, linked.get(id).due.as_millis() + DAY));
    linked.all(shifts);
    assert_eq!(linked.states("a b"), "Scheduled Blocked");
}

fn strict_restart_at(id: &str, due: u64, limit: u32) -> CommandKind {
    CommandKind::Schedule(Schedule { if_exists: IfExists::Restart.into(), ..linked(id, due, keyed("k", limit, true)) })
}

#[test]
fn a_repaired_dead_letter_keeps_its_strict_slot_through_every_move() {
    let repairs = [vec![strict_restart_at("a", DAY, 1)], vec![pause(1, true), requeue("a")]];
    let moves = [shift("a", 2 * DAY), reschedule("a", 2 * DAY), strict_restart_at("a", 2 * DAY, 1)];
    for (repair, change) in repairs.iter().flat_map(|repair| moves.iter().map(move |change| (repair, change))) {
        let mut linked = Linked::with(["a", "b"].map(|id| new(id, keyed("k", 1, true))));
        linked.fail("a");
        linked.all(repair.clone());
        linked.all([change.clone(), pause(2, false), new("c", keyed("k", 1, true))]);
        assert_eq!(linked.states("a b c"), "Scheduled Blocked Blocked", "{repair:?} {change:?}");
        linked.all([run_now("a")]);
        linked.complete("a", "");
        assert_eq!(linked.states("b c"), "Fired Blocked", "{repair:?} {change:?}");
    }
}

#[test]
fn the_replacement_of_a_repaired_dead_letter_sets_the_limit() {
    let mut linked = Linked::with(["a", "b", "c"].map(|id| new(id, keyed("k", 1, true))));
    linked.fail("a");
    linked.all([strict_restart_at("a", DAY, 1), strict_restart_at("a", DAY, 2)]);
    assert_eq!(linked.states("a b c"), "Scheduled Fired Blocked");
}

#[test]
fn a_repaired_dead_letter_frees_its_slot_for_a_restarted_dependency() {
    let pay = Links { concurrency: keyed("k", 1, true).concurrency, ..after("sum") };
    let mut linked = Linked::with([new("sum", keyed("k", 1, true)), new("pay", pay.clone())]);
    linked.complete("sum", "");
    linked.fail("pay");
    linked.all([pause(1, true), requeue("pay")]);
    linked.all([restart("sum", keyed("k", 1, true)), restart("pay", pay), pause(2, false)]);
    assert_eq!(linked.states("sum pay"), "Fired Blocked");
}

#[test]
fn level_6_replays_the_shift_that_gave_up_a_strict_slot() {
    let mut partition = Partition::default();
    let mut apply = |index: u64, commands| {
        partition.apply_bytes(index, entry_at_level(LEVEL_0_6, index, commands)).unwrap();
        partition.get("a").unwrap()
    };
    let generation = apply(1, ["a", "b"].map(|id| new(id, keyed("k", 1, true))).into()).generation;
    let fail = CommandKind::Fail(Fail { delivery: report("a", generation, 1), error: "no".into() });
    assert!(apply(2, vec![fail, strict_restart_at("a", DAY, 1)]).blocked_by.is_none());
    assert!(apply(3, vec![shift("a", 2 * DAY)]).blocked_by.is_some());
}

#[test]
fn a_parent_lists_its_ended_children_and_only_a_search_of_all_states_finds_those_of_its_predecessor() {
    let mut linked = Linked::with([new("p", parent(false)), new("old", child_of("p")), tomorrow("a", child_of("p"))]);
    linked.all([cancel("p"), restart("p", parent(false)), plain("other")]);
    linked.all(["a", "b", "c"].map(|id| restart(id, child_of("p"))));
    ["other", "a"].into_iter().for_each(|id| linked.complete(id, "1"));
    let b = linked.get("b");
    linked.all([run(b.lane.number(), &[b.position]), abort("c"), close("p")]);
    assert_eq!(linked.get("p").child_counts.unwrap().completed, 2);
    let children = |linked: &Linked, states| {
        let labels = vec![Label { key: "parent".into(), value: "p".into() }];
        list(&linked.partition, ListQuery { states, labels, ..ListQuery::default() })
    };
    assert_eq!(children(&linked, vec![TriggerStatus::Completed]), ["a", "b"]);
    assert_eq!(children(&linked, Vec::new()), ["a", "b", "c"]);

    let labels = vec![Label { key: "parent".into(), value: "p".into() }];
    let search =
        ListQuery { labels, history: scheduler::read::HistoryUse::SearchedInNamedStates, ..ListQuery::default() };
    assert!(list(&linked.partition, search.clone()).iter().any(|id| id == "old"));
    assert_eq!(list(&linked.partition, ListQuery { states: vec![TriggerStatus::Aborted], ..search }), ["c"]);

    linked.pass(1);
    let p = linked.get("p");
    linked.all([run(p.lane.number(), &[p.position])]);
    assert_eq!(linked.state("p"), "Completed");
    assert_eq!(children(&linked, Vec::new()), ["a", "b", "c"]);
}
