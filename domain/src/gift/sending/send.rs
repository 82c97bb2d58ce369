//! Sends gifts. An executor asks for a *turn*, which is one attempt on one channel, and reports its result.
//!
//! The turn is stored before the provider is called, so that after a crash the next executor knows that a message may
//! be in flight on that channel. Codes and links are generated before proposing. The first turn stores them, and every
//! later turn gets the same ones.
//!
//! Turns are numbered, because an executor that lost its lease may still report. A report that the gift was sent is
//! always true. A report of a rejection, a failure or an unknown result says nothing about the message of a later turn,
//! so it counts only for the newest turn. Executors of the first release give no turn number, and their reports always
//! count.
//!
//! A request whose response was lost is repeated with the same nonce, and gets the same turn if that is still the
//! newest. Its executor has sent nothing in it, so the loss of a leader leaves no gift in doubt.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::planted::{self, Bug};
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::{LEVEL_0_4, LEVEL_0_5};

use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::keys;
use crate::base::refusal::Refusal;
use crate::base::text::cut;
use crate::base::triggers::{self, Planned, Purpose};
use crate::ledger::{self, Account};
use crate::notification::{Channel, News};
use crate::product;

use super::channels::passed_over;
use super::{delivery_reports, evidence};
use crate::gift::record::Attempt;
use crate::gift::reserve::plan_send;
use crate::gift::{
    BeginSend, Draw, Found, Gift, ResolveSend, SendLater, SendUnknown, SendWork, Sending, Sent, State, Turn, add_event,
    change_state, find, lifetime, notify, save, settle_attention, start_refund,
};

/// The number of retries after the first attempt.
const RETRIES_MAX: u32 = 3;
/// The pause before the first retry. Each further pause is four times as long.
const RETRY_AFTER: Delay = Delay::from_secs(5);
/// The pause between attempts during a provider outage.
const OUTAGE_PAUSE: Delay = Delay::from_secs(30);
/// How long a gift waits for a provider that is down.
pub(super) const OUTAGE_MAX: Delay = Delay::from_secs(24 * 3_600);
/// The longest validity of a gifticon, including the rest of the day of sending in any time zone.
const VALID_MAX: Delay = Delay::from_days(product::VALID_DAYS_MAX as u64 + 2);
/// The delay before the provider is asked whether a message was sent.
const FIND_AFTER: Delay = Delay::from_secs(60);

/// The event of the first turn.
pub(crate) const BEGUN_EVENT: &str = "a gifticon was drawn, it is being sent";

/// Returns the event of a message that a provider has accepted.
pub(crate) fn sent_event(channel: Channel) -> String {
    format!("sent by {}", channel.name())
}

/// Returns the most rounds that sending can take in `ms` milliseconds, with at most a day of outages in total.
pub fn rounds_within(ms: u64) -> u32 {
    let outages = ms.min(OUTAGE_MAX.as_millis()) / OUTAGE_PAUSE.as_millis();
    2 + RETRIES_MAX + outages as u32
}

