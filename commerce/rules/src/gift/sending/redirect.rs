//! Sends a gift that went to a wrong address to the right one. There are two ways:
//!
//! - An edit changes the recipient, if the link (the gift's secret URL) was not delivered.
//! - Support corrects the phone number, even if the link has reached a stranger.

use business::{Context, Refusal};
use scheduler::domain::DomainError;

use super::arrival;
use crate::base::keys;
use crate::gift::notify::message_key::Occasion;
use crate::gift::personal_data::redaction;
use crate::gift::{Edit, Gift, GiftSecrets, Party, State, add_history_event, notify, receive, validate};
use crate::notification::{Channel, NotificationKind};

/// A gift that has had this many holders cannot be corrected again.
const HOLDERS_MAX: u32 = 10;

/// Replaces the addresses of a gift's recipient with a phone number.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PhoneCorrection {
    /// In E.164.
    #[prost(string, tag = "1")]
    pub phone: String,
    /// The new link and code, for a gift that was sent.
    #[prost(message, optional, tag = "2")]
    pub secrets: Option<GiftSecrets>,
    /// A keyed checksum of the number, which a duplicate request must match. It is kept after personal data is erased,
    /// so it is too short to identify the number.
    #[prost(uint32, tag = "3")]
    pub phone_checksum: u32,
}

/// Applies an edit to a gift that is marked as undelivered.
pub(crate) fn edit_recipient(cx: &mut Context, gift: &mut Gift, command: Edit) -> Result<(), DomainError> {
    let state = gift.state();
    receive::check_not_expired(cx, gift, state)?;
    if command.message.is_some() || command.send_at != 0 {
        return Err(Refusal::invalid("recipient", "alone: the gift was sent, only where it goes can be changed").into());
    }
    if gift.transferred && !command.expected_sender_id.is_empty() {
        // The sender makes this request, but the recipient has passed the gift on. The rejection reports the current
        // state and the target state, which are the same for an edit.
        return Err(Refusal::too_late(state, state, "by its sender until it was passed on").into());
    }
    // The link has arrived, or its message has neither failed nor stayed unconfirmed for a day.
    if arrival::holder_likely_has_link(cx, gift)? {
        return Err(Refusal::too_late(state, state, "while no message with its link can have arrived").into());
    }
    let recipient = command.recipient.ok_or_else(|| Refusal::invalid("recipient", "present"))?;
    validate::check_party("recipient", &recipient)?;
    if recipient.gift_delivery_channels().is_empty() {
        return Err(Refusal::invalid("recipient", "a phone number, a Kakao id or an e-mail address").into());
    }
    send_new_link(cx, gift, recipient, command.secrets, arrival::REDIRECTED_EVENT)
}

/// Corrects the number of a gift that its holder has not accepted.
pub(crate) fn correct_phone(
    cx: &mut Context,
    gift: &mut Gift,
    PhoneCorrection { phone, secrets, .. }: PhoneCorrection,
) -> Result<(), DomainError> {
    if !crate::gift::is_e164_phone(&phone) {
        return Err(Refusal::invalid("phone", "E.164, such as +821012345678").into());
    }
    if crate::gift::normalized_phone(&gift.recipient().phone) == phone {
        return Err(Refusal::invalid("phone", "a number other than the recipient's current one").into());
    }
    // As in an edit, the other addresses are removed: they may be the stranger's, and KakaoTalk would be tried first.
    let recipient =
        Party { phone, name: gift.recipient().name.clone(), ..gift.recipient().without_name_and_addresses() };
    if gift.state() == State::Reserved {
        // The gift is paid but not sent yet, so it keeps its link.
        redaction::replace_and_erase_former_recipient(cx, gift, recipient)?;
        add_history_event(cx, gift, arrival::CORRECTED_EVENT);
        return Ok(());
    }
    receive::check_not_expired(cx, gift, gift.state())?;
    if gift.holder_number >= HOLDERS_MAX {
        let text = format!("the gift has gone to {HOLDERS_MAX} addresses, which is the limit");
        return Err(Refusal::from_public_reason("LIMIT_REACHED", text, []).into());
    }
    send_new_link(cx, gift, recipient, secrets, arrival::CORRECTED_EVENT)
}

/// Sends a new link to `recipient`. The old link is invalidated, in case the wrong person received it.
fn send_new_link(
    cx: &mut Context,
    gift: &mut Gift,
    recipient: Party,
    secrets: Option<GiftSecrets>,
    event: &str,
) -> Result<(), DomainError> {
    notify_link_revoked(cx, gift)?;
    let old_link_hash = gift.secrets.as_ref().and_then(|secrets| secrets.link.as_ref()).map(|link| link.hash.clone());
    receive::change_holder(cx, gift, recipient, secrets)?;
    // A link or code that was sent before a restore from backup must stop working too.
    crate::gift::restored::unindex_pre_restore_secrets(cx, gift)?;
    if let Some(old_link_hash) = old_link_hash {
        cx.delete(&keys::gift_link_index(cx.namespace(), &old_link_hash))?;
    }
    add_history_event(cx, gift, event);
    // This notification delivers the new link.
    notify::schedule_on_request(cx, gift, NotificationKind::Arrived).map(drop)
}

/// Notifies the current holder that the link is about to stop working, unless the holder was erased or never reached.
pub(crate) fn notify_link_revoked(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    if !gift.recipient_erased && arrival::link_may_reach_holder(cx, gift)? {
        // KakaoTalk needs an approved template, and this notification has none.
        notify::schedule_excluding_channels(cx, gift, NotificationKind::Withdrawn, Occasion::Step, &[Channel::Kakao])?;
    }
    Ok(())
}
