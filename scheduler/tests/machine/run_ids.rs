//! A run that carries its ids must have the same result as one for which apply reads the rows.

use scheduler::command::run_codec::encode_ids;
use scheduler::command::{ClearCompleted, CommandKind};
use scheduler::lane::{Generation, Position};
use scheduler::reply::{Refusal, Reply};
use scheduler::upgrade::LEVEL_0_2;

use crate::machine::harness::{Partition, at, complete, entry_at_level, retry, run, schedule};
use crate::machine::regressions::normal;

const IDS: [&str; 3] = ["a", "b", "c"];

fn position(place: usize) -> Position {
    at(2_000, Generation::new(1, place))
}

fn schedules() -> Vec<CommandKind> {
    IDS.map(|id| CommandKind::Schedule(schedule(id, 2_000))).into()
}

fn run_of_all(ids: &[&str]) -> CommandKind {
    let CommandKind::CompleteRun(mut command) = run(normal().number(), &[0, 1, 2].map(position)) else {
        unreachable!()
    };
    command.ids = encode_ids(ids.iter().copied());
    CommandKind::CompleteRun(command)
}

/// Fails if the cache misses a way to remove a row, or forgets a removal at a restart.
#[test]
fn a_row_that_ended_meanwhile_is_rejected() {
    let second = position(1).generation;
    let (lane, generation) = (normal().number(), position(2).generation.number());
    let clear =
        CommandKind::ClearCompleted(ClearCompleted { lane, due: 2_000, generation, ..ClearCompleted::default() });
    let ways = [vec![complete("b", second, 1)], vec![retry("b", second, 1)], vec![run(lane, &[position(1)]), clear]];
    for way in ways {
        let digests = [(&IDS[..], false), (&IDS[..], true), (&[][..], false)].map(|(ids, restarts)| {
            let mut replica = Partition::default();
            replica.at(1_000, schedules());
            replica.at(2_000, way.clone());
            if restarts {
                replica = Partition::of(replica.store);
            }
            let reply = replica.one(2_001, run_of_all(ids));
            assert_eq!(reply, Reply::RunDecided { rejected: vec![position(1)] }, "{way:?}");
            scheduler::verify::check_rows(&replica.store, &mut |problem| panic!("{problem:?}")).unwrap();
            replica.store.digest()
        });
        assert!(digests.iter().all(|digest| *digest == digests[0]), "{way:?}");
    }
}

#[test]
fn ids_count_from_feature_level_3_on() {
    let mut replica = Partition::default();
    replica.apply_bytes(1, entry_at_level(LEVEL_0_2, 1_000, schedules())).unwrap();
    let applied = replica.apply_bytes(2, entry_at_level(LEVEL_0_2, 2_000, vec![run_of_all(&["x"])])).unwrap();
    assert_eq!(applied.replies, [Reply::RunDecided { rejected: Vec::new() }]);
    let reply = replica.one(2_001, run_of_all(&["x"]));
    assert!(matches!(reply, Reply::Refused(Refusal::Invalid { field: "ids", .. })), "{reply:?}");
}

/// Fails if tests and the simulation no longer compare a run's ids with the rows.
#[cfg(feature = "planted-bugs")]
#[test]
fn a_wrong_id_halts_a_test_build() {
    let mut replica = Partition::default();
    replica.at(1_000, schedules());
    let entry = crate::machine::harness::entry(2_000, vec![run_of_all(&["a", "x", "c"])]);
    assert!(replica.apply_bytes(2, entry).unwrap_err().reason.contains("differ from its rows"));
}
