//! Converts a sale, with its items and its waiting line, between its stored form and the public protocol.
//!
//! `sale.proto` documents each field. A user of the line is *active* after entering the sale. A *refund step* is the
//! percentage that a cancellation refunds until some days before the show. A *gift card* is a voucher with a balance.

use std::cmp::Reverse;

use commerce_rules::payment::WALLET_PROVIDER;
use commerce_rules::sale::{
    Answer, Availability, CancelTerms, DEFAULT_ORDER_RETENTION_DAYS, GiftCardTerms, Item, ItemCounts, ItemWithCounts,
    LineCounters, LineSettings, RefundStep, Sale, SeatBlock, State,
};
use node::time::zones::TimeZones;
use node::validate::Violations;
use node::wire::{
    DurationBoundsMs, delay_from_proto, delay_to_proto, local_time_from_proto, local_time_to_proto,
    timestamp_from_proto,
};
use proto::sale::v1;
use scheduler::command::LocalTime;
use scheduler::time::{Delay, Timestamp};

use super::convert::saturating_u32;
use crate::payment::TOSS_PROVIDER;
use crate::times::{optional_proto_time, proto_time};

/// The allowed range of `pay_within`, `approve_within` and a line's `active_for`, in milliseconds.
const TIME_LIMIT_RANGE: DurationBoundsMs = DurationBoundsMs(10_000, 86_400_000);
/// The allowed running time of a show, in milliseconds.
const SHOW_DURATION_RANGE: DurationBoundsMs = DurationBoundsMs(60_000, 30 * 86_400_000);
/// The default time for which an unpaid order holds its units.
const DEFAULT_PAY_WITHIN: Delay = Delay::from_secs(300);
/// The default time that an order without a price waits for approval.
const DEFAULT_APPROVE_WITHIN: Delay = Delay::from_secs(60);
/// The default number of days for which a voucher is valid.
const DEFAULT_VALID_DAYS: u32 = 30;
/// The default number of days for which a gift card is valid.
const DEFAULT_GIFT_CARD_VALID_DAYS: u32 = 365;
/// The default refund terms of gift cards. An unused card is refunded within 7 days. The balance is refunded once 60 %
/// of the value is spent, and 90 % of the balance after the card has expired.
const DEFAULT_GIFT_CARD_TERMS: GiftCardTerms =
    GiftCardTerms { full_within_days: 7, spent_percent: 60, expired_percent: 90 };
/// The default number of seats in a block without a section or rows.
const DEFAULT_SEATS: u32 = 50;

/// Returns the stored form of a sale and its items, with defaults filled in.
pub(super) fn sale_from_proto(v: &mut Violations, given: v1::Sale, zones: &TimeZones) -> (Sale, Vec<Item>) {
    let opens = (given.opens_at, given.opens_at_local);
    let (opens_at, opens_local) = resolve_time(v, "sale.opens_at", opens, zones);
    let closes = (given.closes_at, given.closes_at_local);
    let (closes_at, closes_local) = resolve_time(v, "sale.closes_at", closes, zones);
    let line = given.line.map(|line| line_from_proto(v, line, zones));
    let item = |(index, item)| item_from_proto(v, &format!("sale.items[{index}]"), item, zones);
    let items = given.items.into_iter().enumerate().map(item).collect();
    // The default retention of orders is stored as 0.
    let keep_days = if given.keep_days == DEFAULT_ORDER_RETENTION_DAYS { 0 } else { given.keep_days };
    let id = given.id;
    let title = v.check_and_normalize_single_line("sale.title", &given.title, 0..=100);
    let sale = Sale {
        id,
        title,
        opens_at,
        opens_at_local: opens_local,
        closes_at,
        closes_at_local: closes_local,
        line,
        keep_days,
        ..Sale::default()
    };
    (Sale { close_when_sold_out: given.close_when_sold_out, rejection_topic: given.rejection_topic, ..sale }, items)
}

fn line_from_proto(v: &mut Violations, given: v1::Line, zones: &TimeZones) -> LineSettings {
    let (opens_at, opens_local) = resolve_time(v, "sale.line.opens_at", (given.opens_at, given.opens_at_local), zones);
    let active_for =
        given.active_for.map(|given| delay_from_proto(v, "sale.line.active_for", &given, TIME_LIMIT_RANGE).as_millis());
    let default = LineSettings::DEFAULT;
    LineSettings {
        opens_at,
        opens_at_local: opens_local,
        active_max: nonzero_or(given.active_max, default.active_max),
        active_for_ms: active_for.unwrap_or(default.active_for_ms),
        waiting_max: nonzero_or(given.waiting_max, default.waiting_max),
        // The most times that a user whose active time is up goes to the end of the line.
        rejoin_max: given.rejoin_max,
        // Whether only active users may read the dates and seats.
        restrict_reads: given.restrict_reads,
    }
}

