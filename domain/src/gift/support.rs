//! The commands of customer support for a gift: resend its link, correct its recipient's number, or refund it.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::time::Delay;
use scheduler::upgrade::{LEVEL_0_3, LEVEL_0_4};

use super::sending::{arrival, redirect, undelivered};
use super::{
    Correction, Gift, State, add_event, change_state, expect_version, find, notify, receive, save, settle_attention,
    start_refund,
};
use crate::base::business::{Answered, Business};
use crate::base::context::Context;
use crate::base::idempotency::{Request, RequestKind};
use crate::base::refusal::{Detail, Refusal};
use crate::base::triggers;
use crate::ledger::Account;
use crate::notification::{Channel, News};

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
    #[prost(oneof = "SupportKind", tags = "4, 5, 6")]
    pub kind: Option<SupportKind>,
    /// The new link and code for a resend, if the gift has a lost link.
    #[prost(message, optional, tag = "10")]
    pub draw: Option<super::Draw>,
}

/// The action of a [`SupportCommand`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum SupportKind {
    /// Sends the current link to its holder again.
    #[prost(message, tag = "4")]
    Resend(()),
    /// Cancels the gift and starts its refund.
    #[prost(message, tag = "5")]
    Refund(()),
    /// Gives the gift another phone number, and sends a new link there if it was sent. Needs feature level 4.
    #[prost(message, tag = "6")]
    Correct(Correction),
}

impl Business for Support {
    const NUMBER: u32 = 13;
    const LEVEL: u32 = LEVEL_0_3;
    type Command = SupportCommand;
    type Answer = Gift;

    fn apply(cx: &mut Context, command: SupportCommand) -> Result<Answered<Gift>, DomainError> {
        let is_known = |kind: &SupportKind| cx.level() >= LEVEL_0_4 || !matches!(kind, SupportKind::Correct(_));
        let Some(kind) = command.kind.filter(is_known) else {
            return Err(DomainError::Halt("a support command that this build does not know".to_owned()));
        };
        let request = match &kind {
            SupportKind::Resend(()) => Request::new(RequestKind::ResendGift, &command.request, &()),
            SupportKind::Refund(()) => Request::new(RequestKind::RefundGift, &command.request, &()),
            SupportKind::Correct(to) => Request::new(RequestKind::CorrectGift, &command.request, &to.checksum),
        };
        let mut gift = find(cx, &command.gift)?;
        if let Some(first) = request.decided(cx, &gift.id, &gift.requests)? {
            return Ok(first.again(without_secrets(gift)));
        }
        expect_version(&gift, command.expected_version)?;
        match kind {
            SupportKind::Resend(()) => {
                if gift.has_lost_link() && gift.state().is_held() {
                    super::restored::renew(cx, &mut gift, command.draw.as_ref())?;
                }
                resend(cx, &mut gift)?;
            }
            SupportKind::Refund(()) => refund(cx, &mut gift)?,
            SupportKind::Correct(to) => correct(cx, &mut gift, to)?,
        }
        request.remember(cx, &gift.id, &mut gift.requests)?;
        save(cx, &mut gift)?;
        Ok(Answered::now(without_secrets(gift)))
    }
}

fn resend(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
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

fn correct(cx: &mut Context, gift: &mut Gift, to: Correction) -> Result<(), DomainError> {
    let why = match gift.state() {
        // The lost cluster may have sent the link to the old number, so the new number needs another one.
        State::Reserved if gift.restored_at != 0 => {
            super::restored::send_anew(cx, gift, cx.now().as_millis())?;
            return redirect::correct(cx, gift, to);
        }
        State::Reserved | State::Sent => return redirect::correct(cx, gift, to),
        // The holder has inherited the state with a transfer, and the link was not delivered.
        State::Accepted if undelivered::is_marked(gift) && !arrival::is_proven(cx, gift) => {
            return redirect::correct(cx, gift, to);
        }
        _ => "only the number of a RESERVED or SENT gift can be corrected",
    };
    Err(wrong_state(gift, State::Sent, why).into())
}

/// The link and the code still lead to the gift, as after an expiry. So its page can show what happened, and a shop's
/// attempt is rejected for the state instead of counting as a guessed code.
fn refund(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.state().is_held() {
        return Err(wrong_state(gift, State::Cancelled, "only a SENT or ACCEPTED gift can be refunded").into());
    }
    redirect::notify_withdrawal(cx, gift)?;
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
