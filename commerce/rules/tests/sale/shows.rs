//! Price classes of one show, gates, and changes of a sale that has orders.

use business::Reason;
use commerce_rules::sale::{self, CancelOrder, CommandKind, Item, ItemWithCounts, PlaceOrder, PutSale, UseVoucher};
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_7};

use crate::paid::{self, capture, product};
use crate::refunds::{HOUR, bought, cancel, march, ticket};
use crate::seats::{block, hall, wish};
use crate::world::*;

fn class(id: &str, section: &str) -> Item {
    Item { id: id.into(), show: "sat".into(), user_limit: 2, ..hall(&[block(section, 1, 1, 3)]) }
}

/// `adult` and `child` share section A, and `vip` has section V.
fn show() -> World {
    let mut world = World::default();
    world.put(vec![class("adult", "A"), class("child", "A"), class("vip", "V")]).expect("put");
    world.now = OPENS;
    world
}

fn seat(item: &str, user: &str, seats: &str) -> PlaceOrder {
    PlaceOrder { id: format!("{user}-{item}"), item: item.into(), ..wish(user, seats) }
}

fn free(world: &World) -> (Vec<u32>, u32) {
    let items = world.stocked();
    (
        items.iter().map(ItemWithCounts::free_units).collect(),
        sale::distinct_free_units(&items.iter().collect::<Vec<_>>()),
    )
}

fn plan(world: &World, item: &str) -> String {
    let now = Timestamp::from_millis(world.now);
    sale::seat_occupancy(&world.store, SHOP, "spring", item, now).expect("read").expect("there").seats
}

#[test]
fn a_seat_is_sold_once_and_the_limit_spans_the_price_classes() {
    let mut world = show();
    world.place(seat("adult", "kim", "A-1-1")).expect("placed");
    capture(&mut world, "kim-adult");
    assert_eq!(refused(world.place(seat("child", "lee", "A-1-1"))), "SEAT_TAKEN");
    world.place(seat("vip", "kim", "V-1-2")).expect("placed");
    assert_eq!(["adult", "child", "vip"].map(|item| plan(&world, item)), ["s..", "s..", ".h."]);
    assert_eq!(free(&world), (vec![2, 2, 2], 4));
    paid::cancel(&mut world, "kim-vip").expect("cancelled");
    let refusal = world.place(seat("child", "kim", "A-1-2 A-1-3")).expect_err("three in all");
    assert_eq!(reason(&refusal, "order"), ("LIMIT_REACHED", "kim-adult".to_owned()), "not the cancelled order");
    paid::cancel(&mut world, "kim-adult").expect("cancelled");
    world.place(seat("child", "kim", "A-1-1 A-1-2")).expect("placed");
}

#[test]
fn another_price_class_takes_over_the_seat_of_an_order_that_has_ended() {
    let mut world = show();
    world.now = placed(&world.place(seat("adult", "kim", "A-1-1 A-1-2")).expect("placed")).expires_at;
    world.place(seat("child", "lee", "A-1-1")).expect("taken over");
    world.run_internal();
    let held: Vec<u32> = world.stocked().iter().map(|one| one.counts.as_ref().expect("counted").held_units).collect();
    assert_eq!((held, plan(&world, "adult").as_str(), free(&world).1), (vec![0, 1, 0], "h..", 5));
}

#[test]
fn the_classes_of_a_show_must_fit_together_and_stay_in_it() {
    let mut world = show();
    for (other, field) in [
        (Item { seats: vec![block("A", 1, 1, 2)], stock: 2, ..class("child", "A") }, "seats"),
        (Item { user_limit: 3, ..class("child", "A") }, "user_limit"),
        (Item { starts_at: CLOSES, ..class("child", "A") }, "starts_at"),
    ] {
        assert_eq!(refused(world.put(vec![class("adult", "A"), other])), format!("sale.items[1].{field}"));
    }
    world.place(seat("adult", "kim", "A-1-1")).expect("placed");
    assert_eq!(refused(world.put(vec![Item { show: String::new(), ..class("adult", "A") }])), "WRONG_STATE");
    world.put(vec![class("adult", "A"), class("senior", "A")]).expect("a class is added");
    assert_eq!(free(&world), (vec![2, 2], 2));
}

