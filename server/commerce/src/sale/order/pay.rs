//! Pays an order, and waits for the result.

use domain::payment::{self, Payment, WALLET};
use domain::sale::{self, Kind, Order, OrderState, PayOrder};
use domain::subject;
use node::error::{Error, invalid, not_found};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::payment::{PROVIDER, settled};
use crate::sale::{SaleHandler, convert};

impl LeaderHandler<v1::PayOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::PayOrderRequest,
    ) -> Result<v1::PayOrderResponse, Error> {
        let vault = self.node.gift_vault()?;
        sale::check_id("sale_id", &message.sale_id).map_err(invalid)?;
        let mut v = Violations::new();
        let provider = if message.provider.is_empty() { PROVIDER } else { &message.provider }.to_owned();
        let has_key = !message.payment_key.is_empty();
        match provider.as_str() {
            PROVIDER => {
                v.require(has_key, "payment_key", || "expected the payment key that the provider returned".into())
            }
            WALLET => crate::wallet::require_wallets(&self.node)?,
            _ => v.push("provider", format!("expected {PROVIDER} or {WALLET}")),
        }
        v.finish(())?;
        let v1::PayOrderRequest { sale_id: sale, order_id: id, payment_key, amount_won, .. } = message;
        let found = at.partition.find(|rows| sale::order(rows, at.namespace, &sale, &id)).await?;
        let order = found.ok_or_else(|| not_found(at.partition.number(), "order"))?;
        let subject = subject::of_order(&sale, &id);
        let payment_key = if has_key { payment_key } else { order.user.clone() };
        let payment = payment::PaymentAuthorization { provider, payment_key, order_id: subject.clone(), amount_won };
        // Subscribe before proposing, so that no change is missed.
        let waiting = at.partition.feed().records().wait_for(at.namespace, &sale::watch_id(&subject));
        let pay = |codes| {
            Kind::PayOrder(PayOrder { sale: sale.clone(), order: id.clone(), payment: Some(payment.clone()), codes })
        };
        let answered = self.with_codes(at, vault, (&sale, &id), order.units, pay).await?;
        let receipt = convert::receipt(at.partition.number(), &answered);
        let is_unpaid = |order: &Order| order.state() == OrderState::Pending;
        let (order, payment) = settled(at.partition, at.call, waiting, || read(at, &order), is_unpaid).await?;
        if payment.is_none() && order.state_at(at.partition.present()) == OrderState::Pending {
            return Err(Error::PaymentNotReached { partition: at.partition.number() });
        }
        Ok(v1::PayOrderResponse {
            order: Some(convert::order(
                order,
                at.partition.present(),
                at.partition.level_here(),
                at.namespace,
                Some(vault),
            )?),
            payment: payment.map(crate::payment::shown),
            receipt: Some(receipt),
            replayed: answered.replayed,
        })
    }
}

fn read(at: LeaderContext<'_>, order: &Order) -> Result<(Order, Option<Payment>), Error> {
    let (order, payment) = at.partition.find_local(|rows| {
        let now = sale::order(rows, at.namespace, &order.sale, &order.id)?;
        Ok((now, payment::get(rows, at.namespace, &order.subject())?))
    })?;
    Ok((order.ok_or_else(|| not_found(at.partition.number(), "order"))?, payment))
}
