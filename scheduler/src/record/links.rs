//! The stored state of links: a part of each linked trigger's row, and the rows of parents, keys and follow-ups.
//!
//! A trigger is named by its id and its **first generation**, which, unlike its current generation, stays the same
//! until it ends. So a later trigger with the same id is never mistaken for it. Each row has a namespace and an id,
//! from which a restore derives its partition.
//!
//! In this file, a **key** is a concurrency key: only as many of its triggers as it has **slots** may run at once. A
//! trigger's **queue position** orders it among the triggers of its key.

use bytes::Bytes;
use prost::Message;

use crate::command::{Concurrency, ParentOptions};
use crate::keys;
use crate::lane::{Class, LaneId, Position};
use crate::reply::{ChildCounts, TriggerStatus};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::receipt::{outcome_from_number, outcome_number};
use super::{corrupt_row_error, decode_message, encode_message};

/// The label that the server adds to a child, with the id of its parent.
pub const PARENT_LABEL: &str = "parent";

/// The due time in the position of a retry that waits for a slot of its key: the year 2200, so that it does not fire.
pub const BLOCKED_RETRY_DUE: Timestamp = Timestamp::from_millis(7_258_118_400_000);

/// Returns whether links keep the row at this position from firing.
pub fn is_blocked(lane: LaneId, position: Position) -> bool {
    lane.class() == Class::Blocked || lane.class().is_retry() && position.due == BLOCKED_RETRY_DUE
}

/// The links in a trigger's row. If the trigger has only dependents, the other fields may be unset.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TriggerLinks {
    #[prost(uint64, tag = "1")]
    pub first_generation: u64,
    /// The number of the [`Class`] (the priority) of its first attempt, which the blocked lane does not show.
    #[prost(uint32, tag = "2")]
    pub first_attempt_class_number: u32,
    /// In the order of the request.
    #[prost(message, repeated, tag = "3")]
    pub dependencies: Vec<Dependency>,
    #[prost(bool, tag = "4")]
    pub ignore_failed_dependencies: bool,
    /// The triggers that have waited for it. Some may have ended or been unblocked since.
    #[prost(message, repeated, tag = "5")]
    pub dependents: Vec<Dependent>,
    /// The id of its parent, or empty.
    #[prost(string, tag = "6")]
    pub parent_id: String,
    /// Set for a parent.
    #[prost(message, optional, tag = "7")]
    pub options_as_parent: Option<ParentOptions>,
    /// The counts of its children once they are final. Until then they are in a [`ParentRow`] row.
    #[prost(message, optional, tag = "8")]
    pub final_child_counts: Option<ChildCounts>,
    #[prost(message, optional, tag = "9")]
    pub concurrency: Option<Concurrency>,
    /// The due time by which it is ordered in its key, in milliseconds.
    #[prost(uint64, tag = "10")]
    pub queue_due_ms: u64,
    /// The generation whose request set the limit of its key.
    #[prost(uint64, tag = "11")]
    pub limit_set_by_generation: u64,
    /// The generation that last *relinked* the trigger: looked up its parent and dependencies again. 0 if none did.
    /// Since feature level 5.
    #[prost(uint64, tag = "12")]
    pub relinked_generation: u64,
    /// The end of its backoff in milliseconds, if it gave up its slot at its last failure, and otherwise 0. That time
    /// then orders it in its key. Since feature level 8.
    #[prost(uint64, tag = "13")]
    pub retry_due_ms: u64,
    /// The first generation of its parent while it has a [`PendingChild`] row, and otherwise 0. Since feature level 8.
    #[prost(uint64, tag = "14")]
    pub indexed_parent_generation: u64,
}

impl TriggerLinks {
    /// Returns the entry for this trigger in the rows of its dependencies.
    pub fn to_dependent_entry(&self, id: &str) -> Dependent {
        let TriggerLinks { first_generation, relinked_generation, .. } = *self;
        Dependent { id: id.to_owned(), first_generation, relinked_generation }
    }

    pub fn to_pending_child(&self, namespace: &str, id: &str) -> PendingChild {
        PendingChild { namespace: namespace.to_owned(), id: id.to_owned(), first_generation: self.first_generation }
    }

