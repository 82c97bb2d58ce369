//! Applies a provider's result for the confirmation or a query of a payment.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::Delay;
use scheduler::upgrade::LEVEL_0_4;

use super::{Owner, Payment, PaymentState, Settled, confirm, find, refund, save, work};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::base::text::cut;
use crate::base::triggers::{self, Planned, Purpose};
use crate::ledger::{self, Account};

/// The number of queries before a payment needs manual review. With pauses that grow to an hour, they take about a day.
pub(super) const QUERIES_MAX: u32 = 32;

/// The provider's result for a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Outcome {
    /// Never sent.
    Unspecified = 0,
    /// Captured. `captured_won` has the amount.
    Captured = 1,
    /// Not captured, and it never will be.
    Declined = 2,
    /// No request reached the provider, from any executor. An executor that cannot rule out an earlier delivery of the
    /// trigger reports `Unknown`.
    NotReached = 3,
    /// The result is unknown.
    Unknown = 4,
}

/// Reports the provider's result for a payment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Settle {
    #[prost(string, tag = "1")]
    pub payment: String,
    #[prost(enumeration = "Outcome", tag = "2")]
    pub outcome: i32,
    /// For `Captured`, the amount.
    #[prost(uint64, tag = "3")]
    pub captured_won: u64,
    /// The payment method.
    #[prost(string, tag = "4")]
    pub method: String,
    /// The provider's error code and message, at most 256 characters.
    #[prost(string, tag = "5")]
    pub error: String,
    /// For `Captured`, the time until which the provider accepts refunds; 0: for as long as a gift can wait.
    #[prost(uint64, tag = "6")]
    pub refundable_until: u64,
    /// For `Captured`, whether the provider refunds only the whole amount.
    #[prost(bool, tag = "7")]
    pub whole_refund_only: bool,
    /// For `Unknown` from a query, whether the provider still waits for the confirmation.
    #[prost(bool, tag = "8")]
    pub awaits_capture: bool,
}

impl Settle {
    /// The field number in [`Command`](crate::Command).
    pub(crate) const NUMBER: u32 = 3;
}

pub(crate) fn settle<O: Owner>(
    cx: &mut Context,
    owner: &O,
    command: Settle,
) -> Result<Answered<Settled<O::Record>>, DomainError> {
    let mut payment = match find(cx, &command.payment) {
        // The payment was withdrawn, so this report is a duplicate. A capture is still an error, because money has
        // moved.
        Err(DomainError::Refused(_)) if command.outcome() != Outcome::Captured => {
            return Ok(Answered::again(Settled { payment: None, record: None }));
        }
        found => found?,
    };
    let outcome = match command.outcome() {
        Outcome::NotReached if payment.is_confirming() && !owner.may_withdraw(cx, &payment.id)? => Outcome::Declined,
        outcome => outcome,
    };
    let open = payment.is_open();
    if outcome == Outcome::Captured && !(1..=super::WON_MAX).contains(&command.captured_won) {
        return Err(Refusal::invalid("captured_won", "1..100,000,000").into());
    }
    if open {
        payment.error = cut(command.error, 256);
    }
    if open && matches!(outcome, Outcome::Captured | Outcome::Declined) {
        // The result is final, so no query is needed.
        let trigger = std::mem::take(&mut payment.trigger);
        triggers::drop_quietly(cx, &trigger)?;
    }
    let record = match (open, outcome) {
        (true, Outcome::Captured) if command.captured_won == payment.amount_won => {
            capture(cx, &mut payment, command.captured_won, command.method, Account::Held)?;
            payment.state = PaymentState::Done.into();
            if cx.level() >= LEVEL_0_4 {
                payment.whole_refund_only = command.whole_refund_only;
                payment.refundable_until = command.refundable_until;
            }
            save(cx, &payment)?;
            let until = if cx.has_level_0_2() { command.refundable_until } else { 0 };
            Some(owner.paid(cx, &mut payment, until)?)
        }
        // Refund a capture of the wrong amount, or (below) one that comes after the payment has failed.
        (true, Outcome::Captured) => {
            capture(cx, &mut payment, command.captured_won, command.method, Account::InTransit)?;
            let (captured, asked) = (payment.captured_won, payment.amount_won);
            payment.error = format!("{captured} won were captured, {asked} were asked for");
            payment.state = PaymentState::Fail.into();
            refund(cx, &mut payment, "the amount was not the price")?;
            Some(owner.unpaid(cx, &payment, true)?)
        }
        (false, Outcome::Captured) if payment.state() == PaymentState::Fail && payment.captured_won == 0 => {
            capture(cx, &mut payment, command.captured_won, command.method, Account::InTransit)?;
            payment.doubted = false;
            refund(cx, &mut payment, "captured after it had failed")?;
            Some(owner.unpaid(cx, &payment, true)?)
        }
        (true, Outcome::Declined) => {
            payment.state = PaymentState::Fail.into();
            save(cx, &payment)?;
            let record = owner.unpaid(cx, &payment, false)?;
            // An earlier confirmation may still be in flight. If it captures the money, that is refunded.
            if payment.is_confirmed_again {
                payment.doubted = true;
                schedule_query(cx, &mut payment)?;
            }
            Some(record)
        }
        // No request ever reached the provider, so the payment can be undone.
        (true, Outcome::NotReached) if payment.is_confirming() => {
            owner.withdraw(cx, &payment.id)?;
            None
        }
        (true, Outcome::Unknown) if command.awaits_capture && confirm::may_repeat(cx, owner, &payment)? => {
            confirm::repeat(cx, &mut payment)?;
            None
        }
        (true, Outcome::NotReached | Outcome::Unknown) => query_or_escalate(cx, owner, &mut payment)?,
        (_, Outcome::Unspecified) => return Err(Refusal::invalid("outcome", "one of the outcomes").into()),
        (false, Outcome::NotReached | Outcome::Unknown) if payment.doubted => {
            schedule_query(cx, &mut payment)?;
            None
        }
        (false, _) => return Ok(Answered::again(Settled::new(payment, None))),
    };
    Ok(Answered::now(Settled::new(payment, record)))
}

