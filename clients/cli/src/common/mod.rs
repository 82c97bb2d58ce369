//! Code that all commands share: the connection, failures, output, and the parsing of arguments. It imports no command.
//!
//! - `format` has the values of `--output`, and `global` the options that every command takes.
//! - `lookup` explains an empty result.
//! - `omissions` finds the settings that a create-or-replace command (`put`) would remove or reset.
//! - `operation_id` is the idempotency key of an operator's refund, debit or payout.
//! - `option_names` translates the API's field names in an error into the command's options.
//! - `text_fit` fits text into a narrow terminal.
//! - `when` parses due times and other time arguments.

mod confirm;
mod context;
pub mod duration;
pub mod failure;
pub mod format;
pub mod global;
pub mod json;
pub mod lookup;
pub mod money;
pub mod omissions;
pub mod operation_id;
pub mod option_names;
pub mod output;
pub mod paging;
mod plural;
pub mod private_file;
pub mod table;
pub mod text_file;
pub mod text_fit;
pub mod timestamp;
pub mod when;

pub use confirm::ConfirmOption;
pub use context::Context;
pub use plural::plural;
