//! Tests of keep, replace and Transact that the model does not cover, mainly request ids.

use bytes::Bytes;
use scheduler::command::*;
use scheduler::reply::{Refusal, Reply, TriggerStatus};

use crate::machine::harness::*;

const DAY: u64 = 86_400_000;

/// Returns a Schedule whose fingerprint is the length of its payload.
fn with(id: &str, if_exists: IfExists, payload: &'static str) -> Schedule {
    let fingerprint = payload.len() as u64;
    Schedule { if_exists: if_exists.into(), payload: payload.into(), fingerprint, ..schedule(id, 9 * DAY) }
}

fn replace(request: Bytes, payload: &'static str) -> CommandKind {
    CommandKind::Schedule(Schedule { request_id: request, ..with("a", IfExists::Replace, payload) })
}

fn payload(replica: &Partition, id: &str) -> Bytes {
    replica.get(id).unwrap().content.unwrap().payload
}

/// Fails if a late duplicate undoes a later replacement, whether the original created the trigger or replaced it.
#[test]
fn replace_answered_twice() {
    let mut replica = Partition::default();
    let requests = [(1, "one"), (2, "second"), (3, "the third")];
    let requests = requests.map(|(number, text)| replace(request(number, 1_000), text));
    let first = requests.clone().map(|command| receipt(&replica.one(1_000, command)).clone());
    let [created, replaced, _] = requests.map(|command| replica.one(2_000, command));
    assert_eq!(created, Reply::Scheduled { receipt: first[0].clone(), replayed: true, local_time: None });
    assert_eq!(replaced, Reply::KeptOrReplaced { receipt: first[1].clone(), replayed: true, local_time: None });
    assert_eq!(payload(&replica, "a"), "the third");
    assert_eq!(replica.get("a").unwrap().generation, first[2].generation);

    let other = replica.one(2_000, replace(request(1, 1_000), "other content"));
    assert!(matches!(other, Reply::Refused(Refusal::Invalid { field: "request_id", .. })), "{other:?}");
    // After the trigger has fired, a duplicate is still answered, but a new request is rejected.
    assert!(matches!(
        replica.one(9 * DAY - 1, replace(Bytes::from_static(&[4; 16]), "last")),
        Reply::KeptOrReplaced { .. }
    ));
    let again = replica.one(9 * DAY, replace(Bytes::from_static(&[4; 16]), "last"));
    assert!(matches!(again, Reply::KeptOrReplaced { replayed: true, .. }), "{again:?}");
    assert!(matches!(replica.one(9 * DAY, replace(Bytes::new(), "x")), Reply::Refused(Refusal::AlreadyFired(_))));
}

#[test]
fn a_replacement_can_require_a_generation() {
    let expecting = |expected_generation, number, payload| {
        let request_id = request(number, 1_000);
        CommandKind::Schedule(Schedule { expected_generation, request_id, ..with("a", IfExists::Replace, payload) })
    };
    let mut replica = Partition::default();
    assert_eq!(replica.one(1_000, expecting(7, 1, "missing")), Reply::Refused(Refusal::NotFound));
    let first = receipt(&replica.one(1_000, expecting(0, 2, "one"))).generation.number();
    let second = receipt(&replica.one(1_000, expecting(first, 3, "second"))).generation.number();

    let duplicate = replica.one(1_000, expecting(first, 3, "second"));
    assert!(matches!(duplicate, Reply::KeptOrReplaced { replayed: true, .. }), "{duplicate:?}");
    let outdated = replica.one(1_000, expecting(first, 4, "outdated"));
    assert_eq!(outdated, Reply::Refused(Refusal::VersionMismatch { expected: first, found: second }));
    assert_eq!(payload(&replica, "a"), "second");

    let mut upgrading = Partition::default();
    upgrading.apply_bytes(1, entry_at_level(7, 1_000, vec![expecting(7, 1, "one")])).unwrap();
    assert_eq!(payload(&upgrading, "a"), "one", "a node of the previous release ignores the field");
}

