//! Sending: an executor asks for its turn, tries channels, and says what came of it.
//!
//! A turn is written down before a provider is called, so that whoever comes after a crash knows that a message may be on its way
//! on that channel. Codes and links are drawn before proposing and kept by the first turn; every later one gets the same.
//!
//! Turns are numbered. An executor that lost its work to another may still report what it had found out: that it sent the gift is true
//! whenever it comes, but that a channel refused, that nothing was sent or that nobody knows says nothing about the message of who has
//! the last turn. So these count from the last turn alone. Executors of the first release name no turn, and are believed.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::planted::{self, Bug};
use scheduler::time::{Delay, Timestamp};

use crate::business::Answered;
use crate::context::Context;
use crate::keys;
use crate::ledger::{self, Account};
use crate::notification::{Channel, News};
use crate::product;
use crate::refusal::Refusal;
use crate::text::cut;
use crate::triggers::{self, Planned, Purpose};

use super::record::Attempt;
use super::reserve::plan_send;
use super::{
    BeginSend, Draw, Found, Gift, ResolveSend, SendLater, SendUnknown, SendWork, Sending, Sent, State, Turn, add_event,
    change_state, delivery_reports, find, lifetime, notify, save, settle_attention, start_refund,
};

/// Retries after the first attempt.
const RETRIES_MAX: u32 = 3;
/// Before the first retry; every further one waits four times as long.
const RETRY_AFTER: Delay = Delay::from_secs(5);
/// Between attempts while a provider is down for everybody.
const OUTAGE_PAUSE: Delay = Delay::from_secs(30);
/// How long a gift waits for a provider that is down.
const OUTAGE_MAX: Delay = Delay::from_secs(24 * 3_600);
/// The longest a gifticon can be valid, with the rest of the day it is sent on in any zone.
const VALID_MAX: Delay = Delay::from_days(product::VALID_DAYS_MAX as u64 + 2);
/// When whether a message was sent is asked about.
const FIND_AFTER: Delay = Delay::from_secs(60);

/// The most rounds that sending can take in so many milliseconds, with outages of at most a day in all.
pub fn rounds_within(ms: u64) -> u32 {
    let outages = ms.min(OUTAGE_MAX.as_millis()) / OUTAGE_PAUSE.as_millis();
    2 + RETRIES_MAX + outages as u32
}

pub(crate) fn begin_send(
    cx: &mut Context<'_, '_, '_, '_>,
    command: BeginSend,
) -> Result<Answered<(Gift, Turn)>, DomainError> {
    let mut gift = find(cx, &command.gift)?;
    match gift.state() {
        State::Reserved => first_turn(cx, &mut gift, &command)?,
        State::Sending if planted::is(Bug::DrawsEveryTurn) => gift.draw = Some(draw_anew(cx, &gift, &command)?),
        State::Sending => {}
        _ => return Ok(over(gift)),
    }
    let Some(mut sending) = gift.sending.clone().filter(|sending| sending.round == command.round) else {
        return Ok(over(gift));
    };
    let channels = gift.recipient().gift_channels();
    // Whoever was refused in an earlier turn is told what has begun since, and makes sure.
    let refused = if is_of_last_turn(cx, &sending, command.turn) { command.rejected } else { Vec::new() };
    for rejected in refused {
        let known = sending.rejected.iter().any(|known| known.channel == rejected.channel);
        if !known && channels.contains(&rejected.channel()) {
            let (provider_id, error) = (cut(rejected.provider_id, 128), cut(rejected.error, 128));
            let account = rejected.account && cx.is_corrected();
            let at = cx.now().as_millis();
            sending.rejected.push(Attempt { channel: rejected.channel, at, provider_id, error, account });
        }
    }
    let is_rejected = |channel: Channel| sending.rejected.iter().any(|one| one.channel() == channel);
    // Nobody to send to: the sender passes the link on.
    let channels = if channels.is_empty() { vec![Channel::Unspecified] } else { channels };
    let Some(channel) = channels.into_iter().find(|channel| !is_rejected(*channel)) else {
        if sending.rejected.iter().any(|one| one.account) {
            let turn = Turn { later: true, number: sending.turns, ..Turn::default() };
            sending.begun = None;
            gift.sending = Some(sending);
            save(cx, &mut gift)?;
            return Ok(Answered::now((gift, turn)));
        }
        gift.sending = Some(sending);
        fail(cx, &mut gift, "no channel takes it for this recipient")?;
        return Ok(over(gift));
    };
    let begun = sending.begun.take().filter(|begun| begun.channel() == channel);
    let resumed = begun.is_some();
    if !resumed {
        // What is sent now expires as of now, however long the rounds before took.
        validity(cx, &mut gift, command.expires_at, command.remind_at)?;
    }
    let begun = begun.unwrap_or(Attempt { channel: channel.into(), at: cx.now().as_millis(), ..Attempt::default() });
    let begun_at = begun.at;
    sending.begun = Some(begun);
    if cx.is_corrected() {
        sending.turns = sending.turns.saturating_add(1);
    }
    let number = sending.turns;
    gift.sending = Some(sending);
    save(cx, &mut gift)?;
    let turn = Turn { channel: channel.into(), resumed, begun_at, over: false, gift: None, number, later: false };
    Ok(Answered::now((gift, turn)))
}

