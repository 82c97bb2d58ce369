//! Sends gifts. An executor asks for a *turn*, which is one attempt on one channel, and reports its result.
//!
//! The turn is stored before the provider is called, so that after a crash the next executor knows that a message may
//! be in flight on that channel. The gift's code and link (its secret URL) are generated before proposing. The first
//! turn stores them, and every later turn gets the same ones.
//!
//! Turns are numbered, because an executor that lost its lease may still report. A report that the gift was sent is
//! always true. A report of a rejection, a failure or an unknown result says nothing about the message of a later turn,
//! so it counts only for the newest turn. Executors of the first release give no turn number, and their reports always
//! count.
//!
//! A request whose response was lost is repeated with the same nonce, and gets the same turn if that is still the
//! newest. Its executor has sent nothing in it, so the loss of a leader leaves no gift in doubt.
//!
//! A *round* is the turns of one send trigger. A temporary failure ends the round, and schedules the next:
//!
//! ```text
//! round 1   turn 1   KakaoTalk   rejects the recipient   BeginSend for the next channel
//!           turn 2   SMS         provider is down        SendLater
//! round 2   turn 3   SMS         accepted                Sent
//! ```

use business::text::truncate;
use business::{CommandOutcome, Context, Refusal};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::time::{Delay, Timestamp};

use super::channels::skipped_channel_rejection;
use super::outcomes::{fail_and_refund, mark_send_unknown, mark_sent};
use crate::base::apply_rules::ApplyRule;
use crate::gift::record::{SENDING_STARTED_EVENT, SendAttempt};
use crate::gift::store::secrets;
use crate::gift::timers::schedule_send;
use crate::gift::validate::check_expiry_and_reminders;
use crate::gift::{
    BeginSend, Gift, GiftSecrets, ReportSent, SendLater, SendProgress, SendTurn, SendUnknown, State, add_history_event,
    change_state, require_for_update, save,
};
use crate::ledger::{self, Account};
use crate::notification::Channel;

/// The number of retries after the first attempt.
const RETRIES_MAX: u32 = 3;
/// The pause before the first retry. Each further pause is four times as long.
const FIRST_RETRY_PAUSE: Delay = Delay::from_secs(5);
/// The pause between attempts during a provider outage.
const OUTAGE_PAUSE: Delay = Delay::from_secs(30);
/// How long a gift waits for a provider that is down.
pub(super) const PROVIDER_OUTAGE_WAIT_MAX: Delay = Delay::from_secs(24 * 3_600);

/// Returns the most rounds that sending can take in `ms` milliseconds, with at most a day of outages in total.
pub fn max_send_rounds_within(ms: u64) -> u32 {
    let outage_rounds = ms.min(PROVIDER_OUTAGE_WAIT_MAX.as_millis()) / OUTAGE_PAUSE.as_millis();
    2 + RETRIES_MAX + outage_rounds as u32
}

