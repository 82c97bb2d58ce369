//! Keeps the settings of a sale that a client of release 0.3.0 does not know. To change one setting, such a client
//! reads the sale, drops the unknown fields, and puts the rest back.

use std::sync::Arc;

use bytes::Bytes;
use node::call::Call;
use node::error::Error;
use node::wire::status::Reason;
use prost::Message;
use proto::calls::Request;
use proto::sale::v1::{GetSaleRequest, GetSaleResponse, PutSaleRequest, Sale};

use crate::calls::{Served, decoded};

/// Returns a `PutSale` request with the stored settings that its sender could not see.
///
/// A sale that was read has both `state` and `availability`, so one with only the first has passed an old client. The
/// expected version ensures that the settings are still the stored ones when the request is applied.
pub(crate) async fn complete_sale(calls: &[Arc<Served>], message: Bytes, call: Call) -> Result<Bytes, Error> {
    let mut request: PutSaleRequest = decoded(message.clone())?;
    let is_update = |sale: &&mut Sale| request.expected_version != 0 && sale.state != 0 && sale.availability == 0;
    let Some(sale) = request.sale.as_mut().filter(is_update) else { return Ok(message) };
    let get = calls.iter().find(|served| served.call.path == GetSaleRequest::CALL.path).expect("it has a handler");
    let read = GetSaleRequest { namespace: request.namespace.clone(), sale_id: sale.id.clone(), ..Default::default() };
    let found = match get.answer(read.encode_to_vec().into(), call).await {
        // PutSale has its own errors for these.
        Err(error) if Reason::NotFound.is_of(&error) || Reason::InvalidField.is_of(&error) => return Ok(message),
        found => GetSaleResponse::decode(found?).map_err(|error| Error::Internal(error.to_string()))?,
    };
    let (given, stored) = (sale.clone(), found.sale.unwrap_or_default());
    copy_new_settings(&Sale::default(), sale);
    // A sender that sets any of them knows them all.
    if *sale != given {
        return Ok(message);
    }
    copy_new_settings(&stored, sale);
    // The leader, to which the call may be forwarded, need not read again.
    sale.availability = stored.availability;
    Ok(request.encode_to_vec().into())
}

fn copy_new_settings(from: &Sale, to: &mut Sale) {
    (to.close_when_sold_out, to.rejection_topic) = (from.close_when_sold_out, from.rejection_topic.clone());
    if let Some(to) = &mut to.line {
        let from = from.line.clone().unwrap_or_default();
        (to.rejoin_max, to.restrict_reads) = (from.rejoin_max, from.restrict_reads);
    }
    for to in &mut to.items {
        let from = from.items.iter().find(|item| item.id == to.id).cloned().unwrap_or_default();
        (to.description, to.duration) = (from.description, from.duration);
    }
}