    /// Returns the key of its [`PendingChild`] row, if it has one.
    pub fn child_index_key(&self) -> Option<[u8; 17]> {
        (self.indexed_parent_generation != 0)
            .then(|| keys::pending_child(self.indexed_parent_generation, self.first_generation))
    }

    /// Returns whether it waits for a dependency or for children. It asks for a slot of its key only afterwards.
    pub fn waits_for_dependencies_or_children(&self) -> bool {
        self.dependencies.iter().any(Dependency::is_result_pending) || self.waits_for_children()
    }

    pub fn waits_for_children(&self) -> bool {
        self.options_as_parent.is_some() && self.final_child_counts.is_none()
    }

    /// Returns the index of the dependency with this id, if it still waits for it.
    pub fn awaited_dependency_index(&self, id: &str) -> Option<usize> {
        self.dependencies.iter().position(|dependency| dependency.id == id && dependency.is_result_pending())
    }

    /// Returns the end of its backoff, if it gave up its slot at its last failure.
    pub fn retry_due(&self) -> Option<Timestamp> {
        (self.retry_due_ms != 0).then_some(Timestamp::from_millis(self.retry_due_ms))
    }

    /// Returns its position in the order of its key.
    pub fn queue_position(&self) -> Position {
        let due_ms = self.retry_due().map_or(self.queue_due_ms, Timestamp::as_millis);
        Position::from_due_ms_and_generation(due_ms, self.first_generation)
    }

    pub fn first_attempt_class(&self) -> Result<Class, StoreError> {
        Class::from_priority(self.first_attempt_class_number).ok_or_else(|| corrupt_row_error("trigger"))
    }
}

/// A dependency, with its result as the dependent has received it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Dependency {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The stored number of its [`TriggerStatus`]. 0 while the dependent waits for it.
    #[prost(uint32, tag = "2")]
    pub outcome_number: u32,
    /// The output of the dependency's job. It is copied from the row that records the dependency's end, so it may be
    /// encrypted.
    #[prost(bytes = "bytes", tag = "3")]
    pub output: Bytes,
    /// The output was left out, because it would exceed the dependent's size limit.
    #[prost(bool, tag = "4")]
    pub output_omitted: bool,
}

impl Dependency {
    pub fn awaited(id: String) -> Self {
        Dependency { id, ..Dependency::default() }
    }

    pub fn ended(id: String, outcome: TriggerStatus, output: Bytes) -> Self {
        Dependency { id, outcome_number: outcome_number(outcome), output, output_omitted: false }
    }

    pub fn is_result_pending(&self) -> bool {
        self.outcome_number == 0
    }

    /// Returns its outcome, or `None` while the dependent waits for it.
    pub fn outcome(&self) -> Option<TriggerStatus> {
        outcome_from_number(self.outcome_number).filter(|_| !self.is_result_pending())
    }
}

/// A trigger that depends on another.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Dependent {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint64, tag = "2")]
    pub first_generation: u64,
    /// As in [`TriggerLinks`]. A pending follow-up does not pass its result to a trigger that was relinked since.
    #[prost(uint64, tag = "3")]
    pub relinked_generation: u64,
}

/// The row of a parent that accepts children. It is deleted when the counts become final, or the parent ends.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ParentRow {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub first_generation: u64,
    /// If true, a child that is a dead letter counts as pending until it is dropped.
    #[prost(bool, tag = "4")]
    pub wait_for_dead_letters: bool,
    #[prost(message, required, tag = "5")]
    pub counts: ChildCounts,
    /// Whether its pending children have [`PendingChild`] rows. True if it was created at feature level 8 or later.
    #[prost(bool, tag = "6")]
    pub has_child_index: bool,
}

impl ParentRow {
    /// Returns the [`TriggerLinks::indexed_parent_generation`] of its pending children.
    pub fn generation_in_child_index(&self) -> u64 {
        if self.has_child_index { self.first_generation } else { 0 }
    }

    /// Returns whether this trigger is its child. The id is not enough, because an earlier parent may have had the same
    /// one. A child of that parent was linked before this parent's first generation.
    pub fn has_child(&self, child: &TriggerLinks) -> bool {
        child.parent_id == self.id && child.first_generation.max(child.relinked_generation) > self.first_generation
    }
}

