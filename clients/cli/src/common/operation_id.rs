//! The idempotency key of an operator's charge, refund, debit or payout.

use clap::builder::NonEmptyStringValueParser;

use crate::common::output::{Format, warn};
use crate::common::table::escape_controls;

/// The option `--id`. It has no default, because only the operator knows whether a second command with the same amount
/// is a retry or a new case.
#[derive(clap::Args, Debug)]
pub struct RequestIdOption {
    /// Your id for this operation, such as a case number. A retry with the same id moves no more money.
    // An empty id is rejected: the client would replace it with a new one, and a retry would move the money again.
    #[arg(long = "id", alias = "request-id", value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    pub request_id: String,
}

/// Warns that this id was used before. `effect` names the effect of the first use, such as "refunded".
pub fn warn_of_reused_id(format: Format, id: &str, effect: &str) {
    warn(format, &format!("the id {} was used before, so nothing more was {effect}", escape_controls(id)));
}
