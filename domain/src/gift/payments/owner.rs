//! The implementation of [`payment::Owner`] for gifts.

use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::idempotency::Request;
use crate::payment::{self, Payment};

use super::operator;
use crate::gift::{Gift, needs_attention, reserve};

pub(crate) struct Gifts;

impl payment::Owner for Gifts {
    type Record = Gift;

    fn paid(&self, cx: &mut Context, payment: &mut Payment, refundable_until: u64) -> Result<Gift, DomainError> {
        reserve::paid(cx, payment, refundable_until)
    }

    fn unpaid(&self, cx: &mut Context, payment: &Payment, captured: bool) -> Result<Gift, DomainError> {
        reserve::unpaid(cx, payment, captured)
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

    fn refunded(&self, cx: &mut Context, payment: &Payment) -> Result<Gift, DomainError> {
        reserve::refunded(cx, payment)
    }

    fn needs_attention(&self, cx: &mut Context, id: &str, why: &str) -> Result<Gift, DomainError> {
        needs_attention(cx, id, why)
    }

    fn needs_review(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        operator::needs_review(cx, &payment.id)
    }

    fn is_stalled(&self, cx: &Context, payment: &Payment) -> Result<bool, DomainError> {
        operator::is_stalled(cx, &payment.id)
    }

    fn decided_before(&self, cx: &Context, id: &str, request: &Request) -> Result<Option<Answered<Gift>>, DomainError> {
        operator::decided_before(cx, id, request)
    }

    fn decided_by(&self, cx: &mut Context, id: &str, request: &Request, what: &str) -> Result<Gift, DomainError> {
        operator::decided_by(cx, id, request, what)
    }
}
