//! Quotas of namespaces: how many triggers may be pending, and how many may be scheduled per second.
//!
//! A leader checks both before it proposes. It first reserves a call's triggers, and then checks that they fit beside
//! the pending triggers of all partitions and the reservations of all nodes, which the module `pending` counts. For the
//! rate, every node keeps a token bucket for the whole cluster (in `meter`) and reports its use to the other nodes.
//!
//! ```text
//! pending_max = 100, and 90 triggers are pending:
//!   a call with 20                          rejected: it can never fit
//!   a call with 6                           admitted, and reserves 6 until its command has a reply
//!   another call with 6, at the same time   undecided: it waits, because the first call may still fail
//! ```

mod meter;
mod pending;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::concurrent::spawn;
use scheduler::command::NamespaceSettings;
use scheduler::store::{Read, StoreError};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::protocol::{self, NamespaceQuotaUse, QuotaReport};
use super::queries::QueryRouter;
use crate::error::{Error, ExceededQuota};
use crate::partition::{Partition, Replica};
use crate::replica::machine::PartitionMachine;
use crate::time::clock::Clock;
use meter::{QuotaMeter, USAGE_REPORT_INTERVAL};
use pending::PendingCounts;

pub use pending::PendingCountQuery;
pub(crate) use pending::PendingQuotaUsageQuery;

/// How long a call at the limit waits to learn whether the calls before it leave room.
const UNDECIDED_WAIT_MAX: Duration = Duration::from_secs(2);
/// How often the first waiting call asks whether the calls on other nodes have left room.
const RECOUNT_EVERY: Duration = Duration::from_millis(5);

/// The quota usage of each namespace, as far as this node knows. Clones share it.
#[derive(Clone, Default)]
pub struct Quotas(Arc<Mutex<BTreeMap<String, Arc<NamespaceUsage>>>>);

/// The usage of one namespace.
#[derive(Default)]
struct NamespaceUsage {
    meter: Mutex<QuotaMeter>,
    /// Notified when an admitted call finishes.
    call_finished: Notify,
    /// Queues the calls that wait for `call_finished`, so that a notification wakes only the first.
    wait_queue: tokio::sync::Mutex<()>,
    /// Locked while the partitions are asked for their counts, so that the calls that wait share the next result.
    count_lock: tokio::sync::Mutex<()>,
    /// The result of the latest count.
    pending_counts: Mutex<Option<Arc<PendingCounts>>>,
}

/// The quota reserved for one call's triggers, until they count as pending or turn out not to be new. It holds the
/// namespace's usage and the number of triggers, or `None` if nothing is reserved.
#[derive(Default)]
#[must_use = "the reserved quota is released when this is dropped"]
pub struct QuotaReservation(Option<(Arc<NamespaceUsage>, u64)>);

/// The inputs of a quota check.
pub(crate) struct QuotaCheck<'a> {
    /// The id of this node.
    pub own_node_id: u64,
    pub quotas: &'a Quotas,
    pub queries: &'a QueryRouter,
    pub clock: &'a Clock,
    pub partitions: &'a [Partition],
    /// This node's replica of the partition that would get the new triggers.
    pub replica: &'a Replica,
    pub namespace: &'a str,
    pub settings: &'a NamespaceSettings,
}

impl Quotas {
    /// Returns a namespace's schedules per second on all nodes, over the last four seconds. It is 0 without a rate
    /// quota.
    pub fn measured_schedules_per_second(&self, namespace: &str) -> u32 {
        let usage = self.0.lock().get(namespace).cloned();
        usage.map_or(0, |usage| usage.meter.lock().measured_schedules_per_second())
    }

    /// Applies the report of another node.
    pub(crate) fn apply_peer_report(&self, report: QuotaReport, now: Duration) {
        for remote_use in report.namespaces {
            self.usage(&remote_use.namespace).meter.lock().record_remote_use(
                remote_use.rate_limit_per_second,
                remote_use.admitted_count,
                now,
            );
        }
    }

