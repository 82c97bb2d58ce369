//! The callbacks through which the shared [`payment`] module reads and updates the gift that a payment is for.

use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use crate::base::business::CommandOutcome;
use crate::base::context::Context;
use crate::base::idempotency::Request;
use crate::payment::{self, Payment};

use super::operator;
use crate::gift::{Gift, request_review, reserve};

pub(crate) struct GiftPaymentOwner;

impl payment::Owner for GiftPaymentOwner {
    type Record = Gift;

    fn handle_paid(&self, cx: &mut Context, payment: &mut Payment, refundable_until: u64) -> Result<Gift, DomainError> {
        reserve::handle_paid(cx, payment, refundable_until)
    }

    fn handle_unpaid(&self, cx: &mut Context, payment: &Payment, captured: bool) -> Result<Gift, DomainError> {
        reserve::handle_unpaid(cx, payment, captured)
    }

    fn awaits_payment_since(&self, cx: &Context, id: &str) -> Result<Option<Timestamp>, DomainError> {
        reserve::awaits_payment_since(cx, id)
    }

    fn may_withdraw(&self, cx: &Context, id: &str) -> Result<bool, DomainError> {
        reserve::may_withdraw(cx, id)
    }

    fn withdraw(&self, cx: &mut Context, id: &str) -> Result<(), DomainError> {
        reserve::withdraw(cx, id)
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

    fn is_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        operator::is_stalled(cx, &payment.id)
    }

    fn duplicate_answer(
        &self,
        cx: &Context,
        id: &str,
        request: &Request,
    ) -> Result<Option<CommandOutcome<Gift>>, DomainError> {
        operator::duplicate_answer(cx, id, request)
    }

    fn record_decision(
        &self,
        cx: &mut Context,
        id: &str,
        request: &Request,
        description: &str,
    ) -> Result<Gift, DomainError> {
        operator::record_decision(cx, id, request, description)
    }
}
