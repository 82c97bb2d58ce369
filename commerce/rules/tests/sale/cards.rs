//! Gift cards: repeated uses and returns, their history, shop keys, and full refunds.

use bytes::Bytes;
use commerce_rules::keys;
use commerce_rules::sale::{self, CancelOrder, CommandKind, OrderState, ReturnVoucher, ShopApiKey, UseVoucher};
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::paid::{capture, product};
use crate::refunds::{bought, cancel, card, spend};
use crate::sweep::{pass, rows};
use crate::world::*;

fn in_full() -> CancelOrder {
    CancelOrder { in_full: true, ..CancelOrder::default() }
}

fn use_of(world: &World, request: u8) -> UseVoucher {
    let CommandKind::UseVoucher(command) = using(&world.order("order-1"), request) else { panic!("a use") };
    UseVoucher { amount_won: 100, ..command }
}

fn history(world: &World, before: u32, max: usize) -> Vec<(u32, u64, bool)> {
    let found =
        sale::voucher_by_code_hash(&world.store, SHOP, &use_of(world, 0).code_hash).expect("read").expect("there");
    let uses = sale::list_voucher_uses(&world.store, SHOP, &found, before, max).expect("read");
    uses.into_iter().map(|(number, one)| (number, one.amount_won, one.returned_at != 0)).collect()
}

#[test]
fn a_use_is_rejected_after_its_return_whichever_came_first() {
    let mut world = card(50_000, 90);
    assert_eq!((spend(&mut world, Some(30_000), 1), spend(&mut world, None, 1)), (Ok(20_000), Ok(50_000)));
    assert_eq!(spend(&mut world, None, 2), Ok(50_000));
    for request in [1, 2] {
        assert_eq!(refused(spend(&mut world, Some(30_000), request)), "USE_RETURNED");
    }
    assert_eq!(spend(&mut world, Some(30_000), 3), Ok(20_000));
}

#[test]
fn old_uses_stay_known_and_listed() {
    let mut world = card(50_000, 90);
    for request in 1..=100 {
        spend(&mut world, Some(request.into()), request).expect("spent");
    }
    assert_eq!(spend(&mut world, Some(1), 1), Ok(44_950), "a repeat");
    assert_eq!(refused(spend(&mut world, Some(9), 1)), "request_id");
    assert_eq!((spend(&mut world, None, 2), spend(&mut world, None, 2)), (Ok(44_952), Ok(44_952)));
    assert_eq!(refused(spend(&mut world, Some(2), 2)), "USE_RETURNED");
    let by_number =
        ReturnVoucher { code_hash: use_of(&world, 0).code_hash, use_number: 69, ..ReturnVoucher::default() };
    world.ask(CommandKind::ReturnVoucher(by_number)).expect("returned");
    let expected: Vec<_> = (1..=100).rev().map(|number| (number, number.into(), matches!(number, 2 | 69))).collect();
    assert_eq!([history(&world, 0, 60), history(&world, 41, 60)].concat(), expected);
    assert_eq!((world.counts().used_vouchers, world.counts().spent_won), (1, 5_050 - 2 - 69));

    pass(&mut world, CLOSES + 2_000 * DAY);
    assert_eq!(
        [keys::ORDER, keys::ARCHIVED_VOUCHER_USE, keys::VOUCHER_USE_REQUEST_ID].map(|table| rows(&world, table)),
        [0; 3]
    );
}

