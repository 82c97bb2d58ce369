//! A trigger that waits for a retry holds up neither a key with several slots nor a restart of its id.

use scheduler::read;
use scheduler::upgrade::LEVEL_0_7;

use super::*;

const HOUR: u64 = 3_600_000;

fn in_key(ids: &str, limit: u32, strict: bool) -> Vec<CommandKind> {
    ids.split(' ').map(|id| new(id, keyed("k", limit, strict))).collect()
}

fn retry_in_an_hour(linked: &Linked, id: &str) -> CommandKind {
    CommandKind::Retry(Retry { delivery: linked.report(id), retry_after_ms: HOUR, ..Retry::default() })
}

fn restart(id: &str, links: Links) -> CommandKind {
    CommandKind::Schedule(Schedule { if_exists: IfExists::Restart.into(), fingerprint: 2, ..linked(id, 0, links) })
}

/// Postpones the trigger's retry in its present position.
fn postpone(linked: &Linked, id: &str) -> CommandKind {
    let position = linked.get(id).position;
    let generation = position.generation.number();
    let due_ms = position.due.as_millis();
    CommandKind::PostponeRetry(PostponeRetry { namespace: NAMESPACE.into(), id: id.into(), generation, due_ms })
}

/// Returns a key with two slots, in which `a` and `b` have failed, and `c` and `d` run.
fn with_two_blocked_retries() -> Linked {
    let mut linked = Linked::with(in_key("a b c d", 2, false));
    linked.all([retry_in_an_hour(&linked, "a"), retry_in_an_hour(&linked, "b")]);
    assert_eq!(linked.states("a b c d"), "Blocked Blocked Fired Fired");
    linked
}

#[test]
fn a_failure_frees_the_slot_and_the_retry_waits_for_one() {
    let mut linked = with_two_blocked_retries();
    let before = linked.get("a");
    assert_eq!((before.state, before.failed_attempts), (TriggerStatus::Retrying, 1));
    assert_eq!(before.retry_at.unwrap().as_millis(), before.receipt.decided_at.as_millis() + HOUR);
    assert!(read::has_blocked_trigger(&linked.partition.store, before.topic_id).unwrap());

    linked.pass(2 * HOUR);
    assert_eq!(linked.entry(vec![retry_in_an_hour(&linked, "a")]), [Reply::Superseded]);
    linked.complete("c", "");
    assert_eq!(linked.states("a b"), "Retrying Blocked");
    assert_eq!(linked.get("a").due, before.due, "a deadline counts from the first due time");

    for id in ["a", "b", "d"] {
        linked.complete(id, "");
    }
    assert_no_links(&linked.partition.store);
}

#[test]
fn an_earlier_job_takes_the_slot_of_a_retry_without_shortening_its_backoff() {
    let mut linked = Linked::with(in_key("a b", 2, false));
    linked.all([retry_in_an_hour(&linked, "a")]);
    let retry_at = linked.get("a").retry_at;
    assert_eq!(linked.state("a"), "Retrying");

    linked.all(in_key("c", 2, false));
    assert_eq!(linked.states("a b c"), "Blocked Fired Fired");
    linked.complete("c", "");
    assert_eq!((linked.state("a"), linked.get("a").retry_at), ("Retrying".into(), retry_at));
}

#[test]
fn retry_now_moves_a_retry_ahead_in_the_queue_but_takes_no_slot_in_use() {
    let mut linked = with_two_blocked_retries();
    linked.all([retry_now("b")]);
    assert_eq!(linked.states("a b"), "Blocked Blocked");
    linked.complete("c", "");
    assert_eq!(linked.states("a b"), "Blocked Retrying");
    assert!(linked.get("b").retry_at.unwrap().as_millis() <= linked.now);
}

#[test]
fn every_ending_takes_a_blocked_retry_out_of_the_queue() {
    for ending in [vec![abort("a")], vec![pause(1, true), skip("a")], vec![restart("a", Links::default())]] {
        let mut linked = with_two_blocked_retries();
        linked.all(ending);
        linked.complete("c", "");
        assert_eq!(linked.state("b"), "Retrying");
    }
}

#[test]
fn a_failing_job_keeps_a_single_or_strict_slot() {
    for (limit, strict) in [(1, false), (2, true)] {
        let mut linked = Linked::with(in_key("a b c", limit, strict));
        linked.all([retry_in_an_hour(&linked, "a")]);
        linked.all(in_key("d", limit, strict));
        assert_eq!(linked.states("a c d"), "Retrying Blocked Blocked");
    }
}

#[test]
fn a_job_that_is_returned_at_once_keeps_its_slot() {
    let mut linked = Linked::with(in_key("a b c", 2, false));
    let returned = Retry { delivery: linked.report("a"), snooze: true, retry_immediately: true, ..Retry::default() };
    linked.all([CommandKind::Retry(returned)]);
    assert_eq!(linked.states("a c"), "Retrying Blocked");
}

#[test]
fn a_retry_from_before_the_upgrade_keeps_its_slot_and_its_backoff() {
    let mut linked = Linked { partition: Partition::default(), now: 1_000 };
    linked.partition.apply_bytes(1, entry_at_level(LEVEL_0_7, linked.now, in_key("a b c", 2, false))).unwrap();
    let failure = entry_at_level(LEVEL_0_7, linked.now, vec![retry_in_an_hour(&linked, "a")]);
    linked.partition.apply_bytes(2, failure).unwrap();

    linked.all(in_key("d", 2, false));
    assert_eq!(linked.states("a b c d"), "Retrying Fired Blocked Blocked");
}

#[test]
fn a_restart_aborts_a_waiting_retry_and_inherits_only_a_strict_slot() {
    for (strict, expected) in [(true, "Fired Blocked Cancelled"), (false, "Blocked Fired Cancelled")] {
        let mut linked = Linked::with(in_key("a b", 1, strict));
        linked.all([new("dependent", after("a")), retry_in_an_hour(&linked, "a")]);
        linked.all([restart("a", keyed("k", 1, strict))]);
        assert_eq!(linked.states("a b dependent"), expected);
    }
}

#[test]
fn a_fired_retry_can_be_restarted_after_its_postponement() {
    for (limit, strict, expected) in
        [(1, true, "Fired Blocked"), (1, false, "Blocked Fired"), (2, false, "Fired Fired")]
    {
        let mut linked = Linked::with(in_key("a b", limit, strict));
        linked.all([retry_in_an_hour(&linked, "a")]);
        linked.pass(HOUR);
        assert!(matches!(linked.refused(restart("a", keyed("k", limit, strict))), Refusal::AlreadyFired(_)));
        linked.all([postpone(&linked, "a")]);
        linked.all([restart("a", keyed("k", limit, strict))]);
        assert_eq!(linked.states("a b"), expected);
    }
}

#[test]
fn a_postponed_retry_that_nothing_replaces_runs_a_little_later() {
    let mut linked = Linked::with(in_key("a b", 2, false));
    linked.all([postpone(&linked, "b"), retry_in_an_hour(&linked, "a")]);
    assert_eq!(linked.state("b"), "Fired", "a first attempt is not postponed");
    linked.pass(HOUR);
    let postponement = postpone(&linked, "a");
    linked.all([postponement.clone()]);
    assert_eq!(linked.entry(vec![retry_in_an_hour(&linked, "a")]), [Reply::Superseded]);

    linked.pass(5_000);
    // A worker may hold the retry by now, so a repeated command must leave it alone.
    linked.all([postponement]);
    assert_eq!(linked.get("a").failed_attempts, 1);
    linked.all([retry_in_an_hour(&linked, "a")]);
}
