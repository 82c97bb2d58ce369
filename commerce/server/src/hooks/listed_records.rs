//! Names the gifts and orders of a list in the audit log. The request alone does not show whose data its caller read.

use bytes::Bytes;
use node::error::Error;
use proto::admin::v1::AuditEntry;
use protojson::prost_reflect::{DynamicMessage, ReflectMessage};
use rpc::auth::staff::decode_dynamic_response;
use rpc::calls::ResponseFuture;
use rpc::gateway::CheckedCall;

/// The calls whose responses list gifts or orders, or their payments or vouchers.
pub(super) const CALLS: [&str; 7] =
    ["FindGifts", "ListAttention", "ListGifts", "ListOrders", "ListPayments", "ListVouchers", "SearchGifts"];

/// Audits one of [`CALLS`], and the records in its response.
pub(super) async fn run_audited(
    checked: CheckedCall<'_>,
    entry: AuditEntry,
    answer: ResponseFuture<'_>,
) -> Result<Bytes, Error> {
    let log = &checked.gateway.audit;
    let response = log.run_audited(entry.clone(), checked.call, answer).await?;
    let ids = listed_ids(&decode_dynamic_response(checked.handler.declaration.response, response.clone())?);
    log.write_shown_records(&entry, ids, checked.call.time_left() / 2).await;
    Ok(response)
}

fn listed_ids(response: &DynamicMessage) -> Vec<String> {
    let items = response.fields().filter_map(|(_, value)| value.as_list()).flatten();
    items.filter_map(|item| gift_or_order_id(item.as_message()?)).collect()
}

/// Returns the id of a gift, or `SALE=ORDER`. A payment has the same id as its gift or order.
fn gift_or_order_id(record: &DynamicMessage) -> Option<String> {
    let text = |name: &str| Some(record.get_field_by_name(name)?.as_str()?.to_owned());
    match record.descriptor().name() {
        "Gift" | "Payment" => text("id"),
        "Order" => Some(format!("{}={}", text("sale_id")?, text("id")?)),
        "UserVoucher" => Some(format!("{}={}", text("sale_id")?, text("order_id")?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_that_lists_gifts_or_orders_is_known() {
        let lists_records = |response: &str| {
            let response = protojson::message_descriptor(response).expect("a message");
            let lists = response.fields().filter(|field| field.is_list());
            let mut item_types = lists.filter_map(|field| field.kind().as_message().cloned());
            item_types.any(|item_type| gift_or_order_id(&DynamicMessage::new(item_type)).is_some())
        };
        let calls = proto::calls::CALLS.iter().filter(|call| lists_records(call.response));
        let mut names: Vec<_> = calls.map(|call| call.name).collect();
        names.sort_unstable();
        assert_eq!(names, CALLS);
    }
}
