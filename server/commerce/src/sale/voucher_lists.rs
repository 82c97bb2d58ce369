//! Lists the uses of a voucher, and the usable vouchers of a user.

use domain::sale::{self, Order, Sale, Use, VoucherState};
use domain::{keys, stored};
use node::call::Call;
use node::error::{Error, invalid, not_found};
use node::security::vault::Vault;
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{Anywhere, At, Lead};
use rpc::pagination;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::SaleHandler;
use super::convert::{self, maybe_at};

impl Lead<v1::ListVoucherUsesRequest> for SaleHandler {
    async fn lead(
        &self,
        at: At<'_>,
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

fn shown_use((number, one): (u32, Use)) -> v1::VoucherUse {
    let Use { at, shop, returned, amount_won, key_id, .. } = one;
    v1::VoucherUse { number, at: maybe_at(at), shop, amount_won, returned_at: maybe_at(returned), key_id }
}

impl Anywhere<v1::ListVouchersRequest> for SaleHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListVouchersRequest,
        call: Call,
    ) -> Result<v1::ListVouchersResponse, Error> {
        let vault = self.node.gift_vault()?;
        domain::check_user("user_id", &message.user_id).map_err(invalid)?;
        let (orders, next_page_token) = pagination::timed_page(
            &self.node,
            None,
            call,
            message.page_size,
            &message.page_token,
            |rows, now, after, most| {
                let orders = sale::of_user(rows, namespace, &message.user_id, after.parse().unwrap_or_default(), most)?;
                let entry = |order: &Order| {
                    let vouchers = usable(rows, namespace, vault, order, now)?;
                    let listed = v1::ListVouchersResponse { vouchers, next_page_token: String::new() };
                    Ok((order.made.to_string(), Some(listed).filter(|listed| !listed.vouchers.is_empty())))
                };
                orders.iter().map(entry).collect()
            },
        )
        .await?;
        let mut vouchers: Vec<v1::UserVoucher> = orders.into_iter().flat_map(|order| order.vouchers).collect();
        vouchers.sort_by_key(|one| one.voucher.as_ref().and_then(|one| one.expires_at).map(|at| at.seconds));
        Ok(v1::ListVouchersResponse { vouchers, next_page_token })
    }
}

/// Returns the vouchers of an order that can be used now.
fn usable(
    rows: &dyn Read,
    namespace: &str,
    vault: &Vault,
    order: &Order,
    now: Timestamp,
) -> Result<Vec<v1::UserVoucher>, StoreError> {
    let is_usable = |place: &usize| order.has_vouchers() && order.vouchers[*place].state(now) == VoucherState::Issued;
    let places: Vec<usize> = (0..order.vouchers.len()).filter(is_usable).collect();
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let found: Sale = stored::read(rows, "sale", &keys::sale(namespace, &order.sale))?.unwrap_or_default();
    let item = sale::item(rows, namespace, &order.sale, &order.item)?.unwrap_or_default();
    let shown = |place: usize| {
        let voucher = convert::voucher(order, place, now, namespace, Some(vault));
        Ok(v1::UserVoucher {
            voucher: Some(voucher.map_err(|error| StoreError(error.to_string()))?),
            sale_id: order.sale.clone(),
            sale_title: found.title.clone(),
            item_id: item.id.clone(),
            item_name: item.name.clone(),
            order_id: order.id.clone(),
            number: convert::count(place as u64 + 1),
            starts_at: maybe_at(item.starts_at),
        })
    };
    places.into_iter().map(shown).collect()
}
