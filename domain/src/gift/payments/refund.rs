//! Refunds of gifts.

use scheduler::domain::DomainError;

use crate::base::context::Context;
use crate::ledger::{self, Account};
use crate::payment::{self, Payment};

use crate::gift::record::Gift;

/// Moves the gift's money from the ledger account `from` to the one for refunds in flight, and requests the refund.
pub(crate) fn start_refund(cx: &mut Context, gift: &Gift, from: Account, reason: &str) -> Result<Payment, DomainError> {
    let mut payment = payment::find(cx, &gift.id)?;
    if from != Account::InTransit {
        ledger::post_movement(cx, &gift.id, from, Account::InTransit, payment.captured_won)?;
    }
    payment::request_full_refund(cx, &mut payment, reason)?;
    Ok(payment)
}
