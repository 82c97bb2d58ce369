//! The steps of operators, and the end of a sequence, at which all debts must be paid.

use commerce_rules::payment::{Payment, RefundState, ResolvePayment, ResolveRefund, RetryRefund};
use commerce_rules::sale::{CommandKind, OrderState, RefundOrder};
use commerce_rules::{CommandKind as Asked, ledger};

use super::checks;
use super::commands::of_sales;
use super::executors::{Fault, execute};
use super::run::{HOUR, Run, SALE};
use crate::world::*;

/// Refunds a chosen amount.
pub fn refund(run: &mut Run) {
    let Some(bought) = run.pick_order(|bought| !bought.held.is_empty()) else { return };
    let unit = run.rng.below(bought.units.into()) as usize;
    let card = bought.held.get(unit).filter(|held| held.value_won > 0);
    let left_won = if bought.held.is_empty() { 0 } else { bought.price_won - bought.owed_won };
    let most = card.map_or(left_won, |card| card.balance_won().min(left_won));
    let won = run.rng.of(&[1, most / 2, most, most, most + 1]);
    let (id, voucher) = (bought.id.clone(), card.map_or(0, |_| unit as u32 + 1));
    let command =
        RefundOrder { sale: SALE.into(), order: id.clone(), won, voucher_number: voucher, request_id: run.request() };
    let expected = (1..=most).contains(&won);
    assert_eq!(run.send_once(of_sales(CommandKind::RefundOrder(command))), expected, "{won} won of {bought:?}");
    if !expected {
        return;
    }
    let is_emptied = card.is_some_and(|card| !card.is_revoked && card.balance_won() == won);
    let changed = run.bought(&id);
    changed.owed_won += won;
    if card.is_some() {
        changed.held[unit].refunded_won += won;
        changed.held[unit].is_revoked |= is_emptied;
    }
    match (is_emptied, changed.is_live()) {
        (false, _) => run.announced.push((id, "order.refund_granted")),
        (true, true) => run.announced.push((id, "order.partly_cancelled")),
        (true, false) => {}
    }
}

fn payments(run: &Run) -> Vec<(String, Payment)> {
    run.model.orders.keys().filter_map(|id| Some((id.clone(), run.payment(id)?))).collect()
}

/// Acts on a payment that is open or being refunded, whether or not it needs review yet.
pub fn review(run: &mut Run) {
    let open =
        payments(run).into_iter().filter(|(_, payment)| payment.awaits_capture_result() || payment.owes_refund());
    let Some((id, payment)) = run.rng.pick(open) else { return };
    let is_failed = payment.refund() == RefundState::Failed;
    if payment.awaits_capture_result() {
        let overlooks = run.rng.chance(30);
        resolve(run, &id, &payment, overlooks);
    } else if run.rng.chance(75) {
        assert_eq!(retry(run, &payment), is_failed, "{payment:?}");
    } else {
        assert_eq!(refund_by_hand(run, &id, &payment), is_failed && !payment.is_from_wallet(), "{payment:?}");
    }
}

/// Reports what the provider's records show now. The operator may overlook a capture.
fn resolve(run: &mut Run, id: &str, payment: &Payment, overlooks: bool) {
    let charge = run.provider.charges.get(id).filter(|charge| charge.key == payment.payment_key && !overlooks);
    let captured_won = charge.map_or(0, |charge| charge.captured_won);
    let (payment_key, by, request) = (payment.payment_key.clone(), "lee".into(), run.request());
    let (payment, captured) = (payment.id.clone(), captured_won > 0);
    run.send_once(Asked::ResolvePayment(ResolvePayment {
        payment,
        was_captured: captured,
        payment_key,
        captured_won,
        operator: by,
        request_id: request,
    }));
}

fn retry(run: &mut Run, payment: &Payment) -> bool {
    let command = RetryRefund { payment: payment.id.clone(), operator: "lee".into(), request_id: run.request() };
    run.send_once(Asked::RetryRefund(command))
}

/// Resolves a failed refund, and pays what the ledger then counts as refunded and the payer has not got.
fn refund_by_hand(run: &mut Run, id: &str, payment: &Payment) -> bool {
    let (note, by, request) = ("bank transfer".into(), "lee".into(), run.request());
    let has_effect = run.send_once(Asked::ResolveRefund(ResolveRefund {
        payment: payment.id.clone(),
        note,
        operator: by,
        request_id: request,
    }));
    if has_effect {
        let refunded_won = payment.refunded_won() + payment.total_owed_refund_won() - payment.queued_refund_won;
        let charge = run.provider.charges.get_mut(id).expect("a charge");
        charge.by_hand_won += refunded_won.saturating_sub(charge.returned_won());
    }
    has_effect
}

/// Runs all triggers without faults, including the ends of holds and the queries of the next hours.
fn run_all(run: &mut Run) {
    run.world.now += 2 * HOUR;
    checks::all(run);
    for _ in 0..1_000 {
        let Some(work) = run.due.first().cloned() else { return };
        execute(run, &work, Fault::None);
        checks::all(run);
    }
    panic!("the work does not end: {:?}", run.due);
}

/// Checks that every debt which the provider would refund is refunded. `is_retried`: also after an outage.
fn check_debts(run: &Run, is_retried: bool) {
    for (id, bought) in run.model.orders.iter().filter(|(id, _)| !run.provider.lost.contains_key(*id)) {
        let Some(charge) = run.provider.charges.get(id).or(run.model.debits.get(id)) else { continue };
        let debt_won = bought.debt_won(charge.captured_won);
        let is_possible = charge.by_hand_won == 0 && (!charge.is_whole_only || debt_won == charge.captured_won);
        if is_possible && (is_retried || !charge.had_outage) {
            assert_eq!(charge.refunded_won, debt_won, "{id} is owed a refund: {charge:?}, {:?}", run.payment(id));
        }
    }
}

/// Lets executors finish, and operators settle what is left.
pub fn finish(run: &mut Run) {
    run_all(run);
    for (id, payment) in payments(run).iter().filter(|(_, payment)| payment.awaits_capture_result()) {
        resolve(run, id, payment, false);
        checks::all(run);
    }
    run_all(run);
    check_debts(run, false);
    let failed = |run: &Run| payments(run).into_iter().filter(|(_, payment)| payment.refund() == RefundState::Failed);
    for (_, payment) in failed(run) {
        assert!(retry(run, &payment));
    }
    run_all(run);
    check_debts(run, true);
    while let Some((id, payment)) = failed(run).next() {
        assert!(run.world.order(&id).attention, "{id} is not listed for review");
        assert!(refund_by_hand(run, &id, &payment));
        run_all(run);
    }
    for order in run.orders() {
        assert!(!order.attention && order.state() != OrderState::Pending, "{order:?}");
        assert!(order.state() != OrderState::Cancelled || order.refund_won == 0, "{order:?}");
        let Some(charge) = run.provider.charges.get(&order.id).or(run.model.debits.get(&order.id)) else { continue };
        let debt_won = run.model.orders[&order.id].debt_won(charge.captured_won);
        assert!(charge.returned_won() == debt_won || run.provider.lost.contains_key(&order.id), "{order:?}");
    }
    let report = ledger::report(&run.world.store, SHOP, run.now()).expect("read");
    assert_eq!((report.in_transit, report.wallet), (0, run.model.balances.values().sum::<u64>().cast_signed()));
}
