//! Wallets in a run with several partitions: their top-ups, and the checks that compare them with the payments.

use std::collections::BTreeMap;

use business::BusinessCommand;
use commerce_rules::wallet::{self, Movement, MovementKind};
use commerce_rules::{payment, sale};
use scheduler::command::{Business, CommandKind as Proposed};

use super::shop::{BUYERS, SHOP, buyer};
use super::{READ, SALE, USERS, user};
use crate::events::{Micros, SECOND};
use crate::world::node::Node;
use crate::world::steps::{FIRST, PARTITIONS, of_wallet};
use crate::world::workloads::gifts::{NAMESPACE, encoded};
use crate::world::{About, Rpc, World};

/// The promise that each payment has exactly the debit and the refunds in its wallet that it records.
pub const ONCE: &str = "a step takes effect once";
/// The promise that all top-ups are either in wallets or kept by the sales.
pub const CONSERVED: &str = "money is conserved across partitions";

/// Each wallet can be topped up with this amount once per [`TOP_UP_EVERY`]. So some debits are rejected, and would
/// succeed if a later duplicate were applied again.
const TOP_UP_WON: u64 = 900;
const TOP_UP_EVERY: Micros = 5 * SECOND;

impl World {
    /// Returns a top-up of a wallet of this partition, which may repeat an earlier one. Returns `None` in a run with
    /// one partition.
    pub fn invent_top_up(&mut self) -> Option<(Rpc, About)> {
        let periods = 1 + self.now() / TOP_UP_EVERY;
        let link = self.link.as_mut()?;
        let here: Vec<String> = users().filter(|user| of_wallet(user, PARTITIONS) == link.partition).collect();
        let (user, id) = (link.rng.pick(&here)?.clone(), format!("top-up-{}", link.rng.below(periods)));
        let (kind, reference) = (MovementKind::Charge.into(), id.clone());
        let command =
            wallet::Command { kind, user, deduplication_id: id, refund_number: 0, reference, won: TOP_UP_WON };
        let body =
            encoded(commerce_rules::CommandKind::Business(BusinessCommand::wrap::<wallet::WalletBusiness>(&command)));
        Some((Rpc::Decide(Proposed::Business(Business { namespace: NAMESPACE.to_owned(), body })), About::Nothing))
    }
}

fn users() -> impl Iterator<Item = String> {
    (0..USERS).map(user).chain((0..BUYERS).map(buyer))
}

/// Returns a wallet's movements and its balance. `replicas` has one replica of each partition.
pub(super) fn read(replicas: &[&Node], user: &str) -> (Vec<Movement>, i64) {
    let rows = &replicas[of_wallet(user, replicas.len())].store;
    let history = wallet::history(rows, NAMESPACE, user, wallet::Cursor::START, usize::MAX).expect(READ);
    let balance_won = wallet::get(rows, NAMESPACE, user).expect(READ).balance_won.cast_signed();
    (history.into_iter().map(|(_, movement)| movement).collect(), balance_won)
}

/// Returns the sum of the top-ups. One that was applied twice counts once.
pub(super) fn topped_up_won(movements: &[Movement]) -> i64 {
    let top_ups = movements.iter().filter(|movement| movement.kind() == MovementKind::Charge);
    let distinct: BTreeMap<&str, u64> = top_ups.map(|top_up| (top_up.reference.as_str(), top_up.won)).collect();
    distinct.values().sum::<u64>().cast_signed()
}

/// The effects of one payment's steps.
#[derive(Debug, Default, PartialEq, Eq)]
struct Effects {
    /// The wallet and the amount of each debit.
    debits: Vec<(String, u64)>,
    refunded_won: u64,
}

/// Compares the wallets with the payments of a settled run, and returns the violations as (promise, detail).
pub(super) fn check(replicas: &[&Node]) -> Vec<(String, String)> {
    // For each payment: the effects in wallets, and the effects that the payment records.
    let mut effects: BTreeMap<String, (Effects, Effects)> = BTreeMap::new();
    let (mut topped_up, mut in_wallets, mut kept) = (0, 0, 0);
    for user in users() {
        let (movements, balance_won) = read(replicas, &user);
        topped_up += topped_up_won(&movements);
        in_wallets += balance_won;
        for movement in movements.iter().filter(|movement| movement.kind() != MovementKind::Charge) {
            let (actual, _) = effects.entry(movement.reference.clone()).or_default();
            match movement.kind() {
                MovementKind::Refund => actual.refunded_won += movement.won,
                _ => actual.debits.push((user.clone(), movement.won)),
            }
        }
    }
    let rows = &replicas[FIRST].store;
    let orders =
        [SALE, SHOP].into_iter().flat_map(|id| sale::list_orders(rows, NAMESPACE, id, "", usize::MAX).expect(READ));
    let payments = orders.filter_map(|order| payment::get(rows, NAMESPACE, &order.sale_and_order_id()).expect(READ));
    for payment in payments.filter(|payment| payment.is_from_wallet() && payment.captured_won > 0) {
        let refunded_won = payment.refunded_won();
        kept += payment.captured_won.cast_signed() - refunded_won.cast_signed();
        let debits = vec![(payment.payment_key, payment.captured_won)];
        effects.entry(payment.id).or_default().1 = Effects { debits, refunded_won };
    }
    let mut found = Vec::new();
    for (id, (actual, recorded)) in effects.iter().filter(|(_, (actual, recorded))| actual != recorded) {
        found.push((ONCE.to_owned(), format!("{id}: the wallets have {actual:?}, and the payment has {recorded:?}")));
    }
    if topped_up != in_wallets + kept {
        let detail = format!("{topped_up} won were paid in, {in_wallets} are in wallets, and the sales kept {kept}");
        found.push((CONSERVED.to_owned(), detail));
    }
    found
}
