//! The commands of customer support for a gift: resend its link (the secret URL), correct its recipient's phone number,
//! or refund it.

use business::{Business, CommandOutcome, Context, Detail, Refusal};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::time::Delay;
use scheduler::upgrade::LEVEL_0_3;

use super::sending::{arrival, redirect, undelivered};
use super::{
    Gift, PhoneCorrection, State, add_history_event, change_state, check_expected_version, end_review_unless_link_lost,
    notify, receive, require_for_update, save, start_refund,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::base::triggers;
use crate::gift::notify::message_key::Occasion;
use crate::ledger::Account;
use crate::notification::{Channel, NotificationKind};

/// The most resends of one gift within [`RESEND_WINDOW`].
const RESENDS_MAX: usize = 3;
const RESEND_WINDOW: Delay = Delay::from_days(1);

/// The business of [`SupportCommand`]. It answers with the gift, without its link and code.
#[derive(Clone, Copy, Debug)]
pub struct GiftSupportBusiness;

/// A command of [`GiftSupportBusiness`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SupportCommand {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// 0 matches any version.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    #[prost(oneof = "SupportAction", tags = "4, 5, 6")]
    pub kind: Option<SupportAction>,
    /// The new link and code for a resend, if a restore from a backup has made the stored ones unusable.
    #[prost(message, optional, tag = "10")]
    pub replacement_secrets: Option<super::GiftSecrets>,
}

/// The action of a [`SupportCommand`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum SupportAction {
    /// Sends the current link to its holder again.
    #[prost(message, tag = "4")]
    Resend(()),
    /// Cancels the gift and starts its refund.
    #[prost(message, tag = "5")]
    Refund(()),
    /// Gives the gift another phone number, and sends a new link there if it was sent. Needs feature level 4.
    #[prost(message, tag = "6")]
    CorrectPhone(PhoneCorrection),
}

impl Business for GiftSupportBusiness {
    const ID_IN_LOG: u32 = 13;
    const FEATURE_LEVEL: u32 = LEVEL_0_3;
    type Command = SupportCommand;
    type Answer = Gift;

    fn apply(cx: &mut Context, command: SupportCommand) -> Result<CommandOutcome<Gift>, DomainError> {
        let is_known =
            |kind: &SupportAction| cx.has(ApplyRule::CorrectPhone) || !matches!(kind, SupportAction::CorrectPhone(_));
        let Some(kind) = command.kind.filter(is_known) else {
            return Err(DomainError::Halt("a support command that this build does not know".to_owned()));
        };
        let request = match &kind {
            SupportAction::Resend(()) => IdempotentRequest::new(RequestKind::ResendGift, &command.request_id, &()),
            SupportAction::Refund(()) => IdempotentRequest::new(RequestKind::RefundGift, &command.request_id, &()),
            SupportAction::CorrectPhone(correction) => {
                IdempotentRequest::new(RequestKind::CorrectGift, &command.request_id, &correction.phone_checksum)
            }
        };
        let mut gift = require_for_update(cx, &command.gift_id)?;
        if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
            return Ok(original.replayed_outcome(without_secrets(gift)));
        }
        check_expected_version(&gift, command.expected_version)?;
        match kind {
            SupportAction::Resend(()) => {
                if gift.is_link_lost_in_restore() && gift.state().is_held_by_recipient() {
                    super::restored::renew_lost_link(cx, &mut gift, command.replacement_secrets.as_ref())?;
                }
                resend(cx, &mut gift)?;
            }
            SupportAction::Refund(()) => refund(cx, &mut gift)?,
            SupportAction::CorrectPhone(correction) => correct_phone(cx, &mut gift, correction)?,
        }
        request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
        save(cx, &mut gift)?;
        Ok(CommandOutcome::applied(without_secrets(gift)))
    }
}