/// Fails if the operations before a rejected one are not rolled back.
#[test]
fn all_or_nothing() {
    let mut replica = Partition::default();
    replica.at(1_000, ["a-{t}", "b-{t}"].map(|id| CommandKind::Schedule(with(id, IfExists::Same, "old"))).into());
    let before = (replica.get("a-{t}"), replica.get("b-{t}").unwrap());
    let both = transact([cancel("a-{t}"), CommandKind::Schedule(with("b-{t}", IfExists::Same, "other"))]);
    let refusal = Box::new(Refusal::AlreadyExists(before.1.receipt.clone()));
    assert_eq!(
        replica.one(2_000, CommandKind::Transact(both)),
        Reply::Refused(Refusal::Operation { index: 1, refusal })
    );
    assert_eq!((replica.get("a-{t}"), replica.get("b-{t}").unwrap()), before);
}

#[test]
fn a_duplicate_transact_gets_its_first_answer_and_no_part_is_applied_twice() {
    let mut replica = Partition::default();
    replica.at(1_000, ["a", "b", "kept"].map(|id| CommandKind::Schedule(with(id, IfExists::Same, "old"))).into());
    let operations = [
        cancel("a"),
        CommandKind::Schedule(with("b", IfExists::Replace, "newer")),
        CommandKind::Schedule(with("c", IfExists::Same, "new")),
        CommandKind::Schedule(with("kept", IfExists::Keep, "other")),
    ];
    // A request id without a time, used long after the kept trigger was created.
    let (id, now) = (Bytes::from_static(&[1; 16]), 2 * DAY);
    let command = CommandKind::Transact(Transact { request_id: id.clone(), ..transact(operations) });
    let receipts = |reply: Reply| match reply {
        Reply::Transacted { replies, replayed } => (replies.iter().map(receipt).cloned().collect::<Vec<_>>(), replayed),
        other => panic!("{other:?}"),
    };
    let (first, replayed) = receipts(replica.one(now, command.clone()));
    assert_eq!((first[0].outcome, replayed), (TriggerStatus::Cancelled, false));
    replica.one(now, CommandKind::Schedule(with("b", IfExists::Replace, "the newest")));
    assert_eq!(receipts(replica.one(now, command.clone())), (first, true));

    let reused = replica.one(now, CommandKind::Transact(Transact { request_id: id, ..transact([cancel("c")]) }));
    assert!(matches!(reused, Reply::Refused(Refusal::Invalid { field: "request_id", .. })), "{reused:?}");
    // One of the rows evicts the request.
    for number in 2..34 {
        let request = Bytes::from(vec![number; 16]);
        replica.one(
            now,
            CommandKind::Schedule(Schedule { request_id: request, ..with("b", IfExists::Replace, "the newest") }),
        );
    }
    assert!(matches!(replica.one(now, command), Reply::Refused(Refusal::RequestTooOld { .. })));
    assert_eq!(payload(&replica, "b"), "the newest");
    assert_eq!(payload(&replica, "kept"), "old");
}

/// Fails if a replica applies a level 1 entry differently from the first release.
#[test]
fn below_level_2_the_new_fields_do_nothing_and_transact_halts() {
    let mut replica = Partition::default();
    let traced = Schedule { traceparent: "00-1-2-01".into(), ..with("a", IfExists::Replace, "old") };
    let entry = entry_at_level(1, 1_000, vec![CommandKind::Schedule(traced), replace(Bytes::new(), "other")]);
    let replies = replica.apply_bytes(1, entry).unwrap().replies;
    assert!(matches!(replies[1], Reply::Refused(Refusal::AlreadyExists(_))), "{replies:?}");
    assert_eq!(replica.get("a").unwrap().content.unwrap().traceparent, "");
    assert!(
        replica.apply_bytes(2, entry_at_level(1, 1_000, vec![CommandKind::Transact(transact([cancel("a")]))])).is_err()
    );
}
