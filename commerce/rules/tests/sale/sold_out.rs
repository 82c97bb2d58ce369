//! Selling out: the availability of items, closing the sale, and the events of rejected orders.

use commerce_rules::sale::Availability::{Begun, Closed, NotOpen, OffSale, OnSale, SoldOut};
use commerce_rules::sale::{
    self, CommandKind, Item, LineSettings, Order, Place, PlaceOrder, PutSale, RejectedOrder, RejectionCount, Sale,
    State, TallyOfItem, UnloggedOrderTally,
};
use commerce_rules::triggers::Purpose;
use golden::Golden;
use prost::Message;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_4, LEVEL_0_5};
use serde_json::{Value, json};

use crate::paid::{cancel, capture, product};
use crate::seats::{block, hall, wish};
use crate::world::*;

fn stored(world: &World) -> Sale {
    sale::get_with_items(&world.store, SHOP, "spring").expect("read").and_then(|found| found.sale).expect("there")
}

fn state(world: &World) -> State {
    stored(world).state(Timestamp::from_millis(world.now))
}

fn put_closing(world: &mut World, items: Vec<Item>) {
    let sale = Some(Sale { close_when_sold_out: true, ..spring() });
    world.ask(CommandKind::Put(PutSale { sale, items, ..Default::default() })).expect("put");
}

fn closing(items: Vec<Item>) -> World {
    let mut world = World::default();
    put_closing(&mut world, items);
    world.now = OPENS;
    world
}

#[test]
fn an_item_is_on_sale_exactly_when_an_order_succeeds() {
    for (item, now, expected) in [
        (coupon(1), OPENS - 1, NotOpen),
        (coupon(1), OPENS, OnSale),
        (coupon(0), OPENS, SoldOut),
        (Item { on_sale: false, ..coupon(1) }, OPENS, OffSale),
        (Item { starts_at: OPENS + 1, ..coupon(1) }, OPENS + 1, Begun),
        (coupon(1), CLOSES, Closed),
    ] {
        let mut world = World::open(item);
        world.now = now;
        assert_eq!(world.stocked()[0].availability(&spring(), Timestamp::from_millis(now)), expected);
        assert_eq!(world.place(order("order-1", "kim")).is_ok(), expected == OnSale, "{expected:?}");
    }
}

#[test]
fn the_sale_closes_when_its_last_hold_is_paid() {
    let mut world = closing(vec![product(2)]);
    world.place(order("order-1", "kim")).expect("placed");
    world.place(order("order-2", "lee")).expect("placed");
    capture(&mut world, "order-1");
    cancel(&mut world, "order-2").expect("cancelled");
    world.place(order("order-3", "park")).expect("the sale has waited for the hold");
    world.now += 1;
    capture(&mut world, "order-3");
    assert_eq!((stored(&world).effective_closes_at(), stored(&world).closes_at), (world.now, CLOSES));
    cancel(&mut world, "order-3").expect("cancelled");
    put_closing(&mut world, vec![product(2)]);
    assert_eq!(stored(&world).version, 1, "the same put changes nothing");
    put_closing(&mut world, vec![product(3)]);
    assert_eq!(refused(world.place(order("order-4", "choi"))), "CLOSED");
}

#[test]
fn other_items_keep_the_sale_open_while_they_can_still_be_sold() {
    let other = |item| Item { id: "other".into(), ..item };
    for (other, expected) in [
        (other(coupon(0)), State::Closed),
        (other(coupon(1)), State::Open),
        (other(Item { on_sale: false, ..coupon(1) }), State::Open),
        (other(Item { starts_at: OPENS, ..coupon(1) }), State::Closed),
    ] {
        let mut world = closing(vec![coupon(1), other.clone()]);
        world.place(order("order-1", "kim")).expect("placed");
        assert_eq!(state(&world), expected, "{other:?}");
    }
    let class = |id: &str| Item { id: id.into(), show: "sat".into(), ..hall(&[block("", 0, 0, 2)]) };
    let mut world = closing(vec![class("coupon"), class("other")]);
    for (item, user, seat, expected) in [("coupon", "kim", "1", State::Open), ("other", "lee", "2", State::Closed)] {
        world.place(PlaceOrder { item: item.into(), ..wish(user, seat) }).expect("placed");
        capture(&mut world, &format!("order-{user}"));
        assert_eq!(state(&world), expected);
    }
}

#[test]
fn a_sale_that_is_sold_out_already_closes_when_it_gets_the_setting() {
    let mut world = World::open(coupon(1));
    world.place(order("order-1", "kim")).expect("placed");
    assert_eq!(state(&world), State::Open);
    put_closing(&mut world, vec![coupon(1)]);
    assert_eq!(state(&world), State::Closed);
}

#[test]
fn a_put_closes_only_a_sale_that_it_sells_out() {
    let mut world = closing(vec![coupon(1)]);
    put_closing(&mut world, vec![coupon(0)]);
    assert_eq!(state(&world), State::Open, "it waits for its stock");
    put_closing(&mut world, vec![coupon(2)]);
    world.place(order("order-1", "kim")).expect("placed");
    put_closing(&mut world, vec![coupon(1)]);
    assert_eq!(state(&world), State::Closed);
    world.ask(CommandKind::Open(sale::OpenSale { sale: "spring".into(), ..Default::default() })).expect("opened");
    put_closing(&mut world, vec![Item { name: "Tea".into(), ..coupon(1) }]);
    assert_eq!((state(&world), stored(&world).closes_at), (State::Open, CLOSES));
}

