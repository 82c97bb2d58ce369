//! Lists the uses of a voucher, and the usable vouchers of a user.

use bytes::Bytes;
use domain::sale::{self, Order, Sale, VoucherState, VoucherUse};
use domain::{keys, stored};
use node::call::Call;
use node::error::{Error, invalid, not_found};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::{Read, StoreError};

use crate::sale::SaleHandler;
use crate::sale::convert;
use crate::times::maybe_at;

impl LeaderHandler<v1::ListVoucherUsesRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ListVoucherUsesRequest,
    ) -> Result<v1::ListVoucherUsesResponse, Error> {
        let mut v = Violations::new();
        let size = v.page_size("page_size", message.page_size);
        let before = if message.page_token.is_empty() { Some(0) } else { message.page_token.parse::<u32>().ok() };
        v.require(before.is_some(), "page_token", || "expected the next_page_token of the previous page".into());
        let before = v.finish(before.unwrap_or_default())?;
        let code = self.voucher_hash(at.namespace, &message.code)?;
        let read = |rows: &dyn Read| {
            let found = sale::voucher(rows, at.namespace, &code)?;
            found.map(|found| sale::uses(rows, at.namespace, &found, before, size)).transpose()
        };
        let uses = at.partition.find(read).await?.ok_or_else(|| not_found(at.partition.number(), "voucher"))?;
        let oldest = uses.last().map(|(number, _)| *number).filter(|number| *number > 1);
        Ok(v1::ListVoucherUsesResponse {
            next_page_token: oldest.map(|number| number.to_string()).unwrap_or_default(),
            uses: uses.into_iter().map(shown_use).collect(),
        })
    }
}

fn shown_use((number, one): (u32, VoucherUse)) -> v1::VoucherUse {
    let VoucherUse { at, shop, returned, amount_won, key_id, .. } = one;
    v1::VoucherUse { number, at: maybe_at(at), shop, amount_won, returned_at: maybe_at(returned), key_id }
}

impl AnyNodeHandler<v1::ListVouchersRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListVouchersRequest,
        call: Call,
    ) -> Result<v1::ListVouchersResponse, Error> {
        let vault = self.node.gift_vault()?;
        domain::check_user("user_id", &message.user_id).map_err(invalid)?;
        let list = Usable { namespace: namespace.to_owned(), user: message.user_id };
        let (orders, next_page_token) =
            pagination::list(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        let mut vouchers = Vec::new();
        for (mut one, sealed) in orders.into_iter().flat_map(|order| order.vouchers.into_iter().zip(order.sealed_codes))
        {
            let code = convert::code(vault, namespace, &one.sale_id, &one.order_id, &sealed);
            one.voucher.get_or_insert_default().code = code;
            vouchers.push(one);
        }
        vouchers
            .sort_by_key(|one| one.voucher.as_ref().and_then(|one| one.expires_at).map_or(i64::MAX, |at| at.seconds));
        Ok(v1::ListVouchersResponse { vouchers, next_page_token })
    }
}

/// The vouchers of a user that can be used now, by order.
#[derive(Clone, prost::Message)]
pub(crate) struct Usable {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    user: String,
}

impl PagedList for Usable {
    const NAME: &'static str = "vouchers.usable";
    type Item = OfOrder;

    fn read(&self, from: ListSource<'_>, after: &str, most: usize) -> Result<ScannedRows<OfOrder>, StoreError> {
        let orders =
            sale::orders_of_user(from.rows, &self.namespace, &self.user, after.parse().unwrap_or_default(), most)?;
        orders.iter().map(|order| Ok((order.created_generation.to_string(), usable(from, self, order)?))).collect()
    }
}

/// The usable vouchers of one order. Their codes stay encrypted until they reach the node that answers the call.
#[derive(prost::Message)]
pub(crate) struct OfOrder {
    #[prost(message, repeated, tag = "1")]
    vouchers: Vec<v1::UserVoucher>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    sealed_codes: Vec<Bytes>,
}

/// Returns the vouchers of an order that the user holds and can use now, if it has any.
fn usable(
    from: ListSource<'_>,
    Usable { namespace, user }: &Usable,
    order: &Order,
) -> Result<Option<OfOrder>, StoreError> {
    let (rows, now, level) = (from.rows, from.now, from.replica.level_here());
    let is_usable = |place: &usize| {
        let voucher = &order.vouchers[*place];
        order.has_vouchers()
            && order.holder(voucher) == user
            && order.voucher_state(voucher, now, level) == VoucherState::Issued
    };
    let places: Vec<usize> = (0..order.vouchers.len()).filter(is_usable).collect();
    if places.is_empty() {
        return Ok(None);
    }
    let found: Sale = stored::read(rows, "sale", &keys::sale(namespace, &order.sale))?.unwrap_or_default();
    let item = sale::item(rows, namespace, &order.sale, &order.item)?.unwrap_or_default();
    let mut listed = OfOrder::default();
    for place in places {
        let voucher = convert::voucher(order, place, now, level, namespace, None);
        listed.vouchers.push(v1::UserVoucher {
            voucher: Some(voucher.map_err(|error| StoreError(error.to_string()))?),
            sale_id: order.sale.clone(),
            sale_title: found.title.clone(),
            item_id: item.id.clone(),
            item_name: item.name.clone(),
            order_id: order.id.clone(),
            number: convert::count(place as u64 + 1),
            starts_at: maybe_at(item.starts_at),
        });
        listed
            .sealed_codes
            .push(order.vouchers[place].code.as_ref().map(|code| code.sealed.clone()).unwrap_or_default());
    }
    Ok(Some(listed))
}
