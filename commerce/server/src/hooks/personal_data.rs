//! Masks the personal data in a response, for an API key that is denied the right `full-data`.
//!
//! Every text field has a rule. One without a rule is left out, and a test reports it.

use bytes::Bytes;
use commerce_rules::notification::mask;
use node::error::Error;
use prost::Message;
use protojson::prost_reflect::{DynamicMessage, FieldDescriptor, Kind, Value};
use rpc::auth::staff::{HIDDEN, decode_dynamic_response, placeholder_unless_empty};

/// Returns the part of a text that is shown.
type MaskRule = fn(&str) -> String;

/// The text fields of each message, without the prefix `bosingak.`, and their rule.
#[rustfmt::skip]
const RULES: &[(&str, &[&str], MaskRule)] = &[
    ("gift.v1.Party", &["id", "name", "kakao"], mask::name),
    ("gift.v1.Party", &["phone"], mask::phone),
    ("gift.v1.Party", &["email"], mask::email),
    ("gift.v1.Party", &["push_token"], placeholder_unless_empty),
    ("gift.v1.Party", &["time_zone", "language"], show_all),
    ("gift.v1.Gift", &["id", "shop"], show_all),
    // The errors of providers may quote an address.
    ("gift.v1.Gift", &["message", "trouble"], placeholder_unless_empty),
    ("gift.v1.GiftEvent", &["what"], hide_note),
    ("gift.v1.SearchGiftsResponse", &["next_page_token"], show_all),
    ("gift.v1.ListGiftsResponse", &["next_page_token"], show_all),
    ("gift.v1.FindGiftsResponse", &["next_page_token"], show_all),
    // `to` and `address` are stored masked. A `Way` is a channel with its address.
    ("notification.v1.Notification", &["id", "gift_id", "to", "provider_id"], show_all),
    ("notification.v1.Notification", &["last_error"], placeholder_unless_empty),
    ("notification.v1.Way", &["address"], show_all),
    ("payment.v1.Payment", &["id", "provider", "order_id", "method"], show_all),
    ("payment.v1.Payment", &["payment_key", "error"], placeholder_unless_empty),
    ("product.v1.Product", &["id", "name", "brand", "image_url", "topic"], show_all),
    ("sale.v1.Order", &["id", "sale_id", "item_id", "payment_order_id", "seats"], show_all),
    // A user's id is often an e-mail address or a phone number.
    ("sale.v1.Order", &["user_id", "given_by"], mask::name),
    ("sale.v1.Order", &["rejection"], placeholder_unless_empty),
    ("sale.v1.OrderEvent", &["what"], hide_note),
    ("sale.v1.Voucher", &["shop", "seat"], show_all),
    ("sale.v1.Voucher", &["code"], placeholder_unless_empty),
    ("sale.v1.Voucher", &["holder_id"], mask::name),
    ("sale.v1.GetVoucherResponse", &["sale_id", "item_id", "item_name", "order_id"], show_all),
    ("sale.v1.UserVoucher", &["sale_id", "sale_title", "item_id", "item_name", "order_id"], show_all),
    ("sale.v1.ListVouchersResponse", &["next_page_token"], show_all),
    ("sale.v1.ListOrdersResponse", &["next_page_token"], show_all),
    ("v1.LocalTime", &["date_time", "time_zone", "tzdb_version"], show_all),
];

fn show_all(text: &str) -> String {
    text.to_owned()
}

/// Hides the note in an event text of the form `EVENT: NOTE`. The server writes the event, but an operator types the
/// note, which may contain anything.
fn hide_note(text: &str) -> String {
    text.split_once(": ").map_or_else(|| text.to_owned(), |(event, _)| format!("{event}: {HIDDEN}"))
}

/// Masks an encoded message. `message_type` is the full name of its type.
pub(super) fn mask_encoded(message_type: &str, bytes: Bytes) -> Result<Bytes, Error> {
    let mut message = decode_dynamic_response(message_type, bytes)?;
    mask_message(&mut message);
    Ok(message.encode_to_vec().into())
}

