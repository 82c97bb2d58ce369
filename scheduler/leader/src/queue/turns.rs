//! Keeps a queue for each [`TurnOwner`], and fills entries from them in turns.
//!
//! An entry takes one turn from the operators, and then one from each namespace in rotation, until it is full. The next
//! entry continues the rotation there. A *capped* turn ends when it is a full batch, and any other when the entry is
//! full.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use scheduler::lane::Generation;

use super::owner::TurnOwner;
use crate::entry::EncodedCommands;

/// Number of commands that make a full batch.
const FULL_BATCH_COMMANDS: usize = 128;
/// Size of commands that make a full batch.
pub const FULL_BATCH_BYTES: usize = 32 * 1024;

/// A group of waiting commands, and the receiver of their replies.
#[derive(Debug)]
pub struct QueuedCommands<R> {
    /// Commands that go into the same entry.
    pub commands: EncodedCommands,
    /// Receives one reply per command.
    pub reply_to: R,
    /// The namespace in whose queue they wait.
    pub namespace: Option<Arc<str>>,
    /// For how long entries were proposed without them. It is set when they leave the queue.
    pub turn_wait: Duration,
    pub(super) queued_at: Duration,
    /// Grows in the order of arrival, across all owners.
    number: u64,
}

/// The size of some groups of commands.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub groups: usize,
    pub commands: usize,
    pub bytes: usize,
}

impl Size {
    pub(super) fn is_full_batch(self) -> bool {
        self.commands >= FULL_BATCH_COMMANDS || self.bytes >= FULL_BATCH_BYTES
    }

    fn add(&mut self, group: &EncodedCommands) {
        self.groups += 1;
        self.commands += group.count();
        self.bytes += group.encoded_len();
    }

    fn subtract(&mut self, group: &EncodedCommands) {
        self.groups -= 1;
        self.commands -= group.count();
        self.bytes -= group.encoded_len();
    }
}

/// The waiting commands of all owners.
#[derive(Debug)]
pub(super) struct Turns<R> {
    operators: OwnerQueue<R>,
    /// Barriers wait here until all earlier commands have left, and then join the operators' queue.
    barriers: OwnerQueue<R>,
    /// None of these is empty.
    namespaces: BTreeMap<Arc<str>, OwnerQueue<R>>,
    /// The keys of `namespaces`, in the order of their next turns.
    rotation: VecDeque<Arc<str>>,
    /// Whether the operators' turn left no room for the next namespace in the last entry. They then skip one turn, or a
    /// steady flow of audit entries would keep a large command waiting forever.
    operators_skip_turn: bool,
    total: Size,
    last_number: u64,
}

impl<R> Turns<R> {
    pub(super) fn new() -> Turns<R> {
        Turns {
            operators: OwnerQueue::new(),
            barriers: OwnerQueue::new(),
            namespaces: BTreeMap::new(),
            rotation: VecDeque::new(),
            operators_skip_turn: false,
            total: Size::default(),
            last_number: 0,
        }
    }

    pub(super) fn total(&self) -> Size {
        self.total
    }

    /// Returns the size of the commands of a namespace, or with `None` of those that belong to none.
    pub(super) fn bytes_of(&self, namespace: Option<&str>) -> usize {
        match namespace {
            Some(namespace) => self.namespaces.get(namespace).map_or(0, |queue| queue.size.bytes),
            None => self.operators.size.bytes + self.barriers.size.bytes,
        }
    }

    /// Returns the number of owners that wait for a turn.
    pub(super) fn owner_count(&self) -> usize {
        self.namespaces.len() + usize::from(!self.operators.groups.is_empty())
    }

    /// Returns whether commands wait, and all of them belong to namespaces that have at least a full batch.
    pub(super) fn has_only_backlogs(&self) -> bool {
        let is_backlog = |queue: &OwnerQueue<R>| queue.size.is_full_batch();
        self.operators.groups.is_empty() && !self.namespaces.is_empty() && self.namespaces.values().all(is_backlog)
    }

    pub(super) fn push(&mut self, now: Duration, owner: TurnOwner<'_>, commands: EncodedCommands, reply_to: R) {
        let namespace = owner.namespace().map(|namespace| self.join_rotation(namespace));
        let queue = match &namespace {
            Some(namespace) => self.namespaces.entry(namespace.clone()).or_insert_with(OwnerQueue::new),
            None if owner == TurnOwner::Barrier => &mut self.barriers,
            None => &mut self.operators,
        };
        self.total.add(&commands);
        self.last_number += 1;
        let number = self.last_number;
        queue.push(QueuedCommands { commands, reply_to, namespace, turn_wait: Duration::ZERO, queued_at: now, number });
    }

