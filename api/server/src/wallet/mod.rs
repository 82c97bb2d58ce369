//! Wallets: charged and read here. Orders spend them by steps to another partition ([`crate::remote`]).

use std::collections::BTreeMap;

use domain::wallet::{self, Command, Kind, Movement, Wallet, Wallets};
use proto::wallet::v1;
use scheduler::time::Timestamp;

use crate::calls::{At, Lead};
use crate::convert::moment;
use crate::error::{Error, invalid};
use crate::partition::Partition;
use crate::scrape::Page;
use crate::services::Services;

/// Won in wallets, by `namespace`.
const WON: &str = "bosingak_wallet_won";

impl Services {
    /// Refuses unless wallets are turned on. Steps do not ask: money that is owed to a wallet always arrives.
    pub(crate) fn require_wallets(&self) -> Result<(), Error> {
        if self.node.config().wallet_enabled { Ok(()) } else { Err(Error::NotConfigured { what: "wallet.enabled" }) }
    }
}

impl Lead<v1::ChargeWalletRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::ChargeWalletRequest) -> Result<v1::ChargeWalletResponse, Error> {
        self.require_wallets()?;
        let v1::ChargeWalletRequest { user_id: user, charge_id: id, amount_won: won, .. } = message;
        let command = Command { kind: Kind::Charge.into(), user, reference: id.clone(), id, part: 0, won };
        wallet::check(&command).map_err(invalid)?;
        let answered = self.own::<Wallets>(at.partition, at.namespace, command).await?;
        Ok(v1::ChargeWalletResponse { wallet: Some(shown(answered.answer.wallet)), replayed: answered.replayed })
    }
}

impl Lead<v1::GetWalletRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::GetWalletRequest) -> Result<v1::GetWalletResponse, Error> {
        self.require_wallets()?;
        domain::check_user("user_id", &message.user_id).map_err(invalid)?;
        let found = at.partition.find(|rows| wallet::get(rows, at.namespace, &message.user_id)).await?;
        Ok(v1::GetWalletResponse { wallet: Some(shown(found)) })
    }
}

fn shown(wallet: Wallet) -> v1::Wallet {
    let movements = wallet.movements.into_iter().map(movement).collect();
    v1::Wallet { user_id: wallet.user, balance_won: wallet.balance_won, movements }
}

fn movement(movement: Movement) -> v1::Movement {
    let kind = match movement.kind() {
        Kind::Unspecified => v1::MovementKind::Unspecified,
        Kind::Charge => v1::MovementKind::Charge,
        Kind::Debit => v1::MovementKind::Debit,
        Kind::Refund => v1::MovementKind::Refund,
    };
    v1::Movement {
        kind: kind.into(),
        reference: movement.reference,
        amount_won: movement.won,
        balance_won: movement.balance_won,
        at: Some(moment(Timestamp::from_millis(movement.at))),
    }
}

/// Writes what is in the wallets of partitions led here.
pub(crate) fn figures(page: &mut Page, led: &[&Partition]) {
    let mut sums = BTreeMap::new();
    for (namespace, won) in led.iter().flat_map(|partition| partition.read_local(wallet::totals).unwrap_or_default()) {
        *sums.entry(namespace).or_insert(0) += won;
    }
    page.gauge(WON, "Won in the wallets of users, of partitions led here");
    for (namespace, won) in sums {
        page.value(&[("namespace", namespace)], won as f64);
    }
}
