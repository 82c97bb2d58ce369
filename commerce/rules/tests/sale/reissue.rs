//! Replacing the code of a voucher, and passing a voucher to another user.

use business::{Reason, Refusal};
use bytes::Bytes;
use commerce_rules::keys;
use commerce_rules::payment::RefundOutcome;
use commerce_rules::sale::{self, CancelOrder, CommandKind, Item, ReissueVoucher, ReturnVoucher, UseVoucher};
use commerce_rules::triggers::Purpose;
use scheduler::upgrade::LEVEL_0_3;
use serde_json::{Value, json};

use crate::paid::product;
use crate::refunds::{bought, cancel, card, provider, some, spend};
use crate::sweep::{pass, rows};
use crate::world::*;

fn command(world: &mut World, voucher: u32, user: &str, request: u8) -> ReissueVoucher {
    let (sale, order, request) = ("spring".into(), "order-1".into(), Bytes::from(vec![request; 16]));
    ReissueVoucher {
        sale,
        order,
        voucher_number: voucher,
        new_holder: user.into(),
        code: Some(world.draw()),
        request_id: request,
    }
}

/// Reissues a voucher of `order-1`, and returns whether that was a duplicate.
pub fn reissue(world: &mut World, voucher: u32, user: &str, request: u8) -> Result<bool, Refusal> {
    let command = command(world, voucher, user, request);
    Ok(world.ask(CommandKind::ReissueVoucher(command))?.replayed)
}

fn finds_the_order(world: &World, user: &str) -> bool {
    !sale::orders_of_user(&world.store, SHOP, user, 0, 10).expect("read").is_empty()
}

#[test]
fn a_new_code_replaces_the_old_one_once_and_keeps_the_balance() {
    let mut world = card(50_000, 90);
    spend(&mut world, Some(20_000), 1).expect("spent");
    let old = using(&world.order("order-1"), 2);
    assert_eq!(reissue(&mut world, 0, "", 7), Ok(false));
    assert_eq!(world.ask(old).expect_err("replaced").reason(), Reason::NotFound);
    let reissued = world.order("order-1");
    assert_eq!((reissue(&mut world, 0, "", 7), world.order("order-1")), (Ok(true), reissued));
    assert_eq!(refused(reissue(&mut world, 0, "lee", 7)), "request_id");
    assert_eq!((spend(&mut world, Some(1_000), 2), spend(&mut world, None, 1)), (Ok(29_000), Ok(49_000)));
}

#[test]
fn a_replaced_code_only_repeats_and_returns_recorded_uses() {
    let mut world = card(50_000, 90);
    spend(&mut world, Some(3_000), 1).expect("spent");
    let CommandKind::UseVoucher(old) = using(&world.order("order-1"), 1) else { panic!("a use") };
    let back = |request: Bytes, number| {
        CommandKind::ReturnVoucher(ReturnVoucher {
            code_hash: old.code_hash.clone(),
            use_request_id: request,
            use_number: number,
            shop_key: None,
        })
    };
    reissue(&mut world, 0, "", 7).expect("reissued");
    assert!(
        world.ask(CommandKind::UseVoucher(UseVoucher { amount_won: 3_000, ..old.clone() })).expect("a retry").replayed
    );
    for other in [back(Bytes::from(vec![2; 16]), 0), back(Bytes::new(), 1)] {
        assert_eq!(world.ask(other).expect_err("not by the id of a use").reason(), Reason::NotFound);
    }
    let returned = world.ask(back(old.request_id.clone(), 0)).expect("returned");
    assert_eq!(placed(&returned).vouchers[0].balance_won(), 50_000);

    (10..30).for_each(|request| assert_eq!(reissue(&mut world, 0, "", request), Ok(false)));
    assert_eq!(rows(&world, keys::VOUCHER_OF_CODE), 9);
    pass(&mut world, CLOSES + 2_000 * DAY);
    assert_eq!(rows(&world, keys::VOUCHER_OF_CODE), 0);
}

