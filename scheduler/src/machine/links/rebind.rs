//! *Relinks* a replaced trigger: looks up its parent and dependencies again. Links name triggers by id, and such an id
//! may belong to a new trigger by now.
//!
//! A new trigger cannot make a cycle, because nothing waits for it yet. A replaced one keeps its dependents and
//! children, so each link that changes is checked for a cycle.

use std::collections::BTreeSet;

use crate::keys::IdHash;
use crate::machine::{CommandError, PartitionWriter, invalid};
use crate::record::links::TriggerLinks;
use crate::store::StoreError;

use super::children::load_parent_if_still_counting;
use super::dependencies::{add_dependency, load_dependent_if_waiting};
use super::{Linker, links_of};

/// The most links that the search for a cycle follows.
const SEARCH_LINKS_MAX: usize = 1_000;

impl Linker<'_, '_, '_> {
    /// Looks up the parent and the dependencies again. The old link stays if the parent accepts no children, or if a
    /// dependency has delivered its result and no longer exists.
    pub(super) fn relink_parent_and_dependencies(
        &mut self,
        namespace: &str,
        id: &str,
        links: &mut TriggerLinks,
    ) -> Result<(), CommandError> {
        let parent = load_parent_if_still_counting(self.partition, namespace, &links.parent_id)?;
        // A parent that does not count this trigger is a new one with the old parent's id.
        if parent.as_ref().is_some_and(|parent| !parent.has_child(links)) {
            reject_cycle(self.partition, namespace, "parent", &links.parent_id, id)?;
            self.count_as_pending_child(namespace, links)?;
        }
        let old_registration = links.to_dependent_entry(id);
        // A pending follow-up does not pass its result to a trigger that was relinked since, which this number shows.
        links.relinked_generation = self.partition.command_generation().number();
        for mut dependency in std::mem::take(&mut links.dependencies) {
            let dependency_links = links_if_unfinished(self.partition, namespace, &dependency.id)?;
            let is_unchanged =
                dependency.is_result_pending() && dependency_links.dependents.contains(&old_registration);
            if !is_unchanged && dependency_links.waits_for_dependencies_or_children() {
                reject_cycle(self.partition, namespace, "depends_on", id, &dependency.id)?;
            }
            if dependency.is_result_pending()
                || self.partition.look_up_id(IdHash::of(namespace, &dependency.id))?.is_some()
            {
                dependency = add_dependency(self.partition, namespace, id, links, parent.as_ref(), dependency.id)?;
            }
            links.dependencies.push(dependency);
        }
        Ok(())
    }
}

/// Rejects a link by which `waiter` would wait for `awaited`, if that waits for `waiter` through any other links.
fn reject_cycle(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    field: &'static str,
    waiter: &str,
    awaited: &str,
) -> Result<(), CommandError> {
    // Search the triggers that wait for `waiter`, directly or not. A search that is too long counts as a cycle.
    let mut unvisited = vec![waiter.to_owned()];
    let mut visited = BTreeSet::new();
    let mut links_followed = 0;
    while let Some(id) = unvisited.pop() {
        if id == awaited || links_followed > SEARCH_LINKS_MAX {
            let expected = "expected a link that cannot make a cycle; cancel this trigger, and restart the workflow";
            return Err(invalid(field, expected));
        }
        if !visited.insert(id.clone()) {
            continue;
        }
        let links = links_if_unfinished(partition, namespace, &id)?;
        let parent = load_parent_if_still_counting(partition, namespace, &links.parent_id)?
            .filter(|parent| parent.has_child(&links));
        links_followed += links.dependents.len() + usize::from(parent.is_some());
        unvisited.extend(parent.map(|parent| parent.id));
        for dependent in &links.dependents {
            unvisited.extend(
                load_dependent_if_waiting(partition, namespace, &id, dependent)?.map(|(blocked, _)| blocked.id),
            );
        }
    }
    Ok(())
}

/// Returns the links of a trigger. They are empty if it is unknown or has ended.
fn links_if_unfinished(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
) -> Result<Box<TriggerLinks>, StoreError> {
    match partition.look_up_id(IdHash::of(namespace, id))? {
        Some(lookup) if !lookup.state.has_ended() => Ok(links_of(partition, &lookup.record)?.unwrap_or_default()),
        _ => Ok(Box::default()),
    }
}
