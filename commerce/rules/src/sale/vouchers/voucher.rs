//! Issues and redeems vouchers, and undoes their uses. A voucher is used once, except that a *gift card*, a voucher
//! with a `value_won` above 0, is spent in parts.
//!
//! To *return* a use is to undo it. The return names the use by its request id or its number.

use business::{CommandOutcome, Context, Detail, Refusal};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::lane::Generation;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::uses::{self, KnownRequest};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::base::secret::HashedAndEncryptedSecret;
use crate::ledger::KoreanDay;
use crate::redemption::{ShopApiKey, ShopCallAllowance, other_shops_use_error, redemption_already_undone_error};
use crate::sale::command::{Answer, ReturnVoucher, UseVoucher};
use crate::sale::ordering::order_record::{Order, Voucher, VoucherLocation, VoucherState, VoucherUse};
use crate::sale::ordering::seller_events::{self, OrderChange};
use crate::sale::ordering::transition;
use crate::sale::read;
use crate::sale::record::Item;

/// The most characters that are stored of the name of the shop where a voucher is used.
const SHOP_CHARS_MAX: usize = 64;
/// The most replaced codes with which the uses of a voucher can still be retried and returned.
const FORMER_CODES_MAX: usize = 8;

/// Indexes the codes, and returns the order's vouchers.
pub(crate) fn issue(
    cx: &mut Context,
    order: &Order,
    codes: Vec<HashedAndEncryptedSecret>,
    expires_at: u64,
) -> Result<Vec<Voucher>, DomainError> {
    if codes.len() != order.units as usize {
        // The item's price has become 0 since the server checked the order, so the server generated no codes. A
        // collision error makes it try again.
        return Err(Refusal::secret_collision("code").into());
    }
    for (unit, code) in (0..).zip(&codes) {
        index_code(cx, order, unit, code)?;
    }
    let value_won = order.refund_terms.as_ref().map_or(0, |terms| terms.gift_card_value_won);
    let voucher = |code| Voucher { code: Some(code), expires_at, value_won, ..Voucher::default() };
    Ok(codes.into_iter().map(voucher).collect())
}

/// Makes a new code lead to the order's voucher at index `unit`.
fn index_code(cx: &mut Context, order: &Order, unit: u32, code: &HashedAndEncryptedSecret) -> Result<(), DomainError> {
    let key = keys::voucher_of_code(cx.namespace(), &code.hash);
    if code.hash.is_empty() || cx.get_raw(&key)?.is_some() {
        return Err(Refusal::secret_collision("code").into());
    }
    cx.put(&key, &VoucherLocation { sale: order.sale.clone(), order: order.id.clone(), voucher_index: unit })
}

/// Gives the order's voucher at index `unit` a new code. The caller saves the order.
pub(crate) fn replace_code(
    cx: &mut Context,
    order: &mut Order,
    unit: usize,
    code: HashedAndEncryptedSecret,
) -> Result<(), DomainError> {
    index_code(cx, order, unit as u32, &code)?;
    let row = VoucherLocation { sale: order.sale.clone(), order: order.id.clone(), voucher_index: unit as u32 };
    let voucher = &mut order.vouchers[unit];
    let old_hash = voucher.code.replace(code).unwrap_or_default().hash;
    cx.delete(&keys::voucher_of_code(cx.namespace(), &old_hash))?;
    if voucher.newest_uses.is_empty() {
        return Ok(());
    }
    // A shop retries or returns a use with the code that it saw, so the old code must still lead to the voucher.
    if voucher.former_code_hashes.len() >= FORMER_CODES_MAX {
        cx.delete(&keys::voucher_of_code(cx.namespace(), &replaced_code_name(&voucher.former_code_hashes.remove(0))))?;
    }
    cx.put(&keys::voucher_of_code(cx.namespace(), &replaced_code_name(&old_hash)), &row)?;
    voucher.former_code_hashes.push(old_hash);
    Ok(())
}

/// Returns the name under which a replaced code is indexed. It is longer than any hash, so it cannot match a current
/// code.
fn replaced_code_name(hash: &[u8]) -> Vec<u8> {
    [hash, b" replaced"].concat()
}

impl read::VoucherWithOrder {
    /// Returns the voucher whose code had this hash, if that was replaced after a use.
    pub fn find_by_replaced_code(
        rows: &dyn Read,
        namespace: &str,
        code_hash: &[u8],
    ) -> Result<Option<Self>, StoreError> {
        read::voucher_by_code_hash(rows, namespace, &replaced_code_name(code_hash))
    }
}

