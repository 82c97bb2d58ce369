//! The steps of a prepared gift: prepare, begin, record as sent, and settle.

use scheduler::domain::DomainError;
use scheduler::planted::{self, Bug};
use scheduler::upgrade::LEVEL_0_4;

use super::record::{Logged, Prepared};
use super::{Begin, Prepare, Unsettled};
use crate::base::context::Context;
use crate::base::keys;
use crate::base::text::cut;
use crate::gift::sending::{outcomes, send};
use crate::gift::{Draw, Gift, Sent, State, store, watched};
use crate::ledger::{self, Account};
use crate::notification::Channel;

fn row(cx: &Context, id: &str) -> Result<Option<Prepared>, DomainError> {
    Ok(if cx.has_level_0_3() { Prepared::get(cx, cx.namespace(), id)? } else { None })
}

pub(super) fn prepare(cx: &mut Context, Prepare { gift, draw }: Prepare) -> Result<(), DomainError> {
    let Some(gift) = cx.get::<Gift>("gift", &keys::gift(cx.namespace(), &gift))? else { return Ok(()) };
    let Some(draw) = draw.filter(|_| gift.can_be_prepared(cx.now())) else { return Ok(()) };
    if row(cx, &gift.id)?.is_some() || !send::claim(cx, &gift.id, &draw)? {
        return Ok(());
    }
    let channel = gift.recipient().gift_channels().first().copied().unwrap_or(Channel::Unspecified);
    let row = Prepared {
        version: gift.version,
        send_at: gift.send_at,
        price_won: gift.price(),
        channel: channel.into(),
        draw: Some(draw),
        ..Prepared::default()
    };
    cx.put(&keys::prepared(cx.namespace(), &gift.id), &row)
}

/// Begins the first turn, and returns the new row. Returns `None` if the gift cannot get its turn in this way.
pub(super) fn begin(cx: &mut Context, command: Begin) -> Result<Option<Prepared>, DomainError> {
    let Some(mut row) = row(cx, &command.gift)? else { return Ok(None) };
    let is_ready = row.begun.is_none() && row.version == command.version && row.send_at <= cx.now().as_millis();
    if !is_ready || send::check_validity(cx, command.expires_at, &command.remind_at).is_err() {
        return Ok(None);
    }
    if cx.level() >= LEVEL_0_4 {
        row.nonce = command.nonce;
        if !command.passed_over.is_empty() {
            (row.channel, row.passed_over) = (command.channel, command.passed_over);
        }
    }
    if planted::is(Bug::GrantsUnloggedTurn) {
        return Ok(Some(row));
    }
    (row.begun, row.expires_at, row.remind_at) = (Some(logged(cx)), command.expires_at, command.remind_at);
    ledger::post(cx, &command.gift, Account::Held, Account::InTransit, row.price_won)?;
    save(cx, &command.gift, &mut row)?;
    Ok(Some(row))
}

/// Records that the first turn of a prepared gift has sent it. Returns false if the report is about anything else.
pub(crate) fn record_sent(cx: &mut Context, report: &Sent) -> Result<bool, DomainError> {
    let is_in_turn = |row: &Prepared| row.begun.is_some() && row.sent.is_none() && report.round == 1;
    let Some(mut row) = row(cx, &report.gift)?.filter(is_in_turn) else { return Ok(false) };
    row.sent = Some(logged(cx));
    (row.channel, row.provider_id) = (report.channel().into(), cut(report.provider_id.clone(), 128));
    outcomes::count(cx, State::Sent)?;
    ledger::post(cx, &report.gift, Account::InTransit, Account::Delivered, row.price_won)?;
    save(cx, &report.gift, &mut row)?;
    let waiting = Unsettled { namespace: cx.namespace().to_owned(), gift: report.gift.clone() };
    cx.put(&keys::unsettled(row.version), &waiting)?;
    Ok(true)
}

fn logged(cx: &Context) -> Logged {
    Logged { at: cx.now().as_millis(), log_index: cx.index() }
}

fn save(cx: &mut Context, id: &str, row: &mut Prepared) -> Result<(), DomainError> {
    row.version = cx.generation().number();
    cx.changed(&watched(id));
    cx.put(&keys::prepared(cx.namespace(), id), row)
}

pub(super) fn settle_if_sent(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let Some(row) = row(cx, id)?.filter(|row| row.sent.is_some()) else { return Ok(()) };
    let gift = cx.get("gift", &keys::gift(cx.namespace(), id))?;
    let mut gift = gift.ok_or_else(|| DomainError::Halt(format!("the prepared gift {id} has no row")))?;
    merge(cx, &mut gift, row)
}

/// Ends the preparation of a stored gift, if it has one. Before the first turn, that releases its link and code.
pub(in crate::gift) fn settle(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.state() != State::Reserved {
        return Ok(());
    }
    row(cx, &gift.id)?.map_or(Ok(()), |row| merge(cx, gift, row))
}

fn merge(cx: &mut Context, gift: &mut Gift, row: Prepared) -> Result<(), DomainError> {
    cx.delete(&keys::prepared(cx.namespace(), &gift.id))?;
    if row.begun.is_none() {
        return send::release(cx, row.draw.as_ref().unwrap_or(&Draw::default()));
    }
    row.add_to(gift);
    if gift.state() == State::Sent {
        cx.delete(&keys::unsettled(gift.version))?;
        send::follow_up(cx, gift)?;
    }
    // Queries have shown this version already, so it stays.
    store::write(cx, gift)
}
