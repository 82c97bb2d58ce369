//! The commands of all businesses as the log stores them, and their dispatch. This format is separate from the public
//! protocol. A released field keeps its number and meaning.

use business::{BusinessCommand, BusinessReply, Context, Refusal};
use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::base::apply_rules::ApplyRule;
use crate::base::subject;
use crate::product::{self, PutProduct};
use crate::routing::registry::BUSINESSES;
use crate::routing::reply::Reply;
use crate::{gift, notification, payment, sale, shop};

/// One command. If `kind` is `None` after decoding, this build does not know the kind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(
        oneof = "CommandKind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28"
    )]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[expect(clippy::large_enum_variant, reason = "one at a time, decoded from an entry and consumed")]
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CommandKind {
    /// Creates or replaces a product.
    #[prost(message, tag = "1")]
    PutProduct(PutProduct),
    /// Reserves a gift.
    #[prost(message, tag = "2")]
    Reserve(gift::Reserve),
    /// Reports the provider's result for a payment.
    #[prost(message, tag = "3")]
    SettlePayment(payment::SettlePayment),
    /// Reports the provider's result for a refund.
    #[prost(message, tag = "4")]
    SettleRefund(payment::SettleRefund),
    /// Changes a gift that is not sent yet.
    #[prost(message, tag = "5")]
    Edit(gift::Edit),
    /// Cancels a gift that is not sent yet.
    #[prost(message, tag = "6")]
    Cancel(gift::Cancel),
    /// Records that an executor is about to send a gift.
    #[prost(message, tag = "7")]
    BeginSend(gift::BeginSend),
    /// Reports that a gift was sent.
    #[prost(message, tag = "8")]
    Sent(gift::ReportSent),
    /// Reports that a gift was not sent, and schedules a retry.
    #[prost(message, tag = "9")]
    SendLater(gift::SendLater),
    /// Reports that the result of sending is unknown.
    #[prost(message, tag = "11")]
    SendUnknown(gift::SendUnknown),
    /// Resolves an unknown result of sending.
    #[prost(message, tag = "12")]
    ResolveSend(gift::ResolveSend),
    /// Accepts a gift for its recipient.
    #[prost(message, tag = "13")]
    Accept(gift::Accept),
    /// Transfers a gift to another recipient.
    #[prost(message, tag = "14")]
    Transfer(gift::Transfer),
    /// Redeems a gift's code at a shop.
    #[prost(message, tag = "15")]
    Redeem(gift::Redeem),
    /// Reminds the recipient that a gift will expire.
    #[prost(message, tag = "16")]
    Remind(gift::Remind),
    /// Expires a gift.
    #[prost(message, tag = "17")]
    Expire(gift::Expire),
    /// Reports the result of a notification.
    #[prost(message, tag = "18")]
    ReportNotification(notification::NotificationReport),
    /// Creates a shop or changes its name.
    #[prost(message, tag = "19")]
    PutShop(shop::PutShop),
    /// Registers a terminal, the device with which a shop redeems codes.
    #[prost(message, tag = "20")]
    AddTerminal(shop::AddTerminal),
    /// Revokes a terminal.
    #[prost(message, tag = "21")]
    RevokeTerminal(shop::RevokeTerminal),
    /// Counts a wrong secret or a code lookup against a terminal. Too many lock it.
    #[prost(message, tag = "22")]
    CountTerminalAttempt(shop::CountAttempt),
    /// Removes a counted attempt that was not a failure.
    #[prost(message, tag = "23")]
    ForgetTerminalAttempt(shop::ForgetAttempt),
    /// Removes all counted attempts of a terminal.
    #[prost(message, tag = "24")]
    UnlockTerminal(shop::UnlockTerminal),
    /// Records an operator's decision about a payment.
    #[prost(message, tag = "25")]
    ResolvePayment(payment::ResolvePayment),
    /// Records that an operator refunded a payment manually.
    #[prost(message, tag = "26")]
    ResolveRefund(payment::ResolveRefund),
    /// Retries a failed refund.
    #[prost(message, tag = "27")]
    RetryRefund(payment::RetryRefund),
    /// A command of a [`Business`](business::Business).
    #[prost(message, tag = "28")]
    Business(BusinessCommand),
}

impl CommandKind {
    /// Returns the body of the scheduler's command that holds this one.
    pub fn into_log_command(self) -> Bytes {
        Command { kind: Some(self) }.encode_to_vec().into()
    }
}

/// Applies a payment command with the hooks of orders or of gifts. The form of the payment's id shows which it pays
/// for.
macro_rules! with_payment_hooks {
    ($apply:path, $cx:ident, $command:ident) => {
        match subject::parse_sale_and_order(&$command.payment) {
            Some(_) => $apply($cx, &sale::OrderPaymentHooks, $command)?.into(),
            None => $apply($cx, &gift::GiftPaymentHooks, $command)?.into(),
        }
    };
}

/// Applies the length limits of the first release, which counts code points. While its nodes may apply the log, every
/// node must reject the same commands as they do.
fn check_level_1_lengths(kind: &CommandKind) -> Result<(), Refusal> {
    let check_length = |field: &str, text: &str, max: usize| match text.chars().count() <= max {
        true => Ok(()),
        false => Err(Refusal::invalid(field, format!("at most {max} characters"))),
    };
    let check_name =
        |field, party: &Option<gift::Party>| party.iter().try_for_each(|party| check_length(field, &party.name, 60));
    let check_product = |product: &Option<product::Product>| {
        product.iter().try_for_each(|product| {
            check_length("product.name", &product.name, 100).and(check_length("product.brand", &product.brand, 60))
        })
    };
    match kind {
        CommandKind::Reserve(command) => {
            check_name("sender.name", &command.sender)?;
            check_name("recipient.name", &command.recipient)?;
            check_length("message", &command.message, 500).and(check_product(&command.product))
        }
        CommandKind::Edit(command) => {
            check_name("recipient.name", &command.recipient).and(check_length("message", command.message(), 500))
        }
        CommandKind::Transfer(command) => check_name("to.name", &command.to),
        CommandKind::PutProduct(command) => check_product(&command.product),
        CommandKind::PutShop(command) => check_length("shop.name", &command.name, 60),
        _ => Ok(()),
    }
}

