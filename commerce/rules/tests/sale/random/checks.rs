//! Compares the rows with the model and with the provider.

use std::collections::{BTreeMap, BTreeSet};

use commerce_rules::sale::{self, ItemWithCounts, Order, OrderState, PlaceState, VoucherState};
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{keys, ledger, subject, wallet};
use serde_json::{Value, json};

use super::model::{Bought, Held, USERS};
use super::run::{Run, SALE};
use super::users;
use crate::sweep::{pass, rows};
use crate::world::*;

/// The checks after every step.
pub fn all(run: &mut Run) {
    let orders = run.orders();
    assert!(orders.iter().map(|order| &order.id).eq(run.model.orders.keys()), "an order came or went");
    for order in &orders {
        follow_state(run, order);
        vouchers(run, order);
    }
    events(run, &orders);
    money(run);
    for stocked in run.world.stocked() {
        counters(run, &stocked, &orders);
        seats(run, &stocked, &orders);
    }
    lists(run);
    erasures(run);
}

/// Takes over a new state of an order. Holds and payments decide it, so the model only checks that it is allowed.
fn follow_state(run: &mut Run, order: &Order) {
    let (id, to) = (&order.id, order.state());
    let charges = [run.provider.charges.get(id), run.model.debits.get(id)];
    let is_paid = charges.into_iter().flatten().any(|charge| charge.captured_won == order.price_won);
    let bought = run.model.orders.get_mut(id).expect("an order");
    let names: &[&'static str] = match (std::mem::replace(&mut bought.state, to), to) {
        (from, to) if from == to => &[],
        (OrderState::Unspecified, OrderState::Pending) => &["order.pending"],
        (OrderState::Unspecified | OrderState::Pending, OrderState::Completed) => {
            assert!(!bought.awaits_approval && (bought.price_won == 0 || is_paid), "{order:?} is complete too early");
            let value_won = if bought.item.gift_card.is_some() { bought.item.price_won } else { 0 };
            let (holder, valid_until) = (bought.user.clone(), run.world.now + 1);
            let new = Held { holder, valid_until, value_won, ..Held::default() };
            bought.held = bought.codes.drain(..).map(|code| Held { code, ..new.clone() }).collect();
            assert_eq!(bought.held.len(), bought.units as usize);
            &["order.completed"]
        }
        (OrderState::Pending, OrderState::Failed) => &["order.failed"],
        (OrderState::Pending | OrderState::Completed, OrderState::Cancelled) => &["order.cancelled"],
        (OrderState::Completed, OrderState::Refunded) => &["order.cancelled", "order.refunded"],
        (OrderState::Cancelled, OrderState::Refunded) => &["order.refunded"],
        (from, to) => panic!("{id} went from {from:?} to {to:?}"),
    };
    assert_eq!(to == OrderState::Completed, bought.is_live(), "{order:?}");
    assert_eq!((&order.user, order.price_won, order.refund_won), (&bought.user, bought.price_won, bought.owed_won));
    run.announced.extend(names.iter().map(|name| (id.clone(), *name)));
}

/// Checks that each issued code leads to its voucher and works until that has ended, and that no other code does.
fn vouchers(run: &mut Run, order: &Order) {
    let (now, store) = (run.now(), &run.world.store);
    let bought = run.model.orders.get_mut(&order.id).expect("an order");
    for code in &bought.codes {
        assert_eq!(sale::voucher_by_code_hash(store, SHOP, code), Ok(None), "a code that was not issued works");
    }
    for (place, held) in bought.held.iter_mut().enumerate() {
        let found =
            sale::voucher_by_code_hash(store, SHOP, &held.code).expect("read").expect("an issued code leads nowhere");
        let voucher = found.voucher();
        assert_eq!(
            (&found.order.id, found.voucher_index, order.voucher_holder(voucher)),
            (&order.id, place, held.holder.as_str())
        );
        assert!(voucher.expires_at >= held.valid_until || held.is_revoked, "{held:?} expires earlier: {order:?}");
        held.valid_until = voucher.expires_at;
        assert_eq!(
            (
                voucher.state_ignoring_postponement(now) == VoucherState::Issued,
                voucher.revoked_at != 0,
                voucher.has_unreturned_use()
            ),
            (held.is_usable(now), held.is_revoked, !held.uses.is_empty()),
            "{held:?}: {order:?}"
        );
        assert_eq!((voucher.spent_won, voucher.balance_won()), (held.spent_won(), held.balance_won()), "{order:?}");
    }
}