/// Until when the gift can be used if it is sent now.
fn validity(
    cx: &Context<'_, '_, '_, '_>,
    gift: &mut Gift,
    expires_at: u64,
    remind_at: Vec<u64>,
) -> Result<(), Refusal> {
    let at = Timestamp::from_millis(expires_at);
    let within = at > cx.now() && at <= cx.now().after(VALID_MAX);
    let in_order = remind_at.is_sorted() && remind_at.iter().all(|at| *at < expires_at);
    if !within || !in_order || remind_at.len() > 8 {
        return Err(Refusal::invalid(
            "expires_at",
            "after now, at most 3,652 days, and after each of at most 8 reminders",
        ));
    }
    gift.expires_at = expires_at;
    gift.remind_at = remind_at;
    Ok(())
}

/// From now on the gift has a code.
fn first_turn(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift, command: &BeginSend) -> Result<(), DomainError> {
    if command.round != 1 {
        return Err(Refusal::invalid("round", "1: it was never tried to be sent").into());
    }
    if cx.now() < Timestamp::from_millis(gift.send_at) {
        return Err(Refusal::invalid("gift", "one whose moment to be sent has come").into());
    }
    gift.draw = Some(draw_anew(cx, gift, command)?);
    gift.holder = 1;
    gift.sending = Some(Sending { round: command.round, ..Sending::default() });
    change_state(cx, gift, State::Sending, "a gifticon was drawn, it is being sent")?;
    ledger::post(cx, &gift.id, Account::Held, Account::InTransit, gift.price())
}

/// Makes what was drawn the gift's, if nobody has it.
fn draw_anew(cx: &mut Context<'_, '_, '_, '_>, gift: &Gift, command: &BeginSend) -> Result<Draw, DomainError> {
    let drawn = command.draw.as_ref().and_then(|draw| Some((draw, draw.whole()?)));
    let Some((draw, (link, code))) = drawn else {
        return Err(Refusal::invalid("draw", "a link and a code").into());
    };
    let (link, code) = (keys::link(cx.namespace(), &link.hash), keys::code(cx.namespace(), &code.hash));
    if cx.raw(&link)?.is_some() || cx.raw(&code)?.is_some() {
        return Err(Refusal::collision("the code or link").into());
    }
    cx.put_raw(&link, gift.id.as_bytes())?;
    cx.put_raw(&code, gift.id.as_bytes())?;
    Ok(draw.clone())
}

fn over(gift: Gift) -> Answered<(Gift, Turn)> {
    Answered::now((gift, Turn { over: true, ..Turn::default() }))
}

/// The gift, when it is being sent in this round; else the answer, for there is nothing left to do.
fn in_round(cx: &Context<'_, '_, '_, '_>, id: &str, round: u32) -> Result<Result<Gift, Answered<Gift>>, DomainError> {
    let gift = find(cx, id)?;
    let current = gift.sending.as_ref().is_some_and(|sending| sending.round == round);
    Ok(if gift.state() == State::Sending && current { Ok(gift) } else { Err(Answered::again(gift)) })
}

/// Whether what is said of this turn counts: nobody has begun another since.
fn is_of_last_turn(cx: &Context<'_, '_, '_, '_>, sending: &Sending, turn: u32) -> bool {
    !cx.is_corrected() || turn == 0 || turn == sending.turns
}

