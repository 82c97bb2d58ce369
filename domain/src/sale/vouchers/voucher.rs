//! Issues and redeems vouchers, and undoes their uses. A voucher is used once, except that a gift card is spent in
//! parts.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};

use super::uses::{self, Known};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::keys;
use crate::base::refusal::{Detail, Refusal};
use crate::base::secret::Secret;
use crate::redemption::{Allowance, ShopKey, not_own, use_returned};
use crate::sale::command::{Answer, ReturnVoucher, UseVoucher};
use crate::sale::ordering::notify::{self, Change};
use crate::sale::ordering::order_record::{Order, Use, Voucher, VoucherPlace, VoucherState};
use crate::sale::ordering::transition;
use crate::sale::read;

/// The stored length of the place of use, in characters.
const SHOP_CHARS_MAX: usize = 64;
/// The most replaced codes with which the uses of a voucher can still be retried and returned.
const FORMER_CODES_MAX: usize = 8;

/// Indexes the codes, and returns the order's vouchers.
pub(crate) fn drawn(
    cx: &mut Context,
    order: &Order,
    codes: Vec<Secret>,
    expires_at: u64,
) -> Result<Vec<Voucher>, DomainError> {
    if codes.len() != order.units as usize {
        // The item had a price when the server checked the order, so it generated no codes. A collision makes it retry.
        return Err(Refusal::collision("code").into());
    }
    for (place, code) in (0..).zip(&codes) {
        index(cx, order, place, code)?;
    }
    let value_won = order.terms.as_ref().map_or(0, |terms| terms.card_won);
    let voucher = |code| Voucher { code: Some(code), expires_at, value_won, ..Voucher::default() };
    Ok(codes.into_iter().map(voucher).collect())
}

/// Makes a new code lead to the order's voucher at index `place`.
fn index(cx: &mut Context, order: &Order, place: u32, code: &Secret) -> Result<(), DomainError> {
    let key = keys::voucher(cx.namespace(), &code.hash);
    if code.hash.is_empty() || cx.raw(&key)?.is_some() {
        return Err(Refusal::collision("code").into());
    }
    cx.put(&key, &VoucherPlace { sale: order.sale.clone(), order: order.id.clone(), place })
}

/// Gives the order's voucher at index `place` a new code. The caller saves the order.
pub(crate) fn replace_code(cx: &mut Context, order: &mut Order, place: usize, code: Secret) -> Result<(), DomainError> {
    index(cx, order, place as u32, &code)?;
    let row = VoucherPlace { sale: order.sale.clone(), order: order.id.clone(), place: place as u32 };
    let voucher = &mut order.vouchers[place];
    let old = voucher.code.replace(code).unwrap_or_default().hash;
    cx.delete(&keys::voucher(cx.namespace(), &old))?;
    if voucher.uses.is_empty() {
        return Ok(());
    }
    // A shop knows only the code with which it made a use.
    if voucher.former_codes.len() >= FORMER_CODES_MAX {
        cx.delete(&keys::voucher(cx.namespace(), &former(&voucher.former_codes.remove(0))))?;
    }
    cx.put(&keys::voucher(cx.namespace(), &former(&old)), &row)?;
    voucher.former_codes.push(old);
    Ok(())
}

/// Returns the name under which a replaced code is indexed. No hash is that long.
fn former(hash: &[u8]) -> Vec<u8> {
    [hash, b" replaced"].concat()
}

impl read::Voucher {
    /// Returns the voucher whose code had this hash, if that was replaced after a use.
    pub fn of_replaced_code(rows: &dyn Read, namespace: &str, code: &[u8]) -> Result<Option<Self>, StoreError> {
        read::voucher(rows, namespace, &former(code))
    }
}

/// Removes an order's vouchers, with the index rows of their codes and holders.
pub(crate) fn forget(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    for Voucher { code, holder, former_codes, .. } in std::mem::take(&mut order.vouchers) {
        if let Some(code) = code {
            cx.delete(&keys::voucher(cx.namespace(), &code.hash))?;
        }
        former_codes.iter().try_for_each(|hash| cx.delete(&keys::voucher(cx.namespace(), &former(hash))))?;
        if !holder.is_empty() {
            cx.delete(&keys::order_of_user(cx.namespace(), &holder, Generation::from_number(order.made)))?;
        }
    }
    Ok(())
}