#[test]
fn the_classes_that_describe_a_show_must_agree() {
    let described = |id, text: &str, duration_ms| Item { description: text.into(), duration_ms, ..class(id, "A") };
    let put = |text, ms| World::default().put(vec![described("adult", "Act", 60_000), described("child", text, ms)]);
    put("", 0).expect("one class describes it");
    put("Act", 60_000).expect("both do");
    assert_eq!([put("Play", 0), put("", 90_000)].map(refused), ["sale.items[1].description", "sale.items[1].duration"]);
}

/// Returns a sale whose items have no show yet, and an unpaid order of `kim` each.
fn without_show(level: u32, classes: &[(&str, &str)]) -> World {
    let mut world = World::at_level(level);
    let items = classes.iter().map(|(id, section)| Item { show: String::new(), ..class(id, section) });
    world.put(items.collect()).expect("put");
    world.now = OPENS;
    for (id, section) in classes {
        world.place(seat(id, "kim", &format!("{section}-1-1"))).expect("placed");
    }
    world
}

#[test]
fn items_with_orders_join_a_show_with_their_seats_and_limits() {
    let mut world = without_show(LEVEL_0_3, &[("adult", "A"), ("vip", "V")]);
    capture(&mut world, "kim-adult");
    let items = || vec![class("adult", "A"), class("child", "A"), class("lawn", "L"), class("vip", "V")];
    assert_eq!(refused(world.put(items())), "WRONG_STATE");
    world.level = FEATURE_LEVEL;
    world.put(items()).expect("the show is given");
    assert_eq!(["adult", "child", "lawn", "vip"].map(|item| plan(&world, item)), ["s..", "s..", "...", "h.."]);
    assert_eq!(refused(world.place(seat("child", "lee", "A-1-1"))), "SEAT_TAKEN");
    for (item, seats) in [("child", "A-1-2"), ("lawn", "L-1-1")] {
        let refusal = world.place(seat(item, "kim", seats)).expect_err("kim has two");
        assert_eq!(reason(&refusal, "order"), ("LIMIT_REACHED", "kim-vip".to_owned()));
    }
    paid::cancel(&mut world, "kim-vip").expect("cancelled");
    world.place(seat("child", "kim", "A-1-2")).expect("placed");
    assert!(world.put(items()).expect("repeated").replayed);

    let CommandKind::UseVoucher(command) = using(&world.order("kim-adult"), 0) else { panic!("a use") };
    world
        .ask(CommandKind::UseVoucher(UseVoucher { expected_show: "sat".into(), ..command }))
        .expect("the ticket is for the show");
    paid::cancel(&mut world, "kim-child").expect("cancelled");
    assert_eq!((plan(&world, "adult").as_str(), free(&world)), ("s..", (vec![2, 2, 3, 3], 8)));
    assert_eq!(
        refused(world.put(items().into_iter().map(|it| Item { show: "sun".into(), ..it }).collect())),
        "WRONG_STATE"
    );
}

#[test]
fn a_hold_from_before_the_show_is_taken_over_by_another_class() {
    let mut world = without_show(FEATURE_LEVEL, &[("adult", "A")]);
    world.put(vec![class("adult", "A"), class("child", "A")]).expect("the show is given");
    world.now = world.order("kim-adult").expires_at;
    world.place(seat("child", "lee", "A-1-1")).expect("taken over");
    world.run_internal();
    let held: Vec<u32> = world.stocked().iter().map(|one| one.counts.as_ref().expect("counted").held_units).collect();
    assert_eq!((held, plan(&world, "adult").as_str()), (vec![0, 1], "h.."));
}

#[test]
fn items_that_sold_the_same_seats_separately_cannot_share_a_show() {
    let mut world = without_show(FEATURE_LEVEL, &[("adult", "A"), ("child", "A")]);
    assert_eq!(refused(world.put(vec![class("adult", "A"), class("child", "A")])), "WRONG_STATE");
}

