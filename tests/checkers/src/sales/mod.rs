//! What is promised about sales. Some promises hold after every entry, the others when everything has come to rest.

mod history;
#[cfg(test)]
mod tests;

pub use history::{Seen, Snapshot};

use std::collections::BTreeMap;

use proto::sale::v1::OrderState;

use crate::history::Key;
use crate::verdict::Violation;
use history::live_units;

/// Orders have no more than the stock, a user no more than the limit, and the counters agree with the orders.
pub const STOCK: &str = "nothing is oversold";
/// No two live orders have one seat.
pub const SEAT: &str = "one owner per seat";
/// Active places and offers are within `active_max`. For runs that do not lower it.
pub const ADMITTED: &str = "no more users get in than allowed";
/// Until it is 0: a user who misses the turn gets a new one.
pub const POSITION: &str = "no position grows";
/// And one that was shown as COMPLETED keeps its vouchers.
pub const KEPT: &str = "no acknowledged order is lost";
/// Each payer is short of the price of what was issued, less its refunds.
pub const MONEY: &str = "money is kept for vouchers only";
/// No order is pending, no refund is owed and nobody is in the line, unless an operator is told.
pub const SETTLED: &str = "nothing of a sale is stuck";

type Found = Vec<(&'static str, String)>;

/// Checks what holds after every entry.
#[must_use]
pub fn check_moment(now: &Snapshot) -> Vec<Violation> {
    violations(now, [stock(now), seats(now), admitted(now)].concat())
}

/// Checks that too, and what callers and providers saw. Nothing may be under way at a provider.
#[must_use]
pub fn check(end: &Snapshot, seen: &Seen) -> Vec<Violation> {
    [check_moment(end), violations(end, [positions(seen), kept(end, seen), money(end, seen)].concat())].concat()
}

/// Checks a sale whose users have left long enough ago.
#[must_use]
pub fn check_settled(end: &Snapshot) -> Vec<Violation> {
    let open = end.orders.iter().filter(|order| {
        order.state() == OrderState::Pending || (order.state() == OrderState::Cancelled && order.refund_won > 0)
    });
    let mut found: Found = open
        .filter(|order| !order.attention)
        .map(|order| (SETTLED, format!("{} is {:?}", order.id, order.state())))
        .collect();
    for item in end.sale.items.iter().filter(|item| item.held != units(end, &item.id, OrderState::Pending)) {
        found.push((SETTLED, format!("{} units of {} are still held", item.held, item.id)));
    }
    let line = end.sale.line.iter().filter(|line| line.waiting + line.offered + line.active > 0);
    found.extend(line.map(|line| {
        (SETTLED, format!("{} wait, {} have an offer, {} are inside", line.waiting, line.offered, line.active))
    }));
    violations(end, found)
}

fn violations(of: &Snapshot, found: Found) -> Vec<Violation> {
    found
        .into_iter()
        .map(|(promise, detail)| Violation { promise, trigger: Key::new("sale", of.sale.id.as_str()), detail })
        .collect()
}

fn units(now: &Snapshot, item: &str, state: OrderState) -> u32 {
    now.orders
        .iter()
        .filter(|order| order.item_id == item && order.state() == state)
        .flat_map(live_units)
        .map(|_| 1)
        .sum()
}

fn stock(now: &Snapshot) -> Found {
    let mut found = Vec::new();
    for item in &now.sale.items {
        let (sold, held) = (units(now, &item.id, OrderState::Completed), units(now, &item.id, OrderState::Pending));
        // An order that has just ended is counted as held until its trigger has run.
        if sold != item.sold || held > item.held || item.free + item.held + item.sold != item.stock {
            let counted = format!("{} free, {} held and {} sold of {}", item.free, item.held, item.sold, item.stock);
            found.push((STOCK, format!("{}: {counted}; its orders hold {held} and have {sold}", item.id)));
        }
        let mut users: BTreeMap<&str, usize> = BTreeMap::new();
        for order in now.orders.iter().filter(|order| order.item_id == item.id && order.given_by.is_empty()) {
            *users.entry(&order.user_id).or_default() += live_units(order).count();
        }
        users.retain(|_, units| *units > item.user_limit as usize);
        found.extend(users.iter().map(|(user, units)| (STOCK, format!("{user} has {units} of {}", item.id))));
    }
    found
}

fn seats(now: &Snapshot) -> Found {
    let (mut owners, mut found) = (BTreeMap::new(), Vec::new());
    for order in &now.orders {
        for seat in live_units(order).filter_map(|unit| order.seats.get(unit)) {
            let other = owners.insert((&order.item_id, seat), &order.id);
            found.extend(other.map(|other| (SEAT, format!("{other} and {} have {seat}", order.id))));
        }
    }
    found
}

fn admitted(now: &Snapshot) -> Found {
    let over = now.sale.line.iter().filter(|line| line.active + line.offered > line.active_max);
    over.map(|line| {
        (ADMITTED, format!("{} are inside and {} may enter, of {}", line.active, line.offered, line.active_max))
    })
    .collect()
}

fn positions(seen: &Seen) -> Found {
    let grown = seen.positions.iter().filter(|(_, all)| all.windows(2).any(|pair| pair[0] != 0 && pair[1] > pair[0]));
    grown.map(|(place, all)| (POSITION, format!("{place} was at {all:?}"))).collect()
}

fn kept(end: &Snapshot, seen: &Seen) -> Found {
    let there: BTreeMap<_, _> = end.orders.iter().map(|order| (&order.id, !order.vouchers.is_empty())).collect();
    let lost =
        seen.placed.iter().filter(|id| there.get(id).is_none_or(|issued| !issued && seen.completed.contains(*id)));
    lost.map(|id| (KEPT, format!("{id} is gone, or its vouchers are"))).collect()
}

fn money(end: &Snapshot, seen: &Seen) -> Found {
    let (mut differences, mut excused) = (seen.kept.clone(), Vec::new());
    for order in &end.orders {
        let payer = if seen.from_wallet.contains(&order.id) { &order.user_id } else { &order.payment_order_id };
        if !order.vouchers.is_empty() {
            *differences.entry(payer.clone()).or_default() -=
                order.price_won.cast_signed() - order.refund_won.cast_signed();
        }
        excused.extend(order.attention.then_some(payer));
    }
    // An operator is told of money that is still owed. Nothing excuses a voucher that was not paid for.
    differences.retain(|payer, won| *won < 0 || (*won > 0 && !excused.contains(&payer)));
    differences
        .iter()
        .map(|(payer, won)| (MONEY, format!("{payer} has paid {won} won more than the orders say")))
        .collect()
}
