//! The state that is derived from rows.
//!
//! - `trigger_state`: the state of one trigger, from its rows and the watermark.
//! - `topics`: an in-memory copy of the topics and their lane marks.
//! - `cache`: in-memory summaries that save apply from reading the store, such as which ids are unused.

pub(crate) mod cache;
pub(crate) mod topics;
pub(crate) mod trigger_state;
