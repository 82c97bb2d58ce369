//! Checkers for sales. Some promises hold after every log entry, the others only after the run has settled.

mod cards;
mod history;
#[cfg(test)]
mod tests;

pub use cards::{CardAction, CardCall, CardOutcome};
pub use history::{Seen, Snapshot};

use std::collections::BTreeMap;

use proto::payment::v1::Balance;
use proto::sale::v1::{Item, Order, OrderState};

use crate::history::Key;
use crate::promise::Violation;
use history::{is_used, live_units, millis};

/// Orders do not exceed the stock, no user exceeds the limit, and the counters agree with the orders.
pub const STOCK: &str = "nothing is oversold";
/// No two live orders have the same seat, even in different price classes of a show.
pub const SEAT: &str = "one owner per seat";
/// Admitted users and open offers do not exceed `active_max`. Applies only to runs that do not lower it.
pub const ADMITTED: &str = "no more users get in than allowed";
/// A position in the line never grows, except from 0: a user who misses their turn gets a new position.
pub const POSITION: &str = "no position grows";
/// An order that was shown as COMPLETED keeps its vouchers. Failures, cancellations and refunds are not undone.
pub const KEPT: &str = "no acknowledged order is lost";
/// Each payer has paid exactly the price of the issued vouchers, minus refunds.
pub const MONEY: &str = "money is kept for vouchers only";
/// The line is empty, and no order is pending or waits for a refund, unless it is flagged for manual review.
pub const SETTLED: &str = "nothing of a sale is stuck";
/// For every gift card, spent + refunded + forfeited + balance = face value.
pub const CARD: &str = "every gift card adds up";
/// A repeated use or refund of a gift card acts once, and a use is rejected after its return.
pub const REPEAT: &str = "a retry never acts twice";
/// An order that needs approval gets vouchers only after an approval that came in time.
pub const APPROVED: &str = "only approved orders are completed";
/// The ledger has no difference, and agrees with the provider and the wallets.
pub const LEDGER: &str = "the ledger of sales reconciles";

