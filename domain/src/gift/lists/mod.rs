//! Queries for gifts, and the indexes that they use.

pub(crate) mod attention;
pub(crate) mod backfill;
pub(crate) mod phone_index;
pub(crate) mod progress;
pub(crate) mod read;
pub(crate) mod time_index;
