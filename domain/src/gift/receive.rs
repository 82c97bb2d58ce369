//! Accepts and transfers gifts. Both commands find the gift by the hash of its *link*, the recipient's secret URL. The
//! *holder* is the person who has the current link.

use scheduler::domain::DomainError;
use scheduler::planted::{self, Bug};

use crate::base::business::CommandOutcome;
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::keys;
use crate::base::refusal::Refusal;
use crate::notification::NotificationKind;

use super::personal_data::scrub;
use super::sending::{arrival, evidence, undelivered};
use super::{
    Accept, Gift, GiftSecrets, Party, State, Transfer, add_event, change_state, find_by_secret, notify, save, validate,
};

pub(crate) fn accept(cx: &mut Context, command: Accept) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = find_by_current_link(cx, &command.link, State::Accepted)?;
    let request = Request::new(RequestKind::Accept, &command.request, &command.link);
    if let Some(original) = request.find_original(cx, &gift.id, &gift.requests)? {
        return Ok(original.replay(gift));
    }
    if gift.state() == State::Accepted {
        return Ok(CommandOutcome::replayed(gift));
    }
    check_not_expired(cx, &gift, State::Accepted)?;
    change_state(cx, &mut gift, State::Accepted, arrival::ACCEPTED_EVENT)?;
    arrival::record(cx, &mut gift);
    request.remember(cx, &gift.id, &mut gift.requests)?;
    undelivered::clear_mark(cx, &mut gift)?;
    notify::send(cx, &gift, NotificationKind::Received)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

pub(crate) fn transfer(cx: &mut Context, command: Transfer) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = find_by_current_link(cx, &command.link, State::Sent)?;
    // The request's digest is kept after personal data is erased, so it must not include the new recipient.
    let request = Request::new(RequestKind::Transfer, &command.request, &command.link);
    if let Some(original) = request.find_original(cx, &gift.id, &gift.requests)? {
        return Ok(original.replay(gift));
    }
    if !gift.state().is_held() {
        return Err(Refusal::wrong_state(gift.state(), State::Sent).into());
    }
    if gift.transferred {
        return Err(Refusal::too_late(gift.state(), gift.state(), "once, and it has been passed on").into());
    }
    let state = gift.state();
    check_not_expired(cx, &gift, state)?;
    let recipient = command.to.ok_or_else(|| Refusal::invalid("to", "present"))?;
    validate::check_party("to", &recipient)?;
    if recipient.gift_channels().is_empty() {
        return Err(Refusal::invalid("to", "a phone number, a Kakao id or an e-mail address").into());
    }
    change_holder(cx, &mut gift, recipient, command.secrets)?;
    gift.transferred = true;
    request.remember(cx, &gift.id, &mut gift.requests)?;
    add_event(cx, &mut gift, arrival::TRANSFERRED_EVENT);
    // `Arrived` is the notification that brings a recipient the link.
    notify::send(cx, &gift, NotificationKind::Arrived)?;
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
    let missing_secrets = || Refusal::invalid("draw", "a link and a code");
    let (link, code) = secrets.as_ref().and_then(GiftSecrets::link_and_code).ok_or_else(missing_secrets)?;
    let old_secrets = gift.secrets.clone().ok_or_else(missing_secrets)?;
    let link_key = keys::link(cx.namespace(), &link.hash);
    let code_key = keys::code(cx.namespace(), &code.hash);
    if cx.get_raw(&link_key)?.is_some() || cx.get_raw(&code_key)?.is_some() {
        return Err(Refusal::collision("the code or link").into());
    }
    // Invalidate the old code, which may have been seen. The old link still resolves, so that its page can show what
    // happened, but it no longer controls the gift.
    if let Some((_, code)) = old_secrets.link_and_code().filter(|_| !planted::is(Bug::KeepsOldCode)) {
        cx.delete(&keys::code(cx.namespace(), &code.hash))?;
    }
    cx.put_raw(&link_key, gift.id.as_bytes())?;
    cx.put_raw(&code_key, gift.id.as_bytes())?;
    gift.secrets = secrets;
    super::restored::after_secrets_replaced(cx, gift)?;
    gift.holder += 1;
    gift.arrived = false;
    scrub::replace_recipient(cx, gift, recipient)?;
    undelivered::clear_mark(cx, gift)?;
    Ok(())
}

/// Returns the gift with this link hash, and rejects the link of an earlier holder. Using the link proves that it was
/// sent, so a gift in SEND_UNKNOWN becomes SENT.
fn find_by_current_link(cx: &mut Context, link: &[u8], wanted: State) -> Result<Gift, DomainError> {
    let mut gift = find_by_secret(cx, &keys::link(cx.namespace(), link), "link")?;
    if !gift.is_current_link(link) {
        return Err(Refusal { wanted: wanted.into(), ..Refusal::stale("link") }.into());
    }
    evidence::handle_link_used(cx, &mut gift)?;
    Ok(gift)
}

/// Rejects an expired gift. Only the time counts, not whether the expiry trigger has run.
pub(super) fn check_not_expired(cx: &Context, gift: &Gift, wanted: State) -> Result<(), Refusal> {
    match gift.state().is_held() && !gift.is_valid_at(cx.now()) {
        true => Err(Refusal::too_late(gift.state(), wanted, "until it expired")),
        false => Ok(()),
    }
}
