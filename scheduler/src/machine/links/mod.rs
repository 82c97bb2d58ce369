//! Links: dependencies, parents and concurrency keys. `docs/adr/0050-links.md` has the reasons for the design.
//!
//! A trigger whose links do not allow it to fire is in its topic's blocked lane. Any other trigger is in the lane that
//! it would have without links, so firing still writes nothing.
//!
//! This file has the functions that commands call. They update counts and holders at once, in `children`,
//! `concurrency` and `dependencies`. Other triggers are unblocked or cancelled later, in `follow_up`, which bounds that
//! work. `blocked` moves the rows, and `rebind` renews the links of a replaced trigger.

mod blocked;
mod children;
mod concurrency;
mod dependencies;
mod follow_up;
mod rebind;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::{Links, Schedule};
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::planted::{self, Bug};
use crate::read::sparse;
use crate::record::links::{Dependency, TriggerLinks};
use crate::record::{History, IdRecord, Stage, Trigger, corrupt, decode_links};
use crate::reply::{Outcome, Refusal};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;
use crate::upgrade::{LEVEL_0_4, LEVEL_0_5};

use super::{ApplyContext, Stop};
use children::Child;
pub(super) use follow_up::Work;

/// The `key_due` of a trigger that takes the place of its next due time.
const NO_PLACE: u64 = u64::MAX;

impl ApplyContext<'_, '_> {
    /// Attaches a new trigger to its parent and dependencies, and returns the links for its row.
    #[inline]
    pub(super) fn link(&mut self, command: &mut Schedule, payload: &[u8]) -> Result<Option<Box<TriggerLinks>>, Stop> {
        match command.links.take().filter(|_| self.level >= LEVEL_0_4) {
            Some(links) => self.attach(&command.namespace, &command.id, *links, payload).map(Some),
            None => Ok(None),
        }
    }

    fn attach(&mut self, namespace: &str, id: &str, given: Links, payload: &[u8]) -> Result<Box<TriggerLinks>, Stop> {
        let mut links = Box::new(TriggerLinks {
            first_generation: self.generation().number(),
            ignore_failed_dependencies: given.ignore_failed_dependencies,
            parent: given.parent,
            children: given.children,
            ..TriggerLinks::default()
        });
        if given.concurrency.is_some() {
            links.concurrency = given.concurrency;
            (links.key_due, links.limit_generation) = (NO_PLACE, links.first_generation);
        }
        let parent = self.add_child(namespace, &links)?;
        for dependency in given.depends_on {
            let dependency = self.depend(namespace, id, &links, parent.as_ref(), dependency)?;
            links.dependencies.push(dependency);
        }
        dependencies::fit_outputs(payload, &mut links.dependencies);
        self.open_parent(namespace, id, &links);
        Ok(links)
    }

    /// Returns the links for the replacement of an unfired trigger, which must repeat them. The caller removes the old
    /// row afterwards.
    pub(super) fn relink(
        &mut self,
        record: &IdRecord,
        command: &mut Schedule,
        payload: &[u8],
        due: Timestamp,
    ) -> Result<Option<Box<TriggerLinks>>, Stop> {
        let given = command.links.take().filter(|_| self.level >= LEVEL_0_4).unwrap_or_default();
        let stored = self.links_of(record)?;
        if let Some(field) = first_difference(stored.as_deref().unwrap_or(&TriggerLinks::default()), &given) {
            let expected = "expected the same value as in the trigger that is replaced";
            return Err(Refusal::Invalid { field, expected }.into());
        }
        let Some(mut links) = stored else { return Ok(None) };
        self.withdraw(record, &links)?;
        self.move_place(&mut links, due);
        if self.level >= LEVEL_0_5 {
            self.rebind(&command.namespace, &command.id, &mut links)?;
        }
        if given.concurrency.is_some() {
            (links.concurrency, links.limit_generation) = (given.concurrency, self.generation().number());
        }
        dependencies::fit_outputs(payload, &mut links.dependencies);
        Ok(Some(links))
    }

    /// Gives a withdrawn trigger the place of a future due time in its key.
    pub(super) fn move_place(&self, links: &mut TriggerLinks, due: Timestamp) {
        if links.concurrency.is_some() && due > self.now {
            links.key_due = due.as_millis();
        }
    }

