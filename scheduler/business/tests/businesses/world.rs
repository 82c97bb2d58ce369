//! One partition in virtual time.

use business::{BusinessCommand, CommandOutcome, SchedulingBusinesses, triggers};
use prost::Message;
use scheduler::command::{Business, Command, CommandKind, Complete, Entry};
use scheduler::machine::{Halt, Machine};
use scheduler::memory::MemoryStore;
use scheduler::reply::Reply;
use scheduler::time::Timestamp;
use scheduler::upgrade::FEATURE_LEVEL;

pub use crate::work::SHOP;
use crate::work::{Work, fired};

/// 2027-03-01T03:00:00Z, noon in Seoul.
pub const NOON: u64 = 1_803_870_000_000;

pub struct World {
    machine: Machine<SchedulingBusinesses>,
    pub store: MemoryStore,
    pub now: u64,
    pub feature_level: u32,
}

impl Default for World {
    fn default() -> World {
        World {
            machine: Machine::new(SchedulingBusinesses),
            store: MemoryStore::default(),
            now: NOON,
            feature_level: FEATURE_LEVEL,
        }
    }
}

fn to_scheduler_command(command: BusinessCommand) -> CommandKind {
    CommandKind::Business(Business { namespace: SHOP.into(), body: command.encode_as_log_command().into() })
}

impl World {
    /// Applies the next entry.
    pub fn apply(&mut self, commands: Vec<CommandKind>) -> Result<Vec<Reply>, Halt> {
        let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
        let entry = Entry { time: self.now, commands, feature_level: self.feature_level };
        let index = self.machine.applied_index() + 1;
        Ok(self.store.apply(&mut self.machine, index, entry.encode_to_vec().into())?.replies)
    }

    /// Applies a command that must succeed, in an entry of its own.
    pub fn command<A: Message + Default>(&mut self, command: BusinessCommand) -> CommandOutcome<A> {
        match self.apply(vec![to_scheduler_command(command)]).expect("applied").remove(0) {
            Reply::Business(body) => CommandOutcome::decode_reply(body).expect("an answer"),
            other => panic!("answered {other:?}"),
        }
    }

    /// Returns the due triggers that are not completed.
    pub fn all_due(&mut self) -> Vec<Work> {
        self.apply(Vec::new()).expect("time passes");
        fired(&self.store, Timestamp::from_millis(self.now))
    }

    /// Completes a trigger. An internal one applies its payload, as on a node.
    pub fn complete(&mut self, work: &Work) {
        let mut complete = Complete { delivery: work.report(), ..Complete::default() };
        if work.topic == triggers::INTERNAL_TOPIC {
            complete.business_command = work.payload.clone();
        }
        let replies = self.apply(vec![CommandKind::Complete(complete)]).expect("applied");
        assert!(matches!(replies[0], Reply::OutcomeDecided(_)), "{replies:?}");
    }
}

#[test]
fn a_command_of_an_unknown_business_halts_the_replica() {
    let unknown = to_scheduler_command(BusinessCommand { business: 1, ..BusinessCommand::default() });
    let halt = World::default().apply(vec![unknown]).expect_err("halted");
    assert!(halt.reason.contains("business 1, which this build does not know"), "{halt}");
}
