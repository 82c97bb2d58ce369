//! Cancels an order, or returns the refund that a cancellation would make.

use commerce_rules::payment::{self, RefundObstacle};
use commerce_rules::sale::{self, CancelOrder, CommandKind};
use node::error::{Error, invalid_field_from_refusal};
use node::validate::Violations;
use proto::payment::v1::RefundObstacle as Obstacle;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::payment::with_refund_deadline_filled_in;
use crate::sale::{SaleHandler, convert, read_order_linearizable};

impl LeaderHandler<v1::CancelOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::CancelOrderRequest,
    ) -> Result<v1::CancelOrderResponse, Error> {
        let mut v = Violations::new();
        // `units` is the number of units to cancel, and 0 means that it is not given.
        v.require(message.units == 0 || !message.request_id.is_empty(), "request_id", || {
            "expected a request id when units is set, so that a retry does not cancel more units".into()
        });
        let order = self.commit_order_change(leader, CommandKind::CancelOrder(cancel_command(v, message)?)).await?;
        Ok(v1::CancelOrderResponse { order: Some(order) })
    }
}

impl LeaderHandler<v1::QuoteCancelRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::QuoteCancelRequest,
    ) -> Result<v1::QuoteCancelResponse, Error> {
        // `in_full` ignores the cancellation terms, and refunds the whole price.
        let v1::QuoteCancelRequest { sale_id, order_id, units, seats, vouchers, in_full, .. } = message;
        let cancellation =
            v1::CancelOrderRequest { sale_id, order_id, units, seats, vouchers, in_full, ..Default::default() };
        let command = cancel_command(Violations::new(), cancellation)?;
        let partition = leader.replica.number();
        let order = read_order_linearizable(leader, &command.sale, &command.order).await?;
        let now = leader.replica.current_time();
        let quote = sale::quote_cancellation(&order, &command, now, leader.replica.feature_level_for_writes())
            .map_err(|refusal| Error::BusinessRefused { partition, refusal })?;
        // The combined id of the sale and the order is also the id of the order's payment.
        let payment = leader
            .replica
            .read_few_rows_local(|rows| payment::get(rows, leader.namespace, &order.sale_and_order_id()))?;
        let payment = payment.map(with_refund_deadline_filled_in);
        let obstacle = match payment.and_then(|payment| payment.refund_obstacle(quote.refund_won(), now)) {
            None => Obstacle::Unspecified,
            // The refund would be partial, but this payment can only be refunded as a whole.
            Some(RefundObstacle::WholeOnly) => Obstacle::WholeOnly,
            Some(RefundObstacle::DeadlinePassed) => Obstacle::DeadlinePassed,
        };
        Ok(v1::QuoteCancelResponse {
            refund_obstacle: obstacle.into(),
            refund_won: quote.refund_won(),
            fee_won: quote.fee_won,
            // The API numbers vouchers from 1.
            vouchers: quote.unit_refunds.iter().map(|(unit, _)| convert::saturating_u32(*unit as u64 + 1)).collect(),
        })
    }
}

fn cancel_command(mut v: Violations, message: v1::CancelOrderRequest) -> Result<CancelOrder, Error> {
    let v1::CancelOrderRequest { sale_id: sale, order_id: order, units, seats, vouchers, in_full, .. } = message;
    sale::check_id("sale_id", &sale).map_err(invalid_field_from_refusal)?;
    let request_id = v.parse_request_id("request_id", &message.request_id);
    v.require(seats.len() <= 10 && seats.iter().all(|seat| seat.len() <= 256), "seats", || {
        "expected at most 10, such as A-3-12".into()
    });
    v.require(vouchers.len() <= 10, "vouchers", || "expected at most 10".into());
    // The order id is checked with the rules for trigger ids.
    v.check_trigger_id("order_id", &order);
    v.into_result(())?;
    let seats = seats.into_iter().map(convert::normalize_seat).collect();
    let expected_refund_won = message.expected_refund_won;
    Ok(CancelOrder { sale, order, units, seats, voucher_numbers: vouchers, in_full, request_id, expected_refund_won })
}