/// Grants an executor the next turn, or answers that there is nothing to send now.
pub(crate) fn begin_send(
    cx: &mut Context,
    command: BeginSend,
) -> Result<CommandOutcome<(Gift, SendTurn)>, DomainError> {
    let mut gift = require_for_update(cx, &command.gift_id)?;
    let is_in_round = gift.send_progress.as_ref().is_some_and(|sending| sending.retry_round == command.round);
    match gift.state() {
        State::Reserved => start_sending(cx, &mut gift, &command)?,
        // A bug that tests inject: every turn gets a new link and code.
        State::Sending if injected_bugs::is_enabled(Bug::DrawsEveryTurn) => {
            gift.secrets = Some(claim_secrets(cx, &gift, &command)?)
        }
        State::Sending if gift.is_link_lost_in_restore() && is_in_round => {
            crate::gift::restored::replace_lost_secrets(cx, &mut gift, command.secrets.as_ref())?;
        }
        State::Sending => {}
        _ => return Ok(nothing_to_send(gift)),
    }
    let Some(mut sending) = gift.send_progress.clone().filter(|sending| sending.retry_round == command.round) else {
        return Ok(nothing_to_send(gift));
    };
    let nonce = if cx.has(ApplyRule::TurnNonces) { command.nonce } else { 0 };
    if let Some(attempt) =
        sending.attempt_in_flight.as_ref().filter(|_| nonce != 0 && nonce == sending.newest_turn_nonce)
    {
        // The request is a duplicate, and gets the same turn again.
        let turn = SendTurn {
            channel: attempt.channel,
            begun_at: attempt.at,
            resumed: sending.was_newest_turn_resumed,
            number: sending.turn_count,
            ..SendTurn::default()
        };
        return Ok(CommandOutcome::replayed((gift, turn)));
    }
    // The channels for which the executor has no provider.
    let without_provider: Vec<Channel> =
        command.without_provider().filter(|_| cx.has(ApplyRule::SkipChannelsWithoutProvider)).collect();
    // Ignore rejections from an earlier turn. That executor gets the attempt that has begun since, and checks it.
    if is_newest_turn(cx, &sending, command.turn) {
        record_rejections(cx, &gift, &mut sending, command.rejected);
    }
    gift.send_progress = Some(sending.clone());
    let next = gift.next_channel(&without_provider);
    let now = cx.now().as_millis();
    sending
        .rejected_attempts
        .extend(next.skipped_channels.into_iter().map(|channel| skipped_channel_rejection(channel, now)));
    let Some(channel) = next.channel else { return handle_no_channel_left(cx, gift, sending) };
    let attempt = sending.attempt_in_flight.take().filter(|attempt| attempt.channel() == channel);
    // A turn is *resumed* if an earlier turn began an attempt on this channel, and its result is unknown.
    let resumed = attempt.is_some();
    if !resumed {
        // The gift's validity period starts now, however long the earlier rounds took.
        check_expiry_and_reminders(cx, command.expires_at, &command.remind_at)?;
        gift.expires_at = command.expires_at;
        gift.remind_at = command.remind_at;
    }
    let attempt = attempt.unwrap_or(SendAttempt { channel: channel.into(), at: now, ..SendAttempt::default() });
    let begun_at = attempt.at;
    sending.attempt_in_flight = Some(attempt);
    if cx.has(ApplyRule::EvidenceSettlesUnknownSend) {
        sending.resumed_attempt_nonce = if resumed { sending.nonce_that_began_attempt() } else { 0 };
    }
    sending.newest_turn_nonce = nonce;
    sending.was_newest_turn_resumed = resumed && nonce != 0;
    if cx.has(ApplyRule::NumberedTurns) {
        sending.turn_count = sending.turn_count.saturating_add(1);
    }
    let number = sending.turn_count;
    gift.send_progress = Some(sending);
    save(cx, &mut gift)?;
    // `over` and `later` would mean that there is nothing to send, at all or in this round.
    let turn = SendTurn { channel: channel.into(), resumed, begun_at, over: false, gift: None, number, later: false };
    Ok(CommandOutcome::applied((gift, turn)))
}

/// Stores the first rejection by each of the recipient's channels.
fn record_rejections(cx: &Context, gift: &Gift, sending: &mut SendProgress, rejections: Vec<SendAttempt>) {
    let channels = gift.recipient().gift_delivery_channels();
    for rejected in rejections {
        let is_recorded = sending.rejected_attempts.iter().any(|attempt| attempt.channel == rejected.channel);
        if !is_recorded && channels.contains(&rejected.channel()) {
            let provider_id = truncate(rejected.provider_id, 128);
            let error = truncate(rejected.error, 128);
            let is_account_error = rejected.is_account_error && cx.has(ApplyRule::WaitAfterAccountError);
            let at = cx.now().as_millis();
            sending.rejected_attempts.push(SendAttempt {
                channel: rejected.channel,
                at,
                provider_id,
                error,
                is_account_error,
            });
        }
    }
}

/// Fails a gift that every channel has rejected. If a provider account caused a rejection, the gift waits instead.
fn handle_no_channel_left(
    cx: &mut Context,
    mut gift: Gift,
    mut sending: SendProgress,
) -> Result<CommandOutcome<(Gift, SendTurn)>, DomainError> {
    if sending.rejected_attempts.iter().any(|attempt| attempt.is_account_error) {
        // `later`: nothing can be sent in this round.
        let turn = SendTurn { later: true, number: sending.turn_count, ..SendTurn::default() };
        sending.attempt_in_flight = None;
        gift.send_progress = Some(sending);
        save(cx, &mut gift)?;
        return Ok(CommandOutcome::applied((gift, turn)));
    }
    gift.send_progress = Some(sending);
    fail_and_refund(cx, &mut gift, "no channel takes it for this recipient")?;
    Ok(nothing_to_send(gift))
}

