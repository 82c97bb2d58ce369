//! Accepts and transfers gifts.

use scheduler::domain::DomainError;
use scheduler::planted::{self, Bug};

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::keys;
use crate::base::refusal::Refusal;
use crate::notification::News;

use super::personal_data::scrub;
use super::sending::{arrival, evidence, undelivered};
use super::{Accept, Draw, Gift, Party, State, Transfer, add_event, change_state, find_by, notify, save, validate};

pub(crate) fn accept(cx: &mut Context, command: Accept) -> Result<Answered<Gift>, DomainError> {
    let mut gift = held(cx, &command.link, State::Accepted)?;
    let request = Request::new(RequestKind::Accept, &command.request, &command.link);
    if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
        return Ok(first.again(gift));
    }
    if gift.state() == State::Accepted {
        return Ok(Answered::again(gift));
    }
    in_time(cx, &gift, State::Accepted)?;
    change_state(cx, &mut gift, State::Accepted, arrival::ACCEPTED_EVENT)?;
    arrival::record(cx, &mut gift);
    request.remember(cx, &gift.id, &mut gift.requests)?;
    undelivered::settle(cx, &mut gift)?;
    notify::send(cx, &gift, News::Received)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

pub(crate) fn transfer(cx: &mut Context, command: Transfer) -> Result<Answered<Gift>, DomainError> {
    let mut gift = held(cx, &command.link, State::Sent)?;
    // The digest outlives an erasure, so it leaves out the new recipient.
    let request = Request::new(RequestKind::Transfer, &command.request, &command.link);
    if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
        return Ok(first.again(gift));
    }
    if !gift.state().is_held() {
        return Err(Refusal::wrong_state(gift.state(), State::Sent).into());
    }
    if gift.transferred {
        return Err(Refusal::too_late(gift.state(), gift.state(), "once, and it has been passed on").into());
    }
    let state = gift.state();
    in_time(cx, &gift, state)?;
    let to = command.to.ok_or_else(|| Refusal::invalid("to", "present"))?;
    validate::check_party("to", &to)?;
    if to.gift_channels().is_empty() {
        return Err(Refusal::invalid("to", "a phone number, a Kakao id or an e-mail address").into());
    }
    hand_over(cx, &mut gift, to, command.draw)?;
    gift.transferred = true;
    request.remember(cx, &gift.id, &mut gift.requests)?;
    add_event(cx, &mut gift, arrival::TRANSFERRED_EVENT);
    notify::send(cx, &gift, News::Arrived)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

/// Gives the gift to a new holder, with a new link and code.
pub(super) fn hand_over(cx: &mut Context, gift: &mut Gift, to: Party, draw: Option<Draw>) -> Result<(), DomainError> {
    let drawn = draw.as_ref().and_then(Draw::whole);
    let (Some((link, code)), Some(old)) = (drawn, gift.draw.clone()) else {
        return Err(Refusal::invalid("draw", "a link and a code").into());
    };
    let (new_link, new_code) = (keys::link(cx.namespace(), &link.hash), keys::code(cx.namespace(), &code.hash));
    if cx.raw(&new_link)?.is_some() || cx.raw(&new_code)?.is_some() {
        return Err(Refusal::collision("the code or link").into());
    }
    // Invalidate the old code, which may have been seen. The old link still resolves, so that its page can show what
    // happened, but it no longer controls the gift.
    if let Some((_, code)) = old.whole().filter(|_| !planted::is(Bug::KeepsOldCode)) {
        let code = keys::code(cx.namespace(), &code.hash);
        cx.delete(&code)?;
    }
    cx.put_raw(&new_link, gift.id.as_bytes())?;
    cx.put_raw(&new_code, gift.id.as_bytes())?;
    gift.draw = draw;
    super::restored::draw_replaced(cx, gift)?;
    gift.holder += 1;
    gift.arrived = false;
    scrub::replace_recipient(cx, gift, to)?;
    undelivered::settle(cx, gift)?;
    Ok(())
}

/// Returns the gift of a link that its holder uses. Rejects the link of an earlier holder.
fn held(cx: &mut Context, link: &[u8], wanted: State) -> Result<Gift, DomainError> {
    let mut gift = find_by(cx, &keys::link(cx.namespace(), link), "link")?;
    if !gift.is_current_link(link) {
        return Err(Refusal { wanted: wanted.into(), ..Refusal::stale("link") }.into());
    }
    evidence::link_used(cx, &mut gift)?;
    Ok(gift)
}

/// Rejects an expired gift. Only the time counts, not whether the expiry trigger has run.
pub(super) fn in_time(cx: &Context, gift: &Gift, wanted: State) -> Result<(), Refusal> {
    match gift.state().is_held() && !gift.is_valid_at(cx.now()) {
        true => Err(Refusal::too_late(gift.state(), wanted, "until it expired")),
        false => Ok(()),
    }
}
