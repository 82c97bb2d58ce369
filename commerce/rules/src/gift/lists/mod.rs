//! Queries for gifts (`read`), and the indexes that they use. `backfill` brings older gifts and their index rows up to
//! date with a feature level.

pub(crate) mod backfill;
pub(crate) mod backfill_progress;
pub(crate) mod manual_review;
pub(crate) mod phone_index;
pub(crate) mod read;
pub(crate) mod time_index;
