//! Opening times, stock and user limits.

use business::Reason;
use commerce_rules::sale::{CloseSale, CommandKind, Item, OpenSale, RejectionCount, TallyOfItem, UnloggedOrderTally};
use scheduler::upgrade::LEVEL_0_1;

use crate::world::*;

#[test]
fn a_sale_opens_and_closes_to_the_millisecond() {
    for (now, refused) in [
        (OPENS - 1, Some(("NOT_OPEN", "opensAt", OPENS))),
        (OPENS, None),
        (CLOSES - 1, None),
        (CLOSES, Some(("CLOSED", "closedAt", CLOSES))),
    ] {
        let mut world = World::open(coupon(100));
        world.now = now;
        match (world.place(order("order-1", "kim")), refused) {
            (Ok(answered), None) => assert_eq!((placed(&answered).number, placed(&answered).placed_at), (1, now)),
            (Err(refusal), Some((name, detail, at))) => assert_eq!(reason(&refusal, detail), (name, at.to_string())),
            (found, refused) => panic!("{now}: {found:?}, expected {refused:?}"),
        }
    }
}

#[test]
fn an_order_is_known_by_its_id_and_content() {
    let mut world = World::open(coupon(100));
    let first = world.place(order("order-1", "kim")).expect("placed");
    world.now += 5_000;
    let again = world.place(order("order-1", "kim")).expect("repeated");
    assert!(again.replayed && !first.replayed);
    assert_eq!(
        (again.log_index, again.decided_at_ms, placed(&again)),
        (first.log_index, first.decided_at_ms, placed(&first))
    );
    let other = world.place(order("order-1", "lee")).expect_err("another's");
    assert_eq!((other.reason(), world.sold()), (Reason::AlreadyExists, 1));
}

#[test]
fn a_user_gets_at_most_the_user_limit() {
    let mut world = World::open(Item { user_limit: 3, ..coupon(100) });
    let two = |id: &str| commerce_rules::sale::PlaceOrder { units: 2, ..order(id, "kim") };
    let answered = world.place(two("order-1")).expect("two of three");
    assert_eq!(placed(&answered).vouchers.len(), 2);
    let refusal = world.place(two("order-2")).expect_err("four of three");
    assert_eq!(reason(&refusal, "order"), ("LIMIT_REACHED", "order-1".to_owned()));
    assert!(world.place(order("order-3", "kim")).is_ok());
    assert_eq!(world.sold(), 3);
}

#[test]
fn the_last_unit_is_given_out_once_within_one_entry_too() {
    let mut world = World::open(coupon(2));
    let orders = ["kim", "lee", "park"].map(|user| {
        let codes = vec![world.draw()];
        CommandKind::PlaceOrder(commerce_rules::sale::PlaceOrder { codes, ..order(&format!("order-{user}"), user) })
    });
    let answers = world.entry(orders.into()).expect("applied");
    assert_eq!(answers.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(reason(answers[2].as_ref().expect_err("none left"), "free"), ("SOLD_OUT", "0".to_owned()));
    assert_eq!(world.sold(), 2);
}

#[test]
fn stock_is_corrected_while_the_sale_is_open() {
    let mut world = World::open(coupon(100));
    for number in 0..30 {
        world.place(order(&format!("order-{number}"), &format!("user-{number}"))).expect("placed");
    }
    let refusal = world.put(vec![coupon(29)]).expect_err("fewer than given out");
    assert_eq!(reason(&refusal, "sold"), ("WRONG_STATE", "30".to_owned()));
    let other = Item { id: "other".into(), ..coupon(5) };
    assert_eq!(world.put(vec![other.clone()]).expect_err("left out").reason_name, "WRONG_STATE");
    for (stock, more) in [(30, false), (200, true)] {
        world.put(vec![other.clone(), coupon(stock)]).expect("put");
        assert_eq!(world.place(order(&format!("more-{stock}"), &format!("user-{stock}"))).is_ok(), more, "{stock}");
    }
    // An item without orders can be removed, and a duplicate put changes nothing.
    world.put(vec![coupon(200)]).expect("put");
    assert_eq!(world.stocked().len(), 1);
    assert!(world.put(vec![coupon(200)]).expect("the same").replayed);
}

#[test]
fn a_sale_is_opened_and_closed_by_hand() {
    let mut world = World::default();
    world.put(vec![coupon(100)]).expect("put");
    let open = |closes_at| CommandKind::Open(OpenSale { sale: "spring".into(), closes_at, closes_at_local: None });
    let close = || CommandKind::Close(CloseSale { sale: "spring".into() });
    assert!(!world.ask(open(0)).expect("opened").replayed);
    assert!(world.ask(open(0)).expect("open").replayed);
    assert!(world.place(order("order-1", "kim")).is_ok());
    assert!(!world.ask(close()).expect("closed").replayed);
    assert_eq!(world.place(order("order-2", "lee")).expect_err("closed").reason_name, "CLOSED");
    assert!(world.ask(close()).expect("closed before").replayed);
    assert_eq!(world.ask(open(0)).expect_err("until when?").field, "closes_at");
    world.ask(open(world.now + DAY)).expect("opened again");
    assert!(world.place(order("order-2", "lee")).is_ok());
}

#[test]
fn a_tally_counts_once() {
    let mut world = World::open(coupon(100));
    let tally = |term, number, count| {
        let refused = vec![RejectionCount { reason: "SOLD_OUT".into(), count }];
        let gone = TallyOfItem { item: "gone".into(), duplicate_requests: 9, refused: Vec::new() };
        let items = vec![TallyOfItem { item: "coupon".into(), duplicate_requests: 2, refused }, gone];
        CommandKind::UnloggedOrderTally(UnloggedOrderTally {
            sale: "spring".into(),
            term,
            number,
            items,
            ..UnloggedOrderTally::default()
        })
    };
    for (term, number, count, replayed) in [(3, 7, 5, false), (3, 7, 5, true), (3, 6, 5, true), (4, 1, 1, false)] {
        assert_eq!(world.ask(tally(term, number, count)).expect("told").replayed, replayed, "{term}, {number}");
    }
    let counts = world.stocked()[0].counts.clone().expect("counted");
    assert_eq!(
        (counts.duplicate_requests, counts.refused),
        (4, vec![RejectionCount { reason: "SOLD_OUT".into(), count: 6 }])
    );
}

/// Fails if this build applies a command at which the first release halts. Their rows would differ.
#[test]
fn before_the_upgrade_is_finished_a_replica_halts() {
    let mut world = World::at_level(LEVEL_0_1);
    let halt = world.entry(vec![CommandKind::Close(CloseSale { sale: "spring".into() })]).expect_err("halted");
    assert!(halt.reason.contains("feature level"), "{}", halt.reason);
}
