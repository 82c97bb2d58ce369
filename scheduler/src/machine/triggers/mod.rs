//! The commands about single triggers. Most modules are named for their command. The others are:
//!
//! - `abort`: cancels a trigger even if it has fired.
//! - `conditions`: a Schedule that keeps, replaces or restarts the trigger that has its id.
//! - `deadline`: ends a trigger whose next delivery would be too late.
//! - `end`: ends a trigger individually, instead of in a run.
//! - `fast_path`: applies common Schedule commands directly from their encoded bytes.
//! - `outcome`: completes, retries or dead-letters a trigger.
//! - `redact`: removes personal data from a trigger's row, for a business.
//! - `restart`: frees the id of an ended trigger before its retention is over.
//! - `successor`: ends a trigger that another replaces, and passes its failures on.
//! - `taken_id`: rejects a Schedule whose id belongs to an ended trigger, or to one in another topic.
//! - `target`: finds the trigger that a command names, and checks that the command may change it.

pub(crate) mod abort;
pub(crate) mod cancel;
pub(crate) mod conditions;
pub(crate) mod dead_letter;
pub(crate) mod deadline;
pub(crate) mod end;
pub(crate) mod fast_path;
pub(crate) mod outcome;
pub(crate) mod postpone_retry;
pub(crate) mod redact;
pub(crate) mod reschedule;
pub(crate) mod restart;
pub(crate) mod retry_now;
pub(crate) mod schedule;
pub(crate) mod successor;
mod taken_id;
pub(crate) mod target;
pub(crate) mod transact;
