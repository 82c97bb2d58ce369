//! Cancels an order, or returns the refund that a cancellation would make.

use domain::payment::{self, RefundObstacle};
use domain::sale::{self, CancelOrder, Kind};
use node::error::{Error, invalid, not_found};
use node::validate::Violations;
use proto::payment::v1::RefundObstacle as Obstacle;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::payment::with_deadline;
use crate::sale::{SaleHandler, convert};

impl LeaderHandler<v1::CancelOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::CancelOrderRequest,
    ) -> Result<v1::CancelOrderResponse, Error> {
        let mut v = Violations::new();
        v.require(message.units == 0 || !message.request_id.is_empty(), "request_id", || {
            "expected a request id when units is set, so that a retry does not cancel more units".into()
        });
        let order = self.change_order(at, Kind::CancelOrder(command(v, message)?)).await?;
        Ok(v1::CancelOrderResponse { order: Some(order) })
    }
}

impl LeaderHandler<v1::QuoteCancelRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::QuoteCancelRequest,
    ) -> Result<v1::QuoteCancelResponse, Error> {
        let v1::QuoteCancelRequest { sale_id, order_id, units, seats, vouchers, in_full, .. } = message;
        let asked = v1::CancelOrderRequest { sale_id, order_id, units, seats, vouchers, in_full, ..Default::default() };
        let command = command(Violations::new(), asked)?;
        let partition = at.partition.number();
        let found = at.partition.find(|rows| sale::order(rows, at.namespace, &command.sale, &command.order)).await?;
        let order = found.ok_or_else(|| not_found(partition, "order"))?;
        let now = at.partition.present();
        let quote = sale::quote(&order, &command, now, at.partition.writes_at())
            .map_err(|refusal| Error::Domain { partition, refusal })?;
        let payment = at.partition.find_local(|rows| payment::get(rows, at.namespace, &order.subject()))?;
        let payment = payment.map(with_deadline);
        let obstacle = match payment.and_then(|payment| payment.refund_obstacle(quote.refund_won(), now)) {
            None => Obstacle::Unspecified,
            Some(RefundObstacle::WholeOnly) => Obstacle::WholeOnly,
            Some(RefundObstacle::DeadlinePassed) => Obstacle::DeadlinePassed,
        };
        Ok(v1::QuoteCancelResponse {
            refund_obstacle: obstacle.into(),
            refund_won: quote.refund_won(),
            fee_won: quote.fee_won,
            vouchers: quote.units.iter().map(|(unit, _)| convert::count(*unit as u64 + 1)).collect(),
        })
    }
}

fn command(mut v: Violations, message: v1::CancelOrderRequest) -> Result<CancelOrder, Error> {
    let v1::CancelOrderRequest { sale_id: sale, order_id: order, units, seats, vouchers, in_full, .. } = message;
    sale::check_id("sale_id", &sale).map_err(invalid)?;
    let request = v.request_id("request_id", &message.request_id);
    v.require(seats.len() <= 10 && seats.iter().all(|seat| seat.len() <= 256), "seats", || {
        "expected at most 10, such as A-3-12".into()
    });
    v.require(vouchers.len() <= 10, "vouchers", || "expected at most 10".into());
    v.id("order_id", &order);
    v.finish(())?;
    let (seats, expected_won) = (seats.into_iter().map(convert::seat).collect(), message.expected_refund_won);
    Ok(CancelOrder { sale, order, units, seats, vouchers, in_full, request, expected_won })
}
