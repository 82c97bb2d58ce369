//! Checks gift cards against the answers that callers got and the refunds that payers received.
//!
//! A call without a final answer may or may not have acted, so the calls about a card allow a set of sums.

use std::collections::{BTreeMap, BTreeSet};

use proto::sale::v1::{Order, Voucher, VoucherState};

use super::history::{Seen, Snapshot, millis};
use super::{CARD, Found, REPEAT};

/// The share of an expired card's balance that is refunded if the item names none.
const EXPIRED_PERCENT: u32 = 90;

/// A call about a gift card, with all its retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CardCall {
    /// The id of the card's order.
    pub order: String,
    /// The index of the card among the order's vouchers.
    pub voucher: usize,
    /// The request id. A return has the id of its use.
    pub id: String,
    /// The requested change.
    pub action: CardAction,
    /// The time of the first try, in microseconds.
    pub invoked_us: i64,
    /// The time at which the call ended.
    pub ended_us: i64,
    /// The caller's conclusion.
    pub outcome: CardOutcome,
}

/// A change of a gift card's balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CardAction {
    /// A shop spends this amount, in won.
    Use(u64),
    /// A shop undoes a use.
    Return,
    /// An operator refunds this amount, in won.
    Refund(u64),
}

/// The effect of a call, as far as its caller knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CardOutcome {
    /// The request has acted. A return that was remembered for a use that has not arrived counts too.
    Accepted,
    /// No try of the request can act any more.
    Rejected,
    /// No answer came, or a rejection that a delayed try may escape, such as a balance that is too low.
    Unknown,
}

pub(super) fn check(end: &Snapshot, seen: &Seen) -> Found {
    let mut calls: BTreeMap<(&str, usize), Vec<&CardCall>> = BTreeMap::new();
    for call in &seen.card_calls {
        calls.entry((&call.order, call.voucher)).or_default().push(call);
    }
    let mut found = Found::new();
    for order in &end.orders {
        let item = end.sale.items.iter().find(|item| item.id == order.item_id);
        let Some(terms) = item.and_then(|item| item.gift_card.as_ref()) else { continue };
        for (index, card) in order.vouchers.iter().enumerate() {
            let calls = calls.remove(&(order.id.as_str(), index)).unwrap_or_default();
            let mut of_card = [equation(order, card), uses(card, &calls), operator_refunds(card, &calls)].concat();
            of_card.extend(forfeit(order, card, terms.expired_percent.unwrap_or(EXPIRED_PERCENT)));
            let named = |(promise, detail)| (promise, format!("card {} of {}: {detail}", index + 1, order.id));
            found.extend(of_card.into_iter().map(named));
        }
        found.extend(received(order, seen));
    }
    found.extend(calls.keys().map(|(order, index)| (CARD, format!("card {} of {order} is gone", index + 1))));
    found
}

fn equation(order: &Order, card: &Voucher) -> Found {
    let Voucher { spent_won, refunded_won, forfeited_won, balance_won, value_won, .. } = *card;
    // A card that was given by hand has no price.
    let face_won = if order.given_by.is_empty() { order.price_won / u64::from(order.units) } else { value_won };
    if value_won == face_won && spent_won + refunded_won + forfeited_won + balance_won == face_won {
        return Found::new();
    }
    let parts = format!("{spent_won} spent, {refunded_won} refunded, {forfeited_won} forfeited and {balance_won} left");
    vec![(CARD, format!("it cost {face_won} won and shows {parts} of {value_won}"))]
}

/// Checks that only a card that was cancelled after its expiry loses money, and no more than the terms say.
fn forfeit(order: &Order, card: &Voucher, expired_percent: u32) -> Option<(&'static str, String)> {
    let is_revoked = card.state() == VoucherState::Revoked;
    let was_expired = order.events.last().is_some_and(|event| millis(event.at) >= millis(card.expires_at));
    let percent = if is_revoked && was_expired { 100 - u64::from(expired_percent) } else { 0 };
    let most_won = (card.forfeited_won + card.refunded_won) * percent / 100;
    if is_revoked && card.balance_won > 0 {
        return Some((CARD, format!("it is revoked and has a balance of {} won", card.balance_won)));
    }
    (card.forfeited_won > most_won)
        .then(|| (CARD, format!("{} won are forfeited, and the terms allow {most_won}", card.forfeited_won)))
}

/// Compares the refunds of an order's cards with the money that its payer received.
fn received(order: &Order, seen: &Seen) -> Option<(&'static str, String)> {
    let shown: u64 = order.vouchers.iter().map(|card| card.refunded_won).sum();
    let received = seen.refunded.get(&order.payment_order_id).copied().unwrap_or(0);
    // A failed order has no card, and gets back a payment that arrived late.
    let is_excused = order.vouchers.is_empty() || (order.attention && received < shown);
    (shown != received && !is_excused)
        .then(|| (CARD, format!("the cards of {} show {shown} won refunded, the payer received {received}", order.id)))
}

