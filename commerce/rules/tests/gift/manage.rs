//! A sender's edits and cancellations.

use business::Reason;
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Cancel, Edit, Party, State};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::triggers::Purpose;
use scheduler::command::LocalTime;
use scheduler::reply::Reply as Answer;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_7};

use crate::world::*;

fn cancel(number: u8) -> CommandKind {
    CommandKind::Cancel(Cancel {
        gift_id: "g1".into(),
        request_id: request(number),
        expected_sender_id: "kim".into(),
        ..Cancel::default()
    })
}

#[test]
fn taken_back_in_time() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    world.told();
    world.pass_to(send_at - 1);
    let first = world.ask(cancel(1)).expect("in time");
    assert_eq!((world.state("g1"), world.money()), (State::Cancelled, [0, PRICE as i64, 0, 0]));
    assert!(world.live_ids().iter().all(|(id, _)| id.contains(".refund.")), "{:?}", world.live_ids());
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.told()), (State::Refunded, vec![NotificationKind::Refunded]));
    assert_eq!(world.money(), [0, 0, 0, PRICE as i64]);
    // A duplicate gets the first receipt, whatever has happened since.
    let again = world.ask(cancel(1)).expect("the same");
    assert_eq!((again.replayed, again.log_index, again.decided_at_ms), (true, first.log_index, first.decided_at_ms));
}

#[test]
fn the_history_names_the_seller_if_its_staff_cancels() {
    for (level, by_seller, actor) in [
        (FEATURE_LEVEL, true, "by the seller"),
        (FEATURE_LEVEL, false, "by the sender"),
        (LEVEL_0_3, true, "by the sender"),
    ] {
        let mut world = World::at_level(level);
        let cancel = |id: &str| CommandKind::Cancel(Cancel { gift_id: id.into(), by_seller, ..Cancel::default() });
        world.paid("g1");
        world.ask(cancel("g1")).expect("cancelled");
        world.reserved("g2");
        world.ask(cancel("g2")).expect("cancelled during the payment");
        world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
        for (events, count) in [("g1", 1), ("g2", 2)].map(|(id, count)| (world.gift(id).events, count)) {
            assert_eq!(events.iter().filter(|event| event.description.contains(actor)).count(), count, "{events:?}");
        }
    }
}

/// Fails if the gift is withdrawn, so that its id is free again.
#[test]
fn a_retried_reservation_does_not_undo_a_cancellation() {
    let mut world = World::default();
    let reserve = CommandKind::Reserve(world.reserve("g1"));
    world.ask(reserve.clone()).expect("reserved");
    (1..=20).for_each(|number| drop(world.ask(cancel(number)).expect("cancelled")));
    world.provider(Purpose::ConfirmPayment, Outcome::NotReached, 0);
    assert!(world.ask(reserve).expect("a retry").replayed);
    assert_eq!((world.state("g1"), world.money(), world.live_ids()), (State::Failed, [0; 4], vec![]));
    assert!(world.ask(cancel(1)).expect("a retry").replayed);
}

/// Fails if a gift that was cancelled before its payment succeeded is sent, or is not refunded.
#[test]
fn taken_back_before_it_is_known_whether_it_is_paid() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    let first = world.ask(cancel(1)).expect("the wish is kept");
    assert_eq!(world.state("g1"), State::PendingPayment);
    let again = world.ask(cancel(1)).expect("the same");
    assert_eq!((again.replayed, again.log_index), (true, first.log_index));
    world.provider(Purpose::QueryPayment, Outcome::Captured, PRICE);
    assert_eq!((world.state("g1"), world.money()), (State::Cancelled, [0, PRICE as i64, 0, 0]));
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.told()), (State::Refunded, vec![NotificationKind::Refunded]));

    // A sender who has cancelled is not notified that the payment came too late.
    let send_at = world.reserved("g3");
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    world.ask(CommandKind::Cancel(Cancel { gift_id: "g3".into(), ..Cancel::default() })).expect("the wish is kept");
    world.pass_to(send_at + 2 * HOUR);
    world.provider(Purpose::QueryPayment, Outcome::Captured, PRICE);
    assert_eq!((world.state("g3"), world.told()), (State::Cancelled, vec![]));

    world.reserved("g2");
    let command = Cancel { gift_id: "g2".into(), ..Cancel::default() };
    world.ask(CommandKind::Cancel(command)).expect("the wish is kept");
    assert!(!world.gift("g2").has_ended());
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!(
        (world.state("g2"), world.gift("g2").has_ended()),
        (State::Failed, true),
        "there is nothing to give back"
    );
}

#[test]
fn a_due_gift_can_be_cancelled_until_its_first_turn() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    world.pass_to(send_at + HOUR);
    let work = world.work(Purpose::Send);

    let mut begun = world.fork();
    begun.begin("g1", work.round());
    assert_eq!(begun.ask(cancel(1)).expect_err("being sent").reason(), Reason::WrongState);

    world.ask(cancel(1)).expect("cancelled");
    assert!(world.fired().iter().all(|work| work.purpose() != Purpose::Send));
    assert!(world.begin("g1", work.round()).over, "an executor that holds the trigger sends nothing");
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, PRICE as i64]));
}

/// The log decides whether the trigger fired or was cancelled. In its due millisecond it has fired.
///
/// Fails if `cancel` checks only the state of the gift.
#[test]
fn below_level_8_it_is_too_late_from_the_millisecond_of_the_send_time() {
    let mut world = World::at_level(LEVEL_0_7);
    let send_at = world.paid("g1");
    world.now = send_at;
    let refusal = world.ask(cancel(1)).expect_err("too late");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::TooLate, State::Reserved, State::Cancelled)
    );
    assert_eq!((refusal.log_index > 0, refusal.decided_at), (true, send_at), "with the entry in which it fired");
    let work = world.work(Purpose::Send);
    world.begin("g1", work.round());
    let refusal = world.ask(cancel(1)).expect_err("being sent");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::WrongState, State::Sending, State::Cancelled)
    );
}

