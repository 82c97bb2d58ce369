//! Decides when this node scrubs its files. It waits for hours, so that one rewrite covers many erasures.
//!
//! A scrub avoids peaks of load (see [`peak`]) and midnight in Korea, when most gifts are sent. The older an erasure
//! is, the less its scrub gives way to them:
//!
//! ```text
//! age, in eighths of storage.erase_within
//!   2   its partition joins a scrub that an older erasure has started
//!   4   it starts a scrub, but waits for peaks and midnight to pass
//!   6   it no longer waits for peaks
//!   7   it no longer waits for midnight
//! ```

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use commerce_rules::ledger::KoreanDay;
use node::Node;
use node::call::CallContext;
use node::health::report::LONG_SURVEY_TIMEOUT;
use node::replica::machine::StoreReadAdapter;
use rpc::calls::CallHandler;
use scheduler::read::erasure;
use scheduler::time::{Delay, Timestamp};
use tokio::sync::{Notify, watch};

use super::pending::PendingScrubs;
use crate::admin::peak;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A leader keeps old log entries for ten minutes for a follower that is down. With less time than this left until an
/// erasure's deadline, the scrub is urgent and does not wait for that follower.
const URGENT_WITHIN: Delay = Delay::from_secs(15 * 60);
/// The hours of the day, in Korean time, that are far enough from midnight.
const LOW_LOAD_HOURS: Range<u64> = 2..23;

// The ages of an erasure, in eighths of `storage.erase_within`.
/// From here on, its partition is scrubbed along with another one, because all partitions share the log.
const AGE_TO_JOIN: u64 = 2;
const AGE_TO_START: u64 = 4;
const AGE_TO_IGNORE_PEAKS: u64 = 6;
const AGE_TO_IGNORE_MIDNIGHT: u64 = 7;
/// The age given to an erasure that [`ScrubControl::request_immediate_scrub_up_to`] covers, so that its scrub waits for
/// nothing.
const AGE_FORCED: u64 = u64::MAX;

/// The state that the task shares with the queries about it.
#[derive(Default)]
pub(super) struct ScrubControl {
    forced_until_ms: AtomicU64,
    force_requested: Notify,
    failure_reason: watch::Sender<String>,
}

impl ScrubControl {
    /// Makes the task remove at once what was erased until this time.
    pub fn request_immediate_scrub_up_to(&self, until: Timestamp) {
        if self.forced_until_ms.fetch_max(until.as_millis(), Ordering::Relaxed) < until.as_millis() {
            self.force_requested.notify_one();
        }
    }

    /// Returns the reason why the last attempt did not finish, or an empty text.
    pub fn failure_reason(&self) -> String {
        self.failure_reason.borrow().clone()
    }

    async fn wait_for_next_check(&self) {
        let _ = tokio::time::timeout(CHECK_INTERVAL, self.force_requested.notified()).await;
    }
}

/// Returns `storage.erase_within`, the time within which erased data must be gone from the disk.
pub(super) fn erase_within(node: &Node) -> Delay {
    Delay::from_millis(node.config().erase_within.as_millis() as u64)
}

/// Scrubs this node whenever that is due, until dropped.
pub(super) async fn run(node: Node, control: Arc<ScrubControl>, forecast_handler: Arc<CallHandler>) {
    let task = ScrubTask { node, control, forecast_handler };
    loop {
        task.control.wait_for_next_check().await;
        let obstacle = task.scrub_if_due().await.err().unwrap_or_default();
        if task.control.failure_reason.send_replace(obstacle.clone()) != obstacle && !obstacle.is_empty() {
            tracing::warn!(obstacle, "removing erased data from the disk did not finish, and will be retried");
        }
    }
}

struct ScrubTask {
    node: Node,
    control: Arc<ScrubControl>,
    /// The handler of the API call that forecasts due triggers, in which peaks are found.
    forecast_handler: Arc<CallHandler>,
}

