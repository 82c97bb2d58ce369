//! Converts the rows of a sale to protocol messages, for the checkers.

use checkers::sales::Snapshot;
use commerce_rules::sale::{self, ItemWithCounts, Order};
use proto::sale::v1;
use scheduler::store::Read;
use scheduler::time::Timestamp;

use super::READ;
use crate::world::wire::moment;
use crate::world::workloads::gifts::NAMESPACE;

pub(super) fn snapshot(rows: &dyn Read, id: &str, now: Timestamp) -> Snapshot {
    let found = sale::get_with_items(rows, NAMESPACE, id).expect(READ).unwrap_or_default();
    let counters = found.line_counters.unwrap_or_default();
    let line = found.sale.and_then(|sale| sale.line).map(|terms| v1::Line {
        active_max: terms.active_max,
        waiting: counters.waiting_count() as u32,
        offered: counters.open_offer_count() as u32,
        active: counters.active_count as u32,
        entered: counters.entered_total,
        ..v1::Line::default()
    });
    let orders = sale::list_orders(rows, NAMESPACE, id, "", usize::MAX).expect(READ);
    let items = found.items.into_iter().map(item).collect();
    Snapshot {
        sale: v1::Sale { id: id.to_owned(), line, items, ..v1::Sale::default() },
        orders: orders.into_iter().map(|one| order(one, now)).collect(),
    }
}

fn item(stocked: ItemWithCounts) -> v1::Item {
    let free = stocked.free_units();
    let (item, counts) = (stocked.item.unwrap_or_default(), stocked.counts.unwrap_or_default());
    let block = |sale::SeatBlock { section, rows, seats_per_row, first_row }| v1::SeatBlock {
        section,
        rows,
        seats_per_row,
        first_row,
    };
    let terms = |card: sale::GiftCardTerms| v1::GiftCardTerms {
        expired_percent: Some(card.expired_percent),
        ..v1::GiftCardTerms::default()
    };
    v1::Item {
        id: item.id,
        stock: item.stock,
        user_limit: item.user_limit,
        show: item.show,
        seats: item.seats.into_iter().map(block).collect(),
        gift_card: item.gift_card.map(terms),
        approval_topic: item.approval_topic,
        free,
        held: counts.held_units,
        sold: counts.sold_units,
        used: counts.used_vouchers,
        spent_won: counts.spent_won,
        results: Some(v1::Results {
            completed: counts.completed_orders(),
            pending: counts.pending_orders,
            failed: counts.failed_orders,
            cancelled: counts.cancelled_orders,
            ..v1::Results::default()
        }),
        ..v1::Item::default()
    }
}

pub(super) fn order(order: Order, now: Timestamp) -> v1::Order {
    let event = |one: &sale::Event| v1::OrderEvent { at: at(one.at), state: state(one.state()), what: String::new() };
    v1::Order {
        state: state(order.state_at(now)),
        vouchers: order.vouchers.iter().filter(|_| order.is_completed_cancelled_or_refunded()).map(voucher).collect(),
        events: order.events.iter().map(event).collect(),
        payment_order_id: order.sale_and_order_id(),
        cancelled_units: order.cancelled_units(),
        expires_at: at(order.expires_at),
        id: order.id,
        item_id: order.item,
        user_id: order.user,
        units: order.units,
        seats: order.seats,
        price_won: order.price_won,
        refund_won: order.refund_won,
        attention: order.attention,
        rejection: order.rejection_reason,
        ..v1::Order::default()
    }
}

fn voucher(voucher: &sale::Voucher) -> v1::Voucher {
    let (state, balance_won, forfeited_won) = match voucher.revoked_at {
        0 => (v1::VoucherState::Issued, voucher.balance_won(), 0),
        _ => (v1::VoucherState::Revoked, 0, voucher.balance_won()),
    };
    v1::Voucher {
        state: state.into(),
        expires_at: at(voucher.expires_at),
        used_at: voucher.last_unreturned_use().and_then(|used| at(used.at)),
        value_won: voucher.value_won,
        spent_won: voucher.spent_won,
        refunded_won: voucher.refunded_won,
        forfeited_won,
        balance_won,
        ..v1::Voucher::default()
    }
}

fn state(state: sale::OrderState) -> i32 {
    let state = match state {
        sale::OrderState::Unspecified => v1::OrderState::Unspecified,
        sale::OrderState::Completed => v1::OrderState::Completed,
        sale::OrderState::Pending => v1::OrderState::Pending,
        sale::OrderState::Failed => v1::OrderState::Failed,
        sale::OrderState::Cancelled => v1::OrderState::Cancelled,
        sale::OrderState::Refunded => v1::OrderState::Refunded,
    };
    state.into()
}

fn at(ms: u64) -> Option<prost_types::Timestamp> {
    (ms != 0).then(|| moment(Timestamp::from_millis(ms)))
}
