//! Creates and changes sales, and opens and closes them manually.

use business::{CommandOutcome, Context, Detail, Refusal, stored};
use scheduler::domain::DomainError;

use super::command::{Answer, CloseSale, ItemWithCounts, OpenSale, PutSale};
use super::record::{Item, ItemCounts, Sale, State};
use super::seating::storage_names;
use super::validate::{check_sale, check_vouchers_outlast_sale, has_extended_settings};
use super::{dates, housekeeping, read, sold_out};
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;

pub(super) fn put(cx: &mut Context, command: PutSale) -> Result<CommandOutcome<Answer>, DomainError> {
    let PutSale { sale, mut items, expected_version, create_only } = command;
    let mut sale = sale.ok_or_else(|| Refusal::invalid("sale", "a sale"))?;
    check_sale(&sale, &items)?;
    if !cx.has(ApplyRule::MultiwordSections)
        && items.iter().flat_map(|item| &item.seats).any(|block| block.has_multiword_section_name())
    {
        return Err(Refusal::invalid("sale.items", "sections without spaces and hyphens before feature level 3").into());
    }
    if !cx.has(ApplyRule::ExtendedSaleSettings) && has_extended_settings(&sale, &items) {
        return Err(Refusal::invalid("sale", "no settings of release 0.4.0 before feature level 4").into());
    }
    items.sort_by(|one, other| one.id.cmp(&other.id));
    let namespace = cx.namespace();
    let before = read::get_with_items(cx, namespace, &sale.id)?;
    let stored_version = before.as_ref().and_then(|before| before.sale.as_ref()).map_or(0, |sale| sale.version);
    let stored_items = before.as_ref().map(|before| before.items.as_slice()).unwrap_or_default();
    sale.version = stored_version;
    let old_sale = before.as_ref().and_then(|before| before.sale.clone()).unwrap_or_default();
    sale.housekeeping_trigger_id.clone_from(&old_sale.housekeeping_trigger_id);
    let stays_sold_out = sale.close_when_sold_out && sale.opens_at == old_sale.opens_at;
    sale.closed_as_sold_out_at = if stays_sold_out { old_sale.closed_as_sold_out_at } else { 0 };
    // If the stored sale is open although it is sold out, an operator has reopened it. This command must not close it.
    let is_kept_open = sold_out::should_close(cx, &old_sale)?;
    // Each item records the changes of its dates. `stored_version + 1` is the version that the sale is about to get.
    for new in &mut items {
        let old = stored_items.iter().find(|old| old.item.as_ref().is_some_and(|old| old.id == new.id));
        dates::set_date_change_fields(cx, old, new, stored_version + 1);
    }
    if cx.has(ApplyRule::OrderedItemMayJoinShow) {
        // Chooses the name under which each item's seats and per-user unit counts are stored.
        storage_names::assign(&mut items, stored_items);
    }
    let is_unchanged = before.as_ref().is_some_and(|before| before.sale.as_ref() == Some(&sale))
        && stored_items.iter().filter_map(|stock| stock.item.as_ref()).eq(items.iter());
    if is_unchanged {
        // Nothing changes, so this may be a duplicate request.
        return Ok(CommandOutcome::replayed(before.unwrap_or_default()));
    }
    if create_only && before.is_some() {
        return Err(Refusal::already_exists("sale").into());
    }
    if expected_version != 0 && expected_version != stored_version {
        return Err(Refusal::version_mismatch(stored_version).into());
    }
    reconcile_stored_items(cx, &sale, stored_items, &items)?;
    // Price classes cannot have the same seats if each has already sold them on its own.
    storage_names::reject_independently_sold_seats(&items)?;
    sale.version = stored_version + 1;
    for item in &items {
        cx.put(&keys::item_of_sale(namespace, &sale.id, &item.id), item)?;
        dates::schedule_event_if_dates_changed(cx, &sale.id, item, sale.version)?;
    }
    if !is_kept_open && sold_out::should_close(cx, &sale)? {
        sale.closed_as_sold_out_at = cx.now().as_millis();
    }
    // Also schedules the sale's housekeeping trigger, which starts admission from the waiting room, and later deletes
    // old rows.
    housekeeping::save_and_reschedule(cx, sale.clone())?;
    sale_answer(cx, &sale.id)
}

/// Rejects changes of items that their orders do not allow, and deletes the stored items that are not in `items`.
fn reconcile_stored_items(
    cx: &mut Context,
    sale: &Sale,
    stored_items: &[ItemWithCounts],
    items: &[Item],
) -> Result<(), DomainError> {
    let namespace = cx.namespace();
    for old in stored_items {
        let item = old.item.clone().unwrap_or_default();
        let counts = old.counts.clone().unwrap_or_default();
        // Items that are price classes of one performance name the same *show*. Once an item has orders, it can still
        // get a show, but cannot change it.
        let is_show_fixed =
            counts.orders_placed > 0 && !(cx.has(ApplyRule::OrderedItemMayJoinShow) && item.show.is_empty());
        match items.iter().find(|new| new.id == item.id) {
            // `stock` is the total number of units, including those that are sold or held.
            Some(new) if new.stock < counts.sold_or_held_units() => {
                return Err(stock_too_small_error(&item.id, &counts).into());
            }
            Some(new) if counts.orders_placed > 0 && !keeps_all_seats(&item, new) => {
                return Err(seats_removed_error(&item.id).into());
            }
            Some(new) if is_show_fixed && new.show != item.show => return Err(show_changed_error(&item).into()),
            Some(_) => {}
            None if counts.orders_placed > 0 => return Err(item_has_orders_error(&item.id, &counts).into()),
            None => {
                cx.delete(&keys::item_of_sale(namespace, &sale.id, &item.id))?;
                cx.delete(&keys::item_counts(namespace, &sale.id, &item.id))?;
            }
        }
    }
    Ok(())
}

