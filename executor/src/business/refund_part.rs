//! `payment.refund-part`: gives some of the money back.

use futures::future::BoxFuture;
use proto::payment::v1::RefundWork;

use super::payments::{self, Payments};
use super::refund::{done, held, reason, refuse};
use super::result;
use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;
use crate::providers::payment::{Cancel, CancelOutcome, PaymentProvider, PaymentRef};

/// Gives back a part of a payment, once.
///
/// Two partial refunds of one amount look alike, so the provider's balance decides. It is read before each attempt, and after each answer
/// that leaves a doubt. Unchanged: the refund is still owed. Lower by exactly the amount: it is done. Anything else is for a human.
#[derive(Clone)]
pub struct RefundPart {
    payments: Payments,
}

impl RefundPart {
    /// Of these providers.
    pub fn new(payments: Payments) -> Self {
        RefundPart { payments }
    }

    async fn refund(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: RefundWork = result::work(&delivery)?;
        let provider = self.payments.named(&work.provider).await?;
        still_owed(&work, &*provider).await?;
        let request = Cancel {
            payment_key: work.payment_key.clone(),
            reason: reason(&work.reason),
            amount_won: work.amount_won,
            balance_won: Some(work.balance_won),
            idempotency_key: format!("{}/{}", work.idempotency_key, delivery.attempt()),
        };
        let if_unchanged = match provider.cancel(request).await {
            CancelOutcome::Done { .. } => return Ok(done(&work)),
            CancelOutcome::Later { after, error } => return Ok(payments::later(after, error)),
            CancelOutcome::Refused { code, message } => refuse(&work, payments::words(&code, &message)),
            CancelOutcome::Unknown { error } => payments::later(None, error),
            CancelOutcome::AlreadyDone => payments::later(None, "the provider says that nothing is left".to_owned()),
        };
        still_owed(&work, &*provider).await.map(|()| if_unchanged)
    }
}

impl Handler for RefundPart {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.refund(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

/// Passes while the balance is the one before this refund; else says what has become of it.
async fn still_owed(work: &RefundWork, provider: &dyn PaymentProvider) -> Result<(), Outcome> {
    let (_, left) = held(work, provider.query(PaymentRef::Key(work.payment_key.clone())).await)?;
    match work.balance_won.checked_sub(left) {
        Some(0) => Ok(()),
        Some(back) if back == work.amount_won => Err(done(work)),
        _ => Err(refuse(work, format!("{left} won are left at the provider, {} in the books", work.balance_won))),
    }
}
