//! Steps to another partition.
//!
//! A trigger of the topic [`REMOTE`](triggers::REMOTE) stands for a command that another partition has to apply. The leader carries the
//! command there until it is answered, and completes the trigger with the command that the answer means here. The other side stores its
//! first answer, and a completion counts once. So the step takes effect once, whoever dies.

use prost::Message;

use crate::business::Own;
use crate::command::Kind;
use crate::payment::{self, Outcome, PayWork, RefundOutcome, RefundWork, Settle, SettleRefund};
use crate::reply::Reply;
use crate::triggers::{self, Purpose};
use crate::wallet::{self, Wallets};

/// What a trigger asks of another partition. So far that is always a movement of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step(wallet::Command);

impl Step {
    /// The step of a trigger; `None`: it stands for none.
    pub fn of(trigger: &str, payload: &[u8]) -> Option<Step> {
        let (kind, user, key, part, reference, won) = match triggers::parse(trigger)?.purpose {
            // Asking what became of a debit is the same debit again.
            Purpose::Pay | Purpose::Query => {
                let work = PayWork::decode(payload).ok()?;
                (wallet::Kind::Debit, work.payment_key, work.idempotency_key, 0, work.payment, work.amount_won)
            }
            Purpose::Refund => {
                let work = RefundWork::decode(payload).ok()?;
                (wallet::Kind::Refund, work.payment_key, work.idempotency_key, work.part, work.payment, work.amount_won)
            }
            _ => return None,
        };
        let id = payment::identity(&key).to_owned();
        Some(Step(wallet::Command { kind: kind.into(), user, id, part, reference, won }))
    }

    /// The id of the record whose partition applies it.
    pub fn record(&self) -> &str {
        &self.0.user
    }

    /// The feature level that this partition needs for it.
    pub fn level(&self) -> u32 {
        <Wallets as crate::Business>::LEVEL
    }

    /// What is applied there.
    pub fn command(&self) -> Kind {
        Kind::Own(Own::of::<Wallets>(&self.0))
    }

    /// What is applied here, with the completion of the trigger.
    ///
    /// # Errors
    ///
    /// It is not the reply to this step.
    pub fn result(&self, reply: Reply) -> Result<Kind, prost::DecodeError> {
        let (movement, payment) = (reply.own::<Wallets>()?.answer.movement, self.0.reference.clone());
        Ok(if self.0.kind() == wallet::Kind::Refund {
            let outcome = RefundOutcome::Done.into();
            Kind::SettleRefund(SettleRefund { payment, outcome, part: self.0.part, error: String::new() })
        } else if movement.refused {
            let error =
                format!("INSUFFICIENT_BALANCE: the wallet has {} of {} won", movement.balance_won, movement.won);
            Kind::SettlePayment(Settle { payment, outcome: Outcome::Declined.into(), error, ..Settle::default() })
        } else {
            let (outcome, method) = (Outcome::Captured.into(), payment::WALLET.to_owned());
            Kind::SettlePayment(Settle { payment, outcome, captured_won: movement.won, method, ..Settle::default() })
        })
    }
}
