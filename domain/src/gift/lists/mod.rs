//! Queries for gifts, and the indexes that they use.

pub(crate) mod backfill;
pub(crate) mod backfill_progress;
pub(crate) mod manual_review;
pub(crate) mod phone_index;
pub(crate) mod read;
pub(crate) mod time_index;
