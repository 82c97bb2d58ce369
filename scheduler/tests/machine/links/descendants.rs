//! Parents that are stopped, and what becomes of their descendants.

use scheduler::read;
use scheduler::upgrade::LEVEL_0_7;

use super::limits::finish;
use super::*;
use crate::machine::split;

const DAY: u64 = 86_400_000;

fn nested_in(id: &str) -> Links {
    Links { parent: id.into(), ..parent(false) }
}

fn restart(id: &str, links: Links) -> CommandKind {
    CommandKind::Schedule(Schedule { if_exists: IfExists::Restart.into(), ..linked(id, 0, links) })
}

fn count_in_state(partition: &Partition, ids: &[String], state: TriggerStatus) -> usize {
    ids.iter().filter(|id| partition.get(id).unwrap().state == state).count()
}

fn stored_follow_ups(partition: &Partition) -> u64 {
    let meta = read::meta(&partition.store).unwrap();
    meta.stored_follow_ups_end - meta.stored_follow_ups_start
}

#[test]
fn a_parent_that_is_stopped_in_any_way_stops_its_descendants_in_every_state() {
    for stop in [cancel("root"), abort("root"), abort("first")] {
        let mut linked = Linked::with([
            plain("first"),
            new("root", Links { depends_on: vec!["first".into()], ..parent(false) }),
            new("shop", nested_in("root")),
            new("fired", child_of("shop")),
            new("retrying", child_of("shop")),
            CommandKind::Schedule(super::linked("later", DAY, child_of("shop"))),
            new("anyway", Links { parent: "shop".into(), ..after_any_end("fired") }),
            new("done", child_of("shop")),
            new("outside", after("later")),
        ]);
        linked.complete("done", "");
        let delivery = linked.report("retrying");
        linked.all([CommandKind::Retry(Retry { delivery, retry_after_ms: DAY, ..Retry::default() })]);

        linked.entry(vec![stop]);
        assert_eq!(linked.states("root shop later anyway outside"), ["Cancelled"; 5].join(" "));
        assert_eq!(linked.states("fired retrying done"), "Aborted Aborted Completed");
        assert_eq!(linked.get("fired").last_error, "the parent shop was stopped");
        linked.all([abort("first")]);
        assert_no_links(&linked.partition.store);
    }
}

#[test]
fn a_dead_letter_stays_unless_it_was_requeued_before() {
    let mut linked = Linked::with([new("p", parent(true)), new("dead", child_of("p")), new("again", child_of("p"))]);
    linked.fail("dead");
    linked.fail("again");
    linked.all([requeue("again"), cancel("p")]);
    assert_eq!(linked.states("dead again"), "DeadLettered Aborted");
    linked.all([requeue("dead")]);
    linked.complete("dead", "");
    assert_no_links(&linked.partition.store);
}

#[test]
fn a_parent_of_level_7_leaves_its_children_alone() {
    let mut partition = Partition::default();
    let commands = vec![new("p", parent(false)), new("old", child_of("p"))];
    partition.apply_bytes(1, entry_at_level(LEVEL_0_7, 1_000, commands)).unwrap();
    let mut linked = Linked { partition, now: 1_000 };
    linked.all([new("new", child_of("p")), new("q", parent(false)), new("child", child_of("q"))]);
    assert_eq!(["p", "q"].map(|id| linked.get(id).children_left), [Some(2), None]);
    assert_eq!(read::children_left_by_stop(&linked.partition.store, NAMESPACE, "p").unwrap(), Some(2));
    linked.all([cancel("p")]);
    assert_eq!(linked.states("old new"), "Fired Fired");
}

#[test]
fn a_large_tree_is_stopped_over_entries_restarts_and_a_split_without_holding_up_others() {
    let mut linked = Linked::with([new("{a}root", parent(false)), plain("{b}1"), new("{b}2", after("{b}1"))]);
    let mut commands = Vec::new();
    let mut leaves = Vec::new();
    for shop in 0..50 {
        let shop = format!("{{a}}{shop}");
        commands.push(new(&shop, nested_in("{a}root")));
        for number in 0..63 {
            let leaf = format!("{shop}-{number}");
            commands.push(new(&leaf, child_of(&shop)));
            leaves.push(leaf);
        }
    }
    linked.all(commands);

    let complete = CommandKind::Complete(Complete { delivery: linked.report("{b}1"), ..Complete::default() });
    linked.entry(vec![cancel("{a}root"), complete]);
    assert_eq!(count_in_state(&linked.partition, &leaves, TriggerStatus::Aborted), 16 * 63);
    assert_eq!(stored_follow_ups(&linked.partition), 3);
    linked.entry(Vec::new());
    assert_eq!(linked.state("{b}2"), "Scheduled");

    let children = split::divide(&linked.partition.store).map(finish);
    let (whole, entries) = finish(linked.partition.store);
    assert_eq!(entries, 2);
    for partition in [&whole, &children[split::child_of("{a}")].0] {
        assert_eq!(count_in_state(partition, &leaves, TriggerStatus::Aborted), leaves.len());
    }
}

/// Fails without `stop_unblocked_descendants`: the second job of each key would get its slot, and fire.
#[test]
fn a_stop_that_takes_several_entries_lets_no_descendant_fire() {
    const KEYS: usize = 1_100;
    let mut linked = Linked::with([new("root", parent(false))]);
    for shop in ["first", "second"] {
        let job =
            |key| new(&format!("{shop}{key}"), Links { parent: shop.into(), ..keyed(&format!("{key}"), 1, false) });
        linked.all([new(shop, nested_in("root"))].into_iter().chain((0..KEYS).map(job)));
    }
    linked.entry(vec![cancel("root")]);
    while stored_follow_ups(&linked.partition) > 0 {
        linked.entry(Vec::new());
    }
    let queued: Vec<_> = (0..KEYS).map(|key| format!("second{key}")).collect();
    assert_eq!(count_in_state(&linked.partition, &queued, TriggerStatus::Cancelled), KEYS);
    assert_no_links(&linked.partition.store);
}

#[test]
fn an_unfinished_stop_misses_the_children_of_a_restarted_parent() {
    let child = |number: usize| CommandKind::Schedule(linked(&number.to_string(), DAY, child_of("p")));
    let mut linked = Linked::with([new("p", parent(false))].into_iter().chain((0..1_100).map(child)));
    linked.entry(vec![cancel("p")]);
    assert_eq!(linked.states("1023 1024"), "Cancelled Scheduled");
    let is_stopping = |namespace| read::has_unfinished_stop(&linked.partition.store, namespace).unwrap();
    assert_eq!([NAMESPACE, "other"].map(is_stopping), [true, false]);
    linked.all([restart("p", parent(false)), restart("0", child_of("p")), restart("1098", child_of("p"))]);
    assert_eq!(linked.states("0 1098 1099"), "Fired Fired Cancelled");
    linked.all([cancel("p")]);
    assert_no_links(&linked.partition.store);
}

#[test]
fn an_entry_stops_a_bounded_number_of_bytes() {
    let large = |number: usize| {
        let child = linked(&number.to_string(), 0, child_of("p"));
        CommandKind::Schedule(Schedule { payload: vec![7; 64 << 10].into(), ..child })
    };
    let mut linked = Linked::with([new("p", parent(false))].into_iter().chain((0..70).map(large)));
    linked.entry(vec![cancel("p")]);
    assert_eq!(linked.states("63 64"), "Aborted Fired");
}
