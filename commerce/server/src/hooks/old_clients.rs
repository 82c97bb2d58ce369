//! Keeps the settings of a sale that a client of release 0.3.0 does not know. To change one setting, such a client
//! reads the sale, drops the unknown fields, and puts the rest back.

use std::sync::Arc;

use bytes::Bytes;
use node::call::CallContext;
use node::error::Error;
use node::wire::status::Reason;
use prost::Message;
use proto::sale::v1::{GetSaleRequest, GetSaleResponse, PutSaleRequest, Sale};
use rpc::calls::{CallHandler, decode_request};

/// Returns a `PutSale` request with the stored settings that its sender could not see.
///
/// The server returns every sale with both `state` and `availability`, and an old client drops the latter. So a sale
/// with only `state` comes from an old client. The expected version ensures that the settings are still the stored ones
/// when the request is applied.
pub(crate) async fn keep_unknown_sale_settings(
    handlers: &[Arc<CallHandler>],
    message: Bytes,
    call: CallContext,
) -> Result<Bytes, Error> {
    let mut request: PutSaleRequest = decode_request(message.clone())?;
    // 0 means that a field is not set.
    let is_from_old_client =
        |sale: &&mut Sale| request.expected_version != 0 && sale.state != 0 && sale.availability == 0;
    let Some(sale) = request.sale.as_mut().filter(is_from_old_client) else { return Ok(message) };
    let get_sale_handler = CallHandler::find::<GetSaleRequest>(handlers);
    let get_request =
        GetSaleRequest { namespace: request.namespace.clone(), sale_id: sale.id.clone(), ..Default::default() };
    let response = match get_sale_handler.answer_without_caller_check(get_request.encode_to_vec().into(), call).await {
        // PutSale has its own errors for these.
        Err(error) if Reason::NotFound.matches(&error) || Reason::InvalidField.matches(&error) => return Ok(message),
        response => GetSaleResponse::decode(response?).map_err(|error| Error::Internal(error.to_string()))?,
    };
    let sale_as_sent = sale.clone();
    let stored = response.sale.unwrap_or_default();
    copy_new_settings(&Sale::default(), sale);
    // If clearing the new settings changed the sale, the sender has set one of them, so it knows them all.
    if *sale != sale_as_sent {
        return Ok(message);
    }
    copy_new_settings(&stored, sale);
    // With `availability` set, the request no longer looks like an old client's. So if it is forwarded, the leader does
    // not read the sale again.
    sale.availability = stored.availability;
    Ok(request.encode_to_vec().into())
}

/// Copies the settings that were added after release 0.3.0.
fn copy_new_settings(from: &Sale, to: &mut Sale) {
    to.close_when_sold_out = from.close_when_sold_out;
    to.rejection_topic = from.rejection_topic.clone();
    if let Some(to) = &mut to.line {
        let from = from.line.clone().unwrap_or_default();
        to.rejoin_max = from.rejoin_max;
        to.restrict_reads = from.restrict_reads;
    }
    for to in &mut to.items {
        let from = from.items.iter().find(|item| item.id == to.id).cloned().unwrap_or_default();
        to.description = from.description;
        to.duration = from.duration;
    }
}
