//! Deletion of places and orders after a sale.

use std::ops::ControlFlow;

use commerce_rules::keys;
use commerce_rules::sale::{CommandKind, GiftCardTerms, Item, LineAction, OpenSale, Sale};
use commerce_rules::triggers::Purpose;
use scheduler::store::Read;

use crate::line::{all, line_status, opened};
use crate::paid::{cancel, capture, product};
use crate::world::*;

pub fn pass(world: &mut World, until: u64) {
    world.now = until;
    while !world.due(Purpose::Housekeeping).is_empty() {
        world.run_internal();
    }
}

pub fn rows(world: &World, table: u8) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    world.store.scan(&[table], &[table + 1], &mut visit).expect("read");
    count
}

#[test]
fn places_go_a_day_after_closing_unless_the_sale_is_opened_again() {
    let mut world = opened(2, 110, 1);
    let reopen = |world: &mut World| {
        let open = OpenSale { sale: "spring".into(), closes_at: world.now + DAY, closes_at_local: None };
        world.ask(CommandKind::Open(open)).expect("opened");
    };
    // The trigger has fired, and has not run yet.
    world.now = CLOSES + DAY;
    reopen(&mut world);
    for (at, places) in [(CLOSES + 3 * DAY - 1, 110), (CLOSES + 3 * DAY, 0)] {
        pass(&mut world, at);
        assert_eq!(rows(&world, keys::PLACE_IN_LINE), places);
    }
    reopen(&mut world);
    all(&mut world, LineAction::Join, [50]);
    all(&mut world, LineAction::Enter, [50]);
    assert_eq!(line_status(&world, 50).counters.active_count, 1);
}

#[test]
fn orders_go_when_they_are_old_and_nothing_is_owed() {
    let mut world = World::open(product(30));
    world.put_sale(Sale { keep_days: 30, ..spring() }, product(30)).expect("put");
    for id in (0..25).map(|number| format!("order-{number}")) {
        world.place(order(&id, &id)).expect("placed");
        capture(&mut world, &id);
    }
    cancel(&mut world, "order-7").expect("its refund is never made");
    // At first the vouchers have not been expired for long enough.
    for (days, left) in [(30, 25), (395, 1)] {
        pass(&mut world, CLOSES + days * DAY);
        let tables = [keys::ORDER, keys::PAYMENT, keys::VOUCHER_OF_CODE, keys::USER_ORDER_INDEX];
        assert_eq!(tables.map(|table| rows(&world, table)), [left; 4]);
    }
    assert_eq!((rows(&world, keys::BUYER_UNITS), world.sold()), (0, 24));
    assert_eq!(rows(&world, keys::ARCHIVED_PAYMENT), 24, "`payment compare` still finds the amounts");
}

#[test]
fn a_gift_card_with_a_balance_is_kept_for_five_years() {
    let card = Some(GiftCardTerms { full_within_days: 7, spent_percent: 60, expired_percent: 90 });
    let mut world = World::open(product(1));
    world.put_sale(Sale { keep_days: 30, ..spring() }, Item { gift_card: card, ..product(1) }).expect("put");
    world.place(order("order-1", "kim")).expect("placed");
    capture(&mut world, "order-1");
    for (years, left) in [(5, 1), (6, 0)] {
        pass(&mut world, CLOSES + years * 365 * DAY);
        assert_eq!(rows(&world, keys::ORDER), left);
    }
}