impl ScrubTask {
    async fn scrub_if_due(&self) -> Result<(), String> {
        // The empty list requires no minimum applied index of the replicas.
        let pending = PendingScrubs::read(&self.node, Vec::new()).await;
        let Some(oldest) = pending.oldest_erasure().filter(|oldest| self.age_in_eighths(*oldest) >= AGE_TO_START)
        else {
            return Ok(());
        };
        let mut rewritten = Vec::new();
        let mut result = Ok(());
        for unscrubbed in
            pending.partitions.iter().filter(|unscrubbed| self.age_in_eighths(unscrubbed.oldest_erasure) >= AGE_TO_JOIN)
        {
            if unscrubbed.oldest_erasure_in_tables.is_some_and(|since| self.age_in_eighths(since) >= AGE_TO_JOIN)
                && let Err(reason) = self.rewrite_tables(unscrubbed.partition, oldest).await
            {
                result = Err(format!("partition {}: {reason}", unscrubbed.partition));
                continue;
            }
            rewritten.push(unscrubbed.partition);
        }
        self.wait_for_low_load(oldest).await;
        self.node.raft().scrub_log_and_checkpoints(rewritten.clone(), self.is_urgent(oldest)).await?;
        if !rewritten.is_empty() {
            tracing::info!(partitions = ?rewritten, "removed erased data from the disk");
        }
        result
    }

    /// Rewrites a partition's RocksDB files without the erased data, one key range at a time.
    async fn rewrite_tables(&self, partition: u32, oldest: Timestamp) -> Result<(), String> {
        self.wait_for_low_load(oldest).await;
        let raft = self.node.raft().clone();
        let ranges = |store: &raft::Store| {
            erasure::key_ranges_to_scrub(&StoreReadAdapter(store)).map_err(|error| error.to_string())
        };
        let mut next = Some(run_blocking(move || raft.begin_row_scrub(partition, &ranges)).await?);
        while let Some(rewrite) = next {
            self.wait_for_low_load(oldest).await;
            next = run_blocking(move || rewrite.scrub_next_range()).await?;
        }
        Ok(())
    }

    /// Waits for midnight and peaks to pass, as long as the erasure at this time can wait.
    async fn wait_for_low_load(&self, erased_at: Timestamp) {
        while must_wait(self.age_in_eighths(erased_at), self.node.current_time(), self.has_peak()).await {
            self.control.wait_for_next_check().await;
        }
    }

    /// Returns whether a peak is near. A failed forecast counts as no peak, so that a lasting failure delays no scrub.
    async fn has_peak(&self) -> bool {
        matches!(
            peak::describe_current_or_upcoming(
                &self.node,
                &self.forecast_handler,
                CallContext::with_timeout(LONG_SURVEY_TIMEOUT)
            )
            .await,
            Ok(Some(_))
        )
    }

    fn is_urgent(&self, erased_at: Timestamp) -> bool {
        let time_left = erased_at.after(erase_within(&self.node)).saturating_since(self.node.current_time());
        time_left < URGENT_WITHIN || self.age_in_eighths(erased_at) == AGE_FORCED
    }

    /// Returns the age of an erasure in eighths of `storage.erase_within`, or [`AGE_FORCED`].
    fn age_in_eighths(&self, erased_at: Timestamp) -> u64 {
        if erased_at.as_millis() <= self.control.forced_until_ms.load(Ordering::Relaxed) {
            return AGE_FORCED;
        }
        self.node.current_time().saturating_since(erased_at).as_millis()
            / (erase_within(&self.node).as_millis() / 8).max(1)
    }
}

async fn must_wait(age: u64, now: Timestamp, has_peak: impl Future<Output = bool>) -> bool {
    let hour = now.saturating_since(KoreanDay::containing(now).start()).as_millis() / 3_600_000;
    (age < AGE_TO_IGNORE_MIDNIGHT && !LOW_LOAD_HOURS.contains(&hour)) || (age < AGE_TO_IGNORE_PEAKS && has_peak.await)
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_scrub_avoids_peaks_and_midnight_until_its_deadline_is_near() {
        let midnight = KoreanDay::containing(Timestamp::from_millis(1_802_530_800_000)).start();
        for (age, hour, has_peak, expected) in [
            (4, 12, false, false),
            (5, 12, true, true),
            (6, 12, true, false),
            (6, 23, false, true),
            (6, 1, false, true),
            (6, 2, false, false),
            (7, 0, true, false),
        ] {
            let now = midnight.after(Delay::from_secs(hour * 3_600));
            assert_eq!(must_wait(age, now, async { has_peak }).await, expected, "{age} {hour} {has_peak}");
        }
    }
}
