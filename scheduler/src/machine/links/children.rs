//! Parents: counts their children, and lets them go on when they are closed and no child is pending.

use crate::command::{CloseChildren, Links};
use crate::keys::{self, IdHash};
use crate::machine::idempotency::RequestKind;
use crate::machine::triggers::cancel::expect;
use crate::machine::{ApplyContext, Stop};
use crate::planted::{self, Bug};
use crate::record::corrupt;
use crate::record::links::{self, Moves, Parent, TriggerLinks};
use crate::reply::{ChildCounts, LinkProblem, Receipt, Refusal, Reply};
use crate::state::trigger_state::TriggerState;
use crate::store::StoreError;

use super::follow_up::Work;

/// The state of a child, as far as its parent distinguishes it.
#[derive(Clone, Copy)]
pub(super) enum Child {
    Pending,
    DeadLetter,
    Completed,
    Dropped,
    Cancelled,
}

impl ApplyContext<'_, '_> {
    /// Closes a parent. A duplicate request changes nothing, so that it cannot close a later parent with the same id.
    pub(crate) fn close_children(&mut self, command: &CloseChildren) -> Result<Reply, Stop> {
        let CloseChildren { namespace, id, request, .. } = command;
        self.check_request(request)?;
        let mut found = self.find(namespace, id)?;
        let is_duplicate = self.recall(&found.record, request, RequestKind::CloseChildren)?.is_some();
        if !is_duplicate {
            expect(&found.record, command.expected_generation)?;
        }
        let mut parent = self.parent(namespace, id)?;
        let counts = match &parent {
            Some(parent) => Some(parent.counts),
            None if matches!(found.state, TriggerState::Completed(_) | TriggerState::Ended) => None,
            None => match self.links_of(&found.record)?.and_then(|links| links.final_counts) {
                None if !is_duplicate => return Err(refused(id, LinkProblem::NotParent)),
                counts => counts,
            },
        };
        if is_duplicate {
            return Ok(Reply::Closed(counts));
        }
        if let Some(parent) = parent.as_mut().filter(|parent| !parent.counts.closed) {
            parent.counts.closed = true;
            self.store_parent(parent);
            self.changed(namespace, id);
        }
        if !request.is_empty() {
            // A request id without a time is remembered from the time of its receipt.
            let receipt = Receipt { decided: self.now, ..self.receipt(&found)? };
            self.remember(&mut found.record.tail, request, RequestKind::CloseChildren, &receipt);
            self.put_id(found.hash, &found.record);
        }
        Ok(Reply::Closed(counts.map(|counts| ChildCounts { closed: true, ..counts })))
    }

    /// Begins to count the children of a new trigger, if it is a parent.
    pub(super) fn open_parent(&mut self, namespace: &str, id: &str, links: &TriggerLinks) {
        if let Some(children) = links.children {
            self.store_parent(&Parent {
                namespace: namespace.to_owned(),
                id: id.to_owned(),
                first_generation: links.first_generation,
                wait_for_dead_letters: children.wait_for_dead_letters,
                counts: ChildCounts::default(),
            });
        }
    }

    /// Stops counting the children of a parent that ends before them.
    pub(super) fn abandon_children(&mut self, namespace: &str, id: &str, links: &TriggerLinks) {
        if links.waits_for_children() {
            self.overlay.delete(&keys::children(IdHash::of(namespace, id)));
        }
    }

    /// Counts a new trigger as pending if it has a parent, and returns that parent.
    pub(super) fn add_child(&mut self, namespace: &str, child: &TriggerLinks) -> Result<Option<Parent>, Stop> {
        let id = &child.parent;
        if id.is_empty() {
            return Ok(None);
        }
        let Some(mut parent) = self.parent(namespace, id)? else {
            return Err(refused(id, self.why_no_parent(namespace, id)?));
        };
        if parent.counts.total() >= Links::CHILDREN_MAX {
            return Err(refused(id, LinkProblem::TooManyChildren));
        }
        parent.counts.pending += 1;
        self.store_parent(&parent);
        Ok(Some(parent))
    }

    fn why_no_parent(&self, namespace: &str, id: &str) -> Result<LinkProblem, StoreError> {
        let Some(found) = self.lookup(IdHash::of(namespace, id))? else { return Ok(LinkProblem::UnknownParent) };
        let is_finished = matches!(found.state, TriggerState::Completed(_) | TriggerState::Ended)
            || self.links_of(&found.record)?.is_some_and(|links| links.children.is_some());
        Ok(if is_finished { LinkProblem::FinishedParent } else { LinkProblem::NotParent })
    }

    /// Records a change of a trigger's state in the counts of its parent, unless they are final.
    pub(super) fn recount_child(
        &mut self,
        namespace: &str,
        child: &TriggerLinks,
        from: Child,
        to: Child,
    ) -> Result<(), StoreError> {
        if child.parent.is_empty() {
            return Ok(());
        }
        let parent = self.parent(namespace, &child.parent)?;
        let Some(mut parent) = parent.filter(|parent| parent.has_child(child)) else { return Ok(()) };
        let before = count_of(&mut parent, from);
        *before = before.checked_sub(1).ok_or_else(|| corrupt("children"))?;
        *count_of(&mut parent, to) += 1;
        self.store_parent(&parent);
        Ok(())
    }

    /// Makes the counts of a parent final, unless it has got another pending child since.
    pub(super) fn finish_parent(&mut self, namespace: &str, id: &str, work: &mut Work) -> Result<(), StoreError> {
        let Some(parent) = self.parent(namespace, id)?.filter(is_finished) else { return Ok(()) };
        let mut blocked = self.blocked(namespace, id, parent.first_generation)?.ok_or_else(|| corrupt("children"))?;
        self.overlay.delete(&keys::children(blocked.hash));
        blocked.links.final_counts = Some(parent.counts);
        work.add(blocked.bytes());
        self.go_on(namespace, blocked)
    }

    pub(super) fn parent(&self, namespace: &str, id: &str) -> Result<Option<Parent>, StoreError> {
        links::get(self.overlay, &keys::children(IdHash::of(namespace, id)))
    }

    fn store_parent(&mut self, parent: &Parent) {
        self.overlay.put(&keys::children(IdHash::of(&parent.namespace, &parent.id)), links::encode(parent));
        if is_finished(parent) {
            self.defer(&parent.namespace, Moves::Parent(parent.id.clone()));
        }
    }
}

fn is_finished(parent: &Parent) -> bool {
    parent.counts.closed && (parent.counts.pending == 0 || planted::is(Bug::FinishesParentEarly))
}

fn count_of(parent: &mut Parent, child: Child) -> &mut u32 {
    match child {
        Child::Pending => &mut parent.counts.pending,
        Child::DeadLetter if parent.wait_for_dead_letters => &mut parent.counts.pending,
        Child::DeadLetter | Child::Dropped => &mut parent.counts.failed,
        Child::Completed => &mut parent.counts.completed,
        Child::Cancelled => &mut parent.counts.cancelled,
    }
}

pub(super) fn refused(id: &str, problem: LinkProblem) -> Stop {
    Refusal::Link { id: id.to_owned(), problem }.into()
}
