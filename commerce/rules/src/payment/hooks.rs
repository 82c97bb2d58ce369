//! The callbacks from a payment to the business whose record, a gift or an order, it pays for.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::record::Payment;
use crate::base::idempotency::IdempotentRequest;

/// The answer to a payment command.
pub(crate) struct PaymentAnswer<R> {
    /// `None` if the payment was already deleted, because it never reached the provider.
    pub payment: Option<Payment>,
    /// The gift or order, if the command involved it and not only its payment.
    pub gift_or_order: Option<R>,
}

impl<R> PaymentAnswer<R> {
    pub(super) fn new(payment: Payment, gift_or_order: Option<R>) -> PaymentAnswer<R> {
        PaymentAnswer { payment: Some(payment), gift_or_order }
    }
}

/// The business whose record is paid for. It reacts to the results of the payment and stores operators' decisions. A
/// payment has the id of its record.
pub(crate) trait PaymentHooks {
    /// The part of the record that replies to payment commands include.
    type SubjectInReply;

    /// Handles the capture of the full price. The provider accepts refunds until `refundable_until`; 0: without limit.
    fn handle_paid(
        &self,
        cx: &mut Context,
        payment: &mut Payment,
        refundable_until: u64,
    ) -> Result<Self::SubjectInReply, DomainError>;

    /// Handles a failed payment. If `was_captured` is true, the wrong amount was captured, or it came too late, and it
    /// is being refunded.
    fn handle_payment_failed(
        &self,
        cx: &mut Context,
        payment: &Payment,
        was_captured: bool,
    ) -> Result<Self::SubjectInReply, DomainError>;

    /// Returns the time at which a payment without a result began, or `None` if a capture now would only be refunded.
    fn payment_start_if_still_wanted(&self, cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError>;

    /// Returns whether a payment that never reached the provider may be undone. Otherwise it fails.
    fn may_undo_unsent_payment(&self, _cx: &Context, _id: &str) -> Result<bool, DomainError> {
        Ok(true)
    }

    /// Undoes a payment that never reached the provider, as if it had not begun.
    fn undo_unsent_payment(&self, cx: &mut Context, id: &str) -> Result<(), DomainError>;

    /// Handles a payment whose result has become unknown.
    fn handle_result_unknown(&self, _cx: &mut Context, _payment: &Payment) -> Result<(), DomainError> {
        Ok(())
    }

    /// Handles a completed refund. The next partial refund may have begun already.
    fn handle_refunded(&self, cx: &mut Context, payment: &Payment) -> Result<Self::SubjectInReply, DomainError>;

    /// Marks the record for manual review, because automatic handling cannot continue.
    fn request_review(&self, cx: &mut Context, id: &str, reason: &str) -> Result<Self::SubjectInReply, DomainError>;

    /// Returns whether an operator must, or may, resolve the payment.
    fn needs_review(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError>;

    /// Returns whether a payment has had no result for so long that an operator may resolve it, even if no executor
    /// ever worked on it.
    fn is_payment_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError>;

    /// Returns the answer to an operator's request that was already applied.
    fn answer_if_duplicate(
        &self,
        cx: &Context,
        id: &str,
        request: &IdempotentRequest,
    ) -> Result<Option<CommandOutcome<Self::SubjectInReply>>, DomainError>;

    /// Records an operator's decision, and ends the manual review.
    fn record_operator_decision(
        &self,
        cx: &mut Context,
        id: &str,
        request: &IdempotentRequest,
        description: &str,
    ) -> Result<Self::SubjectInReply, DomainError>;
}
