//! Whose a payment is.

use scheduler::domain::DomainError;

use crate::business::Answered;
use crate::context::Context;
use crate::idempotency::Request;

use super::record::Payment;

/// The answer to a payment command.
pub(crate) struct Settled<R> {
    /// `None` if the payment had been withdrawn before.
    pub payment: Option<Payment>,
    /// The owner's record, if the command reached it.
    pub record: Option<R>,
}

impl<R> Settled<R> {
    pub(super) fn new(payment: Payment, record: Option<R>) -> Settled<R> {
        Settled { payment: Some(payment), record }
    }
}

/// The business whose record is paid for: it hears what becomes of the payment, and keeps what operators decide about it. A payment has the id of the
/// record.
pub(crate) trait Owner {
    /// What replies to payment commands show of the record.
    type Record;

    /// The price was captured. The provider gives it back until then; 0: for as long as anybody can want.
    fn paid(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        payment: &mut Payment,
        refundable_until: u64,
    ) -> Result<Self::Record, DomainError>;

    /// Nothing was captured; or another amount than the price, or too late, and that is on its way back.
    fn unpaid(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        payment: &Payment,
        captured: bool,
    ) -> Result<Self::Record, DomainError>;

    /// The provider was never asked: it is as if there had been no record, and no payment.
    fn withdraw(&self, cx: &mut Context<'_, '_, '_, '_>, id: &str) -> Result<(), DomainError>;

    /// The provider was asked, and its answer is not known.
    fn unknown(&self, _cx: &mut Context<'_, '_, '_, '_>, _payment: &Payment) -> Result<(), DomainError> {
        Ok(())
    }

    /// A refund is done. The next partial one may have begun.
    fn refunded(&self, cx: &mut Context<'_, '_, '_, '_>, payment: &Payment) -> Result<Self::Record, DomainError>;

    /// Programs cannot go on: a human has to see to it.
    fn needs_attention(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        id: &str,
        why: &str,
    ) -> Result<Self::Record, DomainError>;

    /// Whether a human has to, or may.
    fn needs_review(&self, cx: &Context<'_, '_, '_, '_>, payment: &Payment) -> Result<bool, DomainError>;

    /// Returns whether an open payment has had no result for so long that an operator may resolve it, even if no
    /// executor ever worked on it.
    fn is_stalled(&self, cx: &Context<'_, '_, '_, '_>, payment: &Payment) -> Result<bool, DomainError>;

    /// The answer to a request of an operator that has decided already.
    fn decided_before(
        &self,
        cx: &Context<'_, '_, '_, '_>,
        id: &str,
        request: &Request,
    ) -> Result<Option<Answered<Self::Record>>, DomainError>;

    /// An operator has seen to it.
    fn decided_by(
        &self,
        cx: &mut Context<'_, '_, '_, '_>,
        id: &str,
        request: &Request,
        what: &str,
    ) -> Result<Self::Record, DomainError>;
}
