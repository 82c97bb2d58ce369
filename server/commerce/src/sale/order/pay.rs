//! Pays an order, and waits for the result.

use domain::payment::{self, Payment, WALLET};
use domain::sale::{self, Kind, Order, OrderState, PayOrder};
use domain::subject;
use node::error::{Error, invalid, not_found};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::payment::{PROVIDER, await_payment};
use crate::sale::{SaleHandler, convert, find_order, order_with_codes};

impl LeaderHandler<v1::PayOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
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
        let order = find_order(leader, &sale, &id).await?;
        let subject = subject::of_order(&sale, &id);
        // Only a payment from a wallet may lack a key. Its key is the wallet's user.
        let payment_key = if has_key { payment_key } else { order.user.clone() };
        let payment = payment::PaymentAuthorization { provider, payment_key, order_id: subject.clone(), amount_won };
        // Subscribe before proposing, so that no change is missed.
        let changes = leader.partition.feed().record_watchers().watch(leader.namespace, &sale::watch_id(&subject));
        let pay = |codes| {
            Kind::PayOrder(PayOrder { sale: sale.clone(), order: id.clone(), payment: Some(payment.clone()), codes })
        };
        let outcome = self.commit_with_codes(leader, vault, (&sale, &id), order.units, pay).await?;
        let receipt = convert::receipt(leader.partition.number(), &outcome);
        let is_unpaid = |order: &Order| order.state() == OrderState::Pending;
        let (order, payment) =
            await_payment(leader.partition, leader.call, changes, || read_order_and_payment(leader, &order), is_unpaid)
                .await?;
        // The payment was removed again, because its request never reached the provider.
        if payment.is_none() && order.state_at(leader.partition.current_time()) == OrderState::Pending {
            return Err(Error::PaymentNotReached { partition: leader.partition.number() });
        }
        Ok(v1::PayOrderResponse {
            order: Some(order_with_codes(leader, order, vault)?),
            payment: payment.map(crate::payment::payment_to_proto),
            receipt: Some(receipt),
            replayed: outcome.replayed,
        })
    }
}

fn read_order_and_payment(leader: LeaderContext<'_>, order: &Order) -> Result<(Order, Option<Payment>), Error> {
    let (order, payment) = leader.partition.find_local(|rows| {
        let current = sale::order(rows, leader.namespace, &order.sale, &order.id)?;
        Ok((current, payment::get(rows, leader.namespace, &order.subject())?))
    })?;
    Ok((order.ok_or_else(|| not_found(leader.partition.number(), "order"))?, payment))
}
