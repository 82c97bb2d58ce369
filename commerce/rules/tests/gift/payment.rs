//! The payment of a gift, until the gift is RESERVED or refunded.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Cancel, State};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::{Outcome, PayWork, PaymentState, RefundOutcome, RefundState, SettlePayment};
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::reply::{Reply as Answer, TriggerStatus as Ended};
use scheduler::upgrade::LEVEL_0_3;

use crate::world::*;

#[test]
fn declined_is_failed_and_nothing_was_taken() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!((world.state("g1"), world.payment("g1").state()), (State::Failed, PaymentState::Fail));
    assert_eq!(world.gift("g1").trouble, "not paid: said the provider");
    assert_eq!((world.money(), world.live_ids()), ([0; 4], vec![]));
}

/// A phone-bill payment can be refunded only in the same month, but the gift is due later and might fail.
///
/// Fails if the money is kept until a refund is impossible.
#[test]
fn a_payment_that_is_not_refundable_at_the_send_time_is_refunded_at_once() {
    for (until, state) in [(0, State::Reserved), (1, State::Failed), (u64::MAX, State::Reserved)] {
        let mut world = World::with_gift(World::reserved);
        let work = world.work(Purpose::ConfirmPayment);
        let CommandKind::SettlePayment(captured) = settle("g1", Outcome::Captured, PRICE) else { panic!("a payment") };
        let refundable_until = if until == 1 { world.gift("g1").send_at } else { until };
        world.done(&work, Some(CommandKind::SettlePayment(SettlePayment { refundable_until, ..captured })));
        assert_eq!(world.state("g1"), state, "{until}");
        if state == State::Failed {
            assert_eq!(world.told(), vec![NotificationKind::Failed]);
            world.refund("g1", RefundOutcome::Done);
            assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, PRICE as i64]));
        }
    }
}

/// Fails if `withdraw` leaves a row, or the new gift's trigger has the same id as the old one's.
#[test]
fn a_provider_that_was_not_reached_leaves_nothing_and_the_id_is_free_at_once() {
    let mut world = World::with_gift(World::reserved);
    let work = world.work(Purpose::ConfirmPayment);
    // Reserve again in the same entry, while the old trigger's id is still retained.
    let again = business(CommandKind::Reserve(world.reserve("g1")));
    let completed = scheduler::command::Complete {
        delivery: Some(scheduler::command::DeliveryRef {
            namespace: SHOP.into(),
            id: work.id.clone(),
            generation: work.generation,
            fencing_token: None,
            attempt: 1,
            executor: "e".into(),
            delivered_ms: None,
        }),
        business_command: encoded(settle("g1", Outcome::NotReached, 0)),
        output: Default::default(),
    };
    let answers = world.entry(vec![scheduler::command::CommandKind::Complete(completed), again]);
    assert!(matches!(answers[..], [Answer::OutcomeDecided(_), Answer::Business(_)]), "{answers:?}");
    assert_ne!(world.work(Purpose::ConfirmPayment).id, work.id);
    world.provider(Purpose::ConfirmPayment, Outcome::NotReached, 0);
    let rows = world.store.rows().keys().filter(|key| key[0] >= 0x80).count();
    assert_eq!((rows, world.live_ids()), (0, vec![]), "nothing is left");

    // A duplicate report changes nothing, but a capture is never ignored.
    assert!(world.ask(settle("g1", Outcome::NotReached, 0)).expect("a repetition").replayed);
    let refusal = world.ask(settle("g1", Outcome::Captured, PRICE)).expect_err("money without a gift");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::NotFound, "payment"));
    world.paid("g1");
}

/// Fails if the pauses do not grow, or there is a 33rd query.
#[test]
fn an_unknown_result_is_queried_with_backoff_and_then_needs_manual_review() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    let mut pauses = Vec::new();
    while !world.gift("g1").needs_review {
        let asked = world.now;
        world.provider(Purpose::QueryPayment, Outcome::Unknown, 0);
        pauses.push((world.now - asked) / SECOND);
    }
    assert_eq!(pauses[..11], [5, 10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 3_600]);
    assert_eq!((pauses.len(), pauses.iter().sum::<u64>() / 3_600), (32, 23));
    assert_eq!((world.told(), world.live_ids()), (vec![NotificationKind::Attention], vec![]));
    assert_eq!(commerce_rules::gift::list_needing_review(&world.store, SHOP, "", 9).expect("read").len(), 1);
    // An operator finds the capture, less than an hour after the gift's time.
    world.ask(CommandKind::ResolvePayment(resolve("g1", true, 0))).expect("resolved");
    assert_eq!((world.state("g1"), world.gift("g1").needs_review), (State::Reserved, false));
}

