//! Counts the order requests that the leader answered without a log entry: duplicates and rejections. Once a second, it
//! commits a sale's counts as a command, a *tally*. If the sale has a rejection topic, a tally also carries the
//! rejected orders for one event to the seller, so a rush takes many tallies. They are committed one at a time, so that
//! no order waits behind more than one of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use commerce_rules::sale::{
    self, Command, CommandKind, PlaceOrder, REJECTIONS_PER_EVENT_MAX, RejectedOrder, RejectionCount, SaleBusiness,
    TallyOfItem, UnloggedOrderTally,
};
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Replica;
use parking_lot::Mutex;
use rpc::calls::LeaderContext;

/// The interval between two commits of a sale's counts.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of attempts to commit a tally after an unknown outcome or an overload.
const COMMIT_ATTEMPTS_MAX: u32 = 5;
/// The most tallies of a sale in one interval, which limits memory and disk use. Further orders are only counted.
const TALLIES_MAX: usize = 200;

/// A namespace and a sale id.
type SaleKey = (String, String);
/// Counts by item and result.
type ResultCounts = BTreeMap<(String, String), u64>;

/// The responses that one tally will carry.
#[derive(Debug, Default, PartialEq)]
struct PendingTally {
    counts: ResultCounts,
    rejections: Vec<RejectedOrder>,
    /// The number of `CLOSED` rejections by a sale that closed early because it sold out.
    closed_as_sold_out: u64,
}

impl PendingTally {
    fn is_full(&self) -> bool {
        self.rejections.len() >= REJECTIONS_PER_EVENT_MAX
    }
}

/// Returns the tally for the next response. It is full only if the sale has reached [`TALLIES_MAX`].
fn open_tally(tallies: &mut Vec<PendingTally>) -> &mut PendingTally {
    if tallies.last().is_none_or(PendingTally::is_full) && tallies.len() < TALLIES_MAX {
        tallies.push(PendingTally::default());
    }
    tallies.last_mut().expect("an empty list has just got a tally")
}

/// Returns one tally with all counts and no orders, for a sale without a rejection topic.
fn sum_counts(tallies: Vec<PendingTally>) -> PendingTally {
    let mut sum = PendingTally::default();
    for (item_and_result, count) in tallies.into_iter().flat_map(|tally| tally.counts) {
        *sum.counts.entry(item_and_result).or_default() += count;
    }
    sum
}

/// The counts that have not been committed yet. It is cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingTallies(Arc<Mutex<BTreeMap<SaleKey, Vec<PendingTally>>>>);

impl PendingTallies {
    /// Counts one response. `result` is `repeated` for a duplicate request, or else the reason of the rejection.
    pub fn count_duplicate_or_rejection(&self, leader: LeaderContext<'_>, order: &PlaceOrder, result: &str) {
        let key = (leader.namespace.to_owned(), order.sale.clone());
        let is_sold_out = result == "CLOSED" && is_closed_as_sold_out(leader, &order.sale);
        let reason = if is_sold_out { "SOLD_OUT" } else { result };
        let mut by_sale = self.0.lock();
        let is_first = !by_sale.contains_key(&key);
        let pending = open_tally(by_sale.entry(key.clone()).or_default());
        *pending.counts.entry((order.item.clone(), result.to_owned())).or_default() += 1;
        pending.closed_as_sold_out += u64::from(is_sold_out);
        if !pending.is_full() && sale::is_rejection_reported_to_seller(reason) {
            pending.rejections.push(RejectedOrder {
                order: order.id.clone(),
                item: order.item.clone(),
                user: order.user.clone(),
                units: order.units,
                reason: reason.to_owned(),
                at: leader.replica.current_time().as_millis(),
            });
        }
        drop(by_sale);
        if is_first {
            // The first count starts the task that commits it and all later counts.
            spawn(commit_counts(self.clone(), leader.replica.clone(), key));
        }
    }

    /// Takes the counts since the previous call. If there are none, it removes the sale, so that the next count starts
    /// a new task.
    fn take(&self, key: &SaleKey) -> Option<Vec<PendingTally>> {
        let mut by_sale = self.0.lock();
        let pending = by_sale.get_mut(key).map(std::mem::take).filter(|tallies| !tallies.is_empty());
        if pending.is_none() {
            by_sale.remove(key);
        }
        pending
    }
}

/// Returns whether a sale would still be open if it had not sold out.
fn is_closed_as_sold_out(leader: LeaderContext<'_>, id: &str) -> bool {
    // `line_status` is a cheap way to read the sale's own row. No user's entry in the line is needed, so the user id is
    // empty.
    let status =
        leader.replica.read_few_rows_local(|rows| sale::line_status(rows, leader.namespace, id, "")).ok().flatten();
    status.is_some_and(|status| {
        status.sale.closed_as_sold_out_at != 0 && leader.replica.current_time().as_millis() < status.sale.closes_at
    })
}

