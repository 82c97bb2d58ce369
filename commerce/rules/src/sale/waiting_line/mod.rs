//! The waiting line of a sale, which limits how many users can order at a time.
//!
//! A user's entry in the line is a *place*. When there is room, the next waiting user gets an *offer* to enter.
//!
//! ```text
//! join --> WAITING --takes the offer--> ACTIVE --order is complete--> COMPLETED
//!             `--leaves--> EXPIRED <--leaves, or time is up--'
//! ```
//!
//! If the line allows it, an ACTIVE place whose time is up *rejoins*: it waits again, at the end of the line.
//!
//! `line` has the rules, `line_record` the stored records, and `departures` the queue numbers of users who left before
//! they were admitted.

pub(crate) mod departures;
pub(crate) mod line;
pub(crate) mod line_record;
