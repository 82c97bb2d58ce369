//! Finds the payments on which a wallet and an order disagree, because their partitions are restored as of different
//! times. They are only reported, and an operator corrects them: a wallet may also have lost top-ups, which only the
//! operator can repeat.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::ControlFlow;

use commerce_rules::payment::{self, Payment};
use commerce_rules::wallet::{self, Movement};
use commerce_rules::{keys, recovery, subject};
use node::replica::restored::{Error, RestoredReplica};
use node::replica::routing;
use serde::Serialize;

/// The most by which the times of two running partitions are assumed to differ.
const SKEW_MAX_MS: u64 = 10 * 60_000;

/// A payment from a wallet, of which one side is lost.
#[derive(Debug, Serialize)]
pub struct WalletDifference {
    kind: MissingSide,
    namespace: String,
    user: String,
    sale: String,
    order: String,
    won: u64,
}

/// The side that is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
enum MissingSide {
    /// The wallet has paid, but the order or its payment is lost.
    Order,
    /// The order is paid, but the wallet still has the money.
    Debit,
    /// The order was refunded, but the wallet lacks the money.
    Refund,
    /// The wallet has got a refund, but the order is not cancelled.
    Cancellation,
}

/// A payment that changed in the wallet's or the order's partition so late that the other partition's copy may lack the
/// change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SuspectPayment {
    namespace: String,
    user: String,
    payment: String,
    debit_id: String,
}

/// Compares the wallets and orders of all partitions of the old cluster. Call it before the epoch changes.
pub fn find_differences(replicas: &[RestoredReplica]) -> Result<Vec<WalletDifference>, Error> {
    let replica_of =
        |namespace: &str, id: &str| &replicas[routing::partition_of(namespace, id, replicas.len() as u32) as usize];
    let mut suspects = BTreeSet::new();
    for replica in replicas {
        wallet::for_each_debit_and_refund(
            &replica.rows(),
            |namespace, user, debit_id, Movement { reference, at: changed_at_ms, .. }| {
                // `reference` is the id of the payment, which for an order consists of the ids of the sale and the
                // order.
                if subject::parse_sale_and_order(&reference)
                    .is_some_and(|(sale, _)| may_lack_change(replica_of(&namespace, sale), changed_at_ms))
                {
                    suspects.insert(SuspectPayment { namespace, user, payment: reference, debit_id });
                }
            },
        )?;
        recovery::for_each_record(&replica.rows(), keys::PAYMENT, |namespace, record: Payment| {
            let changed_at_ms = record.captured_at.max(record.refunded_at);
            // For a payment from a wallet, `payment_key` is the user's id.
            if record.is_from_wallet() && may_lack_change(replica_of(&namespace, &record.payment_key), changed_at_ms) {
                let debit_id = payment::wallet_debit_id(&namespace, &record);
                suspects.insert(SuspectPayment { namespace, user: record.payment_key, payment: record.id, debit_id });
            }
            ControlFlow::Continue(())
        })?;
    }
    let mut differences = Vec::new();
    for SuspectPayment { namespace, user, payment, debit_id } in suspects {
        let Some((sale, order)) = subject::parse_sale_and_order(&payment) else { continue };
        let debit = wallet::get_accepted_debit(&replica_of(&namespace, &user).rows(), &namespace, &user, &debit_id)?;
        // An order can be paid again after a failed payment, which replaces the row.
        let record = payment::get(&replica_of(&namespace, sale).rows(), &namespace, &payment)?
            .filter(|record| payment::wallet_debit_id(&namespace, record) == debit_id);
        if let Some((kind, won)) = missing_side(debit.as_ref(), record.as_ref()) {
            differences.push(WalletDifference { kind, namespace, user, sale: sale.into(), order: order.into(), won });
        }
    }
    Ok(differences)
}