pub(crate) fn begin_send(cx: &mut Context, command: BeginSend) -> Result<Answered<(Gift, Turn)>, DomainError> {
    let mut gift = find(cx, &command.gift)?;
    let is_in_round = gift.sending.as_ref().is_some_and(|sending| sending.round == command.round);
    match gift.state() {
        State::Reserved => first_turn(cx, &mut gift, &command)?,
        State::Sending if planted::is(Bug::DrawsEveryTurn) => gift.draw = Some(draw_anew(cx, &gift, &command)?),
        State::Sending if gift.has_lost_link() && is_in_round => {
            crate::gift::restored::replace_lost(cx, &mut gift, command.draw.as_ref())?;
        }
        State::Sending => {}
        _ => return Ok(over(gift)),
    }
    let Some(mut sending) = gift.sending.clone().filter(|sending| sending.round == command.round) else {
        return Ok(over(gift));
    };
    let nonce = if cx.level() >= LEVEL_0_4 { command.nonce } else { 0 };
    if let Some(begun) = sending.begun.as_ref().filter(|_| nonce != 0 && nonce == sending.nonce) {
        let (channel, begun_at, resumed) = (begun.channel, begun.at, sending.was_resumed);
        let turn = Turn { channel, begun_at, resumed, number: sending.turns, ..Turn::default() };
        return Ok(Answered::again((gift, turn)));
    }
    let channels = gift.recipient().gift_channels();
    let without_provider: Vec<Channel> = command.without_provider().filter(|_| cx.level() >= LEVEL_0_4).collect();
    // Ignore rejections from an earlier turn. That executor gets the attempt that has begun since, and checks it.
    let refused = if is_of_last_turn(cx, &sending, command.turn) { command.rejected } else { Vec::new() };
    for rejected in refused {
        let known = sending.rejected.iter().any(|known| known.channel == rejected.channel);
        if !known && channels.contains(&rejected.channel()) {
            let (provider_id, error) = (cut(rejected.provider_id, 128), cut(rejected.error, 128));
            let account = rejected.account && cx.has_level_0_2();
            let at = cx.now().as_millis();
            sending.rejected.push(Attempt { channel: rejected.channel, at, provider_id, error, account });
        }
    }
    gift.sending = Some(sending.clone());
    let next = gift.next_channel(&without_provider);
    sending.rejected.extend(next.passed_over.into_iter().map(|channel| passed_over(channel, cx.now().as_millis())));
    let Some(channel) = next.channel else {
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
        // The validity starts now, however long the earlier rounds took.
        check_validity(cx, command.expires_at, &command.remind_at)?;
        (gift.expires_at, gift.remind_at) = (command.expires_at, command.remind_at);
    }
    let begun = begun.unwrap_or(Attempt { channel: channel.into(), at: cx.now().as_millis(), ..Attempt::default() });
    let begun_at = begun.at;
    sending.begun = Some(begun);
    if cx.level() >= LEVEL_0_5 {
        sending.first_nonce = if resumed { sending.nonce_of_attempt() } else { 0 };
    }
    (sending.nonce, sending.was_resumed) = (nonce, resumed && nonce != 0);
    if cx.has_level_0_2() {
        sending.turns = sending.turns.saturating_add(1);
    }
    let number = sending.turns;
    gift.sending = Some(sending);
    save(cx, &mut gift)?;
    let turn = Turn { channel: channel.into(), resumed, begun_at, over: false, gift: None, number, later: false };
    Ok(Answered::now((gift, turn)))
}

/// Validates the expiry and the reminders of a gift that is sent now.
pub(crate) fn check_validity(cx: &Context, expires_at: u64, remind_at: &[u64]) -> Result<(), Refusal> {
    let at = Timestamp::from_millis(expires_at);
    let within = at > cx.now() && at <= cx.now().after(VALID_MAX);
    let in_order = remind_at.is_sorted() && remind_at.iter().all(|at| *at < expires_at);
    if !within || !in_order || remind_at.len() > 8 {
        return Err(Refusal::invalid(
            "expires_at",
            "after now, at most 3,652 days, and after each of at most 8 reminders",
        ));
    }
    Ok(())
}

/// Gives the gift its link and code, and moves it to SENDING.
fn first_turn(cx: &mut Context, gift: &mut Gift, command: &BeginSend) -> Result<(), DomainError> {
    if command.round != 1 {
        return Err(Refusal::invalid("round", "1: it was never tried to be sent").into());
    }
    if cx.now() < Timestamp::from_millis(gift.send_at) {
        return Err(Refusal::invalid("gift", "one whose moment to be sent has come").into());
    }
    gift.draw = Some(draw_anew(cx, gift, command)?);
    gift.holder = 1;
    gift.sending = Some(Sending { round: command.round, ..Sending::default() });
    change_state(cx, gift, State::Sending, BEGUN_EVENT)?;
    ledger::post(cx, &gift.id, Account::Held, Account::InTransit, gift.price())
}

/// Indexes the command's link and code for this gift. Rejects them if another gift has one of them.
fn draw_anew(cx: &mut Context, gift: &Gift, command: &BeginSend) -> Result<Draw, DomainError> {
    let Some(draw) = command.draw.as_ref().filter(|draw| draw.whole().is_some()) else {
        return Err(Refusal::invalid("draw", "a link and a code").into());
    };
    if claim(cx, &gift.id, draw)? { Ok(draw.clone()) } else { Err(Refusal::collision("the code or link").into()) }
}

