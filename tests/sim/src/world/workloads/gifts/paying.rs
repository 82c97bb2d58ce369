//! Captures, queries and refunds payments, by the rules of
//! `commerce/handlers/src/payment`.

use commerce_rules::CommandKind;
use commerce_rules::payment::{Outcome as Paid, PayWork, RefundOutcome, RefundWork, SettlePayment, SettleRefund};
use commerce_rules::remote::Step;
use scheduler::injected_bugs::{self, Bug};

use super::executors::{Happened, Next};
use super::provider::{ProviderResponse, Request};
use crate::events::SECOND;

/// The attempt from which a provider's "not found" is treated as final.
const NOT_FOUND_ATTEMPTS: u32 = 4;

/// A payment job.
#[derive(Debug)]
pub enum Paying {
    /// Capture the payment.
    Confirm(PayWork),
    /// Query the payment's state.
    Query(PayWork),
    /// Refund the payment. The flag is set once the refund has been requested from the provider.
    Refund(RefundWork, bool),
    /// Pay from a wallet, or refund to one.
    Wallet(Step),
}

impl Paying {
    /// Creates a refund job.
    #[must_use]
    pub fn refund(work: RefundWork) -> Paying {
        Paying::Refund(work, false)
    }

    /// Returns the next step, given the result of the last one.
    pub fn next(&mut self, attempt: u32, is_first: bool, what: Happened) -> Next {
        match self {
            Paying::Confirm(work) => confirm(work, is_first, what),
            Paying::Query(work) => query(work, attempt, what),
            Paying::Wallet(step) => match what {
                Happened::Begun => Next::Command(Box::new(step.target_command())),
                Happened::Decided(Ok(reply)) => step
                    .completion_command(*reply)
                    .map_or_else(|error| Next::again(&error.to_string(), None), Next::report),
                _ => Next::again("no answer", None),
            },
            Paying::Refund(work, asked) => refund(work, asked, attempt, what),
        }
    }
}

fn settle(work: &PayWork, outcome: Paid, captured_won: u64) -> Next {
    let payment = work.payment.clone();
    Next::report(CommandKind::SettlePayment(SettlePayment {
        payment,
        outcome: outcome.into(),
        captured_won,
        ..SettlePayment::default()
    }))
}

fn confirm(work: &PayWork, is_first: bool, what: Happened) -> Next {
    let said = match what {
        Happened::Begun => {
            let (key, order) = (work.payment_key.clone(), work.order_id.clone());
            return Next::Provider(Request::Confirm(key, order, work.amount_won));
        }
        Happened::Provided(said) => said,
        _ => return Next::again("out of order", None),
    };
    match said {
        ProviderResponse::Captured(won) => settle(work, Paid::Captured, won),
        ProviderResponse::Declined => settle(work, Paid::Declined, 0),
        ProviderResponse::NotReached if is_first => settle(work, Paid::NotReached, 0),
        ProviderResponse::Nothing if injected_bugs::is_enabled(Bug::TakesSilenceForAbsence) => {
            settle(work, Paid::NotReached, 0)
        }
        // The payment may have been captured. Even after `NotReached`, an earlier delivery may have reached the
        // provider.
        _ => settle(work, Paid::Unknown, 0),
    }
}

fn query(work: &PayWork, attempt: u32, what: Happened) -> Next {
    let said = match what {
        Happened::Begun => return Next::Provider(Request::Query(work.payment_key.clone())),
        Happened::Provided(said) => said,
        _ => return Next::again("out of order", None),
    };
    match said {
        ProviderResponse::Captured(won) => settle(work, Paid::Captured, won),
        ProviderResponse::Declined | ProviderResponse::Back => settle(work, Paid::Declined, 0),
        ProviderResponse::NotFound if attempt < NOT_FOUND_ATTEMPTS => Next::again("not known yet", Some(60 * SECOND)),
        ProviderResponse::NotFound => settle(work, Paid::Declined, 0),
        _ => settle(work, Paid::Unknown, 0),
    }
}

fn refund(work: &RefundWork, asked: &mut bool, attempt: u32, what: Happened) -> Next {
    let settled = |outcome: RefundOutcome| {
        let (payment, error) = (work.payment.clone(), String::new());
        Next::report(CommandKind::SettleRefund(SettleRefund {
            payment,
            outcome: outcome.into(),
            error,
            part: work.part,
        }))
    };
    let look = || Next::Provider(Request::Query(work.payment_key.clone()));
    let give = || Next::Provider(Request::Cancel(work.payment_key.clone(), work.amount_won));
    if work.part != 0 {
        let left = match what {
            Happened::Begun => return look(),
            Happened::Provided(ProviderResponse::Captured(left)) => left,
            Happened::Provided(ProviderResponse::Back) => 0,
            _ => return Next::again("not now", Some(2 * SECOND)),
        };
        return match work.balance_won.checked_sub(left) {
            Some(0) => Next::Provider(Request::CancelPart(work.payment_key.clone(), work.amount_won, left)),
            back => settled(if back == Some(work.amount_won) { RefundOutcome::Done } else { RefundOutcome::Refused }),
        };
    }
    match what {
        // Every attempt after the first starts by querying the balance.
        Happened::Begun if attempt > 1 => look(),
        Happened::Begun => {
            *asked = true;
            give()
        }
        Happened::Provided(ProviderResponse::Back) => settled(RefundOutcome::Done),
        Happened::Provided(ProviderResponse::Refused) => settled(RefundOutcome::Refused),
        Happened::Provided(ProviderResponse::Captured(_)) if !*asked => {
            *asked = true;
            give()
        }
        // The refund may have succeeded without a response. Query the balance before retrying.
        Happened::Provided(ProviderResponse::Nothing) if *asked => look(),
        _ => Next::again("not now", Some(2 * SECOND)),
    }
}
