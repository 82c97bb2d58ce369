//! Validates the results that executors report when they complete a trigger of a business.
//!
//! The server and the simulation call this before they propose a completion.

use prost::Message;
use scheduler::dispatcher::WorkResult;

use crate::base::subject;
use crate::base::triggers::{self, Purpose};
use crate::notification::NotificationReport;
use crate::payment::Outcome;
use crate::routing::command::{Command, Kind};
use crate::{BusinessCommand, sale};

/// Returns the command for a trigger's result. The result must be about the same gift or order as the trigger. The
/// error describes what was expected.
pub fn of_trigger(trigger: &str, result: Kind) -> Result<Kind, String> {
    let Some(parsed_id) = triggers::parse(trigger) else {
        return Err("expected no result: the trigger does not belong to a gift or an order".to_owned());
    };
    if parsed_id.purpose == Purpose::Event {
        return Err("expected no result: an event cannot change its gift".to_owned());
    }
    let Some(subject) = subject_of(&result) else {
        return Err("expected the trigger's result, got another command".to_owned());
    };
    if parsed_id.subject != subject {
        return Err(format!("expected a result about {:?}, got one about {subject:?}", parsed_id.subject));
    }
    match result {
        // The trigger's id identifies the notification.
        Kind::Told(report) if parsed_id.purpose == Purpose::Notify => {
            Ok(Kind::Told(NotificationReport { number: parsed_id.number, ..report }))
        }
        Kind::Told(_) => {
            Err("expected a result other than bosingak.notification.v1.Told, which is only for notifications"
                .to_owned())
        }
        result => Ok(result),
    }
}

/// Validates a result like [`validate_for_trigger`], and converts it into the outcome of the delivery.
///
/// A payment whose provider was not reached is deleted, and is never queried again. So that result counts only if no
/// other executor has received the trigger, since that one may have reached the provider.
pub fn done(trigger: &str, result: Kind) -> Result<WorkResult, String> {
    let kind = of_trigger(trigger, result)?;
    let was_not_reached = matches!(&kind, Kind::SettlePayment(settle) if settle.outcome() == Outcome::NotReached);
    let business = Command { kind: Some(kind) }.encode_to_vec().into();
    Ok(if was_not_reached { WorkResult::Nothing { business } } else { WorkResult::success(business) })
}

/// Turns the outcome of an order's approval trigger into the decision: success approves the order, and a permanent
/// failure rejects it. A rejection is an ordinary result, so it leaves no dead letter. Other outcomes stay as they are.
pub fn to_approval_decision(trigger: &str, done: WorkResult) -> WorkResult {
    let Some(parsed_id) = triggers::parse(trigger).filter(|parsed_id| parsed_id.purpose == Purpose::Approve) else {
        return done;
    };
    let Some((sale, order)) = subject::parse_order(&parsed_id.subject) else { return done };
    let (approved, reason) = match done {
        WorkResult::Success { .. } => (true, String::new()),
        WorkResult::Fail { error } => (false, error),
        other => return other,
    };
    let decision = sale::DecideOrder { sale: sale.to_owned(), order: order.to_owned(), approved, reason };
    let envelope = BusinessCommand::of::<sale::Sales>(&sale::Command { kind: Some(sale::Kind::DecideOrder(decision)) });
    WorkResult::success(Command { kind: Some(Kind::Own(envelope)) }.encode_to_vec().into())
}

/// Returns whether a trigger must be completed with a result, because its gift or order would otherwise wait forever. A
/// send trigger needs none: its executor may find that nothing is left to send.
pub fn is_needed(trigger: &str) -> bool {
    let needs_result = [Purpose::Pay, Purpose::Query, Purpose::Refund, Purpose::Find];
    triggers::parse(trigger).is_some_and(|parsed_id| needs_result.contains(&parsed_id.purpose))
}

/// Returns the gift or order that a result is about, or `None` for a command that executors may not report.
fn subject_of(result: &Kind) -> Option<&str> {
    Some(match result {
        Kind::SettlePayment(command) => &command.payment,
        Kind::SettleRefund(command) => &command.payment,
        Kind::Sent(command) => &command.gift,
        Kind::SendLater(command) => &command.gift,
        Kind::SendUnknown(command) => &command.gift,
        Kind::ResolveSend(command) => &command.gift,
        Kind::Told(command) => &command.gift,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gift::{Cancel, Sent};

    /// Fails if a result is applied to the wrong notification or the wrong gift.
    #[test]
    fn a_result_is_about_its_trigger() {
        let news = triggers::id("g", Purpose::Notify, 7);
        let send = triggers::id("g", Purpose::Send, 8);
        let told =
            |number| Kind::Told(NotificationReport { gift: "g".into(), number, ..NotificationReport::default() });
        let sent = |gift: &str| Kind::Sent(Sent { gift: gift.into(), ..Sent::default() });
        assert_eq!(of_trigger(&news, told(0)), Ok(told(7)));
        assert_eq!(of_trigger(&send, sent("g")), Ok(sent("g")));
        for (trigger, result, expected) in [
            (&send, told(8), "only for notifications"),
            (&send, sent("h"), "about \"g\", got one about \"h\""),
            (&send, Kind::Cancel(Cancel { gift: "g".into(), ..Cancel::default() }), "another command"),
            (&triggers::id("g", Purpose::Event, 9), sent("g"), "an event cannot change its gift"),
            (&"mine".to_owned(), sent("g"), "expected no result"),
        ] {
            let error = of_trigger(trigger, result).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        assert!(!is_needed(&news) && !is_needed(&send) && !is_needed("mine"));
        assert!(is_needed(&triggers::id("g", Purpose::Pay, 1)) && is_needed(&triggers::id("g", Purpose::Refund, 1)));
    }
}
