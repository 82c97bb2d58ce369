//! Where the money for a gift goes when nobody gets the gift.

use scheduler::domain::DomainError;

use crate::context::Context;
use crate::ledger::{self, Account};
use crate::payment::{self, Payment};

use super::record::Gift;

/// Gives the money back, from where it is.
pub(super) fn start_refund(
    cx: &mut Context<'_, '_, '_, '_>,
    gift: &Gift,
    from: Account,
    reason: &str,
) -> Result<Payment, DomainError> {
    let mut payment = payment::find(cx, &gift.id)?;
    if from != Account::InTransit {
        ledger::post(cx, &gift.id, from, Account::InTransit, payment.captured_won)?;
    }
    payment::refund(cx, &mut payment, reason)?;
    Ok(payment)
}
