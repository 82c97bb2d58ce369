//! Named seats.

use commerce_rules::payment::Outcome;
use commerce_rules::sale::{self, CancelOrder, CommandKind, Item, PlaceOrder, SeatBlock};
use commerce_rules::triggers::Purpose;
use scheduler::store::Read;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::paid::{capture, pay, product, provider, units};
use crate::world::*;

pub fn block(section: &str, first_row: u32, rows: u32, seats_per_row: u32) -> SeatBlock {
    SeatBlock { section: section.into(), rows, seats_per_row, first_row }
}

pub fn hall(seats: &[SeatBlock]) -> Item {
    Item {
        seats: seats.to_vec(),
        user_limit: 4,
        ..product(seats.iter().map(SeatBlock::seat_count).sum::<u64>() as u32)
    }
}

pub fn wish(user: &str, seats: &str) -> PlaceOrder {
    let seats: Vec<String> = seats.split_whitespace().map(str::to_owned).collect();
    PlaceOrder { units: seats.len().max(1) as u32, seats, ..order(&format!("order-{user}"), user) }
}

pub fn plan(world: &World) -> String {
    sale::seat_occupancy(&world.store, SHOP, "spring", "coupon", Timestamp::from_millis(world.now))
        .expect("read")
        .expect("there")
        .seats
}

#[test]
fn an_order_gets_all_its_seats_or_none() {
    let mut world = World::open(hall(&[block("A", 1, 1, 4)]));
    world.place(wish("kim", "A-1-3")).expect("placed");
    let refusal = world.place(wish("lee", "A-1-1 A-1-2 A-1-3 A-1-4")).expect_err("taken");
    assert_eq!((reason(&refusal, "seats"), plan(&world).as_str()), (("SEAT_TAKEN", "A-1-3".into()), "..h."));
    assert_eq!(refused(world.place(wish("kim", "A-1-2"))), "order", "its id with other seats");
    for seats in ["", "A-1-5", "A-2-1", "A-1-03", "A-1-+3", "A-0-1", "A-3", "-3", "A-1-1 A-1-1"] {
        assert_eq!(refused(world.place(wish("lee", seats))), "seats", "{seats}");
    }
}

#[test]
fn a_seat_is_free_to_the_millisecond_and_the_old_order_leaves_it_alone() {
    let mut world = World::open(hall(&[block("", 0, 0, 2)]));
    world.place(wish("kim", "1 2")).expect("placed");
    world.now = OPENS + 299_999;
    assert_eq!(refused(world.place(wish("lee", "1"))), "SEAT_TAKEN");
    world.now += 1;
    world.place(wish("lee", "1")).expect("free");
    assert_eq!((plan(&world).as_str(), units(&world)), ("h.", (2, 0)));
    world.run_internal();
    assert_eq!((plan(&world).as_str(), units(&world)), ("h.", (1, 0)));
}

#[test]
fn time_frees_no_seat_that_is_being_paid() {
    for (outcome, expected) in
        [(Outcome::Captured, "s"), (Outcome::Declined, "."), (Outcome::NotReached, "."), (Outcome::Unknown, "h")]
    {
        let mut world = World::open(hall(&[block("", 0, 0, 1)]));
        world.place(wish("kim", "1")).expect("placed");
        pay(&mut world, "order-kim", "key", 1_000).expect("asked for");
        world.until(301);
        assert_eq!(refused(world.place(wish("lee", "1"))), "SEAT_TAKEN");
        provider(&mut world, Purpose::ConfirmPayment, outcome, 1_000);
        assert_eq!(plan(&world), expected);
    }
}

