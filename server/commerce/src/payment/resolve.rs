//! The calls with which operators resolve payments and refunds that need manual review.

use domain::{Kind, payment};
use node::error::Error;
use node::validate::Violations;
use proto::payment::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::{PaymentHandler, shown};

impl LeaderHandler<v1::ResolvePaymentRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ResolvePaymentRequest,
    ) -> Result<v1::ResolvePaymentResponse, Error> {
        let mut v = Violations::new();
        v.id("id", &message.id);
        found(&mut v, &message);
        let by = operator(&mut v, &message.operator);
        let request = v.request_id("request_id", &message.request_id);
        v.finish(())?;
        let command = Kind::ResolvePayment(payment::Resolve {
            payment: message.id,
            captured: message.was_captured,
            payment_key: message.payment_key,
            captured_won: message.captured_won,
            by,
            request,
        });
        Ok(v1::ResolvePaymentResponse { payment: self.decide_payment(at, command).await? })
    }
}

impl LeaderHandler<v1::ResolveRefundRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ResolveRefundRequest,
    ) -> Result<v1::ResolveRefundResponse, Error> {
        let mut v = Violations::new();
        v.id("id", &message.id);
        let note = v.name("note", &message.note, 1..=payment::NOTE_CHARS_MAX);
        let by = operator(&mut v, &message.operator);
        let request = v.request_id("request_id", &message.request_id);
        v.finish(())?;
        let command = Kind::ResolveRefund(payment::ResolveRefund { payment: message.id, note, by, request });
        Ok(v1::ResolveRefundResponse { payment: self.decide_payment(at, command).await? })
    }
}

impl LeaderHandler<v1::RetryRefundRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::RetryRefundRequest,
    ) -> Result<v1::RetryRefundResponse, Error> {
        let mut v = Violations::new();
        v.id("id", &message.id);
        let by = operator(&mut v, &message.operator);
        let request = v.request_id("request_id", &message.request_id);
        v.finish(())?;
        let command = Kind::RetryRefund(payment::RetryRefund { payment: message.id, by, request });
        Ok(v1::RetryRefundResponse { payment: self.decide_payment(at, command).await? })
    }
}

impl PaymentHandler {
    async fn decide_payment(&self, at: LeaderContext<'_>, command: Kind) -> Result<Option<v1::Payment>, Error> {
        Ok(at.partition.commit(at.namespace, command).await?.payment.map(shown))
    }
}

/// Validates an operator's finding. A captured payment needs its payment key; any other may have neither a key nor an
/// amount.
fn found(v: &mut Violations, message: &v1::ResolvePaymentRequest) {
    let has_key = !message.payment_key.is_empty();
    v.require(has_key == message.was_captured, "payment_key", || {
        let expected =
            if has_key { "no key, because the payment was not captured" } else { "the provider's key for the payment" };
        format!("expected {expected}")
    });
    let most = if message.was_captured { payment::WON_MAX } else { 0 };
    v.require(message.captured_won <= most, "captured_won", || format!("expected at most {most} won"));
}

fn operator(v: &mut Violations, name: &str) -> String {
    v.name("operator", name, 1..=payment::NAME_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(was_captured: bool, payment_key: &str, captured_won: u64) -> Vec<String> {
        let payment_key = payment_key.to_owned();
        let message = v1::ResolvePaymentRequest { was_captured, payment_key, captured_won, ..Default::default() };
        let mut v = Violations::new();
        found(&mut v, &message);
        match v.finish(()) {
            Ok(()) => Vec::new(),
            Err(Error::Invalid(violations)) => violations.into_iter().map(|one| one.field).collect(),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn only_a_capture_has_a_key_and_an_amount() {
        assert!(fields(true, "key", 0).is_empty() && fields(true, "key", payment::WON_MAX).is_empty());
        assert!(fields(false, "", 0).is_empty());
        assert_eq!(fields(true, "", payment::WON_MAX + 1), ["payment_key", "captured_won"]);
        assert_eq!(fields(false, "key", 1), ["payment_key", "captured_won"]);
    }
}
