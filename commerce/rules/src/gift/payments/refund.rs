//! Refunds of gifts.

use business::Context;
use scheduler::domain::DomainError;

use crate::gift::record::Gift;
use crate::ledger::{self, Account};
use crate::payment::{self, Payment};

/// Moves the gift's money from the ledger account `from` to `InTransit`, and requests the refund. That account holds
/// refunds in flight, and also gifts that are being sent, whose money therefore need not move.
pub(crate) fn start_refund(cx: &mut Context, gift: &Gift, from: Account, reason: &str) -> Result<Payment, DomainError> {
    let mut payment = payment::get_or_reject(cx, &gift.id)?;
    if from != Account::InTransit {
        ledger::post_movement(cx, &gift.id, from, Account::InTransit, payment.captured_won)?;
    }
    payment::request_full_refund(cx, &mut payment, reason)?;
    Ok(payment)
}
