//! Runs the triggers that are due, as executors and the leader do. Some crash, give up, or get no response.

use commerce_rules::payment::{Outcome, PayWork, RefundOutcome, RefundWork, SettlePayment, SettleRefund};
use commerce_rules::remote::Step;
use commerce_rules::sale::{CommandKind, DecideOrder, OrderState};
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::wallet::{self, WalletBusiness};
use commerce_rules::{CommandKind as Asked, subject};
use prost::Message;

use super::commands::{self, LATE_CAPTURE, WHOLE_AFTER_PART, of_sales};
use super::provider::Charge;
use super::run::{Run, SALE};
use crate::world::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// No request reaches the other party.
    Unreachable,
    /// The other party rejects the request.
    Rejected,
    /// The other party acts, and its response is lost.
    NoResponse,
    /// The other party acts, and the trigger is delivered again.
    Crash,
    /// The trigger becomes a dead letter, before or after the other party has acted.
    DeadLetter {
        has_acted: bool,
    },
}

pub fn work(run: &mut Run) {
    let Some(work) = run.rng.pick(run.due.iter()).cloned() else { return };
    let dead_letter = Fault::DeadLetter { has_acted: run.rng.chance(50) };
    let faults = [Fault::Unreachable, Fault::Rejected, Fault::NoResponse, Fault::Crash, dead_letter];
    let fault = if run.rng.chance(35) { run.rng.of(&faults) } else { Fault::None };
    execute(run, &work, fault);
}

pub fn execute(run: &mut Run, work: &Work, fault: Fault) {
    run.print(|| format!("{} runs with the fault {fault:?}", work.id));
    let named = triggers::parse_id(&work.id).expect("a trigger of a sale");
    let (_, order) = subject::parse_sale_and_order(&named.subject).expect("of a sale");
    let is_first = run.provider.delivered.insert(work.id.clone());
    let result = match named.purpose {
        _ if fault == (Fault::DeadLetter { has_acted: false }) => None,
        _ if work.topic == triggers::INTERNAL_TOPIC => {
            commerce_rules::Command::decode(work.payload.clone()).expect("one").kind
        }
        _ if work.topic == triggers::REMOTE_STEP_TOPIC => Some(move_in_wallet(run, order, work)),
        Purpose::ConfirmPayment | Purpose::QueryPayment => {
            Some(confirm(run, order, work, (named.purpose, is_first), fault))
        }
        Purpose::Refund => Some(refund(run, order, work, fault)),
        Purpose::ApproveOrder => {
            let (sale, approved) = (SALE.into(), fault != Fault::Rejected);
            Some(of_sales(CommandKind::DecideOrder(DecideOrder {
                sale,
                order: order.into(),
                approved,
                reason: "no".into(),
            })))
        }
        purpose => panic!("no executor for {purpose:?}"),
    };
    match fault {
        Fault::Crash => {}
        Fault::DeadLetter { .. } => {
            run.world.fail(work);
            for charge in [run.provider.charges.get_mut(order), run.model.debits.get_mut(order)].into_iter().flatten() {
                charge.had_outage |= named.purpose == Purpose::Refund;
            }
        }
        _ => {
            if named.purpose == Purpose::ApproveOrder && fault != Fault::Rejected {
                approve(run, order);
            }
            report(run, work, result.expect("a result"));
        }
    }
}

/// Completes a trigger. A final result may be reported again later.
fn report(run: &mut Run, work: &Work, result: Asked) {
    let is_final = matches!(&result, Asked::SettlePayment(settle) if settle.outcome() == Outcome::Captured)
        || matches!(&result, Asked::SettleRefund(settle) if settle.outcome() == RefundOutcome::Done);
    run.model.sent.extend(is_final.then(|| result.clone()));
    run.report(work, result);
}