/// Applies a command. Its stack frame is large, so callers must not inline it.
#[inline(never)]
pub(crate) fn apply(cx: &mut Context, kind: CommandKind) -> Result<Reply, DomainError> {
    if !cx.has(ApplyRule::AcceptMultiCodePointTexts) {
        check_level_1_lengths(&kind)?;
    }
    // Only the executor that sends the gift and its current recipient may see its secret URL and code.
    let shows_secrets = matches!(kind, CommandKind::BeginSend(_) | CommandKind::Accept(_) | CommandKind::Transfer(_));
    let log_index = cx.log_index();
    let time = cx.now().as_millis();
    let mut reply = match kind {
        CommandKind::PutProduct(command) => Reply { product: Some(product::put(cx, command)?), ..Reply::default() },
        CommandKind::Reserve(command) => gift::reserve(cx, command)?.into(),
        CommandKind::SettlePayment(command) => with_payment_hooks!(payment::settle_payment, cx, command),
        CommandKind::SettleRefund(command) => with_payment_hooks!(payment::settle_refund, cx, command),
        CommandKind::Edit(command) => gift::edit(cx, command)?.into(),
        CommandKind::Cancel(command) => gift::cancel(cx, command)?.into(),
        CommandKind::BeginSend(command) => gift::begin_send(cx, command)?.into(),
        // The guard itself records the report if the gift is prepared. All other reports go to the next arm.
        CommandKind::Sent(command) if gift::prepared::try_record_first_send(cx, &command)? => Reply::default(),
        CommandKind::Sent(command) => gift::record_sent(cx, command)?.into(),
        CommandKind::SendLater(command) => gift::send_later(cx, command)?.into(),
        CommandKind::SendUnknown(command) => gift::record_send_unknown(cx, command)?.into(),
        CommandKind::ResolveSend(command) => gift::resolve_send(cx, command)?.into(),
        CommandKind::Accept(command) => gift::accept(cx, command)?.into(),
        CommandKind::Transfer(command) => gift::transfer(cx, command)?.into(),
        CommandKind::Redeem(command) => gift::redeem(cx, command)?.into(),
        CommandKind::Remind(command) => gift::remind(cx, &command)?.into(),
        CommandKind::Expire(command) => gift::expire(cx, &command)?.into(),
        CommandKind::ReportNotification(command) => gift::apply_notification_result(cx, command)?.into(),
        CommandKind::PutShop(command) => Reply { shop: Some(shop::put(cx, command)?), ..Reply::default() },
        CommandKind::AddTerminal(command) => shop::add_terminal(cx, command)?.into(),
        CommandKind::RevokeTerminal(command) => shop::revoke_terminal(cx, command)?.into(),
        CommandKind::CountTerminalAttempt(command) => shop::count_attempt(cx, command)?.into(),
        CommandKind::ForgetTerminalAttempt(command) => shop::forget_attempt(cx, command)?.into(),
        CommandKind::UnlockTerminal(command) => shop::unlock(cx, command)?.into(),
        CommandKind::ResolvePayment(command) => with_payment_hooks!(payment::resolve_payment, cx, command),
        CommandKind::ResolveRefund(command) => with_payment_hooks!(payment::resolve_refund, cx, command),
        CommandKind::RetryRefund(command) => with_payment_hooks!(payment::retry_refund, cx, command),
        CommandKind::Business(command) => {
            let BusinessReply { replayed, log_index, decided_at_ms, answer } = BUSINESSES.apply(cx, command)?;
            Reply { replayed, log_index, decided_at_ms, business_answer: answer, ..Reply::default() }
        }
    };
    // The reply to a duplicate request may already name the log entry of the original.
    if reply.log_index == 0 {
        reply.log_index = log_index;
        reply.decided_at_ms = time;
    }
    if let Some(gift) = reply.gift.as_mut().filter(|_| !shows_secrets) {
        gift.secrets = None;
        gift.recent_requests.clear();
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use business::stored;

    use super::*;

    /// Fails if a command that is encoded by field number gets other bytes than `Command` gives it.
    #[test]
    fn commands_that_run_later_are_those_of_the_log() {
        let remind = gift::Remind { gift_id: "g".into(), reminder_index: 3 };
        let expire = gift::Expire { gift_id: "g".into() };
        let logged = |kind| Command { kind: Some(kind) }.encode_to_vec();
        assert_eq!(
            stored::encode_command(gift::Remind::COMMAND_FIELD_NUMBER, &remind),
            logged(CommandKind::Remind(remind))
        );
        assert_eq!(
            stored::encode_command(gift::Expire::COMMAND_FIELD_NUMBER, &expire),
            logged(CommandKind::Expire(expire))
        );
        let settle = payment::SettlePayment::default();
        let own = BusinessCommand { business: 1, command: "c".into() };
        assert_eq!(
            stored::encode_command(payment::SettlePayment::COMMAND_FIELD_NUMBER, &settle),
            logged(CommandKind::SettlePayment(settle))
        );
        assert_eq!(own.encode_as_log_command(), logged(CommandKind::Business(own)));
    }
}
