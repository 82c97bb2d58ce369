//! Helpers for sales: paying by card, and running the checkers.

use std::time::Duration;

use anyhow::{Result, ensure};
use checkers::sales::{self, Seen, Snapshot};
use fakes::toss::NewPayment;
use harness::wait;
use proto::sale::v1::{GetSaleRequest, ListOrdersRequest, Order, PayOrderRequest};
use proto::wallet::v1::{GetWalletRequest, MovementKind};

use crate::world::World;

/// The time limit for refunds and replicas to catch up. A lease may have to expire first.
const SETTLES_WITHIN: Duration = Duration::from_secs(90);

impl World {
    /// Pays for an order in the provider's widget, as the user. Returns the request with which the business then
    /// captures the payment.
    pub fn card(&self, order: &Order, is_declined: bool) -> Result<PayOrderRequest> {
        let decline = is_declined.then(|| "REJECT_CARD_PAYMENT".to_owned());
        let payment_key = self
            .fakes()
            .toss()
            .pay_as(NewPayment { decline, ..NewPayment::new(&order.payment_order_id, order.price_won) })?;
        let (sale_id, order_id) = (order.sale_id.clone(), order.id.clone());
        Ok(PayOrderRequest { sale_id, order_id, payment_key, amount_won: order.price_won, ..Default::default() })
    }

    /// Waits until a sale of at most 1,000 orders passes all checks, including those against the provider's ledger and
    /// the wallets. After a timeout, the error lists the remaining violations.
    pub async fn sound_sale(&self, id: &str, seen: &Seen) -> Result<Snapshot> {
        Ok(wait::until("consistent sale", SETTLES_WITHIN, || self.check_sale(id, seen.clone())).await?)
    }

    async fn check_sale(&self, id: &str, mut seen: Seen) -> Result<Snapshot> {
        let sale = self
            .client()
            .send(GetSaleRequest { sale_id: id.into(), ..Default::default() })
            .await?
            .sale
            .unwrap_or_default();
        let orders = self
            .client()
            .send(ListOrdersRequest { sale_id: id.into(), page_size: 1_000, ..Default::default() })
            .await?
            .orders;
        let payments = self.fakes().toss().ledger(usize::MAX).payments.into_iter();
        for payment in payments.filter(|payment| payment.order_id.starts_with(&format!("{id}="))) {
            seen.kept.insert(payment.order_id, (payment.captured_won - payment.refunded_won).cast_signed());
        }
        for order in orders.iter().filter(|order| seen.from_wallet.contains(&order.id)) {
            let request = GetWalletRequest { user_id: order.user_id.clone(), ..Default::default() };
            let wallet = self.client().send(request).await?.wallet.unwrap_or_default();
            let charges = wallet.movements.iter().filter(|movement| movement.kind() == MovementKind::Charge);
            let charged: u64 = charges.map(|charge| charge.amount_won).sum();
            seen.kept.insert(wallet.user_id, charged.cast_signed() - wallet.balance_won.cast_signed());
        }
        let snapshot = Snapshot { sale, orders };
        let found: Vec<String> = sales::check(&snapshot, &seen).iter().map(ToString::to_string).collect();
        ensure!(found.is_empty(), "{}", found.join("\n"));
        Ok(snapshot)
    }
}
