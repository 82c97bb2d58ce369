//! The rules for the roles `marketer` and `support` that depend on the content of a call.
//!
//! A [`Call`] here describes an API method. It declares these rules in its .proto file, as a [`StaffPolicy`]. This file
//! enforces that declaration.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use node::error::Error;
use node::security::api_keys::{DeniableRight, Role};
use prost::Message;
use proto::call::v1::{self as declared, StaffPolicy, TopicRule};
use proto::calls::{CALLS, Call};
use proto::v1::{BulkChange, IfExists, ListCampaignsRequest, ListCampaignsResponse, ScheduleRequest, Trigger};
use protojson::DESCRIPTOR_POOL;
use protojson::prost_reflect::{DynamicMessage, Value};

use super::caller::Caller;
use crate::calls::{decode_request, method_descriptor};

/// Replaces a text that may contain anything. It still shows that there is one.
pub const HIDDEN: &str = "***";

/// The policy of each declared call, by its path.
static POLICIES: LazyLock<BTreeMap<&str, StaffPolicy>> =
    LazyLock::new(|| CALLS.iter().map(|call| (call.path, read_policy(call))).collect());

fn read_policy(call: &Call) -> StaffPolicy {
    let extension = DESCRIPTOR_POOL.get_extension_by_name("bosingak.call.v1.call").expect("described");
    let declaration: declared::Call = to_typed(&method_descriptor(call.path).options().get_extension(&extension));
    declaration.staff.unwrap_or_default()
}

/// Returns the way in which a call is limited to a marketer's topics.
/// Each variant is named after the kind of call, such as `Bulk`.
pub fn marketer_topic_rule(call: &Call) -> TopicRule {
    POLICIES[call.path].topics()
}

impl Caller {
    /// Returns whether the caller has the role `marketer` or `support`.
    pub fn is_marketer_or_support(&self) -> bool {
        matches!(self.role(), Some(Role::Marketer | Role::Support))
    }

    /// Returns whether the caller's key is denied a right.
    pub fn is_denied(&self, right: DeniableRight) -> bool {
        matches!(self, Caller::ApiKey(key) if key.denied_rights.contains(&right))
    }

    /// Rejects an action that needs a right which the caller's key is denied.
    pub fn check_right(&self, right: DeniableRight, action: &'static str) -> Result<(), Error> {
        if !self.is_denied(right) {
            return Ok(());
        }
        let key = self.key_id();
        let right = right.name();
        tracing::warn!(key, limit = right, "a call was denied");
        Err(Error::RightDenied { key, right, action })
    }

    /// Rejects a trigger that the caller may not schedule.
    pub fn check_may_schedule(&self, request: &ScheduleRequest) -> Result<(), Error> {
        // The other values of `if_exists` would read or replace an existing trigger, which may be of any topic.
        let has_default_rule = matches!(request.if_exists(), IfExists::Unspecified | IfExists::Same);
        if self.role() == Some(Role::Marketer) && !has_default_rule {
            return Err(Error::ResourceDenied { why: "the role marketer cannot set if_exists".into() });
        }
        // A link (a dependency, a parent or a concurrency key) could read or delay a trigger of any topic.
        if self.role() == Some(Role::Marketer) && request.has_links() {
            let why = "the role marketer cannot set depends_on, parent, children or concurrency".into();
            return Err(Error::ResourceDenied { why });
        }
        self.check_marketer_topic(&request.topic)
    }

    /// Rejects a topic that a marketer's key does not list. Other roles pass.
    pub fn check_marketer_topic(&self, topic: &str) -> Result<(), Error> {
        match self {
            Caller::ApiKey(key) if key.role == Role::Marketer && key.scope.topics.is_empty() => {
                Err(Error::TopicDenied { why: format!("the key {} has no topics", key.id) })
            }
            Caller::ApiKey(key) if key.role == Role::Marketer => self.check_allows_one_of_topics(&[topic]),
            _ => Ok(()),
        }
    }
}

/// Rejects a request about triggers outside the caller's topics, or one that needs a right which it is denied.
pub fn check_request(caller: &Caller, call: &Call, request: &Bytes) -> Result<(), Error> {
    check_topics(caller, call, request)?;
    let policy = &POLICIES[call.path];
    let right = match policy.needs() {
        declared::Right::Unspecified => return Ok(()),
        declared::Right::FullData => DeniableRight::FullData,
        declared::Right::RefundsBeyondTerms => DeniableRight::RefundsBeyondTerms,
    };
    let request = decode_dynamic_request(call, request)?;
    let is_set = |field: &String| request.has_field_by_name(field);
    // `if_set` and `unless_set` name fields of the request. `action` describes the call in the error.
    let needs_right = (policy.if_set.is_empty() || is_set(&policy.if_set)) && !policy.unless_set.iter().any(is_set);
    if needs_right { caller.check_right(right, &policy.action) } else { Ok(()) }
}

