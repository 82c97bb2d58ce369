//! Changes of the dates of tickets that are sold.

use commerce_rules::keys;
use commerce_rules::sale::{self, CancelOrder, Item, PlaceOrder, Sale};
use commerce_rules::triggers::Purpose;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_4};
use serde_json::{Value, json};

use crate::paid::{capture, product};
use crate::refunds::{HOUR, bought, cancel, march, some, ticket};
use crate::sweep::{pass, rows};
use crate::world::*;

/// Returns a ticket for 19:00 on a day of March, which may be beyond its end.
fn on(day: u64) -> Item {
    Item { starts_at: march(day, 19, 0), user_limit: 5, ..ticket(1_000, &[(10, 100), (1, 70)]) }
}

/// Returns the refund of an order's first unit at noon of each of these days; 0 if it cannot be cancelled.
fn refunds<const N: usize>(world: &World, id: &str, days: [u64; N]) -> [u64; N] {
    let command = CancelOrder { voucher_numbers: vec![1], ..CancelOrder::default() };
    days.map(|day| {
        let quote = sale::quote_cancellation(
            &world.order(id),
            &command,
            Timestamp::from_millis(march(day, 12, 0)),
            world.level,
        );
        quote.map_or(0, |quote| quote.refund_won())
    })
}

fn expiry(world: &World, id: &str) -> u64 {
    world.order(id).vouchers[0].expires_at
}

fn buy(world: &mut World, id: &str, units: u32) {
    world.place(PlaceOrder { units, ..order(id, id) }).expect("placed");
    capture(world, id);
}

#[test]
fn an_earlier_show_cuts_neither_refunds_nor_validity_of_tickets_that_are_sold() {
    let mut world = bought(on(31), 2);
    world.put(vec![on(10)]).expect("moved");
    buy(&mut world, "order-2", 1);
    // The cancellation stores the order with its new start.
    for _ in 0..2 {
        assert_eq!(refunds(&world, "order-1", [5, 21, 22, 30, 31]), [1_000, 1_000, 700, 700, 0]);
        assert_eq!(expiry(&world, "order-1"), march(33, 0, 0));
        assert_eq!(cancel(&mut world, some(1, 1)), Ok(1_000));
    }
    assert_eq!((refunds(&world, "order-2", [5, 10]), expiry(&world, "order-2")), ([700, 0], march(12, 0, 0)));
}

#[test]
fn a_show_that_moves_later_and_back_keeps_the_later_terms() {
    let mut world = bought(on(31), 1);
    world.put(vec![on(60)]).expect("moved");
    buy(&mut world, "order-2", 1);
    world.now += HOUR;
    world.put(vec![on(31)]).expect("moved back");
    buy(&mut world, "order-3", 1);
    for (id, expected, last_day) in
        [("order-1", [1_000, 700], 62), ("order-2", [1_000, 700], 62), ("order-3", [0, 0], 33)]
    {
        assert_eq!((refunds(&world, id, [50, 51]), expiry(&world, id)), (expected, march(last_day, 0, 0)), "{id}");
    }
}

#[test]
fn a_date_that_is_corrected_within_an_hour_stays_only_with_those_who_ordered_under_it() {
    let mut world = bought(Item { stock: 9, ..on(31) }, 2);
    buy(&mut world, "untouched", 1);
    world.place(order("held-order", "lee")).expect("held");
    world.put(vec![Item { stock: 9, ..on(396) }]).expect("mistyped");
    // These two commands store their orders while the mistake stands.
    cancel(&mut world, some(1, 1)).expect("cancelled");
    capture(&mut world, "held-order");
    buy(&mut world, "misled", 1);
    assert_eq!(["order-1", "held-order"].map(|id| expiry(&world, id)), [march(398, 0, 0); 2]);
    world.now += HOUR - 1;
    world.put(vec![Item { stock: 9, ..on(31) }]).expect("corrected");
    for id in ["order-1", "untouched", "held-order"] {
        assert_eq!((refunds(&world, id, [21, 22, 32]), expiry(&world, id)), ([1_000, 700, 0], march(33, 0, 0)), "{id}");
    }
    assert_eq!((refunds(&world, "misled", [32]), expiry(&world, "misled")), ([1_000], march(398, 0, 0)));
}

