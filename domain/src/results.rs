//! What executors report with the completion of a trigger: which commands it can be, and about what.
//!
//! The edge asks this before it proposes a completion; the simulation does too.

use prost::Message;
use scheduler::dispatcher::Done;

use crate::command::{Command, Kind};
use crate::notification::Told;
use crate::payment::Outcome;
use crate::triggers::{self, Purpose};
use crate::{Own, sale, subject};

/// The command that a result of a trigger is. It has to be about the gift that the trigger is about.
///
/// # Errors
///
/// What was expected.
pub fn of_trigger(trigger: &str, result: Kind) -> Result<Kind, String> {
    let Some(named) = triggers::parse(trigger) else {
        return Err("expected no result: the trigger is not of a business service".to_owned());
    };
    let Some(subject) = subject(&result) else {
        return Err("expected what came of the trigger, got another command".to_owned());
    };
    if named.subject != subject {
        return Err(format!("expected a result about {:?}, got one about {subject:?}", named.subject));
    }
    match result {
        // Which news it is about is in the name of its trigger.
        Kind::Told(told) if named.purpose == Purpose::Notify => Ok(Kind::Told(Told { number: named.number, ..told })),
        Kind::Told(_) => Err("expected a result other than bosingak.notification.v1.Told, which is of news".to_owned()),
        result => Ok(result),
    }
}

/// What a result makes of the delivery it came with.
///
/// A payment whose provider was not reached leaves nothing behind that would ever ask after it. So that counts only while nobody else has
/// been handed the payment, who may have found somebody.
///
/// # Errors
///
/// As [`of_trigger`].
pub fn done(trigger: &str, result: Kind) -> Result<Done, String> {
    let kind = of_trigger(trigger, result)?;
    let is_nothing = matches!(&kind, Kind::SettlePayment(settle) if settle.outcome() == Outcome::NotReached);
    let business = Command { kind: Some(kind) }.encode_to_vec().into();
    Ok(if is_nothing { Done::Nothing { business } } else { Done::Success { business } })
}

/// Turns the outcome of an order's approval trigger into the decision: success approves the order, and a permanent
/// failure rejects it. A rejection is an ordinary result, so it leaves no dead letter. Other outcomes stay as they are.
pub fn with_approval(trigger: &str, done: Done) -> Done {
    let Some(named) = triggers::parse(trigger).filter(|named| named.purpose == Purpose::Approve) else { return done };
    let Some((sale, order)) = subject::order_of(&named.subject) else { return done };
    let (approved, reason) = match done {
        Done::Success { .. } => (true, String::new()),
        Done::Fail { error } => (false, error),
        other => return other,
    };
    let decide = sale::DecideOrder { sale: sale.to_owned(), order: order.to_owned(), approved, reason };
    let own = Own::of::<sale::Sales>(&sale::Command { kind: Some(sale::Kind::DecideOrder(decide)) });
    Done::Success { business: Command { kind: Some(Kind::Own(own)) }.encode_to_vec().into() }
}

/// Whether a gift waits for what comes of a trigger: completed without a word it would wait for ever. Sending may turn out to be over.
pub fn is_needed(trigger: &str) -> bool {
    let waits = [Purpose::Pay, Purpose::Query, Purpose::Refund, Purpose::Find];
    triggers::parse(trigger).is_some_and(|named| waits.contains(&named.purpose))
}

/// The gift that a report is about; `None` for what executors do not report.
fn subject(result: &Kind) -> Option<&str> {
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

    /// Red when what an executor says of one piece of news is kept of another, or what came of one gift is taken for another's.
    #[test]
    fn a_result_is_about_its_trigger() {
        let (news, send) = (triggers::id("g", Purpose::Notify, 7), triggers::id("g", Purpose::Send, 8));
        let told = |number| Kind::Told(Told { gift: "g".into(), number, ..Told::default() });
        let sent = |gift: &str| Kind::Sent(Sent { gift: gift.into(), ..Sent::default() });
        assert_eq!(of_trigger(&news, told(0)), Ok(told(7)));
        assert_eq!(of_trigger(&send, sent("g")), Ok(sent("g")));
        for (trigger, result, expected) in [
            (&send, told(8), "of news"),
            (&send, sent("h"), "about \"g\", got one about \"h\""),
            (&send, Kind::Cancel(Cancel { gift: "g".into(), ..Cancel::default() }), "another command"),
            (&"mine".to_owned(), sent("g"), "expected no result"),
        ] {
            let error = of_trigger(trigger, result).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        assert!(!is_needed(&news) && !is_needed(&send) && !is_needed("mine"));
        assert!(is_needed(&triggers::id("g", Purpose::Pay, 1)) && is_needed(&triggers::id("g", Purpose::Refund, 1)));
    }
}
