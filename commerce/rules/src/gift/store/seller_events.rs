//! Reports the changes of a gift to the seller. Each event is a trigger in the topic that the gift's product names.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::event::{self, SellerEvent};
use crate::base::keys;
use crate::base::triggers::Purpose;
use crate::gift::{Gift, State};

pub(crate) const SENT_EVENT: &str = "gift.sent";

/// The payload of an event. It must hold no name, address, secret URL or code, because an erasure of personal data does
/// not reach it. Do not reorder the fields: all replicas must write the same bytes.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct GiftJson<'a> {
    event: &'a str,
    id: &'a str,
    product_id: &'a str,
    sender_id: &'a str,
    state: String,
    price_won: u64,
    send_at: String,
    transferred: bool,
    /// The shop that redeemed the gift.
    shop: &'a str,
    /// A string, as ProtoJSON writes 64-bit integers.
    version: String,
}

/// Schedules an event if `gift`, which is about to be written, has changed its state or was transferred.
pub(super) fn schedule_change_event(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    // Only a gift that was reserved at feature level 3 or later can have a topic.
    if gift.product().topic.is_empty() {
        return Ok(());
    }
    let before: Gift = cx.get("gift", &keys::gift(cx.namespace(), &gift.id))?.unwrap_or_default();
    event_name(&before, gift).map_or(Ok(()), |name| schedule_event(cx, gift, name))
}

/// Schedules an event with the present state of `gift`, if its product has a topic.
pub(crate) fn schedule_event(cx: &mut Context, gift: &Gift, name: &'static str) -> Result<(), DomainError> {
    let topic = &gift.product().topic;
    if topic.is_empty() {
        return Ok(());
    }
    let payload = event::encode_json(&GiftJson {
        event: name,
        id: &gift.id,
        product_id: &gift.product().id,
        sender_id: &gift.sender().id,
        state: format!("GIFT_STATE_{}", gift.state().name()),
        price_won: gift.price_won(),
        send_at: event::format_rfc3339(gift.send_at),
        transferred: gift.transferred,
        shop: &gift.shop,
        version: gift.version.to_string(),
    })?;
    event::schedule(cx, SellerEvent { name, subject: &gift.id, purpose: Purpose::GiftOrSaleEvent, topic, payload })
}

fn event_name(before: &Gift, after: &Gift) -> Option<&'static str> {
    if before.state == after.state {
        return (after.transferred && !before.transferred).then_some("gift.transferred");
    }
    Some(match after.state() {
        State::Unspecified | State::PendingPayment | State::Sending => return None,
        State::Reserved => "gift.reserved",
        State::Sent => SENT_EVENT,
        // The shop has undone the use.
        State::Accepted if before.state() == State::Used => "gift.returned",
        State::Accepted => "gift.accepted",
        State::Used => "gift.used",
        State::Expired => "gift.expired",
        State::Refunded => "gift.refunded",
        State::Cancelled => "gift.cancelled",
        State::Failed => "gift.failed",
        State::SendUnknown => "gift.send_unknown",
    })
}
