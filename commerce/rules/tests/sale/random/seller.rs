//! The seller's steps, and the counts that a leader proposes.

use commerce_rules::sale::{
    self, CancelOrder, CancelTerms, CloseSale, CommandKind, GiftCardTerms, Item, LineSettings, OpenSale, Order,
    PutSale, RefundStep, RejectedOrder, RejectionCount, Sale, State, TallyOfItem, UnloggedOrderTally,
};

use super::commands::of_sales;
use super::model::{BeforeChange, Dates};
use super::run::{HOUR, Run, SALE};
use crate::paid::product;
use crate::seats::block;
use crate::world::*;

fn steps() -> Vec<RefundStep> {
    [(5, 100), (2, 70), (0, 30)].map(|(days_before, percent)| RefundStep { days_before, percent }).into()
}

fn line(run: &mut Run) -> Option<LineSettings> {
    let (active_max, rejoin_max) = (run.rng.of(&[1, 3]), run.rng.of(&[0, 1]));
    Some(LineSettings { active_max, rejoin_max, active_for_ms: 60_000, waiting_max: 10, ..LineSettings::default() })
}

/// Opens a sale of gift cards, coupons and two kinds of ticket.
pub fn begin(run: &mut Run) {
    let shares_seats = run.rng.chance(50);
    let item = |id: &str| Item { id: id.into(), user_limit: 4, valid_days: 3, topic: "orders".into(), ..product(8) };
    let ticket = |id, section, price_won| {
        let seats = vec![block(section, 1, 1, 8)];
        let show = if shares_seats { "night".into() } else { String::new() };
        Item { seats, show, price_won, ..item(id) }
    };
    let card = Some(GiftCardTerms { full_within_days: 2, spent_percent: 60, expired_percent: 90 });
    let mut items = vec![
        Item { gift_card: card, price_won: 10_000, ..item("card") },
        item("coupon"),
        ticket("regular", if shares_seats { "A" } else { "B" }, 5_000),
        ticket("vip", "A", 9_000),
    ];
    if run.rng.chance(70) {
        items[2..].iter_mut().for_each(|item| (item.starts_at, item.refund_steps) = (OPENS + 6 * DAY, steps()));
    }
    let line = if run.rng.chance(30) { line(run) } else { None };
    let sale = Some(Sale { line, keep_days: 30, rejection_topic: "rejections".into(), ..spring() });
    assert!(run.send(of_sales(CommandKind::Put(PutSale { sale, items: items.clone(), ..PutSale::default() }))));
    (run.model.items, run.model.shares_seats, run.world.now) = (items, shares_seats, OPENS);
}

/// Changes one setting.
pub fn edit(run: &mut Run) {
    let (mut sale, mut items) = (run.sale(), run.model.items.clone());
    change(run, &mut sale, &mut items);
    put(run, sale, items);
}

/// Mistypes the year of the show, or corrects that.
pub fn mistype_or_correct(run: &mut Run) {
    const YEAR: u64 = 365 * DAY;
    let mut items = run.model.items.clone();
    for item in items.iter_mut().filter(|item| item.starts_at != 0) {
        item.starts_at = if item.starts_at > OPENS + YEAR { item.starts_at - YEAR } else { item.starts_at + YEAR };
    }
    put(run, run.sale(), items);
}

fn dates(item: &Item) -> Dates {
    (item.starts_at, item.valid_until, item.valid_days)
}

/// Puts the sale. No buyer may be worse off for it, except by the correction of a mistake.
fn put(run: &mut Run, sale: Sale, items: Vec<Item>) {
    let (stocked, before) = (run.world.stocked(), quotes(run));
    let orders = run.orders();
    if !run.send(of_sales(CommandKind::Put(PutSale { sale: Some(sale), items: items.clone(), ..PutSale::default() }))) {
        return;
    }
    for ((old, new), stocked) in run.model.items.iter().zip(&items).zip(stocked) {
        if old.is_ticket() && dates(old) != dates(new) && stocked.counts.expect("counted").sold_or_held_units() > 0 {
            run.announced.push((String::new(), "item.dates_changed"));
        }
    }
    let corrected: Vec<Order> = orders.into_iter().filter(|order| follow_dates(run, order, &items)).collect();
    // A show that has lost its date has no fees for a while. With a new one, the terms of the purchase apply again.
    let gets_date = run.model.items[2].starts_at == 0 && items[2].starts_at != 0;
    for ((id, before), (_, after)) in before.into_iter().zip(quotes(run)) {
        if corrected.iter().any(|order| order.id == id) {
            continue;
        }
        assert!(after >= before || (gets_date && run.model.orders[&id].had_start), "{id}: {before:?} to {after:?}");
    }
    for bought in run.model.orders.values_mut().filter(|bought| bought.item.is_ticket()) {
        bought.had_start |= items[2].starts_at != 0;
    }
    run.model.items = items;
}