    /// Like [`move_place`](Self::move_place), for a bulk shift between two times in milliseconds. A time in the past
    /// counts too, because each page of a shift has its own present.
    pub(super) fn shift_place(&self, links: &mut TriggerLinks, from: u64, to: u64) {
        if is_strict(links) && self.level >= LEVEL_0_5 {
            // An earlier repair may have left its place before its due time. Only a strict key may wait for such a job.
            links.key_due = links.key_due.saturating_add(to).saturating_sub(from);
        } else {
            links.key_due = links.key_due.saturating_sub(from.saturating_sub(to));
            self.move_place(links, Timestamp::from_millis(to));
        }
    }

    /// Inserts the row of a new generation at the place that `record` names, or blocks it and updates `record`.
    #[inline]
    pub(super) fn insert_version(
        &mut self,
        id: &str,
        record: &mut IdRecord,
        trigger: &mut Trigger,
    ) -> Result<(), StoreError> {
        if let Some(links) = &mut trigger.links {
            self.block_if_needed(id, record, links)?;
        }
        self.insert_row(record.lane, record.position, id, trigger);
        Ok(())
    }

    fn block_if_needed(&mut self, id: &str, record: &mut IdRecord, links: &mut TriggerLinks) -> Result<(), StoreError> {
        self.count_linked(record.lane.topic(), 1);
        links.class = record.lane.class() as u32;
        if links.concurrency.is_some() {
            // A trigger that was already due keeps its place if it is made due now.
            links.key_due = links.key_due.min(record.position.due.as_millis());
        }
        let namespace = self.namespace_of(record.lane)?;
        if links.waits_for_triggers() || !self.join_key(&namespace, id, links)? {
            (record.stage, record.lane) = (Stage::Blocked, LaneId::new(record.lane.topic(), Class::Blocked));
        }
        Ok(())
    }

    /// Takes a generation out of its key and its topic's count, before its row is removed.
    pub(super) fn withdraw(&mut self, record: &IdRecord, links: &TriggerLinks) -> Result<(), StoreError> {
        self.count_linked(record.lane.topic(), -1);
        self.leave_key(&self.namespace_of(record.lane)?, links, record.stage)
    }

    /// Updates the links of a trigger that moves to a retry lane or to the dead letters.
    pub(super) fn fail_links(
        &mut self,
        namespace: &str,
        id: &str,
        links: &TriggerLinks,
        to: Stage,
    ) -> Result<(), StoreError> {
        if to != Stage::Dead {
            return if planted::is(Bug::FreesSlotOnRetry) { self.leave_key(namespace, links, to) } else { Ok(()) };
        }
        if !is_strict(links) {
            self.leave_key(namespace, links, to)?;
        }
        self.recount_child(namespace, links, Child::Pending, Child::DeadLetter)?;
        let result = Dependency::ended(id.to_owned(), Outcome::DeadLettered, Bytes::new());
        self.pass_on(namespace, result, true, links.dependents.clone());
        Ok(())
    }

    /// Updates the links of a dead letter whose next generation is about to be inserted.
    pub(super) fn requeue_links(&mut self, lane: LaneId, links: &mut TriggerLinks) -> Result<(), StoreError> {
        self.count_linked(lane.topic(), -1);
        if links.concurrency.is_some() && !is_strict(links) && self.level < LEVEL_0_5 {
            links.key_due = NO_PLACE;
        }
        self.recount_child(&self.namespace_of(lane)?, links, Child::DeadLetter, Child::Pending)
    }

    /// Updates the links of a trigger that ends, before its row is removed. A dead letter ends when it is dropped.
    #[inline]
    pub(super) fn end_links(
        &mut self,
        id: &str,
        record: &IdRecord,
        outcome: Outcome,
        history: &mut History,
    ) -> Result<(), StoreError> {
        let Some(links) = self.links_of(record)? else { return Ok(()) };
        self.count_linked(record.lane.topic(), -1);
        if self.level >= LEVEL_0_5 {
            history.parent.clone_from(&links.parent);
            history.first_generation = links.children.as_ref().map_or(0, |_| links.first_generation);
        }
        let result = Dependency::ended(id.to_owned(), outcome, history.output.clone());
        self.detach(&self.namespace_of(record.lane)?, *links, record.stage, result)
    }