type Found = Vec<(&'static str, String)>;

/// Checks the promises that hold after every entry.
#[must_use]
pub fn check_moment(now: &Snapshot) -> Vec<Violation> {
    violations(now, [stock(now), seats(now), admitted(now)].concat())
}

/// Runs [`check_moment`], and checks the observations of callers and providers. No provider request may be in flight.
#[must_use]
pub fn check(end: &Snapshot, seen: &Seen) -> Vec<Violation> {
    [check_moment(end), violations(end, [positions(seen), kept(end, seen), money(end, seen)].concat())].concat()
}

/// Checks the gift cards of a run that recorded all calls about them and all refunds. No refund may be in flight.
#[must_use]
pub fn check_cards(end: &Snapshot, seen: &Seen) -> Vec<Violation> {
    violations(end, cards::check(end, seen))
}

/// Checks the orders that need approval, in a run that recorded the decisions of its executors.
#[must_use]
pub fn check_approvals(end: &Snapshot, seen: &Seen) -> Vec<Violation> {
    let mut found = Found::new();
    for item in end.sale.items.iter().filter(|item| !item.approval_topic.is_empty()) {
        for order in orders_of(end, item).filter(|order| order.given_by.is_empty()) {
            let completed = order.events.iter().find(|event| event.state() == OrderState::Completed);
            // A payment that began in time may end later.
            let is_late =
                order.price_won == 0 && completed.is_some_and(|event| millis(event.at) >= millis(order.expires_at));
            if !order.vouchers.is_empty() && (is_late || !seen.approved.contains(&order.id)) {
                found.push((APPROVED, format!("{} has vouchers, and was not approved in time", order.id)));
            }
            if !order.rejection.is_empty() && !seen.rejected.contains(&order.id) {
                found.push((APPROVED, format!("{} is rejected, and no executor rejected it", order.id)));
            }
        }
    }
    violations(end, found)
}

/// Checks the ledger of a namespace that has only these sales. `in_wallets_won` is the sum of all balances.
#[must_use]
pub fn check_ledger(ledger: &Balance, sales: &[&Seen], in_wallets_won: i64) -> Option<Violation> {
    let Balance { captured_won, held_won, in_transit_won, delivered_won, refunded_won, wallet_won } = *ledger;
    let difference = captured_won - held_won - in_transit_won - delivered_won - refunded_won - wallet_won;
    let kept: i64 = sales.iter().flat_map(|seen| seen.kept.values()).sum();
    ((difference, delivered_won, wallet_won) != (0, kept, in_wallets_won)).then(|| Violation {
        promise: LEDGER,
        trigger: Key::new("sale", "ledger"),
        detail: format!("{kept} won were kept and {in_wallets_won} are in wallets: {ledger:?}"),
    })
}

/// Checks that a sale has settled. Call it long enough after the last user has left.
#[must_use]
pub fn check_settled(end: &Snapshot) -> Vec<Violation> {
    let open = end.orders.iter().filter(|order| {
        order.state() == OrderState::Pending || (order.state() == OrderState::Cancelled && order.refund_won > 0)
    });
    let mut found: Found = open
        .filter(|order| !order.attention)
        .map(|order| (SETTLED, format!("{} is {:?}", order.id, order.state())))
        .collect();
    for item in end.sale.items.iter().filter(|item| item.held != units(orders_of(end, item).filter(is_pending))) {
        found.push((SETTLED, format!("{} units of {} are still held", item.held, item.id)));
    }
    found.extend(end.sale.items.iter().filter_map(|item| results(end, item)));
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

fn orders_of<'a>(now: &'a Snapshot, item: &'a Item) -> impl Iterator<Item = &'a Order> {
    now.orders.iter().filter(|order| order.item_id == item.id)
}

fn is_pending(order: &&Order) -> bool {
    order.state() == OrderState::Pending
}

fn units<'a>(orders: impl Iterator<Item = &'a Order>) -> u32 {
    orders.flat_map(live_units).map(|_| 1).sum()
}

/// Returns the items that share seats and user limits with this one, itself included.
fn classes<'a>(now: &'a Snapshot, item: &'a Item) -> impl Iterator<Item = &'a Item> {
    now.sale.items.iter().filter(|other| other.id == item.id || (!item.show.is_empty() && other.show == item.show))
}

/// Compares the statistics of an item with its orders.
fn results(end: &Snapshot, item: &Item) -> Option<(&'static str, String)> {
    use OrderState::{Cancelled, Completed, Failed, Pending, Refunded};
    let results = item.results.as_ref()?;
    let count = |state| orders_of(end, item).filter(|order| order.state() == state).count() as u64;
    let counted = [results.completed, results.pending, results.failed, results.cancelled];
    let there = [count(Completed), count(Pending), count(Failed), count(Cancelled) + count(Refunded)];
    (counted != there).then(|| {
        (STOCK, format!("{} counts {counted:?} complete, pending, failed and cancelled orders of {there:?}", item.id))
    })
}

fn stock(now: &Snapshot) -> Found {
    let mut found = Vec::new();
    for item in &now.sale.items {
        let held = units(orders_of(now, item).filter(is_pending));
        let sold = units(orders_of(now, item)) - held;
        let same_seats = |other: &&Item| other.id == item.id || (!item.seats.is_empty() && other.seats == item.seats);
        let taken: u32 = classes(now, item).filter(same_seats).map(|class| class.held + class.sold).sum();
        // An order that has just ended is counted as held until its trigger has run.
        if sold != item.sold || held > item.held || item.free + taken != item.stock {
            let counted = format!("{} free, {} held and {} sold of {}", item.free, item.held, item.sold, item.stock);
            found.push((STOCK, format!("{}: {counted}; its orders hold {held} and have {sold}", item.id)));
        }
        let used = orders_of(now, item).flat_map(|order| &order.vouchers).filter(|voucher| is_used(voucher));
        let (used, spent_won) = used.fold((0, 0), |(count, won), voucher| (count + 1, won + voucher.spent_won));
        if (used, spent_won) != (item.used, item.spent_won) {
            let counted = format!("{} used vouchers and {} won spent", item.used, item.spent_won);
            found.push((STOCK, format!("{}: {counted}; its orders have {used} and {spent_won}", item.id)));
        }
        let mut users: BTreeMap<&str, usize> = BTreeMap::new();
        let orders = classes(now, item).flat_map(|class| orders_of(now, class));
        for order in orders.filter(|order| order.given_by.is_empty()) {
            *users.entry(&order.user_id).or_default() += live_units(order).count();
        }
        users.retain(|_, units| *units > item.user_limit as usize);
        found.extend(users.iter().map(|(user, units)| (STOCK, format!("{user} has {units} of {}", item.id))));
    }
    found
}

fn seats(now: &Snapshot) -> Found {
    let (mut owners, mut found) = (BTreeMap::new(), Vec::new());
    for item in &now.sale.items {
        let hall = classes(now, item).next().map(|first| &first.id);
        for order in orders_of(now, item) {
            for seat in live_units(order).filter_map(|unit| order.seats.get(unit)) {
                let other = owners.insert((hall, seat), &order.id);
                found.extend(other.map(|other| (SEAT, format!("{other} and {} have {seat}", order.id))));
            }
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
    let mut found: Found = lost.map(|id| (KEPT, format!("{id} is gone, or its vouchers are"))).collect();
    for order in &end.orders {
        if seen.failed.contains(&order.id) && order.state() != OrderState::Failed {
            found.push((KEPT, format!("{} was shown as FAILED, and is {:?}", order.id, order.state())));
        }
        let (units, won) = seen.cancelled.get(&order.id).copied().unwrap_or_default();
        if order.cancelled_units < units || order.refund_won < won {
            found.push((KEPT, format!("{} was shown with {units} units cancelled and {won} won refunded", order.id)));
        }
    }
    found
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
    // Money that is still owed to a payer is excused if the order needs manual review. An unpaid voucher is never
    // excused.
    differences.retain(|payer, won| *won < 0 || (*won > 0 && !excused.contains(&payer)));
    differences
        .iter()
        .map(|(payer, won)| (MONEY, format!("{payer} has paid {won} won more than the orders say")))
        .collect()
}
