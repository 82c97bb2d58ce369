//! Validation of sales and orders. The server checks before it proposes, and apply checks again.

use std::ops::RangeInclusive;

use business::expectation::{Bounds, Expectation, InvalidField, RangeUnit};
use business::text;

use super::command::PlaceOrder;
use super::record::{Item, Sale};
use super::seating::show;
use super::waiting_line::line_record::LineSettings;
use crate::base::event::check_optional_topic;
use crate::base::user_id::check_user_id;

/// The most items in a sale.
const ITEMS_MAX: usize = 64;
/// The most units of an item.
const STOCK_MAX: u32 = 10_000_000;
/// The highest limit of units per user.
const USER_LIMIT_MAX: u32 = 100;
/// The most units in an order.
const UNITS_PER_ORDER_MAX: u32 = 10;
/// The highest price of a unit, in won.
const PRICE_MAX: u64 = 10_000_000;
/// The bounds of a user's time to pay or to order, and of the wait for approval, in milliseconds.
const TIME_LIMIT_RANGE_MS: RangeInclusive<u64> = 10_000..=86_400_000;
/// The most blocks of seats in an item.
const BLOCKS_MAX: usize = 500;
/// The most seats in an item.
const SEATS_MAX: u32 = 100_000;
/// The longest validity of a voucher.
const VALID_DAYS_MAX: u32 = 3_650;
/// The highest `rejoin_max`, which is how often a user whose time is up goes back to the end of the waiting line.
const REJOINS_MAX: u32 = 10;

/// Returns whether a sale has settings that need the rule `ExtendedSaleSettings`.
pub(super) fn has_extended_settings(sale: &Sale, items: &[Item]) -> bool {
    sale.close_when_sold_out
        || !sale.rejection_topic.is_empty()
        // With `restrict_reads`, only users whom the waiting room has let in can read dates and seats.
        || sale.line.as_ref().is_some_and(|line| line.rejoin_max > 0 || line.restrict_reads)
        || items.iter().any(|item| !item.description.is_empty() || item.duration_ms > 0)
}

/// Validates the id of a sale. `field` is its name in the request.
pub fn check_id(field: &str, id: &str) -> Result<(), InvalidField> {
    check_name(field, id, 1, 24, b"_-", "1 to 24 characters of [A-Za-z0-9_-]")
}

/// Validates a sale and its items.
pub fn check_sale(sale: &Sale, items: &[Item]) -> Result<(), InvalidField> {
    check_id("sale.id", &sale.id)?;
    require(sale.opens_at != 0, "sale.opens_at", || "a moment, or opens_at_local".into())?;
    require(sale.closes_at != 0, "sale.closes_at", || "a moment, or closes_at_local".into())?;
    require(sale.closes_at > sale.opens_at, "sale.closes_at", || "a moment after opens_at".into())?;
    // The retention of the sale's orders. 0 means the default, five years.
    let keep_days = sale.keep_days;
    require(keep_days == 0 || (30..=36_500).contains(&keep_days), "sale.keep_days", || {
        format!("30 to 36,500, got {keep_days}")
    })
    .map_err(with_bounds(RangeUnit::Number.within(30..=36_500)))?;
    check_length("sale.title", &sale.title, 100)?;
    sale.line.iter().try_for_each(check_waiting_line)?;
    // This topic gets the events of rejected orders, and an item's `topic` gets the other events of its orders.
    let topic = &sale.rejection_topic;
    check_optional_topic("sale.rejection_topic", topic)?;
    let is_distinct = topic.is_empty() || items.iter().all(|item| item.approval_topic != *topic);
    require(is_distinct, "sale.rejection_topic", || "another one than the approval_topic of an item".into())?;
    let count = items.len();
    require((1..=ITEMS_MAX).contains(&count), "sale.items", || format!("1 to {ITEMS_MAX} items, got {count}"))?;
    for (index, item) in items.iter().enumerate() {
        check_item(sale, item, &items[..index])?;
    }
    Ok(show::check_price_classes(items, SEATS_MAX)?)
}

