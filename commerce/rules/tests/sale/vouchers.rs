//! A voucher is used once, and only before its expiry.

use business::Reason;
use bytes::Bytes;
use commerce_rules::sale::{CommandKind, Item, ReturnVoucher, VoucherState};
use scheduler::time::Timestamp;

use crate::world::*;

#[test]
fn a_voucher_is_used_once_and_a_duplicate_is_recognised() {
    let mut world = World::open(coupon(1));
    let order = placed(&world.place(order("order-1", "kim")).expect("placed")).clone();
    let first = world.ask(using(&order, 1)).expect("used");
    world.now += 1_000;
    let again = world.ask(using(&order, 1)).expect("repeated");
    assert_eq!((again.replayed, again.log_index, again.decided_at_ms), (true, first.log_index, first.decided_at_ms));
    for request in [0, 2] {
        let refusal = world.ask(using(&order, request)).expect_err("used before");
        assert_eq!(reason(&refusal, "state"), ("WRONG_STATE", "USED".to_owned()));
    }
}

#[test]
fn a_voucher_is_valid_up_to_its_last_millisecond() {
    // The end of the 30th day after 1 March, in Korea.
    let last_midnight = OPENS + 31 * DAY - DAY / 2;
    for (item, end) in
        [(coupon(2), last_midnight), (Item { valid_days: 0, valid_until: CLOSES + 5, ..coupon(2) }, CLOSES + 5)]
    {
        let mut world = World::open(item);
        let orders = ["kim", "lee"]
            .map(|user| placed(&world.place(order(&format!("order-{user}"), user)).expect("placed")).clone());
        assert_eq!(orders[0].vouchers[0].expires_at, end);
        assert_eq!(
            orders[0].vouchers[0].state_ignoring_postponement(Timestamp::from_millis(end)),
            VoucherState::Expired
        );
        world.now = end - 1;
        world.ask(using(&orders[0], 1)).expect("in time");
        world.now = end;
        let refusal = world.ask(using(&orders[1], 1)).expect_err("too late");
        assert_eq!(reason(&refusal, "expiredAt"), ("TOO_LATE", end.to_string()));
    }
}

#[test]
fn a_use_is_undone_once() {
    let mut world = World::open(coupon(1));
    let order = placed(&world.place(order("order-1", "kim")).expect("placed")).clone();
    let code = order.vouchers[0].code.as_ref().expect("a code").hash.clone();
    let back = |request: u8| {
        let request = if request == 0 { Bytes::new() } else { Bytes::from(vec![request; 16]) };
        CommandKind::ReturnVoucher(ReturnVoucher {
            code_hash: code.clone(),
            use_request_id: request,
            ..Default::default()
        })
    };
    assert_eq!(world.ask(back(0)).expect_err("never used").reason_name, "WRONG_STATE");
    world.ask(using(&order, 1)).expect("used");
    assert!(world.ask(back(9)).expect("remembered").answer.is_use_unknown);
    assert!(!world.ask(back(1)).expect("undone").replayed);
    assert!(world.ask(back(1)).expect("undone before").replayed);
    // A duplicate of the first use does not redo it, but a new use counts.
    assert_eq!(refused(world.ask(using(&order, 1))), "USE_RETURNED");
    assert!(!world.ask(using(&order, 2)).expect("used again").replayed);
    assert!(world.ask(back(1)).expect("undone before").replayed);
    assert_eq!(world.ask(using(&order, 3)).expect_err("used").reason_name, "WRONG_STATE");
}

#[test]
fn an_unknown_code_is_not_found() {
    let mut world = World::open(coupon(1));
    let unknown =
        CommandKind::ReturnVoucher(ReturnVoucher { code_hash: Bytes::from_static(b"nothing"), ..Default::default() });
    assert_eq!(world.ask(unknown).expect_err("no such code").reason(), Reason::NotFound);
}
