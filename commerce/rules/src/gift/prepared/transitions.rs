//! The transitions of a prepared gift: prepare, begin its first turn, record as sent, and settle.
//!
//! A prepared gift has two rows: its own `Gift`, and a `PreparedGift`. To *settle* it is to merge the prepared row into
//! its own.

use business::text::truncate;
use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::time::{Delay, Timestamp};

use super::record::{LogEntryRef, PreparedGift};
use super::{BeginFirstTurn, Prepare, UnsettledGift, announcement};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::sending::outcomes;
use crate::gift::store::secrets;
use crate::gift::{Gift, GiftSecrets, ReportSent, State, store, validate, watch_id};
use crate::ledger::{self, Account};
use crate::notification::{self, Channel};

/// The time from sending a gift to settling it. A burst has usually ended by then, and a backlog has three more minutes
/// until the delivery checks are due.
const SETTLE_DELAY: Delay = Delay::from_secs(120);

fn load_prepared_row(cx: &Context, id: &str) -> Result<Option<PreparedGift>, DomainError> {
    Ok(if cx.has(ApplyRule::PreparedGifts) { PreparedGift::get(cx, cx.namespace(), id)? } else { None })
}

/// Stores the prepared row with the gift's link and code. Does nothing if the gift cannot be prepared.
pub(super) fn prepare(cx: &mut Context, Prepare { gift_id: gift, secrets }: Prepare) -> Result<(), DomainError> {
    let Some(gift) = cx.get::<Gift>("gift", &keys::gift(cx.namespace(), &gift))? else { return Ok(()) };
    let Some(secrets) = secrets.filter(|_| gift.can_be_prepared(cx.now())) else { return Ok(()) };
    if load_prepared_row(cx, &gift.id)?.is_some() || !secrets::try_add_to_indexes(cx, &gift.id, &secrets)? {
        return Ok(());
    }
    let channel = gift.recipient().gift_delivery_channels().first().copied().unwrap_or(Channel::Unspecified);
    let mut row = PreparedGift {
        version: gift.version,
        send_at: gift.send_at,
        price_won: gift.price_won(),
        channel: channel.into(),
        secrets: Some(secrets),
        ..PreparedGift::default()
    };
    let key = keys::prepared_gift(cx.namespace(), &gift.id);
    if cx.has(ApplyRule::AnnounceBeforeSettling) && !gift.has_erased_party() {
        let copy = Gift {
            events: Vec::new(),
            recent_requests: Vec::new(),
            send_trigger_id: String::new(),
            send_at_local: None,
            ..gift
        };
        row.gift_copy = stored::encode(&copy).into();
    }
    cx.put(&key, &row)
}

/// Begins the first turn, and returns the changed row. Returns `None` if the gift is not prepared, has changed,
/// is not due, has had a turn already, or if the command's times are invalid.
pub(super) fn begin_first_turn(cx: &mut Context, command: BeginFirstTurn) -> Result<Option<PreparedGift>, DomainError> {
    let Some(mut row) = load_prepared_row(cx, &command.gift_id)? else { return Ok(None) };
    let is_ready = row.first_turn_start.is_none()
        && row.version == command.expected_version
        && row.send_at <= cx.now().as_millis();
    if !is_ready || validate::check_expiry_and_reminders(cx, command.expires_at, &command.remind_at).is_err() {
        return Ok(None);
    }
    if cx.has(ApplyRule::TurnNonces) {
        // The nonce identifies a retry of this request.
        row.first_turn_nonce = command.nonce;
    }
    if cx.has(ApplyRule::SkipChannelsWithoutProvider) && !command.skipped_channels.is_empty() {
        row.channel = command.channel;
        row.skipped_channels = command.skipped_channels;
    }
    // An injected bug, which the simulation must detect.
    if injected_bugs::is_enabled(Bug::GrantsUnloggedTurn) {
        return Ok(Some(row));
    }
    row.first_turn_start = Some(current_entry(cx));
    row.expires_at = command.expires_at;
    row.remind_at = command.remind_at;
    // The gift's money moves through three ledger accounts: paid but not sent, being sent, and delivered.
    ledger::post_movement(cx, &command.gift_id, Account::Held, Account::InTransit, row.price_won)?;
    row.version = cx.generation().number();
    save(cx, &command.gift_id, &row)?;
    Ok(Some(row))
}