#[test]
fn any_number_of_mistakes_leaves_a_real_move_as_it_was() {
    let mut world = bought(on(31), 1);
    world.put(vec![on(40)]).expect("moved");
    world.now += HOUR;
    for day in (100..140).chain([35]) {
        world.put(vec![on(day)]).expect("put");
    }
    assert_eq!(
        (refunds(&world, "order-1", [30, 31, 40]), expiry(&world, "order-1")),
        ([1_000, 700, 0], march(42, 0, 0))
    );
}

#[test]
fn a_date_that_was_set_before_level_5_stays_however_briefly_it_stood() {
    for level_of_correction in [LEVEL_0_4, FEATURE_LEVEL] {
        let mut world = World::at_level(LEVEL_0_4);
        world.put(vec![on(31)]).expect("put");
        world.now = OPENS;
        buy(&mut world, "order-1", 1);
        world.put(vec![on(396)]).expect("mistyped");
        world.level = level_of_correction;
        world.put(vec![on(31)]).expect("corrected");
        assert_eq!(refunds(&world, "order-1", [32]), [1_000]);
    }
}

#[test]
fn a_show_without_a_date_keeps_the_former_one_when_it_gets_an_earlier_one() {
    let mut world = bought(on(31), 2);
    world.put(vec![Item { starts_at: 0, refund_steps: Vec::new(), ..on(31) }]).expect("postponed");
    cancel(&mut world, some(1, 1)).expect("cancelled");
    assert_eq!(refunds(&world, "order-1", [30]), [1_000]);
    world.put(vec![on(20)]).expect("dated");
    assert_eq!(refunds(&world, "order-1", [21, 30, 31]), [1_000, 700, 0]);
}

#[test]
fn a_ticket_can_be_refunded_after_its_expiry_only_while_its_show_waits_for_a_new_date() {
    for refund_steps in [on(31).refund_steps, Vec::new()] {
        let mut world = bought(Item { refund_steps, ..on(31) }, 2);
        let undated = Item { starts_at: 0, refund_steps: Vec::new(), show: "sun".into(), ..on(31) };
        let sale = Sale { keep_days: 30, ..spring() };
        world.put_sale(sale.clone(), undated.clone()).expect("postponed");
        buy(&mut world, "order-2", 1);
        world.put_sale(sale, Item { valid_days: 2, ..undated }).expect("extended");
        assert_eq!(["order-1", "order-2"].map(|id| refunds(&world, id, [300])), [[1_000], [0]]);
        for days in [30, 395] {
            pass(&mut world, CLOSES + days * DAY);
        }
        assert_eq!(rows(&world, keys::ORDER), 1, "only the order that never had a start is deleted");
        assert_eq!([1, 2].map(|request| cancel(&mut world, some(1, request))), [Ok(1_000), Ok(2_000)]);
    }
}

#[test]
fn a_ticket_does_not_expire_while_its_show_waits_for_a_new_date() {
    for (level, is_valid) in [(LEVEL_0_3, false), (FEATURE_LEVEL, true)] {
        let mut world = World::at_level(level);
        world.put(vec![on(31)]).expect("put");
        world.now = OPENS;
        buy(&mut world, "order-1", 1);
        world.put(vec![Item { starts_at: 0, refund_steps: Vec::new(), ..on(31) }]).expect("postponed");
        world.now = march(40, 12, 0);
        let order = world.order("order-1");
        let state = order.voucher_state(&order.vouchers[0], Timestamp::from_millis(world.now), level);
        assert_eq!(state, if is_valid { sale::VoucherState::Issued } else { sale::VoucherState::Expired });
        assert_eq!(world.ask(using(&order, 1)).is_ok(), is_valid);
    }
}

