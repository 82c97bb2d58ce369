//! Handles the calls that find a voucher by its code: `GetVoucher`, `UseVoucher`, and `ReturnVoucher`, which undoes one
//! use. A voucher is what a buyer gets for each unit of an order, such as a ticket or a coupon.

pub(crate) mod codes;
mod gift_return;
pub(crate) mod lists;
pub(super) mod reissue;

use business::{Detail, Reason, Refusal};
use bytes::Bytes;
use commerce_rules::sale::{self, Answer, CommandKind, ReturnVoucher, UseVoucher};
use node::error::{Error, not_found};
use node::security::api_keys::SHOP_CHARS_MAX;
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use self::codes::hash_code;
use super::{SaleHandler, convert};
use crate::shop::api_key::{key_if_shop_role, shop_from_key_or_request};

impl SaleHandler {
    /// Parses a code as a user typed it, and returns its keyed hash.
    pub(crate) fn parse_and_hash_voucher_code(&self, namespace: &str, code: &str) -> Result<Bytes, Error> {
        let code = crate::codes::parse_code_field(code)?;
        Ok(hash_code(self.node.require_commerce_vault()?, namespace, &code.text))
    }

    /// Converts a voucher, together with its sale, item and order. `code_hash` comes from the caller's code.
    fn voucher_response(
        &self,
        leader: LeaderContext<'_>,
        answer: Answer,
        code_hash: &Bytes,
    ) -> Result<v1::GetVoucherResponse, Error> {
        let order = answer.order.unwrap_or_default();
        let item = answer.item.unwrap_or_default();
        let index = answer.voucher_index as usize;
        // A caller with a replaced code must not learn the new one. So the key that decrypts the code is passed on only
        // if the caller's code is current.
        let current_code = order.vouchers.get(index).and_then(|voucher| voucher.code.as_ref());
        let vault = Some(self.node.require_commerce_vault()?)
            .filter(|_| current_code.is_some_and(|current| current.hash == code_hash));
        let voucher = convert::voucher_to_proto(
            &order,
            index,
            leader.replica.current_time(),
            leader.replica.local_replica_feature_level(),
            leader.namespace,
            vault,
        )?;
        Ok(v1::GetVoucherResponse {
            voucher: Some(voucher),
            sale_id: order.sale,
            item_id: item.id,
            item_name: item.name,
            order_id: order.id,
            number: answer.voucher_index + 1,
        })
    }

    /// Commits a use or its return. Returns the voucher, the `Receipt` (the partition, log index and time of the
    /// command), and whether the request was a duplicate.
    async fn change_voucher(
        &self,
        leader: LeaderContext<'_>,
        kind: CommandKind,
        code_hash: &Bytes,
    ) -> Result<(v1::GetVoucherResponse, v1::Receipt, bool), Error> {
        let outcome = self.commit_sale_command(leader, kind).await?;
        if outcome.answer.is_use_unknown {
            // `true`: the command has stored the id of the unknown use.
            return Err(unknown_use_error(leader, true));
        }
        let receipt = convert::commit_receipt(leader.replica.number(), &outcome);
        Ok((self.voucher_response(leader, outcome.answer, code_hash)?, receipt, outcome.replayed))
    }
}

/// Returns the error for an attempt to undo a use that is not recorded. `is_remembered` means that the caller gave the
/// use's id, which is now stored so that the use is rejected if it arrives late.
fn unknown_use_error(leader: LeaderContext<'_>, is_remembered: bool) -> Error {
    let late_use_hint = if is_remembered { "; if it arrives later, it will be rejected" } else { "" };
    let details = [Detail::text("state", "ISSUED"), Detail::text("remembered", is_remembered)];
    let refusal =
        Refusal::from_public_reason("WRONG_STATE", format!("the voucher has no such use{late_use_hint}"), details);
    Error::BusinessRefused { partition: leader.replica.number(), refusal }
}

