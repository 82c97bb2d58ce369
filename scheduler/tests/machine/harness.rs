//! The state machine's test harness: a replica in memory, and helpers that build commands.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use scheduler::command::*;
use scheduler::lane::{Generation, Position};
use scheduler::machine::{ApplyOutput, FEATURE_LEVEL, Halt, Machine};
use scheduler::memory::MemoryStore;
use scheduler::read::{self, TriggerView};
use scheduler::reply::{Receipt, Refusal, Reply};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::machine::stock::Stock;

pub const NAMESPACE: &str = "shop";

pub struct Partition {
    pub machine: Machine<Stock>,
    pub store: MemoryStore,
}

impl Default for Partition {
    fn default() -> Self {
        Partition { machine: Machine::new(Stock), store: MemoryStore::default() }
    }
}

pub fn entry(time: u64, commands: Vec<CommandKind>) -> Bytes {
    entry_at_level(FEATURE_LEVEL, time, commands)
}

pub fn entry_at_level(level: u32, time: u64, commands: Vec<CommandKind>) -> Bytes {
    let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
    Entry { time, commands, feature_level: level }.encode_to_vec().into()
}

impl Partition {
    pub fn of(store: MemoryStore) -> Self {
        Partition { machine: Machine::open(Stock, &store).unwrap(), store }
    }

    pub fn apply_bytes(&mut self, index: u64, entry: Bytes) -> Result<ApplyOutput, Halt> {
        self.store.apply(&mut self.machine, index, entry)
    }

    /// Applies the commands in the next entry.
    pub fn at(&mut self, time: u64, commands: Vec<CommandKind>) -> Vec<Reply> {
        let index = self.machine.applied_index() + 1;
        self.apply_bytes(index, entry(time, commands)).unwrap().replies
    }

    /// Applies one command in the next entry.
    pub fn one(&mut self, time: u64, command: CommandKind) -> Reply {
        self.at(time, vec![command]).remove(0)
    }

    pub fn get(&self, id: &str) -> Option<TriggerView> {
        read::get_trigger(&self.store, NAMESPACE, id).unwrap()
    }
}

pub fn schedule(id: &str, at: u64) -> Schedule {
    Schedule {
        namespace: NAMESPACE.into(),
        id: id.into(),
        topic: "mail".into(),
        when: Some(When::At(at)),
        priority: 1,
        fingerprint: 1,
        payload: Bytes::from_static(b"hello"),
        ..Schedule::default()
    }
}

pub fn cancel(id: &str) -> CommandKind {
    CommandKind::Cancel(Cancel { namespace: NAMESPACE.into(), id: id.into(), ..Cancel::default() })
}

/// Returns a Transact of these commands, without a request id.
pub fn transact(commands: impl IntoIterator<Item = CommandKind>) -> Transact {
    let change = |kind| match kind {
        CommandKind::Schedule(command) => TransactChange::Schedule(command),
        CommandKind::Cancel(command) => TransactChange::Cancel(command),
        CommandKind::Reschedule(command) => TransactChange::Reschedule(command),
        CommandKind::RunNow(command) => TransactChange::RunNow(command),
        other => panic!("{other:?} is no operation"),
    };
    let operations = commands.into_iter().map(|kind| Operation { change: Some(change(kind)) }).collect();
    Transact { operations, request_id: Bytes::new() }
}

pub fn token(counter: u64) -> Option<FencingToken> {
    Some(FencingToken { epoch: 1, term: 1, counter })
}

pub fn report(id: &str, generation: Generation, attempt: u32) -> Option<DeliveryRef> {
    Some(DeliveryRef {
        namespace: NAMESPACE.into(),
        id: id.into(),
        generation: generation.number(),
        fencing_token: token(attempt.into()),
        attempt,
        executor: "e1".into(),
        delivered_ms: None,
    })
}

pub fn complete(id: &str, generation: Generation, attempt: u32) -> CommandKind {
    CommandKind::Complete(Complete { delivery: report(id, generation, attempt), ..Complete::default() })
}

pub fn retry(id: &str, generation: Generation, attempt: u32) -> CommandKind {
    CommandKind::Retry(Retry {
        delivery: report(id, generation, attempt),
        error: "no answer".into(),
        ..Retry::default()
    })
}

/// Returns a run of successes by one executor.
pub fn run(lane: u32, positions: &[Position]) -> CommandKind {
    let mut command = CompleteRun {
        lane,
        executors: vec!["e1".into()],
        executor_counts: vec![positions.len() as u32],
        first_fencing_token: token(100),
        token_counter_deltas: vec![1; positions.len().saturating_sub(1)],
        ..CompleteRun::default()
    };
    let (mut due, mut generation) = (0, 0i64);
    for position in positions {
        command.due_deltas.push(position.due.as_millis().wrapping_sub(due));
        command.generation_deltas.push(position.generation.number() as i64 - generation);
        (due, generation) = (position.due.as_millis(), position.generation.number() as i64);
    }
    CommandKind::CompleteRun(command)
}

pub fn at(due: u64, generation: Generation) -> Position {
    Position { due: Timestamp::from_millis(due), generation }
}

/// Returns a UUIDv7 with this time.
pub fn request(number: u8, time: u64) -> Bytes {
    let mut request = [number; 16];
    request[..6].copy_from_slice(&time.to_be_bytes()[2..]);
    request[6] = 0x70;
    Bytes::copy_from_slice(&request)
}

/// Returns the receipt in a reply or rejection.
pub fn receipt(reply: &Reply) -> &Receipt {
    match reply {
        Reply::Scheduled { receipt, .. } | Reply::Moved(receipt) | Reply::Ended(receipt) => receipt,
        Reply::KeptOrReplaced { receipt, .. } | Reply::OutcomeDecided(receipt) | Reply::AlreadyDecided(receipt) => {
            receipt
        }
        Reply::Refused(Refusal::AlreadyExists(receipt) | Refusal::AlreadyFired(receipt)) => receipt,
        Reply::Refused(Refusal::AlreadyEnded(receipt) | Refusal::NotDeadLettered(receipt)) => receipt,
        other => panic!("no receipt in {other:?}"),
    }
}

/// Counts lookups and scans, each of which visits several files in a large store.
pub struct SeekCounter<'a> {
    pub store: &'a dyn Read,
    pub seeks: Cell<usize>,
}

impl Read for SeekCounter<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.seeks.update(|seeks| seeks + 1);
        self.store.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.seeks.update(|seeks| seeks + 1);
        self.store.scan(from, to, visit)
    }
}
