//! Decides whether a gift's message was sent, from evidence other than a check with the provider.
//!
//! - **A late report on an e-mail.** A mail relay cannot be asked whether it has a message, so an executor that resumes
//!   another's attempt never sends an e-mail. Only the executor that began the attempt can have sent it. Its report is
//!   therefore true however late it comes. It is identified by the nonce with which the executor requested its turn.
//! - **The use of the link**, the gift's secret URL. A recipient who accepts or transfers the gift must have received
//!   it.

use business::{CommandOutcome, Context};
use scheduler::domain::DomainError;

use super::outcomes::mark_sent;
use crate::base::apply_rules::ApplyRule;
use crate::gift::timers::schedule_send;
use crate::gift::{
    Gift, ResolveSend, SendCheckResult, SendProgress, State, change_state, end_review_unless_link_lost, save,
};
use crate::notification::Channel;

/// Applies an executor's report on the e-mail of its own turn. A report that changes nothing counts as replayed.
pub(super) fn apply_mail_report(
    cx: &mut Context,
    mut gift: Gift,
    report: ResolveSend,
) -> Result<CommandOutcome<Gift>, DomainError> {
    let awaits_result = matches!(gift.state(), State::Sending | State::SendUnknown);
    let is_reported_attempt = |sending: &SendProgress| {
        sending.channel_of_attempt_in_flight() == Channel::Email && sending.nonce_that_began_attempt() == report.nonce
    };
    if !awaits_result || !gift.send_progress.as_ref().is_some_and(is_reported_attempt) {
        return Ok(CommandOutcome::replayed(gift));
    }
    match report.check_result() {
        SendCheckResult::Sent => mark_sent(cx, &mut gift, Channel::Email, report.provider_id)?,
        // After a restore from a backup, this report proves nothing: the lost cluster may have sent the gift.
        SendCheckResult::NotSent if gift.restored_while_due_at == 0 => discard_unsent_attempt(cx, &mut gift)?,
        SendCheckResult::NotSent | SendCheckResult::Unknown => return Ok(CommandOutcome::replayed(gift)),
    }
    Ok(CommandOutcome::applied(gift))
}

/// Lets the next turn send the gift. A gift in SEND_UNKNOWN has no send trigger any more, so it gets one for a new
/// *round*, another pass over its channels.
fn discard_unsent_attempt(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    let needs_round = gift.state() == State::SendUnknown;
    let sending = gift.send_progress.get_or_insert_default();
    sending.attempt_in_flight = None;
    if needs_round {
        sending.retry_round += 1;
        let round = sending.retry_round;
        gift.trouble.clear();
        change_state(cx, gift, State::Sending, "not sent, it is tried again")?;
        // The gift still needs manual review if a restore from a backup has lost its link.
        end_review_unless_link_lost(cx, gift)?;
        schedule_send(cx, gift, cx.now(), round)?;
    }
    save(cx, gift)
}

/// Records a gift in SEND_UNKNOWN as sent, because its recipient uses the link.
pub(crate) fn handle_link_used(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !cx.has(ApplyRule::EvidenceSettlesUnknownSend) || gift.state() != State::SendUnknown {
        return Ok(());
    }
    let channel = gift.send_progress.as_ref().map_or(Channel::Unspecified, SendProgress::channel_of_attempt_in_flight);
    // The provider's id of the message is unknown.
    mark_sent(cx, gift, channel, String::new())
}
