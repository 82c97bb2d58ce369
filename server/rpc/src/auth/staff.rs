//! The rules for the roles `marketer` and `support` that depend on the content of a call.

use bytes::Bytes;
use node::error::Error;
use node::security::api_keys::{Right, Role};
use prost::Message;
use proto::calls::Call;
use proto::gift::v1::{ResendGiftRequest, SearchGiftsRequest};
use proto::sale::v1::{
    CancelOrderRequest, CancelOrderResponse, GetOrderResponse, GetVoucherResponse, ListOrdersRequest,
    ListVouchersResponse, Order, QuoteCancelRequest, ReissueVoucherRequest, ReissueVoucherResponse, Voucher,
};
use proto::v1::{
    ApplyBulkRequest, BulkChange, GetResponse, IfExists, ListCampaignsRequest, ListCampaignsResponse,
    PreviewBulkRequest, ScheduleRequest, Trigger, WaitResponse,
};

use super::caller::Caller;
use super::personal_data;
use crate::calls::decode_request;

impl Caller {
    /// Returns whether the caller has the role `marketer` or `support`.
    pub fn is_staff(&self) -> bool {
        matches!(self.role(), Some(Role::Marketer | Role::Support))
    }

    /// Returns whether the caller's key is denied a right.
    pub fn is_denied(&self, right: Right) -> bool {
        matches!(self, Caller::Key(key) if key.denied.contains(&right))
    }

    /// Rejects an action that needs a right which the caller's key is denied.
    pub fn check_right(&self, right: Right, action: &str) -> Result<(), Error> {
        if !self.is_denied(right) {
            return Ok(());
        }
        let key = self.key_id();
        let right = right.name();
        tracing::warn!(key, limit = right, "a call was denied");
        Err(Error::Forbidden { why: format!("the key {key} is denied {right}, so it cannot {action}") })
    }

    /// Rejects a trigger that the caller may not schedule.
    pub fn check_schedule(&self, request: &ScheduleRequest) -> Result<(), Error> {
        // The other rules would read or replace a trigger of any topic.
        let has_default_rule = matches!(request.if_exists(), IfExists::Unspecified | IfExists::Same);
        if self.role() == Some(Role::Marketer) && !has_default_rule {
            return Err(Error::Forbidden { why: "the role marketer cannot set if_exists".into() });
        }
        // A link would read or delay a trigger of any topic.
        if self.role() == Some(Role::Marketer) && request.has_links() {
            let why = "the role marketer cannot set depends_on, parent, children or concurrency".into();
            return Err(Error::Forbidden { why });
        }
        self.check_campaign_topic(&request.topic)
    }

    /// Rejects a topic that a marketer's key does not list. Other roles pass.
    pub fn check_campaign_topic(&self, topic: &str) -> Result<(), Error> {
        match self {
            Caller::Key(key) if key.role == Role::Marketer && key.scope.topics.is_empty() => {
                Err(Error::Forbidden { why: format!("the key {} has no topics", key.id) })
            }
            Caller::Key(key) if key.role == Role::Marketer => self.check_any_topic(&[topic]),
            _ => Ok(()),
        }
    }
}

/// Rejects a request about triggers outside the caller's topics, or one that needs a right which it is denied.
pub(crate) fn check_request(caller: &Caller, method: &str, request: &Bytes) -> Result<(), Error> {
    let check_bulk = |change: Option<BulkChange>| {
        let change = change.unwrap_or_default();
        if caller.role() == Some(Role::Marketer) && change.action() == proto::v1::BulkAction::Abort {
            return Err(Error::Forbidden { why: "a marketer's key cannot abort triggers".into() });
        }
        caller.check_campaign_topic(&change.filter.unwrap_or_default().topic)
    };
    let check_in_full = || caller.check_right(Right::RefundsBeyondTerms, "ignore the terms of an order with in_full");
    match method {
        "Schedule" => caller.check_schedule(&super::restarts::without_restart(decode_request(request.clone())?)),
        // Without a topic, the handler lists those of the key.
        "ListCampaigns" => match decode_request::<ListCampaignsRequest>(request.clone())?.topic.as_str() {
            "" if caller.scope().is_some_and(|scope| !scope.topics.is_empty()) => Ok(()),
            topic => caller.check_campaign_topic(topic),
        },
        "PreviewBulk" => check_bulk(decode_request::<PreviewBulkRequest>(request.clone())?.change),
        "ApplyBulk" => check_bulk(decode_request::<ApplyBulkRequest>(request.clone())?.change),
        "SearchGifts" if decode_request::<SearchGiftsRequest>(request.clone())?.sender_id.is_empty() => {
            caller.check_right(Right::FullData, "list gifts without a sender_id")
        }
        "ListOrders" => match decode_request::<ListOrdersRequest>(request.clone())? {
            // The handler rejects an order_id beside any other condition.
            list if !list.user_id.is_empty() || !list.order_id.is_empty() => Ok(()),
            _ => caller.check_right(Right::FullData, "list orders without a user_id"),
        },
        "ResendGift" if !decode_request::<ResendGiftRequest>(request.clone())?.phone.is_empty() => {
            caller.check_right(Right::FullData, "send a gift to another number")
        }
        "RefundGift" => caller.check_right(Right::RefundsBeyondTerms, "refund a gift that was sent"),
        // The new holder can read the code.
        "ReissueVoucher" if !decode_request::<ReissueVoucherRequest>(request.clone())?.user_id.is_empty() => {
            caller.check_right(Right::FullData, "pass a voucher to another user")
        }
        "CancelOrder" if decode_request::<CancelOrderRequest>(request.clone())?.in_full => check_in_full(),
        "QuoteCancel" if decode_request::<QuoteCancelRequest>(request.clone())?.in_full => check_in_full(),
        _ => Ok(()),
    }
}

