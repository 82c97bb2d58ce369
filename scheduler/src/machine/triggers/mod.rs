//! The commands about single triggers.

pub(crate) mod abort;
pub(crate) mod cancel;
pub(crate) mod conditions;
pub(crate) mod dead_letter;
pub(crate) mod end;
pub(crate) mod fast_path;
pub(crate) mod outcome;
pub(crate) mod redact;
pub(crate) mod reschedule;
pub(crate) mod restart;
pub(crate) mod retry_now;
pub(crate) mod schedule;
pub(crate) mod target;
pub(crate) mod transact;
