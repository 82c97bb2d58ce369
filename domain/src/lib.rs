//! The business rules of the replicated state machine: gifts, sales, wallets, users, series and debounce.
//!
//! [`AllBusinesses`] plugs them into the scheduler. It decodes a [`Command`], applies it to the rows of one partition,
//! and returns a [`Reply`] or a [`Refusal`].
//!
//! # Invariants
//!
//! - Apply is deterministic: no I/O, asynchrony, clock, randomness or hash-map order. Random and looked-up values
//!   (codes, secret URLs, local times) are produced before proposing and travel in the command.
//! - A command and the triggers that it schedules or cancels are atomic, so "reserve the gift" and "send it at 00:00"
//!   cannot come apart. A rejected command changes nothing.
//! - Stored bytes keep their meaning: field numbers, table tags, and the texts of events and replies. A rule changes
//!   only with a new feature level.
//! - Modules have no import cycles, and shared parts never import a business.
//!
//! # Modules, in reading order
//!
//! The foundation, in `base`:
//!
//! - The trait [`Business`], and the [`Context`] through which a command uses rows and triggers.
//! - [`keys`] and [`stored`]: the layout of keys and values.
//! - [`refusal`]: why a command was rejected. It can name the states in `gift_state`.
//! - [`triggers`] and [`subject`]: the ids, topics and retry policies of the businesses' triggers. `event`: the
//!   triggers that report changes to sellers.
//! - `idempotency`: duplicate requests. [`secret`], [`tag_id`] (ids that serve as a `{tag}`), [`text`], `user_id`:
//!   small shared values.
//!
//! Parts that several businesses share: [`ledger`], [`payment`], [`notification`], [`redemption`] and [`review`].
//!
//! The businesses:
//!
//! - [`wallet`], the best example to follow, and [`sale`], the largest.
//! - [`gift`], with [`product`], [`gifticon`] (the formats of codes) and [`shop`]. Most of their commands are variants
//!   of [`CommandKind`] and do not use [`Business`]. That style is frozen, because logs store it.
//! - [`users`], [`series`] with [`calendar`], [`debounce`], [`shifts`] (recent bulk moves of due times), [`audit`] and
//!   [`recovery`] (for backups and restores).
//!
//! The top, which knows all businesses:
//!
//! - In `routing`, [`command`] and `registry` dispatch a command, `reply` encodes its answer, and `prefetch` lists the
//!   rows that it will read. [`results`] and [`remote`] are for the leader. They turn executors' results and
//!   cross-partition steps into commands.
//! - [`split`] has the rule by which each table is divided among new partitions.
//!
//! # Terms
//!
//! - *Apply* is the code that every replica runs for a command in the log. *The server* is the code that builds the
//!   command, before it is proposed.
//! - A command's *generation* ([`Context::generation`]) is a number that is unique in its partition, and grows with the
//!   log. Gifts and orders use it as their version.
//! - A time in a `u64` is replicated time, in milliseconds since 1970. Amounts are in Korean won.
//! - Feature level N came with release 0.N.0, so `LEVEL_0_4` is level 4.
//! - `injected_bugs::is_enabled(Bug::...)` guards a bug that tests inject, to prove that their checks find it.

#![expect(elided_lifetimes_in_paths, reason = "the four lifetimes of `Context` say nothing in a signature")]

pub mod audit;
pub mod calendar;
pub mod debounce;
#[path = "../../commerce/rules/src/gift/mod.rs"]
pub mod gift;
#[path = "../../commerce/rules/src/gifticon/mod.rs"]
pub mod gifticon;
#[path = "../../commerce/rules/src/ledger/mod.rs"]
pub mod ledger;
#[path = "../../commerce/rules/src/notification/mod.rs"]
pub mod notification;
#[path = "../../commerce/rules/src/payment/mod.rs"]
pub mod payment;
#[path = "../../commerce/rules/src/product/mod.rs"]
pub mod product;
#[path = "../../commerce/rules/src/recovery.rs"]
pub mod recovery;
#[path = "../../commerce/rules/src/redemption.rs"]
pub mod redemption;
#[path = "../../commerce/rules/src/review.rs"]
pub mod review;
#[path = "../../commerce/rules/src/sale/mod.rs"]
pub mod sale;
pub mod series;
pub mod shifts;
#[path = "../../commerce/rules/src/shop/mod.rs"]
pub mod shop;
#[path = "../../commerce/rules/src/split.rs"]
pub mod split;
#[path = "../../commerce/rules/src/users/mod.rs"]
pub mod users;
#[path = "../../commerce/rules/src/wallet/mod.rs"]
pub mod wallet;

