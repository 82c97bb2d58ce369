//! Changes of the dates of an item that has orders: the start of its show, or the validity of its vouchers. The
//! vouchers are *tickets* if the item has a start time, seats or a show.
//!
//! One command cannot rewrite all orders of an item. So the item remembers its former dates, and each order takes its
//! dates from the item when it is read. From feature level 4 on, an order keeps the latest expiry and the latest
//! cancellation deadline that it has ever had.
//!
//! From feature level 5 on, new dates are provisional for an hour. If they are replaced in that time, they count as a
//! mistake, and only the orders that were placed under them keep them.
//!
//! ```text
//! order 1 is placed                    valid until 1 May
//! 10:00  the seller enters 1 December  order 1 shows 1 December, provisionally
//! 10:10  order 2 is placed
//! 10:20  the seller enters 1 June      order 1 gets 1 June, and order 2 keeps 1 December
//! ```

use business::Context;
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use super::command::ItemWithCounts;
use super::ordering::order_record::{Order, OrderState};
use super::record::Item;
use crate::base::apply_rules::ApplyRule;
use crate::base::event::{self, SellerEvent};
use crate::base::triggers::Purpose;
use crate::base::{keys, subject};
use crate::ledger::KoreanDay;

/// The most former dates of an item. Beyond it the oldest two are merged, in favour of their buyers.
const FORMER_DATES_MAX: usize = 16;
/// The time for which new dates must stand before earlier orders keep them.
const PROVISIONAL_FOR: Delay = Delay::from_secs(3_600);

/// The dates that an item had before a change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FormerDates {
    /// The version of the sale that replaced them.
    #[prost(uint64, tag = "1")]
    pub replaced_by_version: u64,
    /// The number of the item's newest order at that time.
    #[prost(uint64, tag = "2")]
    pub last_order_number: u64,
    /// The start of the show; 0: there was none.
    #[prost(uint64, tag = "3")]
    pub starts_at: u64,
    /// The expiry of a voucher that was issued early enough for `valid_days` not to matter.
    #[prost(uint64, tag = "4")]
    pub fixed_expiry: u64,
    /// The days for which a voucher was valid after its day of issue; 0: only `fixed_expiry` applies.
    #[prost(uint32, tag = "5")]
    pub valid_days: u32,
    /// The time at which they were replaced; 0: before feature level 5.
    #[prost(uint64, tag = "6")]
    pub replaced_at: u64,
    /// If these dates were a mistake, orders up to this number were placed before it, and do not keep them. Otherwise
    /// 0.
    #[prost(uint64, tag = "7")]
    pub last_order_before_mistake: u64,
}

impl FormerDates {
    /// Returns the expiry that they gave a voucher.
    fn voucher_expiry(&self, issued_at: Timestamp) -> u64 {
        match self.valid_days {
            0 => self.fixed_expiry,
            days => self.fixed_expiry.max(KoreanDay(KoreanDay::containing(issued_at).0 + days + 1).start().as_millis()),
        }
    }
}

impl Item {
    /// Returns the dates that this version of the sale has replaced, if the item had sold or held tickets at that time.
    pub fn dates_replaced_in_version(&self, version: u64) -> Option<&FormerDates> {
        self.former_dates
            .last()
            .filter(|former| self.ticket_dates_ever_changed && former.replaced_by_version == version)
    }

    /// Returns the expiry of a voucher that is issued at this time: the latest under all dates that the item has had
    /// since the order was placed.
    pub(super) fn latest_voucher_expiry_since_ordered(&self, order: &Order, issued_at: Timestamp) -> u64 {
        let former = self.former_dates_kept_by(order).map(|former| former.voucher_expiry(issued_at));
        former.fold(self.voucher_expiry(issued_at), u64::max)
    }

    fn former_dates_kept_by(&self, order: &Order) -> impl Iterator<Item = &FormerDates> {
        let covers = |former: &&FormerDates| {
            (former.last_order_before_mistake + 1..=former.last_order_number).contains(&order.number)
        };
        self.former_dates.iter().filter(covers)
    }

