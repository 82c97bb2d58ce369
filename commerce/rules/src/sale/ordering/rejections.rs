//! Reports rejected orders to the seller, with an event. The leader rejects orders without writing a log entry for
//! each, and proposes summaries, the [tallies](super::tally). Each tally causes at most one event.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::event::{self, SellerEvent};
use crate::base::triggers::Purpose;
use crate::base::{keys, subject};
use crate::sale::record::Sale;

/// The most orders that one event lists.
pub const REJECTIONS_PER_EVENT_MAX: usize = 100;

const EVENT_NAME: &str = "sale.orders_rejected";

/// A request for an order that was rejected.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RejectedOrder {
    #[prost(string, tag = "1")]
    pub order: String,
    #[prost(string, tag = "2")]
    pub item: String,
    #[prost(string, tag = "3")]
    pub user: String,
    #[prost(uint32, tag = "4")]
    pub units: u32,
    /// The public reason, such as `SOLD_OUT`.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// The time of the rejection.
    #[prost(uint64, tag = "6")]
    pub at: u64,
}

/// Returns whether rejections with this reason are reported. An item whose seats are sold out answers SEAT_TAKEN.
pub fn is_rejection_reported_to_seller(reason: &str) -> bool {
    matches!(reason, "SOLD_OUT" | "SEAT_TAKEN" | "LIMIT_REACHED")
}

/// The payload. Do not reorder the fields: all replicas must write the same bytes.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct EventJson<'a> {
    event: &'a str,
    sale_id: &'a str,
    orders: Vec<RejectionJson<'a>>,
    omitted: u64,
}

#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct RejectionJson<'a> {
    id: &'a str,
    item_id: &'a str,
    user_id: &'a str,
    units: u32,
    reason: &'a str,
    at: String,
}

/// Schedules the event for `total` rejections, of which `listed` are the first, if the sale has a topic for it.
pub(crate) fn schedule_event(
    cx: &mut Context,
    sale: &str,
    listed: &[RejectedOrder],
    total: u64,
) -> Result<(), DomainError> {
    let topic = cx.get::<Sale>("sale", &keys::sale(cx.namespace(), sale))?.unwrap_or_default().rejection_topic;
    if total == 0 || topic.is_empty() {
        return Ok(());
    }
    let orders = listed.iter().take(REJECTIONS_PER_EVENT_MAX).map(|rejection| RejectionJson {
        id: &rejection.order,
        item_id: &rejection.item,
        user_id: &rejection.user,
        units: rejection.units,
        reason: &rejection.reason,
        at: event::format_rfc3339(rejection.at),
    });
    let orders: Vec<_> = orders.collect();
    let omitted = total.saturating_sub(orders.len() as u64);
    let payload = event::encode_json(&EventJson { event: EVENT_NAME, sale_id: sale, orders, omitted })?;
    let subject = subject::id_of_sale(sale);
    event::schedule(
        cx,
        SellerEvent { name: EVENT_NAME, subject: &subject, purpose: Purpose::GiftOrSaleEvent, topic: &topic, payload },
    )
}