/// Completes the events of this step. Each change has exactly one, and the newest has the state of its order.
fn events(run: &mut Run, orders: &[Order]) {
    let (mut found, mut newest) = (Vec::new(), BTreeMap::new());
    run.due.clear();
    for work in run.world.all_due() {
        let named = triggers::parse_id(&work.id).expect("a trigger of a sale");
        if !matches!(named.purpose, Purpose::Notify | Purpose::GiftOrSaleEvent) {
            run.due.push(work);
            continue;
        }
        run.world.done(&work, None);
        if work.topic == "notify.operator" {
            continue;
        }
        let event: Value = serde_json::from_slice(&work.payload).expect("JSON");
        let id = subject::parse_sale_and_order(&named.subject).expect("of a sale").1.to_owned();
        found.push((id.clone(), event["event"].as_str().expect("a name").to_owned()));
        if !id.is_empty() {
            let version = event["version"].as_str().and_then(|version| version.parse().ok());
            assert!(std::mem::replace(&mut run.bought(&id).version, version) < version, "an old version: {event}");
            newest.insert(id, event);
        }
    }
    let mut expected: Vec<_> = run.announced.drain(..).map(|(id, name)| (id, name.to_owned())).collect();
    found.sort();
    expected.sort();
    assert_eq!(found, expected, "the events, and the changes");
    for order in orders {
        let Some(event) = newest.get(&order.id) else { continue };
        let Bought { held, owed_won, .. } = &run.model.orders[&order.id];
        let count = |is: fn(&Held) -> bool| held.iter().filter(|held| is(held)).count();
        let (used, cancelled) = (count(|held| !held.uses.is_empty()), count(|held| held.is_revoked));
        assert_eq!(
            json!([event["state"], event["usedUnits"], event["cancelledUnits"], event["refundWon"]]),
            json!([format!("ORDER_STATE_{}", order.state().name()), used, cancelled, owed_won]),
        );
    }
}

/// Checks that the ledger records only money that has moved, and that no payer gets back more than is owed.
fn money(run: &Run) {
    let model = &run.model;
    let (mut captured, mut in_transit, mut delivered, mut refunded) = (model.charged_won, 0, 0, model.paid_out_won);
    for (id, bought) in &model.orders {
        delivered += if bought.held.is_empty() { 0 } else { bought.price_won - bought.owed_won };
        let payment = run.payment(id).unwrap_or_default();
        let charge = if payment.is_from_wallet() { model.debits.get(id) } else { run.provider.charges.get(id) };
        let charge = charge.cloned().unwrap_or_default();
        assert!([0, charge.captured_won].contains(&payment.captured_won), "{payment:?}, {charge:?}");
        assert!(payment.refunded_won() <= charge.returned_won(), "{payment:?}, {charge:?}");
        assert_eq!(
            payment.refunded_won() + payment.total_owed_refund_won(),
            bought.debt_won(payment.captured_won),
            "{id}"
        );
        let debt_won = bought.debt_won(charge.captured_won);
        let is_within = match run.provider.lost.get(id) {
            Some(lost_won) => charge.refunded_won <= debt_won.max(*lost_won),
            None => charge.returned_won() <= debt_won,
        };
        assert!(is_within, "{id} was refunded twice: {payment:?}, {charge:?}");
        in_transit += payment.total_owed_refund_won();
        if !payment.is_from_wallet() {
            (captured, refunded) = (captured + payment.captured_won, refunded + payment.refunded_won());
        }
    }
    let report = ledger::report(&run.world.store, SHOP, run.now()).expect("read");
    assert_eq!(
        [report.captured, report.held, report.in_transit, report.delivered, report.refunded, report.imbalance()],
        [captured, 0, in_transit, delivered, refunded, 0].map(u64::cast_signed)
    );
    for (user, balance_won) in &model.balances {
        assert_eq!(wallet::get(&run.world.store, SHOP, user).expect("read").balance_won, *balance_won, "{user}");
    }
    let total: i64 = wallet::total_balances(&run.world.store).expect("read").iter().map(|(_, won)| won).sum();
    assert_eq!(total, model.balances.values().sum::<u64>().cast_signed());
}