#[test]
fn unknown_is_found_captured_or_declined() {
    for (outcome, won, state) in [(Outcome::Captured, PRICE, State::Reserved), (Outcome::Declined, 0, State::Failed)] {
        let mut world = World::with_gift(World::reserved);
        world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
        // A query that does not reach the provider leaves the result unknown.
        world.provider(Purpose::QueryPayment, Outcome::NotReached, 0);
        assert_eq!(world.payment("g1").state(), PaymentState::Unknown);
        world.provider(Purpose::QueryPayment, outcome, won);
        assert_eq!((world.state("g1"), world.money()), (state, [won as i64, 0, 0, 0]));
    }
}

/// Completes the next query: the provider still waits for the confirmation. Returns the purpose of the next trigger.
fn find_uncaptured(world: &mut World) -> Purpose {
    let work = world.wait_for(Purpose::QueryPayment);
    let CommandKind::SettlePayment(unknown) = settle("g1", Outcome::Unknown, 0) else { panic!("a payment") };
    world.done(&work, Some(CommandKind::SettlePayment(SettlePayment { awaits_capture: true, ..unknown })));
    next(world)
}

fn next(world: &World) -> Purpose {
    let live = world.live_ids();
    assert_eq!(live.len(), 1, "{live:?}");
    commerce_rules::triggers::parse_id(&live[0].0).expect("a trigger of a gift").purpose
}

/// Fails if one error of the provider loses the sale, or if a key is used again, whose error the provider would replay.
#[test]
fn a_confirmation_without_effect_is_repeated_for_ten_minutes() {
    let mut world = World::with_gift(World::reserved);
    let mut keys = std::collections::BTreeSet::new();
    loop {
        assert!(
            keys.insert(PayWork::decode(world.work(Purpose::ConfirmPayment).payload).expect("work").idempotency_key)
        );
        let mut captured = world.fork();
        captured.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
        assert_eq!((captured.state("g1"), captured.money()), (State::Reserved, [PRICE as i64, 0, 0, 0]));
        // Only the first confirmation proves by NotReached that nothing was captured.
        world.provider(
            Purpose::ConfirmPayment,
            if keys.len() == 2 { Outcome::NotReached } else { Outcome::Unknown },
            0,
        );
        if find_uncaptured(&mut world) == Purpose::QueryPayment {
            break;
        }
    }
    assert_eq!((keys.len(), (world.now - START) / SECOND), (61, 605));
}

#[test]
fn a_confirmation_is_not_repeated_for_a_cancelled_gift_or_below_level_4() {
    let cancel = || CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() });
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    assert_eq!(find_uncaptured(&mut world), Purpose::ConfirmPayment);
    world.ask(cancel()).expect("cancelled");
    assert_eq!((next(&world), find_uncaptured(&mut world)), (Purpose::QueryPayment, Purpose::QueryPayment));

    let mut world = World::at_level(LEVEL_0_3);
    world.reserved("g1");
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    assert_eq!(find_uncaptured(&mut world), Purpose::QueryPayment);
}

/// The first confirmation was still in flight when the second one was declined.
#[test]
fn a_capture_after_a_declined_repetition_is_refunded() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    find_uncaptured(&mut world);
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!(world.state("g1"), State::Failed);
    world.told();
    assert_eq!(find_uncaptured(&mut world), Purpose::QueryPayment);
    world.provider(Purpose::QueryPayment, Outcome::Captured, PRICE);
    world.refund("g1", RefundOutcome::Done);
    assert_eq!(world.money(), [0, 0, 0, PRICE as i64]);
}

/// Fails if each duplicate report starts its own chain of queries.
#[test]
fn duplicate_reports_start_one_chain_of_queries() {
    let mut world = World::with_gift(World::reserved);
    for _ in 0..5 {
        world.ask(settle("g1", Outcome::Unknown, 0)).expect("noted");
    }
    let queries = world.live_ids().iter().filter(|(id, _)| id.contains(".query.")).count();
    assert_eq!((queries, world.payment("g1").status_query_count), (1, 5));
    world.ask(settle("g1", Outcome::Captured, PRICE)).expect("settled");
    assert!(!world.live_ids().iter().any(|(id, _)| id.contains(".query.")), "{:?}", world.live_ids());
    // The first executor reports the same result late.
    let work = world.work(Purpose::ConfirmPayment);
    assert!(matches!(world.done(&work, Some(settle("g1", Outcome::Captured, PRICE))), Answer::OutcomeDecided(_)));
    assert_eq!(world.money(), [PRICE as i64, 0, 0, 0]);
}

#[test]
fn an_amount_other_than_the_price_is_refunded() {
    for won in [1, PRICE - 1, PRICE + 1, 100_000_000] {
        let mut world = World::with_gift(World::reserved);
        world.provider(Purpose::ConfirmPayment, Outcome::Captured, won);
        assert_eq!((world.state("g1"), world.money()), (State::Failed, [0, won as i64, 0, 0]));
        world.refund("g1", RefundOutcome::Done);
        assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, won as i64]));
    }
}