#[test]
fn a_coupon_that_becomes_a_ticket_keeps_its_validity_and_its_refund() {
    let mut world = bought(product(5), 2);
    world.put(vec![Item { show: "sun".into(), ..on(5) }]).expect("dated");
    for _ in 0..2 {
        assert_eq!((refunds(&world, "order-1", [31, 32]), expiry(&world, "order-1")), ([1_000, 0], march(32, 0, 0)));
        cancel(&mut world, some(1, 1)).expect("cancelled");
    }
}

#[test]
fn a_held_coupon_gets_the_validity_that_it_was_ordered_with() {
    let mut world = World::open(Item { topic: "orders".into(), ..product(5) });
    world.place(order("order-1", "kim")).expect("held");
    world.put(vec![Item { valid_days: 1, topic: "orders".into(), ..product(5) }]).expect("shortened");
    capture(&mut world, "order-1");
    buy(&mut world, "order-2", 1);
    assert_eq!(["order-1", "order-2"].map(|id| expiry(&world, id)), [march(32, 0, 0), march(3, 0, 0)]);
    assert!(world.due(Purpose::Notify).iter().all(|work| work.id.starts_with("bosingak.order.")), "nothing changed");
}

#[test]
fn many_changes_are_stored_in_bounded_space_and_cut_nothing() {
    let mut world = bought(on(31), 1);
    for day in (40..80).rev() {
        world.put(vec![on(day)]).expect("moved");
        world.now += HOUR;
    }
    assert_eq!(world.stocked()[0].item.as_ref().expect("an item").former_dates.len(), 16);
    assert_eq!((refunds(&world, "order-1", [69, 70]), expiry(&world, "order-1")), ([1_000, 700], march(81, 0, 0)));
}

#[test]
fn a_move_at_level_3_is_corrected_while_the_order_still_has_its_first_start() {
    let mut world = World::at_level(LEVEL_0_3);
    world.put(vec![on(31)]).expect("put");
    world.now = OPENS;
    buy(&mut world, "order-1", 2);
    buy(&mut world, "order-2", 1);
    world.put(vec![on(10)]).expect("moved");
    assert_eq!((cancel(&mut world, some(1, 1)), expiry(&world, "order-1")), (Ok(700), march(12, 0, 0)));
    assert_eq!(world.order("order-1").refund_terms.expect("terms").latest_show_start, 0, "0.3.0 stores the same bytes");
    assert_eq!(refunds(&world, "order-2", [5]), [700]);
    world.level = FEATURE_LEVEL;
    assert_eq!(refunds(&world, "order-2", [5, 30, 31]), [1_000, 700, 0]);
}

#[test]
fn each_change_of_sold_tickets_has_one_event_for_each_item() {
    let classes =
        |day| ["coupon", "child", "unsold"].map(|id| Item { id: id.into(), topic: "orders".into(), ..on(day) });
    let mut world = World::default();
    world.put(classes(30).into()).expect("put");
    world.put(classes(31).into()).expect("moved without orders");
    world.now = OPENS;
    buy(&mut world, "order-1", 1);
    world.place(PlaceOrder { item: "child".into(), ..order("order-2", "lee") }).expect("held");
    assert_eq!([0; 2].map(|_| world.put(classes(10).into()).expect("moved").replayed), [false, true]);
    world.put(classes(10).map(|item| Item { stock: 9, ..item }).into()).expect("no dates change");
    let events = world.due(Purpose::Notify).into_iter().filter(|work| work.id.starts_with("bosingak.sale."));
    let events: Vec<Value> = events.map(|work| serde_json::from_slice(&work.payload).expect("JSON")).collect();
    let expected = |item: &str| {
        json!({ "event": "item.dates_changed", "saleId": "spring", "itemId": item, "version": "3",
                "startsAt": "2027-03-10T10:00:00Z", "formerStartsAt": "2027-03-31T10:00:00Z" })
    };
    assert_eq!(events, ["child", "coupon"].map(expected));
}
