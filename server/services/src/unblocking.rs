//! Lets triggers with links fire on a virtual clock, which is a clock for tests that moves only on request.
//!
//! An unblocked trigger is due one millisecond after the entry that unblocked it. A virtual clock would never get there
//! by itself, so the leader moves it by that millisecond.

use futures::FutureExt;
use leader::due_times::NextEntry;
use node::Node;
use node::partition::{Partition, Replica};
use scheduler::lane::{Class, Position};
use scheduler::read::{self, Cursor, ListQuery, TriggerView};
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

const UNBLOCK_DELAY: Delay = Delay::from_millis(1);

/// Moves the virtual clock whenever an unblocked trigger of this partition waits for it.
pub(crate) async fn advance_clock_for_unblocked(node: Node, partition: Partition) {
    // Each term of leadership has a new dispatcher, so this reports when the node starts or stops leading.
    let mut dispatcher_changes = partition.watch_dispatcher();
    loop {
        dispatcher_changes.mark_unchanged();
        let advance_while_leading = async {
            let Some(replica) = partition.replica_if_leader() else { return };
            let mut progress = replica.published_state().watch_apply_progress();
            loop {
                let now = node.clock().wall_time();
                if has_just_unblocked_trigger(&replica, now) {
                    node.clock().advance_to_if_virtual(now.after(UNBLOCK_DELAY));
                }
                if progress.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = advance_while_leading.then(|()| std::future::pending()) => {}
            changed = dispatcher_changes.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns whether a trigger was unblocked at `now`, and waits only for the next millisecond.
pub fn has_just_unblocked_trigger(replica: &Replica, now: Timestamp) -> bool {
    let next = now.after(UNBLOCK_DELAY);
    let find = |rows: &dyn Read| -> Result<bool, StoreError> {
        for (_, lane, count) in read::count_by_due_time(rows, next, next.after(UNBLOCK_DELAY))? {
            let Some(topic) = read::topic(rows, lane.topic())?.filter(|_| lane.class().is_deliverable()) else {
                continue;
            };
            let namespace = topic.namespace;
            let topic = Some(topic.name);
            let states = vec![TriggerStatus::Scheduled, TriggerStatus::Retrying];
            let query = ListQuery { namespace, topic, states, limit: count as usize, ..ListQuery::default() };
            // The list starts after all triggers that are due at `now`.
            let page = read::list(rows, &query, Some(Cursor { lane, position: Position::last_possible_at(now) }))?;
            if page.items.iter().any(|view| view.position.due == next && was_delayed_by_links(view)) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    // A failed read halts the replica, so its error needs no handling here.
    matches!(replica.published_state().next_entry_needed(), NextEntry::At(at) if at <= next)
        && replica.read_local(find).unwrap_or(false)
}

/// Returns whether links have delayed the next attempt of a trigger.
fn was_delayed_by_links(view: &TriggerView) -> bool {
    let Some(content) = &view.content else { return false };
    match view.retry_at {
        Some(retry_at) => content.retry_due_in_key().is_some_and(|due| due < retry_at),
        None => content.blocked_ms > 0,
    }
}

/// Returns the number of triggers that have not fired and wait for their due time or for their links.
pub fn count_unfired_triggers(replica: &Replica) -> u64 {
    let count_overdue_blocked = |rows: &dyn Read| -> Result<u64, StoreError> {
        if !crate::bulk::has_blocked_trigger_in_topics(rows, |_| true)? {
            return Ok(0);
        }
        let counts = read::count_by_due_time(rows, Timestamp::MIN, read::meta(rows)?.watermark().after(UNBLOCK_DELAY))?;
        Ok(counts.into_iter().filter(|(_, lane, _)| lane.class() == Class::Blocked).map(|(.., count)| count).sum())
    };
    replica.published_state().future_trigger_count() + replica.read_local(count_overdue_blocked).unwrap_or(0)
}