#[test]
fn the_buyer_cannot_cancel_a_passed_voucher_and_still_gets_its_refund() {
    let mut world = bought(product(3), 3);
    reissue(&mut world, 3, "lee", 1).expect("passed");
    for how in [CancelOrder::default(), CancelOrder { voucher_numbers: vec![3], ..CancelOrder::default() }, some(3, 2)]
    {
        assert_eq!(reason(&cancel(&mut world, how).expect_err("passed"), "voucher"), ("NOT_CANCELLABLE", "3".into()));
    }
    assert_eq!(cancel(&mut world, some(2, 3)), Ok(2_000), "the buyer's own units go first");
    provider(&mut world, RefundOutcome::Done);
    assert_eq!(cancel(&mut world, CancelOrder { in_full: true, ..CancelOrder::default() }), Ok(3_000));
    provider(&mut world, RefundOutcome::Done);
    assert_eq!((world.money(), world.order("order-1").user.as_str()), ([0, 0, 0, 3_000], "kim"));
}

#[test]
fn a_user_finds_the_order_while_holding_one_of_its_vouchers() {
    let mut world = bought(Item { topic: "orders".into(), ..product(2) }, 2);
    for (request, (voucher, user, expected)) in (1..).zip([
        (1, "lee", [true, false]),
        (2, "lee", [true, false]),
        (1, "park", [true, true]),
        (2, "", [true, true]),
        (2, "kim", [false, true]),
    ]) {
        reissue(&mut world, voucher, user, request).expect("reissued");
        assert_eq!(["lee", "park"].map(|user| finds_the_order(&world, user)), expected, "request {request}");
        assert!(finds_the_order(&world, "kim"));
    }
    let event: Value = serde_json::from_slice(&world.due(Purpose::Notify).pop().expect("one").payload).expect("JSON");
    assert_eq!(json!([event["event"], event["holderIds"]]), json!(["voucher.reissued", ["park", "kim"]]));
    assert_eq!(cancel(&mut world, some(1, 9)), Ok(1_000), "passed back");
    provider(&mut world, RefundOutcome::Done);

    pass(&mut world, CLOSES + 2_000 * DAY);
    assert_eq!([keys::ORDER, keys::USER_ORDER_INDEX, keys::VOUCHER_OF_CODE].map(|table| rows(&world, table)), [0; 3]);
}

#[test]
fn a_rejected_request_changes_nothing() {
    let mut world = bought(product(4), 3);
    world.ask(using(&world.order("order-1"), 1)).expect("used");
    cancel(&mut world, some(1, 2)).expect("the third is cancelled");
    world.place(order("order-2", "lee")).expect("placed, and not paid");
    let (before, valid) = (world.order("order-1"), command(&mut world, 2, "lee", 3));
    for (wrong, expected) in [
        (ReissueVoucher { voucher_number: 1, ..valid.clone() }, "WRONG_STATE"),
        (ReissueVoucher { voucher_number: 3, ..valid.clone() }, "WRONG_STATE"),
        (ReissueVoucher { order: "order-2".into(), voucher_number: 1, ..valid.clone() }, "WRONG_STATE"),
        (ReissueVoucher { voucher_number: 0, ..valid.clone() }, "voucher"),
        (ReissueVoucher { voucher_number: 4, ..valid.clone() }, "voucher"),
        (ReissueVoucher { new_holder: "이 종각".into(), ..valid.clone() }, "user_id"),
        (ReissueVoucher { request_id: Bytes::new(), ..valid.clone() }, "request_id"),
        (ReissueVoucher { code: before.vouchers[0].code.clone(), ..valid.clone() }, "code"),
    ] {
        assert_eq!(refused(world.ask(CommandKind::ReissueVoucher(wrong))), expected);
    }
    assert_eq!(world.order("order-1"), before);
    assert!(World::at_level(LEVEL_0_3).entry(vec![CommandKind::ReissueVoucher(valid)]).is_err(), "halts below level 4");
}
