//! Lets triggers with links fire on a virtual clock, which is a clock for tests that moves only on request.
//!
//! An unblocked trigger is due one millisecond after the entry that unblocked it. A virtual clock would never get there
//! by itself, so the leader moves it by that millisecond.

use futures::FutureExt;
use leader::dues::NextEntry;
use node::Node;
use node::partition::{Partition, Replica};
use scheduler::lane::{Class, Position};
use scheduler::read::{self, Cursor, ListQuery};
use scheduler::reply::Outcome;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

const UNBLOCK_DELAY: Delay = Delay::from_millis(1);

/// Moves the virtual clock whenever an unblocked trigger of this partition waits for it.
pub(crate) async fn run(node: Node, partition: Partition) {
    let mut terms = partition.watch_dispatcher();
    loop {
        terms.mark_unchanged();
        let follow = async {
            let Some(replica) = partition.led_replica() else { return };
            let mut progress = replica.feed().progress();
            loop {
                let now = node.clock().wall();
                if has_unblocked(&replica, now) {
                    node.clock().advance_to(now.after(UNBLOCK_DELAY));
                }
                if progress.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = follow.then(|()| std::future::pending()) => {}
            changed = terms.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns whether a trigger was unblocked at `now`, and waits only for the next millisecond.
pub fn has_unblocked(replica: &Replica, now: Timestamp) -> bool {
    let next = now.after(UNBLOCK_DELAY);
    let find = |rows: &dyn Read| -> Result<bool, StoreError> {
        for (_, lane, count) in read::count_dues(rows, next, next.after(UNBLOCK_DELAY))? {
            let Some(topic) = read::topic(rows, lane.topic())?.filter(|_| lane.class().is_first_attempt()) else {
                continue;
            };
            let namespace = topic.namespace;
            let topic = Some(topic.name);
            let states = vec![Outcome::Scheduled];
            let query = ListQuery { namespace, topic, states, limit: count as usize, ..ListQuery::default() };
            let page = read::list(rows, &query, Some(Cursor { lane, position: Position::end_of(now) }))?;
            if page.items.iter().any(|view| view.content.as_ref().is_some_and(|content| content.blocked_ms > 0)) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    // A failed read halts the replica.
    matches!(replica.feed().next_entry(), NextEntry::At(at) if at <= next) && replica.read_local(find).unwrap_or(false)
}

/// Returns the number of triggers that have not fired and wait for their due time or for their links.
pub fn unfired(replica: &Replica) -> u64 {
    let overdue = |rows: &dyn Read| -> Result<u64, StoreError> {
        if !crate::bulk::has_blocked(rows, |_| true)? {
            return Ok(0);
        }
        let counts = read::count_dues(rows, Timestamp::MIN, read::meta(rows)?.watermark().after(UNBLOCK_DELAY))?;
        Ok(counts.into_iter().filter(|(_, lane, _)| lane.class() == Class::Blocked).map(|(.., count)| count).sum())
    };
    replica.feed().pending() + replica.read_local(overdue).unwrap_or(0)
}
