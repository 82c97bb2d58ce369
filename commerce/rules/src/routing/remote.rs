//! Cross-partition requests ("steps").
//!
//! A trigger in the topic [`REMOTE_STEP_TOPIC`](triggers::REMOTE_STEP_TOPIC) stands for a command that another
//! partition must apply. The leader sends the command there until it gets an answer, and then completes the trigger
//! with a command that applies the answer here. The other partition stores its first answer, and a trigger is completed
//! only once. So the step takes effect exactly once, whichever node fails.

use business::BusinessCommand;
use prost::Message;

use crate::base::triggers::{self, Purpose};
use crate::payment::{self, Outcome, PayWork, RefundOutcome, RefundWork, SettlePayment, SettleRefund};
use crate::routing::command::CommandKind;
use crate::routing::reply::Reply;
use crate::wallet::{self, WalletBusiness};

/// A request to another partition. At present it always debits or refunds a user's wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step(wallet::Command);

impl Step {
    /// Returns the step that a trigger stands for, if any.
    pub fn from_trigger(trigger_id: &str, payload: &[u8]) -> Option<Step> {
        let command = match triggers::parse_id(trigger_id)?.purpose {
            // A query of the payment's status repeats the debit, which is idempotent.
            Purpose::ConfirmPayment | Purpose::QueryPayment => {
                let work = PayWork::decode(payload).ok()?;
                wallet::Command {
                    kind: wallet::MovementKind::Debit.into(),
                    // The payment key of a wallet payment is the user's id.
                    user: work.payment_key,
                    deduplication_id: payment::per_payment_idempotency_prefix(&work.idempotency_key).to_owned(),
                    refund_number: 0,
                    reference: work.payment,
                    won: work.amount_won,
                }
            }
            Purpose::Refund => {
                let work = RefundWork::decode(payload).ok()?;
                wallet::Command {
                    kind: wallet::MovementKind::Refund.into(),
                    user: work.payment_key,
                    deduplication_id: payment::per_payment_idempotency_prefix(&work.idempotency_key).to_owned(),
                    // Partial refunds are numbered from 1, and 0 is a full refund.
                    refund_number: work.part,
                    reference: work.payment,
                    won: work.amount_won,
                }
            }
            _ => return None,
        };
        Some(Step(command))
    }

    /// Returns the id of the record that selects the target partition.
    pub fn target_record_id(&self) -> &str {
        &self.0.user
    }

    /// Returns the command for the target partition.
    pub fn target_command(&self) -> CommandKind {
        CommandKind::Business(BusinessCommand::wrap::<WalletBusiness>(&self.0))
    }

    /// Converts the target's reply into the command that completes the trigger here. To *settle* a payment or refund is
    /// to record its result. Fails if the reply is not one to this step.
    pub fn completion_command(&self, reply: Reply) -> Result<CommandKind, prost::DecodeError> {
        let movement = reply.decode_business_answer::<WalletBusiness>()?.answer.movement;
        let payment = self.0.reference.clone();
        Ok(if self.0.kind() == wallet::MovementKind::Refund {
            let outcome = RefundOutcome::Done.into();
            CommandKind::SettleRefund(SettleRefund {
                payment,
                outcome,
                part: self.0.refund_number,
                error: String::new(),
            })
        } else if movement.is_rejected_for_low_balance {
            let error =
                format!("INSUFFICIENT_BALANCE: the wallet has {} of {} won", movement.balance_won, movement.won);
            CommandKind::SettlePayment(SettlePayment {
                payment,
                outcome: Outcome::Declined.into(),
                error,
                ..SettlePayment::default()
            })
        } else {
            CommandKind::SettlePayment(SettlePayment {
                payment,
                outcome: Outcome::Captured.into(),
                captured_won: movement.won,
                method: payment::WALLET_PROVIDER.to_owned(),
                ..SettlePayment::default()
            })
        })
    }
}