/// Makes a payment UNKNOWN after its executor disappeared, possibly after calling the provider.
pub(super) fn mark_unknown(
    cx: &mut Context,
    owner: &impl Owner,
    mut payment: Payment,
    error: &str,
) -> Result<(), DomainError> {
    payment.error = error.to_owned();
    query_or_escalate(cx, owner, &mut payment).map(drop)
}

/// Makes a payment UNKNOWN whose confirmation is overdue. It keeps its trigger, and no query starts: a query that
/// overtook the confirmation could fail a payment that is about to succeed.
pub(crate) fn mark_overdue(cx: &mut Context, owner: &impl Owner, mut payment: Payment) -> Result<(), DomainError> {
    owner.unknown(cx, &payment)?;
    payment.state = PaymentState::Unknown.into();
    payment.queries = 1;
    payment.error = "no executor reported a result in time".to_owned();
    save(cx, &payment)
}

fn capture(cx: &mut Context, payment: &mut Payment, won: u64, method: String, to: Account) -> Result<(), DomainError> {
    payment.captured_won = won;
    payment.captured_at = cx.now().as_millis();
    payment.method = cut(method, 64);
    ledger::post(cx, &payment.id, payment.account(Account::Payer), to, won)
}

/// Makes a payment UNKNOWN and schedules a query. After the last query it asks for manual review, and returns the
/// owner's record.
fn query_or_escalate<O: Owner>(
    cx: &mut Context,
    owner: &O,
    payment: &mut Payment,
) -> Result<Option<O::Record>, DomainError> {
    if payment.state() != PaymentState::Unknown {
        owner.unknown(cx, payment)?;
    }
    payment.state = PaymentState::Unknown.into();
    match schedule_query(cx, payment)? {
        true => Ok(None),
        false => owner.needs_attention(cx, &payment.id, "the payment's fate is unknown").map(Some),
    }
}

/// Schedules the next query after a growing pause. Returns false if all queries are used up.
pub(super) fn schedule_query(cx: &mut Context, payment: &mut Payment) -> Result<bool, DomainError> {
    let pause = Delay::from_secs(5_u64.saturating_mul(1 << payment.queries.min(10)).min(3_600));
    payment.queries = payment.queries.saturating_add(1);
    // Cancel the previous query, so that a duplicate report does not start a second chain of queries.
    let before = std::mem::take(&mut payment.trigger);
    triggers::drop_quietly(cx, &before)?;
    save(cx, payment)?;
    if payment.queries > QUERIES_MAX {
        return Ok(false);
    }
    let payload = work(cx.namespace(), payment).encode_to_vec();
    let due = cx.now().after(pause);
    payment.trigger = triggers::plan(
        cx,
        Planned {
            subject: &payment.id,
            purpose: Purpose::Query,
            topic: payment.topic(triggers::PAYMENT_QUERY),
            due,
            local: None,
            payload,
            class: Class::Normal,
            retry: triggers::retry(20, 1_000, 600_000),
        },
    )?;
    save(cx, payment)?;
    Ok(true)
}