/// Removes an order's vouchers, with the index rows of their codes and holders.
pub(crate) fn delete_all_of_order(cx: &mut Context, order: &mut Order) -> Result<(), DomainError> {
    for Voucher { code, transferred_to: holder, former_code_hashes: former_codes, .. } in
        std::mem::take(&mut order.vouchers)
    {
        if let Some(code) = code {
            cx.delete(&keys::voucher_of_code(cx.namespace(), &code.hash))?;
        }
        former_codes
            .iter()
            .try_for_each(|hash| cx.delete(&keys::voucher_of_code(cx.namespace(), &replaced_code_name(hash))))?;
        if !holder.is_empty() {
            cx.delete(&keys::user_order_index(
                cx.namespace(),
                &holder,
                Generation::from_number(order.created_generation),
            ))?;
        }
    }
    Ok(())
}

pub(crate) fn redeem(cx: &mut Context, command: UseVoucher) -> Result<CommandOutcome<Answer>, DomainError> {
    check_request_id(&command.request_id)?;
    let mut found = find(cx, &command.code_hash, &command.request_id)?;
    check_expected_item(&found, &command)?;
    let UseVoucher { request_id: request, shop, amount_won, api_key_id: key_id, shop_key, expected_show, .. } = command;
    let now = cx.now();
    let key_id = if cx.has(ApplyRule::StrictDuplicateUses) { key_id } else { String::new() };
    let shop = cx.truncate_text(shop, SHOP_CHARS_MAX);
    let new_use = VoucherUse {
        request_id: request,
        at: now.as_millis(),
        log_index: cx.log_index(),
        shop,
        returned_at: 0,
        amount_won,
        key_id,
    };
    match uses::find_by_request_id(cx, &found, &new_use.request_id)? {
        Some(KnownRequest::Use(_, original)) => {
            check_duplicate_use(cx, &original, &new_use, shop_key.as_ref())?;
            return Ok(CommandOutcome {
                log_index: original.log_index,
                decided_at_ms: original.at,
                ..CommandOutcome::replayed(found.into_answer())
            });
        }
        // The return of this use has arrived before the use itself.
        Some(KnownRequest::ReturnedEarly(at)) => return Err(redemption_already_undone_error(at).into()),
        None => {}
    }
    let voucher = found.voucher();
    check_usable(cx, &found.order, voucher)?;
    if expected_show.is_empty() && cx.has(ApplyRule::TicketsWaitForShowDay) {
        check_show_day_has_begun(&found.item, now)?;
    }
    check_amount(voucher, amount_won)?;
    // The text is the advice in the rejection.
    load_shop_allowance(cx, &found, shop_key.as_ref())?
        .count_use_or_reject(cx, "support can give the voucher a new code")?;
    let before = counted_usage(voucher);
    found.voucher_mut().spent_won += amount_won;
    uses::push(cx, &mut found, new_use)?;
    save(cx, &mut found, before, OrderChange::VoucherUsed)?;
    Ok(CommandOutcome::applied(found.into_answer()))
}

/// Rejects a voucher that is used up, revoked or expired.
fn check_usable(cx: &Context, order: &Order, voucher: &Voucher) -> Result<(), Refusal> {
    match order.voucher_state(voucher, cx.now(), cx.feature_level()) {
        VoucherState::Issued => Ok(()),
        VoucherState::Used => {
            let used_at = Detail::timestamp("usedAt", voucher.last_unreturned_use().map_or(0, |used| used.at));
            let details = [Detail::text("state", "USED"), used_at];
            Err(Refusal::from_public_reason("WRONG_STATE", "the voucher was used before", details))
        }
        VoucherState::Revoked => Err(revoked_error(voucher.revoked_at)),
        VoucherState::Expired => {
            let details = [Detail::text("state", "EXPIRED"), Detail::timestamp("expiredAt", voucher.expires_at)];
            Err(Refusal::from_public_reason("TOO_LATE", "the voucher has expired", details))
        }
    }
}

/// Rejects a ticket for a later day. Otherwise Saturday's gate would admit a ticket for Sunday, and use it up.
fn check_show_day_has_begun(item: &Item, now: Timestamp) -> Result<(), Refusal> {
    let show_day = KoreanDay::containing(Timestamp::from_millis(item.starts_at));
    if item.starts_at == 0 || now >= show_day.start() {
        return Ok(());
    }
    let text = "the ticket is for a show on a later day; to accept it earlier, name its show";
    let opens_at = Detail::timestamp("opensAt", show_day.start().as_millis());
    Err(Refusal::from_public_reason("NOT_OPEN", text, [opens_at, Detail::timestamp("startsAt", item.starts_at)]))
}

