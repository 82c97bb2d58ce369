//! The business domains: what the state machine knows beside triggers.
//!
//! Each domain is a folder: records, commands, and what applying them does. A command is applied in the same log entry as
//! the triggers it schedules or cancels, over the rows of one partition, so that "reserve the gift" and "send it at 00:00"
//! cannot come apart. Like the scheduler this is a calculation: no asynchrony, I/O, clock, randomness or hash-map order.
//! Whatever has to be drawn or looked up (codes, links, local times) is drawn before proposing and travels in the command.

pub mod audit;
pub mod command;
pub mod debounce;
pub mod gift;
pub mod gifticon;
pub mod keys;
pub mod ledger;
pub mod notification;
pub mod payment;
pub mod product;
pub mod recovery;
pub mod refusal;
pub mod remote;
pub mod results;
pub mod sale;
pub mod secret;
pub mod series;
pub mod shop;
pub mod stored;
pub mod subject;
pub mod triggers;
pub mod users;
pub mod wallet;

mod business;
mod context;
mod gift_state;
mod idempotency;
mod prefetch;
mod registry;
mod reply;
pub mod text;
mod user_id;

pub use business::{Answered, Business, Own};
pub use command::{Command, Kind};
pub use context::Context;
pub use refusal::{Detail, Reason, Refusal};
pub use reply::Reply;
pub use user_id::check_user;

use bytes::Bytes;
use prost::Message;
use scheduler::domain::{Domain, DomainContext, DomainError};

/// All domains, composed with the scheduler's machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Domains;

impl Domain for Domains {
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        Ok(applied(cx, namespace, body)?.encode_to_vec().into())
    }

    fn apply_reported(
        &self,
        cx: &mut DomainContext<'_, '_, '_>,
        namespace: &str,
        body: &Bytes,
    ) -> Result<(), DomainError> {
        applied(cx, namespace, body).map(|_| ())
    }

    fn reads(&self, namespace: &str, body: &Bytes, call: &mut dyn FnMut(Vec<u8>)) {
        // What cannot be decoded is refused when it is applied.
        if let Ok(Command { kind: Some(kind) }) = Command::decode(body.clone()) {
            prefetch::of(&kind, namespace, call);
        }
    }

    fn dead_lettered(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, id: &str) -> Result<(), DomainError> {
        let mut cx = Context::for_dead_letter(cx, namespace);
        match (triggers::Business::of(id), triggers::parse(id)) {
            (Some(triggers::Business::Gift), Some(trigger)) => gift::dead_lettered(&mut cx, id, &trigger),
            (Some(triggers::Business::Order), Some(trigger)) => sale::dead_lettered(&mut cx, id, &trigger),
            (Some(triggers::Business::Sale), Some(trigger)) => sale::timer_dead_lettered(&mut cx, id, &trigger),
            (None, _) => series::dead_lettered(&mut cx, id),
            // Operators who were not told that a terminal is locked see it in the list of terminals.
            (
                Some(
                    triggers::Business::Gift
                    | triggers::Business::Order
                    | triggers::Business::Sale
                    | triggers::Business::Shop,
                ),
                _,
            ) => Ok(()),
        }
    }
}

fn applied(cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Reply, DomainError> {
    let command = Command::decode(body.clone())
        .map_err(|error| DomainError::Halt(format!("business command cannot be decoded: {error}")))?;
    let Some(kind) = command.kind else {
        return Err(DomainError::Halt("business command of a kind this build does not know".to_owned()));
    };
    // What no tenant can be called would get keys among those of others, or triggers that cannot be.
    let allowed = namespace.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if !allowed || !(1..=64).contains(&namespace.len()) {
        return Err(Refusal::invalid("namespace", "1..64 characters of [a-z0-9-]").into());
    }
    command::apply(&mut Context::new(cx, namespace), kind)
}
