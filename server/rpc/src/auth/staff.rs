//! The rules for the roles `marketer` and `support` that depend on the content of a call.

use bytes::Bytes;
use node::error::Error;
use node::security::api_keys::Role;
use prost::Message;
use proto::sale::v1::{CancelOrderResponse, GetOrderResponse, GetVoucherResponse, Order, Voucher};
use proto::v1::{ApplyBulkRequest, BulkChange, GetResponse, IfExists, PreviewBulkRequest, ScheduleRequest};

use super::caller::Caller;
use crate::calls::decoded;

impl Caller {
    /// Returns whether the caller has the role `marketer` or `support`.
    pub fn is_staff(&self) -> bool {
        matches!(self.role(), Some(Role::Marketer | Role::Support))
    }

    /// Rejects a trigger that the caller may not schedule.
    pub fn check_schedule(&self, request: &ScheduleRequest) -> Result<(), Error> {
        // The other rules would read or replace a trigger of any topic.
        let is_plain = matches!(request.if_exists(), IfExists::Unspecified | IfExists::Same);
        if self.role() == Some(Role::Marketer) && !is_plain {
            return Err(Error::Forbidden { why: "the role marketer cannot set if_exists".into() });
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

/// Rejects a request about triggers outside the caller's topics.
pub(crate) fn check_request(caller: &Caller, method: &str, request: &Bytes) -> Result<(), Error> {
    let check_bulk = |change: Option<BulkChange>| {
        caller.check_campaign_topic(&change.and_then(|change| change.filter).unwrap_or_default().topic)
    };
    match method {
        "Schedule" => caller.check_schedule(&decoded(request.clone())?),
        "PreviewBulk" => check_bulk(decoded::<PreviewBulkRequest>(request.clone())?.change),
        "ApplyBulk" => check_bulk(decoded::<ApplyBulkRequest>(request.clone())?.change),
        _ => Ok(()),
    }
}

/// Removes voucher codes from a response, and rejects one with a trigger outside the caller's topics.
pub(crate) fn restrict_response(caller: &Caller, method: &str, response: Bytes) -> Result<Bytes, Error> {
    fn edit<M: Message + Default>(response: Bytes, edit: impl FnOnce(&mut M)) -> Result<Bytes, Error> {
        let mut message = M::decode(response).map_err(|error| Error::Internal(error.to_string()))?;
        edit(&mut message);
        Ok(message.encode_to_vec().into())
    }
    let hide = |voucher: &mut Voucher| voucher.code.clear();
    let hide_all = |order: &mut Option<Order>| order.iter_mut().flat_map(|order| &mut order.vouchers).for_each(hide);
    match method {
        "GetOrder" => edit(response, |it: &mut GetOrderResponse| hide_all(&mut it.order)),
        "CancelOrder" => edit(response, |it: &mut CancelOrderResponse| hide_all(&mut it.order)),
        "GetVoucher" => edit(response, |it: &mut GetVoucherResponse| it.voucher.iter_mut().for_each(hide)),
        "Get" => {
            let trigger = GetResponse::decode(response.clone()).unwrap_or_default().trigger.unwrap_or_default();
            caller.check_campaign_topic(&trigger.topic).map(|()| response)
        }
        _ => Ok(response),
    }
}