fn mask_message(message: &mut DynamicMessage) {
    message.take_unknown_fields().for_each(drop);
    let set_fields: Vec<FieldDescriptor> = message.fields().map(|(field, _)| field).collect();
    for field in set_fields {
        match rule_of(&field) {
            None if has_text(&field) => message.clear_field(&field),
            rule => mask_value(message.get_field_mut(&field), rule.unwrap_or(placeholder_unless_empty)),
        }
    }
}

fn mask_value(value: &mut Value, rule: MaskRule) {
    match value {
        Value::String(text) => *text = rule(text),
        Value::Message(message) => mask_message(message),
        Value::List(items) => items.iter_mut().for_each(|item| mask_value(item, rule)),
        _ => {}
    }
}

fn has_text(field: &FieldDescriptor) -> bool {
    field.is_map() || matches!(field.kind(), Kind::String | Kind::Bytes)
}

fn rule_of(field: &FieldDescriptor) -> Option<MaskRule> {
    let parent = field.parent_message();
    let message = parent.full_name().strip_prefix("bosingak.")?;
    RULES
        .iter()
        .find(|(message_name, fields, _)| *message_name == message && fields.contains(&field.name()))
        .map(|(.., rule)| *rule)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proto::gift::v1::{Gift, GiftEvent, Party};
    use proto::v1::ScheduleRequest;
    use protojson::prost_reflect::MessageDescriptor;

    use super::*;

    /// Returns a message with its personal data masked. Masking it again changes nothing.
    fn masked<M: prost::Name + Default>(message: &M) -> M {
        let bytes = mask_encoded(&M::full_name(), message.encode_to_vec().into());
        bytes.ok().and_then(|bytes| M::decode(bytes).ok()).unwrap_or_default()
    }

    fn collect(message: &MessageDescriptor, found: &mut BTreeSet<String>) {
        for field in message.fields() {
            if has_text(&field) {
                found.insert(field.full_name().to_owned());
            } else if let Kind::Message(inner) = field.kind() {
                collect(&inner, found);
            }
        }
    }

    /// Fails if support can get a text field for which no rule was chosen, or if a rule has no field.
    #[test]
    fn every_text_that_support_can_get_has_a_rule() {
        let mut reachable = BTreeSet::new();
        for call in proto::calls::CALLS {
            if call.roles.contains(&"support") && !call.roles.contains(&"reader") {
                collect(&protojson::message_descriptor(call.response).expect("a message"), &mut reachable);
            }
        }
        let ruled = RULES.iter().flat_map(|(message_name, fields, _)| {
            fields.iter().map(move |field| format!("bosingak.{message_name}.{field}"))
        });
        let ruled: BTreeSet<String> = ruled.collect();
        assert_eq!(Vec::from_iter(reachable.symmetric_difference(&ruled)), Vec::<&String>::new());
    }

    #[test]
    fn a_masked_gift_identifies_no_person() {
        let gift = |[id, name, phone, kakao, email, push_token, message, trouble, what]: [&str; 9]| Gift {
            id: "gift-1".into(),
            version: 3,
            recipient: Some(Party {
                id: id.into(),
                name: name.into(),
                phone: phone.into(),
                kakao: kakao.into(),
                email: email.into(),
                push_token: push_token.into(),
                ..Party::default()
            }),
            message: message.into(),
            trouble: trouble.into(),
            events: ["paid", what].map(|what| GiftEvent { what: what.into(), ..GiftEvent::default() }).into(),
            ..Gift::default()
        };
        let (phone, email, note) = ("+821033334478", "lee@example.com", "kim gave the money back: to 이종각");
        let full = gift(["lee", "이종각", phone, "jonggak", email, "token", "생일 축하해", phone, note]);
        let note = "kim gave the money back: ***";
        let expected = gift(["l***", "이***", "***78", "j***", "l***@example.com", "***", "***", "***", note]);
        assert_eq!((masked(&full), masked(&expected)), (expected.clone(), expected));
    }

    #[test]
    fn texts_without_a_rule_are_left_out() {
        let labels = [("name".to_owned(), "kim".to_owned())].into();
        let unknown = ScheduleRequest { id: "kim".into(), payload: "kim".into(), labels, ..Default::default() };
        assert_eq!(masked(&unknown), ScheduleRequest::default());
    }
}
