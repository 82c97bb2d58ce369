//! What the handlers of commerce and the flags of the program need, and applications do not.

pub use crate::delivery::time_or_epoch;
pub use crate::handlers::http::signature::parse_signing_keys;
pub use crate::handlers::http::statuses::ErrorStatusSet;
pub use crate::outcome::{INTERRUPTED_REASON, truncate_chars};
