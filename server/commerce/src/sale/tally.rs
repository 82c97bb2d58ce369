//! Counts the order requests that were answered without a log entry, and commits the counts once a second.
//! The first rejections of each second go with them, if the sale announces rejections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use domain::sale::{
    self, Command, Kind, PlaceOrder, REJECTIONS_MAX, Rejection, RejectionCount, Sales, Tally, TallyOfItem,
};
use node::error::Error;
use node::partition::Replica;
use parking_lot::Mutex;
use rpc::calls::LeaderContext;

/// The interval between two commits of a sale's counts.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of attempts to commit a tally after an unknown outcome or an overload.
const TRIES_MAX: u32 = 5;

/// A namespace and a sale id.
type Name = (String, String);
/// Counts by item and result.
type Counts = BTreeMap<(String, String), u64>;

/// The responses for one sale since its last tally.
#[derive(Debug, Default, PartialEq)]
struct Counted {
    counts: Counts,
    rejections: Vec<Rejection>,
    closed_as_sold_out: u64,
}

/// The counts that have not been committed yet. It is cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tallies(Arc<Mutex<BTreeMap<Name, Counted>>>);

impl Tallies {
    /// Counts one response. `result` is `repeated`, or the reason of a rejection.
    pub fn count(&self, at: LeaderContext<'_>, order: &PlaceOrder, result: &str) {
        let name = (at.namespace.to_owned(), order.sale.clone());
        let is_sold_out = result == "CLOSED" && is_closed_as_sold_out(at, &order.sale);
        let reason = if is_sold_out { "SOLD_OUT" } else { result };
        let mut waiting = self.0.lock();
        let is_first = !waiting.contains_key(&name);
        let counted = waiting.entry(name.clone()).or_default();
        *counted.counts.entry((order.item.clone(), result.to_owned())).or_default() += 1;
        counted.closed_as_sold_out += u64::from(is_sold_out);
        if counted.rejections.len() < REJECTIONS_MAX && sale::is_announced(reason) {
            counted.rejections.push(Rejection {
                order: order.id.clone(),
                item: order.item.clone(),
                user: order.user.clone(),
                units: order.units,
                reason: reason.to_owned(),
                at: at.partition.present().as_millis(),
            });
        }
        drop(waiting);
        if is_first {
            // The first count starts the task that commits it and all later counts.
            tokio::spawn(commit_counts(self.clone(), at.partition.clone(), name));
        }
    }

    /// Takes the counts since the previous call. If there are none, it removes the sale, so that the next count starts
    /// a new task.
    fn take(&self, name: &Name) -> Option<Counted> {
        let mut waiting = self.0.lock();
        let counted = waiting.get_mut(name).map(std::mem::take).filter(|counted| !counted.counts.is_empty());
        if counted.is_none() {
            waiting.remove(name);
        }
        counted
    }
}

/// Returns whether a sale would still be open if it had not sold out.
fn is_closed_as_sold_out(at: LeaderContext<'_>, id: &str) -> bool {
    let found = at.partition.find_local(|rows| sale::line_status(rows, at.namespace, id, "")).ok().flatten();
    found.is_some_and(|found| found.sale.sold_out_at != 0 && at.partition.present().as_millis() < found.sale.closes_at)
}

/// Commits a sale's counts until a second passes without any. Uncommitted counts are lost if the node stops.
async fn commit_counts(tallies: Tallies, partition: Replica, name: Name) {
    loop {
        tokio::time::sleep(COMMIT_INTERVAL).await;
        let Some(Counted { counts, mut rejections, closed_as_sold_out }) = tallies.take(&name) else { return };
        let found = partition.read_local(|rows| sale::line_status(rows, &name.0, &name.1, "")).ok().flatten();
        if found.is_none_or(|found| found.sale.rejection_topic.is_empty()) {
            rejections.clear();
        }
        let term = partition.group().leadership().borrow().term;
        let number = next_number(partition.present().as_millis());
        let tally =
            Tally { sale: name.1.clone(), term, number, items: by_item(counts), rejections, closed_as_sold_out };
        for _ in 0..TRIES_MAX {
            let command = Command { kind: Some(Kind::Tally(tally.clone())) };
            match partition.commit_as::<Sales>(&name.0, command).await {
                Err(Error::OutcomeUnknown { .. } | Error::Overloaded { .. }) => {
                    tokio::time::sleep(COMMIT_INTERVAL).await
                }
                Err(error) => {
                    tracing::debug!(sale = name.1, %error, "the sale's request counts of the last second were lost");
                    break;
                }
                Ok(_) => break,
            }
        }
    }
}

/// Returns the number of a tally. It follows the time, so that it also grows across a restart within one term, and it
/// grows while the clock stands still.
fn next_number(now_ms: u64) -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_max(now_ms, Ordering::Relaxed);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn by_item(counted: Counts) -> Vec<TallyOfItem> {
    let mut items: Vec<TallyOfItem> = Vec::new();
    for ((item, result), count) in counted {
        if items.last().is_none_or(|last| last.item != item) {
            items.push(TallyOfItem { item, ..TallyOfItem::default() });
        }
        let Some(last) = items.last_mut() else { continue };
        match result.as_str() {
            "repeated" => last.repeated += count,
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
        let (tallies, name) = (Tallies::default(), ("shop".to_owned(), "spring".to_owned()));
        let counts = Counts::from([(("a".to_owned(), "SOLD_OUT".to_owned()), 3)]);
        let counted = || Counted { counts: counts.clone(), ..Counted::default() };
        tallies.0.lock().insert(name.clone(), counted());
        assert_eq!([tallies.take(&name), tallies.take(&name)], [Some(counted()), None]);
        assert!(tallies.0.lock().is_empty());
    }

    #[test]
    fn numbers_grow_while_the_clock_stands_still() {
        let numbers = [7, 7, 7].map(next_number);
        assert!(numbers[0] >= 7 && numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
    }

    #[test]
    fn answered_requests_are_counted_by_item() {
        let count = |item: &str, result: &str, count| ((item.to_owned(), result.to_owned()), count);
        let counted = [count("a", "SOLD_OUT", 3), count("a", "repeated", 2), count("b", "CLOSED", 1)];
        let refused = |reason: &str, count| vec![RejectionCount { reason: reason.into(), count }];
        let expected = [
            TallyOfItem { item: "a".into(), repeated: 2, refused: refused("SOLD_OUT", 3) },
            TallyOfItem { item: "b".into(), repeated: 0, refused: refused("CLOSED", 1) },
        ];
        assert_eq!(by_item(counted.into()), expected);
    }
}
