//! What waits to be proposed, and when it is worth an entry.
//!
//! While entries are under way commands pile up, and what has piled up becomes the next entry. A lone command waits for nobody. After a
//! busy entry the next one lingers for the callers that were just answered, so that they share one Raft round (docs/adr/0030).

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use scheduler::lane::Generation;

use crate::entry::Commands;

/// This many commands are worth an entry at once, also while others are under way.
const GATHER_COMMANDS: usize = 128;
/// Or this many bytes.
pub const GATHER_BYTES: usize = 32 * 1024;
/// Bare entries are never closer to the entry before than this.
const BARE_PAUSE: Duration = Duration::from_millis(2);
/// After an entry of this many commands, the next one lingers.
pub const BUSY_COMMANDS: usize = 4;
/// No entry lingers longer.
const LINGER_MAX: Duration = Duration::from_millis(10);

/// The bounds of a queue.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// An entry takes no further command at this size.
    pub entry_bytes_max: usize,
    /// Entries under way at once.
    pub outstanding_max: usize,
    /// Bytes of commands that wait.
    pub queue_bytes_max: usize,
    /// [`BUSY_COMMANDS`], or fewer where lingering is to be tested under little load.
    pub busy_commands: usize,
}

/// Commands that wait, and who is told what became of them.
#[derive(Debug)]
pub struct Waiting<R> {
    /// They go into one entry.
    pub commands: Commands,
    /// Gets one reply for each.
    pub reply: R,
}

/// The commands of one partition, in their order.
#[derive(Debug)]
pub struct Queue<R> {
    limits: Limits,
    waiting: VecDeque<Waiting<R>>,
    count: usize,
    bytes: usize,
    /// The proposer is woken when this many commands wait; `None`: it is at work and will look again. Waking it for every command would
    /// cost more than the command itself.
    wanted: Option<usize>,
    linger: Option<Linger>,
    /// When the newest entry was made.
    newest: Option<Duration>,
}

/// The next entry waits until a moment, or for a number of commands.
#[derive(Clone, Copy, Debug)]
struct Linger {
    until: Duration,
    count: usize,
}

impl<R> Queue<R> {
    /// An empty one.
    pub fn new(limits: Limits) -> Queue<R> {
        Queue { limits, waiting: VecDeque::new(), count: 0, bytes: 0, wanted: None, linger: None, newest: None }
    }

    /// Bytes of the commands.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether these commands have to be refused. The first always fit, so that none is too large for ever.
    pub fn is_full(&self, more: &Commands) -> bool {
        self.bytes + more.bytes() > self.limits.queue_bytes_max && !self.waiting.is_empty()
    }

    /// Adds commands; whether the proposer is to be woken.
    pub fn push(&mut self, commands: Commands, reply: R) -> bool {
        self.count += commands.count();
        self.bytes += commands.bytes();
        self.waiting.push_back(Waiting { commands, reply });
        let wake = self.wanted.is_some_and(|wanted| self.has(wanted));
        if wake {
            self.wanted = None;
        }
        wake
    }

    /// Leadership is lost: what waits is for the caller to refuse.
    pub fn clear(&mut self) -> VecDeque<Waiting<R>> {
        std::mem::replace(self, Queue::new(self.limits)).waiting
    }

    /// Drops the oldest commands as long as nobody waits for them, and returns their number. In an overload, work for nobody would
    /// otherwise be all that is done.
    pub fn forget(&mut self, is_given_up: impl Fn(&R) -> bool) -> usize {
        let before = self.count;
        while self.waiting.front().is_some_and(|waiting| is_given_up(&waiting.reply)) {
            self.pop();
        }
        before - self.count
    }

    /// What makes the next entry, if one is to be proposed now while so many are under way.
    ///
    /// After `None`, look again when [`push`](Self::push) says so, when an entry is decided, and at [`lingers_until`](Self::lingers_until).
    pub fn next(&mut self, now: Duration, under_way: usize) -> Option<Vec<Waiting<R>>> {
        self.linger = self.linger.filter(|linger| now < linger.until);
        if under_way >= self.limits.outstanding_max {
            self.wanted = None;
            return None;
        }
        let wanted = if under_way > 0 { GATHER_COMMANDS } else { self.linger.map_or(1, |linger| linger.count) };
        if !self.has(wanted) {
            self.wanted = Some(wanted);
            return None;
        }
        Some(self.take(now))
    }

    /// As many commands as an entry has room for, however few. For an entry that time needs: a trigger that is due never waits for callers.
    pub fn take(&mut self, now: Duration) -> Vec<Waiting<R>> {
        (self.wanted, self.linger, self.newest) = (None, None, Some(now));
        let (mut batch, mut bytes, mut places) = (Vec::with_capacity(self.waiting.len().min(GATHER_COMMANDS)), 0, 0);
        while let Some(Waiting { commands, .. }) = self.waiting.front() {
            bytes += commands.bytes();
            places += commands.places();
            if (bytes > self.limits.entry_bytes_max || places > Generation::COMMANDS_PER_ENTRY_MAX) && !batch.is_empty()
            {
                break;
            }
            batch.extend(self.pop());
        }
        batch
    }

    /// An entry of so many commands, made at `began`, was applied.
    ///
    /// The next lingers for half as long as this one took. A caller that just missed it would wait for twice that.
    pub fn decided(&mut self, now: Duration, began: Duration, commands: usize) {
        if commands >= self.limits.busy_commands {
            let until = now + (now.saturating_sub(began) / 2).min(LINGER_MAX);
            self.linger = Some(Linger { until, count: (self.count + commands).min(GATHER_COMMANDS) });
        }
    }

    /// Until when the next entry lingers, if it does.
    pub fn lingers_until(&self) -> Option<Duration> {
        self.linger.map(|linger| linger.until)
    }

    /// From when on an entry may be proposed only to move time.
    pub fn bare_from(&self) -> Duration {
        self.newest.map_or(Duration::ZERO, |newest| newest + BARE_PAUSE)
    }

    fn has(&self, wanted: usize) -> bool {
        self.count >= wanted || self.bytes >= GATHER_BYTES
    }

    fn pop(&mut self) -> Option<Waiting<R>> {
        let waiting = self.waiting.pop_front()?;
        self.count -= waiting.commands.count();
        self.bytes -= waiting.commands.bytes();
        Some(waiting)
    }
}
