//! Counts, for the preview of a change that ends triggers, those that are running and the others that end with them.

use std::collections::BTreeSet;

use node::partition::Partition;
use scheduler::read::{self, TriggerView};
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};

use super::plan::BulkPlan;
use super::token::PreviewLogPosition;

/// The most links to dependents and children that one page of a preview follows.
const LINKS_MAX: usize = 10_000;

/// The dependents and descendants that a change does not select, but stops.
pub(super) struct DependentCount {
    pub count: u64,
    /// The search ended at its limit.
    pub is_incomplete: bool,
}

/// Returns how many of these triggers executors hold.
pub(super) async fn count_running(partition: &Partition, views: &[TriggerView]) -> u64 {
    let fired = views.iter().filter(|view| matches!(view.state, TriggerStatus::Fired | TriggerStatus::Retrying));
    let states = partition.delivery_states(fired.map(|view| (view.lane, view.position)).collect()).await;
    states.iter().filter(|state| state.is_in_flight).count() as u64
}

/// Counts the other triggers that end if those of `page` do, directly or through others.
pub(super) fn count_dependents(
    rows: &dyn Read,
    plan: &BulkPlan,
    preview_position: &PreviewLogPosition,
    page: &[TriggerView],
) -> Result<DependentCount, StoreError> {
    let mut search = Search { seen: page.iter().map(|view| view.id.clone()).collect(), ..Search::default() };
    for view in page {
        search.add_triggers_stopped_with(rows, view)?;
    }
    let mut count = 0;
    while let Some(id) = search.unread.pop() {
        let view = read::get_trigger(rows, &plan.trigger_filter.namespace, &id)?;
        // A selected trigger is counted and searched with its own page.
        if let Some(view) = view.filter(|view| !plan.selects(view, preview_position)) {
            count += 1;
            search.add_triggers_stopped_with(rows, &view)?;
        }
    }
    Ok(DependentCount { count, is_incomplete: search.links_followed == LINKS_MAX })
}

#[derive(Default)]
struct Search {
    seen: BTreeSet<String>,
    unread: Vec<String>,
    links_followed: usize,
}

impl Search {
    fn add_triggers_stopped_with(&mut self, rows: &dyn Read, view: &TriggerView) -> Result<(), StoreError> {
        for id in read::ids_stopped_with(rows, view, LINKS_MAX - self.links_followed)? {
            self.links_followed += 1;
            if self.seen.insert(id.clone()) {
                self.unread.push(id);
            }
        }
        Ok(())
    }
}
