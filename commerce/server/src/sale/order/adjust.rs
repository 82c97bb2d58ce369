//! An operator's changes to an order: refunding a chosen amount, and extending vouchers.

use commerce_rules::sale::{self, CommandKind, ExtendVoucher, RefundOrder};
use node::error::{Error, invalid_field_from_refusal};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::sale::{SaleHandler, settings};

impl LeaderHandler<v1::RefundOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RefundOrderRequest,
    ) -> Result<v1::RefundOrderResponse, Error> {
        // `voucher` is the number, counted from 1, of the gift card (a voucher with a balance) from which the amount is
        // taken. It may be 0 if the order has at most one card.
        let v1::RefundOrderRequest { sale_id: sale, order_id: order, amount_won: won, voucher, .. } = message;
        let mut v = check_common_fields((&sale, &order), &message.reason, &message.operator)?;
        v.require(!message.request_id.is_empty(), "request_id", || {
            "expected a request id, so that a retry does not refund twice".into()
        });
        let request_id = v.parse_request_id("request_id", &message.request_id);
        let command = v.into_result(RefundOrder { sale, order, won, voucher_number: voucher, request_id })?;
        Ok(v1::RefundOrderResponse {
            order: Some(self.commit_order_change(leader, CommandKind::RefundOrder(command)).await?),
        })
    }
}

impl LeaderHandler<v1::ExtendVoucherRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ExtendVoucherRequest,
    ) -> Result<v1::ExtendVoucherResponse, Error> {
        let v1::ExtendVoucherRequest { sale_id: sale, order_id: order, vouchers, .. } = message;
        let mut v = check_common_fields((&sale, &order), &message.reason, &message.operator)?;
        v.require(vouchers.len() <= 10, "vouchers", || "expected at most 10".into());
        let until = (message.valid_until, message.valid_until_local);
        // The second result is the local time as given, which the command does not store.
        let (until, _) = settings::resolve_time(&mut v, "valid_until", until, self.node.time_zones());
        let command = v.into_result(ExtendVoucher { sale, order, voucher_numbers: vouchers, valid_until: until })?;
        Ok(v1::ExtendVoucherResponse {
            order: Some(self.commit_order_change(leader, CommandKind::ExtendVoucher(command)).await?),
        })
    }
}

/// Checks the fields that both calls have. Only the audit log stores the reason and the operator.
fn check_common_fields((sale, order): (&str, &str), reason: &str, operator: &str) -> Result<Violations, Error> {
    sale::check_id("sale_id", sale).map_err(invalid_field_from_refusal)?;
    let mut v = Violations::new();
    // An order id has the same format as a trigger id.
    v.check_trigger_id("order_id", order);
    v.check_and_normalize_single_line("reason", reason, 1..=200);
    v.check_and_normalize_single_line("operator", operator, 0..=64);
    Ok(v)
}