/// Removes voucher codes from a response, and masks its personal data if the caller is denied that. Rejects a response
/// with a trigger outside the caller's topics.
pub(crate) fn restrict_response(caller: &Caller, call: &Call, mut response: Bytes) -> Result<Bytes, Error> {
    // The calls of readers have no personal data.
    if caller.is_denied(Right::FullData) && !call.roles.contains(&"reader") {
        response = personal_data::mask_encoded(call.response, response)?;
    }
    let hide_code = |voucher: &mut Voucher| voucher.code.clear();
    let hide_codes =
        |order: &mut Option<Order>| order.iter_mut().flat_map(|order| &mut order.vouchers).for_each(hide_code);
    match call.name {
        "GetOrder" => edit_response(response, |message: &mut GetOrderResponse| hide_codes(&mut message.order)),
        "CancelOrder" => edit_response(response, |message: &mut CancelOrderResponse| hide_codes(&mut message.order)),
        "ReissueVoucher" => {
            edit_response(response, |message: &mut ReissueVoucherResponse| hide_codes(&mut message.order))
        }
        "ListVouchers" => edit_response(response, |message: &mut ListVouchersResponse| {
            message.vouchers.iter_mut().flat_map(|listed| &mut listed.voucher).for_each(hide_code)
        }),
        "GetVoucher" => {
            edit_response(response, |message: &mut GetVoucherResponse| message.voucher.iter_mut().for_each(hide_code))
        }
        // The handler filters by the key's topics too, but finds no restriction if the key has just been removed.
        "ListCampaigns" => edit_response(response, |message: &mut ListCampaignsResponse| {
            let is_allowed = |topic: &str| caller.scope().is_none_or(|scope| scope.has_topic(topic));
            message.campaigns.retain(|campaign| is_allowed(&campaign.topic));
            message.topics.retain(|topic| is_allowed(&topic.name));
        }),
        "Get" => {
            let mut message = GetResponse::decode(response).unwrap_or_default();
            restrict_trigger(caller, message.trigger.get_or_insert_default()).map(|()| message.encode_to_vec().into())
        }
        "Wait" => {
            let mut message = WaitResponse::decode(response).unwrap_or_default();
            restrict_trigger(caller, message.trigger.get_or_insert_default()).map(|()| message.encode_to_vec().into())
        }
        _ => Ok(response),
    }
}

/// Changes an encoded response.
pub(super) fn edit_response<M: Message + Default>(response: Bytes, edit: impl FnOnce(&mut M)) -> Result<Bytes, Error> {
    let mut message = M::decode(response).map_err(|error| Error::Internal(error.to_string()))?;
    edit(&mut message);
    Ok(message.encode_to_vec().into())
}

/// Rejects a trigger outside a marketer's topics. Omits the outputs of its dependencies, which may be of any topic.
fn restrict_trigger(caller: &Caller, trigger: &mut Trigger) -> Result<(), Error> {
    if caller.role() == Some(Role::Marketer) {
        for dependency in &mut trigger.dependencies {
            dependency.output_omitted |= !std::mem::take(&mut dependency.output).is_empty();
        }
    }
    caller.check_campaign_topic(&trigger.topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The calls that support may make and readers may not, each with the fields of its request besides the namespace.
    /// Before you add one, decide whether it lists many customers, reveals or redirects their data, or pays out more
    /// than the terms give. If so, it needs a rule in `check_request`.
    const REVIEWED: &[&str] = &[
        "CancelGift gift_id sender_id request_id expected_version reason",
        "CancelOrder sale_id order_id units seats vouchers in_full request_id expected_refund_won reason",
        "FindGifts phone page_size page_token email code link",
        "GetGift gift_id sender_id",
        "GetOrder sale_id order_id",
        "GetPayment id",
        "GetVoucher code",
        "ListGifts sender_id page_size page_token",
        "ListNotifications gift_id sender_id",
        "ListOrders sale_id user_id page_size page_token attention order_id",
        "ListVouchers user_id page_size page_token",
        "QuoteCancel sale_id order_id units seats vouchers in_full",
        "RefundGift gift_id request_id expected_version reason",
        "ReissueVoucher sale_id order_id voucher user_id reason request_id",
        "ResendGift gift_id request_id phone reason",
        "SearchGifts sender_id shop send_from send_to page_size page_token",
    ];

    #[test]
    fn every_request_of_support_was_reviewed() {
        let any = protojson::describe("bosingak.gift.v1.Gift").expect("a message");
        let mut found = Vec::new();
        for service in any.parent_pool().services() {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                if !Role::Support.may_call(&path) || Role::Reader.may_call(&path) {
                    continue;
                }
                assert!(proto::calls::CALLS.iter().any(|call| call.path == path), "{path} bypasses the gateway");
                let mut words = vec![method.name().to_owned()];
                words.extend(
                    method.input().fields().map(|field| field.name().to_owned()).filter(|name| name != "namespace"),
                );
                found.push(words.join(" "));
            }
        }
        found.sort();
        assert_eq!(found, REVIEWED);
    }
}
