//! Queues commands, and decides when to propose them as an entry.
//!
//! Commands accumulate while entries are in flight. Then the partition joins the node's next [round](crate::rounds),
//! and they form its entry. A full batch waits neither for a round nor for the entry in flight (docs/adr/0030).
//!
//! Namespaces take turns in entries, so a backlog delays only its own namespace (docs/adr/0056).

#[cfg(test)]
mod tests;

mod contention;
mod owner;
mod turns;

use std::time::Duration;

pub use owner::TurnOwner;
pub use turns::{FULL_BATCH_BYTES, QueuedCommands};

use crate::entry::EncodedCommands;
use crate::room;
use contention::Contention;
use turns::Turns;

/// Minimum time between an entry and an empty entry that follows it.
const EMPTY_ENTRY_INTERVAL_MIN: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum size of an entry, unless its first group of commands alone is larger.
    pub entry_bytes_max: usize,
    /// Maximum number of entries in flight.
    pub entries_in_flight_max: usize,
    /// Maximum size of all waiting commands. The operators may queue as much again.
    pub queue_bytes_max: usize,
}

/// The waiting commands of one partition.
#[derive(Debug)]
pub struct Queue<R> {
    limits: Limits,
    waiting: Turns<R>,
    contention: Contention,
    is_node_shared: bool,
    /// The number of entries in flight, while the *proposer* waits to be woken. That is the task that takes batches
    /// from this queue and proposes them. Otherwise it is busy, and will check again by itself.
    proposer_waits_with_in_flight: Option<usize>,
    round_state: RoundState,
    /// When the latest entry was created.
    last_entry_at: Option<Duration>,
}

/// The state of a partition in the rounds of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RoundState {
    /// It has an entry in flight, or its proposer has not started.
    Busy,
    /// Its next command makes it join a round.
    Idle,
    /// It waits for the next round.
    Joined,
    /// Its round has begun.
    Admitted,
}

impl<R> Queue<R> {
    pub fn new(limits: Limits) -> Queue<R> {
        Queue {
            limits,
            waiting: Turns::new(),
            contention: Contention::default(),
            is_node_shared: false,
            proposer_waits_with_in_flight: None,
            round_state: RoundState::Busy,
            last_entry_at: None,
        }
    }

    /// Sets whether several namespaces use the node. If not, no namespace is held back or rejected for another's sake.
    pub fn set_node_shared(&mut self, is_shared: bool) {
        self.is_node_shared = is_shared;
    }

    /// Returns the size of all waiting commands.
    pub fn bytes(&self) -> usize {
        self.waiting.total().bytes
    }

    /// Returns whether `more` must be rejected. An empty queue accepts any size, so that no command is rejected
    /// forever. The operators' commands are accepted however much the namespaces have queued.
    pub fn lacks_room_for(&self, owner: TurnOwner<'_>, more: &EncodedCommands) -> bool {
        let used = if owner.namespace().is_some() { self.bytes() } else { self.waiting.bytes_of(None) };
        used > 0 && used + more.encoded_len() > self.limits.queue_bytes_max
    }

    /// Returns whether `more` would take the room that is [kept for other namespaces](room).
    pub fn would_take_last_room(&self, owner: TurnOwner<'_>, more: &EncodedCommands) -> bool {
        if !self.is_node_shared || owner.namespace().is_none() {
            return false;
        }
        let held = self.waiting.bytes_of(owner.namespace());
        let free = self.limits.queue_bytes_max.saturating_sub(self.bytes());
        held > 0 && !room::may_take(held as u64, more.encoded_len() as u64, free as u64)
    }

    /// Adds commands, and returns whether the caller must wake the proposer.
    pub fn push(&mut self, now: Duration, owner: TurnOwner<'_>, commands: EncodedCommands, reply: R) -> bool {
        if let TurnOwner::Namespace(namespace) = owner {
            self.contention.record_queued(now, namespace);
        }
        self.waiting.push(now, owner, commands, reply);
        let must_wake =
            self.proposer_waits_with_in_flight.is_some_and(|in_flight| self.is_full_batch_ready(now, in_flight));
        if must_wake {
            self.proposer_waits_with_in_flight = None;
        }
        must_wake
    }

    /// Records how long an entry took from its proposal until it was applied.
    pub fn record_entry_applied(&mut self, now: Duration, took: Duration) {
        self.contention.record_entry_applied(now, took);
    }