#[test]
fn seats_are_added_and_cancelled_one_by_one_but_not_removed() {
    let mut world = World::open(hall(&[block("나", 1, 2, 2)]));
    world.place(wish("kim", "나-1-2 나-2-1")).expect("placed");
    capture(&mut world, "order-kim");
    for smaller in [hall(&[block("나", 1, 1, 9)]), hall(&[block("B", 1, 2, 2)]), product(4)] {
        assert_eq!(refused(world.put(vec![smaller])), "WRONG_STATE");
    }
    world.put(vec![hall(&[block("나", 2, 1, 3), block("A", 0, 0, 1), block("나", 1, 1, 2)])]).expect("more");
    assert_eq!(plan(&world), "s....s");
    let cancel = CancelOrder {
        sale: "spring".into(),
        order: "order-kim".into(),
        seats: vec!["나-2-1".into()],
        ..Default::default()
    };
    assert_eq!(
        [(); 2].map(|()| world.ask(CommandKind::CancelOrder(cancel.clone())).expect("cancelled").replayed),
        [false, true]
    );
    assert_eq!((plan(&world).as_str(), units(&world)), (".....s", (0, 1)));
}

#[test]
fn seats_are_given_by_hand_before_the_opening() {
    let mut world = World::default();
    world
        .put_sale(sale::Sale { line: Some(crate::line::terms(1)), ..spring() }, hall(&[block("", 0, 0, 6)]))
        .expect("put");
    let given = world.place(PlaceOrder { given_by: "park".into(), ..wish("press", "1 2 3 4 5") }).expect("given");
    assert_eq!((placed(&given).price_won, plan(&world).as_str()), (0, "sssss."));
}

#[test]
fn a_big_hall_has_no_rows_and_a_wrong_one_is_named() {
    let mut world = World::open(hall(&[block("A", 1, 1_000, 100)]));
    world
        .store
        .scan(&[commerce_rules::keys::SEAT], &[commerce_rules::keys::SEAT + 1], &mut |_, _| panic!("a row"))
        .expect("read");
    for (blocks, field) in [
        (vec![block("A", 1, 1_000, 101)], ""),
        (vec![block("A", 1, 3, 1), block("A", 3, 1, 1)], "[1].first_row"),
        (vec![block("A-1", 1, 1, 1)], "[0].section"),
        (vec![block("", 1, 1, 1)], "[0].section"),
        (vec![block("A", u32::MAX, 2, 1)], "[0].first_row"),
        (vec![block("A", 1, 1, 0)], "[0].seats_per_row"),
    ] {
        assert_eq!(refused(world.put(vec![hall(&blocks)])), format!("sale.items[0].seats{field}"));
    }
}

#[test]
fn sections_may_have_hyphens_and_spaces() {
    let blocks = [block("VIP", 1, 1, 2), block("VIP-A", 1, 1, 2), block("1층 가구역", 0, 0, 2), block("2-B", 0, 0, 1)];
    let mut world = World::open(hall(&blocks));
    let seats = ["VIP-A-1-2", "1층 가구역-1", "2-B-1"].map(str::to_owned).to_vec();
    world.place(PlaceOrder { units: 3, seats, ..order("order-1", "kim") }).expect("placed");
    assert_eq!(plan(&world), "...hh.h");
    for seat in ["VIP-A-1", "VIP-A-01-1", "VIP-A", "VIP--1", "VIP-A-1-1-1"] {
        assert_eq!(refused(world.place(wish("lee", seat))), "seats", "{seat}");
    }
    for section in ["VIP-1", "A-1-B", "-A", "A-", "A--B", "A  B", "A -B", " A", "A,B"] {
        assert_eq!(refused(world.put(vec![hall(&[block(section, 1, 1, 1)])])), "sale.items[0].seats[0].section");
    }
}

#[test]
fn sections_with_hyphens_or_spaces_need_level_3() {
    for section in ["VIP-A", "1층 가구역"] {
        let mut world = World::at_level(LEVEL_0_2);
        let items = vec![hall(&[block(section, 1, 1, 1)])];
        assert_eq!(refused(world.put(items.clone())), "sale.items");
        world.level = FEATURE_LEVEL;
        world.put(items).expect("put");
    }
}
