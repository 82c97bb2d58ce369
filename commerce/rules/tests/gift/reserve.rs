//! The normal life of a gift, and the rules of a reservation.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::{self, Accept, Redeem, State};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use scheduler::time::Timestamp;

use crate::world::*;

/// Fails if the money does not move through the accounts with the gift.
#[test]
fn reserved_paid_sent_accepted_used() {
    let mut world = World::default();
    let send_at = world.reserved("g1");
    assert_eq!((world.state("g1"), world.money()), (State::PendingPayment, [0; 4]));
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    assert_eq!((world.state("g1"), world.money()), (State::Reserved, [PRICE as i64, 0, 0, 0]));
    assert_eq!(world.told(), [NotificationKind::Reserved]);

    world.pass_to(send_at - 1);
    assert_eq!(world.fired(), []);
    world.pass(1);
    let work = world.work(Purpose::Send);
    let turn = world.begin("g1", work.round());
    assert_eq!((turn.resumed, turn.over, turn.begun_at), (false, false, send_at));
    assert_eq!((world.state("g1"), world.money()), (State::Sending, [0, PRICE as i64, 0, 0]));
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    assert_eq!((world.state("g1"), world.money()), (State::Sent, [0, 0, PRICE as i64, 0]));
    assert_eq!(world.told(), [NotificationKind::Sent]);

    let (link, code) = (world.link("g1"), world.code("g1"));
    let reply =
        world.ask(CommandKind::Accept(Accept { link_hash: link.clone(), request_id: request(1) })).expect("accepted");
    assert!(reply.gift.is_some_and(|gift| gift.secrets.is_some()), "the holder is shown the code");
    assert_eq!((world.state("g1"), world.told()), (State::Accepted, vec![NotificationKind::Received]));
    world.pass(DAY);
    let redeem = Redeem { code_hash: code, request_id: request(2), shop: "gangnam-1".into(), ..Redeem::default() };
    let used = world.ask(CommandKind::Redeem(redeem.clone())).expect("used");
    let (log_index, time) = (used.log_index, used.decided_at_ms);
    assert!(
        used.gift.is_some_and(|gift| gift.secrets.is_none() && gift.recent_requests.is_empty()),
        "a shop is shown no link"
    );
    assert_eq!((world.state("g1"), world.gift("g1").shop.as_str()), (State::Used, "gangnam-1"));
    assert_eq!(world.money(), [0, 0, PRICE as i64, 0]);
    assert_eq!(world.live_ids(), [], "nothing is left to be done");
    world.pass(DAY);
    let again = world.ask(CommandKind::Redeem(redeem)).expect("the same again");
    assert_eq!((again.replayed, again.log_index, again.decided_at_ms), (true, log_index, time));

    let passed: Vec<State> = world.gift("g1").events.iter().map(|event| event.state()).collect();
    use State::{Accepted, PendingPayment, Reserved, Sending, Sent, Used};
    assert_eq!(passed, [PendingPayment, Reserved, Sending, Sent, Accepted, Used]);
}

/// Fails if `reserve` schedules outside its command, so that a rejected one leaves its trigger.
#[test]
fn a_duplicate_request_gets_the_first_reply_and_a_different_one_is_rejected() {
    let mut world = World::default();
    let command = world.reserve("g1");
    let first = world.ask(CommandKind::Reserve(command.clone())).expect("reserved");
    world.pass(HOUR);
    let again = world.ask(CommandKind::Reserve(command.clone())).expect("the same");
    assert!(again.replayed && !first.replayed);
    assert_eq!(
        (again.log_index, again.decided_at_ms),
        (first.log_index, first.decided_at_ms),
        "the receipt of the first time"
    );
    assert_eq!(again.gift, first.gift);
    let other = gift::Reserve { reservation_fingerprint: 8, ..command };
    let refusal = world.ask(CommandKind::Reserve(other)).expect_err("another content");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::AlreadyExists, "gift"));
    assert_eq!(world.live().len(), 1);
}

/// Fails if `list_by_sender` sorts by id, or repeats the last gift on the next page.
#[test]
fn lists_of_a_sender_are_the_newest_first_and_go_on() {
    let mut world = World::default();
    for id in ["b", "a", "c"] {
        world.reserved(id);
        world.pass(MINUTE);
    }
    let list = |before, max| gift::list_by_sender(&world.store, SHOP, "kim", before, max).expect("read");
    let ids = |gifts: &[gift::Gift]| gifts.iter().map(|gift| gift.id.clone()).collect::<Vec<_>>();
    let first = list(0, 2);
    assert_eq!(ids(&first), ["c", "a"]);
    assert_eq!(ids(&list(first[1].created_generation, 2)), ["b"]);
    assert_eq!(ids(&gift::list_by_sender(&world.store, SHOP, "ki", 0, 9).expect("read")), [""; 0]);
    assert_eq!(ids(&gift::list_by_sender(&world.store, "other", "kim", 0, 9).expect("read")), [""; 0]);
}

/// Fails if [`gift::SEND_AHEAD_MIN`] or [`gift::SEND_AHEAD_MAX`] is off by one.
#[test]
fn moments_are_ten_minutes_to_366_days_ahead() {
    let mut world = World::default();
    for (number, (ahead, allowed)) in
        [(10 * MINUTE, true), (10 * MINUTE - 1, false), (366 * DAY, true), (366 * DAY + 1, false), (0, false)]
            .into_iter()
            .enumerate()
    {
        let command = reserve(&format!("g{number}"), world.now + ahead);
        match world.ask(CommandKind::Reserve(command)) {
            Ok(_) => assert!(allowed, "{ahead}"),
            Err(refusal) => {
                assert!(!allowed, "{ahead}: {refusal}");
                assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "send_at"));
            }
        }
    }
    // Extreme timestamps do not overflow.
    for send_at in [0, u64::MAX] {
        world.ask(CommandKind::Reserve(reserve("g9", send_at))).expect_err("out of range");
    }
}

/// Fails if a report for a past time is calculated from the current rows.
#[test]
fn a_report_of_a_past_time_does_not_change() {
    let mut world = World::with_gift(World::sent);
    let then = (world.now, world.report());
    world.pass(3 * DAY);
    world.paid("g2");
    world.pass(40 * DAY);
    assert_ne!(world.report().days.len(), then.1.days.len());
    let again = commerce_rules::ledger::report(&world.store, SHOP, Timestamp::from_millis(then.0)).expect("read");
    assert_eq!(again, then.1);
    // Report as of the earliest and the latest timestamp.
    let at = |ms| commerce_rules::ledger::report(&world.store, SHOP, Timestamp::from_millis(ms)).expect("read");
    assert_eq!(at(0), commerce_rules::ledger::Report::default());
    assert_eq!(at(u64::MAX).captured, world.report().captured);
}