/// Gives the gift its link and code, and moves it to SENDING.
fn start_sending(cx: &mut Context, gift: &mut Gift, command: &BeginSend) -> Result<(), DomainError> {
    if command.round != 1 {
        return Err(Refusal::invalid("round", "1: it was never tried to be sent").into());
    }
    if cx.now() < Timestamp::from_millis(gift.send_at) {
        return Err(Refusal::invalid("gift", "one whose moment to be sent has come").into());
    }
    gift.secrets = Some(claim_secrets(cx, gift, command)?);
    // Holders are counted from 1, and each new link raises the number.
    gift.holder_number = 1;
    gift.send_progress = Some(SendProgress { retry_round: command.round, ..SendProgress::default() });
    change_state(cx, gift, State::Sending, SENDING_STARTED_EVENT)?;
    // In the ledger, the price moves from the account of unsent gifts to that of gifts that are being sent.
    ledger::post_movement(cx, &gift.id, Account::Held, Account::InTransit, gift.price_won())
}

/// Indexes the command's link and code for this gift. Rejects them if another gift has one of them.
fn claim_secrets(cx: &mut Context, gift: &Gift, command: &BeginSend) -> Result<GiftSecrets, DomainError> {
    let Some(secrets) = command.secrets.as_ref().filter(|secrets| secrets.link_and_code_if_valid().is_some()) else {
        return Err(Refusal::invalid("draw", "a link and a code").into());
    };
    if secrets::try_add_to_indexes(cx, &gift.id, secrets)? {
        Ok(secrets.clone())
    } else {
        Err(Refusal::secret_collision("the code or link").into())
    }
}

fn nothing_to_send(gift: Gift) -> CommandOutcome<(Gift, SendTurn)> {
    // `over`: the executor has nothing to send.
    CommandOutcome::applied((gift, SendTurn { over: true, ..SendTurn::default() }))
}

/// Returns the gift if it is being sent in this round. Otherwise the inner error is the answer to the outdated report.
fn find_in_round(cx: &mut Context, id: &str, round: u32) -> Result<Result<Gift, CommandOutcome<Gift>>, DomainError> {
    let gift = require_for_update(cx, id)?;
    // After a restore, an executor may report on a turn that this cluster has forgotten. Ignoring that report would
    // complete the trigger, and nothing would ever send the gift.
    let is_future_round = match gift.state() {
        State::Reserved => true,
        State::Sending => gift.send_progress.as_ref().is_some_and(|sending| sending.retry_round < round),
        _ => false,
    };
    if is_future_round && cx.has(ApplyRule::RejectFutureRound) {
        return Err(Refusal::invalid("round", "one in which sending has begun").into());
    }
    let is_current_round = gift.send_progress.as_ref().is_some_and(|sending| sending.retry_round == round);
    Ok(if gift.state() == State::Sending && is_current_round { Ok(gift) } else { Err(CommandOutcome::replayed(gift)) })
}

/// Returns whether a report about this turn counts, because no later turn has begun. Turn 0 means that the executor
/// gave no number.
fn is_newest_turn(cx: &Context, sending: &SendProgress, turn: u32) -> bool {
    !cx.has(ApplyRule::NumberedTurns) || turn == 0 || turn == sending.turn_count
}

/// Rejects a report about an earlier turn. Treating it as a duplicate would complete the trigger that the newest turn
/// is using.
fn check_newest_turn(cx: &Context, gift: &Gift, turn: u32) -> Result<(), Refusal> {
    match gift.send_progress.as_ref().is_none_or(|sending| is_newest_turn(cx, sending, turn)) {
        true => Ok(()),
        false => Err(Refusal::invalid("turn", "the last one that was given out")),
    }
}

/// Rejects a report about a gift for which no attempt is in flight.
fn check_attempt_in_flight(gift: &Gift) -> Result<(), Refusal> {
    match gift.send_progress.as_ref().is_some_and(|sending| sending.attempt_in_flight.is_some()) {
        true => Ok(()),
        false => Err(Refusal::invalid("round", "one in which sending has begun")),
    }
}