/// The row by which a parent finds a child that has not ended and is not a dead letter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PendingChild {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(uint64, tag = "3")]
    pub first_generation: u64,
}

/// The row of a concurrency key. It is deleted when no trigger holds a slot or waits for one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConcurrencyKeyRow {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(uint32, tag = "3")]
    pub limit: u32,
    /// The generation whose request set the limit.
    #[prost(uint64, tag = "4")]
    pub limit_set_by_generation: u64,
    /// The triggers that have a slot, by queue position. After the limit was lowered, they may exceed it, but only if
    /// all have fired.
    #[prost(message, repeated, tag = "5")]
    pub holders: Vec<ConcurrencyKeyMember>,
    /// The number of its [`QueuedTrigger`] rows.
    #[prost(uint64, tag = "6")]
    pub queue_length: u64,
    /// The first trigger in the queue. Scans start after it, so that they need not step over deleted rows.
    #[prost(message, optional, tag = "7")]
    pub queue_head: Option<ConcurrencyKeyMember>,
}

/// A trigger that holds a slot of a key, or waits for one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConcurrencyKeyMember {
    #[prost(string, tag = "1")]
    pub id: String,
    /// The time of [`TriggerLinks::queue_position`].
    #[prost(uint64, tag = "2")]
    pub queue_due_ms: u64,
    #[prost(uint64, tag = "3")]
    pub first_generation: u64,
    /// The holder is known to have fired, so it never yields its slot.
    #[prost(bool, tag = "4")]
    pub is_known_to_have_fired: bool,
}

impl ConcurrencyKeyMember {
    pub fn queue_position(&self) -> Position {
        Position::from_due_ms_and_generation(self.queue_due_ms, self.first_generation)
    }
}

/// The row of a trigger in the queue of a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueuedTrigger {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(message, required, tag = "2")]
    pub trigger: ConcurrencyKeyMember,
}

/// Moves of other triggers that a command has made necessary.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FollowUp {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(oneof = "FollowUpMoves", tags = "2, 3, 4, 5")]
    pub moves: Option<FollowUpMoves>,
}

/// The work of a [`FollowUp`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum FollowUpMoves {
    /// Passes the result of a dependency to its dependents.
    #[prost(message, tag = "2")]
    PassResultToDependents(Box<ResultForDependents>),
    /// Makes the counts of the parent with this id final, if the caller has declared that all its children are
    /// scheduled, and none is pending.
    #[prost(string, tag = "3")]
    FinalizeChildCounts(String),
    /// Gives the free slots of this key to its queue.
    #[prost(string, tag = "4")]
    FillConcurrencySlots(String),
    /// Stops the pending children of a parent that was cancelled or aborted. Since feature level 8.
    #[prost(message, tag = "5")]
    StopChildren(StoppedParent),
}

/// A parent whose children are being stopped.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoppedParent {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint64, tag = "2")]
    pub first_generation: u64,
    /// The children with a lower first generation have been stopped. Scans start here, so that they need not step over
    /// deleted rows.
    #[prost(uint64, tag = "3")]
    pub next_child_generation: u64,
}

/// The result of a dependency, and the triggers that receive it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResultForDependents {
    #[prost(message, required, tag = "1")]
    pub dependency: Dependency,
    /// The dependency is a dead letter, so it may still be requeued.
    #[prost(bool, tag = "2")]
    pub may_be_requeued: bool,
    #[prost(message, repeated, tag = "3")]
    pub dependents: Vec<Dependent>,
}

/// Encodes a [`ParentRow`], [`PendingChild`], [`ConcurrencyKeyRow`], [`QueuedTrigger`] or [`FollowUp`] row.
pub fn encode(row: &impl Message) -> Vec<u8> {
    encode_message(row)
}

/// Decodes a row that [`encode`] has written.
pub fn decode<T: Message + Default>(value: &[u8]) -> Result<T, StoreError> {
    decode_message("link", value)
}

/// Reads and decodes the row with this store key, if it exists.
pub fn get<T: Message + Default>(store: &dyn Read, key: &[u8]) -> Result<Option<T>, StoreError> {
    store.get(key)?.map(|value| decode(&value)).transpose()
}
