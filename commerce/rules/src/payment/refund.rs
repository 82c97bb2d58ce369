//! Full and partial refunds.
//!
//! A *part* is one partial refund. The parts of a payment are numbered from 1, and 0 stands for a full refund.

use business::text::truncate;
use business::{CommandOutcome, Context, Refusal};
use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use super::{Payment, PaymentAnswer, PaymentHooks, RefundState, RefundWork, get_or_reject, save};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};
use crate::ledger::{self, Account};

const REJECTED_REASON: &str = "the provider refuses the refund";
const DEAD_LETTER_REASON: &str = "every attempt to give the money back was given up";
/// The reasons for which a refund needs manual review.
pub(crate) const REFUND_REVIEW_REASONS: [&str; 2] = [REJECTED_REASON, DEAD_LETTER_REASON];

/// The provider's result for a refund.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RefundOutcome {
    /// The Protobuf default. A command with this value is rejected.
    Unspecified = 0,
    /// The requested amount was refunded.
    Done = 1,
    /// The provider rejected the refund.
    Refused = 2,
}

/// Reports the provider's result for a refund.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SettleRefund {
    #[prost(string, tag = "1")]
    pub payment: String,
    #[prost(enumeration = "RefundOutcome", tag = "2")]
    pub outcome: i32,
    /// The provider's error code and message, at most 256 characters.
    #[prost(string, tag = "3")]
    pub error: String,
    /// The number of the partial refund; 0: the full refund.
    #[prost(uint32, tag = "4")]
    pub part: u32,
}

/// Requests a refund of the whole captured amount. The ledger must already have the money in [`Account::InTransit`],
/// which holds it until the provider confirms the refund.
pub(crate) fn request_full_refund(cx: &mut Context, payment: &mut Payment, reason: &str) -> Result<(), DomainError> {
    payment.refund_reason = reason.to_owned();
    let key = idempotency_key(cx, payment);
    schedule_refund(cx, payment, key)
}

/// Requests a partial refund. The ledger must already have the money in [`Account::InTransit`].
///
/// Only one refund is in flight at a time, because each states how much of the payment it expects to be unrefunded.
/// Amounts that become due in the meantime are added up for the next one.
pub(crate) fn request_partial_refund(
    cx: &mut Context,
    payment: &mut Payment,
    won: u64,
    reason: &str,
) -> Result<(), DomainError> {
    if won == payment.captured_won {
        return request_full_refund(cx, payment, reason);
    }
    payment.refund_reason = reason.to_owned();
    payment.queued_refund_won += won;
    if try_merge_into_full_refund(cx, payment) {
        return request_full_refund(cx, payment, reason);
    }
    if payment.owes_refund() { save(cx, payment) } else { schedule_next_part(cx, payment) }
}

/// Some payments can only be refunded in full. So after a partial refund has failed, this turns it and the queued ones
/// into one full refund, if [they cover the whole payment](Payment::can_merge_into_full_refund). If it returns true,
/// the caller must request that refund.
fn try_merge_into_full_refund(cx: &Context, payment: &mut Payment) -> bool {
    let can_merge = cx.has(ApplyRule::MergeFailedPartialRefund) && payment.can_merge_into_full_refund();
    if can_merge {
        payment.partial_refund_number = 0;
        payment.partial_refund_won = 0;
        payment.queued_refund_won = 0;
        payment.whole_refund_only = payment.rejects_partial_refunds();
        payment.error.clear();
    }
    can_merge
}

fn schedule_next_part(cx: &mut Context, payment: &mut Payment) -> Result<(), DomainError> {
    payment.partial_refund_number += 1;
    payment.partial_refund_won = std::mem::take(&mut payment.queued_refund_won);
    let key = idempotency_key(cx, payment);
    schedule_refund(cx, payment, key)
}

/// Retries a failed refund. It needs a new idempotency key, because the provider would repeat its first answer for the
/// old one.
pub(super) fn schedule_refund_retry(cx: &mut Context, payment: &mut Payment) -> Result<(), DomainError> {
    try_merge_into_full_refund(cx, payment);
    let key = format!("{}/{}", idempotency_key(cx, payment), cx.generation().number());
    schedule_refund(cx, payment, key)
}

fn idempotency_key(cx: &Context, payment: &Payment) -> String {
    let full_refund_key = format!("{}/{}/{}/refund", cx.namespace(), payment.id, payment.created_generation);
    if payment.partial_refund_number == 0 {
        full_refund_key
    } else {
        format!("{full_refund_key}-{}", payment.partial_refund_number)
    }
}

