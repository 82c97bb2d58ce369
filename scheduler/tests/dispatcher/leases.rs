//! Tests of the dispatcher's leases and outcomes.

use super::store::REFUSED;
use super::world::*;
use bytes::Bytes;
use scheduler::command::{CommandKind, TopicSettings, run_codec};
use scheduler::dispatcher::{Delivery, Hello, OutcomeReporterId, OutcomeVerdict, SessionId, WorkResult};
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp, Uptime};

/// Fails if `adopt` does not hold the position. The row would be read and dispatched again.
#[test]
fn hello_adopts_leases_so_running_work_is_not_redelivered() {
    let (mut w, topic) = with_topic();
    for n in 0..20 {
        w.schedule(topic, Class::Normal, 2_000, &format!("n-{n:02}"), "");
    }
    w.open("a", "shop", &["send"], 8);
    w.advance(2_000);
    let working: Vec<_> = w.poll().into_iter().map(|(_, delivery)| delivery).collect();
    assert_eq!(working.len(), 8);

    w.new_term();
    w.wait(10);
    let mut hello = w.hello("a", "shop", &["send"], 12);
    hello.held_leases = working[..6].iter().map(held).collect();
    // Leases of another namespace, another cluster epoch or an unknown id are not adopted.
    let mut foreign = held(&working[6]);
    foreign.namespace = "other".into();
    let mut forged = held(&working[6]);
    forged.token.epoch += 1;
    let mut unknown = held(&working[6]);
    unknown.id = "nothing".into();
    // The last lease is listed twice, and adopted once.
    hello.held_leases.extend([foreign, forged, unknown, held(&working[5])]);
    let welcome = w.open_with(hello);
    assert_eq!(welcome.adopted, working[..6].iter().map(held).collect::<Vec<_>>());
    let a = welcome.session;
    // During the grace period, nothing is delivered that the old leader may have delivered.
    assert_eq!(ids(&w.settle()), [""; 0]);
    w.wait(489);
    assert_eq!(ids(&w.settle()), [""; 0]);
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(2_500)));
    // Afterwards the rest is delivered, within the credit that the adopted leases leave.
    w.wait(1);
    let rest = w.settle();
    assert_eq!(ids(&rest), ["n-06", "n-07", "n-08", "n-09", "n-10", "n-11"]);
    assert!(rest.iter().all(|(_, d)| d.token.term == 2 && d.row.attempt == 1));
    // Adopted work is completed with its old token, and counts.
    w.complete(a, &working[..6]);
    let done = w.settle();
    assert_eq!(ids(&done), ["n-12", "n-13", "n-14", "n-15", "n-16", "n-17"]);
    assert!(w.results.iter().all(|(_, r)| r.verdict == OutcomeVerdict::Accepted), "{:?}", w.results);
    assert_eq!(w.store.completed.len(), 6);
}

#[test]
fn an_inherited_job_with_a_concurrency_key_waits_longer_and_delays_only_its_shard() {
    let (mut w, topic) = with_topic();
    for (id, shard) in [("keyed-held", "a"), ("keyed-lost", "b"), ("after-held", "a"), ("after-lost", "b"), ("c", "c")]
    {
        w.schedule(topic, Class::Normal, 2_000, id, shard);
    }
    w.schedule(topic, Class::Normal, 2_500, "keyed-new", "d");
    w.open("slow", "shop", &["send"], 2);
    w.advance(2_000);
    let running = w.poll().remove(0).1;

    w.new_term();
    w.open("fast", "shop", &["send"], 10);
    w.advance(2_500);
    assert_eq!(ids(&w.settle()), ["c", "keyed-new"]);
    let mut hello = w.hello("slow", "shop", &[], 1);
    hello.held_leases = vec![held(&running)];
    assert_eq!(w.open_with(hello).adopted.len(), 1);
    assert_eq!(ids(&w.settle()), ["after-held"]);
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(3_000)));
    w.wait(500);
    assert_eq!(ids(&w.settle()), ["keyed-lost", "after-lost"]);
}

