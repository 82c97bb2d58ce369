//! Checks the index by which a stopped parent finds its pending children.

use crate::keys;
use crate::lane::Class;
use crate::record::links::{ParentRow, PendingChild, TriggerLinks};
use crate::store::StoreError;

use super::{Verifier, describe};

impl Verifier<'_> {
    /// Checks that stopping its parent reaches a child. `parent` is the parent that counts it, if any does.
    pub(super) fn check_child_is_indexed(
        &mut self,
        key: &[u8],
        class: Class,
        child: &PendingChild,
        links: &TriggerLinks,
        parent: Option<&ParentRow>,
    ) -> Result<(), StoreError> {
        let indexed_under = links.indexed_parent_generation;
        let has_right_parent = match parent {
            _ if class == Class::Dead => indexed_under == 0,
            Some(parent) => indexed_under == parent.generation_in_child_index(),
            None => {
                let next_to_stop = self.link_facts.next_child_to_stop.get(&indexed_under);
                indexed_under == 0 || next_to_stop.is_some_and(|next| *next <= child.first_generation)
            }
        };
        let has_row = match links.child_index_key() {
            Some(index_key) => self.get_link_row_if_readable::<PendingChild>(&index_key)?.as_ref() == Some(child),
            None => true,
        };
        if !has_right_parent || !has_row {
            self.report(key, "does not match the index of its parent's children", describe::IMPACT_OUTLIVES_PARENT);
        }
        Ok(())
    }

    pub(super) fn check_child_index(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::PENDING_CHILD, |verifier, key, value| {
            let Some(PendingChild { namespace, id, .. }) = verifier.decode_link_row(key, value) else { return Ok(()) };
            let child = verifier.find_unended_linked_trigger(&namespace, &id)?;
            if child.and_then(|child| child.links.child_index_key()).is_none_or(|expected| key != expected) {
                let message = format!("names {id:?}, which is not a pending child of that parent");
                verifier.report(key, message, describe::IMPACT_REPLICA_HALTS);
            }
            Ok(())
        })
    }
}
