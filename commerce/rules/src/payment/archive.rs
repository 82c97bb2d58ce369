//! The ledger's summary of a captured payment whose gift or order was deleted: its id, amounts and times.
//!
//! Without it, a comparison with the provider would advise a refund of the payment, and the same payment could pay for
//! a new gift with the same id.

use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use super::resolve::MANUAL_REFUND_EVENT_TEXT;
use super::{Payment, get};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;

/// Returns whether no money is owed, and the provider is no longer asked about the payment.
pub(crate) fn is_fully_settled(cx: &Context, id: &str) -> Result<bool, DomainError> {
    let Some(payment) = get(cx, cx.namespace(), id)? else { return Ok(true) };
    // A trigger that does not exist gives `None`, so `Some(false)` means that it can still run.
    let has_pending_status_query = payment.may_still_be_captured
        && !payment.confirm_or_query_trigger_id.is_empty()
        && cx.has_trigger_ended_or_is_dead(&payment.confirm_or_query_trigger_id)? == Some(false);
    Ok(!payment.awaits_capture_result() && !payment.owes_refund() && !has_pending_status_query)
}

/// Deletes a payment. A captured one leaves its summary. `events` are the texts in the history of its gift or order,
/// which are the only record of a manual refund before level 4.
pub(crate) fn archive_and_delete<'a>(
    cx: &mut Context,
    id: &str,
    mut events: impl Iterator<Item = &'a str>,
) -> Result<(), DomainError> {
    let namespace = cx.namespace();
    if cx.has(ApplyRule::ArchivePayments)
        && let Some(payment) = get(cx, namespace, id)?.filter(|payment| payment.captured_won > 0)
    {
        let Payment { provider, amount_won, state, captured_won, captured_at, .. } = payment;
        // `refund` is the state of the refund.
        let Payment { refund, refunded_at, partial_refund_number: part, partially_refunded_won: parts_won, .. } =
            payment;
        let refunded_manually = payment.refunded_manually
            || cx.has(ApplyRule::RecordManualRefunds) && events.any(|event| event.contains(MANUAL_REFUND_EVENT_TEXT));
        let summary = Payment {
            provider,
            amount_won,
            state,
            captured_won,
            captured_at,
            refund,
            refunded_at,
            partial_refund_number: part,
            partially_refunded_won: parts_won,
            refunded_manually,
            ..Payment::default()
        };
        cx.put(&keys::archived_payment(namespace, id), &summary)?;
    }
    cx.delete(&keys::payment(namespace, id))
}

/// Returns the summary of a deleted payment.
pub fn get_archived_summary(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<Payment>, StoreError> {
    let summary: Option<Payment> = stored::read(rows, "archived payment", &keys::archived_payment(namespace, id))?;
    // `order_id` is the merchant's id of the payment, not the id of an order in a sale.
    Ok(summary.map(|summary| Payment { id: id.to_owned(), order_id: id.to_owned(), ..summary }))
}
