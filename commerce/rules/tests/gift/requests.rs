//! Request ids: a duplicate never acts twice, and an id with other content is rejected.

use commerce_rules::CommandKind;
use commerce_rules::gift::{Cancel, Edit, Redeem};
use commerce_rules::payment::{Outcome, RefundOutcome, RefundState, RetryRefund};
use commerce_rules::triggers::Purpose;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::world::*;

fn edit(number: u8) -> Edit {
    let message = Some(format!("message {number}"));
    Edit {
        gift_id: "g1".into(),
        request_id: request(number),
        message,
        request_checksum: number.into(),
        ..Edit::default()
    }
}

#[test]
fn an_old_edit_does_not_undo_newer_ones() {
    let mut world = World::with_gift(World::paid);
    (1..=20).for_each(|number| drop(world.ask(CommandKind::Edit(edit(number))).expect("edited")));
    // The server computes these fields again for a duplicate.
    let repeat = Edit { expected_version: world.gift("g1").version, secrets: Some(world.draw()), ..edit(1) };
    assert!(world.ask(CommandKind::Edit(repeat)).expect("a repeat").replayed);
    assert_eq!(world.gift("g1").message, "message 20");
    let other = Edit { request_id: request(1), ..edit(21) };
    assert_eq!(world.ask(CommandKind::Edit(other)).expect_err("other content").field, "request_id");
}

#[test]
fn a_sender_cannot_add_rows_without_limit() {
    let mut world = World::with_gift(World::paid);
    (1..=200).for_each(|number| drop(world.ask(CommandKind::Edit(edit(number))).expect("edited")));
    assert_eq!(world.store.rows().keys().filter(|key| key[0] == commerce_rules::keys::IDEMPOTENCY_RECORD).count(), 100);
    for number in [1, 100, 193, 200] {
        assert!(world.ask(CommandKind::Edit(edit(number))).expect("a repeat").replayed, "{number}");
    }
    assert_eq!(world.gift("g1").message, "message 200");
}

#[test]
fn another_shop_with_the_same_request_id_gets_no_success() {
    let mut world = World::with_gift(World::accepted);
    let code = world.code("g1");
    let redeem = |shop: &str| {
        CommandKind::Redeem(Redeem {
            code_hash: code.clone(),
            request_id: request(1),
            shop: shop.into(),
            ..Redeem::default()
        })
    };
    assert_eq!([(); 2].map(|()| world.ask(redeem("jongno")).expect("used").replayed), [false, true]);
    assert_eq!(world.ask(redeem("gangnam")).expect_err("other content").field, "request_id");
}

#[test]
fn an_old_retry_of_a_refund_does_not_call_the_provider_again() {
    let mut world = World::with_gift(World::paid);
    world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
    let retry = |number| CommandKind::RetryRefund(RetryRefund { request_id: request(number), ..retry_refund("g1") });
    for number in 1..=10 {
        world.refund("g1", RefundOutcome::Refused);
        world.ask(retry(number)).expect("retried");
    }
    world.refund("g1", RefundOutcome::Refused);
    assert!(world.ask(retry(1)).expect("a repeat").replayed);
    assert_eq!(world.payment("g1").refund(), RefundState::Failed);
}

#[test]
fn a_request_from_before_the_upgrade_is_still_known() {
    let mut world = World::at_level(LEVEL_0_2);
    world.paid("g1");
    world.ask(CommandKind::Edit(edit(1))).expect("edited");
    world.level = FEATURE_LEVEL;
    (2..=20).for_each(|number| drop(world.ask(CommandKind::Edit(edit(number))).expect("edited")));
    assert!(world.ask(CommandKind::Edit(edit(1))).expect("a repeat").replayed);
}

#[test]
fn a_cancelled_gift_is_withdrawn_with_its_request_at_level_2() {
    let mut world = World::at_level(LEVEL_0_2);
    let cancel = CommandKind::Cancel(Cancel { gift_id: "g1".into(), request_id: request(1), ..Cancel::default() });
    world.reserved("g1");
    world.ask(cancel.clone()).expect("cancelled");
    world.provider(Purpose::ConfirmPayment, Outcome::NotReached, 0);
    world.paid("g1");
    assert!(!world.ask(cancel).expect("cancelled").replayed);
}
