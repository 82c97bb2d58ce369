//! *Businesses* are rules that keep their own rows in the replicated state machine, beside its triggers. This crate has
//! their foundation, and the businesses of the scheduler itself. [`SchedulingBusinesses`] plugs those into the
//! scheduler.
//!
//! # Invariants
//!
//! - Apply is deterministic: no I/O, asynchrony, clock, randomness or hash-map order. Random and looked-up values
//!   (secrets, local times) are produced before proposing and travel in the command.
//! - A command and the triggers that it schedules or cancels are atomic. A rejected command changes nothing.
//! - Stored bytes keep their meaning: field numbers, table tags, and the texts of events and replies. A rule changes
//!   only with a new feature level.
//!
//! # Modules, in reading order
//!
//! - In `base`, the trait [`Business`], and the [`Context`] through which a command uses rows and [`triggers`].
//! - [`keys`] and [`stored`]: the layout of keys and values. [`refusal`]: why a command was rejected.
//! - [`expectation`]: the rule that an invalid field broke.
//! - [`tag_id`] (ids that serve as a `{tag}`) and [`text`]: small shared values.
//! - The businesses: [`audit`], [`shifts`] (recent bulk moves of due times), [`debounce`], and [`series`] with
//!   [`calendar`].
//! - [`registry`] dispatches a command. [`split`] has the rule by which each table is divided among new partitions.
//!
//! # Terms
//!
//! - *Apply* is the code that every replica runs for a command in the log. *The server* is the code that builds the
//!   command, before it is proposed.
//! - A command's *generation* ([`Context::generation`]) is a number that is unique in its partition, and grows with the
//!   log. Records use it as their version.
//! - A time in a `u64` is replicated time, in milliseconds since 1970.
//! - Feature level N came with release 0.N.0, so `LEVEL_0_4` is level 4. `apply_rules` names what each has changed.
//! - `injected_bugs::is_enabled(Bug::...)` guards a bug that tests inject, to prove that their checks find it.

#![expect(elided_lifetimes_in_paths, reason = "the four lifetimes of `Context` say nothing in a signature")]

pub mod audit;
pub mod calendar;
pub mod debounce;
pub mod registry;
pub mod series;
pub mod shifts;
pub mod split;

mod base;

pub use base::business::{Business, BusinessCommand, BusinessReply, CommandOutcome};
pub use base::context::Context;
pub use base::refusal::{Detail, Reason, Refusal};
pub use base::{expectation, keys, refusal, stored, tag_id, text, triggers};

use bytes::Bytes;
use prost::Message;
use scheduler::domain::{Domain, DomainContext, DomainError};

use base::business::LogCommand;
use registry::Registry;

/// The businesses of this crate, and no others. A command of another business halts the replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchedulingBusinesses;

impl Domain for SchedulingBusinesses {
    fn apply(&self, cx: &mut DomainContext, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        let envelope = registry::decode_command(namespace, body, |command: LogCommand| command.envelope)?;
        Ok(Registry(&[]).apply(&mut Context::new(cx, namespace), envelope)?.encode_to_vec().into())
    }

    fn on_dead_letter(&self, cx: &mut DomainContext, namespace: &str, id: &str) -> Result<(), DomainError> {
        series::replace_dead_lettered_timer(&mut Context::for_dead_letter(cx, namespace), id)
    }

    fn on_series_work_changed(&self, cx: &mut DomainContext, namespace: &str, id: &str) -> Result<(), DomainError> {
        series::handle_changed_work(&mut Context::new(cx, namespace), id)
    }
}