#[test]
fn a_shop_key_returns_only_the_uses_of_its_key_or_shop() {
    let key = |id: &str, shop: &str| Some(ShopApiKey { id: id.into(), bound_shop: shop.into() });
    for (used_by, returned_by, may) in [
        ("a", key("a", ""), true),
        ("a", key("b", ""), false),
        ("a", key("b", "종로점"), true),
        ("a", key("b", "강남점"), false),
        ("a", None, true),
        ("", key("b", ""), true),
    ] {
        let mut world = card(50_000, 90);
        let used = UseVoucher { api_key_id: used_by.into(), ..use_of(&world, 1) };
        world.ask(CommandKind::UseVoucher(used.clone())).expect("used");
        let repeat = world.ask(CommandKind::UseVoucher(UseVoucher { shop_key: returned_by.clone(), ..used.clone() }));
        assert_eq!(repeat.is_ok(), may, "another shop's request id is not a repeat");
        let back = ReturnVoucher {
            code_hash: used.code_hash,
            use_request_id: used.request_id,
            shop_key: returned_by,
            use_number: 0,
        };
        let denied = world.ask(CommandKind::ReturnVoucher(back)).err().map(|refusal| refusal.reason_name);
        assert_eq!(denied.as_deref(), (!may).then_some("PERMISSION_DENIED"));
    }
}

#[test]
fn the_same_request_id_at_another_shop_is_rejected() {
    let mut world = card(50_000, 90);
    world.ask(CommandKind::UseVoucher(use_of(&world, 1))).expect("used");
    let elsewhere = UseVoucher { shop: "강남점".into(), ..use_of(&world, 1) };
    assert_eq!(refused(world.ask(CommandKind::UseVoucher(elsewhere))), "request_id");
}

#[test]
fn a_full_refund_of_a_card_is_its_balance_and_a_used_card_stays_sold() {
    for (spent, sold) in [(0, 0), (45_000, 1), (50_000, 1)] {
        let mut world = card(50_000, 90);
        if spent > 0 {
            spend(&mut world, Some(spent), 1).expect("spent");
        }
        assert_eq!(cancel(&mut world, in_full()), Ok(50_000 - spent));
        let order = world.order("order-1");
        assert_eq!((order.state(), order.vouchers[0].refunded_won), (OrderState::Cancelled, 50_000 - spent));
        assert_eq!(world.sold(), sold);
    }
}

#[test]
fn a_used_unit_counts_toward_the_limit_after_its_refund() {
    let mut world = World::open(product(2));
    world.place(order("order-1", "kim")).expect("placed");
    capture(&mut world, "order-1");
    world.ask(using(&world.order("order-1"), 0)).expect("used");
    assert_eq!(cancel(&mut world, in_full()), Ok(1_000));
    let refusal = world.place(order("order-2", "kim")).expect_err("one was used");
    assert_eq!(reason(&refusal, "order"), ("LIMIT_REACHED", String::new()), "names no cancelled order");
}

#[test]
fn a_cancellation_acts_once_and_its_id_takes_no_other_content() {
    let mut world = bought(product(5), 5);
    let one =
        |request: u8| CancelOrder { units: 1, request_id: Bytes::from(vec![request; 16]), ..CancelOrder::default() };
    assert_eq!(cancel(&mut world, one(1)), Ok(1_000));
    // Make more requests than an order lists below feature level 3.
    for request in 2..=12 {
        crate::adjustments::refund(&mut world, 1, request).expect("refunded");
    }
    assert_eq!(cancel(&mut world, one(1)), Ok(1_011));
    assert_eq!(refused(cancel(&mut world, CancelOrder { units: 2, ..one(1) })), "request_id");
}

#[test]
fn uses_from_before_level_three_are_counted_once_they_change() {
    let mut world = World::at_level(LEVEL_0_2);
    world.put(vec![coupon(1)]).expect("put");
    world.now = OPENS;
    world.place(order("order-1", "kim")).expect("placed");
    let used = UseVoucher { amount_won: 0, ..use_of(&world, 1) };
    world.ask(CommandKind::UseVoucher(used.clone())).expect("used");
    world.level = FEATURE_LEVEL;
    world
        .ask(CommandKind::ReturnVoucher(ReturnVoucher { code_hash: used.code_hash, ..ReturnVoucher::default() }))
        .expect("returned");
    assert_eq!(world.counts().used_vouchers, 0);
    world.ask(using(&world.order("order-1"), 2)).expect("used");
    assert_eq!(world.counts().used_vouchers, 1);
}
