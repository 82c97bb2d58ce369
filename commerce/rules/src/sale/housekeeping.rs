//! The housekeeping of a sale, which one trigger at a time drives.
//!
//! At the opening it admits the first users of the waiting line. From a day after closing it deletes the places in that
//! line, and later the orders that are past their retention, in small batches.

use business::{Context, stored};
use scheduler::domain::DomainError;
use scheduler::lane::Generation;

use super::command::{CommandKind, Housekeeping};
use super::ordering::order_record::{Order, OrderState};
use super::record::Sale;
use super::terms::RefundTerms;
use super::vouchers::voucher;
use super::waiting_line::line_record::{Place, PlaceState};
use super::waiting_line::{departures, line};
use super::{read, timer};
use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, ParsedTriggerId, Purpose};
use crate::base::{keys, subject};
use crate::payment;

/// The default retention of orders: five years.
pub const DEFAULT_ORDER_RETENTION_DAYS: u32 = 1_827;
const DAY_MS: u64 = 86_400_000;
/// The longest pause between batches. A sale may close later than a trigger can be scheduled.
const YEAR_MS: u64 = 365 * DAY_MS;
const PLACES_PER_BATCH: usize = 100;
/// Each order has up to 14 rows.
const ORDERS_PER_BATCH: usize = 10;
/// The most rows that one batch deletes from each table of an order's history.
const HISTORY_ROWS_PER_BATCH: usize = 50;

/// Writes a changed sale, admits users if there is room, and reschedules its housekeeping.
pub(super) fn save_and_reschedule(cx: &mut Context, mut sale: Sale) -> Result<(), DomainError> {
    triggers::cancel_if_possible(cx, &sale.housekeeping_trigger_id)?;
    line::make_offers_to_waiting_users(cx, &sale)?;
    // Users may still be waiting although the line was removed from the sale's settings.
    let has_line = sale.line.is_some() || line::read_counters(cx, cx.namespace(), &sale.id)?.waiting_count() > 0;
    let opens_later = has_line && cx.now().as_millis() < sale.opens_at;
    let due = if opens_later { sale.opens_at } else { cleanup_starts_at(&sale) };
    schedule_batch_and_save_sale(cx, &mut sale, due, Housekeeping::default())
}

fn cleanup_starts_at(sale: &Sale) -> u64 {
    sale.closes_at.saturating_add(DAY_MS)
}

fn schedule_batch_and_save_sale(
    cx: &mut Context,
    sale: &mut Sale,
    due: u64,
    progress: Housekeeping,
) -> Result<(), DomainError> {
    let command =
        CommandKind::Housekeeping(Housekeeping { sale: sale.id.clone(), sale_version: sale.version, ..progress });
    let due = due.min(cx.now().as_millis() + YEAR_MS);
    sale.housekeeping_trigger_id =
        timer::schedule_command(cx, &subject::id_of_sale(&sale.id), Purpose::Housekeeping, due, command)?;
    cx.put(&keys::sale(cx.namespace(), &sale.id), sale)
}

/// Runs one batch, and schedules the next.
pub(super) fn run_batch(cx: &mut Context, mut sale: Sale, mut progress: Housekeeping) -> Result<(), DomainError> {
    let now = cx.now().as_millis();
    if progress.sale_version != sale.version {
        // The sale was changed after this trigger had fired, and has a newer trigger.
        return Ok(());
    }
    if now < cleanup_starts_at(&sale) {
        return save_and_reschedule(cx, sale);
    }
    // The blocks are the bitmaps of the users who left the line. Each call returns whether it deleted anything.
    if delete_some_places(cx, &sale, &mut progress)? || departures::delete_some_bitmap_blocks(cx, &sale.id)? {
        return schedule_batch_and_save_sale(cx, &mut sale, now, progress);
    }
    let keep_ms = u64::from(if sale.keep_days == 0 { DEFAULT_ORDER_RETENTION_DAYS } else { sale.keep_days }) * DAY_MS;
    let retention_ends_at = sale.closes_at + keep_ms;
    if now < retention_ends_at {
        return schedule_batch_and_save_sale(cx, &mut sale, retention_ends_at, Housekeeping::default());
    }
    let orders = read::list_orders(cx, cx.namespace(), &sale.id, &progress.after_order, ORDERS_PER_BATCH)?;
    let has_more = orders.len() == ORDERS_PER_BATCH;
    for order in orders {
        let id = order.id.clone();
        // False means that this order needs another batch.
        if !delete_order_if_old(cx, order, keep_ms)? {
            return schedule_batch_and_save_sale(cx, &mut sale, now, progress);
        }
        progress.after_order = id;
    }
    if has_more {
        schedule_batch_and_save_sale(cx, &mut sale, now, progress)
    } else {
        schedule_batch_and_save_sale(cx, &mut sale, now + YEAR_MS, Housekeeping::default())
    }
}