/// Rejects a voucher that is not for the sale, item or show that the caller, such as an entrance gate, expects.
fn check_expected_item(found: &read::VoucherWithOrder, command: &UseVoucher) -> Result<(), Refusal> {
    let order = &found.order;
    // ListShows lists an item without a show under the item's id.
    let show = if order.show.is_empty() { &order.item } else { &order.show };
    let pairs = [
        (&command.expected_sale_id, &order.sale),
        (&command.expected_item_id, &order.item),
        (&command.expected_show, show),
    ];
    if pairs.iter().all(|(expected, actual)| expected.is_empty() || expected == actual) {
        return Ok(());
    }
    let show_text = if order.show.is_empty() { String::new() } else { format!(" and the show {show:?}") };
    let text = format!("the voucher is for the item {:?}{show_text} of the sale {:?}", order.item, order.sale);
    let details = [("saleId", &order.sale), ("itemId", &order.item), ("show", show)];
    Err(Refusal::from_public_reason("WRONG_ITEM", text, details.map(|(name, value)| Detail::text(name, value))))
}

/// Rejects a use with the request id of `original`, unless it repeats `original` and that is still in effect.
fn check_duplicate_use(
    cx: &Context,
    original: &VoucherUse,
    repeat: &VoucherUse,
    shop_key: Option<&ShopApiKey>,
) -> Result<(), Refusal> {
    if original.amount_won != repeat.amount_won {
        let expected = format!("another one: this one has spent {} won", original.amount_won);
        return Err(Refusal::invalid("request_id", expected));
    }
    if !cx.has(ApplyRule::StrictDuplicateUses) {
        return Ok(());
    }
    if original.shop != repeat.shop || !is_callers_use(original, shop_key) {
        return Err(Refusal::invalid("request_id", "another one: this one was used at another shop"));
    }
    if original.returned_at == 0 { Ok(()) } else { Err(redemption_already_undone_error(original.returned_at)) }
}

/// Returns whether a caller may treat a use as its own. Only callers with a shop's API key (`shop_key`) are limited.
fn is_callers_use(voucher_use: &VoucherUse, shop_key: Option<&ShopApiKey>) -> bool {
    shop_key.is_none_or(|key| {
        voucher_use.key_id.is_empty() || key.is_same_key_or_shop(&voucher_use.key_id, &voucher_use.shop)
    })
}

/// Loads the counts that limit how often one shop can use and return this code.
fn load_shop_allowance(
    cx: &Context,
    found: &read::VoucherWithOrder,
    caller: Option<&ShopApiKey>,
) -> Result<ShopCallAllowance, DomainError> {
    let code = found.voucher().code.as_ref().map(|code| &code.hash[..]).unwrap_or_default();
    // The counts are stored among the rows of the voucher's request ids, with `name` in place of an id.
    ShopCallAllowance::load(cx, code, caller, |name| uses::request_id_key(cx.namespace(), found, name))
}

pub(crate) fn return_use(cx: &mut Context, command: &ReturnVoucher) -> Result<CommandOutcome<Answer>, DomainError> {
    check_request_id(&command.use_request_id)?;
    let mut found = find(cx, &command.code_hash, &command.use_request_id)?;
    let target = if command.use_request_id.is_empty() {
        if found.voucher().value_won > 0 && command.use_number == 0 {
            // A retry of this request could undo another use that was made meanwhile.
            return Err(Refusal::invalid("use_id", "the id of the use: a gift card has several").into());
        }
        let number = if command.use_number == 0 { uses::count(&found) } else { command.use_number };
        uses::get(cx, cx.namespace(), &found, number)?.map(|voucher_use| KnownRequest::Use(number, voucher_use))
    } else {
        uses::find_by_request_id(cx, &found, &command.use_request_id)?
    };
    let allowance = load_shop_allowance(cx, &found, command.shop_key.as_ref())?;
    let unknown_use = |found: read::VoucherWithOrder| Answer { is_use_unknown: true, ..found.into_answer() };
    let (number, target) = match target {
        Some(KnownRequest::Use(number, target)) => (number, target),
        Some(KnownRequest::ReturnedEarly(_)) => return Ok(CommandOutcome::replayed(unknown_use(found))),
        None if allowance.is_exhausted() && !command.use_request_id.is_empty() => {
            // This shop can no longer use the code, so a late use is rejected without storing the return.
            return Ok(CommandOutcome::replayed(unknown_use(found)));
        }
        // The return may have overtaken its use, which must then be rejected. A rejected command stores nothing, so
        // this one succeeds, and the server turns `is_use_unknown` into an error.
        None if cx.has(ApplyRule::RecordEarlyReturns) && !command.use_request_id.is_empty() => {
            allowance.count_return(cx)?;
            uses::record_early_return(cx, &found, &command.use_request_id)?;
            return Ok(CommandOutcome::applied(unknown_use(found)));
        }
        None => {
            let details = [Detail::text("state", "ISSUED")];
            return Err(Refusal::from_public_reason("WRONG_STATE", "the voucher has no such use", details).into());
        }
    };
    if !is_callers_use(&target, command.shop_key.as_ref()) {
        return Err(other_shops_use_error().into());
    }
    if target.returned_at != 0 {
        return Ok(CommandOutcome::replayed(found.into_answer()));
    }
    if found.voucher().revoked_at != 0 {
        return Err(revoked_error(found.voucher().revoked_at).into());
    }
    allowance.count_return(cx)?;
    let before = counted_usage(found.voucher());
    found.voucher_mut().spent_won -= target.amount_won;
    let returned = cx.now().as_millis();
    uses::replace(cx, &mut found, number, VoucherUse { returned_at: returned, ..target })?;
    save(cx, &mut found, before, OrderChange::VoucherReturned)?;
    Ok(CommandOutcome::applied(found.into_answer()))
}