    /// Returns the number of the newest order for which the current dates are still provisional; 0: there is none.
    fn last_provisional_order(&self, now: Timestamp) -> u64 {
        let is_recent = |former: &&FormerDates| {
            former.replaced_at != 0 && now < Timestamp::from_millis(former.replaced_at).after(PROVISIONAL_FOR)
        };
        self.former_dates.last().filter(is_recent).map_or(0, |former| former.last_order_number)
    }
}

/// Sets the fields of an item that record changes of its dates. `old` is the stored item, and `version` is the version
/// that the sale is about to get.
pub(super) fn set_date_change_fields(cx: &Context, old: Option<&ItemWithCounts>, new: &mut Item, version: u64) {
    new.ticket_dates_ever_changed = false;
    new.former_dates = Vec::new();
    let Some(ItemWithCounts { item: Some(old), counts: Some(counts), .. }) = old else { return };
    let dates = |item: &Item| (item.starts_at, item.valid_until, item.valid_days);
    let have_dates_changed = dates(old) != dates(new);
    let has_tickets = counts.orders_placed > 0 && (old.is_ticket() || new.is_ticket());
    new.ticket_dates_ever_changed = cx.has(ApplyRule::TicketsFollowItemDates)
        && (old.ticket_dates_ever_changed || has_tickets && have_dates_changed);
    new.former_dates.clone_from(&old.former_dates);
    // Coupons and gift cards take their expiry from the item only once, when their order completes. So a change affects
    // only the units that pending orders hold.
    let affected_units = if new.ticket_dates_ever_changed { counts.sold_or_held_units() } else { counts.held_units };
    if !cx.has(ApplyRule::TicketsKeepBestTerms) || !have_dates_changed || affected_units == 0 {
        return;
    }
    let last_excluded_order = old.last_provisional_order(cx.now());
    let former = &mut new.former_dates;
    // Drop the mistaken dates under which nothing was ordered. Otherwise the merge below could give them to other
    // orders.
    former.retain(|dates| dates.last_order_before_mistake < dates.last_order_number);
    if former.len() >= FORMER_DATES_MAX {
        merge_oldest_two(former);
    }
    former.push(FormerDates {
        replaced_by_version: version,
        last_order_number: counts.orders_placed,
        starts_at: old.starts_at,
        fixed_expiry: old.voucher_expiry(Timestamp::MIN),
        valid_days: old.valid_days,
        replaced_at: if cx.has(ApplyRule::ProvisionalDates) { cx.now().as_millis() } else { 0 },
        last_order_before_mistake: last_excluded_order,
    });
}

/// Replaces the two oldest entries with one that has, for each date, the value that is better for the buyers.
fn merge_oldest_two(former: &mut Vec<FormerDates>) {
    let oldest = former.remove(0);
    let next = &mut former[0];
    next.starts_at = next.starts_at.max(oldest.starts_at);
    next.fixed_expiry = next.fixed_expiry.max(oldest.fixed_expiry);
    next.valid_days = next.valid_days.max(oldest.valid_days);
    next.last_order_before_mistake = next.last_order_before_mistake.min(oldest.last_order_before_mistake);
}

/// Gives an order of tickets the dates of their item. The start decides the refund deadlines and the expiry.
pub(super) fn apply_item_dates(item: &Item, order: &mut Order) {
    let stored_start = order.refund_terms.as_ref().map_or(0, |terms| terms.starts_at);
    // Before feature level 3, tickets followed only a move of the start, and their validity never shrank.
    let was_moved = stored_start != 0 && item.starts_at != 0 && item.starts_at != stored_start;
    if !item.ticket_dates_ever_changed && !was_moved {
        return;
    }
    let issued_at =
        if item.ticket_dates_ever_changed { order.placed_at.max(order.payment_started_at) } else { order.placed_at };
    let issued_at = Timestamp::from_millis(issued_at);
    let latest_start = latest_show_start(item, order, issued_at);
    if item.starts_at != stored_start || latest_start > stored_start {
        let terms = order.refund_terms.get_or_insert_default();
        terms.starts_at = item.starts_at;
        terms.latest_show_start = terms.latest_show_start.max(latest_start);
    }
    let expires_at = item.latest_voucher_expiry_since_ordered(order, issued_at);
    // Only changes at feature level 3 could shorten the validity, unless they left the tickets without any date.
    let has_date = item.starts_at != 0 || item.valid_until != 0;
    let may_shrink = item.ticket_dates_ever_changed && item.former_dates.is_empty() && has_date;
    for voucher in &mut order.vouchers {
        voucher.expires_at =
            expires_at.max(if may_shrink { voucher.expiry_set_by_operator } else { voucher.expires_at });
    }
}

