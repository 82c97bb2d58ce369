//! Prepared gifts: a cheaper way to send the gifts of a burst (docs/adr/0042). Needs feature level 3.
//!
//! Before it is due, a gift gets its link, its code and a small row, [`Prepared`]. Its first turn and the report that
//! it was sent then change only that row and the ledger. Afterwards the gift is *settled*: its own row is rewritten,
//! and its reminder, delivery check, notification and event are scheduled.
//!
//! # Invariants
//!
//! - While a gift has a [`Prepared`] row, its own row is RESERVED and does not change. Queries combine the two.
//! - Every other command that may change the gift settles it first (`store::load`), and then follows the usual rules.
//! - A turn is in the log before it is granted, as for any other gift.

mod record;
mod search;
mod steps;

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_3;

pub use record::Prepared;
pub use search::{Unsettled, busy_minutes, due_gifts, first, unsettled};
pub(crate) use steps::record_sent;
pub(super) use steps::settle;

use super::{Draw, Secret, Turn};
use crate::base::business::{Answered, Business};
use crate::base::context::Context;
use crate::base::keys;
use crate::base::refusal::Refusal;
use crate::notification::Channel;

/// The most gifts in one list of a [`Command`].
pub const GIFTS_MAX: usize = 100;
/// The most triggers that settling a gift schedules: its timer, its delivery check, a notification and an event.
pub(crate) const SETTLE_TRIGGERS: usize = 4;

/// The business of prepared gifts.
#[derive(Clone, Copy, Debug)]
pub struct Preparation;

/// Takes a step for each listed gift. A gift that is not ready for its step is left as it is.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(message, repeated, tag = "1")]
    pub prepare: Vec<Prepare>,
    #[prost(message, repeated, tag = "2")]
    pub begin: Vec<Begin>,
    /// The ids of sent gifts to settle.
    #[prost(string, repeated, tag = "3")]
    pub settle: Vec<String>,
}

/// Prepares a RESERVED gift that is not due yet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prepare {
    #[prost(string, tag = "1")]
    pub gift: String,
    #[prost(message, optional, tag = "2")]
    pub draw: Option<Draw>,
}

/// Requests the first turn of a prepared gift. If it is not granted, the caller uses [`BeginSend`](super::BeginSend).
#[derive(Clone, PartialEq, prost::Message)]
pub struct Begin {
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The version from which the caller builds the message.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
    #[prost(uint64, repeated, tag = "4")]
    pub remind_at: Vec<u64>,
    /// The first channels of the gift, if the executor has no provider for them. Ignored below feature level 4.
    #[prost(enumeration = "Channel", repeated, tag = "5")]
    pub passed_over: Vec<i32>,
    /// The channel that follows `passed_over`, if that is not empty.
    #[prost(enumeration = "Channel", tag = "6")]
    pub channel: i32,
    /// As in [`BeginSend`](super::BeginSend).
    #[prost(fixed64, tag = "7")]
    pub nonce: u64,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Answer {
    /// The turns that have begun, in the order of [`Command::begin`].
    #[prost(message, repeated, tag = "1")]
    pub granted: Vec<Granted>,
}

/// The first turn of a prepared gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Granted {
    /// The index in [`Command::begin`].
    #[prost(uint32, tag = "1")]
    pub place: u32,
    #[prost(int32, tag = "2")]
    channel: i32,
    #[prost(uint64, tag = "3")]
    begun_at: u64,
    #[prost(message, optional, tag = "4")]
    pub link: Option<Secret>,
}

impl Granted {
    /// Returns the turn, as [`BeginSend`](super::BeginSend) would have. It belongs to round 1.
    pub fn turn(&self) -> Turn {
        Turn { channel: self.channel, begun_at: self.begun_at, number: 1, ..Turn::default() }
    }
}

impl Business for Preparation {
    const NUMBER: u32 = 12;
    const LEVEL: u32 = LEVEL_0_3;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, command: Command) -> Result<Answered<Answer>, DomainError> {
        if command.prepare.len().max(command.begin.len()).max(command.settle.len()) > GIFTS_MAX {
            return Err(Refusal::invalid("gifts", format!("at most {GIFTS_MAX}")).into());
        }
        for prepare in command.prepare {
            steps::prepare(cx, prepare)?;
        }
        let mut granted = Vec::with_capacity(command.begin.len());
        for (place, begin) in (0..).zip(command.begin) {
            granted.extend(steps::begin(cx, begin)?.map(|row| Granted {
                place,
                channel: row.channel,
                begun_at: cx.now().as_millis(),
                link: row.draw.and_then(|draw| draw.link),
            }));
        }
        for id in &command.settle {
            steps::settle_if_sent(cx, id)?;
        }
        Ok(Answered::now(Answer { granted }))
    }

    fn triggers(command: &Command) -> usize {
        command.settle.len() * SETTLE_TRIGGERS
    }

    fn reads(command: &Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        for Prepare { gift, draw } in &command.prepare {
            call(keys::gift(namespace, gift));
            call(keys::prepared(namespace, gift));
            if let Some((link, code)) = draw.as_ref().and_then(Draw::whole) {
                call(keys::link(namespace, &link.hash));
                call(keys::code(namespace, &code.hash));
            }
        }
        for begin in &command.begin {
            call(keys::prepared(namespace, &begin.gift));
        }
        for gift in &command.settle {
            call(keys::gift(namespace, gift));
            call(keys::prepared(namespace, gift));
            call(keys::notifications(namespace, gift));
        }
    }
}