/// Validates one item. `earlier` are the items before it in the request.
fn check_item(sale: &Sale, item: &Item, earlier: &[Item]) -> Result<(), InvalidField> {
    let index = earlier.len();
    let field = |name: &str| format!("sale.items[{index}].{name}");
    check_name(&field("id"), &item.id, 1, 32, b"_.-", "1 to 32 characters of [A-Za-z0-9_.-]")?;
    let is_unique = !earlier.iter().any(|other| other.id == item.id);
    require(is_unique, &field("id"), || format!("every id once, got {:?} again", item.id))?;
    check_length(&field("name"), &item.name, 100)?;
    check_description_and_duration(item, earlier, &field(""))?;
    check_seats(item, &field("seats"))?;
    check_refund_and_card_terms(item, &field(""))?;
    require(item.stock <= STOCK_MAX, &field("stock"), || format!("0 to 10,000,000, got {}", item.stock))
        .map_err(with_bounds(RangeUnit::Number.within(0..=STOCK_MAX as usize)))?;
    check_range(&field("user_limit"), item.user_limit, 1..=USER_LIMIT_MAX)?;
    let days = item.valid_days;
    require(days <= VALID_DAYS_MAX, &field("valid_days"), || format!("1 to 3,650, got {days}"))
        .map_err(with_bounds(RangeUnit::Number.within(1..=VALID_DAYS_MAX as usize)))?;
    let has_one_validity = (days == 0) != (item.valid_until == 0);
    require(has_one_validity, &field("valid_until"), || {
        "either valid_days or a moment until which vouchers are valid".into()
    })?;
    check_vouchers_outlast_sale(sale.closes_at, item, &field("valid_until"))?;
    let won = item.price_won;
    let hold_ms = item.pay_within;
    require(won <= PRICE_MAX, &field("price_won"), || format!("0 to 10,000,000, got {won}"))
        .map_err(with_bounds(RangeUnit::Number.within(0..=PRICE_MAX as usize)))?;
    let is_valid = if won == 0 { hold_ms == 0 } else { TIME_LIMIT_RANGE_MS.contains(&hold_ms) };
    require(is_valid, &field("pay_within"), || "10 seconds to a day, and nothing without a price".into())?;
    check_optional_topic(&field("topic"), &item.topic)?;
    check_approval(item, &field(""))?;
    if !item.show.is_empty() {
        check_name(&field("show"), &item.show, 1, 32, b"_.-", "1 to 32 characters of [A-Za-z0-9_.-]")?;
    }
    Ok(())
}

/// Validates the settings with which executors of `approval_topic` approve an item's orders. `prefix` is the path of
/// the item in the request.
fn check_approval(item: &Item, prefix: &str) -> Result<(), InvalidField> {
    let field = |name: &str| format!("{prefix}{name}");
    let topic = &item.approval_topic;
    check_optional_topic(&field("approval_topic"), topic)?;
    require(topic.is_empty() || *topic != item.topic, &field("approval_topic"), || {
        "another one than topic: accepting a notification would approve the order".into()
    })?;
    // With a price, `pay_within` covers the approval too.
    let needs_approval_deadline = !topic.is_empty() && item.price_won == 0;
    let is_valid = if needs_approval_deadline {
        TIME_LIMIT_RANGE_MS.contains(&item.approve_within)
    } else {
        item.approve_within == 0
    };
    require(is_valid, &field("approve_within"), || {
        "10 seconds to a day, and only with approval_topic and without a price".into()
    })
}

/// Checks the description and the show's running time against those of the `earlier` items of the same show.
fn check_description_and_duration(item: &Item, earlier: &[Item], prefix: &str) -> Result<(), InvalidField> {
    let field = |name: &str| format!("{prefix}{name}");
    require(text::fits_code_point_limit(&item.description, 1_000), &field("description"), || {
        "at most 1,000 characters".into()
    })
    .map_err(with_bounds(RangeUnit::Chars.within(0..=1_000)))?;
    for other in earlier.iter().filter(|other| !item.show.is_empty() && other.show == item.show) {
        let expected = || format!("none, or the same as for {:?}: both belong to the show {:?}", other.id, item.show);
        let text = &item.description;
        let ms = item.duration_ms;
        let has_other_text = !other.description.is_empty() && other.description != *text;
        require(text.is_empty() || !has_other_text, &field("description"), expected)?;
        require(ms == 0 || [0, ms].contains(&other.duration_ms), &field("duration"), expected)?;
    }
    Ok(())
}