/// Records that the first turn of a prepared gift has sent it. Returns false if the report needs the gift's own row,
/// for example because it is about a later retry round.
pub(crate) fn try_record_first_send(cx: &mut Context, report: &ReportSent) -> Result<bool, DomainError> {
    let is_in_turn =
        |row: &PreparedGift| row.first_turn_start.is_some() && row.sent_entry.is_none() && report.round == 1;
    let Some(mut row) = load_prepared_row(cx, &report.gift)?.filter(is_in_turn) else { return Ok(false) };
    let gift_copy = row.take_gift_copy()?;
    // Without a channel, the sender's notification carries the link, and its result changes the gift.
    if cx.has(ApplyRule::AnnounceBeforeSettling) && (gift_copy.is_none() || report.channel() == Channel::Unspecified) {
        return Ok(false);
    }
    row.version = cx.generation().number();
    row.sent_entry = Some(current_entry(cx));
    row.channel = report.channel().into();
    // `provider_id` is the provider's id of the message.
    row.provider_id = truncate(report.provider_id.clone(), 128);
    outcomes::count_send_outcome(cx, State::Sent)?;
    ledger::post_movement(cx, &report.gift, Account::InTransit, Account::Delivered, row.price_won)?;
    let mut unsettled = UnsettledGift {
        namespace: cx.namespace().to_owned(),
        gift_id: report.gift.clone(),
        ..UnsettledGift::default()
    };
    if let Some(gift) = gift_copy {
        unsettled.notification = announcement::announce(cx, gift, &row)?;
        unsettled.settle_at = cx.now().after(SETTLE_DELAY).as_millis();
        row.is_announced = true;
    }
    save(cx, &report.gift, &row)?;
    cx.put(&keys::unsettled_gift(row.version), &unsettled)?;
    Ok(true)
}

fn current_entry(cx: &Context) -> LogEntryRef {
    LogEntryRef { at: cx.now().as_millis(), log_index: cx.log_index() }
}

fn save(cx: &mut Context, id: &str, row: &PreparedGift) -> Result<(), DomainError> {
    cx.notify_watchers(&watch_id(id));
    cx.put(&keys::prepared_gift(cx.namespace(), id), row)
}

pub(super) fn settle_if_sent(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let Some(row) = load_prepared_row(cx, id)?.filter(|row| row.sent_entry.is_some()) else { return Ok(()) };
    let gift = cx.get("gift", &keys::gift(cx.namespace(), id))?;
    let mut gift = gift.ok_or_else(|| DomainError::Halt(format!("the prepared gift {id} has no row")))?;
    merge_into_gift(cx, &mut gift, row)
}

/// Ends the preparation of a stored gift, if it has one. Before the first turn, that removes its secret URL and its
/// code from their indexes.
pub(in crate::gift) fn merge_into_gift_row(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.state() != State::Reserved {
        return Ok(());
    }
    load_prepared_row(cx, &gift.id)?.map_or(Ok(()), |row| merge_into_gift(cx, gift, row))
}

fn merge_into_gift(cx: &mut Context, gift: &mut Gift, row: PreparedGift) -> Result<(), DomainError> {
    cx.delete(&keys::prepared_gift(cx.namespace(), &gift.id))?;
    if row.first_turn_start.is_none() {
        return secrets::remove_from_indexes(cx, row.secrets.as_ref().unwrap_or(&GiftSecrets::default()));
    }
    if let Some(notification) = row.sender_notification(cx)? {
        notification::append(cx, &gift.id, notification)?;
    }
    let announcing_entry = row.sent_entry.filter(|_| row.is_announced);
    row.merge_into(gift);
    if gift.state() == State::Sent {
        cx.delete(&keys::unsettled_gift(gift.version))?;
        if let Some(LogEntryRef { at, .. }) = announcing_entry {
            outcomes::schedule_timers_after_sending(cx, gift, Timestamp::from_millis(at))?;
            // Saving it in the usual way would schedule its event again.
            return cx.put(&keys::gift(cx.namespace(), &gift.id), gift);
        }
        outcomes::schedule_after_sending(cx, gift)?;
    }
    // Queries have already shown the merged gift with this version, so it must not get a new one.
    store::save::save_keeping_version(cx, gift)
}
