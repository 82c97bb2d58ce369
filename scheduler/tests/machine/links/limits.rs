//! Bad links, the limits on links and outputs, and more moves than one entry makes.

use scheduler::keys::IdHash;
use scheduler::read;
use scheduler::record::links::{self, ParentRow};
use scheduler::store::Write;

use super::*;
use crate::machine::split;

#[test]
fn bad_links_are_rejected_and_change_nothing() {
    let mut linked = Linked::with([new("p", parent(false)), plain("a"), plain("done")]);
    linked.complete("done", "");
    let many: Vec<_> = (0..33).map(|number| number.to_string()).collect();
    for (links, field) in [
        (after(&many.join(" ")), "depends_on"),
        (after("a a"), "depends_on"),
        (after("x"), "depends_on"),
        (after("é"), "depends_on"),
        (Links { parent: "p".into(), ..after("a") }, "depends_on"),
        (Links { parent: "p".into(), ..after("p") }, "depends_on"),
        (Links { ignore_failed_dependencies: true, ..Links::default() }, "ignore_failed_dependencies"),
        (child_of("x"), "parent"),
        (keyed("", 1, false), "concurrency.key"),
        (keyed("k", 0, false), "concurrency.limit"),
        (keyed("k", 101, false), "concurrency.limit"),
    ] {
        assert_eq!(invalid_field(linked.refused(new("x", links))), field);
    }
    for (command, id, problem) in [
        (new("x", after("a b")), "b", LinkProblem::UnknownDependency),
        (new("x", child_of("b")), "b", LinkProblem::UnknownParent),
        (new("x", child_of("a")), "a", LinkProblem::NotParent),
        (new("x", child_of("done")), "done", LinkProblem::FinishedParent),
        (close("a"), "a", LinkProblem::NotParent),
    ] {
        assert_eq!(linked.refused(command), link_problem(id, problem));
    }
    linked.all([new("x", Links { parent: "p".into(), ..after("done") })]);
}

#[test]
fn only_dependents_that_still_wait_count_towards_the_limit() {
    let dependents = (0..100).map(|number| new(&format!("d{number}"), after("a")));
    let mut linked = Linked::with([plain("a")].into_iter().chain(dependents));
    assert_eq!(linked.refused(new("x", after("a"))), link_problem("a", LinkProblem::TooManyDependents));
    linked.all([cancel("d7"), new("x", after("a"))]);
    assert_eq!(linked.refused(new("y", after("a"))), link_problem("a", LinkProblem::TooManyDependents));
    linked.complete("a", "");
    assert_eq!(linked.states("d0 d7 d99 x"), "Fired Cancelled Fired Fired");
}

#[test]
fn a_parent_has_at_most_a_million_children() {
    let mut linked = Linked::with([new("p", parent(false))]);
    let (store, key) = (&mut linked.partition.store, keys::parent_row(IdHash::of(NAMESPACE, "p")).to_vec());
    let mut row: ParentRow = links::get(store, &key).unwrap().unwrap();
    (row.counts.completed, row.counts.failed, row.counts.cancelled) = (999_997, 1, 1);
    store.write(vec![Write::Put { key, value: links::encode(&row) }]);
    linked.all([new("last", child_of("p"))]);
    assert_eq!(linked.refused(new("x", child_of("p"))), link_problem("p", LinkProblem::TooManyChildren));
}

#[test]
fn outputs_that_do_not_fit_beside_the_payload_are_omitted() {
    const MAX: usize = 64 << 10;
    let sealed = |bytes: usize| {
        [
            &encrypted_payload::PREFIX[..],
            &vec![7; bytes + encrypted_payload::OVERHEAD_BYTES - encrypted_payload::PREFIX.len()],
        ]
        .concat()
    };
    let omitted = |linked: &Linked, id| -> Vec<_> {
        let dependencies = linked.dependencies(id);
        assert!(dependencies.iter().all(|it| it.output_omitted == it.output.is_empty()));
        dependencies.iter().map(|it| it.output_omitted).collect()
    };
    let waits = || after("a b c never");
    let mut linked = Linked::with([plain("a"), plain("b"), plain("c"), plain("never"), new("x", waits())]);
    let too_large = Complete { delivery: linked.report("a"), output: vec![7; MAX + 1].into(), ..Complete::default() };
    assert_eq!(invalid_field(linked.refused(CommandKind::Complete(too_large))), "output");
    // The payload has 5 bytes. The outputs of `b` and `c` fill the rest exactly.
    linked.complete("c", "1");
    linked.complete("a", sealed(MAX));
    linked.complete("b", sealed(MAX - 6));
    linked.all([new("y", after("a b c")), reschedule("x", 86_400_000)]);
    linked.complete("never", "1");
    assert_eq!(
        (omitted(&linked, "x"), omitted(&linked, "y")),
        (vec![true, false, false, true], vec![true, false, false])
    );
    let larger =
        Schedule { payload: "hello!".into(), if_exists: IfExists::Replace.into(), ..super::linked("x", 0, waits()) };
    linked.all([CommandKind::Schedule(larger)]);
    assert_eq!(omitted(&linked, "x"), [true, false, true, true]);
}

