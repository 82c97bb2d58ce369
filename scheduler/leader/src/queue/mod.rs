//! Queues commands, and decides when to propose them as an entry.
//!
//! Commands accumulate while entries are in flight. Then the partition joins the node's next [round](crate::rounds),
//! and they form its entry. A full batch waits neither for a round nor for the entry in flight (docs/adr/0030).

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use scheduler::lane::Generation;

use crate::entry::EncodedCommands;

/// Number of waiting commands that causes an entry at once, even while other entries are in flight.
const FULL_BATCH_COMMANDS: usize = 128;
/// Size of waiting commands that causes an entry at once, even while other entries are in flight.
pub const FULL_BATCH_BYTES: usize = 32 * 1024;
/// Minimum time between an entry and an empty entry that follows it.
const EMPTY_ENTRY_INTERVAL_MIN: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum size of an entry, unless its first group of commands alone is larger.
    pub entry_bytes_max: usize,
    /// Maximum number of entries in flight.
    pub entries_in_flight_max: usize,
    /// Maximum size of all waiting commands.
    pub queue_bytes_max: usize,
}

/// A group of waiting commands, and the receiver of their replies.
#[derive(Debug)]
pub struct QueuedCommands<R> {
    /// Commands that go into the same entry.
    pub commands: EncodedCommands,
    /// Receives one reply per command.
    pub reply_to: R,
}

/// The waiting commands of one partition, in arrival order.
#[derive(Debug)]
pub struct Queue<R> {
    limits: Limits,
    waiting: VecDeque<QueuedCommands<R>>,
    command_count: usize,
    bytes: usize,
    /// Whether a full batch must wake the *proposer*, the task that takes batches from this queue and proposes them.
    /// Otherwise it is busy, and will check again by itself.
    batch_wakes_proposer: bool,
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
            waiting: VecDeque::new(),
            command_count: 0,
            bytes: 0,
            batch_wakes_proposer: false,
            round_state: RoundState::Busy,
            last_entry_at: None,
        }
    }

    /// Returns the size of all waiting commands.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether `more` must be rejected. An empty queue accepts any size, so that no command is rejected
    /// forever.
    pub fn lacks_room_for(&self, more: &EncodedCommands) -> bool {
        self.bytes + more.encoded_len() > self.limits.queue_bytes_max && !self.waiting.is_empty()
    }

    /// Adds commands, and returns whether the caller must wake the proposer.
    pub fn push(&mut self, commands: EncodedCommands, reply: R) -> bool {
        self.command_count += commands.count();
        self.bytes += commands.encoded_len();
        self.waiting.push_back(QueuedCommands { commands, reply_to: reply });
        self.has_full_batch() && std::mem::take(&mut self.batch_wakes_proposer)
    }

    /// Returns whether the caller must add this partition to the next round. Call it after [`push`](Self::push), and
    /// after [`take_batch_if_ready`](Self::take_batch_if_ready) returned `None`.
    pub fn try_join_round(&mut self) -> bool {
        let joins = self.round_state == RoundState::Idle && !self.waiting.is_empty();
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
        self.waiting.len()
    }

    /// Empties the queue after leadership is lost. The caller must reject the returned commands.
    pub fn take_all_for_rejection(&mut self) -> VecDeque<QueuedCommands<R>> {
        std::mem::replace(self, Queue::new(self.limits)).waiting
    }

    /// Drops commands from the front of the queue as long as their callers have stopped waiting, and returns their
    /// number. Otherwise an overloaded leader would only process abandoned requests.
    pub fn drop_abandoned(&mut self, is_abandoned: impl Fn(&R) -> bool) -> usize {
        let before = self.command_count;
        while self.waiting.front().is_some_and(|waiting| is_abandoned(&waiting.reply_to)) {
            self.pop();
        }
        before - self.command_count
    }

    /// Returns the commands of the next entry, if one should be proposed now with `in_flight` entries in flight.
    ///
    /// After `None`, call it again when [`push`](Self::push) returns true, when an entry is decided, and after
    /// [`admit_to_round`](Self::admit_to_round).
    pub fn take_batch_if_ready(&mut self, now: Duration, in_flight: usize) -> Option<Vec<QueuedCommands<R>>> {
        self.batch_wakes_proposer = in_flight < self.limits.entries_in_flight_max;
        if self.batch_wakes_proposer
            && (self.has_full_batch() || (self.round_state == RoundState::Admitted && !self.waiting.is_empty()))
        {
            return Some(self.take_batch(now));
        }
        if in_flight == 0 && self.round_state != RoundState::Joined {
            self.round_state = RoundState::Idle;
        }
        None
    }

    /// Takes as many commands as fit in an entry, even if there are few or none. Use it when the watermark must
    /// advance: a due trigger never waits for a batch to fill.
    pub fn take_batch(&mut self, now: Duration) -> Vec<QueuedCommands<R>> {
        self.batch_wakes_proposer = false;
        self.round_state = RoundState::Busy;
        self.last_entry_at = Some(now);
        let mut batch = Vec::with_capacity(self.waiting.len().min(FULL_BATCH_COMMANDS));
        let mut bytes = 0;
        let mut generations = 0;
        while let Some(QueuedCommands { commands, .. }) = self.waiting.front() {
            bytes += commands.encoded_len();
            // A generation includes the trigger's place in its entry, and an entry has a limited number of places.
            generations += commands.reserved_generations();
            if (bytes > self.limits.entry_bytes_max || generations > Generation::GENERATIONS_PER_ENTRY_MAX)
                && !batch.is_empty()
            {
                break;
            }
            batch.extend(self.pop());
        }
        batch
    }

    /// Returns the earliest time for an empty entry, which only advances the watermark.
    pub fn earliest_empty_entry_at(&self) -> Duration {
        self.last_entry_at.map_or(Duration::ZERO, |last_entry_at| last_entry_at + EMPTY_ENTRY_INTERVAL_MIN)
    }

    fn has_full_batch(&self) -> bool {
        self.command_count >= FULL_BATCH_COMMANDS || self.bytes >= FULL_BATCH_BYTES
    }

    fn pop(&mut self) -> Option<QueuedCommands<R>> {
        let waiting = self.waiting.pop_front()?;
        self.command_count -= waiting.commands.count();
        self.bytes -= waiting.commands.encoded_len();
        Some(waiting)
    }
}