/// Indexes a link and a code for a gift. Returns false if one of them is invalid or belongs to another gift.
pub(crate) fn claim(cx: &mut Context, id: &str, draw: &Draw) -> Result<bool, DomainError> {
    let Some((link, code)) = draw.whole() else { return Ok(false) };
    let (link, code) = (keys::link(cx.namespace(), &link.hash), keys::code(cx.namespace(), &code.hash));
    if cx.raw(&link)?.is_some() || cx.raw(&code)?.is_some() {
        return Ok(false);
    }
    cx.put_raw(&link, id.as_bytes())?;
    cx.put_raw(&code, id.as_bytes())?;
    Ok(true)
}

/// Removes a link and a code from the indexes.
pub(crate) fn release(cx: &mut Context, draw: &Draw) -> Result<(), DomainError> {
    let Some((link, code)) = draw.whole() else { return Ok(()) };
    cx.delete(&keys::link(cx.namespace(), &link.hash))?;
    cx.delete(&keys::code(cx.namespace(), &code.hash))
}

fn over(gift: Gift) -> Answered<(Gift, Turn)> {
    Answered::now((gift, Turn { over: true, ..Turn::default() }))
}

/// Returns the gift if it is being sent in this round. Otherwise the inner error is the answer to the outdated report.
fn in_round(cx: &mut Context, id: &str, round: u32) -> Result<Result<Gift, Answered<Gift>>, DomainError> {
    let gift = find(cx, id)?;
    // After a restore, an executor may report on a turn that this cluster has forgotten. Ignoring that report would
    // complete the trigger, and nothing would ever send the gift.
    let is_ahead = match gift.state() {
        State::Reserved => true,
        State::Sending => gift.sending.as_ref().is_some_and(|sending| sending.round < round),
        _ => false,
    };
    if is_ahead && cx.level() >= LEVEL_0_4 {
        return Err(Refusal::invalid("round", "one in which sending has begun").into());
    }
    let current = gift.sending.as_ref().is_some_and(|sending| sending.round == round);
    Ok(if gift.state() == State::Sending && current { Ok(gift) } else { Err(Answered::again(gift)) })
}

/// Returns whether a report about this turn counts, because no later turn has begun.
fn is_of_last_turn(cx: &Context, sending: &Sending, turn: u32) -> bool {
    !cx.has_level_0_2() || turn == 0 || turn == sending.turns
}

/// Rejects a report about an earlier turn. Treating it as a duplicate would complete the trigger that the newest turn
/// is using.
fn in_last_turn(cx: &Context, gift: &Gift, turn: u32) -> Result<(), Refusal> {
    match gift.sending.as_ref().is_none_or(|sending| is_of_last_turn(cx, sending, turn)) {
        true => Ok(()),
        false => Err(Refusal::invalid("turn", "the last one that was given out")),
    }
}

/// Rejects a report about a gift for which no attempt is in flight.
fn has_begun(gift: &Gift) -> Result<(), Refusal> {
    match gift.sending.as_ref().is_some_and(|sending| sending.begun.is_some()) {
        true => Ok(()),
        false => Err(Refusal::invalid("round", "one in which sending has begun")),
    }
}

pub(crate) fn sent(cx: &mut Context, command: Sent) -> Result<Answered<Gift>, DomainError> {
    match in_round(cx, &command.gift, command.round)? {
        Ok(mut gift) => {
            has_begun(&gift)?;
            has_arrived(cx, &mut gift, command.channel(), command.provider_id)?;
            Ok(Answered::now(gift))
        }
        Err(reply) => Ok(reply),
    }
}

pub(super) fn has_arrived(
    cx: &mut Context,
    gift: &mut Gift,
    channel: Channel,
    provider_id: String,
) -> Result<(), DomainError> {
    let (at, provider_id) = (cx.now().as_millis(), cut(provider_id, 128));
    let attempt = Attempt { channel: channel.into(), at, provider_id, ..Attempt::default() };
    let sending = gift.sending.get_or_insert_default();
    sending.begun = None;
    sending.sent = Some(attempt);
    change_state(cx, gift, State::Sent, &sent_event(channel))?;
    super::outcomes::count(cx, State::Sent)?;
    ledger::post(cx, &gift.id, Account::InTransit, Account::Delivered, gift.price())?;
    follow_up(cx, gift)?;
    save(cx, gift)
}

