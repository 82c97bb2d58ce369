//! Ends the doubt about a gift's message when a fact proves what happened to it.
//!
//! A mail relay cannot be searched, so a resumed turn never sends an e-mail. Only the turn that began the attempt can
//! have sent it. The report of that turn is therefore true however late it comes, and whatever turns have followed.

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_5;

use super::send::has_arrived;
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::gift::reserve::plan_send;
use crate::gift::{Attempt, Found, Gift, ResolveSend, Sending, State, change_state, save, settle_attention};
use crate::notification::Channel;

impl Sending {
    /// Returns the nonce of the turn that began the attempt in flight, or 0 if it is unknown.
    pub(super) fn nonce_of_attempt(&self) -> u64 {
        if self.was_resumed || self.nonce == 0 { self.first_nonce } else { self.nonce }
    }

    fn channel_of_attempt(&self) -> Channel {
        self.begun.as_ref().map_or(Channel::Unspecified, Attempt::channel)
    }
}

/// Applies an executor's report on the e-mail of its own turn.
pub(super) fn mail_reported(
    cx: &mut Context,
    mut gift: Gift,
    report: ResolveSend,
) -> Result<Answered<Gift>, DomainError> {
    let is_open = matches!(gift.state(), State::Sending | State::SendUnknown);
    let is_own = |it: &Sending| it.channel_of_attempt() == Channel::Email && it.nonce_of_attempt() == report.nonce;
    if !is_open || !gift.sending.as_ref().is_some_and(is_own) {
        return Ok(Answered::again(gift));
    }
    match report.found() {
        Found::Sent => has_arrived(cx, &mut gift, Channel::Email, report.provider_id)?,
        // After a restore, the lost cluster may have sent it.
        Found::NotSent if gift.restored_at == 0 => withdraw_attempt(cx, &mut gift)?,
        Found::NotSent | Found::Nothing => return Ok(Answered::again(gift)),
    }
    Ok(Answered::now(gift))
}

/// Lets the next turn send the gift. A gift in SEND_UNKNOWN has no send trigger any more, so it gets a new round.
fn withdraw_attempt(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    let needs_round = gift.state() == State::SendUnknown;
    let sending = gift.sending.get_or_insert_default();
    sending.begun = None;
    if needs_round {
        sending.round += 1;
        let round = sending.round;
        gift.trouble.clear();
        change_state(cx, gift, State::Sending, "not sent, it is tried again")?;
        settle_attention(cx, gift)?;
        plan_send(cx, gift, cx.now(), round)?;
    }
    save(cx, gift)
}

/// Records a gift in SEND_UNKNOWN as sent, because its recipient uses the link.
pub(crate) fn link_used(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if cx.level() < LEVEL_0_5 || gift.state() != State::SendUnknown {
        return Ok(());
    }
    let channel = gift.sending.as_ref().map_or(Channel::Unspecified, Sending::channel_of_attempt);
    has_arrived(cx, gift, channel, String::new())
}
