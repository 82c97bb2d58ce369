//! `payment.refund`: gives the money back.

use std::sync::Arc;

use futures::future::BoxFuture;
use proto::payment::v1::{RefundOutcome, RefundWork, refund_outcome::Kind};

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;
use crate::providers::payment::{Cancel, CancelOutcome, PaymentProvider, PaymentRef, QueryOutcome};

use super::payments::{self, Payments};
use super::result::{self, Report};

/// Characters of a reason that providers take.
const REASON_CHARS_MAX: usize = 200;

/// Gives back all that is left of a payment, and reports it as a [`RefundOutcome`].
///
/// Every attempt first reads the balance, and then requests a refund of all of it. Such a request cannot take effect
/// twice, so each attempt has its own idempotency key.
///
/// What somebody gave back by hand counts. Nothing left is `DONE`; more than the books say is `REFUSED`, as is what the provider will
/// not give back: both are for a human. Everything else is retried, for the money is owed, with the growing pauses of the trigger: its
/// attempts are to last for days. Only a provider that says when it wants to be asked is asked then.
#[derive(Clone)]
pub struct RefundPayment {
    payments: Payments,
}

impl RefundPayment {
    /// Of these providers.
    pub fn new(payments: Payments) -> Self {
        RefundPayment { payments }
    }

    async fn refund(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let work: RefundWork = result::work(&delivery)?;
        let provider = self.payments.named(&work.provider).await?;
        let found = provider.query_balance(work.payment_key.clone()).await;
        let balance_won = balance(&work, found.outcome)?;
        let request = Cancel {
            payment_key: work.payment_key.clone(),
            reason: reason(&work.reason),
            amount_won: balance_won,
            balance_won: Some(balance_won),
            idempotency_key: payments::attempt_key(&work.idempotency_key, &delivery),
        };
        match provider.refund(request, found.tax_free_won).await.outcome {
            CancelOutcome::Done { .. } | CancelOutcome::AlreadyDone => Err(done(&work)),
            CancelOutcome::Refused { code, message } => Err(refuse(&work, payments::words(&code, &message))),
            CancelOutcome::Later { after, error } => Err(payments::later(after, error)),
            CancelOutcome::Unknown { error } => Ok(look(&work, provider, error).await),
        }
    }
}

impl Handler for RefundPayment {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.refund(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

/// After an answer that was lost: it may be there already.
async fn look(work: &RefundWork, provider: Arc<dyn PaymentProvider>, error: String) -> Outcome {
    match balance(work, provider.query(PaymentRef::Key(work.payment_key.clone())).await) {
        Ok(_) => payments::later(None, error),
        Err(outcome) => outcome,
    }
}

/// Won that were captured and won that the provider still holds, or why nothing is to be done now.
pub(super) fn held(work: &RefundWork, said: QueryOutcome) -> Result<(u64, u64), Outcome> {
    Ok(match said {
        QueryOutcome::Done(captured) => (captured.amount_won, captured.amount_won),
        QueryOutcome::Cancelled { captured, remaining_won, .. } => (captured.amount_won, remaining_won),
        // The books say that it was captured, and the provider that it was not.
        QueryOutcome::Open { status } | QueryOutcome::Ended { status } => {
            return Err(refuse(work, format!("the provider says {status}: nothing was captured")));
        }
        QueryOutcome::NotFound => {
            return Err(payments::later(None, "the provider does not find the payment".to_owned()));
        }
        QueryOutcome::Unknown { error } => return Err(payments::later(None, error)),
    })
}

/// Won that are still to be given back, or why nothing is to be done now.
fn balance(work: &RefundWork, said: QueryOutcome) -> Result<u64, Outcome> {
    let (captured, left) = held(work, said)?;
    match left {
        0 => Err(done(work)),
        left if left > work.amount_won => {
            let books = work.amount_won;
            Err(refuse(work, format!("{left} of {captured} won are left at the provider, {books} in the books")))
        }
        left => {
            if left < work.amount_won {
                tracing::warn!(
                    payment = work.payment,
                    left,
                    "a part was given back by somebody else; the rest follows"
                );
            }
            Ok(left)
        }
    }
}

pub(super) fn done(work: &RefundWork) -> Outcome {
    RefundOutcome { payment: work.payment.clone(), kind: Kind::Done.into(), part: work.part, ..Default::default() }
        .report()
}

pub(super) fn refuse(work: &RefundWork, error: String) -> Outcome {
    let error = payments::cut(error);
    RefundOutcome { payment: work.payment.clone(), kind: Kind::Refused.into(), part: work.part, error }.report()
}

/// As providers take it: not empty, on one line, not too long.
pub(super) fn reason(text: &str) -> String {
    let line = text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_CHARS_MAX);
    let line = line.collect::<String>();
    if line.trim().is_empty() { "refund".to_owned() } else { line }
}