/// Validates the settings of the waiting room. An *active* user has been let in, and may stay for `active_for`
/// milliseconds.
fn check_waiting_line(line: &LineSettings) -> Result<(), InvalidField> {
    check_range("sale.line.active_max", line.active_max, 1..=1_000_000)?;
    check_range("sale.line.rejoin_max", line.rejoin_max, 0..=REJOINS_MAX)?;
    check_range("sale.line.waiting_max", line.waiting_max, 1..=10_000_000)?;
    require(TIME_LIMIT_RANGE_MS.contains(&line.active_for_ms), "sale.line.active_for", || "10 seconds to a day".into())
}

fn check_seats(item: &Item, field: &str) -> Result<(), InvalidField> {
    let blocks = &item.seats;
    require(blocks.len() <= BLOCKS_MAX, field, || format!("at most {BLOCKS_MAX} blocks, got {}", blocks.len()))?;
    for (index, block) in blocks.iter().enumerate() {
        let field = |name: &str| format!("{field}[{index}].{name}");
        require(block.has_valid_section(), &field("section"), || {
            format!(
                "1 to 16 Latin or Korean letters, digits or _, with single spaces or hyphens between words, and no \
                 number after a hyphen, which would mean a row; it may be empty without rows; got {:?}",
                block.section
            )
        })?;
        check_range(&field("rows"), block.rows, 0..=SEATS_MAX)?;
        check_range(&field("seats_per_row"), block.seats_per_row, 1..=SEATS_MAX)?;
        require(block.rows > 0 || block.first_row == 0, &field("first_row"), || {
            "nothing in a block without rows".into()
        })?;
        check_range(&field("first_row"), block.first_row, u32::from(block.rows > 0)..=SEATS_MAX)?;
        let is_new = blocks[..index].iter().all(|other| other.shared_row_count(block) == 0);
        require(is_new, &field("first_row"), || {
            format!("rows that no other block of section {:?} has", block.section)
        })?;
    }
    let count: u64 = blocks.iter().map(|block| block.seat_count()).sum();
    require(count <= SEATS_MAX.into(), field, || format!("at most 100,000 seats, got {count}"))?;
    require(count == 0 || count == u64::from(item.stock), field, || format!("as many as the stock, got {count}"))
}

/// Validates an item's terms for refunds, cancellation and gift cards. A refund step is the percentage that is refunded
/// until some days before the show starts. `prefix` is the path of the item in the request.
fn check_refund_and_card_terms(item: &Item, prefix: &str) -> Result<(), InvalidField> {
    let field = |name: &str| format!("{prefix}{name}");
    let steps = &item.refund_steps;
    require(steps.is_empty() || item.starts_at != 0, &field("starts_at"), || {
        "a moment: refund steps count back from it".into()
    })?;
    let outlasts_start = item.valid_until == 0 || item.valid_until > item.starts_at;
    require(outlasts_start, &field("valid_until"), || "a moment after starts_at".into())?;
    let is_ordered = steps.len() <= 16 && steps.is_sorted_by(|earlier, next| earlier.days_before > next.days_before);
    require(is_ordered, &field("refund_steps"), || "at most 16 steps, each for another day".into())?;
    for step in steps {
        require(step.percent <= 100, &field("refund_steps"), || format!("0 to 100 percent, got {}", step.percent))?;
    }
    if let Some(cancel) = &item.cancel_terms {
        require(item.gift_card.is_none(), &field("cancel_terms"), || "none for a gift card, which has its own".into())?;
        // A cancellation costs no fee for this many days after the order.
        check_range(&field("cancel_terms.free_days"), cancel.free_days.unwrap_or_default(), 0..=365)?;
        require(cancel.fee_won <= item.price_won, &field("cancel_terms.fee_won"), || {
            format!("at most the price, {}, got {}", item.price_won, cancel.fee_won)
        })?;
    }
    let Some(card) = &item.gift_card else { return Ok(()) };
    require(item.show.is_empty(), &field("show"), || "none for a gift card".into())?;
    require(item.price_won > 0, &field("price_won"), || "a price: it is the balance of the gift card".into())?;
    require(item.seats.is_empty() && item.starts_at == 0, &field("gift_card"), || {
        "neither seats nor starts_at beside it".into()
    })?;
    // The balance is refundable once `spent_percent` of the value is spent. After expiry, `expired_percent` of the
    // balance is refunded.
    check_range(&field("gift_card.spent_percent"), card.spent_percent, 0..=100)?;
    check_range(&field("gift_card.expired_percent"), card.expired_percent, 0..=100)
}

