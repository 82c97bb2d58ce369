//! Commands of sales that the node applies later.

use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::Sales;
use super::command::{Command, Kind};
use crate::base::business::BusinessCommand;
use crate::base::context::Context;
use crate::base::triggers::{self, Purpose};

/// Schedules a command, and returns the id of its trigger. `subject` is the part of that id that names the sale or
/// order.
pub(super) fn schedule(
    cx: &mut Context,
    subject: &str,
    purpose: Purpose,
    due: u64,
    kind: Kind,
) -> Result<String, DomainError> {
    let payload = BusinessCommand::wrap::<Sales>(&Command { kind: Some(kind) }).to_log_command();
    triggers::schedule_internal_command(cx, subject, purpose, Timestamp::from_millis(due), payload)
}