fn resend(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.state().is_held_by_recipient() {
        return Err(wrong_state_error(gift, State::Sent, "only a SENT or ACCEPTED gift can be resent").into());
    }
    receive::check_not_expired(cx, gift, gift.state())?;
    let now = cx.now().as_millis();
    let window = RESEND_WINDOW.as_millis();
    gift.recent_resend_times.retain(|at| at + window > now);
    if gift.recent_resend_times.len() >= RESENDS_MAX {
        let text = format!("the link was resent {RESENDS_MAX} times in the last 24 hours, which is the limit");
        return Err(Refusal::from_public_reason(
            "LIMIT_REACHED",
            text,
            [Detail::timestamp("retryAt", gift.recent_resend_times[0] + window)],
        )
        .into());
    }
    // The link takes the same route as the first time. If the recipient has no address for gifts, the sender gets it to
    // forward (`PassOn`). Otherwise the recipient gets it (`Arrived`), but not as a push notification.
    let is_scheduled = if gift.recipient().gift_delivery_channels().is_empty() {
        notify::schedule_on_request(cx, gift, NotificationKind::PassOn)?
    } else {
        notify::schedule_excluding_channels(cx, gift, NotificationKind::Arrived, Occasion::Request, &[Channel::Push])?
    };
    if !is_scheduled {
        return Err(wrong_state_error(gift, State::Sent, "neither its recipient nor its sender has an address").into());
    }
    gift.recent_resend_times.push(now);
    add_history_event(cx, gift, "its link is sent again");
    Ok(())
}

fn correct_phone(cx: &mut Context, gift: &mut Gift, correction: PhoneCorrection) -> Result<(), DomainError> {
    let explanation = match gift.state() {
        // The gift was restored from a backup, and the lost cluster may have sent its link to the old number. So the
        // new number needs another link.
        State::Reserved if gift.restored_while_due_at != 0 => {
            super::restored::reset_for_new_link(cx, gift, cx.now().as_millis())?;
            return redirect::correct_phone(cx, gift, correction);
        }
        State::Reserved | State::Sent => return redirect::correct_phone(cx, gift, correction),
        // The gift is ACCEPTED only because a previous holder accepted it before transferring it. The link has not
        // reached the current holder.
        State::Accepted if undelivered::is_link_undelivered(gift) && !arrival::holder_provably_has_link(cx, gift) => {
            return redirect::correct_phone(cx, gift, correction);
        }
        _ => "only the number of a RESERVED or SENT gift can be corrected",
    };
    Err(wrong_state_error(gift, State::Sent, explanation).into())
}

/// Cancels a sent gift, and starts its refund.
///
/// The link and the code still lead to the gift, as after an expiry. So its page can show what happened, and a shop's
/// attempt is rejected for the state instead of counting as a guessed code.
fn refund(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.state().is_held_by_recipient() {
        return Err(wrong_state_error(gift, State::Cancelled, "only a SENT or ACCEPTED gift can be refunded").into());
    }
    redirect::notify_link_revoked(cx, gift)?;
    change_state(cx, gift, State::Cancelled, "cancelled by the seller after it was sent")?;
    triggers::cancel_and_clear_id(cx, &mut gift.reminder_or_expiry_trigger_id)?;
    undelivered::clear_link_undelivered_mark(cx, gift)?;
    end_review_unless_link_lost(cx, gift)?;
    // The refund is taken from the ledger account `Delivered`, which has the money of sent gifts.
    start_refund(cx, gift, Account::Delivered, "the seller cancelled the gift").map(drop)
}

/// Returns WRONG_STATE with its own explanation. [`Refusal::wrong_state`] would claim that the gift cannot reach the
/// state `wanted`, but a RESERVED gift can become SENT or CANCELLED.
fn wrong_state_error(gift: &Gift, wanted: State, explanation: &str) -> Refusal {
    let state = gift.state().name();
    let details = [Detail::text("state", state), Detail::text("wanted", wanted.name())];
    Refusal::from_public_reason("WRONG_STATE", format!("the gift is {state}; {explanation}"), details)
}

fn without_secrets(gift: Gift) -> Gift {
    Gift { secrets: None, recent_requests: Vec::new(), ..gift }
}
