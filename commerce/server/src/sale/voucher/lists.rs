//! Lists the uses of a voucher, and the usable vouchers of a user.

use business::stored;
use bytes::Bytes;
use commerce_rules::keys;
use commerce_rules::sale::{self, Order, Sale, VoucherState, VoucherUse};
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::{Read, StoreError};

use crate::sale::SaleHandler;
use crate::sale::convert;
use crate::times::optional_proto_time;

impl LeaderHandler<v1::ListVoucherUsesRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ListVoucherUsesRequest,
    ) -> Result<v1::ListVoucherUsesResponse, Error> {
        let mut v = Violations::new();
        let size = v.check_page_size("page_size", message.page_size);
        // Uses are numbered from 1 and listed newest first. 0 starts at the newest.
        let before = if message.page_token.is_empty() { Some(0) } else { message.page_token.parse::<u32>().ok() };
        v.require(before.is_some(), "page_token", || "expected the next_page_token of the previous page".into());
        let before = v.into_result(before.unwrap_or_default())?;
        let code_hash = self.parse_and_hash_voucher_code(leader.namespace, &message.code)?;
        let read = |rows: &dyn Read| {
            let stored = sale::voucher_by_code_hash(rows, leader.namespace, &code_hash)?;
            stored.map(|stored| sale::list_voucher_uses(rows, leader.namespace, &stored, before, size)).transpose()
        };
        let uses = leader
            .replica
            .read_few_rows_linearizable(read)
            .await?
            .ok_or_else(|| not_found(leader.replica.number(), "voucher"))?;
        let oldest = uses.last().map(|(number, _)| *number).filter(|number| *number > 1);
        Ok(v1::ListVoucherUsesResponse {
            next_page_token: oldest.map(|number| number.to_string()).unwrap_or_default(),
            uses: uses.into_iter().map(use_to_proto).collect(),
        })
    }
}

fn use_to_proto((number, voucher_use): (u32, VoucherUse)) -> v1::VoucherUse {
    // `key_id` names the API key that made the use.
    let VoucherUse { at, shop, returned_at: returned, amount_won, key_id, .. } = voucher_use;
    v1::VoucherUse {
        number,
        at: optional_proto_time(at),
        shop,
        amount_won,
        returned_at: optional_proto_time(returned),
        key_id,
    }
}

impl AnyNodeHandler<v1::ListVouchersRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListVouchersRequest,
        call: CallContext,
    ) -> Result<v1::ListVouchersResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        commerce_rules::check_user_id("user_id", &message.user_id).map_err(invalid_field_from_refusal)?;
        let list = UsableVouchers { namespace: namespace.to_owned(), user: message.user_id };
        // `None`: the list covers all partitions.
        let (orders, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        let mut vouchers = Vec::new();
        for (mut entry, ciphertext) in
            orders.into_iter().flat_map(|order| order.vouchers.into_iter().zip(order.encrypted_codes))
        {
            let code = convert::decrypt_code(vault, namespace, &entry.sale_id, &entry.order_id, &ciphertext);
            entry.voucher.get_or_insert_default().code = code;
            vouchers.push(entry);
        }
        vouchers.sort_by_key(|entry| {
            entry.voucher.as_ref().and_then(|entry| entry.expires_at).map_or(i64::MAX, |at| at.seconds)
        });
        Ok(v1::ListVouchersResponse { vouchers, next_page_token })
    }
}

/// The vouchers of a user that can be used now, by order.
#[derive(Clone, prost::Message)]
pub(crate) struct UsableVouchers {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    user: String,
}

impl PagedList for UsableVouchers {
    const NAME: &'static str = "vouchers.usable";
    type Item = OrderVouchers;

    /// Returns the page cursor of each order, with its usable vouchers if it has any. The cursor, like `after`, is the
    /// generation that created the order.
    fn read(
        &self,
        source: ListSource<'_>,
        after: &str,
        limit: usize,
    ) -> Result<ScannedRows<OrderVouchers>, StoreError> {
        let orders =
            sale::orders_of_user(source.rows, &self.namespace, &self.user, after.parse().unwrap_or_default(), limit)?;
        orders
            .iter()
            .map(|order| Ok((order.created_generation.to_string(), usable_in_order(source, self, order)?)))
            .collect()
    }
}

/// The usable vouchers of one order. Their codes stay encrypted until they reach the node that answers the call.
#[derive(prost::Message)]
pub(crate) struct OrderVouchers {
    #[prost(message, repeated, tag = "1")]
    vouchers: Vec<v1::UserVoucher>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    encrypted_codes: Vec<Bytes>,
}

/// Returns the vouchers of an order that the user holds and can use now, if it has any.
fn usable_in_order(
    source: ListSource<'_>,
    UsableVouchers { namespace, user }: &UsableVouchers,
    order: &Order,
) -> Result<Option<OrderVouchers>, StoreError> {
    let rows = source.rows;
    let now = source.log_time;
    let feature_level = source.replica.local_replica_feature_level();
    let is_usable = |index: &usize| {
        let voucher = &order.vouchers[*index];
        // Only orders in these states show vouchers. A voucher is `Issued` while it can be used.
        order.is_completed_cancelled_or_refunded()
            && order.voucher_holder(voucher) == user
            && order.voucher_state(voucher, now, feature_level) == VoucherState::Issued
    };
    let indexes: Vec<usize> = (0..order.vouchers.len()).filter(is_usable).collect();
    if indexes.is_empty() {
        return Ok(None);
    }
    let sale: Sale = stored::read(rows, "sale", &keys::sale(namespace, &order.sale))?.unwrap_or_default();
    let item = sale::get_item(rows, namespace, &order.sale, &order.item)?.unwrap_or_default();
    let mut usable = OrderVouchers::default();
    for index in indexes {
        // Without a vault (`None`), the code is not decrypted.
        let voucher = convert::voucher_to_proto(order, index, now, feature_level, namespace, None);
        usable.vouchers.push(v1::UserVoucher {
            voucher: Some(voucher.map_err(|error| StoreError(error.to_string()))?),
            sale_id: order.sale.clone(),
            sale_title: sale.title.clone(),
            item_id: item.id.clone(),
            item_name: item.name.clone(),
            order_id: order.id.clone(),
            number: convert::saturating_u32(index as u64 + 1),
            starts_at: optional_proto_time(item.starts_at),
        });
        usable
            .encrypted_codes
            .push(order.vouchers[index].code.as_ref().map(|code| code.ciphertext.clone()).unwrap_or_default());
    }
    Ok(Some(usable))
}