/// Fails if `push_head` holds back every row during the grace period, not only those fired before `first_index`.
#[test]
fn triggers_that_fire_in_this_term_skip_the_grace_period() {
    let mut w = world();
    let (old, new) = (w.topic("shop", "old"), w.topic("shop", "new"));
    w.schedule(old, Class::Normal, 2_000, "old", "");
    w.schedule(new, Class::Normal, 3_000, "new", "");
    w.advance(2_000);
    w.new_term();
    w.open("a", "shop", &["old", "new"], 10);
    w.advance(3_000);
    (w.now, w.up) = (Timestamp::from_millis(2_100), Uptime::from_millis(2_100));
    assert_eq!(ids(&w.poll()), ["new"]);
    w.wait(400);
    assert_eq!(ids(&w.poll()), ["old"]);
}

/// Fails if `deliver_topic` dispatches rows of the new term before it knows the work in flight. Two would run despite a
/// limit of one.
#[test]
fn a_bound_holds_while_executors_come_back() {
    let mut w = world();
    let topic =
        w.topic_with("shop", "send", TopicSettings { concurrency_per_partition: 1, ..TopicSettings::default() });
    w.schedule(topic, Class::Normal, 2_000, "old", "");
    w.schedule(topic, Class::Normal, 3_000, "new", "");
    w.open("a", "shop", &["send"], 8);
    w.advance(2_000);
    let working: Vec<_> = w.poll().into_iter().map(|(_, delivery)| delivery).collect();
    assert_eq!(working.len(), 1);

    w.new_term();
    w.open("b", "shop", &["send"], 8);
    w.advance(3_000);
    (w.now, w.up) = (Timestamp::from_millis(2_100), Uptime::from_millis(2_100));
    assert_eq!(ids(&w.poll()), [""; 0]);
    let mut hello = w.hello("a", "shop", &["send"], 8);
    hello.held_leases = working.iter().map(held).collect();
    let a = w.open_with(hello).session;
    w.wait(1_000);
    assert_eq!(ids(&w.settle()), [""; 0]);
    w.complete(a, &working);
    assert_eq!(ids(&w.settle()), ["new"]);
}

/// Fails if `give_up` reports attempt 1 instead of the lease's attempt, or if `expire` only takes the row back.
#[test]
fn a_trigger_whose_executor_dies_every_time_reaches_the_dead_letters() {
    let (mut w, topic) = with_topic();
    let poison = w.schedule(topic, Class::Normal, 2_000, "poison", "");
    w.advance(2_000);
    let mut attempts = Vec::new();
    // First the executor is killed, and its lease expires.
    let a = w.open("a-1", "shop", &["send"], 10);
    attempts.extend(w.settle().iter().map(|(_, d)| d.row.attempt));
    w.d.close_session(a);
    w.open("a-2", "shop", &["send"], 10);
    assert!(w.settle().is_empty(), "the lease runs on: the executor may only have lost its stream");
    w.wait(29_999);
    assert!(w.settle().is_empty());
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(32_000)));
    w.wait(1);
    w.settle();
    w.advance(33_000);
    let second = w.settle();
    attempts.extend(second.iter().map(|(_, d)| d.row.attempt));
    // Then the leader fails too, and the executor reconnects without the lease. The new leader delivers the same
    // attempt.
    w.new_term();
    w.open("a-2", "shop", &["send"], 10);
    w.wait(500);
    let again = w.settle();
    assert_eq!(again.iter().map(|(_, d)| d.row.attempt).collect::<Vec<_>>(), [2]);
    // Then the executor crashes and restarts at once. Its hello lists no leases, which ends the attempt.
    w.open("a-2", "shop", &["send"], 10);
    w.settle();
    w.advance(34_000);
    attempts.extend(w.settle().iter().map(|(_, d)| d.row.attempt));
    w.open("a-2", "shop", &["send"], 10);
    w.settle();
    w.advance(35_000);
    assert!(w.settle().is_empty());
    assert_eq!(attempts, [1, 2, 3]);
    assert_eq!(w.store.dead, [poison]);
}