/// Returns the latest start of the show that has ever applied to a stored order, which is the time until which the
/// order could be cancelled. It is 0 if no start has ever applied.
fn latest_show_start(item: &Item, order: &Order, issued_at: Timestamp) -> u64 {
    // `refund_steps` is the schedule of refunded percentages, by the number of days before the show.
    let (stored_start, has_refund_steps) =
        order.refund_terms.as_ref().map_or((0, false), |terms| (terms.starts_at, !terms.refund_steps.is_empty()));
    let latest = item.former_dates_kept_by(order).map(|former| former.starts_at).fold(stored_start, u64::max);
    if stored_start != 0 || has_refund_steps || latest == 0 && item.starts_at == 0 {
        return latest;
    }
    // A voucher that was bought without a start could be cancelled until it expired.
    let undated = item.former_dates_kept_by(order).take_while(|former| former.starts_at == 0);
    let stored = order.vouchers.first().map_or(0, |voucher| voucher.expires_at);
    undated.map(|former| former.voucher_expiry(issued_at).max(stored)).fold(latest, u64::max)
}

/// Removes from an order the part of [`apply_item_dates`] that nodes below feature level 4 would not store.
pub(super) fn clear_latest_start_below_level_4(cx: &Context, order: &mut Order) {
    if let Some(terms) = order.refund_terms.as_mut().filter(|_| !cx.has(ApplyRule::TicketsKeepBestTerms)) {
        terms.latest_show_start = 0;
    }
}

/// Returns the row to store for a changed order, if [`apply_item_dates`] has given it provisional dates. Those must not
/// be stored, because the order would keep them even if the seller corrects them.
pub(super) fn row_without_provisional_dates(
    cx: &Context,
    item: &Item,
    order: &Order,
) -> Result<Option<Order>, DomainError> {
    if !item.ticket_dates_ever_changed || order.number > item.last_provisional_order(cx.now()) {
        return Ok(None);
    }
    let stored: Order = cx.get("order", &keys::order(cx.namespace(), &order.sale, &order.id))?.unwrap_or_default();
    let mut row = Order { refund_terms: stored.refund_terms.clone(), ..order.clone() };
    for (unit, voucher) in row.vouchers.iter_mut().enumerate() {
        let firm_expiry = if stored.state() == OrderState::Pending {
            item.former_dates_kept_by(order).map(|former| former.voucher_expiry(cx.now())).max()
        } else {
            stored.vouchers.get(unit).map(|stored| stored.expires_at)
        };
        voucher.expires_at = firm_expiry.unwrap_or(0).max(voucher.expiry_set_by_operator);
    }
    Ok(Some(row))
}

/// The payload of `item.dates_changed`. Do not reorder the fields: all replicas must write the same bytes.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct DatesJson<'a> {
    event: &'a str,
    sale_id: &'a str,
    item_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    starts_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    former_starts_at: Option<String>,
    /// The version of the sale.
    version: String,
}

/// Schedules an event in the item's topic, if this version of the sale has changed the dates of its tickets.
pub(super) fn schedule_event_if_dates_changed(
    cx: &mut Context,
    sale: &str,
    item: &Item,
    version: u64,
) -> Result<(), DomainError> {
    let Some(former) = item.dates_replaced_in_version(version).filter(|_| !item.topic.is_empty()) else {
        return Ok(());
    };
    let name = "item.dates_changed";
    let format_time = |ms: u64| (ms != 0).then(|| event::format_rfc3339(ms));
    let payload = event::encode_json(&DatesJson {
        event: name,
        sale_id: sale,
        item_id: &item.id,
        starts_at: format_time(item.starts_at),
        former_starts_at: format_time(former.starts_at),
        version: version.to_string(),
    })?;
    let subject = subject::id_of_sale(sale);
    // The `purpose` only distinguishes the event's trigger from the sale's other triggers.
    event::schedule(cx, SellerEvent { name, subject: &subject, purpose: Purpose::Notify, topic: &item.topic, payload })
}