/// Updates the model of an order, given as it was before its item got the dates in `items`. Returns whether they have
/// corrected a mistake, of which nothing may then be left.
fn follow_dates(run: &mut Run, order: &Order, items: &[Item]) -> bool {
    let index = items.iter().position(|item| item.id == order.item).expect("its item");
    let old_dates = dates(&run.model.items[index]);
    if !items[index].is_ticket() || old_dates == dates(&items[index]) {
        return false;
    }
    let now = run.world.now;
    let after = run.world.order(&order.id);
    let bought = run.bought(&order.id);
    let Some(before) = bought.before_change.as_mut().filter(|before| now < before.changed_at + HOUR) else {
        let had_start = bought.had_start;
        bought.before_change =
            Some(BeforeChange { changed_at: now, dates: old_dates, order: order.clone(), had_start });
        return false;
    };
    before.changed_at = now;
    bought.had_start = before.had_start;
    let is_as_before = before.dates == dates(&items[index]);
    let latest_start =
        |order: &Order| order.refund_terms.as_ref().map_or(0, |terms| terms.starts_at.max(terms.latest_show_start));
    for (unit, held) in bought.held.iter_mut().enumerate().filter(|(_, held)| !held.is_revoked) {
        let issued = before.order.vouchers.get(unit).filter(|_| before.order.state() == sale::OrderState::Completed);
        held.valid_until =
            issued.map_or(0, |voucher| voucher.expires_at).max(after.vouchers[unit].expiry_set_by_operator);
        if is_as_before {
            assert_eq!(latest_start(&after), latest_start(&before.order), "{after:?}");
            assert!(issued.is_none() || after.vouchers[unit].expires_at == held.valid_until, "{after:?}");
        }
    }
    true
}

/// Returns the refund for each voucher of each order, unless it cannot be cancelled.
fn quotes(run: &Run) -> Vec<(String, Option<u64>)> {
    let mut quotes = Vec::new();
    for order in run.orders() {
        for number in 1..=order.units {
            let cancel = CancelOrder { voucher_numbers: vec![number], ..CancelOrder::default() };
            let quote = sale::quote_cancellation(&order, &cancel, run.now(), run.world.level);
            quotes.push((order.id.clone(), quote.ok().map(|quote| quote.refund_won())));
        }
    }
    quotes
}

fn change(run: &mut Run, sale: &mut Sale, items: &mut [Item]) {
    let (any, now) = (run.rng.below(4) as usize, run.world.now);
    let number = run.rng.below(10);
    match run.rng.below(14) {
        0 => items[any].on_sale = number > 1,
        1 => items[any % 2].stock = 2 * number as u32,
        2 => items.iter_mut().for_each(|item| item.user_limit = 1 + number as u32),
        3 if any == 1 && number < 7 => items[1] = Item { price_won: 0, pay_within: 0, ..items[1].clone() },
        3 => (items[any].price_won, items[any].pay_within) = (1_000 + 999 * number, 300_000),
        4 => items[any].approval_topic = if number < 6 { "approvals".into() } else { String::new() },
        5 if number < 7 => (items[any].valid_days, items[any].valid_until) = (1 + number as u32, 0),
        5 => (items[any].valid_days, items[any].valid_until) = (0, sale.closes_at + number * DAY),
        6..=8 if number == 0 => {
            items[2..].iter_mut().for_each(|item| (item.starts_at, item.refund_steps) = (0, Vec::new()))
        }
        6..=8 => items[2..].iter_mut().for_each(|item| item.starts_at = now + number * DAY - DAY * 3 / 4),
        9 => {
            let (free_days, not_cancellable) = ((number < 5).then_some(0), number.is_multiple_of(4));
            items[any.max(1)].cancel_terms = Some(CancelTerms { free_days, fee_won: 100 * number, not_cancellable });
        }
        10 => items[any.max(2)].refund_steps = if number < 5 { steps() } else { Vec::new() },
        11 if number < 5 => items[2..].iter_mut().for_each(|item| item.show = "night".into()),
        11 => items[2..].iter_mut().for_each(|item| {
            item.stock += 1;
            item.seats[0].seats_per_row += 1;
        }),
        12 => sale.line = if number < 4 { line(run) } else { None },
        _ => sale.close_when_sold_out ^= true,
    }
    for item in items {
        item.approve_within = if item.approval_topic.is_empty() || item.price_won > 0 { 0 } else { 60_000 };
    }
}

pub fn open_or_close(run: &mut Run) {
    let kind = match run.sale().state(run.now()) {
        State::Open if run.rng.chance(20) => CommandKind::Close(CloseSale { sale: SALE.into() }),
        _ => {
            CommandKind::Open(OpenSale { sale: SALE.into(), closes_at: run.world.now + 5 * DAY, closes_at_local: None })
        }
    };
    run.send(of_sales(kind));
}

pub fn tally(run: &mut Run) {
    let refused = vec![RejectionCount { reason: "SOLD_OUT".into(), count: 3 }];
    let items = vec![TallyOfItem { item: "coupon".into(), duplicate_requests: 1, refused }];
    let (item, reason) = ("coupon".into(), "SOLD_OUT".into());
    let rejections = vec![RejectedOrder { item, reason, units: 1, at: run.world.now, ..RejectedOrder::default() }];
    let tally = UnloggedOrderTally {
        sale: SALE.into(),
        term: 1,
        number: run.serial(),
        items,
        rejections,
        closed_as_sold_out: 0,
    };
    assert!(run.send_once(of_sales(CommandKind::UnloggedOrderTally(tally))));
    run.announced.push((String::new(), "sale.orders_rejected"));
}
