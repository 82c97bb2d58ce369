//! Items that are public only for `commerce_handlers` and the program `bosingak-executor`, not for applications.

pub use crate::delivery::time_or_epoch;
pub use crate::handlers::http::signature::parse_signing_keys;
pub use crate::handlers::http::statuses::ErrorStatusSet;
pub use crate::outcome::{INTERRUPTED_REASON, truncate_chars};
