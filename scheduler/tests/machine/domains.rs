//! Tests of the interface for business domains.

use bytes::Bytes;
use scheduler::command::*;
use scheduler::lane::Generation;
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::reply::{Refusal, Reply, TriggerStatus};
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_5, LEVEL_0_6};

use crate::machine::harness::{
    NAMESPACE, Partition, at, complete, entry, entry_at_level, receipt, report, retry, run, schedule,
};
use crate::machine::regressions::normal;
use crate::machine::stock::{COUNTED, DEAD_LETTERED};

fn business(body: String) -> CommandKind {
    CommandKind::Business(Business { namespace: NAMESPACE.into(), body: body.into() })
}

fn dead_lettered(replica: &Partition) -> usize {
    replica.store.rows().keys().filter(|key| key[0] == DEAD_LETTERED).count()
}

/// Returns a replica in which the user's `hold-` trigger has fired.
fn held(user: &str) -> (Partition, Generation) {
    let mut replica = Partition::default();
    replica.one(1_000, business("stock gift 9".into()));
    replica.one(2_000, business(format!("hold gift {user} 1000")));
    replica.at(3_000, vec![]);
    let generation = replica.get(&format!("hold-{user}")).unwrap().generation;
    (replica, generation)
}

/// Each command sees the writes of earlier commands in the same entry.
///
/// Fails if `Overlay::get` reads the base first.
#[test]
fn last_item_with_100_buyers_in_one_entry() {
    let mut replica = Partition::default();
    replica.one(1_000, business("stock gift 1".into()));
    let buyers = (0..100).map(|buyer| business(format!("buy gift user-{buyer}"))).collect();
    let replies = replica.at(2_000, buyers);
    assert_eq!(replies[0], Reply::Business(Bytes::from_static(b"sold")));
    let sold_out = Reply::Refused(Refusal::Business(Bytes::from_static(b"sold-out")));
    assert_eq!(replies[1..].iter().filter(|reply| **reply == sold_out).count(), 99);
    // Each rejected command had already written its buyer's row, which must be rolled back.
    let bought = replica.store.rows().keys().filter(|key| key[0] == 0x81).count();
    assert_eq!(bought, 1);
}

/// A replica without domains cannot interpret a business command.
#[test]
fn business_without_a_domain_halts() {
    let mut machine: Machine = Machine::new(scheduler::domain::NoDomain);
    let store = MemoryStore::default();
    let mut overlay = Overlay::new(&store);
    let halt = machine.apply(1, entry(1_000, vec![business("buy".into())]), &mut overlay).unwrap_err();
    assert!(halt.reason.contains("no domain is built in"), "{}", halt.reason);
}

/// A domain that writes to the scheduler's tables halts the replica instead of damaging them.
#[test]
fn a_domain_keeps_to_its_own_tables() {
    let mut replica = Partition::default();
    let halt = replica.apply_bytes(1, entry(1_000, vec![business("foreign".into())])).unwrap_err();
    assert!(halt.reason.contains("table tag Some(17)"), "{}", halt.reason);
}

/// The domain is notified once per dead letter, in the entry that creates it, and not of other outcomes.
///
/// Fails if `notify_if_dead_lettered` is not called for `Fail`, or notifies of every failed attempt.
#[test]
fn a_domain_is_notified_of_dead_letters() {
    let (mut replica, generation) = held("a");
    replica.one(4_000, retry("hold-a", generation, 1));
    assert_eq!(dead_lettered(&replica), 0, "one attempt of several");
    replica.at(100_000, vec![]);
    let fail = || CommandKind::Fail(Fail { delivery: report("hold-a", generation, 2), error: "never".into() });
    assert_eq!(receipt(&replica.one(100_001, fail())).outcome, TriggerStatus::DeadLettered);
    assert_eq!(dead_lettered(&replica), 1);
    let after = replica.get("after-a").unwrap();
    assert_eq!((after.state, after.due), (TriggerStatus::Scheduled, Timestamp::from_millis(101_001)));
    // A duplicate report is already decided, and the domain is not notified again.
    assert!(matches!(replica.one(200_000, fail()), Reply::AlreadyDecided(_)));
    assert_eq!(replica.get("after-a").unwrap().generation, after.generation);

    // A success causes no notification. The last failed attempt does.
    let (mut replica, generation) = held("b");
    replica.one(4_000, complete("hold-b", generation, 1));
    assert_eq!(dead_lettered(&replica), 0);
    let (mut replica, generation) = held("c");
    let mut time = 4_000;
    for attempt in 1.. {
        let reply = replica.one(time, retry("hold-c", generation, attempt));
        if receipt(&reply).outcome == TriggerStatus::DeadLettered {
            break;
        }
        assert_eq!(dead_lettered(&replica), 0, "attempt {attempt}");
        time = replica.get("hold-c").unwrap().retry_at.unwrap().as_millis();
    }
    assert_eq!(dead_lettered(&replica), 1);
}