/// Fails if `deadline`, `grace_end` or `again` uses replicated time. Leases would expire when that time jumps, and a
/// new leader would dispatch nothing while it stands still.
#[test]
fn durations_follow_the_monotonic_clock() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    w.schedule(topic, Class::Normal, 2_000, "y", "");
    let a = w.open("a", "shop", &["send"], 1);
    w.advance(2_000);
    let working = of(&w.settle(), a);
    // An operator accepts a clock that is a day ahead. That must not age the lease.
    w.now = w.now.after(Delay::from_days(1));
    w.settle();
    assert_eq!(w.status().lost_lease_count, 0);
    w.report(a, &working, success());
    w.poll();
    w.refuse();
    // From here on, replicated time stands still because the clocks were set back.
    let stands_at = w.now;
    w.wait(100);
    w.now = stands_at;
    w.settle();
    assert_eq!((w.results.pop().unwrap().1.verdict, w.store.completed.len()), (OutcomeVerdict::Accepted, 1));
    w.new_term();
    let a = w.open("a", "shop", &["send"], 1);
    assert!(w.settle().is_empty());
    w.wait(500);
    w.now = stands_at;
    let working = of(&w.settle(), a);
    assert_eq!((working.len(), &*working[0].row.id), (1, "y"));
    w.wait(30_000);
    w.now = stands_at;
    w.settle();
    assert_eq!(w.status().lost_lease_count, 1);
}

/// An executor of the previous term reports that its work had no effect. Meanwhile another executor may have done it.
///
/// Fails if that report ends the trigger although the executor no longer holds the lease.
#[test]
fn a_report_of_no_effect_counts_only_from_the_lease_holder() {
    for adopted in [false, true] {
        let (mut w, topic) = with_topic();
        w.schedule(topic, Class::Normal, 2_000, "x", "");
        let a = w.open("a", "shop", &["send"], 10);
        w.advance(2_000);
        let first = of(&w.settle(), a);
        w.new_term();
        let mut hello = w.hello("a", "shop", &["send"], 10);
        hello.held_leases = first.iter().filter(|_| adopted).map(held).collect();
        let a = w.open_with(hello).session;
        w.report(a, &first, nothing());
        w.poll();
        assert_eq!(w.proposals.len(), usize::from(adopted));
        assert_eq!(
            w.results.last().map(|(_, result)| result.verdict.clone()),
            (!adopted).then_some(OutcomeVerdict::Superseded)
        );
    }
}

/// Fails if `report_one` proposes a failure with an older token instead of answering it.
#[test]
fn a_late_failure_beside_a_newer_attempt_changes_nothing() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    let first = of(&w.settle(), a);
    w.wait(30_000);
    w.settle();
    w.advance(40_000);
    let second = of(&w.settle(), a);
    assert_eq!((second.len(), second[0].row.attempt), (1, 2));
    assert!(second[0].token > first[0].token);
    for late in [retry(), nothing()] {
        w.report(a, &first, late);
        assert_eq!(w.poll().len(), 0);
        assert_eq!(w.proposals, []);
        assert_eq!(w.results.pop().unwrap().1.verdict, OutcomeVerdict::Superseded);
    }
    // A late success counts, because the work is done.
    w.report(a, &first, success());
    w.settle();
    let (_, result) = w.results.pop().unwrap();
    assert_eq!((result.verdict, w.store.completed.len()), (OutcomeVerdict::Accepted, 1));
    w.report(a, &second, success());
    w.settle();
    assert_eq!(w.results.pop().unwrap().1.verdict, OutcomeVerdict::AlreadyDecided);
    assert_eq!(w.status().unfinished_delivery_count, 0);
}