fn schedule_refund(cx: &mut Context, payment: &mut Payment, idempotency_key: String) -> Result<(), DomainError> {
    payment.refund = RefundState::Requested.into();
    // Executors that know only whole refunds must never get a partial one, so it has its own topic. `balance_won` is
    // the unrefunded amount that the provider should have before a partial refund.
    let (topic, balance_won) = match payment.partial_refund_number {
        0 => (triggers::PAYMENT_REFUND_TOPIC, 0),
        _ => (triggers::PARTIAL_REFUND_TOPIC, payment.captured_won - payment.partially_refunded_won),
    };
    let work = RefundWork {
        payment: payment.id.clone(),
        provider: payment.provider.clone(),
        payment_key: payment.payment_key.clone(),
        amount_won: payment.newest_refund_won(),
        part: payment.partial_refund_number,
        balance_won,
        reason: payment.refund_reason.clone(),
        idempotency_key,
    };
    save(cx, payment)?;
    let plan = TriggerPlan {
        subject: &payment.id,
        purpose: Purpose::Refund,
        topic: payment.topic_unless_paid_by_wallet(topic),
        due: cx.now(),
        local_time: None,
        payload: work.encode_to_vec(),
        class: Class::Normal,
        // 80 attempts, with pauses that grow from a second to an hour, cover a provider outage of three days.
        retry: triggers::retry_policy(80, 1_000, 3_600_000),
    };
    triggers::schedule(cx, plan)?;
    Ok(())
}

/// Applies the provider's result for a refund. A report on a refund that is no longer open changes nothing. The answer
/// has `None` for the gift or order if no hook was called.
pub(crate) fn settle_refund<O: PaymentHooks>(
    cx: &mut Context,
    hooks: &O,
    command: SettleRefund,
) -> Result<CommandOutcome<PaymentAnswer<O::SubjectInReply>>, DomainError> {
    let mut payment = get_or_reject(cx, &command.payment)?;
    if payment.partial_refund_number != 0 && !(1..=payment.partial_refund_number).contains(&command.part) {
        return Err(Refusal::invalid("part", "the number in the work that was done").into());
    }
    // A late report on a part says nothing about the full refund that has replaced it.
    let is_current = command.part == payment.partial_refund_number
        || payment.partial_refund_number == 0 && !cx.has(ApplyRule::MergeFailedPartialRefund);
    let awaits_result = payment.owes_refund() && is_current;
    let gift_or_order = match (awaits_result, command.outcome()) {
        (_, RefundOutcome::Unspecified) => return Err(Refusal::invalid("outcome", "one of the outcomes").into()),
        (false, _) => return Ok(CommandOutcome::replayed(PaymentAnswer::new(payment, None))),
        (true, RefundOutcome::Done) => {
            payment.refund = RefundState::Done.into();
            payment.refunded_at = cx.now().as_millis();
            ledger::post_movement(
                cx,
                &payment.id,
                Account::InTransit,
                payment.account_unless_paid_by_wallet(Account::Refunded),
                payment.newest_refund_won(),
            )?;
            payment.partially_refunded_won += payment.partial_refund_won;
            if payment.partial_refund_number != 0 && cx.has(ApplyRule::ListPartialRefunds) {
                payment.list_newest_partial_refund();
            }
            match payment.queued_refund_won {
                0 => save(cx, &payment)?,
                _ => schedule_next_part(cx, &mut payment)?,
            }
            hooks.handle_refunded(cx, &payment)?
        }
        (true, RefundOutcome::Refused) => {
            payment.refund = RefundState::Failed.into();
            payment.error = truncate(command.error, 256);
            if try_merge_into_full_refund(cx, &mut payment) {
                let key = idempotency_key(cx, &payment);
                schedule_refund(cx, &mut payment, key)?;
                return Ok(CommandOutcome::applied(PaymentAnswer::new(payment, None)));
            }
            save(cx, &payment)?;
            hooks.request_review(cx, &payment.id, REJECTED_REASON)?
        }
    };
    Ok(CommandOutcome::applied(PaymentAnswer::new(payment, Some(gift_or_order))))
}

/// Fails a refund whose trigger became a dead letter. It needs manual review, as after a rejection.
pub(super) fn handle_refund_dead_letter(
    cx: &mut Context,
    hooks: &impl PaymentHooks,
    mut payment: Payment,
) -> Result<(), DomainError> {
    payment.refund = RefundState::Failed.into();
    DEAD_LETTER_REASON.clone_into(&mut payment.error);
    save(cx, &payment)?;
    hooks.request_review(cx, &payment.id, &payment.error).map(drop)
}