fn counters(run: &Run, stocked: &ItemWithCounts, orders: &[Order]) {
    let (Some(item), Some(counts)) = (&stocked.item, &stocked.counts) else { panic!("{stocked:?}") };
    let orders: Vec<&Order> = orders.iter().filter(|order| order.item == item.id).collect();
    let of = |state: OrderState| orders.iter().filter(move |order| order.state() == state);
    let held = || orders.iter().flat_map(|order| &run.model.orders[&order.id].held);
    assert_eq!(counts.sold_units as usize, held().filter(|held| held.is_sold()).count());
    assert_eq!(counts.used_vouchers as usize, held().filter(|held| !held.uses.is_empty()).count());
    assert_eq!(counts.spent_won, held().map(Held::spent_won).sum::<u64>());
    // Another order may have taken over the seats of a hold that has ended.
    if item.seats.is_empty() || counts.pending_orders == 0 {
        assert_eq!(counts.held_units, of(OrderState::Pending).map(|order| order.units).sum::<u32>());
    }
    assert!(counts.sold_or_held_units() + stocked.taken_by_other_price_classes <= item.stock, "{stocked:?}");
    let paying = of(OrderState::Pending).filter(|order| order.payment_started_at != 0).count();
    let cancelled = of(OrderState::Cancelled).count() + of(OrderState::Refunded).count();
    let found = [of(OrderState::Pending).count(), paying, of(OrderState::Failed).count(), cancelled];
    assert_eq!(
        [counts.pending_orders, counts.paying, counts.failed_orders, counts.cancelled_orders],
        found.map(|count| count as u64)
    );
    let numbers: BTreeSet<u64> = orders.iter().map(|order| order.number).collect();
    assert!(numbers.len() == orders.len() && numbers.into_iter().eq(1..=counts.orders_placed));
}

/// Checks that the seat plan shows exactly the seats of live orders, and that no two orders share one.
fn seats(run: &Run, stocked: &ItemWithCounts, orders: &[Order]) {
    let Some(item) = stocked.item.as_ref().filter(|item| !item.seats.is_empty()) else { return };
    let mut expected = vec![b'.'; item.stock as usize];
    for order in orders.iter().filter(|order| order.item == item.id || run.model.shares_seats) {
        let bought = &run.model.orders[&order.id];
        for (unit, seat) in bought.seats.iter().enumerate() {
            let mark = match bought.held.get(unit) {
                Some(held) if held.is_sold() => b's',
                None if order.state_at(run.now()) == OrderState::Pending => b'h',
                _ => continue,
            };
            let number: usize = seat.rsplit('-').next().and_then(|number| number.parse().ok()).expect("a number");
            assert_eq!(std::mem::replace(&mut expected[number - 1], mark), b'.', "two orders have {seat}");
        }
    }
    let plan = sale::seat_occupancy(&run.world.store, SHOP, SALE, &item.id, run.now()).expect("read").expect("there");
    assert_eq!(plan.seats, String::from_utf8_lossy(&expected), "{}", item.id);
}

/// Checks the indexes of codes and users, and the number of users who are in the sale.
fn lists(run: &Run) {
    let store = &run.world.store;
    for code in &run.model.replaced {
        assert_eq!(sale::voucher_by_code_hash(store, SHOP, code), Ok(None), "a replaced code works");
    }
    let (mut active, mut counted) = (0, 0);
    for user in USERS {
        let listed = sale::orders_of_user(store, SHOP, user, 0, usize::MAX).expect("read");
        assert!(listed.is_sorted_by(|newer, older| newer.created_generation > older.created_generation));
        let has = |bought: &&Bought| bought.user == user || bought.held.iter().any(|held| held.holder == user);
        let expected: BTreeSet<&String> = run.model.orders.values().filter(has).map(|bought| &bought.id).collect();
        assert_eq!(listed.iter().map(|order| &order.id).collect::<BTreeSet<_>>(), expected, "the orders of {user}");
        let standing = sale::line_status(store, SHOP, SALE, user).expect("read").expect("there");
        active += u64::from(standing.place.is_some_and(|place| place.state() == PlaceState::Active));
        counted = standing.counters.active_count;
    }
    assert_eq!(counted, active, "the active places");
}

fn erasures(run: &Run) {
    if run.erased.is_empty() {
        return;
    }
    let rows = run.world.store.rows().iter().flat_map(|(key, value)| [&key[..], &value[..]]);
    for text in rows.filter(|bytes| bytes.contains(&users::MARK)).map(String::from_utf8_lossy) {
        assert!(run.erased.iter().all(|user| !text.contains(&users::marker(user))), "not erased: {text:?}");
    }
}

/// Checks that the retention deletes all rows of settled orders, and leaves the ledger as it is.
pub fn retention(run: &mut Run) {
    let before = run.world.money();
    let later = run.world.now + 2_500 * DAY;
    pass(&mut run.world, later);
    assert_eq!(run.world.money(), before);
    let of_orders = [
        keys::ORDER,
        keys::USER_ORDER_INDEX,
        keys::ORDER_NEEDING_REVIEW,
        keys::ORDER_WITH_UNKNOWN_PAYMENT,
        keys::UNPAID_ORDER,
    ];
    let others = [
        keys::PAYMENT,
        keys::IDEMPOTENCY_RECORD,
        keys::VOUCHER_OF_CODE,
        keys::VOUCHER_USE_REQUEST_ID,
        keys::BUYER_UNITS,
        keys::PLACE_IN_LINE,
    ];
    for table in of_orders.into_iter().chain(others) {
        assert_eq!(rows(&run.world, table), 0, "rows are left in table {table:#x}");
    }
}
