//! The rules of commerce in the replicated state machine: gifts, sales, payments, wallets, shops and users.
//!
//! [`AllBusinesses`] plugs them into the scheduler. It decodes a [`Command`], applies it to the rows of one partition,
//! and returns a [`Reply`] or a [`Refusal`](business::Refusal).
//!
//! # Invariants
//!
//! - The invariants and terms of [`business`] apply here too. Amounts are in Korean won.
//! - Modules have no import cycles, and shared parts never import a business.
//!
//! # Modules, in reading order
//!
//! The foundation, in `base`:
//!
//! - [`keys`]: the tables. `gift_state`: the states of a gift, and their transitions.
//! - [`triggers`] and [`subject`]: the ids, topics and retry policies of the businesses' triggers. `event`: the
//!   triggers that report changes to sellers.
//! - `apply_rules`: what each feature level has changed.
//! - `idempotency`: duplicate requests. [`secret`], `user_id`: small shared values.
//!
//! Parts that several businesses share: [`ledger`], [`payment`], [`notification`], [`redemption`] and [`review`].
//!
//! The businesses:
//!
//! - [`wallet`], the best example to follow, and [`sale`], the largest.
//! - [`gift`], with [`product`], [`gifticon`] (the formats of codes) and [`shop`]. Most of their commands are variants
//!   of [`CommandKind`] and do not use `Business`. That style is frozen, because logs store it.
//! - [`users`], [`recovery`] (for backups and restores), and [`provider_errors`] (for alarms).
//!
//! The top, which knows all businesses:
//!
//! - In `routing`, [`command`] and `registry` dispatch a command, `reply` encodes its answer, and `prefetch` lists the
//!   rows that it will read. [`results`] and [`remote`] are for the leader. They turn executors' results and
//!   cross-partition steps into commands.
//! - [`split`] has the rule by which each table is divided among new partitions.

#![expect(elided_lifetimes_in_paths, reason = "the four lifetimes of `Context` say nothing in a signature")]

pub mod gift;
pub mod gifticon;
pub mod ledger;
pub mod notification;
pub mod payment;
pub mod product;
pub mod provider_errors;
pub mod recovery;
pub mod redemption;
pub mod review;
pub mod sale;
pub mod shop;
pub mod split;
pub mod users;
pub mod wallet;

mod base;
mod routing;

pub use base::user_id::check_user_id;
pub use base::{keys, secret, subject, triggers};
pub use routing::command::{Command, CommandKind};
pub use routing::reply::Reply;
pub use routing::{command, remote, results};

use business::{Context, series};
use bytes::Bytes;
use prost::Message;
use scheduler::domain::{Domain, DomainContext, DomainError};

use routing::prefetch;
use routing::registry::BUSINESSES;

/// The businesses of commerce and of [`business`], as an extension of the scheduler's state machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllBusinesses;

impl Domain for AllBusinesses {
    fn apply(&self, cx: &mut DomainContext, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        let kind = decode_command(namespace, body)?;
        let cx = &mut Context::new(cx, namespace);
        match kind {
            // A `Reply` takes kilobytes, because it has room for every record. The commands of a `Business` do not need
            // one.
            CommandKind::Business(envelope) => Ok(BUSINESSES.apply(cx, envelope)?.encode_to_vec().into()),
            kind => Ok(command::apply(cx, kind)?.encode_to_vec().into()),
        }
    }

    fn apply_without_reply(&self, cx: &mut DomainContext, namespace: &str, body: &Bytes) -> Result<(), DomainError> {
        let kind = decode_command(namespace, body)?;
        let cx = &mut Context::new(cx, namespace);
        match kind {
            CommandKind::Business(envelope) => BUSINESSES.apply(cx, envelope).map(drop),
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

    fn on_series_work_changed(&self, cx: &mut DomainContext, namespace: &str, id: &str) -> Result<(), DomainError> {
        series::handle_changed_work(&mut Context::new(cx, namespace), id)
    }
}

fn decode_command(namespace: &str, body: &Bytes) -> Result<CommandKind, DomainError> {
    business::registry::decode_command(namespace, body, |command: Command| command.kind)
}