/// Refuses what is said of an earlier turn: taken for a repetition it would end the trigger of whoever has the last one.
fn in_last_turn(cx: &Context<'_, '_, '_, '_>, gift: &Gift, turn: u32) -> Result<(), Refusal> {
    match gift.sending.as_ref().is_none_or(|sending| is_of_last_turn(cx, sending, turn)) {
        true => Ok(()),
        false => Err(Refusal::invalid("turn", "the last one that was given out")),
    }
}

/// What was never begun cannot have been sent.
fn has_begun(gift: &Gift) -> Result<(), Refusal> {
    match gift.sending.as_ref().is_some_and(|sending| sending.begun.is_some()) {
        true => Ok(()),
        false => Err(Refusal::invalid("round", "one in which sending has begun")),
    }
}

pub(crate) fn sent(cx: &mut Context<'_, '_, '_, '_>, command: Sent) -> Result<Answered<Gift>, DomainError> {
    match in_round(cx, &command.gift, command.round)? {
        Ok(mut gift) => {
            has_begun(&gift)?;
            has_arrived(cx, &mut gift, command.channel(), command.provider_id)?;
            Ok(Answered::now(gift))
        }
        Err(reply) => Ok(reply),
    }
}

fn has_arrived(
    cx: &mut Context<'_, '_, '_, '_>,
    gift: &mut Gift,
    channel: Channel,
    provider_id: String,
) -> Result<(), DomainError> {
    let (at, provider_id) = (cx.now().as_millis(), cut(provider_id, 128));
    let attempt = Attempt { channel: channel.into(), at, provider_id: provider_id.clone(), ..Attempt::default() };
    let sending = gift.sending.get_or_insert_default();
    sending.begun = None;
    sending.sent = Some(attempt);
    change_state(cx, gift, State::Sent, &format!("sent by {}", channel.name()))?;
    super::outcomes::count(cx, State::Sent)?;
    ledger::post(cx, &gift.id, Account::InTransit, Account::Delivered, gift.price())?;
    settle_attention(cx, gift)?;
    lifetime::plan_next(cx, gift, 0)?;
    delivery_reports::schedule_check(cx, gift, channel, &provider_id)?;
    let news = if channel == Channel::Unspecified { News::PassOn } else { News::Sent };
    notify::send(cx, gift, news)?;
    save(cx, gift)
}

pub(crate) fn send_later(cx: &mut Context<'_, '_, '_, '_>, command: SendLater) -> Result<Answered<Gift>, DomainError> {
    let mut gift = match in_round(cx, &command.gift, command.round)? {
        Ok(gift) => gift,
        Err(reply) => return Ok(reply),
    };
    in_last_turn(cx, &gift, command.turn)?;
    let mut sending = gift.sending.take().unwrap_or_default();
    sending.begun = None;
    // What refused it for good is not tried again; what refused everybody may be mended.
    sending.rejected.retain(|one| !one.account);
    gift.trouble = cut(command.error, 256);
    let now = cx.now();
    let goes_on = command.outage && sending.waiting_since != 0;
    let pause = if command.outage {
        if sending.waiting_since == 0 {
            sending.waiting_since = now.as_millis();
        }
        if now.since(Timestamp::from_millis(sending.waiting_since)) > OUTAGE_MAX {
            gift.sending = Some(sending);
            fail(cx, &mut gift, "the provider was down for a day")?;
            return Ok(Answered::now(gift));
        }
        OUTAGE_PAUSE
    } else {
        sending.waiting_since = 0;
        sending.failures += 1;
        if sending.failures > RETRIES_MAX {
            gift.sending = Some(sending);
            fail(cx, &mut gift, "it could not be sent, four times")?;
            return Ok(Answered::now(gift));
        }
        Delay::from_millis(RETRY_AFTER.as_millis() << (2 * (sending.failures - 1)))
    };
    sending.round += 1;
    let asked = Delay::from_millis(command.after_ms.min(Delay::from_secs(3_600).as_millis()));
    let (due, round) = (now.after(pause.max(asked)), sending.round);
    gift.sending = Some(sending);
    // Once for an outage, which may take thousands of rounds.
    if !goes_on {
        add_event(
            cx,
            &mut gift,
            if command.outage { "a provider is down, it waits" } else { "not sent, it is tried again" },
        );
    }
    plan_send(cx, &mut gift, due, round)?;
    save(cx, &mut gift)?;
    Ok(Answered::now(gift))
}