    /// Returns until when the waiting commands are held back, because all are backlogs that delay other namespaces.
    pub fn rest_ends_at(&self, now: Duration) -> Option<Duration> {
        self.contention.rest_ends_at(now).filter(|_| self.is_contended(now) && self.waiting.has_only_backlogs())
    }

    /// Returns whether the caller must add this partition to the next round. Call it after [`push`](Self::push), and
    /// after [`take_batch_if_ready`](Self::take_batch_if_ready) returned `None`.
    pub fn try_join_round(&mut self) -> bool {
        let joins = self.round_state == RoundState::Idle && !self.is_empty();
        if joins {
            self.round_state = RoundState::Joined;
        }
        joins
    }

    /// Lets the partition propose, because its round begins. Returns the number of its waiting calls (groups of
    /// commands), or 0 if it has not joined.
    pub fn admit_to_round(&mut self) -> usize {
        if self.round_state != RoundState::Joined {
            return 0;
        }
        self.round_state = RoundState::Admitted;
        self.waiting.total().groups
    }

    /// Empties the queue after leadership is lost. The caller must reject the returned commands.
    pub fn take_all_for_rejection(&mut self) -> Vec<QueuedCommands<R>> {
        std::mem::replace(self, Queue::new(self.limits)).waiting.into_groups()
    }

    /// Drops commands from the front of each owner's queue as long as their callers have stopped waiting, and returns
    /// their number. Otherwise an overloaded leader would only process abandoned requests.
    pub fn drop_abandoned(&mut self, is_abandoned: impl Fn(&R) -> bool) -> usize {
        let before = self.waiting.total().commands;
        self.waiting.drop_abandoned(is_abandoned);
        before - self.waiting.total().commands
    }

    /// Returns the commands of the next entry, if one should be proposed now with `in_flight` entries in flight.
    ///
    /// After `None`, call it again when [`push`](Self::push) returns true, when an entry is decided, after
    /// [`admit_to_round`](Self::admit_to_round), and at [`rest_ends_at`](Self::rest_ends_at).
    pub fn take_batch_if_ready(&mut self, now: Duration, in_flight: usize) -> Option<Vec<QueuedCommands<R>>> {
        let is_admitted = self.round_state == RoundState::Admitted && in_flight < self.limits.entries_in_flight_max;
        if self.is_full_batch_ready(now, in_flight) || (is_admitted && !self.is_empty()) {
            return Some(self.take_batch(now));
        }
        self.proposer_waits_with_in_flight = Some(in_flight);
        if in_flight == 0 && self.round_state != RoundState::Joined && self.rest_ends_at(now).is_none() {
            self.round_state = RoundState::Idle;
        }
        None
    }

    /// Takes the commands of the next entry, even if there are few or none. Use it when the watermark must advance:
    /// a due trigger never waits for a batch to fill.
    pub fn take_batch(&mut self, now: Duration) -> Vec<QueuedCommands<R>> {
        self.proposer_waits_with_in_flight = None;
        self.round_state = RoundState::Busy;
        let previous_entry_at = self.last_entry_at.replace(now).unwrap_or_default();
        let are_turns_capped = self.is_contended(now);
        let mut batch = self.waiting.take_entry(self.limits.entry_bytes_max, are_turns_capped);
        for group in &mut batch {
            group.turn_wait = previous_entry_at.saturating_sub(group.queued_at);
        }
        batch
    }

    /// Returns the earliest time for an empty entry, which only advances the watermark.
    pub fn earliest_empty_entry_at(&self) -> Duration {
        self.last_entry_at.map_or(Duration::ZERO, |last_entry_at| last_entry_at + EMPTY_ENTRY_INTERVAL_MIN)
    }

    fn is_empty(&self) -> bool {
        self.waiting.total().groups == 0
    }

    fn is_contended(&self, now: Duration) -> bool {
        self.is_node_shared && self.contention.has_several_namespaces(now)
    }

    fn is_full_batch_ready(&self, now: Duration, in_flight: usize) -> bool {
        // In a congested partition, each waiting owner allows one entry in flight. So a backlog keeps little in flight,
        // and the command of another owner gets an entry at once.
        let has_used_its_entries =
            self.contention.is_congested() && self.is_contended(now) && in_flight >= self.waiting.owner_count().max(1);
        let is_held_back = has_used_its_entries || self.rest_ends_at(now).is_some();
        self.waiting.total().is_full_batch() && in_flight < self.limits.entries_in_flight_max && !is_held_back
    }
}