#[test]
fn a_gate_admits_only_the_expected_vouchers() {
    let mut world = show();
    world.place(seat("child", "kim", "A-1-1")).expect("placed");
    capture(&mut world, "kim-child");
    let CommandKind::UseVoucher(command) = using(&world.order("kim-child"), 0) else { panic!("a use") };
    let mut scan = |sale: &str, item: &str, show: &str| {
        let (sale, item, show) = (sale.into(), item.into(), show.into());
        world.ask(CommandKind::UseVoucher(UseVoucher {
            expected_sale_id: sale,
            expected_item_id: item,
            expected_show: show,
            ..command.clone()
        }))
    };
    for (sale, item, show) in [("autumn", "", ""), ("spring", "adult", ""), ("spring", "", "sun")] {
        assert_eq!(refused(scan(sale, item, show)), "WRONG_ITEM");
    }
    scan("spring", "child", "sat").expect("admitted");

    let mut world = bought(ticket(1_000, &[]), 1);
    let CommandKind::UseVoucher(command) = using(&world.order("order-1"), 0) else { panic!("a use") };
    world
        .ask(CommandKind::UseVoucher(UseVoucher { expected_show: "coupon".into(), ..command }))
        .expect("a single item is its show");
}

#[test]
fn a_ticket_waits_for_the_day_of_its_show_unless_the_gate_names_the_show() {
    let midnight = march(31, 0, 0);
    for (level, now, show, is_admitted) in [
        (FEATURE_LEVEL, midnight - 1, "", false),
        (FEATURE_LEVEL, midnight, "", true),
        (FEATURE_LEVEL, midnight - 1, "coupon", true),
        (LEVEL_0_7, midnight - 1, "", true),
    ] {
        let mut world = World::at_level(level);
        world.put(vec![ticket(1_000, &[])]).expect("put");
        world.now = OPENS;
        world.place(order("order-1", "kim")).expect("placed");
        capture(&mut world, "order-1");
        world.now = now;
        let CommandKind::UseVoucher(command) = using(&world.order("order-1"), 0) else { panic!("a use") };
        let result = world.ask(CommandKind::UseVoucher(UseVoucher { expected_show: show.into(), ..command }));
        assert_eq!(result.is_ok(), is_admitted, "{level} {now} {show:?}");
        if let Err(refusal) = result {
            assert_eq!(reason(&refusal, "opensAt"), ("NOT_OPEN", midnight.to_string()));
        }
    }
}

#[test]
fn tickets_follow_every_change_of_their_dates() {
    let first = Item { valid_days: 0, valid_until: CLOSES + 40 * DAY, ..ticket(1_000, &[(10, 100), (1, 70)]) };
    let mut world = bought(first.clone(), 2);
    for valid_until in [CLOSES + 60 * DAY, CLOSES + 30 * DAY] {
        world.put(vec![Item { valid_until, ..first.clone() }]).expect("changed");
        assert_eq!(world.order("order-1").vouchers[0].expires_at, CLOSES + 60 * DAY, "it never shrinks");
        world.now += HOUR;
    }
    let postponed = Item { starts_at: 0, refund_steps: Vec::new(), valid_until: CLOSES + 90 * DAY, ..first.clone() };
    world.put(vec![postponed.clone()]).expect("postponed without a date");
    assert!(world.put(vec![postponed]).expect("repeated").replayed);
    world.now = first.starts_at + DAY;
    assert_eq!(cancel(&mut world, CancelOrder::default()), Ok(2_000), "the first step holds");

    let mut world = bought(product(1), 1);
    world.put(vec![Item { starts_at: OPENS + 100 * DAY, ..product(1) }]).expect("the date is announced");
    world.now = OPENS + 100 * DAY;
    world.ask(using(&world.order("order-1"), 0)).expect("valid at the show");
}

#[test]
fn coupons_keep_their_validity() {
    let mut world = bought(product(1), 1);
    let expires_at = world.order("order-1").vouchers[0].expires_at;
    world.put(vec![Item { valid_days: 1, ..product(1) }]).expect("changed");
    assert_eq!(world.order("order-1").vouchers[0].expires_at, expires_at);
}

#[test]
fn a_create_only_put_is_idempotent_and_replaces_nothing() {
    let mut world = World::default();
    let mut create = |stock| {
        let command =
            PutSale { sale: Some(spring()), items: vec![coupon(stock)], expected_version: 0, create_only: true };
        world.ask(CommandKind::Put(command)).map(|answered| answered.replayed).map_err(|refusal| refusal.reason())
    };
    assert_eq!([create(1), create(1), create(2)], [Ok(false), Ok(true), Err(Reason::AlreadyExists)]);
}

#[test]
fn an_item_accepts_only_its_providers() {
    let mut world = World::open(Item { providers: vec!["wallet".into()], ..product(1) });
    world.place(order("order-1", "kim")).expect("placed");
    assert_eq!(refused(paid::pay(&mut world, "order-1", "key", 1_000)), "provider");
}