mod base;
#[path = "../../commerce/rules/src/routing/mod.rs"]
mod routing;

pub use base::business::{Business, BusinessCommand, CommandOutcome};
pub use base::context::Context;
pub use base::refusal::{Detail, Reason, Refusal};
pub use base::user_id::check_user_id;
pub use base::{keys, refusal, secret, stored, subject, tag_id, text, triggers};
pub use routing::command::{Command, CommandKind};
pub use routing::reply::Reply;
pub use routing::{command, remote, results};

use bytes::Bytes;
use prost::Message;
use scheduler::domain::{Domain, DomainContext, DomainError};

use routing::{prefetch, registry, reply};

/// All businesses, as an extension of the scheduler's state machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllBusinesses;

impl Domain for AllBusinesses {
    fn apply(&self, cx: &mut DomainContext, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        let kind = decode_command(namespace, body)?;
        let cx = &mut Context::new(cx, namespace);
        match kind {
            // A `Reply` takes kilobytes, because it has room for every record. The commands of a `Business` do not need
            // one.
            CommandKind::Business(envelope) => Ok(reply::encode_business_reply(registry::apply(cx, envelope)?).into()),
            kind => Ok(command::apply(cx, kind)?.encode_to_vec().into()),
        }
    }

    fn apply_without_reply(&self, cx: &mut DomainContext, namespace: &str, body: &Bytes) -> Result<(), DomainError> {
        let kind = decode_command(namespace, body)?;
        let cx = &mut Context::new(cx, namespace);
        match kind {
            CommandKind::Business(envelope) => registry::apply(cx, envelope).map(drop),
            kind => command::apply(cx, kind).map(drop),
        }
    }

    fn visit_keys_to_prefetch(&self, namespace: &str, body: &Bytes, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        // A command that cannot be decoded is ignored here, because `apply` returns the error.
        if let Ok(Command { kind: Some(kind) }) = Command::decode(body.clone()) {
            prefetch::for_each_key_to_read(&kind, namespace, prefetch_key);
        }
    }

    fn on_dead_letter(&self, cx: &mut DomainContext, namespace: &str, id: &str) -> Result<(), DomainError> {
        // The move to the dead letters must not fail, so this context skips any trigger that cannot be scheduled.
        let mut cx = Context::for_dead_letter(cx, namespace);
        match (triggers::OwningRecordKind::from_trigger_id(id), triggers::parse_id(id)) {
            (Some(triggers::OwningRecordKind::Gift), Some(trigger)) => gift::handle_dead_letter(&mut cx, id, &trigger),
            (Some(triggers::OwningRecordKind::Order), Some(trigger)) => {
                sale::handle_order_dead_letter(&mut cx, id, &trigger)
            }
            (Some(triggers::OwningRecordKind::Sale), Some(trigger)) => {
                sale::handle_timer_dead_letter(&mut cx, id, &trigger)
            }
            // The trigger belongs to no gift, order, sale or shop, but it may be the timer of a series.
            (None, _) => series::replace_dead_lettered_timer(&mut cx, id),
            // A shop's trigger is the alert that one of its terminals was locked. If that is lost, operators still see
            // the lock in the list of terminals.
            (
                Some(
                    triggers::OwningRecordKind::Gift
                    | triggers::OwningRecordKind::Order
                    | triggers::OwningRecordKind::Sale
                    | triggers::OwningRecordKind::Shop,
                ),
                _,
            ) => Ok(()),
        }
    }
}

fn decode_command(namespace: &str, body: &Bytes) -> Result<CommandKind, DomainError> {
    let command = Command::decode(body.clone())
        .map_err(|error| DomainError::Halt(format!("business command cannot be decoded: {error}")))?;
    let Some(kind) = command.kind else {
        return Err(DomainError::Halt("business command of a kind this build does not know".to_owned()));
    };
    // Reject invalid namespaces: their keys could collide with others, and they could not have triggers.
    let has_valid_chars =
        namespace.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if !has_valid_chars || !(1..=64).contains(&namespace.len()) {
        return Err(Refusal::invalid("namespace", "1..64 characters of [a-z0-9-]").into());
    }
    Ok(kind)
}