/// Rejects a closing time that would allow vouchers to be issued after their expiry.
pub(super) fn check_vouchers_outlast_sale(closes_at: u64, item: &Item, field: &str) -> Result<(), InvalidField> {
    let is_usable = item.valid_until == 0 || item.valid_until >= closes_at;
    require(is_usable, field, || format!("vouchers of {:?} to be valid at least until the sale closes", item.id))
}

/// Validates an order.
pub fn validate_order_fields(order: &PlaceOrder) -> Result<(), InvalidField> {
    check_id("sale_id", &order.sale)?;
    check_name("id", &order.id, 6, 36, b"_-", "6 to 36 characters of [A-Za-z0-9_-]")?;
    check_name("item_id", &order.item, 1, 32, b"_.-", "1 to 32 characters of [A-Za-z0-9_.-]")?;
    check_user_id("user_id", &order.user)?;
    let units = order.units;
    let seats = &order.seats;
    // `given_by` names the operator who gives the order to the user for free.
    check_length("given_by", &order.given_by, 64)?;
    require(seats.len() <= UNITS_PER_ORDER_MAX as usize, "seats", || {
        format!("at most {UNITS_PER_ORDER_MAX}, got {}", seats.len())
    })?;
    for (index, seat) in seats.iter().enumerate() {
        require(seat.len() <= 64, "seats", || "names such as A-3-12".into())?;
        require(!seats[..index].contains(seat), "seats", || format!("every seat once, got {seat:?} again"))?;
    }
    let is_valid = seats.is_empty() || seats.len() == units as usize;
    require(is_valid, "units", || format!("{}, the number of seats, got {units}", seats.len()))?;
    check_range("units", units, 1..=UNITS_PER_ORDER_MAX)
}

fn check_name(
    field: &str,
    text: &str,
    length_min: usize,
    length_max: usize,
    extra_chars: &[u8],
    expected: &str,
) -> Result<(), InvalidField> {
    let unit = if extra_chars.contains(&b'.') { RangeUnit::TopicChars } else { RangeUnit::RecordIdChars };
    let has_valid_chars = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || extra_chars.contains(&byte));
    require(has_valid_chars && (length_min..=length_max).contains(&text.len()), field, || expected.to_owned())
        .map_err(with_bounds(unit.within(length_min..=length_max)))
}

fn check_length(field: &str, text: &str, chars_max: usize) -> Result<(), InvalidField> {
    let bounds = RangeUnit::Chars.within(0..=chars_max);
    require(text::fits_code_point_limit(text, chars_max), field, || bounds.to_string()).map_err(with_bounds(bounds))
}

fn check_range(field: &str, number: u32, range: RangeInclusive<u32>) -> Result<(), InvalidField> {
    let bounds = RangeUnit::Number.within(*range.start() as usize..=*range.end() as usize);
    require(range.contains(&number), field, || format!("{} to {}, got {number}", bounds.min, bounds.max))
        .map_err(with_bounds(bounds))
}

fn with_bounds(bounds: Bounds) -> impl FnOnce(InvalidField) -> InvalidField {
    move |invalid| InvalidField { expectation: Some(Expectation::Within(bounds)), ..invalid }
}

fn require(is_valid: bool, field: &str, expected: impl FnOnce() -> String) -> Result<(), InvalidField> {
    if is_valid {
        Ok(())
    } else {
        Err(InvalidField { field: field.to_owned(), expected: expected(), expectation: None })
    }
}