fn uses(card: &Voucher, calls: &[&CardCall]) -> Found {
    let (mut found, mut sums) = (Found::new(), Sums::default());
    for (id, calls) in by_id(calls) {
        let (returns, others): (Vec<_>, Vec<_>) = calls.into_iter().partition(|call| call.action == CardAction::Return);
        let Some(first) = others.iter().find(is_accepted).or(others.first()) else { continue };
        let CardAction::Use(won) = first.action else { continue };
        let returned_us = returns.iter().filter(is_accepted).map(|call| call.ended_us).min();
        for call in others.iter().filter(is_accepted) {
            if returned_us.is_some_and(|returned_us| returned_us < call.invoked_us) {
                found.push((REPEAT, format!("use {id} was accepted after its return")));
            } else if call.action != first.action {
                found.push((REPEAT, format!("use {id} was accepted with two amounts")));
            }
        }
        let outcome = match (effect(&others), effect(&returns)) {
            (CardOutcome::Rejected, _) | (_, CardOutcome::Accepted) => CardOutcome::Rejected,
            (used, CardOutcome::Rejected) => used,
            (_, CardOutcome::Unknown) => CardOutcome::Unknown,
        };
        sums.add(won, outcome);
    }
    if !sums.0.contains(&card.spent_won) {
        found.push((
            CARD,
            format!("{} won are spent, and the responses to its uses allow {:?}", card.spent_won, sums.0),
        ));
    }
    found
}

fn operator_refunds(card: &Voucher, calls: &[&CardCall]) -> Found {
    let mut sums = Sums::default();
    for calls in by_id(calls).values() {
        if let CardAction::Refund(won) = calls[0].action {
            sums.add(won, effect(calls));
        }
    }
    let won = card.refunded_won;
    // A cancellation refunds the rest.
    let is_revoked = card.state() == VoucherState::Revoked;
    if sums.0.iter().any(|sum| *sum == won || (is_revoked && *sum < won)) {
        return Found::new();
    }
    vec![(REPEAT, format!("{won} won are refunded, and the responses to operators allow {:?}", sums.0))]
}

fn by_id<'a>(calls: &[&'a CardCall]) -> BTreeMap<&'a str, Vec<&'a CardCall>> {
    let mut found: BTreeMap<&str, Vec<&CardCall>> = BTreeMap::new();
    for call in calls {
        found.entry(&call.id).or_default().push(call);
    }
    found
}

fn is_accepted(call: &&&CardCall) -> bool {
    call.outcome == CardOutcome::Accepted
}

/// Returns the outcome of a request from all calls that carried it. Without a call it has not acted.
fn effect(calls: &[&CardCall]) -> CardOutcome {
    let has = |outcome| calls.iter().any(|call| call.outcome == outcome);
    if has(CardOutcome::Accepted) {
        CardOutcome::Accepted
    } else if has(CardOutcome::Rejected) || calls.is_empty() {
        CardOutcome::Rejected
    } else {
        CardOutcome::Unknown
    }
}

/// The sums that a number of requests can add up to.
struct Sums(BTreeSet<u64>);

impl Default for Sums {
    fn default() -> Self {
        Sums([0].into())
    }
}