/// Fails if `merge` proposes while a run of the lane is in flight. Every poll would then create a run.
#[test]
fn successes_are_merged_while_a_run_is_undecided() {
    let (mut w, topic) = with_topic();
    for n in 0..100 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let a = w.open("a", "shop", &["send"], 100);
    w.advance(2_000);
    let delivered = of(&w.poll(), a);
    let mut runs = Vec::new();
    for delivery in delivered.iter().rev() {
        w.report(a, std::slice::from_ref(delivery), success());
        w.poll();
        if w.proposals.len() == 1 && runs.is_empty() {
            runs.push(w.proposals.clone());
        }
    }
    assert_eq!(w.proposals.len(), 1);
    assert!(w.results.is_empty(), "nothing is said before it is durable");
    w.apply();
    w.poll();
    assert_eq!(w.proposals.len(), 1);
    assert!(matches!(&w.proposals[0].1, CommandKind::CompleteRun(run) if run.due_deltas.len() == 99));
    w.settle();
    assert_eq!(w.store.completed.len(), 100);
    assert_eq!(w.results.len(), 100);
    for (to, result) in &w.results {
        let receipt = result.receipt.as_ref().unwrap();
        assert_eq!(
            (*to, &result.verdict, &*receipt.executor),
            (OutcomeReporterId::Session(a), &OutcomeVerdict::Accepted, "by-1")
        );
        assert_eq!(receipt.fencing_token.unwrap().counter, result.sequence);
    }
}

/// Fails if `report_one` merges a success with a business command into a run.
#[test]
fn a_success_with_a_business_command_is_a_command_of_its_own() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 1);
    w.advance(2_000);
    let delivered = of(&w.poll(), a);
    let business = Bytes::from_static(b"paid");
    w.report(a, &delivered, WorkResult::success(business.clone()));
    w.poll();
    assert!(matches!(&w.proposals[0].1, CommandKind::Complete(complete) if complete.business_command == business));
}

/// Fails if `decided` does not check which attempt a reply is for. The undecided second attempt would be dispatched
/// twice.
#[test]
fn a_reply_to_the_first_attempt_does_not_affect_the_second() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 4);
    w.advance(2_000);
    let first = of(&w.poll(), a);
    w.report(a, &first, retry());
    w.poll();
    // The command is applied, but its reply is lost. It is proposed again while the second attempt is in flight.
    w.apply_unknown();
    w.advance(2_100);
    let second = of(&w.poll(), a);
    assert_eq!((second[0].row.attempt, w.proposals.len()), (2, 1));
    w.report(a, &second, retry());
    w.apply();
    assert_eq!(ids(&w.poll()), [""; 0]);
    w.apply();
    w.advance(2_200);
    assert_eq!(of(&w.poll(), a)[0].row.attempt, 3);
}

/// Fails if `again` drops a failed proposal, or if `merge` does not wait.
#[test]
fn a_failed_proposal_is_retried_after_a_delay() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    w.schedule(topic, Class::Normal, 2_000, "y", "");
    let a = w.open("a", "shop", &["send"], 2);
    w.advance(2_000);
    let delivered = of(&w.poll(), a);
    w.report(a, &delivered[..1], success());
    w.report(a, &delivered[1..], retry());
    w.poll();
    assert_eq!(w.proposals.len(), 2);
    w.refuse();
    w.poll();
    assert_eq!(w.proposals, []);
    assert_eq!(w.d.next_wake(), Some(Uptime::from_millis(2_100)));
    w.wait(100);
    w.settle();
    assert_eq!(w.results.len(), 2);
    assert!(w.results.iter().all(|(_, result)| result.verdict == OutcomeVerdict::Accepted));
}

/// Fails if `extend` ignores the token. The old delivery would then keep the new one alive.
#[test]
fn leases_are_extended_by_their_token() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    let first = of(&w.settle(), a);
    w.wait(20_000);
    let leases = vec![held(&first[0])];
    assert_eq!(w.d.extend_leases(w.now(), leases.clone()).extended, leases);
    w.wait(29_999);
    assert!(w.settle().is_empty() && w.store.rows.values().all(|live| live.attempt == 0));
    w.wait(1);
    w.settle();
    w.advance(60_000);
    assert_eq!(of(&w.settle(), a)[0].row.attempt, 2);
    assert_eq!(w.d.extend_leases(w.now(), leases.clone()).lost, leases);
}

