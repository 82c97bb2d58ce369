//! Commands of sales that the node applies later.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::Sales;
use super::command::{Command, Kind};
use crate::business::Own;
use crate::command;
use crate::context::Context;
use crate::triggers::{self, Purpose};

/// Schedules a command, and answers the id of its trigger.
pub(super) fn set(
    cx: &mut Context<'_, '_, '_, '_>,
    subject: &str,
    purpose: Purpose,
    due: u64,
    kind: Kind,
) -> Result<String, DomainError> {
    let own = Own::of::<Sales>(&Command { kind: Some(kind) });
    let payload = command::Command { kind: Some(command::Kind::Own(own)) }.encode_to_vec();
    triggers::plan_internal(cx, subject, purpose, Timestamp::from_millis(due), payload)
}