/// Schedules what follows the sending of a gift: its first timer, the delivery check and the sender's notification.
pub(crate) fn follow_up(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    settle_attention(cx, gift)?;
    lifetime::plan_next(cx, gift, 0)?;
    let Some(sent) = gift.sending.as_ref().and_then(|sending| sending.sent.as_ref()) else { return Ok(()) };
    delivery_reports::schedule_check(cx, gift, sent.channel(), &sent.provider_id)?;
    let news = if sent.channel() == Channel::Unspecified { News::PassOn } else { News::Sent };
    notify::send(cx, gift, news).map(drop)
}

pub(crate) fn send_later(cx: &mut Context, command: SendLater) -> Result<Answered<Gift>, DomainError> {
    let mut gift = match in_round(cx, &command.gift, command.round)? {
        Ok(gift) => gift,
        Err(reply) => return Ok(reply),
    };
    in_last_turn(cx, &gift, command.turn)?;
    let mut sending = gift.sending.take().unwrap_or_default();
    sending.begun = None;
    // Retry only the channels that failed because of the provider account, which may have been fixed.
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
    // Record an outage once. It may last thousands of rounds.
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

pub(crate) fn send_unknown(cx: &mut Context, command: SendUnknown) -> Result<Answered<Gift>, DomainError> {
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

/// Moves the gift to SEND_UNKNOWN and schedules a check with the provider. If that finds nothing, an operator decides.
fn mark_unknown(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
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

pub(crate) fn resolve_send(cx: &mut Context, command: ResolveSend) -> Result<Answered<Gift>, DomainError> {
    let mut gift = find(cx, &command.gift)?;
    if cx.level() >= LEVEL_0_5 && command.nonce != 0 {
        return evidence::mail_reported(cx, gift, command);
    }
    if gift.state() != State::SendUnknown {
        let wanted = if command.found() == Found::Sent { State::Sent } else { State::Failed };
        // A provider's report may be about the delivery of an accepted message. An operator gets an error.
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
        Found::Nothing => {
            const WHY: &str = "nobody knows whether it was sent";
            let cause = gift.trouble;
            gift = crate::gift::needs_attention(cx, &command.gift, WHY)?;
            if cx.level() >= LEVEL_0_4 && !cause.is_empty() {
                // The operator needs to know where to look.
                gift.trouble = if cause.starts_with(WHY) { cause } else { cut(format!("{WHY}: {cause}"), 256) };
                save(cx, &mut gift)?;
            }
        }
    }
    Ok(Answered::now(gift))
}

/// Handles a send trigger that became a dead letter because its executors kept crashing.
pub(crate) fn dead_lettered(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let mut gift = find(cx, id)?;
    if crate::gift::restored::review_dead_letter(cx, &gift)? {
        return Ok(());
    }
    gift.trouble = "every attempt to send it was given up".to_owned();
    let begun = gift.sending.as_ref().is_some_and(|sending| sending.begun.is_some());
    match gift.state() {
        State::Reserved => fail(cx, &mut gift, "nobody could begin to send it"),
        State::Sending if begun => mark_unknown(cx, &mut gift),
        State::Sending => fail(cx, &mut gift, "nobody could send it"),
        _ => Ok(()),
    }
}

/// Fails a gift that will not be sent, starts the refund and notifies the sender.
fn fail(cx: &mut Context, gift: &mut Gift, why: &str) -> Result<(), DomainError> {
    let from = if gift.state() == State::Reserved { Account::Held } else { Account::InTransit };
    if gift.trouble.is_empty() {
        gift.trouble = why.to_owned();
    }
    change_state(cx, gift, State::Failed, why)?;
    super::outcomes::count(cx, State::Failed)?;
    if let Some(draw) = &gift.draw {
        release(cx, draw)?;
    }
    settle_attention(cx, gift)?;
    start_refund(cx, gift, from, "the gift could not be sent")?;
    notify::send(cx, gift, News::Failed)?;
    save(cx, gift)
}
