//! Reports the changes of an order to the seller. Each *event* is a trigger with a JSON payload, in the topic that the
//! order's item names.

use business::Context;
use scheduler::domain::DomainError;

use super::order_record::{Order, OrderState};
use crate::base::apply_rules::ApplyRule;
use crate::base::event::{self, SellerEvent};
use crate::base::triggers::Purpose;

/// The change that an event reports.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OrderChange {
    /// The order was placed, or has a new state.
    NewState,
    /// An executor approved an order that needs approval.
    Approved,
    PartlyCancelled,
    /// An operator refunded a chosen amount.
    RefundGranted,
    VoucherUsed,
    /// A use of a voucher was undone.
    VoucherReturned,
    VoucherReissued,
}

impl OrderChange {
    fn event_name(self, state: OrderState) -> &'static str {
        match (self, state) {
            (OrderChange::NewState, OrderState::Unspecified | OrderState::Pending) => "order.pending",
            (OrderChange::NewState, OrderState::Completed) => "order.completed",
            (OrderChange::NewState, OrderState::Failed) => "order.failed",
            (OrderChange::NewState, OrderState::Cancelled) => "order.cancelled",
            (OrderChange::NewState, OrderState::Refunded) => "order.refunded",
            (OrderChange::Approved, _) => "order.approved",
            (OrderChange::PartlyCancelled, _) => "order.partly_cancelled",
            (OrderChange::RefundGranted, _) => "order.refund_granted",
            (OrderChange::VoucherUsed, _) => "voucher.used",
            (OrderChange::VoucherReturned, _) => "voucher.returned",
            (OrderChange::VoucherReissued, _) => "voucher.reissued",
        }
    }
}

/// An order as the HTTP API shows it, without codes. Do not reorder the fields: all replicas must write the same bytes.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct OrderJson<'a> {
    /// This field, `used_units` and `spent_won` are only in events, from feature level 3 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a str>,
    id: &'a str,
    sale_id: &'a str,
    item_id: &'a str,
    user_id: &'a str,
    /// The holder of each voucher, if any was passed to another user.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    holder_ids: Vec<&'a str>,
    units: u32,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    seats: &'a [String],
    cancelled_units: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    used_units: Option<usize>,
    price_won: u64,
    refund_won: u64,
    /// The amount that has been spent with the order's vouchers.
    #[serde(skip_serializing_if = "Option::is_none")]
    spent_won: Option<u64>,
    state: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    awaits_approval: bool,
    /// The reason that an executor gave for not approving the order.
    #[serde(skip_serializing_if = "str::is_empty")]
    rejection: &'a str,
    /// The time at which the order was placed.
    placed: String,
    /// The sequence number among the orders of the item. It is a string, because ProtoJSON writes 64-bit integers as
    /// strings.
    number: String,
    /// Grows with every change, because events may arrive out of order.
    version: String,
}

/// Schedules an event with the state of an order, unless `topic` is empty.
pub(crate) fn schedule(cx: &mut Context, order: &Order, topic: &str, change: OrderChange) -> Result<(), DomainError> {
    if topic.is_empty() {
        return Ok(());
    }
    let event_name = change.event_name(order.state());
    let payload = encode_order_json(order, cx.has(ApplyRule::NamedEvents).then_some(event_name))?;
    event::schedule(
        cx,
        SellerEvent { name: event_name, subject: &order.sale_and_order_id(), purpose: Purpose::Notify, topic, payload },
    )
}

/// Returns the order in JSON. With an event's name, it also has that name and the use of its vouchers.
pub(crate) fn encode_order_json(order: &Order, event_name: Option<&str>) -> Result<Vec<u8>, DomainError> {
    let has_other_holder = order.vouchers.iter().any(|voucher| !voucher.transferred_to.is_empty());
    event::encode_json(&OrderJson {
        event: event_name,
        id: &order.id,
        sale_id: &order.sale,
        item_id: &order.item,
        user_id: &order.user,
        holder_ids: order
            .vouchers
            .iter()
            .filter(|_| has_other_holder)
            .map(|voucher| order.voucher_holder(voucher))
            .collect(),
        units: order.units,
        seats: &order.seats,
        cancelled_units: order.cancelled_units(),
        used_units: event_name.map(|_| order.vouchers.iter().filter(|voucher| voucher.has_unreturned_use()).count()),
        price_won: order.price_won,
        refund_won: order.refund_won,
        spent_won: event_name.map(|_| order.vouchers.iter().map(|voucher| voucher.spent_won).sum()),
        state: format!("ORDER_STATE_{}", order.state().name()),
        awaits_approval: order.awaits_approval,
        rejection: &order.rejection_reason,
        placed: event::format_rfc3339(order.placed_at),
        number: order.number.to_string(),
        version: order.version.to_string(),
    })
}
