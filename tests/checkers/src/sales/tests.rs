use proto::sale::v1::{Item, Line, Order, Sale, Voucher};

use super::*;

/// Two users have paid for a seat each.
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
    let cases: [(&[&str], Change); 10] = [
        (&[], |_, _| {}),
        (&[STOCK], |end, _| end.sale.items[0].stock = 1),
        (&[STOCK], |end, _| end.orders[1].user_id = "a".into()),
        (&[SEAT], |end, _| end.orders[1].seats = vec!["a".into()]),
        (&[ADMITTED, SETTLED], |end, _| {
            end.sale.line = Some(Line { active_max: 1, active: 1, offered: 1, ..Line::default() })
        }),
        (&[POSITION], |_, seen| seen.position("a", 2)),
        (&[KEPT], |_, seen| seen.placed.extend(["c".into()])),
        (&[MONEY], |_, seen| seen.kept.extend([("c".into(), 100)])),
        (&[MONEY], |end, _| end.orders[0].refund_won = 10),
        (&[SETTLED], |end, _| (end.sale.items[0].stock, end.sale.items[0].held) = (3, 1)),
    ];
    for (expected, change) in cases {
        let (mut end, mut seen) = sound();
        change(&mut end, &mut seen);
        let found = [check(&end, &seen), check_settled(&end)].concat();
        assert_eq!(found.iter().map(|one| one.promise).collect::<Vec<_>>(), expected);
    }
}