fn check_topics(caller: &Caller, call: &Call, request: &Bytes) -> Result<(), Error> {
    match marketer_topic_rule(call) {
        TopicRule::Schedule => {
            // `marketer_restarts` checks `if_exists = RESTART` separately, so it is ignored here.
            caller.check_may_schedule(&super::marketer_restarts::without_restart(decode_request(request.clone())?))
        }
        // Without a topic, the handler lists the campaigns of the key's topics.
        TopicRule::Campaigns => match decode_request::<ListCampaignsRequest>(request.clone())?.topic.as_str() {
            "" if caller.api_key_scope().is_some_and(|scope| !scope.topics.is_empty()) => Ok(()),
            topic => caller.check_marketer_topic(topic),
        },
        TopicRule::Bulk => {
            let change: BulkChange =
                to_typed(&decode_dynamic_request(call, request)?.get_field_by_name("change").expect("declared"));
            caller.check_marketer_topic(&change.filter.unwrap_or_default().topic)
        }
        // A trigger is checked in the response, and a sale by the gateway's hooks.
        TopicRule::Trigger | TopicRule::Sale | TopicRule::Unspecified => Ok(()),
    }
}

/// Removes the field that the call's policy hides from a response, and masks personal data if the caller is denied the
/// right `FullData`. Rejects a response with a trigger outside the caller's topics.
pub fn restrict_response(
    caller: &Caller,
    call: &Call,
    mut response: Bytes,
    mask: impl FnOnce(&str, Bytes) -> Result<Bytes, Error>,
) -> Result<Bytes, Error> {
    // The calls that the role `reader` may make return no personal data. `call.response` names the response's type.
    if caller.is_denied(DeniableRight::FullData) && !call.roles.contains(&"reader") {
        response = mask(call.response, response)?;
    }
    let policy = &POLICIES[call.path];
    if !policy.hide.is_empty() {
        let mut message = decode_dynamic_response(call.response, response)?;
        clear_path(&mut message, &policy.hide);
        response = message.encode_to_vec().into();
    }
    match policy.topics() {
        // The handler filters by the key's topics too, but finds no restriction if the key has just been removed.
        TopicRule::Campaigns => edit_response(response, |message: &mut ListCampaignsResponse| {
            let is_allowed = |topic: &str| caller.api_key_scope().is_none_or(|scope| scope.allows_topic(topic));
            message.campaigns.retain(|campaign| is_allowed(&campaign.topic));
            message.topics.retain(|topic| is_allowed(&topic.name));
        }),
        TopicRule::Trigger => {
            let mut other_fields = decode_dynamic_response(call.response, response)?;
            // The trigger is field 1 of the response.
            let mut trigger = other_fields.take_field_by_number(1).as_ref().map(to_typed).unwrap_or_default();
            restrict_trigger(caller, &mut trigger)?;
            // Reflection would write the trigger's labels in a random order.
            let mut encoded = Vec::new();
            prost::encoding::message::encode(1, &trigger, &mut encoded);
            Ok([encoded, other_fields.encode_to_vec()].concat().into())
        }
        _ => Ok(response),
    }
}

/// Clears the field at a path such as `order.vouchers.code`, in every item of the lists on that path.
fn clear_path(message: &mut DynamicMessage, path: &str) {
    // A newer node may have added a field that must be hidden too.
    message.take_unknown_fields().for_each(drop);
    let Some((name, rest)) = path.split_once('.') else { return message.clear_field_by_name(path) };
    match message.fields_mut().find(|(field, _)| field.name() == name) {
        Some((_, Value::Message(inner))) => clear_path(inner, rest),
        Some((_, Value::List(items))) => {
            items.iter_mut().filter_map(Value::as_message_mut).for_each(|item| clear_path(item, rest))
        }
        _ => {}
    }
}

/// Decodes a request so that its fields can be read by name.
fn decode_dynamic_request(call: &Call, request: &Bytes) -> Result<DynamicMessage, Error> {
    DynamicMessage::decode(method_descriptor(call.path).input(), request.clone())
        .map_err(|error| Error::invalid("request", format!("expected a {}: {error}", call.request)))
}

pub fn placeholder_unless_empty(text: &str) -> String {
    if text.is_empty() { String::new() } else { HIDDEN.to_owned() }
}

/// Decodes a response so that its fields can be changed by name.
pub fn decode_dynamic_response(message_type: &str, bytes: Bytes) -> Result<DynamicMessage, Error> {
    // `expected` is the text of the error.
    let message_type = protojson::message_descriptor(message_type).map_err(|error| Error::Internal(error.expected))?;
    DynamicMessage::decode(message_type, bytes).map_err(|error| Error::Internal(error.to_string()))
}

/// Converts the value of a field whose type is `M`.
fn to_typed<M: Message + Default>(value: &Value) -> M {
    value.as_message().and_then(|message| message.transcode_to().ok()).expect("the field has this type")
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
    caller.check_marketer_topic(&trigger.topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The calls that support may make and readers may not, each with the fields of its request besides the namespace.
    /// Before you add one, decide whether it lists many customers, reveals or redirects their data, or pays out more
    /// than the terms give. If so, it needs a `staff` policy in its .proto file.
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
        "ListOrders sale_id user_id page_size page_token attention order_id reason",
        "ListVouchers user_id page_size page_token",
        "QuoteCancel sale_id order_id units seats vouchers in_full",
        "RefundGift gift_id request_id expected_version reason",
        "ReissueVoucher sale_id order_id voucher user_id reason request_id",
        "ResendGift gift_id request_id phone reason",
        "SearchGifts sender_id shop send_from send_to page_size page_token",
    ];

    #[test]
    fn every_request_of_support_was_reviewed() {
        let any = protojson::message_descriptor("bosingak.gift.v1.Gift").expect("a message");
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
