//! Payments: confirmation (which captures the money), status queries to the provider while the result is unknown, and
//! refunds.
//!
//! A payment belongs to a gift or an order, and shares its partition and its id. That business reacts through
//! `PaymentHooks`. Executors call the provider, and the result arrives here as a command with the completion of their
//! trigger. If that gives no result, an operator decides.
//!
//! ```text
//! IN_PROGRESS --captured--> DONE
//!     |    `----declined--> FAIL
//!     `--no result--> UNKNOWN --queries, and at last an operator--> DONE or FAIL
//! ```
//!
//! To *settle* a payment is to apply such a result, and to *resolve* it is to apply an operator's decision. A payment
//! that never reached the provider is deleted, as if it had not begun.
//!
//! [`PayWork`] and [`RefundWork`] are the payloads of the executors' triggers. A *payment key* is the provider's id for
//! a payment. A [`RefundObstacle`] is a reason why the provider will reject a refund.
//!
//! `resolve` has the operators' commands. `archive` keeps the amounts of a payment whose gift or order was deleted.

mod archive;
mod confirm;
mod dead_letters;
mod hooks;
mod list;
mod record;
mod refund;
mod resolve;
mod settle;

pub use crate::ledger::PAYMENT_WON_MAX;
pub use archive::get_archived_summary;
pub(crate) use archive::{archive_and_delete, is_fully_settled};
pub(crate) use confirm::replace_reconfirmation_with_query;
pub(crate) use dead_letters::handle_dead_letter;
pub(crate) use hooks::{PaymentAnswer, PaymentHooks};
pub use list::{list, list_possibly_unknown};
pub use record::{
    CompletedRefund, PayWork, Payment, PaymentAuthorization, PaymentState, RefundObstacle, RefundState, RefundWork,
    WALLET_PROVIDER,
};
pub(crate) use refund::{REFUND_REVIEW_REASONS, request_full_refund, request_partial_refund, settle_refund};
pub use refund::{RefundOutcome, SettleRefund};
pub(crate) use resolve::{MANUAL_REFUND_EVENT_TEXT, resolve_payment, resolve_refund, retry_refund};
pub use resolve::{NOTE_CHARS_MAX, OPERATOR_NAME_CHARS_MAX, ResolvePayment, ResolveRefund, RetryRefund};
pub use settle::{Outcome, SettlePayment};
pub(crate) use settle::{mark_overdue_as_unknown, settle_payment};

use business::{Context, Refusal, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::apply_rules::ApplyRule;
use crate::base::{keys, subject};

/// Creates the payment of a gift or an order, and schedules its confirmation.
pub(crate) fn create_and_schedule_confirmation(
    cx: &mut Context,
    payment_id: &str,
    authorization: PaymentAuthorization,
    price_won: u64,
) -> Result<(), DomainError> {
    let is_printable =
        |text: &str, max: usize| (1..=max).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic());
    // `payment_key` is the provider's id of the payment.
    if !is_printable(&authorization.payment_key, 200) {
        return Err(Refusal::invalid("payment.payment_key", "1..200 printable ASCII characters").into());
    }
    // A provider accepts each order id once. So one payment cannot pay for two gifts or orders, even in different
    // partitions.
    if authorization.order_id != payment_id {
        return Err(Refusal::invalid("payment.order_id", "the id of the gift").into());
    }
    if !is_printable(&authorization.provider, 32) {
        return Err(Refusal::invalid("payment.provider", "1..32 printable ASCII characters").into());
    }
    if authorization.amount_won != price_won {
        return Err(Refusal::invalid("payment.amount_won", format!("the price of the product, {price_won}")).into());
    }
    let mut payment = Payment {
        id: payment_id.to_owned(),
        provider: authorization.provider,
        payment_key: authorization.payment_key,
        order_id: authorization.order_id,
        amount_won: authorization.amount_won,
        state: PaymentState::InProgress.into(),
        created_generation: cx.generation().number(),
        ..Payment::default()
    };
    let work = build_trigger_payload(cx.namespace(), &payment);
    confirm::schedule(cx, &mut payment, &work)
}

/// Returns the payload of the triggers that confirm or query the payment.
fn build_trigger_payload(namespace: &str, payment: &Payment) -> PayWork {
    PayWork {
        payment: payment.id.clone(),
        provider: payment.provider.clone(),
        payment_key: payment.payment_key.clone(),
        order_id: payment.order_id.clone(),
        amount_won: payment.amount_won,
        idempotency_key: format!("{namespace}/{}/{}/confirm", payment.id, payment.created_generation),
    }
}

/// Returns the part of an idempotency key that all work on one payment shares, and no other payment has.
pub(crate) fn per_payment_idempotency_prefix(idempotency_key: &str) -> &str {
    idempotency_key.match_indices('/').nth(2).map_or(idempotency_key, |(end, _)| &idempotency_key[..end])
}

/// Returns the id under which a wallet stores the debit of this payment.
pub fn wallet_debit_id(namespace: &str, payment: &Payment) -> String {
    per_payment_idempotency_prefix(&build_trigger_payload(namespace, payment).idempotency_key).to_owned()
}

pub(crate) fn get_or_reject(cx: &Context, id: &str) -> Result<Payment, DomainError> {
    let payment = cx.get("payment", &keys::payment(cx.namespace(), id))?;
    Ok(payment.ok_or_else(|| Refusal::not_found("payment"))?)
}

pub(crate) fn save(cx: &mut Context, payment: &Payment) -> Result<(), DomainError> {
    // Update the index of gifts' UNKNOWN payments; orders keep their own. Only a payment with status queries has
    // ever been UNKNOWN.
    if payment.status_query_count > 0
        && cx.has(ApplyRule::IndexUnknownPayments)
        && subject::parse_sale_and_order(&payment.id).is_none()
    {
        let key = keys::gift_with_unknown_payment(cx.namespace(), &payment.id);
        if payment.state() == PaymentState::Unknown { cx.put_raw(&key, &[]) } else { cx.delete(&key) }?;
    }
    let key = keys::payment(cx.namespace(), &payment.id);
    cx.put(&key, payment)
}

/// Returns the payment of a gift or an order.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Payment>, StoreError> {
    stored::read(rows, "payment", &keys::payment(namespace, id))
}
