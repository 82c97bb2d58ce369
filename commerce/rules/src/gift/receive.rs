//! Accepts and transfers gifts. Both commands find the gift by the hash of its *link*, the recipient's secret URL.

use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};

use super::personal_data::redaction;
use super::sending::{arrival, evidence, undelivered};
use super::{
    Accept, Gift, GiftSecrets, Party, State, Transfer, add_history_event, change_state, notify,
    require_for_update_by_secret, save, validate,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::idempotency::{IdempotentRequest, RequestKind};
use crate::base::keys;
use crate::notification::NotificationKind;

pub(crate) fn accept(cx: &mut Context, command: Accept) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = find_by_current_link(cx, &command.link_hash, State::Accepted)?;
    let request = IdempotentRequest::new(RequestKind::Accept, &command.request_id, &command.link_hash);
    if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
        return Ok(original.replayed_outcome(gift));
    }
    if gift.state() == State::Accepted {
        return Ok(CommandOutcome::replayed(gift));
    }
    check_not_expired(cx, &gift, State::Accepted)?;
    change_state(cx, &mut gift, State::Accepted, arrival::ACCEPTED_EVENT)?;
    arrival::mark_link_arrived(cx, &mut gift);
    request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
    undelivered::clear_link_undelivered_mark(cx, &mut gift)?;
    // `Received` notifies the sender that the gift was accepted.
    notify::schedule(cx, &gift, NotificationKind::Received)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

pub(crate) fn transfer(cx: &mut Context, command: Transfer) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = find_by_current_link(cx, &command.link_hash, State::Sent)?;
    // The request's digest is kept after personal data is erased, so it must not include the new recipient.
    let request = IdempotentRequest::new(RequestKind::Transfer, &command.request_id, &command.link_hash);
    if let Some(original) = request.find_earlier_application(cx, &gift.id, &gift.recent_requests)? {
        return Ok(original.replayed_outcome(gift));
    }
    if !gift.state().is_held_by_recipient() {
        return Err(Refusal::wrong_state(gift.state(), State::Sent).into());
    }
    if gift.transferred {
        // A transfer does not change the state, so the target state is the current one. The text states when the
        // command is allowed.
        return Err(Refusal::too_late(gift.state(), gift.state(), "once, and it has been passed on").into());
    }
    let state = gift.state();
    check_not_expired(cx, &gift, state)?;
    let recipient = command.to.ok_or_else(|| Refusal::invalid("to", "present"))?;
    validate::check_party("to", &recipient)?;
    if recipient.gift_delivery_channels().is_empty() {
        return Err(Refusal::invalid("to", "a phone number, a Kakao id or an e-mail address").into());
    }
    if cx.has(ApplyRule::NameFormerHolder) && !gift.recipient_erased {
        gift.transferred_by = gift.recipient().name.clone();
    }
    change_holder(cx, &mut gift, recipient, command.secrets)?;
    gift.transferred = true;
    request.record_as_applied(cx, &gift.id, &mut gift.recent_requests)?;
    add_history_event(cx, &mut gift, arrival::TRANSFERRED_EVENT);
    // `Arrived` is the notification that brings a recipient the link.
    notify::schedule_on_request(cx, &gift, NotificationKind::Arrived)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

/// Gives the gift to a new holder, with a new link and code.
pub(super) fn change_holder(
    cx: &mut Context,
    gift: &mut Gift,
    recipient: Party,
    secrets: Option<GiftSecrets>,
) -> Result<(), DomainError> {
    // Error messages call the field `secrets` "draw".
    let missing_secrets = || Refusal::invalid("draw", "a link and a code");
    let (link, code) = secrets.as_ref().and_then(GiftSecrets::link_and_code_if_valid).ok_or_else(missing_secrets)?;
    let old_secrets = gift.secrets.clone().ok_or_else(missing_secrets)?;
    let link_key = keys::gift_link_index(cx.namespace(), &link.hash);
    let code_key = keys::gift_code_index(cx.namespace(), &code.hash);
    if cx.get_raw(&link_key)?.is_some() || cx.get_raw(&code_key)?.is_some() {
        return Err(Refusal::secret_collision("the code or link").into());
    }
    // Invalidate the old code, which may have been seen. The old link still resolves, so that its page can show what
    // happened, but it no longer controls the gift.
    if let Some((_, code)) =
        old_secrets.link_and_code_if_valid().filter(|_| !injected_bugs::is_enabled(Bug::KeepsOldCode))
    {
        cx.delete(&keys::gift_code_index(cx.namespace(), &code.hash))?;
    }
    cx.put_raw(&link_key, gift.id.as_bytes())?;
    cx.put_raw(&code_key, gift.id.as_bytes())?;
    gift.secrets = secrets;
    // `restored` handles gifts that were restored from a backup, and may still accept a code from before it.
    super::restored::after_secrets_replaced(cx, gift)?;
    gift.holder_number += 1;
    gift.has_link_arrived = false;
    redaction::replace_and_erase_former_recipient(cx, gift, recipient)?;
    undelivered::clear_link_undelivered_mark(cx, gift)?;
    Ok(())
}

/// Returns the gift with this link hash, and rejects the link of an earlier holder. Using the link proves that it was
/// sent, so a gift in SEND_UNKNOWN becomes SENT. `target_state` is only reported in the rejection.
fn find_by_current_link(cx: &mut Context, link_hash: &[u8], target_state: State) -> Result<Gift, DomainError> {
    let mut gift = require_for_update_by_secret(cx, &keys::gift_link_index(cx.namespace(), link_hash), "link")?;
    if !gift.is_current_link(link_hash) {
        return Err(Refusal { target_state: target_state.into(), ..Refusal::stale_link_or_nonce("link") }.into());
    }
    evidence::handle_link_used(cx, &mut gift)?;
    Ok(gift)
}

/// Rejects an expired gift. Only the time counts, not whether the expiry trigger has run. `target_state` is only
/// reported in the rejection.
pub(super) fn check_not_expired(cx: &Context, gift: &Gift, target_state: State) -> Result<(), Refusal> {
    match gift.state().is_held_by_recipient() && !gift.is_unexpired_at(cx.now()) {
        true => Err(Refusal::too_late(gift.state(), target_state, "until it expired")),
        false => Ok(()),
    }
}