/// Fails if `open` does not look for a stream with the same name.
#[test]
fn a_stream_replaces_an_older_one_of_the_same_executor() {
    let (mut w, topic) = with_topic();
    for n in 0..4 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let old = w.open("a", "shop", &["send"], 2);
    w.advance(2_000);
    let working = of(&w.settle(), old);
    let mut hello = w.hello("a", "shop", &["send"], 3);
    hello.held_leases = working.iter().map(held).collect();
    let welcome = w.open_with(hello);
    assert_eq!((welcome.replaced_session, welcome.adopted.len()), (Some(old), 2));
    assert_eq!(ids(&w.settle()), ["2"]);
    w.complete(welcome.session, &working);
    w.settle();
    assert_eq!(w.store.completed.len(), 2);
}

/// Fails if `close_session` ends leases. A poll's work outlives its session.
#[test]
fn polls_dispatch_work_that_is_reported_by_calls() {
    let (mut w, topic) = with_topic();
    for n in 0..4 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    w.advance(2_000);
    let mut got = Vec::new();
    for _ in 0..2 {
        let mut hello = w.hello("a", "shop", &["send"], 2);
        hello.is_poll = true;
        let session = w.open_with(hello).session;
        got.extend(w.settle());
        w.d.close_session(session);
    }
    assert_eq!(ids(&got), ["0", "1", "2", "3"]);
    w.settle();
    assert!(w.store.rows.values().all(|live| live.attempt == 0), "no attempt is over");
    let outcomes = got.iter().map(|(_, delivery)| outcome(delivery, success())).collect();
    w.d.report_outcomes(w.now(), OutcomeReporterId::Call(9), &"a".into(), outcomes);
    w.settle();
    let to: Vec<_> = w.results.iter().map(|(to, result)| (*to, result.verdict.clone())).collect();
    assert_eq!(to, vec![(OutcomeReporterId::Call(9), OutcomeVerdict::Accepted); 4]);
}

/// Reports about unknown triggers, or those of another namespace, change nothing and cause no panic. Fails if
/// `report_one` trusts the generation alone.
#[test]
fn made_up_reports_are_answered_by_the_log() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 1);
    w.advance(2_000);
    let delivered = of(&w.settle(), a);
    let mut other = outcome(&delivered[0], success());
    other.lease.id = "y".into();
    let mut tenant = outcome(&delivered[0], success());
    tenant.lease.namespace = "other".into();
    w.d.report_outcomes(w.now(), OutcomeReporterId::Session(a), &"a".into(), vec![other, tenant]);
    w.settle();
    assert!(w.results.iter().all(|(_, result)| result.verdict == OutcomeVerdict::NotFound), "{:?}", w.results);
    assert_eq!((w.results.len(), w.status().unfinished_delivery_count, w.store.completed.len()), (2, 1, 0));
    w.d.grant_credit(w.now(), SessionId(99), 5);
    w.d.close_session(SessionId(99));
    w.d.drain_session(SessionId(99));
}

/// Fails if `decided` takes the row back instead of resuming its lease. The same success would be rejected endlessly.
#[test]
fn a_success_whose_business_command_is_rejected_stays_with_its_executor() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let a = w.open("a", "shop", &["send"], 2);
    w.advance(2_000);
    let delivered = of(&w.settle(), a);
    w.wait(10_000);
    w.report(a, &delivered, WorkResult::success(Bytes::from_static(REFUSED)));
    assert!(w.settle().is_empty());
    assert!(matches!(w.results.pop().unwrap().1.verdict, OutcomeVerdict::Refused(_)));
    let session = w.status().sessions.remove(0);
    assert_eq!((session.in_flight, w.d.next_wake()), (1, Some(Uptime::from_millis(42_000))));
    w.report(a, &delivered, WorkResult::Fail { error: "no such order".into() });
    w.settle();
    assert_eq!((w.results.pop().unwrap().1.verdict, w.store.dead.len()), (OutcomeVerdict::Accepted, 1));
    assert_eq!(w.status().sessions.remove(0).in_flight, 0);
}