/// Commits a sale's counts until a second passes without any. Uncommitted counts are lost if the node stops.
async fn commit_counts(tallies: PendingTallies, replica: Replica, key: SaleKey) {
    let (namespace, sale_id) = &key;
    loop {
        tokio::time::sleep(COMMIT_INTERVAL).await;
        let Some(mut pending) = tallies.take(&key) else { return };
        let status = replica.read_local(|rows| sale::line_status(rows, namespace, sale_id, "")).ok().flatten();
        if status.is_none_or(|status| status.sale.rejection_topic.is_empty()) {
            pending = vec![sum_counts(pending)];
        }
        for tally in pending {
            commit_tally(&replica, &key, tally).await;
        }
    }
}

async fn commit_tally(replica: &Replica, (namespace, sale_id): &SaleKey, pending: PendingTally) {
    let PendingTally { counts, rejections, closed_as_sold_out } = pending;
    let term = replica.raft_group().watch_leadership().borrow().term;
    let number = next_tally_number(replica.current_time().as_millis());
    let tally = UnloggedOrderTally {
        sale: sale_id.clone(),
        term,
        number,
        items: group_by_item(counts),
        rejections,
        closed_as_sold_out,
    };
    for _ in 0..COMMIT_ATTEMPTS_MAX {
        let command = Command { kind: Some(CommandKind::UnloggedOrderTally(tally.clone())) };
        match replica.commit_business_command::<SaleBusiness>(namespace, command).await {
            Err(Error::OutcomeUnknown { .. } | Error::Overloaded { .. }) => tokio::time::sleep(COMMIT_INTERVAL).await,
            Err(error) => {
                tracing::debug!(sale = sale_id, %error, "some of the sale's request counts were lost");
                break;
            }
            Ok(_) => break,
        }
    }
}

/// Returns the sequence number of a tally, by which apply recognizes a retry. It is at least the current time, so that
/// it also grows across a restart within one term. It grows even while the clock stands still.
fn next_tally_number(now_ms: u64) -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_max(now_ms, Ordering::Relaxed);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn group_by_item(counts: ResultCounts) -> Vec<TallyOfItem> {
    let mut items: Vec<TallyOfItem> = Vec::new();
    for ((item, result), count) in counts {
        if items.last().is_none_or(|last| last.item != item) {
            items.push(TallyOfItem { item, ..TallyOfItem::default() });
        }
        let Some(last) = items.last_mut() else { continue };
        match result.as_str() {
            "repeated" => last.duplicate_requests += count,
            _ => last.refused.push(RejectionCount { reason: result, count }),
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a quiet second after a rejection blocks all later counts.
    #[test]
    fn a_sale_is_forgotten_after_a_quiet_second() {
        let tallies = PendingTallies::default();
        let key = ("shop".to_owned(), "spring".to_owned());
        let counts = ResultCounts::from([(("a".to_owned(), "SOLD_OUT".to_owned()), 3)]);
        let counted = || vec![PendingTally { counts: counts.clone(), ..PendingTally::default() }];
        tallies.0.lock().insert(key.clone(), counted());
        assert_eq!([tallies.take(&key), tallies.take(&key)], [Some(counted()), None]);
        assert!(tallies.0.lock().is_empty());
    }

    #[test]
    fn orders_beyond_the_limit_are_only_counted() {
        let mut tallies = Vec::new();
        let key = ("a".to_owned(), "SOLD_OUT".to_owned());
        for number in 0..20_050 {
            let tally = open_tally(&mut tallies);
            assert_eq!(tally.is_full(), number >= 20_000, "order {number}");
            tally.rejections.push(RejectedOrder::default());
            *tally.counts.entry(key.clone()).or_default() += 1;
        }
        assert_eq!(sum_counts(tallies), PendingTally { counts: [(key, 20_050)].into(), ..PendingTally::default() });
    }

    #[test]
    fn numbers_grow_while_the_clock_stands_still() {
        let numbers = [7, 7, 7].map(next_tally_number);
        assert!(numbers[0] >= 7 && numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
    }

    #[test]
    fn answered_requests_are_counted_by_item() {
        let count = |item: &str, result: &str, count| ((item.to_owned(), result.to_owned()), count);
        let counted = [count("a", "SOLD_OUT", 3), count("a", "repeated", 2), count("b", "CLOSED", 1)];
        let refused = |reason: &str, count| vec![RejectionCount { reason: reason.into(), count }];
        let expected = [
            TallyOfItem { item: "a".into(), duplicate_requests: 2, refused: refused("SOLD_OUT", 3) },
            TallyOfItem { item: "b".into(), duplicate_requests: 0, refused: refused("CLOSED", 1) },
        ];
        assert_eq!(group_by_item(counted.into()), expected);
    }
}