pub(crate) fn redeem(cx: &mut Context, command: UseVoucher) -> Result<Answered<Answer>, DomainError> {
    check_request(&command.request)?;
    let mut found = find(cx, &command.code, &command.request)?;
    check_expected(&found, &command)?;
    let UseVoucher { request, shop, amount_won, key_id, shop_key, .. } = command;
    let now = cx.now();
    let key_id = if cx.has_level_0_3() { key_id } else { String::new() };
    let shop = cx.truncate(shop, SHOP_CHARS_MAX);
    let new = Use { request, at: now.as_millis(), log_index: cx.index(), shop, returned: 0, amount_won, key_id };
    match uses::find(cx, &found, &new.request)? {
        Some(Known::Use(_, first)) => {
            check_repeat(cx, &first, &new, shop_key.as_ref())?;
            return Ok(Answered { log_index: first.log_index, time: first.at, ..Answered::again(found.answer()) });
        }
        Some(Known::ReturnedEarly(at)) => return Err(use_returned(at).into()),
        None => {}
    }
    let voucher = found.voucher();
    match found.order.voucher_state(voucher, now, cx.level()) {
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
    allowance(cx, &found, shop_key.as_ref())?.count_use(cx, "support can give the voucher a new code")?;
    let before = counted(voucher);
    found.voucher_mut().spent_won += amount_won;
    uses::push(cx, &mut found, new)?;
    save(cx, &mut found, before, Change::VoucherUsed)?;
    Ok(Answered::now(found.answer()))
}

/// Rejects a voucher that is not for the sale, item or show that the gate expects.
fn check_expected(found: &read::Voucher, command: &UseVoucher) -> Result<(), Refusal> {
    let order = &found.order;
    // ListShows lists an item without a show under the item's id.
    let show = if order.show.is_empty() { &order.item } else { &order.show };
    let pairs = [(&command.sale, &order.sale), (&command.item, &order.item), (&command.show, show)];
    if pairs.iter().all(|(expected, actual)| expected.is_empty() || expected == actual) {
        return Ok(());
    }
    let of_show = if order.show.is_empty() { String::new() } else { format!(" and the show {show:?}") };
    let text = format!("the voucher is for the item {:?}{of_show} of the sale {:?}", order.item, order.sale);
    let details = [("saleId", &order.sale), ("itemId", &order.item), ("show", show)];
    Err(Refusal::named("WRONG_ITEM", text, details.map(|(name, value)| Detail::text(name, value))))
}

/// Rejects a use with the request id of `first`, unless it repeats `first` and that is still in effect.
fn check_repeat(cx: &Context, first: &Use, repeat: &Use, shop_key: Option<&ShopKey>) -> Result<(), Refusal> {
    if first.amount_won != repeat.amount_won {
        let expected = format!("another one: this one has spent {} won", first.amount_won);
        return Err(Refusal::invalid("request_id", expected));
    }
    if !cx.has_level_0_3() {
        return Ok(());
    }
    if first.shop != repeat.shop || !is_own(first, shop_key) {
        return Err(Refusal::invalid("request_id", "another one: this one was used at another shop"));
    }
    if first.returned == 0 { Ok(()) } else { Err(use_returned(first.returned)) }
}

/// Returns whether a caller may treat a use as its own. Only shop keys are limited.
fn is_own(one: &Use, shop_key: Option<&ShopKey>) -> bool {
    shop_key.is_none_or(|key| one.key_id.is_empty() || key.owns(&one.key_id, &one.shop))
}

fn allowance(cx: &Context, found: &read::Voucher, caller: Option<&ShopKey>) -> Result<Allowance, DomainError> {
    let code = found.voucher().code.as_ref().map(|code| &code.hash[..]).unwrap_or_default();
    Allowance::of(cx, code, caller, |name| uses::request_key(cx.namespace(), found, name))
}

pub(crate) fn return_use(cx: &mut Context, command: &ReturnVoucher) -> Result<Answered<Answer>, DomainError> {
    check_request(&command.request)?;
    let mut found = find(cx, &command.code, &command.request)?;
    let wanted = if command.request.is_empty() {
        if found.voucher().value_won > 0 && command.number == 0 {
            // A repeat could undo a use that was made meanwhile.
            return Err(Refusal::invalid("use_id", "the id of the use: a gift card has several").into());
        }
        let number = if command.number == 0 { uses::count(&found) } else { command.number };
        uses::get(cx, cx.namespace(), &found, number)?.map(|one| Known::Use(number, one))
    } else {
        uses::find(cx, &found, &command.request)?
    };
    let allowance = allowance(cx, &found, command.shop_key.as_ref())?;
    let unknown = |found: read::Voucher| Answer { is_use_unknown: true, ..found.answer() };
    let (number, wanted) = match wanted {
        Some(Known::Use(number, wanted)) => (number, wanted),
        Some(Known::ReturnedEarly(_)) => return Ok(Answered::again(unknown(found))),
        None if allowance.is_spent() && !command.request.is_empty() => return Ok(Answered::again(unknown(found))),
        // The return may have overtaken its use. A rejection could not store that, so the server reports the error.
        None if cx.has_level_0_3() && !command.request.is_empty() => {
            allowance.count_return(cx)?;
            uses::return_early(cx, &found, &command.request)?;
            return Ok(Answered::now(unknown(found)));
        }
        None => {
            let details = [Detail::text("state", "ISSUED")];
            return Err(Refusal::named("WRONG_STATE", "the voucher has no such use", details).into());
        }
    };
    if !is_own(&wanted, command.shop_key.as_ref()) {
        return Err(not_own().into());
    }
    if wanted.returned != 0 {
        return Ok(Answered::again(found.answer()));
    }
    if found.voucher().revoked != 0 {
        return Err(revoked(found.voucher().revoked).into());
    }
    allowance.count_return(cx)?;
    let before = counted(found.voucher());
    found.voucher_mut().spent_won -= wanted.amount_won;
    let returned = cx.now().as_millis();
    uses::replace(cx, &mut found, number, Use { returned, ..wanted })?;
    save(cx, &mut found, before, Change::VoucherReturned)?;
    Ok(Answered::now(found.answer()))
}

/// Returns the voucher's share of its item's counters `used` and `spent_won`.
fn counted(voucher: &Voucher) -> (u32, u64) {
    if voucher.is_counted { (voucher.is_used().into(), voucher.spent_won) } else { (0, 0) }
}

/// Saves a voucher whose uses have changed, and reports that. `before` is its former share of the item's counters.
fn save(cx: &mut Context, found: &mut read::Voucher, before: (u32, u64), change: Change) -> Result<(), DomainError> {
    if !cx.has_level_0_3() {
        return transition::save(cx, &mut found.order);
    }
    found.voucher_mut().is_counted = true;
    let after = counted(found.voucher());
    transition::count(cx, &found.order, |counts| {
        counts.used = counts.used + after.0 - before.0;
        counts.spent_won = counts.spent_won + after.1 - before.1;
    })?;
    transition::save(cx, &mut found.order)?;
    let topic = transition::item(cx, &found.order)?.topic;
    notify::send(cx, &found.order, &topic, change)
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

/// Returns the voucher of a code. A replaced code counts only with the request id of a recorded use, so it can repeat
/// or return that use, and cannot make a new one.
fn find(cx: &Context, code: &[u8], request: &Bytes) -> Result<read::Voucher, DomainError> {
    if let Some(found) = read::voucher(cx, cx.namespace(), code)? {
        return Ok(found);
    }
    match read::Voucher::of_replaced_code(cx, cx.namespace(), code)? {
        Some(found) if matches!(uses::find(cx, &found, request)?, Some(Known::Use(..))) => Ok(found),
        _ => Err(Refusal::not_found("voucher").into()),
    }
}
