//! The callbacks through which the shared [`payment`] module reads and updates the gift that a payment is for.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::operator;
use crate::base::idempotency::IdempotentRequest;
use crate::gift::{Gift, request_review, reserve};
use crate::payment::{self, Payment};

pub(crate) struct GiftPaymentHooks;

impl payment::PaymentHooks for GiftPaymentHooks {
    type SubjectInReply = Gift;

    /// The provider accepts refunds until `refundable_until`; 0 means without a limit.
    fn handle_paid(&self, cx: &mut Context, payment: &mut Payment, refundable_until: u64) -> Result<Gift, DomainError> {
        reserve::handle_paid(cx, payment, refundable_until)
    }

    /// `was_captured` means that a wrong amount was captured, or came too late, and is being refunded.
    fn handle_payment_failed(
        &self,
        cx: &mut Context,
        payment: &Payment,
        was_captured: bool,
    ) -> Result<Gift, DomainError> {
        reserve::handle_payment_failed(cx, payment, was_captured)
    }

    fn payment_start_if_still_wanted(&self, cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
        reserve::payment_start_if_still_wanted(cx, id)
    }

    /// A payment is *unsent* if it never reached the provider.
    fn may_undo_unsent_payment(&self, cx: &Context, id: &str) -> Result<bool, DomainError> {
        reserve::may_delete_reservation(cx, id)
    }

    fn undo_unsent_payment(&self, cx: &mut Context, id: &str) -> Result<(), DomainError> {
        reserve::delete_reservation(cx, id)
    }

    fn handle_refunded(&self, cx: &mut Context, payment: &Payment) -> Result<Gift, DomainError> {
        reserve::handle_refunded(cx, payment)
    }

    fn request_review(&self, cx: &mut Context, id: &str, reason: &str) -> Result<Gift, DomainError> {
        request_review(cx, id, reason)
    }

    fn needs_review(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        operator::needs_review(cx, &payment.id)
    }

    /// Returns whether the gift was reserved so long ago that its payment should have a result.
    fn is_payment_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        operator::is_payment_stalled(cx, &payment.id)
    }

    fn answer_if_duplicate(
        &self,
        cx: &Context,
        id: &str,
        request: &IdempotentRequest,
    ) -> Result<Option<CommandOutcome<Gift>>, DomainError> {
        operator::answer_if_duplicate(cx, id, request)
    }

    fn record_operator_decision(
        &self,
        cx: &mut Context,
        id: &str,
        request: &IdempotentRequest,
        description: &str,
    ) -> Result<Gift, DomainError> {
        operator::record_decision(cx, id, request, description)
    }
}
