//! Validates the results that executors report when they complete a trigger of a business.
//!
//! The server and the simulation call this before they propose a completion.

use business::BusinessCommand;
use bytes::Bytes;
use scheduler::dispatcher::WorkResult;

use crate::base::subject;
use crate::base::triggers::{self, Purpose};
use crate::notification::NotificationReport;
use crate::payment::Outcome;
use crate::routing::command::CommandKind;
use crate::sale;

/// Returns the command for a trigger's result. The result must be about the same gift or order as the trigger. The
/// error describes what was expected.
pub fn validate_for_trigger(trigger_id: &str, result: CommandKind) -> Result<CommandKind, String> {
    let Some(parsed_id) = triggers::parse_id(trigger_id) else {
        return Err("expected no result: the trigger does not belong to a gift or an order".to_owned());
    };
    // Such a trigger only informs the seller of a changed gift, or of the rejected orders of a sale.
    if parsed_id.purpose == Purpose::GiftOrSaleEvent {
        return Err("expected no result: an event cannot change its gift".to_owned());
    }
    let Some(subject) = gift_or_order_id(&result) else {
        return Err("expected the trigger's result, got another command".to_owned());
    };
    if parsed_id.subject != subject {
        return Err(format!("expected a result about {:?}, got one about {subject:?}", parsed_id.subject));
    }
    match result {
        // The trigger's id identifies the notification.
        CommandKind::ReportNotification(report) if parsed_id.purpose == Purpose::Notify => {
            Ok(CommandKind::ReportNotification(NotificationReport { trigger_number: parsed_id.number, ..report }))
        }
        CommandKind::ReportNotification(_) => {
            Err("expected a result other than bosingak.notification.v1.Told, which is only for notifications"
                .to_owned())
        }
        result => Ok(result),
    }
}

/// Validates a result like [`validate_for_trigger`], and converts it into the outcome of the delivery.
///
/// If no request reached the payment provider, the payment is deleted, and is never queried again. Another executor
/// that has received the trigger may have reached the provider. So that result becomes `EndedWithoutEffect`, which
/// counts only if it comes from the current lease holder.
pub fn to_work_result(trigger_id: &str, result: CommandKind) -> Result<WorkResult, String> {
    let kind = validate_for_trigger(trigger_id, result)?;
    let was_not_reached =
        matches!(&kind, CommandKind::SettlePayment(settle) if settle.outcome() == Outcome::NotReached);
    // These are the results of a burst.
    let is_command_mergeable = matches!(kind, CommandKind::Sent(_) | CommandKind::ReportNotification(_));
    let business_command = kind.into_log_command();
    Ok(if was_not_reached {
        WorkResult::EndedWithoutEffect { business_command }
    } else {
        WorkResult::Success { business_command, output: Bytes::new(), is_command_mergeable }
    })
}

/// Turns the outcome of an order's approval trigger into the decision: success approves the order, and a permanent
/// failure rejects it. A rejection is an ordinary result, so it leaves no dead letter. Other outcomes stay as they are.
pub fn convert_if_order_approval(trigger_id: &str, work_result: WorkResult) -> WorkResult {
    let Some(parsed_id) = triggers::parse_id(trigger_id).filter(|parsed_id| parsed_id.purpose == Purpose::ApproveOrder)
    else {
        return work_result;
    };
    let Some((sale, order)) = subject::parse_sale_and_order(&parsed_id.subject) else { return work_result };
    let (approved, reason) = match work_result {
        WorkResult::Success { .. } => (true, String::new()),
        WorkResult::Fail { error } => (false, error),
        other => return other,
    };
    let decision = sale::DecideOrder { sale: sale.to_owned(), order: order.to_owned(), approved, reason };
    let envelope = BusinessCommand::wrap::<sale::SaleBusiness>(&sale::Command {
        kind: Some(sale::CommandKind::DecideOrder(decision)),
    });
    WorkResult::success(envelope.encode_as_log_command().into())
}

/// Returns whether a trigger must be completed with a result, because its gift or order would otherwise wait forever. A
/// send trigger needs none: its executor may find that nothing is left to send.
pub fn is_result_required(trigger_id: &str) -> bool {
    let needs_result = [Purpose::ConfirmPayment, Purpose::QueryPayment, Purpose::Refund, Purpose::CheckSend];
    triggers::parse_id(trigger_id).is_some_and(|parsed_id| needs_result.contains(&parsed_id.purpose))
}

/// Returns the gift or order that a result is about, or `None` for a command that executors may not report.
fn gift_or_order_id(result: &CommandKind) -> Option<&str> {
    Some(match result {
        // `Settle…` reports the provider's result. A payment has the id of its gift or order.
        CommandKind::SettlePayment(command) => &command.payment,
        CommandKind::SettleRefund(command) => &command.payment,
        CommandKind::Sent(command) => &command.gift,
        // The gift was certainly not sent, and needs a retry.
        CommandKind::SendLater(command) => &command.gift,
        CommandKind::SendUnknown(command) => &command.gift,
        // A later finding on whether the gift was sent.
        CommandKind::ResolveSend(command) => &command.gift,
        CommandKind::ReportNotification(command) => &command.gift,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gift::{Cancel, ReportSent};

    /// Fails if a result is applied to the wrong notification or the wrong gift.
    #[test]
    fn a_result_is_about_its_trigger() {
        let news = triggers::id("g", Purpose::Notify, 7);
        let send = triggers::id("g", Purpose::Send, 8);
        let told = |number| {
            CommandKind::ReportNotification(NotificationReport {
                gift: "g".into(),
                trigger_number: number,
                ..NotificationReport::default()
            })
        };
        let sent = |gift: &str| CommandKind::Sent(ReportSent { gift: gift.into(), ..ReportSent::default() });
        assert_eq!(validate_for_trigger(&news, told(0)), Ok(told(7)));
        assert_eq!(validate_for_trigger(&send, sent("g")), Ok(sent("g")));
        for (trigger, result, expected) in [
            (&send, told(8), "only for notifications"),
            (&send, sent("h"), "about \"g\", got one about \"h\""),
            (&send, CommandKind::Cancel(Cancel { gift_id: "g".into(), ..Cancel::default() }), "another command"),
            (&triggers::id("g", Purpose::GiftOrSaleEvent, 9), sent("g"), "an event cannot change its gift"),
            (&"mine".to_owned(), sent("g"), "expected no result"),
        ] {
            let error = validate_for_trigger(trigger, result).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        assert!(!is_result_required(&news) && !is_result_required(&send) && !is_result_required("mine"));
        assert!(
            is_result_required(&triggers::id("g", Purpose::ConfirmPayment, 1))
                && is_result_required(&triggers::id("g", Purpose::Refund, 1))
        );
    }
}