/// Applies empty entries while moves are owed, each after a restart. Returns their number.
pub fn finish(store: MemoryStore) -> (Partition, usize) {
    let (mut partition, mut entries) = (Partition::of(store), 0);
    while read::meta(&partition.store).unwrap().stored_follow_ups_end > 0 {
        assert_verified(&partition.store);
        let (index, time) = (partition.machine.applied_index() + 1, partition.machine.watermark().as_millis());
        let owed = partition.apply_bytes(index, entry(time, Vec::new())).unwrap().has_unfinished_work;
        assert_eq!(owed, read::meta(&partition.store).unwrap().stored_follow_ups_end > 0);
        (partition, entries) = (Partition::of(partition.store), entries + 1);
    }
    assert_verified(&partition.store);
    (partition, entries)
}

#[test]
fn a_long_cascade_spans_entries_restarts_and_a_split() {
    const LENGTH: usize = 1_200;
    let id = |tag: &str, number: usize| format!("{{{tag}}}{number}");
    let mut linked = Linked::with([pause(1, true)]);
    for tag in ["a", "b"] {
        let parent_id = format!("{{{tag}}}parent");
        let link = |number: usize| match number {
            0 => child_of(&parent_id),
            _ => Links { parent: parent_id.clone(), ..after(&id(tag, number - 1)) },
        };
        let chain = (0..LENGTH).map(|number| new(&id(tag, number), link(number)));
        linked.all([new(&parent_id, parent(false))].into_iter().chain(chain).chain([close(&parent_id)]));
    }
    linked.entry(vec![cancel("{a}0"), cancel("{b}0")]);
    assert_eq!(linked.states("{a}512 {b}512 {a}513 {b}513"), "Cancelled Cancelled Blocked Blocked");

    let children = split::divide(&linked.partition.store).map(finish);
    let (whole, entries) = finish(linked.partition.store);
    assert_eq!(entries, 2);
    assert_ne!(split::child_of("{a}"), split::child_of("{b}"));
    for tag in ["a", "b"] {
        for partition in [&whole, &children[split::child_of(&id(tag, 0))].0] {
            let parent = partition.get(&format!("{{{tag}}}parent")).unwrap();
            assert_eq!((parent.blocked_by, parent.child_counts.unwrap().cancelled), (None, LENGTH as u32));
        }
    }
}

/// The moves of the 1,100 keys are stored. Commands then meet triggers whose follow-ups have not run.
#[test]
fn commands_do_not_pass_stored_follow_ups() {
    const KEYS: usize = 1_100;
    let of_key = |name: &str, key: usize| new(&format!("{{{key}}}{name}"), keyed(&key.to_string(), 1, false));
    let mut linked = Linked::with((0..KEYS).flat_map(|key| [of_key("first", key), of_key("second", key)]));
    linked.all([plain("{d}a"), new("{d}b", after("{d}a")), new("{d}c", after_any_end("{d}a"))]);
    linked.all([new("{p}", parent(false))]);
    let firsts: Vec<_> = (0..KEYS).map(|key| linked.get(&format!("{{{key}}}first"))).collect();
    let positions: Vec<_> = firsts.iter().map(|view| view.position).collect();
    let fail = CommandKind::Fail(Fail { delivery: linked.report("{d}a"), error: "no".into() });
    linked.entry(vec![run(firsts[0].lane.number(), &positions), fail, close("{p}")]);
    assert_eq!(linked.states("{1023}second {1024}second {d}c {p}"), "Scheduled Blocked Blocked Blocked");
    for child in split::divide(&linked.partition.store) {
        assert!(read::meta(&child).unwrap().stored_follow_ups_end > 0);
        finish(child);
    }

    let restart = Schedule { if_exists: IfExists::Restart.into(), ..schedule("{d}a", 0) };
    linked.all([
        of_key("third", 1_099),
        cancel("{1098}second"),
        CommandKind::Schedule(restart),
        new("{p}1", child_of("{p}")),
    ]);
    assert_eq!(linked.states("{1099}second {1099}third {p}"), "Fired Blocked Blocked");
    assert_eq!(linked.states("{d}a {d}b {d}c"), "Fired Cancelled Fired");
}

#[test]
fn an_entry_moves_a_bounded_number_of_bytes() {
    let large = |id: String, key: usize| {
        CommandKind::Schedule(Schedule {
            payload: vec![7; 64 << 10].into(),
            ..linked(&id, 0, keyed(&key.to_string(), 1, false))
        })
    };
    let mut linked =
        Linked::with((0..70).flat_map(|key| [large(format!("a{key}"), key), large(format!("b{key}"), key)]));
    linked.entry((0..70).map(|key| abort(&format!("a{key}"))).collect());
    assert_eq!(linked.states("b63 b64"), "Scheduled Blocked");
    linked.all([]);
    assert_eq!(linked.state("b69"), "Fired");
}