/// A voucher's contribution to its item's counters with the same names.
#[derive(Default)]
struct CountedUsage {
    used: u32,
    spent_won: u64,
}

fn counted_usage(voucher: &Voucher) -> CountedUsage {
    // Uses below feature level 3 were not counted. They are added with the voucher's next use or return.
    if voucher.are_uses_in_item_counts {
        CountedUsage { used: voucher.has_unreturned_use().into(), spent_won: voucher.spent_won }
    } else {
        CountedUsage::default()
    }
}

/// Saves a voucher whose uses have changed, and notifies the seller. `before` is its former contribution to the item's
/// counters.
fn save(
    cx: &mut Context,
    found: &mut read::VoucherWithOrder,
    before: CountedUsage,
    change: OrderChange,
) -> Result<(), DomainError> {
    if !cx.has(ApplyRule::ReportVoucherUses) {
        return transition::save(cx, &mut found.order);
    }
    found.voucher_mut().are_uses_in_item_counts = true;
    let after = counted_usage(found.voucher());
    transition::update_item_counts(cx, &found.order, |counts| {
        counts.used_vouchers = counts.used_vouchers + after.used - before.used;
        counts.spent_won = counts.spent_won + after.spent_won - before.spent_won;
    })?;
    transition::save(cx, &mut found.order)?;
    let order_events_topic = transition::item_of(cx, &found.order)?.topic;
    seller_events::schedule(cx, &found.order, &order_events_topic, change)
}

fn revoked_error(at: u64) -> Refusal {
    let details = [Detail::text("state", "REVOKED"), Detail::timestamp("revokedAt", at)];
    Refusal::from_public_reason("WRONG_STATE", "the order of the voucher was cancelled", details)
}

fn check_amount(voucher: &Voucher, won: u64) -> Result<(), Refusal> {
    let balance = voucher.balance_won();
    match (voucher.value_won, won) {
        (0, 1..) => Err(Refusal::invalid("amount_won", "nothing: the voucher is no gift card")),
        (1.., 0) => Err(Refusal::invalid("amount_won", format!("what is spent of this gift card: 1 to {balance}"))),
        _ if won > balance => {
            let text = format!("the gift card has {balance} won, {won} were asked for");
            Err(Refusal::from_public_reason("INSUFFICIENT_BALANCE", text, [Detail::text("balanceWon", balance)]))
        }
        _ => Ok(()),
    }
}

fn check_request_id(request: &Bytes) -> Result<(), Refusal> {
    if matches!(request.len(), 0 | 16) { Ok(()) } else { Err(Refusal::invalid("request_id", "16 bytes")) }
}

/// Returns the voucher of a code. A replaced code counts only with the request id of a recorded use, so it can repeat
/// or return that use, and cannot make a new one.
fn find(cx: &Context, code_hash: &[u8], request_id: &Bytes) -> Result<read::VoucherWithOrder, DomainError> {
    if let Some(found) = read::voucher_by_code_hash(cx, cx.namespace(), code_hash)? {
        return Ok(found);
    }
    match read::VoucherWithOrder::find_by_replaced_code(cx, cx.namespace(), code_hash)? {
        Some(found) if matches!(uses::find_by_request_id(cx, &found, request_id)?, Some(KnownRequest::Use(..))) => {
            Ok(found)
        }
        _ => Err(Refusal::not_found("voucher").into()),
    }
}