    /// Returns the links in the rows at these positions, which must be in order. In a topic without links, it reads
    /// nothing.
    pub(super) fn links_at(
        &self,
        lane: LaneId,
        positions: impl Iterator<Item = Position>,
    ) -> Result<BTreeMap<Position, Box<TriggerLinks>>, StoreError> {
        let mut linked = BTreeMap::new();
        if !self.cache.without_links(lane.topic()) {
            let ranges: Vec<_> = positions.map(|at| (keys::due(lane, at), keys::due(lane, at.next()))).collect();
            sparse::visit(self.overlay, &ranges, |_, key, value| {
                linked.extend(keys::position_of(key).zip(decode_links(value)?));
                Ok(())
            })?;
        }
        Ok(linked)
    }

    /// Like [`end_links`](Self::end_links), for a success in a run.
    pub(super) fn end_links_in_run(&mut self, lane: LaneId, id: &str, links: TriggerLinks) -> Result<(), StoreError> {
        self.count_linked(lane.topic(), -1);
        let result = Dependency::ended(id.to_owned(), Outcome::Completed, Bytes::new());
        self.detach(&self.namespace_of(lane)?, links, Stage::Live, result)
    }

    fn detach(
        &mut self,
        namespace: &str,
        links: TriggerLinks,
        stage: Stage,
        result: Dependency,
    ) -> Result<(), StoreError> {
        let follow_ups = self.follow_ups.len();
        self.leave_key(namespace, &links, stage)?;
        if planted::is(Bug::ForgetsSuccessor) && result.outcome() == Some(Outcome::Cancelled) {
            self.follow_ups.truncate(follow_ups);
        }
        self.abandon_children(namespace, &result.id, &links);
        let (from, to) = match result.outcome() {
            Some(Outcome::Completed) => (Child::Pending, Child::Completed),
            Some(Outcome::DeadLettered) => (Child::DeadLetter, Child::Dropped),
            _ => (Child::Pending, Child::Cancelled),
        };
        self.recount_child(namespace, &links, from, to)?;
        self.pass_on(namespace, result, false, links.dependents);
        Ok(())
    }

    /// Returns the lane in which an unfired trigger will have its first attempt.
    pub(super) fn unfired_lane(&self, record: &IdRecord) -> Result<LaneId, StoreError> {
        if record.stage != Stage::Blocked {
            return Ok(record.lane);
        }
        let links = self.links_of(record)?.ok_or_else(|| corrupt("trigger"))?;
        Ok(LaneId::new(record.lane.topic(), links.first_class()?))
    }

    /// Returns the links of a trigger that has not ended. In a topic without links, it reads nothing.
    #[inline]
    fn links_of(&self, record: &IdRecord) -> Result<Option<Box<TriggerLinks>>, StoreError> {
        if self.cache.without_links(record.lane.topic()) {
            return Ok(None);
        }
        decode_links(&self.overlay.get(&keys::due(record.lane, record.position))?.ok_or_else(|| corrupt("trigger"))?)
    }

    fn count_linked(&mut self, topic: TopicId, change: i64) {
        self.overlay.add(&keys::linked(topic), change);
        self.cache.record_links(topic);
    }

    fn namespace_of(&self, lane: LaneId) -> Result<String, StoreError> {
        Ok(self.topic_of(lane)?.namespace.clone())
    }
}

fn is_strict(links: &TriggerLinks) -> bool {
    links.concurrency.as_ref().is_some_and(|concurrency| concurrency.strict)
}

/// Returns the first field in which a request differs from the stored links. The limit of the key may differ.
fn first_difference(stored: &TriggerLinks, given: &Links) -> Option<&'static str> {
    let (old, new) = (stored.concurrency.as_ref(), given.concurrency.as_ref());
    let fields = [
        ("depends_on", stored.dependencies.iter().map(|dependency| &dependency.id).eq(&given.depends_on)),
        ("ignore_failed_dependencies", stored.ignore_failed_dependencies == given.ignore_failed_dependencies),
        ("parent", stored.parent == given.parent),
        ("children", stored.children == given.children),
        ("concurrency.key", old.map(|old| &old.key) == new.map(|new| &new.key)),
        ("concurrency.strict", old.map(|old| old.strict) == new.map(|new| new.strict)),
    ];
    fields.into_iter().find(|(_, is_same)| !is_same).map(|(field, _)| field)
}