fn item_from_proto(v: &mut Violations, field: &str, item: v1::Item, zones: &TimeZones) -> Item {
    let valid = (item.valid_until, item.valid_until_local);
    let (valid_until, valid_local) = resolve_time(v, &format!("{field}.valid_until"), valid, zones);
    let (starts_at, starts_local) =
        resolve_time(v, &format!("{field}.starts_at"), (item.starts_at, item.starts_at_local), zones);
    let pay_within = match &item.pay_within {
        Some(given) => delay_from_proto(v, &format!("{field}.pay_within"), given, TIME_LIMIT_RANGE).as_millis(),
        None if item.price_won > 0 => DEFAULT_PAY_WITHIN.as_millis(),
        None => 0,
    };
    let approve_within = match &item.approve_within {
        Some(given) => delay_from_proto(v, &format!("{field}.approve_within"), given, TIME_LIMIT_RANGE).as_millis(),
        None if item.price_won == 0 && !item.approval_topic.is_empty() => DEFAULT_APPROVE_WITHIN.as_millis(),
        None => 0,
    };
    let duration =
        item.duration.map(|given| delay_from_proto(v, &format!("{field}.duration"), &given, SHOW_DURATION_RANGE));
    let mut providers = item.providers;
    providers.sort();
    providers.dedup();
    v.require(
        providers.iter().all(|name| name == TOSS_PROVIDER || name == WALLET_PROVIDER),
        &format!("{field}.providers"),
        || format!("expected {TOSS_PROVIDER}, {WALLET_PROVIDER} or both"),
    );
    let cancel = item.cancel_terms.filter(|terms| *terms != v1::CancelTerms::default());
    let default_days = if item.gift_card.is_some() { DEFAULT_GIFT_CARD_VALID_DAYS } else { DEFAULT_VALID_DAYS };
    let seats: Vec<SeatBlock> = item.seats.into_iter().map(seat_block_from_proto).collect();
    let steps =
        item.refund_steps.iter().map(|step| RefundStep { days_before: step.days_before, percent: step.percent });
    let mut refund_steps: Vec<RefundStep> = steps.collect();
    refund_steps.sort_by_key(|step| Reverse(step.days_before));
    Item {
        id: item.id,
        name: v.check_and_normalize_single_line(&format!("{field}.name"), &item.name, 0..=100),
        stock: if seats.is_empty() {
            item.stock
        } else {
            saturating_u32(seats.iter().map(SeatBlock::seat_count).fold(0, u64::saturating_add))
        },
        user_limit: item.user_limit.max(1),
        on_sale: item.on_sale.unwrap_or(true),
        valid_days: if valid_until == 0 { nonzero_or(item.valid_days, default_days) } else { item.valid_days },
        valid_until,
        valid_until_local: valid_local,
        price_won: item.price_won,
        pay_within,
        // The topic for the events of the item's orders.
        topic: item.topic,
        seats,
        starts_at,
        starts_at_local: starts_local,
        refund_steps,
        gift_card: item.gift_card.map(|card| GiftCardTerms {
            full_within_days: card.full_within_days.unwrap_or(DEFAULT_GIFT_CARD_TERMS.full_within_days),
            spent_percent: card.spent_percent.unwrap_or(DEFAULT_GIFT_CARD_TERMS.spent_percent),
            expired_percent: card.expired_percent.unwrap_or(DEFAULT_GIFT_CARD_TERMS.expired_percent),
        }),
        show: item.show,
        providers,
        approval_topic: item.approval_topic,
        approve_within,
        cancel_terms: cancel.map(|v1::CancelTerms { free_days, fee_won, not_cancellable }| CancelTerms {
            free_days,
            fee_won,
            not_cancellable,
        }),
        description: v.check_and_normalize_multiline(&format!("{field}.description"), &item.description, 1_000),
        duration_ms: duration.map_or(0, |duration| duration.as_millis()),
        // Apply sets the rest.
        ..Item::default()
    }
}