    /// Removes groups from the front of each queue while they are abandoned.
    pub(super) fn drop_abandoned(&mut self, is_abandoned: impl Fn(&R) -> bool) {
        for queue in self.namespaces.values_mut().chain([&mut self.operators]) {
            while let Some(group) = queue.pop_if(|group| is_abandoned(&group.reply_to)) {
                self.total.subtract(&group.commands);
            }
        }
        self.namespaces.retain(|_, queue| !queue.groups.is_empty());
        if self.rotation.len() > self.namespaces.len() {
            self.rotation.retain(|namespace| self.namespaces.contains_key(namespace));
        }
    }

    /// Takes the commands of the next entry.
    pub(super) fn take_entry(&mut self, bytes_max: usize, are_turns_capped: bool) -> Vec<QueuedCommands<R>> {
        self.release_barriers();
        let groups = Vec::with_capacity(self.total.groups.min(FULL_BATCH_COMMANDS));
        let mut entry = NewEntry { groups, bytes: 0, generations: 0, bytes_max, are_turns_capped };
        if !self.operators_skip_turn || self.rotation.is_empty() {
            entry.take_turn(&mut self.operators);
        }

        let operators_groups = entry.groups.len();
        for _ in 0..self.rotation.len() {
            let namespace = &self.rotation[0];
            let queue = self.namespaces.get_mut(namespace).expect("each namespace in the rotation has a queue");
            if !entry.take_turn(queue) {
                break;
            }
            if queue.groups.is_empty() {
                self.namespaces.remove(namespace);
                self.rotation.pop_front();
            } else {
                self.rotation.rotate_left(1);
            }
        }
        self.operators_skip_turn = entry.groups.len() == operators_groups && !self.rotation.is_empty();

        entry.groups.iter().for_each(|group| self.total.subtract(&group.commands));
        entry.groups
    }

    pub(super) fn into_groups(self) -> Vec<QueuedCommands<R>> {
        let queues = self.namespaces.into_values().chain([self.operators, self.barriers]);
        queues.flat_map(|queue| queue.groups).collect()
    }

    /// Returns the key of a namespace's queue. A namespace that has none goes to the end of the rotation.
    fn join_rotation(&mut self, namespace: &str) -> Arc<str> {
        if let Some((key, _)) = self.namespaces.get_key_value(namespace) {
            return key.clone();
        }
        let key = Arc::<str>::from(namespace);
        self.rotation.push_back(key.clone());
        key
    }

    fn release_barriers(&mut self) {
        let is_oldest = |barrier: &QueuedCommands<R>| {
            self.namespaces.values().filter_map(|queue| queue.groups.front()).all(|first| first.number > barrier.number)
        };
        while let Some(barrier) = self.barriers.pop_if(is_oldest) {
            self.operators.push(barrier);
        }
    }
}

/// The commands of one owner, in the order of arrival.
#[derive(Debug)]
struct OwnerQueue<R> {
    groups: VecDeque<QueuedCommands<R>>,
    size: Size,
}

impl<R> OwnerQueue<R> {
    fn new() -> OwnerQueue<R> {
        OwnerQueue { groups: VecDeque::new(), size: Size::default() }
    }

    fn push(&mut self, group: QueuedCommands<R>) {
        self.size.add(&group.commands);
        self.groups.push_back(group);
    }

    fn pop_if(&mut self, condition: impl FnOnce(&QueuedCommands<R>) -> bool) -> Option<QueuedCommands<R>> {
        self.size.subtract(&self.groups.front().filter(|group| condition(group))?.commands);
        self.groups.pop_front()
    }
}

/// An entry that is being filled.
struct NewEntry<R> {
    groups: Vec<QueuedCommands<R>>,
    bytes: usize,
    generations: usize,
    bytes_max: usize,
    are_turns_capped: bool,
}

impl<R> NewEntry<R> {
    /// Takes one turn of an owner. Returns whether it took any commands.
    fn take_turn(&mut self, queue: &mut OwnerQueue<R>) -> bool {
        let mut turn = Size::default();
        while !(self.are_turns_capped && turn.is_full_batch())
            && let Some(group) = queue.pop_if(|group| self.has_room_for(&group.commands))
        {
            turn.add(&group.commands);
            self.bytes += group.commands.encoded_len();
            self.generations += group.commands.reserved_generations();
            self.groups.push(group);
        }
        turn.groups > 0
    }

    fn has_room_for(&self, commands: &EncodedCommands) -> bool {
        // A generation includes the trigger's place in its entry, and an entry has a limited number of places.
        let has_places = self.generations + commands.reserved_generations() <= Generation::GENERATIONS_PER_ENTRY_MAX;
        self.groups.is_empty() || (has_places && self.bytes + commands.encoded_len() <= self.bytes_max)
    }
}