fn approve(run: &mut Run, id: &str) {
    if run.world.order(id).state_at(run.now()) == OrderState::Pending {
        let bought = run.bought(id);
        bought.awaits_approval = false;
        if bought.price_won > 0 {
            run.announced.push((id.into(), "order.approved"));
        }
    }
}

fn confirm(run: &mut Run, order: &str, work: &Work, (purpose, is_first): (Purpose, bool), fault: Fault) -> Asked {
    let PayWork { payment, payment_key: key, amount_won, .. } = PayWork::decode(work.payload.clone()).expect("work");
    let mut settle = SettlePayment { payment, outcome: Outcome::Unknown.into(), ..SettlePayment::default() };
    if fault == Fault::Unreachable {
        settle.set_outcome(if is_first && purpose == Purpose::ConfirmPayment {
            Outcome::NotReached
        } else {
            Outcome::Unknown
        });
        return Asked::SettlePayment(settle);
    }
    // A query finds that a payment which was never confirmed has ended.
    let is_declined = purpose == Purpose::QueryPayment || fault == Fault::Rejected;
    let captured_won = if is_declined { 0 } else { amount_won - u64::from(run.rng.chance(4)) };
    let new = Charge { key: key.clone(), captured_won, is_whole_only: run.rng.chance(45), ..Charge::default() };
    let charge = run.provider.charges.entry(order.into()).or_insert(new);
    if fault != Fault::NoResponse {
        settle.captured_won = if charge.key == key { charge.captured_won } else { 0 };
        settle.set_outcome(if settle.captured_won > 0 { Outcome::Captured } else { Outcome::Declined });
        // Executors of earlier releases do not report this.
        settle.whole_refund_only = charge.is_whole_only && run.rng.chance(50);
    }
    Asked::SettlePayment(settle)
}

fn refund(run: &mut Run, order: &str, work: &Work, fault: Fault) -> Asked {
    let work = RefundWork::decode(work.payload.clone()).expect("work");
    let charge = run.provider.charges.get_mut(order).expect("a refund of a payment that the provider has");
    assert_eq!(work.payment_key, charge.key, "the refund does not go to the payer");
    charge.had_outage |= fault == Fault::Rejected;
    let result = if fault == Fault::Rejected { Err("PROVIDER_ERROR: try later") } else { charge.refund(&work) };
    if result.is_ok() && charge.has_rejected_part {
        run.reached.insert(WHOLE_AFTER_PART);
    }
    if result.is_ok() && run.model.orders[order].state == OrderState::Failed {
        run.reached.insert(LATE_CAPTURE);
    }
    let outcome = if result.is_ok() { RefundOutcome::Done } else { RefundOutcome::Refused };
    let (outcome, error) = (outcome.into(), result.err().unwrap_or_default().into());
    Asked::SettleRefund(SettleRefund { payment: work.payment, part: work.part, outcome, error })
}

/// Sends a debit or a refund to its wallet. In the model, each order has one debit, and each refund counts once.
fn move_in_wallet(run: &mut Run, order: &str, work: &Work) -> Asked {
    let step = Step::from_trigger(&work.id, &work.payload).expect("a step");
    let movement = commands::opened::<WalletBusiness>(&step.target_command()).expect("of a wallet");
    let model = &mut run.model;
    let balance_won = model.balances.entry(model.orders[order].user.clone()).or_default();
    if movement.kind() == wallet::MovementKind::Refund {
        if model.credits.insert((order.into(), movement.refund_number)) {
            *balance_won += movement.won;
            model.debits.get_mut(order).expect("a debit").refunded_won += movement.won;
        }
    } else if !model.debits.contains_key(order) {
        let price_won = model.orders[order].price_won;
        let captured_won = if *balance_won >= price_won { price_won } else { 0 };
        *balance_won -= captured_won;
        model.debits.insert(order.into(), Charge { captured_won, ..Charge::default() });
    }
    run.reached.extend(commands::names(&step.target_command()));
    step.completion_command(run.world.command(step.target_command()).expect("a wallet answers every step"))
        .expect("a result")
}