/// A domain that rejects a dead letter halts the replica, with a reason that names the trigger.
///
/// Fails if the rejection becomes the reply to the report.
#[test]
fn a_domain_that_rejects_a_dead_letter_halts() {
    let (mut replica, generation) = held("stubborn");
    let fail = CommandKind::Fail(Fail { delivery: report("hold-stubborn", generation, 1), error: "never".into() });
    let index = replica.machine.applied_index() + 1;
    let halt = replica.apply_bytes(index, entry(4_000, vec![fail])).unwrap_err();
    assert!(halt.reason.contains("a business domain rejected the dead letter hold-stubborn"), "{}", halt.reason);
}

/// A domain can reschedule a trigger only until it fires, as the command can.
///
/// Fails if `DomainContext::reschedule` takes no place. Two versions in one entry would get the same generation.
#[test]
fn a_domain_moves_a_trigger_until_it_fires() {
    let mut replica = Partition::default();
    replica.one(1_000, business("stock gift 9".into()));
    replica.one(2_000, business("hold gift a 10000".into()));
    let first = replica.get("hold-a").unwrap().generation;
    let moves = vec![business("move a 20000".into()), business("move a 30000".into())];
    let moved = Reply::Business(Bytes::from_static(b"moved"));
    assert_eq!(replica.at(3_000, moves), [moved.clone(), moved]);
    let view = replica.get("hold-a").unwrap();
    assert_eq!((view.state, view.due), (TriggerStatus::Scheduled, Timestamp::from_millis(33_000)));
    // Each command uses one place, and each reschedule another.
    assert_eq!((view.generation.log_index(), view.generation.place_in_entry()), (3, 3));
    assert_ne!(view.generation, first);
    let late = replica.one(33_000, business("move a 1000".into()));
    assert_eq!(late, Reply::Refused(Refusal::Business(Bytes::from_static(b"too-late"))));
    assert_eq!(replica.get("hold-a").unwrap().state, TriggerStatus::Fired);
}

/// Domain counters are summed over commands and entries. A rejected command adds nothing and notifies no watcher.
///
/// Fails if `rollback` keeps effects, or if `add` overwrites.
#[test]
fn a_domain_counts_and_notifies_watchers() {
    let mut replica = Partition::default();
    let count = |delta: i64| business(format!("count tea {delta}"));
    replica.at(1_000, vec![count(5), count(-7)]);
    let index = replica.machine.applied_index() + 1;
    let applied = replica.apply_bytes(index, entry(2_000, vec![count(1), business("count none 9".into())])).unwrap();
    let changed = |id: &str| scheduler::reply::Effect::NotifyWatchers { namespace: NAMESPACE.into(), id: id.into() };
    assert_eq!(applied.effects, [changed("item tea")]);
    let rows: Vec<_> = replica.store.rows().iter().filter(|(key, _)| key[0] == COUNTED).collect();
    assert_eq!(rows.len(), 1);
    assert_eq!(scheduler::overlay::decode_counter(rows[0].1), -1);
}

/// Applies a run of three triggers, of which the first has ended already. Returns the reply, the number of buyers, and
/// the state of the last trigger.
fn run_with(level: u32, stock: u32, commands: &[&'static str]) -> (Reply, usize, TriggerStatus) {
    let mut replica = Partition::default();
    let schedules = ["a", "b", "c"].map(|id| CommandKind::Schedule(schedule(id, 2_000)));
    replica.apply_bytes(1, entry_at_level(level, 1_000, schedules.into())).unwrap();
    let positions = [0, 1, 2].map(|place| at(2_000, Generation::new(1, place)));
    let CommandKind::CompleteRun(mut all) = run(normal().number(), &positions) else { unreachable!() };
    all.business_commands = commands.iter().copied().map(Bytes::from).collect();
    let commands = vec![
        business(format!("stock gift {stock}")),
        run(normal().number(), &positions[..1]),
        CommandKind::CompleteRun(all),
    ];
    let reply = replica.apply_bytes(2, entry_at_level(level, 2_000, commands)).unwrap().replies.remove(2);
    let buyers = replica.store.rows().keys().filter(|key| key[0] == 0x81).count();
    (reply, buyers, replica.get("c").unwrap().state)
}

#[test]
fn a_run_applies_the_commands_of_its_new_successes_or_nothing() {
    let commands = ["buy gift a", "buy gift b", "buy gift c"];
    let decided = Reply::RunDecided { rejected: vec![at(2_000, Generation::new(1, 0))] };
    assert_eq!(run_with(LEVEL_0_6, 9, &commands), (decided.clone(), 2, TriggerStatus::Completed));
    assert_eq!(run_with(LEVEL_0_6, 9, &["", "", "buy gift c"]), (decided.clone(), 1, TriggerStatus::Completed));
    assert_eq!(run_with(LEVEL_0_5, 9, &commands), (decided, 0, TriggerStatus::Completed));
    let sold_out = Reply::Refused(Refusal::Business("sold-out".into()));
    assert_eq!(run_with(LEVEL_0_6, 1, &commands), (sold_out, 0, TriggerStatus::Fired));
    assert!(matches!(run_with(LEVEL_0_6, 9, &commands[1..]), (Reply::Refused(_), 0, TriggerStatus::Fired)));
}
