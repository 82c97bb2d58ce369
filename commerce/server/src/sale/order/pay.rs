//! Pays an order, and waits for the result.

use commerce_rules::payment::{self, Payment, WALLET_PROVIDER};
use commerce_rules::sale::{self, CommandKind, Order, OrderState, PayOrder};
use commerce_rules::subject;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::payment::{TOSS_PROVIDER, await_payment};
use crate::sale::{SaleHandler, convert, order_to_proto_with_codes, read_order_linearizable};

impl LeaderHandler<v1::PayOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PayOrderRequest,
    ) -> Result<v1::PayOrderResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        sale::check_id("sale_id", &message.sale_id).map_err(invalid_field_from_refusal)?;
        let mut v = Violations::new();
        let provider = if message.provider.is_empty() { TOSS_PROVIDER } else { &message.provider }.to_owned();
        let has_key = !message.payment_key.is_empty();
        match provider.as_str() {
            TOSS_PROVIDER => {
                v.require(has_key, "payment_key", || "expected the payment key that the provider returned".into())
            }
            WALLET_PROVIDER => crate::wallet::require_wallets_enabled(&self.node)?,
            _ => v.push("provider", format!("expected {TOSS_PROVIDER} or {WALLET_PROVIDER}")),
        }
        v.into_result(())?;
        let v1::PayOrderRequest { sale_id: sale, order_id: id, payment_key, amount_won, .. } = message;
        let order = read_order_linearizable(leader, &sale, &id).await?;
        let payment_id = subject::id_of_order(&sale, &id);
        // Only a payment from a wallet may lack a payment key. Its key is then the id of the buyer.
        let payment_key = if has_key { payment_key } else { order.user.clone() };
        let payment = payment::PaymentAuthorization { provider, payment_key, order_id: payment_id.clone(), amount_won };
        // Subscribe before proposing, so that no change is missed.
        let changes = leader
            .replica
            .published_state()
            .business_record_watchers()
            .watch(leader.namespace, &sale::order_watch_id(&payment_id));
        let command_with_codes = |codes| {
            CommandKind::PayOrder(PayOrder {
                sale: sale.clone(),
                order: id.clone(),
                payment: Some(payment.clone()),
                codes,
            })
        };
        let outcome =
            self.commit_with_new_voucher_codes(leader, vault, (&sale, &id), order.units, command_with_codes).await?;
        let receipt = convert::commit_receipt(leader.replica.number(), &outcome);
        let is_unpaid = |order: &Order| order.state() == OrderState::Pending;
        // Near the call's deadline this returns the current state, even if the payment is still in progress.
        let (order, payment) =
            await_payment(leader.replica, leader.call, changes, || read_order_and_payment(leader, &order), is_unpaid)
                .await?;
        // The payment was removed again, because its request never reached the provider. `state_at` also checks that
        // the order's hold has not expired.
        if payment.is_none() && order.state_at(leader.replica.current_time()) == OrderState::Pending {
            return Err(Error::PaymentProviderNotReached { partition: leader.replica.number() });
        }
        Ok(v1::PayOrderResponse {
            order: Some(order_to_proto_with_codes(leader, order, vault)?),
            payment: payment.map(crate::payment::payment_to_proto),
            receipt: Some(receipt),
            replayed: outcome.replayed,
        })
    }
}

fn read_order_and_payment(leader: LeaderContext<'_>, order: &Order) -> Result<(Order, Option<Payment>), Error> {
    let (order, payment) = leader.replica.read_few_rows_local(|rows| {
        let current = sale::get_order(rows, leader.namespace, &order.sale, &order.id)?;
        Ok((current, payment::get(rows, leader.namespace, &order.sale_and_order_id())?))
    })?;
    Ok((order.ok_or_else(|| not_found(leader.replica.number(), "order"))?, payment))
}
