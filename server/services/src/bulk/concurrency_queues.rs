//! Reads the triggers (jobs) that share a concurrency key, in the order in which they get the key's slots.
//!
//! `read::list` cannot give that order: within one due time, it sorts by the last change, but a key's queue is in order
//! of arrival.

use std::ops::ControlFlow;

use bytes::Bytes;
use scheduler::keys;
use scheduler::read::{self, TriggerView};
use scheduler::record::links::{self, QueuedTrigger};
use scheduler::store::{Read, StoreError};

use super::plan::BulkPlan;

/// The size of the jobs at which a page ends early.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// Returns a page of the matching jobs of concurrency keys that have a queue, and the cursor of the next page. A key's
/// part of each page begins with the jobs that hold its slots, because those may have left the queue since the last
/// page.
pub(super) fn read_page(
    rows: &dyn Read,
    plan: &BulkPlan,
    cursor: &[u8],
) -> Result<(Vec<TriggerView>, Option<Bytes>), StoreError> {
    let namespace = &plan.trigger_filter.namespace;
    let mut views = Vec::new();
    let mut bytes = 0;
    let mut last_holders = Vec::new();
    for (count, (row_key, row)) in queue_rows(rows, cursor, plan.trigger_filter.limit + 1)?.into_iter().enumerate() {
        if count.max(views.len()) >= plan.trigger_filter.limit || bytes >= PAGE_BYTES_MAX {
            return Ok((views, Some(row_key)));
        }
        if row.namespace != *namespace {
            continue;
        }
        let Some(job) = read::get_trigger(rows, namespace, &row.trigger.id)?.filter(|job| plan.matches(job)) else {
            continue;
        };
        if let Some(obstacles) =
            job.blocked_by.as_ref().filter(|obstacles| obstacles.concurrency_slot_holder_ids != last_holders)
        {
            last_holders.clone_from(&obstacles.concurrency_slot_holder_ids);
            for id in &last_holders {
                views.extend(read::get_trigger(rows, namespace, id)?.filter(|holder| plan.matches(holder)));
            }
        }
        bytes += job.approximate_bytes();
        views.push(job);
    }
    Ok((views, None))
}

/// Returns rows of the queues with their row keys. If the cursor is empty, or comes from `read::list` and so points
/// into another table, it begins at the first row.
fn queue_rows(rows: &dyn Read, cursor: &[u8], limit: usize) -> Result<Vec<(Bytes, QueuedTrigger)>, StoreError> {
    let table: &[u8] = &[keys::CONCURRENCY_QUEUE];
    let from = if cursor.starts_with(table) { cursor } else { table };
    let mut queued = Vec::new();
    rows.scan(from, &[keys::CONCURRENCY_QUEUE + 1], &mut |key, value| {
        queued.push(links::decode::<QueuedTrigger>(value).map(|row| (Bytes::copy_from_slice(key), row)));
        if queued.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    queued.into_iter().collect()
}
