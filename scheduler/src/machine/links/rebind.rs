//! Links a replaced trigger to the triggers that have the ids of its parent and dependencies now.
//!
//! Nothing waits for a new trigger, so its links cannot make a cycle. A replaced one keeps its dependents and children,
//! so each link that changes is checked.

use std::collections::BTreeSet;

use crate::keys::IdHash;
use crate::machine::{ApplyContext, Stop};
use crate::record::links::TriggerLinks;
use crate::reply::Refusal;
use crate::state::trigger_state::TriggerState;
use crate::store::StoreError;

/// The most links that the search for a cycle follows.
const SEARCH_LINKS_MAX: usize = 1_000;

impl ApplyContext<'_, '_> {
    /// Looks up the links again. A parent that accepts no children, and a result whose id is gone, stay as they are.
    pub(super) fn rebind(&mut self, namespace: &str, id: &str, links: &mut TriggerLinks) -> Result<(), Stop> {
        let parent = self.parent(namespace, &links.parent)?;
        if parent.as_ref().is_some_and(|parent| !parent.has_child(links)) {
            self.reject_cycle(namespace, "parent", &links.parent, id)?;
            self.add_child(namespace, links)?;
        }
        let registered = links.as_dependent(id);
        links.relinked_generation = self.generation().number();
        for mut dependency in std::mem::take(&mut links.dependencies) {
            let other = self.open_links(namespace, &dependency.id)?;
            let is_unchanged = dependency.is_awaited() && other.dependents.contains(&registered);
            if !is_unchanged && other.waits_for_triggers() {
                self.reject_cycle(namespace, "depends_on", id, &dependency.id)?;
            }
            if dependency.is_awaited() || self.lookup(IdHash::of(namespace, &dependency.id))?.is_some() {
                dependency = self.depend(namespace, id, links, parent.as_ref(), dependency.id)?;
            }
            links.dependencies.push(dependency);
        }
        Ok(())
    }

    /// Rejects a link by which `waiter` would wait for `awaited`, if that waits for `waiter` through any other links.
    fn reject_cycle(&self, namespace: &str, field: &'static str, waiter: &str, awaited: &str) -> Result<(), Stop> {
        let mut unvisited = vec![waiter.to_owned()];
        let mut visited = BTreeSet::new();
        let mut followed = 0;
        while let Some(id) = unvisited.pop() {
            if id == awaited || followed > SEARCH_LINKS_MAX {
                let expected =
                    "expected a link that cannot make a cycle; cancel this trigger, and restart the workflow";
                return Err(Refusal::Invalid { field, expected }.into());
            }
            if !visited.insert(id.clone()) {
                continue;
            }
            let links = self.open_links(namespace, &id)?;
            let parent = self.parent(namespace, &links.parent)?.filter(|parent| parent.has_child(&links));
            followed += links.dependents.len() + usize::from(parent.is_some());
            unvisited.extend(parent.map(|parent| parent.id));
            for dependent in &links.dependents {
                unvisited.extend(self.waiting_for(namespace, &id, dependent)?.map(|(blocked, _)| blocked.id));
            }
        }
        Ok(())
    }

    /// Returns the links of a trigger. They are empty if it is unknown or has ended.
    fn open_links(&self, namespace: &str, id: &str) -> Result<Box<TriggerLinks>, StoreError> {
        match self.lookup(IdHash::of(namespace, id))? {
            Some(found) if !matches!(found.state, TriggerState::Completed(_) | TriggerState::Ended) => {
                Ok(self.links_of(&found.record)?.unwrap_or_default())
            }
            _ => Ok(Box::default()),
        }
    }
}
