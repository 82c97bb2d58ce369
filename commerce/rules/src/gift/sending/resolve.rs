//! Applies what a provider, an executor or an operator found out about a gift's message after the send attempt.

use business::text::truncate;
use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;

use super::outcomes::{fail_and_refund, mark_sent};
use super::{delivery_reports, evidence};
use crate::base::apply_rules::ApplyRule;
use crate::gift::{
    Gift, ResolveSend, SendAttempt, SendCheckResult, State, add_history_event, request_review, require_for_update, save,
};
use crate::notification::Channel;

/// Moves a gift from SEND_UNKNOWN to SENT or FAILED, or requests manual review. Reports on e-mails and on the delivery
/// of sent gifts are passed on to their modules.
pub(crate) fn resolve_send(cx: &mut Context, command: ResolveSend) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = require_for_update(cx, &command.gift)?;
    // Only an executor's report on its own e-mail has a nonce.
    if cx.has(ApplyRule::EvidenceSettlesUnknownSend) && command.nonce != 0 {
        return evidence::apply_mail_report(cx, gift, command);
    }
    if gift.state() != State::SendUnknown {
        let target_state = if command.check_result() == SendCheckResult::Sent { State::Sent } else { State::Failed };
        // A provider's report may be about the delivery of an accepted message. An operator gets an error.
        return match command.reported_by.as_str() {
            "provider" => delivery_reports::apply_report(cx, gift, &command),
            _ => Err(Refusal::wrong_state(gift.state(), target_state).into()),
        };
    }
    let channel =
        gift.send_progress.as_ref().and_then(|sending| sending.attempt_in_flight.as_ref()).map(SendAttempt::channel);
    match command.check_result() {
        SendCheckResult::Sent => {
            add_history_event(
                cx,
                &mut gift,
                &format!("{} says that it was sent", cx.truncate_text(command.reported_by, 64)),
            );
            mark_sent(cx, &mut gift, channel.unwrap_or(Channel::Unspecified), command.provider_id)?;
        }
        SendCheckResult::NotSent => {
            add_history_event(
                cx,
                &mut gift,
                &format!("{} says that it was not sent", cx.truncate_text(command.reported_by, 64)),
            );
            fail_and_refund(cx, &mut gift, "it was not sent")?;
        }
        SendCheckResult::Unknown => {
            const REVIEW_REASON: &str = "nobody knows whether it was sent";
            // `trouble` is the stored reason for a failure or review. Requesting the review overwrites it.
            let cause = gift.trouble;
            gift = request_review(cx, &command.gift, REVIEW_REASON)?;
            if cx.has(ApplyRule::ReviewKeepsCause) && !cause.is_empty() {
                // The operator needs to know where to look.
                gift.trouble = if cause.starts_with(REVIEW_REASON) {
                    cause
                } else {
                    truncate(format!("{REVIEW_REASON}: {cause}"), 256)
                };
                save(cx, &mut gift)?;
            }
        }
    }
    Ok(CommandOutcome::applied(gift))
}
