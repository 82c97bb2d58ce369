//! The parts of a partition in virtual time that the tests of gifts and of sales share.

use std::fmt::Debug;

use bytes::Bytes;
use domain::{Command, CommandKind, Refusal, Reply, stored};
use golden::Golden;
use prost::Message;
use scheduler::command::{self, Business, DeliveryRef, FencingToken};
use scheduler::lane::{Class, LaneId, Position};
use scheduler::memory::MemoryStore;
use scheduler::time::Timestamp;
use scheduler::{read, reply};

pub const SHOP: &str = "shop";

/// A fired trigger, as an executor gets it.
#[derive(Clone, Debug, PartialEq)]
pub struct Work {
    pub id: String,
    pub topic: String,
    pub payload: Bytes,
    pub generation: u64,
    /// Counted from 1.
    pub attempt: u32,
}

impl Work {
    pub fn report(&self) -> Option<DeliveryRef> {
        Some(DeliveryRef {
            namespace: SHOP.into(),
            id: self.id.clone(),
            generation: self.generation,
            fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: self.generation + u64::from(self.attempt) }),
            attempt: self.attempt,
            executor: "e-1".into(),
        })
    }
}

/// Returns the triggers that have fired, are due at `until` or earlier, and are not completed.
pub fn fired(store: &MemoryStore, until: Timestamp) -> Vec<Work> {
    let mut found = Vec::new();
    for topic in read::topics(store).expect("read") {
        for class in Class::DELIVERABLE {
            let (lane, end) = (LaneId::new(topic.id, class), Position::last_possible_at(until));
            let rows = read::fired_unfinished_rows(store, lane, Position::MIN, end, 10_000, 1 << 26).expect("read");
            found.extend(rows.rows.into_iter().map(|row| Work {
                id: row.id,
                topic: topic.name.clone(),
                payload: row.trigger.payload,
                generation: row.position.generation.number(),
                attempt: row.failed_attempts + 1,
            }));
        }
    }
    found
}

pub fn encoded(kind: CommandKind) -> Bytes {
    Command { kind: Some(kind) }.encode_to_vec().into()
}

pub fn business(kind: CommandKind) -> command::CommandKind {
    command::CommandKind::Business(Business { namespace: SHOP.into(), body: encoded(kind) })
}

/// Decodes the reply to a business command.
pub fn decoded(reply: reply::Reply) -> Result<Reply, Refusal> {
    match reply {
        reply::Reply::Business(body) => Ok(Reply::decode(body).expect("a reply")),
        reply::Reply::Refused(reply::Refusal::Business(body)) => Err(Refusal::decode(body).expect("a refusal")),
        other => panic!("answered {other:?}"),
    }
}

/// Checks the stored bytes of a record.
pub fn record<M: Message + Default + PartialEq + Debug>(golden: &mut Golden, name: &'static str, record: M) {
    golden.value(name, record, |record| stored::encode(record), |kept| stored::decode(name, &kept).expect("read"));
}

/// Checks the encoded bytes of a message.
pub fn message<M: Message + Default + PartialEq + Debug>(golden: &mut Golden, name: &str, message: M) {
    golden.value(name, message, Message::encode_to_vec, |kept| M::decode(kept).expect("read"));
}
