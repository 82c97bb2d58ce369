//! Reads the present state of a trigger's links: its obstacles, its children, and the triggers that wait for it.

use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::Class;
use crate::record::links::{
    self, ConcurrencyKeyRow, Dependent, FollowUp, FollowUpMoves, ParentRow, PendingChild, TriggerLinks,
};
use crate::record::{IdRecord, Stage, decode_links};
use crate::state::trigger_state::read_encoded_row;
use crate::store::{Read, StoreError, break_if, try_scan};

use super::meta;
use super::view::{TriggerView, get_trigger};

/// The reasons why a trigger is blocked. All are empty if its last obstacle has ended, but the follow-up that unblocks
/// it has not run yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacles {
    /// The ids of the dependencies that it waits for.
    pub dependencies: Vec<String>,
    /// Whether it is a parent that waits for its children, or for the caller to declare that all are scheduled.
    pub waits_for_children: bool,
    /// The ids of the triggers that use up the limit of its concurrency key, one *slot* each. Set only once it waits
    /// for nothing else.
    pub concurrency_slot_holder_ids: Vec<String>,
}

/// Completes the view of a trigger that has links. For any other, it reads nothing.
pub(super) fn add_link_state(store: &dyn Read, mut view: TriggerView) -> Result<TriggerView, StoreError> {
    let Some(links) = view.content.as_ref().and_then(|content| content.links.as_deref()) else { return Ok(view) };
    let namespace = &view.namespace;
    let parent = if links.waits_for_children() { read_parent(store, namespace, &view.id)? } else { None };
    view.child_counts = parent.as_ref().map(|parent| parent.counts).or(links.final_child_counts);
    view.children_left = parent.and_then(unindexed_children);
    if view.is_blocked() {
        view.blocked_by = Some(obstacles(store, namespace, links)?);
    } else if view.lane.class() == Class::Dead {
        view.blocks_others = blocks_others(store, namespace, &view.id, links)?;
    }
    Ok(view)
}

/// Returns the ids of up to `max` triggers that stopping this one stops directly: its pending children, and the
/// dependents that need its success.
pub fn ids_stopped_with(store: &dyn Read, view: &TriggerView, max: usize) -> Result<Vec<String>, StoreError> {
    let mut ids = Vec::new();
    let Some(links) = view.content.as_ref().and_then(|content| content.links.as_deref()) else { return Ok(ids) };
    if links.waits_for_children() {
        let [from, to] = [0, u64::MAX].map(|child| keys::pending_child(links.first_generation, child));
        try_scan(store, &from, &to, |_, value| {
            if ids.len() == max {
                return Ok(ControlFlow::Break(()));
            }
            ids.push(links::decode::<PendingChild>(value)?.id);
            Ok(ControlFlow::Continue(()))
        })?;
    }
    for dependent in &links.dependents {
        if ids.len() == max {
            break;
        }
        let waiting = links_if_waiting(store, &view.namespace, dependent, &view.id)?;
        if waiting.is_some_and(|links| !links.ignore_failed_dependencies) {
            ids.push(dependent.id.clone());
        }
    }
    Ok(ids)
}

/// Returns how many pending children go on if this trigger is stopped, or `None` if none do. Only a parent that was
/// created below feature level 8 leaves them.
pub fn children_left_by_stop(store: &dyn Read, namespace: &str, id: &str) -> Result<Option<u32>, StoreError> {
    Ok(read_parent(store, namespace, id)?.and_then(unindexed_children))
}

fn unindexed_children(parent: ParentRow) -> Option<u32> {
    (!parent.has_child_index && parent.counts.pending > 0).then_some(parent.counts.pending)
}

/// Returns whether the trigger with this id is a parent, or was one until its end.
pub fn is_parent(store: &dyn Read, namespace: &str, id: &str) -> Result<bool, StoreError> {
    Ok(get_trigger(store, namespace, id)?.is_some_and(|view| view.first_generation_as_parent().is_some()))
}