/// Deletes some places, and returns whether there were any.
fn delete_some_places(cx: &mut Context, sale: &Sale, progress: &mut Housekeeping) -> Result<bool, DomainError> {
    let namespace = cx.namespace();
    // The appended zero byte starts the scan just after that user's key.
    let from = [keys::place_in_line(namespace, &sale.id, &progress.after_user), vec![0]].concat();
    let (_, to) = keys::sale_or_subject_range(keys::PLACE_IN_LINE, namespace, &sale.id);
    let places: Vec<Place> = stored::scan(cx, "place", &from, &to, PLACES_PER_BATCH)?;
    let Some(last) = places.last() else { return Ok(false) };
    progress.after_user.clone_from(&last.user);
    let mut line_counters = line::read_counters(cx, namespace, &sale.id)?;
    line_counters.clear_waiting_and_offers();
    for place in &places {
        if place.state() == PlaceState::Active {
            line_counters.record_active_user_left(cx.now());
        }
        cx.delete(&keys::place_in_line(namespace, &sale.id, &place.user))?;
    }
    cx.put(&keys::line_counters(namespace, &sale.id), &line_counters)?;
    Ok(true)
}

/// Deletes an order that is old enough, unless it is pending, is owed a refund or needs manual review. Its units and
/// seats stay sold. Returns false if its history needs another batch, and true if the order was deleted or is kept.
fn delete_order_if_old(cx: &mut Context, mut order: Order, keep_ms: u64) -> Result<bool, DomainError> {
    let namespace = cx.namespace();
    let last_valid_at = order.vouchers.iter().map(|voucher| voucher.expires_at).fold(order.placed_at, u64::max);
    // The balance of an expired gift card can still be claimed.
    let has_balance = order.vouchers.iter().any(|voucher| voucher.revoked_at == 0 && voucher.balance_won() > 0);
    // So can the price of a ticket whose show waits for a new date.
    let is_postponed = cx.has(ApplyRule::PostponedShows)
        && order.refund_terms.as_ref().is_some_and(RefundTerms::is_postponed_without_date)
        && order.vouchers.iter().any(|voucher| voucher.revoked_at == 0 && !voucher.has_unreturned_use());
    let keep_ms = if has_balance || is_postponed {
        keep_ms.max(u64::from(DEFAULT_ORDER_RETENTION_DAYS) * DAY_MS)
    } else {
        keep_ms
    };
    let is_refund_owed =
        payment::get(cx, namespace, &order.sale_and_order_id())?.is_some_and(|payment| payment.owes_refund());
    if cx.now().as_millis() < last_valid_at.saturating_add(keep_ms)
        || is_refund_owed
        || order.attention
        || order.state() == OrderState::Pending
    {
        return Ok(true);
    }
    if !delete_some_history(cx, &order)? {
        return Ok(false);
    }
    voucher::delete_all_of_order(cx, &mut order)?;
    // Before feature level 4, the event texts are the only record of a manual refund.
    payment::archive_and_delete(cx, &order.sale_and_order_id(), order.events.iter().map(|event| event.what.as_str()))?;
    cx.delete(&keys::buyer_units(namespace, &order.sale, &order.item_storage_name(), &order.user))?;
    cx.delete(&keys::user_order_index(namespace, &order.user, Generation::from_number(order.created_generation)))?;
    cx.delete(&keys::order(namespace, &order.sale, &order.id))?;
    Ok(true)
}

/// Deletes some of an order's idempotency records and archived voucher uses. Returns whether none is left.
fn delete_some_history(cx: &mut Context, order: &Order) -> Result<bool, DomainError> {
    for table in [keys::IDEMPOTENCY_RECORD, keys::VOUCHER_USE_REQUEST_ID, keys::ARCHIVED_VOUCHER_USE] {
        let row_keys = cx.first_keys(
            keys::sale_or_subject_range(table, cx.namespace(), &order.sale_and_order_id()),
            HISTORY_ROWS_PER_BATCH,
        )?;
        row_keys.iter().try_for_each(|key| cx.delete(key))?;
        if row_keys.len() == HISTORY_ROWS_PER_BATCH {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Handles the dead letter of a sale's trigger. Work that the whole line depends on is done at once: the expiry of
/// offers to enter, and housekeeping. The expiry of a single place is left for an operator to requeue, because only its
/// payload names the user.
pub(crate) fn handle_timer_dead_letter(
    cx: &mut Context,
    id: &str,
    trigger: &ParsedTriggerId,
) -> Result<(), DomainError> {
    // A sale's subject has the same form as an order's.
    let Some((sale, _)) = subject::parse_sale_and_order(&trigger.subject) else { return Ok(()) };
    let Some(sale) = cx.get::<Sale>("sale", &keys::sale(cx.namespace(), sale))? else { return Ok(()) };
    match trigger.purpose {
        Purpose::ExpireOffers => line::expire_offers(cx, &sale),
        Purpose::Housekeeping if sale.housekeeping_trigger_id == id => save_and_reschedule(cx, sale),
        _ => Ok(()),
    }
}