/// Normalizes the name of a section in the same way as the name of a seat: without spaces around a hyphen.
fn normalize_section(given: &str) -> String {
    input::text::fold_lookalikes_and_trim(&input::text::normalize_single_line(given))
        .split('-')
        .map(str::trim)
        .collect::<Vec<_>>()
        .join("-")
}

fn seat_block_from_proto(given: v1::SeatBlock) -> SeatBlock {
    let has_only_seat_numbers = given.section.is_empty() && given.rows == 0;
    SeatBlock {
        section: normalize_section(&given.section),
        rows: given.rows,
        seats_per_row: nonzero_or(given.seats_per_row, if has_only_seat_numbers { DEFAULT_SEATS } else { 0 }),
        first_row: nonzero_or(given.first_row, given.rows.min(1)),
    }
}

/// Returns `given`, or `default` if the field was omitted and so is 0.
fn nonzero_or(given: u32, default: u32) -> u32 {
    if given == 0 { default } else { given }
}

/// Resolves a time that is given as a timestamp, as a local time, or as both if they agree. Returns its milliseconds
/// since 1970, or 0 if neither is given, and the local time.
pub(super) fn resolve_time(
    v: &mut Violations,
    field: &str,
    (at, local): (Option<prost_types::Timestamp>, Option<proto::v1::LocalTime>),
    zones: &TimeZones,
) -> (u64, Option<LocalTime>) {
    let at = at.map(|at| timestamp_from_proto(v, field, &at).as_millis());
    let Some(local) = local else { return (at.unwrap_or_default(), None) };
    let Some((resolved, local)) = local_time_from_proto(v, &format!("{field}_local"), &local, zones) else {
        return (0, None);
    };
    v.require(at.is_none_or(|at| at == resolved), field, || {
        let expected = proto_time(resolved);
        format!("expected {expected} to match {field}_local, or only one of the two fields")
    });
    (resolved, Some(local))
}

/// Returns only the settings of a sale, as they would be stored, or `None` if they are invalid.
pub(crate) fn normalized_settings_if_valid(given: v1::Sale, zones: &TimeZones) -> Option<v1::Sale> {
    let (sale, items) = Violations::run_checks(|v| sale_from_proto(v, given, zones)).ok()?;
    // `free` (the available units), `results` (the counts of requests) and `state` are not settings.
    let item = |stored| v1::Item {
        free: 0,
        results: None,
        ..item_to_proto(ItemWithCounts { item: Some(stored), ..ItemWithCounts::default() })
    };
    let items = items.into_iter().map(item).collect();
    Some(v1::Sale { items, state: 0, ..sale_to_proto_without_items(sale, Timestamp::from_millis(0)) })
}

/// Converts a sale and its items as of `now`.
pub(super) fn sale_to_proto(answer: Answer, now: Timestamp) -> Option<v1::Sale> {
    let sale = answer.sale?;
    let sale_availability = availability_of_sale(&sale, &answer.items, now).into();
    let item = |stock: ItemWithCounts| {
        let availability = availability_to_proto(stock.availability(&sale, now)).into();
        v1::Item { availability, ..item_to_proto(stock) }
    };
    let items = answer.items.into_iter().map(item).collect();
    let line = sale.line.clone().map(|settings| line_to_proto(settings, &answer.line_counters.unwrap_or_default()));
    Some(v1::Sale { items, line, availability: sale_availability, ..sale_to_proto_without_items(sale, now) })
}

/// Returns the availability of a sale's most available item. A closed sale needs no `items`.
pub(super) fn availability_of_sale(sale: &Sale, items: &[ItemWithCounts], now: Timestamp) -> v1::Availability {
    availability_to_proto(items.iter().map(|stock| stock.availability(sale, now)).min().unwrap_or(Availability::Closed))
}

pub(super) fn availability_to_proto(availability: Availability) -> v1::Availability {
    same_variant!(availability, Availability => v1::Availability, [OnSale, SoldOut, NotOpen, OffSale, Begun, Closed])
}

/// Converts the running time of a show, for which 0 means none.
pub(super) fn show_duration_to_proto(ms: u64) -> Option<prost_types::Duration> {
    (ms != 0).then(|| delay_to_proto(Delay::from_millis(ms)))
}