/// Fails if an amount of zero counts as captured. The next report would then be refunded twice.
#[test]
fn impossible_amounts_are_rejected() {
    let mut world = World::with_gift(World::reserved);
    for won in [0, 100_000_001, u64::MAX] {
        let refusal = world.ask(settle("g1", Outcome::Captured, won)).expect_err("no amount");
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "captured_won"));
    }
    assert_eq!(world.payment("g1").state(), PaymentState::InProgress);
}

#[test]
fn a_capture_after_a_failure_is_refunded_once() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    for _ in 0..2 {
        world.ask(settle("g1", Outcome::Captured, PRICE)).expect("noted");
        assert_eq!((world.state("g1"), world.money()), (State::Failed, [0, PRICE as i64, 0, 0]));
    }
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, PRICE as i64]));
    assert!(world.ask(settle("g1", Outcome::Captured, PRICE)).expect("a repetition").replayed);
}

/// Fails if `paid` schedules a gift however late it is, or the reply shows the payment as it was before the refund.
#[test]
fn paid_too_late_is_refunded_and_paid_a_little_late_is_sent_at_once() {
    for (late, state) in [(HOUR, State::Reserved), (HOUR + 1, State::Failed)] {
        let mut world = World::default();
        let send_at = world.reserved("g1");
        world.pass_to(send_at + late);
        let reply = world.ask(settle("g1", Outcome::Captured, PRICE)).expect("settled");
        assert_eq!(world.state("g1"), state);
        assert_eq!(reply.payment, Some(world.payment("g1")));
        match state {
            State::Reserved => assert_eq!(world.work(Purpose::Send).round(), 1),
            _ => {
                assert_eq!(
                    (world.told(), world.payment("g1").refund()),
                    (vec![NotificationKind::Failed], RefundState::Requested)
                );
                world.refund("g1", RefundOutcome::Done);
                assert_eq!(world.state("g1"), State::Refunded);
            }
        }
    }
}

/// The executors crashed and may have called the provider, so it must be queried.
///
/// Fails if `dead_lettered` does nothing.
#[test]
fn executors_that_die_over_a_payment_make_it_unknown() {
    let mut world = World::with_gift(World::reserved);
    world.all_die(Purpose::ConfirmPayment);
    assert_eq!(world.payment("g1").state(), PaymentState::Unknown);
    // The executors of the queries crash too, so the operators are notified.
    world.all_die(Purpose::QueryPayment);
    assert_eq!((world.gift("g1").needs_review, world.told()), (true, vec![NotificationKind::Attention]));
}

/// Fails if `dead_lettered` does not check that the gift still waits for that trigger.
#[test]
fn a_dead_letter_of_an_earlier_time_changes_nothing() {
    let mut world = World::with_gift(World::reserved);
    let old = world.work(Purpose::ConfirmPayment);
    world.ask(settle("g1", Outcome::NotReached, 0)).expect("withdrawn");
    world.reserved("g1");
    assert!(matches!(world.failed(&old), Answer::OutcomeDecided(receipt) if receipt.outcome == Ended::DeadLettered));
    assert_eq!(world.payment("g1").state(), PaymentState::InProgress, "the payment of the gift that is there now");
}

#[test]
fn a_rejected_refund_needs_manual_review_and_succeeds_later() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE + 1);
    world.told();
    world.refund("g1", RefundOutcome::Refused);
    let gift = world.gift("g1");
    assert_eq!(
        (gift.state(), gift.needs_review, world.payment("g1").refund()),
        (State::Failed, true, RefundState::Failed)
    );
    assert_eq!((world.told(), world.money()), (vec![NotificationKind::Attention], [0, PRICE as i64 + 1, 0, 0]));
    world.ask(CommandKind::ResolveRefund(resolve_refund("g1"))).expect("done by hand");
    let gift = world.gift("g1");
    assert_eq!(
        (gift.state(), gift.needs_review, world.told()),
        (State::Refunded, false, vec![NotificationKind::Refunded])
    );
    assert!(world.ask(settle_refund("g1", RefundOutcome::Refused)).expect("nothing to do").replayed);
}

#[test]
fn a_refund_whose_executors_crash_needs_manual_review() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, 1);
    world.all_die(Purpose::Refund);
    assert_eq!((world.gift("g1").needs_review, world.payment("g1").refund()), (true, RefundState::Failed));
    world.ask(CommandKind::ResolveRefund(resolve_refund("g1"))).expect("done by hand");
    assert_eq!(world.state("g1"), State::Refunded);
}