pub(crate) fn send_unknown(
    cx: &mut Context<'_, '_, '_, '_>,
    command: SendUnknown,
) -> Result<Answered<Gift>, DomainError> {
    match in_round(cx, &command.gift, command.round)? {
        Ok(mut gift) => {
            in_last_turn(cx, &gift, command.turn)?;
            has_begun(&gift)?;
            gift.trouble = cut(command.error, 256);
            mark_unknown(cx, &mut gift)?;
            Ok(Answered::now(gift))
        }
        Err(reply) => Ok(reply),
    }
}

/// Nobody knows whether it was sent: the provider is asked, then a human.
fn mark_unknown(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift) -> Result<(), DomainError> {
    change_state(cx, gift, State::SendUnknown, "it may have been sent")?;
    super::outcomes::count(cx, State::SendUnknown)?;
    let round = gift.sending.as_ref().map_or(0, |sending| sending.round);
    let due = cx.now().after(FIND_AFTER);
    triggers::plan(
        cx,
        Planned {
            subject: &gift.id,
            purpose: Purpose::Find,
            topic: triggers::GIFT_FIND,
            due,
            local: None,
            payload: SendWork { gift: gift.id.clone(), round, ..SendWork::default() }.encode_to_vec(),
            class: Class::Normal,
            retry: triggers::retry(20, 5_000, 600_000),
        },
    )?;
    save(cx, gift)
}

pub(crate) fn resolve_send(
    cx: &mut Context<'_, '_, '_, '_>,
    command: ResolveSend,
) -> Result<Answered<Gift>, DomainError> {
    let mut gift = find(cx, &command.gift)?;
    if gift.state() != State::SendUnknown {
        let wanted = if command.found() == Found::Sent { State::Sent } else { State::Failed };
        // What a provider says may be about a message that it took; a human is told.
        return match command.by.as_str() {
            "provider" => delivery_reports::apply_report(cx, gift, &command),
            _ => Err(Refusal::wrong_state(gift.state(), wanted).into()),
        };
    }
    let channel = gift.sending.as_ref().and_then(|sending| sending.begun.as_ref()).map(Attempt::channel);
    match command.found() {
        Found::Sent => {
            add_event(cx, &mut gift, &format!("{} says that it was sent", cx.truncate(command.by, 64)));
            has_arrived(cx, &mut gift, channel.unwrap_or(Channel::Unspecified), command.provider_id)?;
        }
        Found::NotSent => {
            add_event(cx, &mut gift, &format!("{} says that it was not sent", cx.truncate(command.by, 64)));
            fail(cx, &mut gift, "it was not sent")?;
        }
        Found::Nothing => gift = super::needs_attention(cx, &command.gift, "nobody knows whether it was sent")?,
    }
    Ok(Answered::now(gift))
}

/// Every attempt to send it was given up: executors died over it.
pub(super) fn dead_lettered(cx: &mut Context<'_, '_, '_, '_>, mut gift: Gift) -> Result<(), DomainError> {
    gift.trouble = "every attempt to send it was given up".to_owned();
    let begun = gift.sending.as_ref().is_some_and(|sending| sending.begun.is_some());
    match gift.state() {
        State::Reserved => fail(cx, &mut gift, "nobody could begin to send it"),
        State::Sending if begun => mark_unknown(cx, &mut gift),
        State::Sending => fail(cx, &mut gift, "nobody could send it"),
        _ => Ok(()),
    }
}

/// It is not sent and will not be: the money goes back, and the sender is told.
fn fail(cx: &mut Context<'_, '_, '_, '_>, gift: &mut Gift, why: &str) -> Result<(), DomainError> {
    let from = if gift.state() == State::Reserved { Account::Held } else { Account::InTransit };
    if gift.trouble.is_empty() {
        gift.trouble = why.to_owned();
    }
    change_state(cx, gift, State::Failed, why)?;
    super::outcomes::count(cx, State::Failed)?;
    if let Some((link, code)) = gift.draw.as_ref().and_then(super::Draw::whole) {
        let (link, code) = (keys::link(cx.namespace(), &link.hash), keys::code(cx.namespace(), &code.hash));
        cx.delete(&link)?;
        cx.delete(&code)?;
    }
    settle_attention(cx, gift)?;
    start_refund(cx, gift, from, "the gift could not be sent")?;
    notify::send(cx, gift, News::Failed)?;
    save(cx, gift)
}