fn tally(number: u64, refused: &[(&str, u64)], listed: usize) -> UnloggedOrderTally {
    let refused = refused.iter().map(|&(reason, count)| RejectionCount { reason: reason.into(), count }).collect();
    let [order, item, user, reason] = ["order-7", "coupon", "lee", "SOLD_OUT"].map(String::from);
    let rejections = vec![RejectedOrder { order, item, user, units: 1, reason, at: OPENS }; listed];
    let items = vec![TallyOfItem { item: "coupon".into(), duplicate_requests: 5, refused }];
    UnloggedOrderTally { sale: "spring".into(), term: 1, number, items, rejections, closed_as_sold_out: 0 }
}

#[test]
fn a_tally_announces_its_rejections_once() {
    let mut world = World::open(coupon(0));
    world.ask(CommandKind::UnloggedOrderTally(tally(1, &[("SOLD_OUT", 1)], 1))).expect("the sale has no topic yet");
    world.put_sale(Sale { rejection_topic: "missed".into(), ..spring() }, coupon(0)).expect("put");
    let rush = tally(2, &[("LIMIT_REACHED", 200), ("NOT_ADMITTED", 7), ("SOLD_OUT", 4_001)], 1);
    for tally in [rush.clone(), rush, tally(3, &[("CLOSED", 9)], 0), tally(4, &[("SOLD_OUT", 500)], 101)] {
        world.ask(CommandKind::UnloggedOrderTally(tally)).expect("counted");
    }
    let due = world.due(Purpose::GiftOrSaleEvent);
    let events: Vec<Value> = due.iter().map(|work| serde_json::from_slice(&work.payload).expect("JSON")).collect();
    let [first, second] = &events[..] else { panic!("two events: {events:?}") };
    let (_, guide) =
        include_str!("../../../../docs/commerce/events.md").split_once("## Rejected orders").expect("a section");
    let example = guide.split("```json").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    assert_eq!((first, due[0].topic.as_str()), (&serde_json::from_str::<Value>(example).expect("JSON"), "missed"));
    assert_eq!((second["orders"].as_array().map(Vec::len), &second["omitted"]), (Some(100), &json!(400)));

    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/sale-options"));
    golden.assert_matches_and_read("orders-rejected", &due[0].payload);
    golden.assert_matches_and_read("tally", &tally(1, &[], 1).encode_to_vec());
    let line = Some(LineSettings { rejoin_max: 2, restrict_reads: true, ..LineSettings::default() });
    let sale = Sale { close_when_sold_out: true, rejection_topic: "t".into(), line, ..Sale::default() };
    golden.assert_matches_and_read("sale", &sale.encode_to_vec());
    let (description, kept_pool, other_pools) = ("d".into(), "k".into(), vec!["o".into()]);
    golden.assert_matches_and_read(
        "item",
        &Item {
            description,
            duration_ms: 1,
            original_storage_name: kept_pool,
            other_storage_names: other_pools,
            ..Item::default()
        }
        .encode_to_vec(),
    );
    golden.assert_matches_and_read(
        "order",
        &Order { original_storage_name: "k".into(), ..Order::default() }.encode_to_vec(),
    );
    golden.assert_matches_and_read("place", &Place { rejoin_count: 1, ..Place::default() }.encode_to_vec());
    golden.assert_matches_and_read(
        "sale-sold-out",
        &Sale { closed_as_sold_out_at: 1, ..Sale::default() }.encode_to_vec(),
    );
    golden.assert_all_files_used();
}

#[test]
fn a_sale_that_closed_as_sold_out_announces_its_rejections_from_level_5_on() {
    for (level, events) in [(LEVEL_0_4, 0), (LEVEL_0_5, 1)] {
        let mut world = World::at_level(level);
        world.put_sale(Sale { rejection_topic: "missed".into(), ..spring() }, coupon(0)).expect("put");
        world
            .ask(CommandKind::UnloggedOrderTally(UnloggedOrderTally {
                closed_as_sold_out: 1,
                ..tally(1, &[("CLOSED", 1)], 1)
            }))
            .expect("counted");
        assert_eq!(world.due(Purpose::GiftOrSaleEvent).len(), events);
    }
}

#[test]
fn the_settings_are_validated_and_need_level_4() {
    let line = |rejoin_max, restrict_reads| Sale {
        line: Some(LineSettings { rejoin_max, restrict_reads, ..LineSettings::DEFAULT }),
        ..spring()
    };
    let topic = |topic: &str| Sale { rejection_topic: topic.into(), ..spring() };
    for (sale, item) in [
        (Sale { close_when_sold_out: true, ..spring() }, coupon(1)),
        (topic("missed"), coupon(1)),
        (line(10, false), coupon(1)),
        (line(0, true), coupon(1)),
        (spring(), Item { description: "Tea".into(), ..coupon(1) }),
        (spring(), Item { duration_ms: 60_000, ..coupon(1) }),
    ] {
        assert_eq!(refused(World::at_level(LEVEL_0_3).put_sale(sale.clone(), item.clone())), "sale");
        World::default().put_sale(sale, item).expect("put");
    }
    for (sale, field) in [
        (line(11, false), "sale.line.rejoin_max"),
        (topic("payment.refund"), "sale.rejection_topic"),
        (topic("check"), "sale.rejection_topic"),
    ] {
        let item = Item { approval_topic: "check".into(), ..product(1) };
        assert_eq!(refused(World::default().put_sale(sale, item)), field);
    }
}
