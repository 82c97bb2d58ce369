//! The parts of a partition in virtual time that the tests of gifts and of sales share.

#[path = "../../../../scheduler/business/tests/businesses/work.rs"]
mod work;

use std::fmt::Debug;

use business::{Refusal, stored};
use bytes::Bytes;
use commerce_rules::{Command, CommandKind, Reply};
use golden::Golden;
use prost::Message;
use scheduler::command::{self, Business};
use scheduler::reply;

pub use work::{SHOP, Work, fired};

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
