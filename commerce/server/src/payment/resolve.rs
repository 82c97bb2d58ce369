//! The calls with which operators resolve payments and refunds that need manual review.

use commerce_rules::{CommandKind, payment};
use node::error::Error;
use node::validate::Violations;
use proto::payment::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::{PaymentHandler, payment_to_proto};
use crate::commands::EnumStyleCommands;

impl LeaderHandler<v1::ResolvePaymentRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResolvePaymentRequest,
    ) -> Result<v1::ResolvePaymentResponse, Error> {
        let mut v = Violations::new();
        // A payment's id is checked with the same rules as a trigger's.
        v.check_trigger_id("id", &message.id);
        check_capture_fields(&mut v, &message);
        let operator = check_operator_name(&mut v, &message.operator);
        let request_id = v.parse_request_id("request_id", &message.request_id);
        v.into_result(())?;
        let command = CommandKind::ResolvePayment(payment::ResolvePayment {
            payment: message.id,
            was_captured: message.was_captured,
            payment_key: message.payment_key,
            captured_won: message.captured_won,
            operator,
            request_id,
        });
        Ok(v1::ResolvePaymentResponse { payment: self.commit_operator_decision(leader, command).await? })
    }
}

impl LeaderHandler<v1::ResolveRefundRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResolveRefundRequest,
    ) -> Result<v1::ResolveRefundResponse, Error> {
        let mut v = Violations::new();
        v.check_trigger_id("id", &message.id);
        let note = v.check_and_normalize_single_line("note", &message.note, 1..=payment::NOTE_CHARS_MAX);
        let operator = check_operator_name(&mut v, &message.operator);
        let request_id = v.parse_request_id("request_id", &message.request_id);
        v.into_result(())?;
        let command =
            CommandKind::ResolveRefund(payment::ResolveRefund { payment: message.id, note, operator, request_id });
        Ok(v1::ResolveRefundResponse { payment: self.commit_operator_decision(leader, command).await? })
    }
}

impl LeaderHandler<v1::RetryRefundRequest> for PaymentHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RetryRefundRequest,
    ) -> Result<v1::RetryRefundResponse, Error> {
        let mut v = Violations::new();
        v.check_trigger_id("id", &message.id);
        let operator = check_operator_name(&mut v, &message.operator);
        let request_id = v.parse_request_id("request_id", &message.request_id);
        v.into_result(())?;
        let command = CommandKind::RetryRefund(payment::RetryRefund { payment: message.id, operator, request_id });
        Ok(v1::RetryRefundResponse { payment: self.commit_operator_decision(leader, command).await? })
    }
}

impl PaymentHandler {
    async fn commit_operator_decision(
        &self,
        leader: LeaderContext<'_>,
        command: CommandKind,
    ) -> Result<Option<v1::Payment>, Error> {
        Ok(leader.replica.commit_enum_style_command(leader.namespace, command).await?.payment.map(payment_to_proto))
    }
}

/// Validates an operator's finding on whether the provider captured the payment. A captured payment needs its payment
/// key (the provider's id for it); any other may have neither a key nor an amount.
fn check_capture_fields(v: &mut Violations, message: &v1::ResolvePaymentRequest) {
    let has_key = !message.payment_key.is_empty();
    v.require(has_key == message.was_captured, "payment_key", || {
        let expected =
            if has_key { "no key, because the payment was not captured" } else { "the provider's key for the payment" };
        format!("expected {expected}")
    });
    let won_max = if message.was_captured { payment::PAYMENT_WON_MAX } else { 0 };
    v.require(message.captured_won <= won_max, "captured_won", || format!("expected at most {won_max} won"));
}

fn check_operator_name(v: &mut Violations, name: &str) -> String {
    v.check_and_normalize_single_line("operator", name, 1..=payment::OPERATOR_NAME_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(was_captured: bool, payment_key: &str, captured_won: u64) -> Vec<String> {
        let payment_key = payment_key.to_owned();
        let message = v1::ResolvePaymentRequest { was_captured, payment_key, captured_won, ..Default::default() };
        let mut v = Violations::new();
        check_capture_fields(&mut v, &message);
        match v.into_result(()) {
            Ok(()) => Vec::new(),
            Err(Error::Invalid(violations)) => violations.into_iter().map(|one| one.field).collect(),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn only_a_capture_has_a_key_and_an_amount() {
        assert!(fields(true, "key", 0).is_empty() && fields(true, "key", payment::PAYMENT_WON_MAX).is_empty());
        assert!(fields(false, "", 0).is_empty());
        assert_eq!(fields(true, "", payment::PAYMENT_WON_MAX + 1), ["payment_key", "captured_won"]);
        assert_eq!(fields(false, "key", 1), ["payment_key", "captured_won"]);
    }
}