impl Sums {
    fn add(&mut self, won: u64, outcome: CardOutcome) {
        let mut with: BTreeSet<u64> = self.0.iter().map(|sum| sum + won).collect();
        match outcome {
            CardOutcome::Accepted => self.0 = with,
            CardOutcome::Unknown => self.0.append(&mut with),
            CardOutcome::Rejected => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::{GiftCardTerms, Item, OrderEvent, Sale};

    use super::CardAction::{Refund, Return, Use};
    use super::CardOutcome::{Accepted, Rejected, Unknown};
    use super::*;

    /// Returns a card of 1,000 won, of which 300 are spent and 100 refunded, and its calls followed by `more`.
    fn history(more: &[(&str, CardAction, CardOutcome)]) -> (Snapshot, Seen) {
        let card = Voucher {
            value_won: 1_000,
            spent_won: 300,
            refunded_won: 100,
            balance_won: 600,
            expires_at: Some(prost_types::Timestamp { seconds: 10, nanos: 0 }),
            ..Voucher::default()
        };
        let order = Order {
            id: "order".into(),
            payment_order_id: "payment".into(),
            units: 1,
            price_won: 1_000,
            vouchers: vec![card],
            events: vec![OrderEvent::default()],
            ..Order::default()
        };
        let items = vec![Item { gift_card: Some(GiftCardTerms::default()), ..Item::default() }];
        let calls = [&[("a", Use(300), Accepted), ("r", Refund(100), Accepted)], more].concat();
        let call = |(time, (id, action, outcome)): (i64, (&str, _, _))| CardCall {
            order: "order".into(),
            voucher: 0,
            id: id.into(),
            action,
            invoked_us: 2 * time,
            ended_us: 2 * time + 1,
            outcome,
        };
        let card_calls = (0..).zip(calls).map(call).collect();
        let seen = Seen { card_calls, refunded: [("payment".into(), 100)].into(), ..Seen::default() };
        (Snapshot { sale: Sale { items, ..Sale::default() }, orders: vec![order] }, seen)
    }

    fn broken(end: &Snapshot, seen: &Seen) -> Vec<&'static str> {
        check(end, seen).into_iter().map(|(promise, _)| promise).collect()
    }

    #[test]
    fn the_spent_sum_follows_from_the_responses() {
        type Case<'a> = (&'a [(&'a str, CardAction, CardOutcome)], u64, &'a [&'a str]);
        let cases: [Case<'_>; 15] = [
            (&[], 300, &[]),
            (&[], 0, &[CARD]),
            (&[("a", Use(300), Accepted)], 600, &[CARD]),
            (&[("a", Use(50), Accepted)], 300, &[REPEAT]),
            (&[("a", Return, Accepted), ("a", Use(300), Rejected)], 0, &[]),
            (&[("a", Return, Accepted)], 300, &[CARD]),
            (&[("a", Return, Accepted), ("a", Use(300), Accepted)], 0, &[REPEAT]),
            (&[("a", Return, Rejected)], 0, &[CARD]),
            (&[("a", Return, Unknown)], 0, &[]),
            (&[("a", Return, Unknown)], 300, &[]),
            (&[("b", Return, Accepted), ("b", Use(50), Accepted)], 350, &[REPEAT, CARD]),
            (&[("b", Use(50), Unknown)], 350, &[]),
            (&[("b", Use(50), Unknown)], 300, &[]),
            (&[("b", Use(50), Unknown)], 320, &[CARD]),
            (&[("b", Use(50), Unknown), ("b", Use(50), Rejected)], 350, &[CARD]),
        ];
        for (calls, spent_won, expected) in cases {
            let (mut end, seen) = history(calls);
            let card = &mut end.orders[0].vouchers[0];
            (card.spent_won, card.balance_won) = (spent_won, 900 - spent_won);
            assert_eq!(broken(&end, &seen), expected, "{spent_won} won after {calls:?}");
        }
    }

    #[test]
    fn refunds_and_forfeits_must_add_up() {
        use VoucherState::{Issued, Revoked};
        // The card's state; its refunded, forfeited and remaining won; the won received; the time of the last event.
        type Case<'a> = (VoucherState, [u64; 3], u64, i64, &'a [&'a str]);
        let cases: [Case<'_>; 11] = [
            (Revoked, [700, 0, 0], 700, 9, &[]),
            (Revoked, [1_000, 0, 0], 1_000, 9, &[CARD]),
            (Revoked, [700, 0, 0], 1_000, 9, &[CARD]),
            (Revoked, [700, 0, 0], 100, 9, &[CARD]),
            (Revoked, [100, 0, 600], 100, 9, &[CARD]),
            (Revoked, [640, 60, 0], 640, 10, &[]),
            (Revoked, [640, 60, 0], 640, 9, &[CARD]),
            (Revoked, [600, 100, 0], 600, 10, &[CARD]),
            (Issued, [100, 5, 595], 100, 10, &[CARD]),
            (Issued, [200, 0, 500], 200, 9, &[REPEAT]),
            (Issued, [0, 0, 700], 0, 9, &[REPEAT]),
        ];
        for (state, sums, received, seconds, expected) in cases {
            let (mut end, mut seen) = history(&[]);
            end.orders[0].events[0].at = Some(prost_types::Timestamp { seconds, nanos: 0 });
            let card = &mut end.orders[0].vouchers[0];
            card.set_state(state);
            [card.refunded_won, card.forfeited_won, card.balance_won] = sums;
            seen.refunded.insert("payment".into(), received);
            assert_eq!(broken(&end, &seen), expected, "{state:?} {sums:?}, {received} received at {seconds}");
        }
    }

    #[test]
    fn a_card_that_is_gone_is_found() {
        let (mut end, seen) = history(&[]);
        end.orders.clear();
        assert_eq!(broken(&end, &seen), [CARD]);
    }
}