/// Returns whether later entries have yet to stop the descendants of some parent of the namespace.
pub fn has_unfinished_stop(store: &dyn Read, namespace: &str) -> Result<bool, StoreError> {
    let meta = meta(store)?;
    if meta.stored_follow_ups_end == 0 {
        return Ok(false);
    }
    let mut is_found = false;
    let [from, to] = [meta.stored_follow_ups_start, meta.stored_follow_ups_end].map(keys::follow_up);
    try_scan(store, &from, &to, |_, value| {
        let follow_up: FollowUp = links::decode(value)?;
        is_found = follow_up.namespace == namespace && matches!(follow_up.moves, Some(FollowUpMoves::StopChildren(_)));
        Ok(break_if(is_found))
    })?;
    Ok(is_found)
}

fn obstacles(store: &dyn Read, namespace: &str, links: &TriggerLinks) -> Result<Obstacles, StoreError> {
    let awaited = links.dependencies.iter().filter(|dependency| dependency.is_result_pending());
    let key =
        if links.waits_for_dependencies_or_children() { None } else { read_concurrency_key(store, namespace, links)? };
    Ok(Obstacles {
        dependencies: awaited.map(|dependency| dependency.id.clone()).collect(),
        waits_for_children: links.waits_for_children(),
        concurrency_slot_holder_ids: key.into_iter().flat_map(|key| key.holders).map(|holder| holder.id).collect(),
    })
}

/// Returns whether other triggers wait until this dead letter is requeued or dropped.
fn blocks_others(store: &dyn Read, namespace: &str, id: &str, links: &TriggerLinks) -> Result<bool, StoreError> {
    // With `strict`, a dead letter keeps its concurrency slot.
    let is_strict = links.concurrency.as_ref().is_some_and(|concurrency| concurrency.strict);
    if is_strict && read_concurrency_key(store, namespace, links)?.is_some_and(|key| key.queue_length > 0) {
        return Ok(true);
    }
    // With `wait_for_dead_letters`, a parent also waits for children that are dead letters.
    let waits_for_this = |parent: ParentRow| parent.wait_for_dead_letters && parent.has_child(links);
    if !links.parent_id.is_empty() && read_parent(store, namespace, &links.parent_id)?.is_some_and(waits_for_this) {
        return Ok(true);
    }
    for dependent in &links.dependents {
        if links_if_waiting(store, namespace, dependent, id)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the links of a dependent, if it still waits for the dependency.
fn links_if_waiting(
    store: &dyn Read,
    namespace: &str,
    dependent: &Dependent,
    dependency_id: &str,
) -> Result<Option<Box<TriggerLinks>>, StoreError> {
    let Some(value) = store.get(&keys::id_record(IdHash::of(namespace, &dependent.id)))? else { return Ok(None) };
    let (Stage::Blocked, lane, position) = IdRecord::decode_location(&value)? else { return Ok(None) };
    let links = decode_links(&read_encoded_row(store, lane, position)?)?;
    // The first generation stays the same until a trigger ends, so it tells the dependent from a later trigger with the
    // same id.
    Ok(links.filter(|links| {
        links.first_generation == dependent.first_generation && links.awaited_dependency_index(dependency_id).is_some()
    }))
}

fn read_parent(store: &dyn Read, namespace: &str, id: &str) -> Result<Option<ParentRow>, StoreError> {
    links::get(store, &keys::parent_row(IdHash::of(namespace, id)))
}

fn read_concurrency_key(
    store: &dyn Read,
    namespace: &str,
    links: &TriggerLinks,
) -> Result<Option<ConcurrencyKeyRow>, StoreError> {
    let Some(concurrency) = &links.concurrency else { return Ok(None) };
    links::get(store, &keys::concurrency_key(IdHash::of(namespace, &concurrency.key)))
}