    fn take_report(&self) -> QuotaReport {
        let mut report = QuotaReport::default();
        for (namespace, usage) in self.0.lock().iter() {
            let (schedules_per_second, count) = usage.meter.lock().end_report_period();
            if count > 0 {
                report.namespaces.push(NamespaceQuotaUse {
                    namespace: namespace.clone(),
                    rate_limit_per_second: schedules_per_second,
                    admitted_count: count,
                });
            }
        }
        report
    }

    fn usage(&self, namespace: &str) -> Arc<NamespaceUsage> {
        let mut by_namespace = self.0.lock();
        let known = by_namespace.get(namespace).cloned();
        known.unwrap_or_else(|| by_namespace.entry(namespace.to_owned()).or_default().clone())
    }
}

impl QuotaCheck<'_> {
    /// Reserves quota for the number of new triggers that `count_new` returns. At most `schedules_max` of them count
    /// against the rate.
    pub async fn reserve_quota(
        &self,
        schedules_max: u64,
        count_new: &(impl Fn(&dyn Read) -> Result<u64, StoreError> + Sync),
    ) -> Result<QuotaReservation, Error> {
        // Both are limits, and 0 means unlimited.
        if self.settings.pending_max == 0 && self.settings.schedules_per_second == 0 {
            return Ok(QuotaReservation::default());
        }
        let usage = self.quotas.usage(self.namespace);
        let mut count = self.replica.read_few_rows_local(count_new)?;
        let mut wait_queue_guard = None;
        let arrived_at = Instant::now();
        let deadline = arrived_at + UNDECIDED_WAIT_MAX;
        while count > 0 {
            let call_finished = usage.call_finished.notified();
            let counts = usage.pending_counts.lock().clone();
            let exceeded = match self.reserve_tentatively(&usage, counts.as_deref(), count) {
                Ok((reservation, reserved_earlier)) => {
                    wait_queue_guard = None;
                    let fits = self.confirm_reservation(&usage, reserved_earlier, count, deadline).await?;
                    let rate = self.settings.schedules_per_second;
                    let schedules = count.min(schedules_max);
                    match fits
                        .and_then(|()| usage.meter.lock().take_tokens(rate, schedules, self.clock.monotonic_time()))
                    {
                        Ok(()) => return Ok(reservation),
                        Err(exceeded) => exceeded,
                    }
                }
                Err(exceeded) if counts.as_ref().is_some_and(|counts| counts.were_leaders_asked_since(arrived_at)) => {
                    exceeded
                }
                // The counts may be stale, so refresh them before rejecting the call.
                Err(_) => {
                    self.recent_counts(&usage, arrived_at, count).await?;
                    continue;
                }
            };
            // `PendingOrInFlight`: the limit is exceeded only if the other calls in flight succeed.
            let may_wait = matches!(exceeded, ExceededQuota::PendingOrInFlight { .. }) && Instant::now() < deadline;
            // Count again after a rejection: this may be a retry, and its first attempt may have filled the quota.
            let recounted = if may_wait {
                self.replica.read_few_rows_local(count_new)?
            } else {
                wait_queue_guard = None;
                self.replica.read_few_rows_linearizable(count_new).await?
            };
            if recounted < count {
                count = recounted;
            } else if !may_wait {
                return Err(Error::QuotaExceeded { namespace: self.namespace.to_owned(), exceeded });
            } else if wait_queue_guard.is_none() {
                wait_queue_guard = timeout_at(deadline, usage.wait_queue.lock()).await.ok();
            } else {
                let _ = timeout(RECOUNT_EVERY, call_finished).await;
                self.recent_counts(&usage, Instant::now(), count).await?;
            }
        }
        Ok(QuotaReservation::default())
    }

    /// Reserves `count` triggers, unless the latest counts leave no room for them. Also returns the triggers that
    /// earlier calls on this node have reserved.
    fn reserve_tentatively(
        &self,
        usage: &Arc<NamespaceUsage>,
        counts: Option<&PendingCounts>,
        count: u64,
    ) -> Result<(QuotaReservation, u64), ExceededQuota> {
        // Count under the lock. A trigger becomes pending before its reservation ends, so the pending count or the
        // reserved count always includes it.
        let mut meter = usage.meter.lock();
        let reserved_earlier = meter.reserved_triggers();
        if let Some(counts) = counts {
            self.check_fits(
                self.pending_triggers(counts),
                counts.reserved_by_lower_node_ids + reserved_earlier,
                count,
            )?;
        }
        meter.reserve(count);
        Ok((QuotaReservation(Some((usage.clone(), count))), reserved_earlier))
    }

    /// Checks a reservation against counts that are newer than it. So of two calls on different nodes, at least one
    /// sees the other. If they conflict, the node with the lower id keeps its reservation, and waits for the other to
    /// release its own. The outer error is a failure to get the counts.
    async fn confirm_reservation(
        &self,
        usage: &NamespaceUsage,
        reserved_earlier: u64,
        count: u64,
        deadline: Instant,
    ) -> Result<Result<(), ExceededQuota>, Error> {
        if self.settings.pending_max == 0 {
            return Ok(Ok(()));
        }
        loop {
            // The 0 adds no triggers, because those of this call are already reserved.
            let counts = self.recent_counts(usage, Instant::now(), 0).await?;
            let (pending, reserved_with_priority) = {
                let meter = usage.meter.lock();
                (
                    self.pending_triggers(&counts),
                    counts.reserved_by_lower_node_ids + reserved_earlier.min(meter.reserved_triggers() - count),
                )
            };
            let fits = self.check_fits(pending, reserved_with_priority + counts.reserved_by_higher_node_ids, count);
            if fits.is_ok()
                || self.check_fits(pending, reserved_with_priority, count).is_err()
                || Instant::now() >= deadline
            {
                return Ok(fits);
            }
        }
    }

    /// Returns counts that are recent enough to admit or reject the reservations that existed at `since`, plus `count`
    /// more triggers.
    async fn recent_counts(
        &self,
        usage: &NamespaceUsage,
        since: Instant,
        count: u64,
    ) -> Result<Arc<PendingCounts>, Error> {
        let _counting = usage.count_lock.lock().await;
        loop {
            let latest = usage.pending_counts.lock().clone();
            let used = latest.as_deref().map_or(0, |counts| {
                self.pending_triggers(counts) + counts.reserved_by_lower_node_ids + counts.reserved_by_higher_node_ids
            });
            let headroom =
                self.settings.pending_max.saturating_sub(used + usage.meter.lock().reserved_triggers() + count);
            if let Some(counts) = latest.as_ref().filter(|counts| counts.are_recent_enough(since, headroom)) {
                return Ok(counts.clone());
            }
            let counts = PendingCounts::collect(self, headroom, latest.as_deref()).await?;
            *usage.pending_counts.lock() = Some(Arc::new(counts));
        }
    }

    fn pending_triggers(&self, counts: &PendingCounts) -> u64 {
        counts.total(self.partitions, self.namespace)
    }

    /// Checks that `count` triggers fit beside the pending and the reserved ones.
    fn check_fits(&self, pending: u64, reserved: u64, count: u64) -> Result<(), ExceededQuota> {
        match self.settings.pending_max {
            0 => Ok(()),
            limit if pending + count > limit => Err(ExceededQuota::Pending { limit, used: pending }),
            limit if pending + reserved + count > limit => {
                Err(ExceededQuota::PendingOrInFlight { limit, used: pending + reserved })
            }
            _ => Ok(()),
        }
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        if let Some((usage, count)) = &self.0 {
            usage.meter.lock().release_reservation(*count);
            usage.call_finished.notify_waiters();
        }
    }
}

/// Reports this node's admitted triggers to the other nodes, until dropped. Sends nothing while no namespace uses a
/// rate quota.
pub async fn send_reports(quotas: Quotas, raft: raft::Node<PartitionMachine>) {
    loop {
        tokio::time::sleep(USAGE_REPORT_INTERVAL).await;
        let report = quotas.take_report();
        if report.namespaces.is_empty() {
            continue;
        }
        let raft = raft.clone();
        // A node that misses a report exceeds the quota once, by the amount in that report.
        spawn(async move {
            protocol::REPORT_QUOTA_USE.query_all_other_nodes(&raft, &report, USAGE_REPORT_INTERVAL * 2).await
        });
    }
}
