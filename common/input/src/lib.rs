//! Parsing and normalization of text that people type, paste or save in files. The server, its pages, the command line
//! and executors share this crate.
//!
//! # Invariants
//!
//! - Input is normalized only if it has a single meaning. Ambiguous input is rejected, never guessed.
//! - Normalizing text a second time changes nothing, because a forwarded call is normalized again.
//! - The state machine never calls this crate. Its Unicode and time zone tables differ between builds, so replicas
//!   would diverge.
//!
//! # Modules, in reading order
//!
//! - [`text`]: Unicode normalization and character counts, which most other modules build on.
//! - [`number`], [`contact`], [`mod@link`]: amounts, phone numbers, e-mail addresses and the URLs of gifts.
//! - [`time`], [`duration`]: the strict time formats of the API.
//! - [`date_formats`]: the many date formats of spreadsheets, for imports.
//! - [`lunar`], [`lunar_formats`]: the Korean lunar calendar, and its dates as people type them.
//! - [`rrule`]: recurrence rules, for series and iCalendar files.
//! - [`mod@file`]: text encodings.
//! - [`environment`]: environment variables.
//! - [`key_file`]: the lines of payload keys and gift keys.

pub mod contact;
pub mod date_formats;
pub mod duration;
pub mod environment;
pub mod file;
pub mod key_file;
pub mod link;
pub mod lunar;
pub mod lunar_formats;
pub mod number;
pub mod rrule;
pub mod text;
pub mod time;
