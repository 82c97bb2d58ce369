//! The fields that the OpenAPI document marks as required. This only describes the server: no request is checked here.

use std::collections::BTreeSet;

use protojson::json_options;
use protojson::prost_reflect::{FieldDescriptor, MessageDescriptor};

/// The fields that every caller has to send, by message and with the names of the .proto files.
///
/// A field is not listed if another field can replace it, or if the path, `Idempotency-Key`, an API key or a user's
/// login session can supply it. A message that is also part of a response must always have its listed fields there.
const REQUIRED_IN_REQUESTS: &[(&str, &[&str])] = &[
    ("bosingak.gift.v1.AcceptGiftRequest", &["token", "nonce"]),
    ("bosingak.gift.v1.OpenGiftRequest", &["token"]),
    ("bosingak.gift.v1.PaymentRequest", &["payment_key", "amount_won"]),
    ("bosingak.gift.v1.RedeemGiftRequest", &["code"]),
    ("bosingak.gift.v1.ReserveRequest", &["product_id", "send", "payment"]),
    ("bosingak.gift.v1.ResolveGiftRequest", &["operator"]),
    ("bosingak.gift.v1.TransferGiftRequest", &["token", "nonce", "to"]),
    ("bosingak.payment.v1.ResolvePaymentRequest", &["operator"]),
    ("bosingak.payment.v1.ResolveRefundRequest", &["note", "operator"]),
    ("bosingak.payment.v1.RetryRefundRequest", &["operator"]),
    ("bosingak.product.v1.Product", &["name", "brand", "price_won"]),
    ("bosingak.sale.v1.ExtendVoucherRequest", &["reason"]),
    ("bosingak.sale.v1.GetVoucherRequest", &["code"]),
    ("bosingak.sale.v1.Item", &["id"]),
    ("bosingak.sale.v1.ListVoucherUsesRequest", &["code"]),
    ("bosingak.sale.v1.PlaceOrderRequest", &["item_id"]),
    ("bosingak.sale.v1.RefundOrderRequest", &["amount_won", "reason"]),
    ("bosingak.sale.v1.ReissueVoucherRequest", &["reason"]),
    ("bosingak.sale.v1.ReturnVoucherRequest", &["code"]),
    ("bosingak.sale.v1.Sale", &["items"]),
    ("bosingak.sale.v1.UseVoucherRequest", &["code"]),
    ("bosingak.series.v1.BackfillRequest", &["name", "from_time", "to_time"]),
    ("bosingak.series.v1.ExcludeOccurrenceRequest", &["local_time"]),
    ("bosingak.series.v1.Template", &["topic"]),
    ("bosingak.shop.v1.AddTerminalRequest", &["terminal_id"]),
    ("bosingak.shop.v1.Shop", &["name"]),
    ("bosingak.user.v1.CheckSessionRequest", &["token"]),
    ("bosingak.user.v1.LogInRequest", &["login"]),
    ("bosingak.user.v1.SetPasswordRequest", &["password"]),
    ("bosingak.user.v1.SignUpRequest", &["login"]),
    ("bosingak.v1.ApplyBulkRequest", &["change", "token"]),
    ("bosingak.v1.BatchCancelRequest", &["items"]),
    ("bosingak.v1.BatchScheduleRequest", &["items"]),
    ("bosingak.v1.BulkChange", &["action", "filter"]),
    ("bosingak.v1.CompleteRequest", &["executor", "outcomes"]),
    ("bosingak.v1.Concurrency", &["key"]),
    ("bosingak.v1.DebounceRequest", &["topic", "quiet"]),
    ("bosingak.v1.DeliveryOutcome", &["id", "generation", "attempt", "token"]),
    ("bosingak.v1.ExtendLeasesRequest", &["executor", "leases"]),
    ("bosingak.v1.HeldLease", &["id", "generation", "attempt", "token"]),
    ("bosingak.v1.LocalTime", &["date_time"]),
    ("bosingak.v1.PollRequest", &["executor", "topics", "max"]),
    ("bosingak.v1.PreviewBulkRequest", &["change"]),
    ("bosingak.v1.RescheduleRequest", &["when"]),
    ("bosingak.v1.ScheduleRequest", &["topic"]),
    ("bosingak.v1.TransactRequest", &["operations"]),
    ("bosingak.wallet.v1.ChargeWalletRequest", &["charge_id", "amount_won"]),
    ("bosingak.wallet.v1.DebitWalletRequest", &["amount_won", "reason"]),
];

/// Decides which fields are required.
pub(super) struct RequiredFields {
    /// The full names of the messages that can occur in a request.
    in_requests: BTreeSet<String>,
}

impl RequiredFields {
    /// Takes the request messages of all operations.
    pub(super) fn new(mut unvisited_messages: Vec<MessageDescriptor>) -> RequiredFields {
        let mut in_requests = BTreeSet::new();
        while let Some(message) = unvisited_messages.pop() {
            if in_requests.insert(message.full_name().to_owned()) {
                unvisited_messages.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
            }
        }
        RequiredFields { in_requests }
    }

    /// Returns whether the schema of the field's message lists the field as required.
    pub(super) fn is_required(&self, field: &FieldDescriptor) -> bool {
        let message = field.parent_message().full_name();
        if !self.in_requests.contains(message) {
            // Responses include fields with default values. They omit only unset messages, `optional` fields and
            // members of a `oneof`.
            return !field.supports_presence();
        }
        json_options(field).is_required
            || REQUIRED_IN_REQUESTS.iter().any(|(name, fields)| *name == message && fields.contains(&field.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_field_exists() {
        for (name, fields) in REQUIRED_IN_REQUESTS {
            let message = protojson::message_descriptor(name).expect(name);
            assert!(fields.iter().all(|field| message.get_field_by_name(field).is_some()), "{name}: {fields:?}");
        }
    }
}