/// Two commands in one entry, in both orders: their order in the log decides.
#[test]
fn of_a_change_and_a_cancel_in_one_entry_the_first_counts() {
    let edit = || CommandKind::Edit(Edit { gift_id: "g1".into(), message: Some("!".into()), ..Edit::default() });
    for cancel_first in [true, false] {
        let mut world = World::with_gift(World::paid);
        let mut commands = vec![business(edit()), business(cancel(1))];
        if cancel_first {
            commands.reverse();
        }
        let answers = world.entry(commands);
        let refused = matches!(answers[1], Answer::Refused(_));
        assert_eq!((refused, world.state("g1")), (cancel_first, State::Cancelled), "{answers:?}");
    }
}

#[test]
fn changed_until_an_hour_before() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    let edit = |message: &str, send_at| Edit {
        gift_id: "g1".into(),
        message: Some(message.into()),
        send_at,
        recipient: Some(Party { phone: "+821099999999".into(), ..Party::default() }),
        ..Edit::default()
    };
    world.pass_to(send_at - HOUR);
    world.ask(CommandKind::Edit(edit("다시", 0))).expect("an hour before");
    world.pass(1);
    let refusal = world.ask(CommandKind::Edit(edit("!", 0))).expect_err("later than that");
    assert_eq!((refusal.reason(), gift_state(refusal.state)), (Reason::TooLate, State::Reserved));
    let gift = world.gift("g1");
    assert_eq!((gift.message.as_str(), gift.recipient().phone.as_str()), ("다시", "+821099999999"));
    assert_eq!(gift.send_at, send_at);
}

/// Fails if the trigger does not move with the gift.
#[test]
fn a_new_send_time_moves_the_trigger() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    let local = Some(LocalTime {
        date_time: "2027-02-14T00:00:00".into(),
        zone: "America/New_York".into(),
        ..LocalTime::default()
    });
    for (moment, allowed) in [
        (world.now + 10 * MINUTE, true),
        (world.now + 366 * DAY, true),
        (world.now + 366 * DAY + 1, false),
        (world.now + 10 * MINUTE - 1, false),
        (send_at + DAY, true),
    ] {
        world.pass_to(world.now);
        let edit = Edit { gift_id: "g1".into(), send_at: moment, send_at_local: local.clone(), ..Edit::default() };
        let answer = world.ask(CommandKind::Edit(edit));
        // Ten minutes ahead is allowed, but the gift cannot be edited after that. Continue with a new gift.
        if moment == world.now + 10 * MINUTE {
            answer.expect("allowed");
            world = World::default();
            world.paid("g1");
            continue;
        }
        assert_eq!(answer.is_ok(), allowed, "{moment}: {answer:?}");
    }
    world.pass_to(send_at + DAY - 1);
    assert_eq!(world.fired(), []);
    world.pass(1);
    assert_eq!(world.work(Purpose::Send).round(), 1);
}

#[test]
fn versions_and_duplicate_requests() {
    let mut world = World::with_gift(World::paid);
    let version = world.gift("g1").version;
    let edit = |number, expected_version, message: &str| {
        let (message, request) = (Some(message.into()), request(number));
        CommandKind::Edit(Edit {
            gift_id: "g1".into(),
            request_id: request,
            expected_version,
            message,
            ..Edit::default()
        })
    };
    let first = world.ask(edit(1, version, "one")).expect("changed");
    let refusal = world.ask(edit(2, version, "two")).expect_err("an old version");
    assert_eq!((refusal.reason(), refusal.current_version), (Reason::VersionMismatch, world.gift("g1").version));
    // A duplicate gets the first receipt, whatever has happened since.
    world.pass(MINUTE);
    world.ask(edit(3, 0, "three")).expect("changed");
    let again = world.ask(edit(1, version, "one")).expect("the same again");
    assert_eq!((again.replayed, again.log_index, again.decided_at_ms), (true, first.log_index, first.decided_at_ms));
    assert_eq!(world.gift("g1").message, "three");
    // A cancellation must not get the answer to an edit.
    let refusal = world.ask(cancel(1)).expect_err("an id that was used");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "request_id"));
    let short = Edit { gift_id: "g1".into(), request_id: Bytes::from_static(b"short"), ..Edit::default() };
    let refusal = world.ask(CommandKind::Edit(short)).expect_err("no request id");
    assert_eq!((refusal.field.as_str(), refusal.expected.as_str()), ("request_id", "16 bytes"));
    for number in 0..100 {
        world.ask(edit(number + 10, 0, "more")).expect("changed");
    }
    assert_eq!(
        (world.gift("g1").recent_requests.len(), world.gift("g1").events.len()),
        (2, 48),
        "the first 100 requests have their own rows"
    );
    assert_eq!(world.gift("g1").events[0].state(), State::PendingPayment, "the first event is kept");
}

#[test]
fn gifts_of_others_are_not_there() {
    let mut world = World::with_gift(World::paid);
    let theirs = Cancel { gift_id: "g1".into(), expected_sender_id: "lee".into(), ..Cancel::default() };
    let refusal = world.ask(CommandKind::Cancel(theirs)).expect_err("not theirs");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::NotFound, "gift"));
    let theirs = Edit { gift_id: "g1".into(), expected_sender_id: "lee".into(), ..Edit::default() };
    assert_eq!(world.ask(CommandKind::Edit(theirs)).expect_err("not theirs").reason(), Reason::NotFound);
}
