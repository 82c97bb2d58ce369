//! The id with which an operator's refund, debit or payout counts once.

use clap::builder::NonEmptyStringValueParser;

use crate::common::output::{Format, warn};
use crate::common::table::clean;

/// `--id`. It has no default: only the operator knows whether the same amount again is a retry or a second case.
#[derive(clap::Args, Debug)]
pub struct OperationId {
    /// Your id of this operation, such as a case number. A repeat with the same id moves no more money.
    // The client would replace an empty id with a new one.
    #[arg(long = "id", alias = "request-id", value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    pub request_id: String,
}

/// Warns that a command with this id was a repeat. `done` is what it did the first time, such as "refunded".
pub fn warn_of_repeat(format: Format, id: &str, done: &str) {
    warn(format, &format!("the id {} was used before, so nothing more was {done}", clean(id)));
}
