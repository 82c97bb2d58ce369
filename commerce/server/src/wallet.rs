//! Charges (tops up), debits and reads users' prepaid wallets. A *movement* is one change of a balance. Orders are paid
//! from wallets by cross-partition steps ([`crate::steps`]).

use std::collections::BTreeMap;

use commerce_rules::wallet::{self, Command, Cursor, Movement, MovementKind, Wallet, WalletBusiness};
use node::Node;
use node::error::{Error, invalid_field_from_refusal};
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use node::validate::Violations;
use proto::wallet::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::store::Read;

use crate::times::proto_time;

/// The handler of the calls about wallets.
#[derive(Clone)]
pub(crate) struct WalletHandler {
    pub node: Node,
}

rpc::handler!(WalletHandler: WalletService);

/// Won in wallets, by `namespace`.
const TOTAL_BALANCE_METRIC: &str = "bosingak_wallet_won";

impl LeaderHandler<v1::ChargeWalletRequest> for WalletHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ChargeWalletRequest,
    ) -> Result<v1::ChargeWalletResponse, Error> {
        require_wallets_enabled(&self.node)?;
        let v1::ChargeWalletRequest { user_id: user, charge_id: id, amount_won: won, .. } = message;
        // `id` detects a duplicate request, and `reference` is shown in the wallet's history. Only partial refunds have
        // a `refund_number`.
        let command = Command {
            kind: MovementKind::Charge.into(),
            user,
            reference: id.clone(),
            deduplication_id: id,
            refund_number: 0,
            won,
        };
        wallet::check_command(&command).map_err(invalid_field_from_refusal)?;
        let outcome = leader.replica.commit_business_command::<WalletBusiness>(leader.namespace, command).await?;
        Ok(v1::ChargeWalletResponse {
            wallet: Some(wallet_to_proto(outcome.answer.wallet)),
            // Whether the request was a duplicate.
            replayed: outcome.replayed,
        })
    }
}

impl LeaderHandler<v1::GetWalletRequest> for WalletHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetWalletRequest,
    ) -> Result<v1::GetWalletResponse, Error> {
        require_wallets_enabled(&self.node)?;
        commerce_rules::check_user_id("user_id", &message.user_id).map_err(invalid_field_from_refusal)?;
        let stored = leader
            .replica
            .read_few_rows_linearizable(|rows| wallet::get(rows, leader.namespace, &message.user_id))
            .await?;
        Ok(v1::GetWalletResponse { wallet: Some(wallet_to_proto(stored)) })
    }
}

impl LeaderHandler<v1::DebitWalletRequest> for WalletHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::DebitWalletRequest,
    ) -> Result<v1::DebitWalletResponse, Error> {
        require_wallets_enabled(&self.node)?;
        let mut v = Violations::new();
        // Only the audit log stores the reason and the operator.
        v.check_and_normalize_single_line("reason", &message.reason, 1..=200);
        v.check_and_normalize_single_line("operator", &message.operator, 0..=64);
        v.require(!message.request_id.is_empty(), "request_id", || {
            "expected a request id, so that a retry does not debit twice".into()
        });
        let id = hex::encode(v.parse_request_id("request_id", &message.request_id));
        // The operator either pays the money out to the user, or corrects a charge. `MovementKind::Debit` is only for
        // orders.
        let kind = if message.payout { MovementKind::Payout } else { MovementKind::Correction };
        let v1::DebitWalletRequest { user_id: user, request_id: reference, amount_won: won, .. } = message;
        let command =
            v.into_result(Command { kind: kind.into(), user, reference, deduplication_id: id, refund_number: 0, won })?;
        wallet::check_command(&command).map_err(invalid_field_from_refusal)?;
        let outcome = leader.replica.commit_business_command::<WalletBusiness>(leader.namespace, command).await?;
        Ok(v1::DebitWalletResponse { wallet: Some(wallet_to_proto(outcome.answer.wallet)), replayed: outcome.replayed })
    }
}

impl LeaderHandler<v1::ListMovementsRequest> for WalletHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ListMovementsRequest,
    ) -> Result<v1::ListMovementsResponse, Error> {
        require_wallets_enabled(&self.node)?;
        commerce_rules::check_user_id("user_id", &message.user_id).map_err(invalid_field_from_refusal)?;
        let mut v = Violations::new();
        let size = v.check_page_size("page_size", message.page_size);
        let after =
            if message.page_token.is_empty() { Some(Cursor::START) } else { Cursor::parse(&message.page_token) };
        v.require(after.is_some(), "page_token", || "expected the next_page_token of the previous page".into());
        let after = v.into_result(after.unwrap_or(Cursor::START))?;
        // Read one extra movement to find out whether another page follows.
        let read = |rows: &dyn Read| wallet::history(rows, leader.namespace, &message.user_id, after, size + 1);
        let stored = leader.replica.read_few_rows_linearizable(read).await?;
        let next_page_token = if stored.len() > size { stored[size - 1].0.to_string() } else { String::new() };
        let movements = stored.into_iter().take(size).map(|(_, movement)| movement_to_proto(movement)).collect();
        Ok(v1::ListMovementsResponse { movements, next_page_token })
    }
}

fn wallet_to_proto(wallet: Wallet) -> v1::Wallet {
    let movements = wallet.recent_movements.into_iter().map(movement_to_proto).collect();
    v1::Wallet { user_id: wallet.user, balance_won: wallet.balance_won, movements }
}

fn movement_to_proto(movement: Movement) -> v1::Movement {
    let kind = same_variant!(movement.kind(), MovementKind => v1::MovementKind, [
        Unspecified, Charge, Debit, Refund, Correction, Payout,
    ]);
    v1::Movement {
        kind: kind.into(),
        reference: movement.reference,
        amount_won: movement.won,
        balance_won: movement.balance_won,
        at: Some(proto_time(movement.at)),
    }
}

/// Writes the total balance of the wallets in the partitions that this node leads.
pub fn write_gauges(page: &mut MetricsPage, led_replicas: &[Replica]) {
    let mut sums = BTreeMap::new();
    for (namespace, won) in
        led_replicas.iter().flat_map(|partition| partition.read_local(wallet::total_balances).unwrap_or_default())
    {
        *sums.entry(namespace).or_insert(0) += won;
    }
    page.begin_gauge(
        TOTAL_BALANCE_METRIC,
        "Total balance of the wallets in partitions that this node leads. Labels: namespace.",
    );
    for (namespace, won) in sums {
        page.add_sample(&[("namespace", namespace)], won as f64);
    }
}

/// Fails unless wallets are enabled. Cross-partition steps skip this check, so that money owed to a wallet always
/// arrives.
pub(crate) fn require_wallets_enabled(node: &Node) -> Result<(), Error> {
    if node.config().wallet_enabled { Ok(()) } else { Err(Error::NotConfigured { what: "wallet.enabled" }) }
}
