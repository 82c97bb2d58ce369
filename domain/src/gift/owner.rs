//! Gifts as those for whom payments are made.

use scheduler::domain::DomainError;

use crate::context::Context;
use crate::payment::{self, Payment};
use crate::repeat::Request;
use crate::reply::Reply;

use super::{needs_attention, operator, reserve};

/// See the module.
pub(crate) struct Gifts;

impl payment::Owner for Gifts {
    fn paid(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        payment: &mut Payment,
        refundable_until: u64,
    ) -> Result<Reply, DomainError> {
        reserve::paid(cx, payment, refundable_until)
    }

    fn unpaid(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        payment: &Payment,
        captured: bool,
    ) -> Result<Reply, DomainError> {
        reserve::unpaid(cx, payment, captured)
    }

    fn withdraw(&self, cx: &mut Context<'_, '_, '_, '_>, id: &str) -> Result<Reply, DomainError> {
        reserve::withdraw(cx, id)
    }

    fn refunded(&self, cx: &mut Context<'_, '_, '_, '_>, payment: &Payment) -> Result<Reply, DomainError> {
        reserve::refunded(cx, payment)
    }

    fn needs_attention(&self, cx: &mut Context<'_, '_, '_, '_>, id: &str, why: &str) -> Result<Reply, DomainError> {
        needs_attention(cx, id, why).map(Reply::gift)
    }

    fn waits_for_human(&self, cx: &Context<'_, '_, '_, '_>, payment: &Payment) -> Result<bool, DomainError> {
        operator::waits_for_human(cx, &payment.id)
    }

    fn is_stalled(&self, cx: &Context<'_, '_, '_, '_>, payment: &Payment) -> Result<bool, DomainError> {
        operator::is_stalled(cx, &payment.id)
    }

    fn decided_before(
        &self,
        cx: &Context<'_, '_, '_, '_>,
        id: &str,
        request: &Request,
    ) -> Result<Option<Reply>, DomainError> {
        operator::decided_before(cx, id, request)
    }

    fn decided_by(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        id: &str,
        request: &Request,
        what: &str,
    ) -> Result<Reply, DomainError> {
        operator::decided_by(cx, id, request, what).map(Reply::gift)
    }
}
