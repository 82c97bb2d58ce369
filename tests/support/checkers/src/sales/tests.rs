use proto::sale::v1::{Line, OrderEvent, Results, Sale, SeatBlock, Voucher, VoucherState};

use super::*;

/// Returns a valid sale in which two users have each paid for one seat.
fn sound() -> (Snapshot, Seen) {
    let order = |name: &str| Order {
        id: name.into(),
        user_id: name.into(),
        payment_order_id: name.into(),
        seats: vec![name.into()],
        units: 1,
        price_won: 100,
        state: OrderState::Completed.into(),
        vouchers: vec![Voucher::default()],
        ..Order::default()
    };
    let items = vec![Item { stock: 2, sold: 2, user_limit: 1, ..Item::default() }];
    let sale = Sale { items, line: Some(Line { active_max: 1, ..Line::default() }), ..Sale::default() };
    let mut seen = Seen { kept: [("a".into(), 100), ("b".into(), 100)].into(), ..Seen::default() };
    [3, 0, 1].into_iter().for_each(|position| seen.position("a", position));
    seen.order(&order("a"));
    (Snapshot { sale, orders: vec![order("a"), order("b")] }, seen)
}

#[test]
fn each_broken_promise_is_found() {
    type Change = fn(&mut Snapshot, &mut Seen);
    let cases: [(&[&str], Change); 15] = [
        (&[], |_, _| {}),
        (&[STOCK], |end, _| end.sale.items[0].stock = 1),
        (&[STOCK], |end, _| end.orders[1].user_id = "a".into()),
        (&[SEAT], |end, _| end.orders[1].seats = vec!["a".into()]),
        (&[ADMITTED, SETTLED], |end, _| {
            end.sale.line = Some(Line { active_max: 1, active: 1, offered: 1, ..Line::default() })
        }),
        (&[POSITION], |_, seen| seen.position("a", 2)),
        (&[KEPT], |_, seen| seen.placed.extend(["c".into()])),
        (&[KEPT], |_, seen| seen.order(&Order { id: "a".into(), cancelled_units: 1, ..Order::default() })),
        (&[KEPT], |_, seen| seen.order(&Order { id: "a".into(), refund_won: 1, ..Order::default() })),
        (&[KEPT], |_, seen| seen.failed.extend(["a".into()])),
        (&[STOCK], |end, _| end.sale.items[0].used = 1),
        (&[STOCK], |end, _| end.sale.items[0].results = Some(Results { completed: 1, ..Results::default() })),
        (&[MONEY], |_, seen| seen.kept.extend([("c".into(), 100)])),
        (&[MONEY], |end, _| end.orders[0].refund_won = 10),
        (&[SETTLED], |end, _| (end.sale.items[0].stock, end.sale.items[0].held) = (3, 1)),
    ];
    for (expected, change) in cases {
        let (mut end, mut seen) = sound();
        change(&mut end, &mut seen);
        let found = [check(&end, &seen), check_settled(&end)].concat();
        assert_eq!(promises(found), expected);
    }
}

fn promises(found: impl IntoIterator<Item = Violation>) -> Vec<&'static str> {
    found.into_iter().map(|one| one.promise).collect()
}

#[test]
fn a_used_unit_stays_sold_after_its_cancellation() {
    for (is_used, sold, expected) in
        [(true, 2, None), (true, 1, Some(STOCK)), (false, 1, None), (false, 2, Some(STOCK))]
    {
        let (mut end, _) = sound();
        end.orders[0].set_state(OrderState::Refunded);
        end.orders[0].vouchers[0].set_state(VoucherState::Revoked);
        end.orders[0].vouchers[0].used_at = is_used.then(Default::default);
        let item = &mut end.sale.items[0];
        (item.sold, item.free, item.used) = (sold, 2 - sold, is_used.into());
        assert_eq!(promises(check_moment(&end)), expected.as_slice(), "used: {is_used}, {sold} sold");
    }
}

#[test]
fn price_classes_share_seats_and_limits() {
    type Change = fn(&mut Snapshot);
    let cases: [(&[&str], Change); 4] = [
        (&[], |_| {}),
        (&[SEAT], |end| end.orders[1].seats = vec!["a".into()]),
        (&[STOCK, STOCK], |end| end.orders[1].user_id = "a".into()),
        (&[STOCK], |end| end.sale.items[0].free = 1),
    ];
    for (expected, change) in cases {
        let (mut end, _) = sound();
        let adult =
            Item { show: "friday".into(), seats: vec![SeatBlock::default()], sold: 1, ..end.sale.items.remove(0) };
        end.sale.items = vec![Item { id: "youth".into(), ..adult.clone() }, adult];
        end.orders[1].item_id = "youth".into();
        change(&mut end);
        assert_eq!(promises(check_moment(&end)), expected);
    }
}

#[test]
fn an_order_needs_an_approval_in_time() {
    type Change = fn(&mut Order, &mut Seen);
    let cases: [(&[&str], Change); 4] = [
        (&[], |_, _| {}),
        (&[APPROVED], |_, seen| seen.approved.clear()),
        (&[APPROVED], |order, _| order.events[0].at = order.expires_at),
        (&[APPROVED], |order, _| (order.vouchers, order.rejection) = (Vec::new(), "no".into())),
    ];
    for (expected, change) in cases {
        let (mut end, mut seen) = sound();
        end.sale.items[0].approval_topic = "check".into();
        end.orders.truncate(1);
        seen.approved.insert("a".into());
        let order = &mut end.orders[0];
        (order.price_won, order.expires_at) = (0, Some(prost_types::Timestamp { seconds: 10, nanos: 0 }));
        order.events.push(OrderEvent { state: OrderState::Completed.into(), ..OrderEvent::default() });
        change(order, &mut seen);
        assert_eq!(promises(check_approvals(&end, &seen)), expected);
    }
}

#[test]
fn the_ledger_must_agree_with_the_payers() {
    let (_, seen) = sound();
    let right =
        Balance { captured_won: 260, delivered_won: 200, refunded_won: 10, wallet_won: 50, ..Balance::default() };
    assert_eq!(check_ledger(&right, &[&seen], 50), None);
    for wrong in [
        Balance { captured_won: 261, ..right },
        Balance { delivered_won: 190, refunded_won: 20, ..right },
        Balance { wallet_won: 60, refunded_won: 0, ..right },
    ] {
        assert_eq!(promises(check_ledger(&wrong, &[&seen], 50)), [LEDGER], "{wrong:?}");
    }
}