fn show_changed_error(item: &Item) -> Refusal {
    let text = format!("{:?} has orders: its show cannot change from {:?}", item.id, item.show);
    Refusal::from_public_reason("WRONG_STATE", text, [Detail::text("item", &item.id)])
}

fn keeps_all_seats(old: &Item, new: &Item) -> bool {
    old.seats.is_empty() == new.seats.is_empty() && old.seats.iter().all(|block| block.is_within(&new.seats))
}

fn seats_removed_error(item: &str) -> Refusal {
    let text = format!("{item:?} has orders: seats can be added to those it has, but none removed or renamed");
    Refusal::from_public_reason("WRONG_STATE", text, [Detail::text("item", item)])
}

fn stock_too_small_error(item: &str, counts: &ItemCounts) -> Refusal {
    let text = match counts.held_units {
        0 => format!("{} units of {item:?} were given out: its stock cannot be smaller", counts.sold_units),
        held => {
            format!(
                "{} units of {item:?} were given out and {held} are held: its stock cannot be smaller",
                counts.sold_units
            )
        }
    };
    let held = Detail::text("held", counts.held_units);
    Refusal::from_public_reason(
        "WRONG_STATE",
        text,
        [Detail::text("item", item), Detail::text("sold", counts.sold_units), held],
    )
}

fn item_has_orders_error(item: &str, counts: &ItemCounts) -> Refusal {
    let text = format!("{item:?} has orders: it cannot be left out, but taken off sale");
    Refusal::from_public_reason(
        "WRONG_STATE",
        text,
        [Detail::text("item", item), Detail::text("sold", counts.sold_units)],
    )
}

pub(super) fn open(cx: &mut Context, command: OpenSale) -> Result<CommandOutcome<Answer>, DomainError> {
    let before = require_sale(cx, &command.sale)?;
    let now = cx.now().as_millis();
    let state = before.state(cx.now());
    let mut sale = Sale { closed_as_sold_out_at: 0, ..before.clone() };
    if state != State::Open {
        sale.opens_at = now;
        sale.opens_at_local = None;
    }
    if command.closes_at != 0 {
        sale.closes_at = command.closes_at;
        sale.closes_at_local = command.closes_at_local;
    }
    if sale.closes_at <= now {
        return Err(Refusal::invalid("closes_at", "a moment in the future: the one it had has passed").into());
    }
    if command.closes_at != 0 {
        for item in read::items(cx, cx.namespace(), &sale.id)? {
            check_vouchers_outlast_sale(sale.closes_at, &item, "closes_at")?;
        }
    }
    save_if_changed(cx, &before, sale)
}

pub(super) fn close(cx: &mut Context, command: &CloseSale) -> Result<CommandOutcome<Answer>, DomainError> {
    let before = require_sale(cx, &command.sale)?;
    let mut sale = before.clone();
    if cx.now().as_millis() < before.closes_at {
        sale.closes_at = cx.now().as_millis();
        sale.closes_at_local = None;
        sale.closed_as_sold_out_at = 0;
        if sale.opens_at >= sale.closes_at {
            // Keep the sale valid, so that a caller can read it and put it again.
            sale.opens_at = sale.closes_at.saturating_sub(1);
            sale.opens_at_local = None;
        }
    }
    save_if_changed(cx, &before, sale)
}

fn save_if_changed(cx: &mut Context, before: &Sale, mut sale: Sale) -> Result<CommandOutcome<Answer>, DomainError> {
    let is_unchanged = *before == sale;
    if !is_unchanged {
        sale.version += 1;
        housekeeping::save_and_reschedule(cx, sale.clone())?;
    }
    Ok(CommandOutcome { replayed: is_unchanged, ..sale_answer(cx, &sale.id)? })
}

pub(super) fn require_sale(cx: &Context, id: &str) -> Result<Sale, DomainError> {
    let sale: Option<Sale> = stored::read(cx, "sale", &keys::sale(cx.namespace(), id))?;
    Ok(sale.ok_or_else(|| Refusal::not_found("sale"))?)
}

/// Returns the sale with its items as the answer.
fn sale_answer(cx: &Context, id: &str) -> Result<CommandOutcome<Answer>, DomainError> {
    Ok(CommandOutcome::applied(read::get_with_items(cx, cx.namespace(), id)?.unwrap_or_default()))
}
