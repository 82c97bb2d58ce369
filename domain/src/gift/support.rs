//! The commands of customer support for a gift that its recipient holds: resend its link, or refund it.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::time::Delay;
use scheduler::upgrade::LEVEL_CONTROL;

use super::{
    Gift, State, add_event, change_state, expect_version, find, notify, receive, save, settle_attention, start_refund,
    undelivered,
};
use crate::business::{Answered, Business};
use crate::context::Context;
use crate::idempotency::{Request, RequestKind};
use crate::ledger::Account;
use crate::notification::{Channel, News};
use crate::refusal::{Detail, Refusal};
use crate::triggers;

/// The most resends of one gift within [`RESEND_WINDOW`].
const RESENDS_MAX: usize = 3;
const RESEND_WINDOW: Delay = Delay::from_days(1);

/// The business of [`SupportCommand`]. It answers with the gift, without its link and code.
#[derive(Clone, Copy, Debug)]
pub struct Support;

/// A command of [`Support`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SupportCommand {
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    /// 0 matches any version.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    #[prost(oneof = "SupportKind", tags = "4, 5")]
    pub kind: Option<SupportKind>,
}

/// The action of a [`SupportCommand`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Oneof)]
pub enum SupportKind {
    /// Sends the current link to its holder again.
    #[prost(message, tag = "4")]
    Resend(()),
    /// Cancels the gift and starts its refund.
    #[prost(message, tag = "5")]
    Refund(()),
}

impl Business for Support {
    const NUMBER: u32 = 13;
    const LEVEL: u32 = LEVEL_CONTROL;
    type Command = SupportCommand;
    type Answer = Gift;

    fn apply(cx: &mut Context<'_, '_, '_, '_>, command: SupportCommand) -> Result<Answered<Gift>, DomainError> {
        let Some(kind) = command.kind else {
            return Err(DomainError::Halt("a support command that this build does not know".to_owned()));
        };
        let asked = match kind {
            SupportKind::Resend(()) => RequestKind::ResendGift,
            SupportKind::Refund(()) => RequestKind::RefundGift,
        };
        let mut gift = find(cx, &command.gift)?;
        let request = Request::new(asked, &command.request, &());
        if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
            return Ok(first.again(without_secrets(gift)));
        }
        expect_version(&gift, command.expected_version)?;
        match kind {
            SupportKind::Resend(()) => resend(cx, &mut gift)?,
            SupportKind::Refund(()) => refund(cx, &mut gift)?,
        }
        request.remember(cx, &gift.id, &mut gift.requests)?;
        save(cx, &mut gift)?;
        Ok(Answered::now(without_secrets(gift)))
    }
}

fn resend(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.state().is_held() {
        return Err(wrong_state(gift, State::Sent, "only a SENT or ACCEPTED gift can be resent").into());
    }
    receive::in_time(cx, gift, gift.state())?;
    let (now, window) = (cx.now().as_millis(), RESEND_WINDOW.as_millis());
    gift.resent_at.retain(|at| at + window > now);
    if gift.resent_at.len() >= RESENDS_MAX {
        let text = format!("the link was resent {RESENDS_MAX} times in the last 24 hours, which is the limit");
        return Err(Refusal::named("LIMIT_REACHED", text, [Detail::at("retryAt", gift.resent_at[0] + window)]).into());
    }
    // The link takes the same way as the first time: to the recipient without push, or to the sender to forward.
    let is_scheduled = if gift.recipient().gift_channels().is_empty() {
        notify::send(cx, gift, News::PassOn)?
    } else {
        notify::send_except(cx, gift, News::Arrived, &[Channel::Push])?
    };
    if !is_scheduled {
        return Err(wrong_state(gift, State::Sent, "neither its recipient nor its sender has an address").into());
    }
    gift.resent_at.push(now);
    add_event(cx, gift, "its link is sent again");
    Ok(())
}

/// The link and the code still lead to the gift, as after an expiry. So its page can show what happened, and a shop's
/// attempt is rejected for the state instead of counting as a guessed code.
fn refund(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.state().is_held() {
        return Err(wrong_state(gift, State::Cancelled, "only a SENT or ACCEPTED gift can be refunded").into());
    }
    change_state(cx, gift, State::Cancelled, "cancelled by the seller after it was sent")?;
    let clock = std::mem::take(&mut gift.clock_trigger);
    triggers::drop_quietly(cx, &clock)?;
    undelivered::settle(cx, gift)?;
    settle_attention(cx, gift)?;
    start_refund(cx, gift, Account::Delivered, "the seller cancelled the gift").map(drop)
}

/// Like [`Refusal::wrong_state`], whose text would be untrue here: a RESERVED gift can become SENT or CANCELLED.
fn wrong_state(gift: &Gift, wanted: State, why: &str) -> Refusal {
    let state = gift.state().name();
    let details = [Detail::text("state", state), Detail::text("wanted", wanted.name())];
    Refusal::named("WRONG_STATE", format!("the gift is {state}; {why}"), details)
}

fn without_secrets(gift: Gift) -> Gift {
    Gift { draw: None, requests: Vec::new(), ..gift }
}
