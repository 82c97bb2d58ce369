//! Vouchers are used, once each or a gift card in parts, and uses are undone.

use bytes::Bytes;
use scheduler::domain::DomainError;

use super::command::{Answer, ReturnVoucher, UseVoucher};
use super::record::{Order, USES_MAX, Use, Voucher, VoucherPlace, VoucherState};
use super::{change, read};
use crate::business::Answered;
use crate::context::Context;
use crate::keys;
use crate::refusal::{Detail, Refusal};
use crate::secret::Secret;

/// Characters that are kept of where a voucher was used.
const SHOP_CHARS_MAX: usize = 64;

/// The vouchers of an order, with these codes.
pub(super) fn drawn(
    cx: &mut Context<'_, '_, '_, '_>,
    order: &Order,
    codes: Vec<Secret>,
    expires_at: u64,
) -> Result<Vec<Voucher>, DomainError> {
    if codes.len() != order.units as usize {
        // The item had a price when the order was looked at.
        return Err(Refusal::collision("code").into());
    }
    for (place, code) in (0..).zip(&codes) {
        let key = keys::voucher(cx.namespace(), &code.hash);
        if code.hash.is_empty() || cx.raw(&key)?.is_some() {
            return Err(Refusal::collision("code").into());
        }
        cx.put(&key, &VoucherPlace { sale: order.sale.clone(), order: order.id.clone(), place })?;
    }
    let value_won = order.terms.as_ref().map_or(0, |terms| terms.card_won);
    let voucher = |code| Voucher { code: Some(code), expires_at, value_won, ..Voucher::default() };
    Ok(codes.into_iter().map(voucher).collect())
}

/// The order will have none: their codes lead nowhere any more.
pub(super) fn forget(cx: &mut Context<'_, '_, '_, '_>, order: &mut Order) -> Result<(), DomainError> {
    for code in order.vouchers.drain(..).filter_map(|voucher| voucher.code) {
        cx.delete(&keys::voucher(cx.namespace(), &code.hash))?;
    }
    Ok(())
}

pub(super) fn take(cx: &mut Context<'_, '_, '_, '_>, command: UseVoucher) -> Result<Answered<Answer>, DomainError> {
    let UseVoucher { code, request, shop, amount_won } = command;
    check_request(&request)?;
    let mut found = find(cx, &code)?;
    let now = cx.now();
    let voucher = found.voucher_mut();
    if let Some(known) = voucher.uses.iter().find(|one| !request.is_empty() && one.request == request) {
        if known.amount_won != amount_won {
            return Err(Refusal::invalid(
                "request_id",
                format!("another one: this one has spent {} won", known.amount_won),
            )
            .into());
        }
        let (log_index, time) = (known.log_index, known.at);
        return Ok(Answered { log_index, time, ..Answered::again(found.answer()) });
    }
    match voucher.state(now) {
        VoucherState::Issued => {}
        VoucherState::Used => {
            let used = Detail::at("usedAt", voucher.used().map_or(0, |used| used.at));
            let details = [Detail::text("state", "USED"), used];
            return Err(Refusal::named("WRONG_STATE", "the voucher was used before", details).into());
        }
        VoucherState::Revoked => return Err(revoked(voucher.revoked).into()),
        VoucherState::Expired => {
            let details = [Detail::text("state", "EXPIRED"), Detail::at("expiredAt", voucher.expires_at)];
            return Err(Refusal::named("TOO_LATE", "the voucher has expired", details).into());
        }
    }
    check_amount(voucher, amount_won)?;
    voucher.spent_won += amount_won;
    if voucher.uses.len() >= USES_MAX {
        voucher.uses.remove(0);
    }
    let shop = cx.kept(shop, SHOP_CHARS_MAX);
    voucher.uses.push(Use { request, at: now.as_millis(), log_index: cx.index(), shop, returned: 0, amount_won });
    change::save(cx, &mut found.order)?;
    Ok(Answered::now(found.answer()))
}

pub(super) fn give_back(
    cx: &mut Context<'_, '_, '_, '_>,
    command: &ReturnVoucher,
) -> Result<Answered<Answer>, DomainError> {
    check_request(&command.request)?;
    let mut found = find(cx, &command.code)?;
    let now = cx.now().as_millis();
    let voucher = found.voucher_mut();
    if voucher.value_won > 0 && command.request.is_empty() {
        // A repeat could undo a use that was made meanwhile.
        return Err(Refusal::invalid("use_id", "the id of the use: a gift card has several").into());
    }
    let uses = &mut voucher.uses;
    let wanted = match command.request.is_empty() {
        true => uses.last_mut(),
        false => uses.iter_mut().find(|one| one.request == command.request),
    };
    let Some(wanted) = wanted else {
        let details = [Detail::text("state", "ISSUED")];
        return Err(Refusal::named("WRONG_STATE", "the voucher has no such use", details).into());
    };
    if wanted.returned != 0 {
        return Ok(Answered::again(found.answer()));
    }
    if voucher.revoked != 0 {
        return Err(revoked(voucher.revoked).into());
    }
    wanted.returned = now;
    voucher.spent_won -= wanted.amount_won;
    change::save(cx, &mut found.order)?;
    Ok(Answered::now(found.answer()))
}

fn revoked(at: u64) -> Refusal {
    let details = [Detail::text("state", "REVOKED"), Detail::at("revokedAt", at)];
    Refusal::named("WRONG_STATE", "the order of the voucher was cancelled", details)
}

fn check_amount(voucher: &Voucher, won: u64) -> Result<(), Refusal> {
    let balance = voucher.balance_won();
    match (voucher.value_won, won) {
        (0, 1..) => Err(Refusal::invalid("amount_won", "nothing: the voucher is no gift card")),
        (1.., 0) => Err(Refusal::invalid("amount_won", format!("what is spent of this gift card: 1 to {balance}"))),
        _ if won > balance => {
            let text = format!("the gift card has {balance} won, {won} were asked for");
            Err(Refusal::named("INSUFFICIENT_BALANCE", text, [Detail::text("balanceWon", balance)]))
        }
        _ => Ok(()),
    }
}

fn check_request(request: &Bytes) -> Result<(), Refusal> {
    if matches!(request.len(), 0 | 16) { Ok(()) } else { Err(Refusal::invalid("request_id", "16 bytes")) }
}

fn find(cx: &Context<'_, '_, '_, '_>, code: &[u8]) -> Result<read::Voucher, DomainError> {
    Ok(read::voucher(cx, cx.namespace(), code)?.ok_or_else(|| Refusal::not_found("voucher"))?)
}