pub(crate) fn record_sent(cx: &mut Context, command: ReportSent) -> Result<CommandOutcome<Gift>, DomainError> {
    match find_in_round(cx, &command.gift, command.round)? {
        Ok(mut gift) => {
            check_attempt_in_flight(&gift)?;
            mark_sent(cx, &mut gift, command.channel(), command.provider_id)?;
            Ok(CommandOutcome::applied(gift))
        }
        Err(reply) => Ok(reply),
    }
}

/// Ends the round and schedules the next one. Fails the gift if its retries are used up, or an outage has lasted too
/// long.
pub(crate) fn send_later(cx: &mut Context, command: SendLater) -> Result<CommandOutcome<Gift>, DomainError> {
    let mut gift = match find_in_round(cx, &command.gift, command.round)? {
        Ok(gift) => gift,
        Err(reply) => return Ok(reply),
    };
    check_newest_turn(cx, &gift, command.turn)?;
    let mut sending = gift.send_progress.take().unwrap_or_default();
    sending.attempt_in_flight = None;
    // Retry only the channels that failed because of the provider account, which may have been fixed.
    sending.rejected_attempts.retain(|attempt| !attempt.is_account_error);
    gift.trouble = truncate(command.error, 256);
    let now = cx.now();
    let is_known_outage = command.outage && sending.outage_since != 0;
    let pause = if command.outage {
        if sending.outage_since == 0 {
            sending.outage_since = now.as_millis();
        }
        if now.saturating_since(Timestamp::from_millis(sending.outage_since)) > PROVIDER_OUTAGE_WAIT_MAX {
            gift.send_progress = Some(sending);
            fail_and_refund(cx, &mut gift, "the provider was down for a day")?;
            return Ok(CommandOutcome::applied(gift));
        }
        OUTAGE_PAUSE
    } else {
        sending.outage_since = 0;
        sending.failed_rounds += 1;
        if sending.failed_rounds > RETRIES_MAX {
            gift.send_progress = Some(sending);
            fail_and_refund(cx, &mut gift, "it could not be sent, four times")?;
            return Ok(CommandOutcome::applied(gift));
        }
        Delay::from_millis(FIRST_RETRY_PAUSE.as_millis() << (2 * (sending.failed_rounds - 1)))
    };
    sending.retry_round += 1;
    let requested_pause = Delay::from_millis(command.after_ms.min(Delay::from_secs(3_600).as_millis()));
    let due = now.after(pause.max(requested_pause));
    let round = sending.retry_round;
    gift.send_progress = Some(sending);
    // Record an outage once. It may last thousands of rounds.
    if !is_known_outage {
        add_history_event(
            cx,
            &mut gift,
            if command.outage { "a provider is down, it waits" } else { "not sent, it is tried again" },
        );
    }
    schedule_send(cx, &mut gift, due, round)?;
    save(cx, &mut gift)?;
    Ok(CommandOutcome::applied(gift))
}

pub(crate) fn record_send_unknown(cx: &mut Context, command: SendUnknown) -> Result<CommandOutcome<Gift>, DomainError> {
    match find_in_round(cx, &command.gift, command.round)? {
        Ok(mut gift) => {
            check_newest_turn(cx, &gift, command.turn)?;
            check_attempt_in_flight(&gift)?;
            gift.trouble = truncate(command.error, 256);
            mark_send_unknown(cx, &mut gift)?;
            Ok(CommandOutcome::applied(gift))
        }
        Err(reply) => Ok(reply),
    }
}

/// Handles a send trigger that became a dead letter because its executors kept crashing.
pub(crate) fn handle_dead_letter(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let mut gift = require_for_update(cx, id)?;
    // After a restore, the lost cluster may have sent the gift, and a refund would invalidate its recipient's link.
    if crate::gift::restored::request_review_if_possibly_sent(cx, &gift)? {
        return Ok(());
    }
    gift.trouble = "every attempt to send it was given up".to_owned();
    let is_in_flight = gift.send_progress.as_ref().is_some_and(|sending| sending.attempt_in_flight.is_some());
    match gift.state() {
        State::Reserved => fail_and_refund(cx, &mut gift, "nobody could begin to send it"),
        State::Sending if is_in_flight => mark_send_unknown(cx, &mut gift),
        State::Sending => fail_and_refund(cx, &mut gift, "nobody could send it"),
        _ => Ok(()),
    }
}
