//! The passes of a bulk change over a partition that has blocked triggers. A bulk change is previewed first, and then
//! applied one page at a time. A *shift* is one that moves due times by a duration.
//!
//! Changing one linked trigger can unblock another, which then fires before the change reaches it. So a first pass
//! changes the triggers that others would unblock. A trigger that moves to another lane can also get behind the cursor,
//! so the last passes search again. No trigger is changed twice, because only generations from before the preview are
//! changed, and a change assigns a new one.
//!
//! Triggers that share a concurrency key can start while the change runs. They keep their order, because the passes
//! follow that order across all topics: forwards if the change lets triggers start sooner, and otherwise backwards.
//!
//! ```text
//! no blocked triggers at the start:  Only, then Repeat if some are blocked by then
//! otherwise:                         Queues (large shifts only), First, Main, Repeat
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use scheduler::lane::LaneId;
use scheduler::read::{self, Cursor, ListQuery, Obstacles, TriggerView};
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};

use super::concurrency_queues;
use super::plan::{BulkAction, BulkPlan};
use super::token::{PreviewLogPosition, encode_cursor};

/// The most rows that a page reads.
const PAGE_ROWS_MAX: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum BulkPass {
    /// The pass over a partition that had no blocked trigger at its start.
    Only = 0,
    /// Changes only the blocked triggers. A shift to earlier times changes only the unblocked ones instead, because a
    /// blocked trigger that is shifted first would take the concurrency slot of an earlier one. A cancellation repeats
    /// this pass, because each time it leaves the triggers that others still wait for.
    First = 1,
    /// Changes all matching triggers that the earlier passes have left.
    Main = 2,
    /// Looks for triggers that have moved, until it finds none.
    Repeat = 3,
    /// Shifts triggers in the order of their concurrency keys' queues, before `First`. A shift to later times leaves
    /// out the triggers that hold a concurrency slot.
    Queues = 4,
}

impl BulkPass {
    /// Returns the pass that begins a change of linked triggers. One page is sorted as a whole, so only a larger shift
    /// has to read the queues.
    pub fn initial_for_linked_triggers(rows: &dyn Read, plan: &BulkPlan) -> Result<BulkPass, StoreError> {
        let is_large_shift = matches!(plan.action, BulkAction::Shift(_))
            && read::list_by_time(rows, &plan.trigger_filter, None, PAGE_ROWS_MAX)?.next.is_some();
        Ok(if is_large_shift { BulkPass::Queues } else { BulkPass::First })
    }

    /// Returns whether it counts the triggers that have fired. Exactly one pass does.
    pub fn counts_fired(self) -> bool {
        matches!(self, BulkPass::Only | BulkPass::Main)
    }

    pub fn goes_backwards(self, plan: &BulkPlan) -> bool {
        matches!(self, BulkPass::Queues | BulkPass::First) && !plan.shifts_earlier()
    }

    /// Returns the triggers of a page, and the cursor of the next one.
    pub fn read_page(
        self,
        rows: &dyn Read,
        plan: &BulkPlan,
        cursor: &[u8],
    ) -> Result<(Vec<TriggerView>, Option<Bytes>), StoreError> {
        if self == BulkPass::Queues {
            return concurrency_queues::read_page(rows, plan, cursor);
        }
        let after = Cursor::from_bytes(cursor);
        let query = ListQuery {
            only_blocked: plan.trigger_filter.only_blocked || self.goes_backwards(plan),
            ..plan.trigger_filter.clone()
        };
        if self == BulkPass::Only && plan.action != BulkAction::Requeue {
            return read::list(rows, &query, after).map(|page| (page.items, page.next_cursor.map(encode_cursor)));
        }
        let mut page = read::list_by_time(rows, &query, after.map(|after| after.position), PAGE_ROWS_MAX)?;
        page.items.sort_by_key(|view| Some(view.content.as_ref()?.links.as_ref()?.queue_position()));
        Ok((page.items, page.next.map(|position| encode_cursor(Cursor { lane: LaneId::default(), position }))))
    }

    pub fn includes(self, plan: &BulkPlan, view: &TriggerView) -> bool {
        let is_blocked = view.is_blocked();
        match self {
            BulkPass::Queues => is_blocked || plan.shifts_earlier(),
            BulkPass::First => is_blocked != plan.shifts_earlier(),
            BulkPass::Only | BulkPass::Main | BulkPass::Repeat => true,
        }
    }

