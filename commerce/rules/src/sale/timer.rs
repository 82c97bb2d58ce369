//! Commands of sales that the node applies later.

use business::{BusinessCommand, Context};
use scheduler::domain::DomainError;
use scheduler::time::Timestamp;

use super::SaleBusiness;
use super::command::{Command, CommandKind};
use crate::base::triggers::{self, Purpose};

/// Schedules a command, and returns the id of its trigger. `subject` is the part of that id that names the sale or
/// order.
pub(super) fn schedule_command(
    cx: &mut Context,
    subject: &str,
    purpose: Purpose,
    due_ms: u64,
    kind: CommandKind,
) -> Result<String, DomainError> {
    let payload = BusinessCommand::wrap::<SaleBusiness>(&Command { kind: Some(kind) }).encode_as_log_command();
    triggers::schedule_command_to_apply(cx, subject, purpose, Timestamp::from_millis(due_ms), payload)
}
