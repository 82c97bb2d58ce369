//! The total of a bulk change, including the pages whose response was lost. A *preview* first counts the matching
//! triggers. The caller then changes them in *pages*, with one call for each.
//!
//! A retried page does not find the triggers that its first try changed, so the pages can add up to too little. The
//! page token therefore carries a tally. If the tally of a partition does not account for everything that the preview
//! counted there, either a response was lost or another caller has changed triggers. To tell these apart, further pages
//! recount the partition: they look for triggers that show the effect of the action.

use scheduler::lane::Class;
use scheduler::read::{ListQuery, TriggerView};
use scheduler::reply::TriggerStatus;

use super::plan::{BulkAction, BulkPlan};
use super::token::PreviewLogPosition;

/// The counts of a change so far.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct ChangeTally {
    /// Triggers changed in the finished partitions.
    #[prost(uint64, tag = "1")]
    pub total: u64,
    /// Changes in the current partition that a page has confirmed.
    #[prost(uint64, tag = "2")]
    confirmed: u64,
    /// Triggers in the current partition that had fired or were with executors.
    #[prost(uint64, tag = "3")]
    unchanged: u64,
    /// Triggers found by the recount of the current partition. Set while the recount runs.
    #[prost(uint64, optional, tag = "4")]
    recounted: Option<u64>,
}

impl ChangeTally {
    pub fn is_recounting(&self) -> bool {
        self.recounted.is_some()
    }

    pub fn add_changed_and_unchanged(&mut self, changed: u64, unchanged: u64) {
        self.confirmed = self.confirmed.saturating_add(changed);
        self.unchanged = self.unchanged.saturating_add(unchanged);
    }

    pub fn add_recounted(&mut self, count: u64) {
        self.recounted = self.recounted.map(|before| before.saturating_add(count));
    }

    /// Ends a pass over a partition in which the preview counted `previewed` triggers. Starts a recount if one is
    /// needed.
    pub fn finish_partition_or_recount(&mut self, previewed: u64) {
        let changed_max = previewed.saturating_sub(self.unchanged);
        if self.confirmed < changed_max && !self.is_recounting() {
            self.recounted = Some(0);
            return;
        }
        self.confirmed = self.recounted.unwrap_or(0).min(changed_max).max(self.confirmed);
        self.finish_partition();
    }

    /// Ends a pass over a partition without a recount.
    pub fn finish_partition(&mut self) {
        *self = ChangeTally { total: self.total.saturating_add(self.confirmed), ..ChangeTally::default() };
    }
}

/// Returns the query of a recount. It is wider than the filter, because a change can remove labels and errors, move due
/// times or unblock triggers. An ended trigger also loses its requested due time.
pub(super) fn recount_query(plan: &BulkPlan) -> ListQuery {
    let query = ListQuery {
        labels: Vec::new(),
        only_blocked: false,
        dead_letter_filter: None,
        due_to: None,
        ..plan.trigger_filter.clone()
    };
    match plan.action {
        BulkAction::Cancel => ListQuery { states: vec![TriggerStatus::Cancelled], ..query },
        BulkAction::Abort => ListQuery { states: vec![TriggerStatus::Cancelled, TriggerStatus::Aborted], ..query },
        BulkAction::SkipToDeadLetters | BulkAction::DropDeadLetters => {
            ListQuery { states: vec![TriggerStatus::DeadLettered], ..query }
        }
        BulkAction::Shift(_) | BulkAction::Requeue => ListQuery { states: Vec::new(), due_from: None, ..query },
        BulkAction::RetryNow => query,
    }
}

/// Returns whether a trigger of the recount looks as the action would have left it.
pub(super) fn looks_changed(plan: &BulkPlan, view: &TriggerView, at_preview: &PreviewLogPosition) -> bool {
    // An ended trigger has no content.
    let content = view.content.as_ref();
    let has_labels =
        content.is_none_or(|content| plan.trigger_filter.labels.iter().all(|label| content.labels.contains(label)));
    let is_new_version = view.generation.log_index() > at_preview.applied_index;
    let has_ended_since = !is_new_version && view.receipt.log_index > at_preview.applied_index;
    let was_moved_since = is_new_version
        && view.first_scheduled_at.as_millis() <= at_preview.watermark_ms
        // This is 0 for a trigger that has not been changed since it was first scheduled.
        && content.is_none_or(|content| content.changed_at_plus_one > 0);
    // Unblocking can have delayed a trigger beyond the filter's `due_to`, and an ended trigger no longer has its
    // requested time. That can only affect a trigger that was due when it ended.
    let may_be_delayed = view.due.saturating_since(view.receipt.decided_at).as_millis() <= 1;
    let has_ended_since =
        has_ended_since && (may_be_delayed || plan.trigger_filter.due_to.is_none_or(|to| view.due < to));
    has_labels
        && match plan.action {
            BulkAction::Cancel | BulkAction::Abort => has_ended_since,
            // A dead letter that results from an executor's report names that executor. A skipped one does not.
            BulkAction::SkipToDeadLetters => has_ended_since && view.receipt.executor.is_empty(),
            // A dropped dead letter keeps its status, but has left the dead lane.
            BulkAction::DropDeadLetters => has_ended_since && view.lane.class() != Class::Dead,
            BulkAction::Shift(_) | BulkAction::Requeue => was_moved_since,
            BulkAction::RetryNow => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recount_runs_only_for_a_gap_and_stays_within_it() {
        // The preview counted 10 triggers in each case.
        for (confirmed, unchanged, recount, total) in
            [(10, 0, None, 10), (7, 3, None, 7), (4, 1, Some(8), 8), (4, 1, Some(50), 9), (4, 1, Some(0), 4)]
        {
            let mut tally = ChangeTally { total: 100, ..ChangeTally::default() };
            tally.add_changed_and_unchanged(confirmed, unchanged);
            tally.finish_partition_or_recount(10);
            assert_eq!(tally.is_recounting(), recount.is_some());
            if let Some(count) = recount {
                tally.add_recounted(count);
                tally.finish_partition_or_recount(10);
            }
            assert_eq!(tally, ChangeTally { total: 100 + total, ..ChangeTally::default() });
        }
    }
}