    /// Returns the pass that follows this one, given whether it has changed a trigger, and whether any is blocked now.
    pub fn next(self, plan: &BulkPlan, has_changed: bool, has_blocked: bool) -> Option<BulkPass> {
        match self {
            BulkPass::Queues => Some(BulkPass::First),
            BulkPass::First if has_changed && has_blocked && plan.ends_triggers() => Some(BulkPass::First),
            BulkPass::First => Some(BulkPass::Main),
            BulkPass::Only => has_blocked.then_some(BulkPass::Repeat),
            BulkPass::Main => Some(BulkPass::Repeat),
            BulkPass::Repeat => has_changed.then_some(BulkPass::Repeat),
        }
    }
}

/// Removes the triggers of a page that a selected trigger outside it waits for, directly or through others. Cancelling
/// them would let that trigger fire. Links have no cycles, so a pass always finds some that it can cancel.
pub(super) fn retain_without_selected_waiters(
    rows: &dyn Read,
    plan: &BulkPlan,
    preview_position: &PreviewLogPosition,
    mut views: Vec<TriggerView>,
) -> Result<Vec<TriggerView>, StoreError> {
    let is_selected = |view: &TriggerView| plan.selects(view, preview_position);
    // The obstacles of the selected triggers that were read, and for each of them the triggers that it waits for.
    let mut obstacles: BTreeMap<&str, _> = views.iter().map(|view| (&view.id[..], view.blocked_by.clone())).collect();
    let mut awaited: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for view in &views {
        let Some(links) = view.content.as_ref().and_then(|content| content.links.as_ref()) else { continue };
        let waiter_ids = links.dependents.iter().map(|dependent| &dependent.id[..]).chain([&links.parent_id[..]]);
        for waiter_id in waiter_ids.filter(|waiter_id| !waiter_id.is_empty()) {
            if !obstacles.contains_key(waiter_id) {
                let waiter = read::get_trigger(rows, &view.namespace, waiter_id)?;
                obstacles.insert(waiter_id, waiter.filter(is_selected).and_then(|waiter| waiter.blocked_by));
            }
            let waits_for_view = |blocked_by: &Obstacles| {
                blocked_by.dependencies.contains(&view.id)
                    || blocked_by.waits_for_children && waiter_id == links.parent_id
            };
            if obstacles[waiter_id].as_ref().is_some_and(waits_for_view) {
                awaited.entry(waiter_id).or_default().push(&view.id);
            }
        }
    }
    let mut safe_to_end: BTreeSet<String> = views.iter().map(|view| view.id.clone()).collect();
    let mut waiting: Vec<&str> = awaited.keys().copied().filter(|id| !safe_to_end.contains(*id)).collect();
    while let Some(id) = waiting.pop() {
        waiting.extend(awaited.remove(id).into_iter().flatten().filter(|id| safe_to_end.remove(*id)));
    }
    views.retain(|view| safe_to_end.contains(&view.id));
    Ok(views)
}

/// Returns whether a change needs more than one pass. Changes of dead letters do not, because those never move. Nor
/// does a skip to the dead letters, which does not change blocked triggers.
pub(super) fn needs_several_passes(rows: &dyn Read, plan: &BulkPlan) -> Result<bool, StoreError> {
    let ListQuery { namespace, topic: name, .. } = &plan.trigger_filter;
    let is_wanted =
        |topic: &Topic| topic.namespace == *namespace && name.as_ref().is_none_or(|wanted| *wanted == topic.name);
    Ok(matches!(plan.action, BulkAction::Cancel | BulkAction::Abort | BulkAction::Shift(_))
        && has_blocked_trigger_in_topics(rows, is_wanted)?)
}

/// Returns whether one of the wanted topics has a blocked trigger.
pub(crate) fn has_blocked_trigger_in_topics(
    rows: &dyn Read,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Result<bool, StoreError> {
    for topic in read::topics(rows)?.iter().filter(|topic| is_wanted(topic)) {
        if read::has_blocked_trigger(rows, topic.id)? {
            return Ok(true);
        }
    }
    Ok(false)
}