/// Converts a sale for a list, which shows no items.
pub(super) fn sale_to_proto_without_items(sale: Sale, now: Timestamp) -> v1::Sale {
    let state = same_variant!(sale.state(now), State => v1::SaleState, [Scheduled, Open, Closed]);
    v1::Sale {
        id: sale.id,
        title: sale.title,
        state: state.into(),
        opens_at: Some(proto_time(sale.opens_at)),
        opens_at_local: sale.opens_at_local.map(local_time_to_proto),
        closes_at: Some(proto_time(sale.closes_at)),
        closes_at_local: sale.closes_at_local.map(local_time_to_proto),
        version: sale.version,
        line: sale.line.map(|settings| line_to_proto(settings, &LineCounters::default())),
        keep_days: nonzero_or(sale.keep_days, DEFAULT_ORDER_RETENTION_DAYS),
        close_when_sold_out: sale.close_when_sold_out,
        rejection_topic: sale.rejection_topic,
        ..v1::Sale::default()
    }
}

fn line_to_proto(settings: LineSettings, counters: &LineCounters) -> v1::Line {
    v1::Line {
        opens_at: optional_proto_time(settings.opens_at),
        opens_at_local: settings.opens_at_local.map(local_time_to_proto),
        active_max: settings.active_max,
        active_for: Some(delay_to_proto(Delay::from_millis(settings.active_for_ms))),
        waiting_max: settings.waiting_max,
        waiting: saturating_u32(counters.waiting_count()),
        offered: saturating_u32(counters.open_offer_count()),
        active: saturating_u32(counters.active_count),
        entered: counters.entered_total,
        rejoin_max: settings.rejoin_max,
        restrict_reads: settings.restrict_reads,
    }
}

pub(super) fn seat_block_to_proto(block: SeatBlock) -> v1::SeatBlock {
    let SeatBlock { section, rows, seats_per_row, first_row } = block;
    v1::SeatBlock { section, rows, seats_per_row, first_row }
}

fn item_to_proto(item_stock: ItemWithCounts) -> v1::Item {
    let free = item_stock.free_units();
    let item = item_stock.item.unwrap_or_default();
    let counts = item_stock.counts.unwrap_or_default();
    v1::Item {
        free,
        used: counts.used_vouchers,
        spent_won: counts.spent_won,
        sold: counts.sold_units,
        held: counts.held_units,
        results: Some(counts_to_proto(counts)),
        id: item.id,
        name: item.name,
        description: item.description,
        duration: show_duration_to_proto(item.duration_ms),
        availability: v1::Availability::Unspecified.into(),
        stock: item.stock,
        user_limit: item.user_limit,
        on_sale: Some(item.on_sale),
        valid_days: item.valid_days,
        valid_until: optional_proto_time(item.valid_until),
        valid_until_local: item.valid_until_local.map(local_time_to_proto),
        price_won: item.price_won,
        pay_within: (item.price_won != 0).then(|| delay_to_proto(Delay::from_millis(item.pay_within))),
        topic: item.topic,
        seats: item.seats.into_iter().map(seat_block_to_proto).collect(),
        starts_at: optional_proto_time(item.starts_at),
        starts_at_local: item.starts_at_local.map(local_time_to_proto),
        refund_steps: item
            .refund_steps
            .iter()
            .map(|step| v1::RefundStep { days_before: step.days_before, percent: step.percent })
            .collect(),
        gift_card: item.gift_card.map(|card| v1::GiftCardTerms {
            full_within_days: Some(card.full_within_days),
            spent_percent: Some(card.spent_percent),
            expired_percent: Some(card.expired_percent),
        }),
        show: item.show,
        providers: item.providers,
        approval_topic: item.approval_topic,
        approve_within: (item.approve_within != 0).then(|| delay_to_proto(Delay::from_millis(item.approve_within))),
        cancel_terms: item.cancel_terms.map(|CancelTerms { free_days, fee_won, not_cancellable }| v1::CancelTerms {
            free_days,
            fee_won,
            not_cancellable,
        }),
    }
}

fn counts_to_proto(counts: ItemCounts) -> v1::Results {
    // `refused` counts the requests that created no order, and `repeated` the duplicate requests. Of the orders,
    // `declined` failed in their payment, and `rejected` were denied approval.
    let refusals: u64 = counts.refused.iter().map(|refused| refused.count).sum();
    v1::Results {
        requests: counts.orders_placed + counts.duplicate_requests + refusals,
        completed: counts.completed_orders(),
        pending: counts.pending_orders,
        failed: counts.failed_orders,
        paying: counts.paying,
        declined: counts.declined,
        rejected: counts.rejected,
        cancelled: counts.cancelled_orders,
        repeated: counts.duplicate_requests,
        refused: counts.refused.into_iter().map(|refused| (refused.reason, refused.count)).collect(),
    }
}