/// Fails if `take_back` does not move the cursor back.
#[test]
fn a_row_that_the_log_did_not_end_is_delivered_again() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    w.schedule(topic, Class::Normal, 2_000, "y", "");
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    let first = of(&w.settle(), a);
    let error = String::from_utf8(REFUSED.to_vec()).unwrap();
    w.report(a, &first[..1], WorkResult::retry(error));
    let again = of(&w.settle(), a);
    assert_eq!((again.len(), &*again[0].row.id, again[0].row.attempt), (1, "x", 1));
    assert!(again[0].token > first[1].token);
}

/// Fails if work counts as unattended while its session is open, or is forgotten when the session closes.
#[test]
fn work_without_a_session_is_counted_as_unattended() {
    let mut w = world();
    for (name, count) in [("stays", 1), ("goes", 1), ("polls", 2)] {
        let topic = w.topic("shop", name);
        for n in 0..count {
            w.schedule(topic, Class::Normal, 2_000, &format!("{name}-{n}"), "");
        }
    }
    w.advance(2_000);
    let stays = w.open("stays", "shop", &["stays"], 1);
    let goes = w.open("goes", "shop", &["goes"], 1);
    w.settle();
    let mut poll = w.hello("polls", "shop", &["polls"], 2);
    poll.is_poll = true;
    let polls = w.open_with(poll).session;
    let polled = of(&w.settle(), polls);
    let of_now = |w: &World| {
        (
            w.status().unfinished_delivery_count,
            w.status().work_of_disconnected_executors.count,
            w.status().polled_work.count,
        )
    };
    assert_eq!((polled.len(), of_now(&w)), (2, (4, 0, 0)));
    w.d.close_session(goes);
    w.d.close_session(polls);
    assert_eq!(of_now(&w), (4, 1, 2));
    assert_eq!(w.status().work_of_disconnected_executors.first_lease_expiry, Some(Timestamp::from_millis(32_000)));
    w.complete(stays, &polled);
    assert_eq!(of_now(&w), (4, 1, 0), "its outcome is known, and not decided yet");
    w.settle();
    assert_eq!(of_now(&w), (2, 1, 0));
}

/// Returns the delivery time that the proposed success of a job has. `meanwhile` runs while its executor holds it.
fn proposed_delivery_time(level: u32, meanwhile: fn(&mut World, SessionId, &Delivery) -> SessionId) -> Option<u64> {
    let (mut w, topic) = with_topic();
    w.d.set_feature_level(level);
    w.schedule(topic, Class::Normal, 2_000, "a", "");
    let session = w.open("a", "shop", &["send"], 8);
    w.advance(2_005);
    let (_, delivery) = w.poll().remove(0);
    w.wait(100);
    let session = meanwhile(&mut w, session, &delivery);
    w.report(session, &[delivery], success());
    w.poll();
    match &w.proposals[0].1 {
        CommandKind::CompleteRun(run) => run_codec::decode(run).unwrap().next()?.delivered_at.map(Timestamp::as_millis),
        CommandKind::Complete(complete) => complete.delivery.as_ref()?.delivered_ms,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_delivery_time_is_never_reset_or_guessed() {
    assert_eq!(proposed_delivery_time(7, |_, session, _| session), Some(2_005));
    assert_eq!(proposed_delivery_time(6, |_, session, _| session), None);
    let start_late = |w: &mut World, session, delivery: &Delivery| {
        w.d.restart_max_run_time(w.now(), &[held(delivery)]);
        session
    };
    assert_eq!(proposed_delivery_time(7, start_late), Some(2_005));
    fn reconnect(w: &mut World, _: SessionId, delivery: &Delivery) -> SessionId {
        let hello = Hello { held_leases: vec![held(delivery)], ..w.hello("a", "shop", &["send"], 8) };
        w.open_with(hello).session
    }
    assert_eq!(proposed_delivery_time(7, reconnect), Some(2_005));
    let change_leader = |w: &mut World, session, delivery: &Delivery| {
        w.new_term();
        w.d.set_feature_level(7);
        reconnect(w, session, delivery)
    };
    assert_eq!(proposed_delivery_time(7, change_leader), None);
}
