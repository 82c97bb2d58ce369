//! The transitions of a prepared gift: prepare, begin its first turn, record as sent, and settle.
//!
//! A prepared gift has two rows: the usual `Gift`, and a small `PreparedGift`. To *settle* it is to merge the small row
//! into the usual one.

use domain::Context;
use domain::text::truncate;
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};

use super::record::{LogEntryRef, PreparedGift};
use super::{BeginFirstTurn, Prepare, UnsettledGift};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::sending::outcomes;
use crate::gift::store::secrets;
use crate::gift::{Gift, GiftSecrets, ReportSent, State, store, validate, watch_id};
use crate::ledger::{self, Account};
use crate::notification::Channel;

fn load_prepared_row(cx: &Context, id: &str) -> Result<Option<PreparedGift>, DomainError> {
    Ok(if cx.has(ApplyRule::PreparedGifts) { PreparedGift::get(cx, cx.namespace(), id)? } else { None })
}

/// Stores the small row with the gift's link and code. Does nothing if the gift cannot be prepared.
pub(super) fn prepare(cx: &mut Context, Prepare { gift_id: gift, secrets }: Prepare) -> Result<(), DomainError> {
    let Some(gift) = cx.get::<Gift>("gift", &keys::gift(cx.namespace(), &gift))? else { return Ok(()) };
    let Some(secrets) = secrets.filter(|_| gift.can_be_prepared(cx.now())) else { return Ok(()) };
    if load_prepared_row(cx, &gift.id)?.is_some() || !secrets::try_add_to_indexes(cx, &gift.id, &secrets)? {
        return Ok(());
    }
    let channel = gift.recipient().gift_delivery_channels().first().copied().unwrap_or(Channel::Unspecified);
    let row = PreparedGift {
        version: gift.version,
        send_at: gift.send_at,
        price_won: gift.price_won(),
        channel: channel.into(),
        secrets: Some(secrets),
        ..PreparedGift::default()
    };
    cx.put(&keys::prepared_gift(cx.namespace(), &gift.id), &row)
}

/// Begins the first turn, and returns the changed small row. Returns `None` if the gift is not prepared, has changed,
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
    save(cx, &command.gift_id, &mut row)?;
    Ok(Some(row))
}

/// Records that the first turn of a prepared gift has sent it. Returns false if the report is about anything else, such
/// as a retry round after the first.
pub(crate) fn try_record_first_send(cx: &mut Context, report: &ReportSent) -> Result<bool, DomainError> {
    let is_in_turn =
        |row: &PreparedGift| row.first_turn_start.is_some() && row.sent_entry.is_none() && report.round == 1;
    let Some(mut row) = load_prepared_row(cx, &report.gift)?.filter(is_in_turn) else { return Ok(false) };
    row.sent_entry = Some(current_entry(cx));
    row.channel = report.channel().into();
    // `provider_id` is the provider's id of the message.
    row.provider_id = truncate(report.provider_id.clone(), 128);
    outcomes::count_send_outcome(cx, State::Sent)?;
    ledger::post_movement(cx, &report.gift, Account::InTransit, Account::Delivered, row.price_won)?;
    save(cx, &report.gift, &mut row)?;
    // Add the gift to the index of those that wait to be settled.
    let unsettled = UnsettledGift { namespace: cx.namespace().to_owned(), gift_id: report.gift.clone() };
    cx.put(&keys::unsettled_gift(row.version), &unsettled)?;
    Ok(true)
}

fn current_entry(cx: &Context) -> LogEntryRef {
    LogEntryRef { at: cx.now().as_millis(), log_index: cx.log_index() }
}

fn save(cx: &mut Context, id: &str, row: &mut PreparedGift) -> Result<(), DomainError> {
    row.version = cx.generation().number();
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
    row.merge_into(gift);
    if gift.state() == State::Sent {
        cx.delete(&keys::unsettled_gift(gift.version))?;
        outcomes::schedule_after_sending(cx, gift)?;
    }
    // Queries have already shown the merged gift with this version, so it must not get a new one.
    store::save::save_keeping_version(cx, gift)
}
