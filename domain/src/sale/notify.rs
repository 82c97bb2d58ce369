//! Notifies the seller of changes to orders, with JSON triggers in the item's topic.

use scheduler::domain::DomainError;
use scheduler::lane::Class;

use super::record::Order;
use crate::context::Context;
use crate::triggers::{self, Planned, Purpose};

/// An order as the HTTP API shows it, without codes. Do not reorder the fields: all replicas must write the same bytes.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct OrderJson<'a> {
    id: &'a str,
    sale_id: &'a str,
    item_id: &'a str,
    user_id: &'a str,
    units: u32,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    seats: &'a [String],
    cancelled_units: u32,
    price_won: u64,
    refund_won: u64,
    state: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    awaits_approval: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    rejection: &'a str,
    placed: String,
    /// A string, as ProtoJSON writes 64-bit integers.
    number: String,
    /// Grows with every change, because notifications may arrive out of order.
    version: String,
}

/// Schedules a notification with the state of an order, unless `topic` is empty.
pub(super) fn send(cx: &mut Context<'_, '_, '_, '_>, order: &Order, topic: &str) -> Result<(), DomainError> {
    if topic.is_empty() {
        return Ok(());
    }
    let payload = payload(order)?;
    triggers::plan(
        cx,
        Planned {
            subject: &order.subject(),
            purpose: Purpose::Notify,
            topic,
            due: cx.now(),
            local: None,
            payload,
            class: Class::Normal,
            // With pauses that grow to an hour, this covers a day in which the seller's handler fails.
            retry: triggers::retry(36, 1_000, 3_600_000),
        },
    )
    .map(drop)
}

/// Returns the order in JSON.
pub(super) fn payload(order: &Order) -> Result<Vec<u8>, DomainError> {
    let news = OrderJson {
        id: &order.id,
        sale_id: &order.sale,
        item_id: &order.item,
        user_id: &order.user,
        units: order.units,
        seats: &order.seats,
        cancelled_units: order.cancelled_units(),
        price_won: order.price_won,
        refund_won: order.refund_won,
        state: format!("ORDER_STATE_{}", order.state().name()),
        awaits_approval: order.awaits_approval,
        rejection: &order.rejection,
        placed: rfc3339(order.placed),
        number: order.number.to_string(),
        version: order.version.to_string(),
    };
    serde_json::to_vec(&news).map_err(|error| DomainError::Halt(format!("news of an order: {error}")))
}

fn rfc3339(ms: u64) -> String {
    // Both fit: timestamps end in the year 10000.
    let (seconds, nanos) = ((ms / 1_000) as i64, (ms % 1_000) as i32 * 1_000_000);
    prost_types::Timestamp { seconds, nanos }.to_string()
}

#[cfg(test)]
mod tests {
    #[test]
    fn moments_are_written_as_elsewhere() {
        for (ms, expected) in
            [(1_803_870_000_000, "2027-03-01T03:00:00Z"), (1_803_870_000_042, "2027-03-01T03:00:00.042Z")]
        {
            assert_eq!(super::rfc3339(ms), expected);
        }
    }
}
