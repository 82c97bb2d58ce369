//! Metrics about the payments of orders.

use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use super::order_record::Order;
use super::transition;
use crate::base::keys;
use crate::payment::{Outcome, Payment};

/// The most UNKNOWN payments that one query counts.
const UNKNOWN_PAYMENTS_MAX: u64 = 100_000;

/// A summary of the payments whose result is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnknownPaymentTotals {
    pub count: u64,
    /// The start of the oldest one, in replicated time.
    pub oldest_started_at: Option<u64>,
}

/// Counts the outcome of a pending order's payment, and updates the index of UNKNOWN payments.
pub(crate) fn record_outcome(
    cx: &mut Context,
    order: &Order,
    payment: &Payment,
    outcome: Outcome,
) -> Result<(), DomainError> {
    let name = match outcome {
        Outcome::Captured => "captured",
        Outcome::Declined => "declined",
        // No request reached the provider.
        Outcome::NotReached => "not_reached",
        Outcome::Unknown | Outcome::Unspecified => "unknown",
    };
    cx.add_to_counter(&keys::payment_outcome_counter(cx.namespace(), &payment.provider, name), 1)?;
    let unknown_key = keys::order_with_unknown_payment(cx.namespace(), &order.sale, &order.id);
    if outcome == Outcome::Unknown {
        return cx.put_raw(&unknown_key, &order.payment_started_at.to_be_bytes());
    }
    // The provider is queried only about a payment that has been UNKNOWN, so no other one is in the index.
    if payment.status_query_count > 0 {
        cx.delete(&unknown_key)?;
    }
    transition::update_item_counts(cx, order, |counts| {
        counts.paying = counts.paying.saturating_sub(1);
        counts.declined += u64::from(outcome == Outcome::Declined);
    })
}

/// Returns the number of payments in this partition by namespace, provider and outcome.
pub fn payment_outcome_counts(rows: &dyn Read) -> Result<Vec<([String; 3], i64)>, StoreError> {
    let with_labels = |(key, count): (Vec<u8>, i64)| {
        let (provider, outcome) = keys::two_texts_after_namespace(&key);
        ([keys::namespace_of(&key), provider, outcome], count)
    };
    Ok(stored::scan_counters(rows, keys::PAYMENT_OUTCOME_COUNTER)?.into_iter().map(with_labels).collect())
}

/// Summarizes the UNKNOWN payments of one sale, given by namespace and id, or of the whole partition.
pub fn unknown_payment_totals(rows: &dyn Read, sale: Option<(&str, &str)>) -> Result<UnknownPaymentTotals, StoreError> {
    let (from, to) = match sale {
        Some((namespace, sale)) => keys::sale_or_subject_range(keys::ORDER_WITH_UNKNOWN_PAYMENT, namespace, sale),
        None => (vec![keys::ORDER_WITH_UNKNOWN_PAYMENT], vec![keys::ORDER_WITH_UNKNOWN_PAYMENT + 1]),
    };
    let mut summary = UnknownPaymentTotals::default();
    rows.scan(&from, &to, &mut |_, value| {
        summary.count += 1;
        summary.oldest_started_at =
            summary.oldest_started_at.into_iter().chain(value.try_into().map(u64::from_be_bytes)).min();
        stored::continue_if(summary.count < UNKNOWN_PAYMENTS_MAX)
    })?;
    Ok(summary)
}