impl LeaderHandler<v1::GetVoucherRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetVoucherRequest,
    ) -> Result<v1::GetVoucherResponse, Error> {
        let code_hash = self.parse_and_hash_voucher_code(leader.namespace, &message.code)?;
        let stored = leader
            .replica
            .read_few_rows_linearizable(|rows| sale::voucher_by_code_hash(rows, leader.namespace, &code_hash))
            .await?;
        let stored = stored.ok_or_else(|| not_found(leader.replica.number(), "voucher"))?;
        let mut response = self.voucher_response(leader, stored.into_answer(), &code_hash)?;
        // Shops must not see the order id. Only `Ok(None)` proves that the caller is not a shop: `Err` means that this
        // node does not know the API key.
        if !matches!(key_if_shop_role(&self.node, leader.call.api_key_id()), Ok(None)) {
            response.order_id.clear();
        }
        Ok(response)
    }
}

impl LeaderHandler<v1::UseVoucherRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::UseVoucherRequest,
    ) -> Result<v1::UseVoucherResponse, Error> {
        let mut v = Violations::new();
        let request_id = v.parse_request_id("request_id", &message.request_id);
        v.require(message.amount_won == 0 || !message.request_id.is_empty(), "request_id", || {
            "expected a request id when an amount is set, so that a retry does not spend it twice".into()
        });
        let shop_key = key_if_shop_role(&self.node, leader.call.api_key_id())?;
        let shop = v.check_and_normalize_single_line(
            "shop",
            &shop_from_key_or_request(shop_key.as_ref(), &message.shop)?,
            0..=SHOP_CHARS_MAX,
        );
        // The caller may require that the voucher belongs to a certain sale, item or show. A show is a group of items
        // that are the price classes of one event.
        let v1::UseVoucherRequest { sale_id: sale, item_id: item, show, amount_won, .. } = message;
        for (field, expected) in [("sale_id", &sale), ("item_id", &item), ("show", &show)] {
            v.require(expected.len() <= 32, field, || "expected at most 32 characters".into());
        }
        v.require(!sale.is_empty() || (item.is_empty() && show.is_empty()), "sale_id", || {
            "expected a sale id when item_id or show is set: other sales may use the same names".into()
        });
        v.into_result(())?;
        let code_hash = self.parse_and_hash_voucher_code(leader.namespace, &message.code)?;
        let key_id = leader.call.api_key_id().to_owned();
        let command = CommandKind::UseVoucher(UseVoucher {
            code_hash: code_hash.clone(),
            request_id,
            shop,
            amount_won,
            api_key_id: key_id,
            shop_key,
            expected_sale_id: sale,
            expected_item_id: item,
            expected_show: show,
        });
        let (response, receipt, replayed) = self.change_voucher(leader, command, &code_hash).await?;
        let v1::GetVoucherResponse { voucher, sale_id, item_id, item_name, .. } = response;
        Ok(v1::UseVoucherResponse { voucher, sale_id, item_id, item_name, receipt: Some(receipt), replayed })
    }
}

impl LeaderHandler<v1::ReturnVoucherRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ReturnVoucherRequest,
    ) -> Result<v1::ReturnVoucherResponse, Error> {
        let mut v = Violations::new();
        let shop_key = key_if_shop_role(&self.node, leader.call.api_key_id())?;
        // The caller may name the use by its number, or by `use_id`: the request id with which the voucher was used.
        let use_number = message.use_number;
        v.require(use_number == 0 || message.use_id.is_empty(), "use_number", || {
            "expected no value when use_id is set".into()
        });
        let use_request_id = v.parse_request_id("use_id", &message.use_id);
        v.into_result(())?;
        let code_hash = self.parse_and_hash_voucher_code(leader.namespace, &message.code)?;
        let command = ReturnVoucher { code_hash: code_hash.clone(), use_request_id, shop_key, use_number };
        let (response, receipt, replayed) = match self
            .change_voucher(leader, CommandKind::ReturnVoucher(command.clone()), &code_hash)
            .await
        {
            // No voucher has this code, so try it as the code of a gift. That is pointless with a use number,
            // because the uses of a gift have none.
            Err(Error::BusinessRefused { refusal, .. }) if refusal.reason() == Reason::NotFound && use_number == 0 => {
                return self.undo_gift_redemption(leader, &message.code, command).await;
            }
            result => result?,
        };
        let v1::GetVoucherResponse { voucher, sale_id, item_id, item_name, .. } = response;
        Ok(v1::ReturnVoucherResponse { voucher, sale_id, item_id, item_name, receipt: Some(receipt), replayed })
    }
}