/// Returns whether a partition may lack the other side of a change that was made at this time.
///
/// A change long before the partition's watermark does not count, because its order may simply have been deleted after
/// its retention. Nor does a change before an earlier restore, which has already reported it. The cluster epoch is the
/// time of that restore in seconds.
fn may_lack_change(replica: &RestoredReplica, at_ms: u64) -> bool {
    at_ms + SKEW_MAX_MS >= replica.watermark().as_millis() && at_ms >= replica.epoch() * 1_000
}

/// Returns the missing side and its amount, given the wallet's record of the debit and the order's payment. Debits and
/// refunds in flight are no difference, because they are repeated.
fn missing_side(debit: Option<&Movement>, payment: Option<&Payment>) -> Option<(MissingSide, u64)> {
    let granted_refund_won = |payment: &Payment| payment.refunded_won() + payment.total_owed_refund_won();
    let (kind, won) = match (debit, payment) {
        (None, None) => return None,
        (Some(debit), None) => (MissingSide::Order, debit.won.saturating_sub(debit.refunded_won)),
        (None, Some(payment)) => (MissingSide::Debit, payment.captured_won.saturating_sub(granted_refund_won(payment))),
        (Some(debit), Some(payment)) if payment.refunded_won() > debit.refunded_won => {
            (MissingSide::Refund, payment.refunded_won() - debit.refunded_won)
        }
        (Some(debit), Some(payment)) => {
            (MissingSide::Cancellation, debit.refunded_won.saturating_sub(granted_refund_won(payment)))
        }
    };
    (won > 0).then_some((kind, won))
}

impl From<MissingSide> for &'static str {
    fn from(kind: MissingSide) -> Self {
        match kind {
            MissingSide::Order => "ORDER_MISSING",
            MissingSide::Debit => "DEBIT_MISSING",
            MissingSide::Refund => "REFUND_MISSING",
            MissingSide::Cancellation => "CANCELLATION_MISSING",
        }
    }
}

impl fmt::Display for WalletDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WalletDifference { kind, namespace, user, sale, order, won } = self;
        let kind: &str = (*kind).into();
        write!(f, "{kind}: {won} won, wallet {user}, order {order} of sale {sale}, namespace {namespace}")
    }
}

#[cfg(test)]
mod tests {
    use commerce_rules::payment::RefundState;

    use super::*;

    #[test]
    fn only_steps_that_will_not_be_repeated_are_differences() {
        let debit = |refunded_won| Some(Movement { won: 900, refunded_won, ..Movement::default() });
        let paid = |refund: RefundState| Payment { captured_won: 900, refund: refund.into(), ..Payment::default() };
        // 100 won are refunded, 200 are in flight, and 300 wait for that.
        let in_parts = || Payment {
            partial_refund_number: 2,
            partially_refunded_won: 100,
            partial_refund_won: 200,
            queued_refund_won: 300,
            ..paid(RefundState::Requested)
        };
        for (debit, payment, expected) in [
            (debit(0), Some(paid(RefundState::None)), None),
            (debit(900), Some(paid(RefundState::Done)), None),
            (None, Some(Payment::default()), None),
            (debit(0), Some(Payment::default()), None),
            (debit(0), Some(paid(RefundState::Requested)), None),
            (debit(900), Some(paid(RefundState::Requested)), None),
            (debit(600), Some(in_parts()), None),
            (debit(900), None, None),
            (None, Some(paid(RefundState::Done)), None),
            (debit(100), None, Some((MissingSide::Order, 800))),
            (None, Some(paid(RefundState::None)), Some((MissingSide::Debit, 900))),
            (None, Some(in_parts()), Some((MissingSide::Debit, 300))),
            (debit(0), Some(paid(RefundState::Done)), Some((MissingSide::Refund, 900))),
            (debit(0), Some(in_parts()), Some((MissingSide::Refund, 100))),
            (debit(900), Some(paid(RefundState::None)), Some((MissingSide::Cancellation, 900))),
            (debit(900), Some(in_parts()), Some((MissingSide::Cancellation, 300))),
        ] {
            assert_eq!(missing_side(debit.as_ref(), payment.as_ref()), expected, "{debit:?} {payment:?}");
        }
    }
}
