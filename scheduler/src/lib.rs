//! The deterministic core of Bosingak: the replicated state machine that stores and fires triggers, and the dispatcher
//! that assigns fired triggers to executors.
//!
//! # Terms
//!
//! - A **partition** is one Raft group. Its state is a set of **rows** in an ordered key-value store.
//! - The **watermark** is the time of the latest applied entry. It is also called replicated time.
//! - A **lane** holds the triggers of one topic and class (high, normal, low, retry or dead). A trigger's **position**
//!   in its lane is its due time and its **generation** (its version).
//! - A lane has three **marks**. Everything before the **floor** has ended. Everything before **forgotten** is past its
//!   retention. In a paused or rate-limited lane, nothing after **released** has fired.
//! - A **fire record** stores which entry advanced the watermark to a given time. Receipts are derived from it.
//! - A **run** stores many successful first attempts in one row. Any other trigger ends **individually**, and gets a
//!   history row.
//! - The **sweep** deletes expired rows, a bounded number per entry.
//!
//! # Invariants
//!
//! - There is no async code and no I/O. Nothing depends on a clock, a random number or the order of a hash map. Times
//!   are arguments, rows are read through [`store::Read`], and changes are returned as [`store::Write`]s.
//! - Replicas that applied the same entries hold identical rows, except for invisible id rows that a compaction may
//!   drop ([`retention`]).
//! - An entry is applied, or it halts the replica. It is never skipped, and a rejected command writes nothing.
//! - The watermark never goes back. A trigger has fired if and only if it is due at or before the watermark and is not
//!   after its lane's released mark. Firing writes nothing per trigger.
//! - The first success of a generation wins, so a trigger completes once even if it is delivered several times.
//! - Visibility depends on replicated time, not on whether the sweep or a compaction has run.
//! - Released key tags and field numbers keep their meaning. Behaviour changes only with the feature level of the log
//!   ([`upgrade`]).
//!
//! # Modules, in reading order
//!
//! 1. Basic types: [`time`], [`lane`], and the log's [`command`]s with their [`reply`] types. [`run_codec`] packs many
//!    successes into one command. [`sealed`] recognises encrypted payloads.
//! 2. Storage: the [`store`] interface, its test implementation [`memory`], the layout of [`keys`] and values
//!    ([`record`]), and the [`overlay`] that buffers writes. `sparse` reads many small ranges efficiently.
//! 3. State: `trigger_state` derives a trigger's state from its rows, and [`read`] has the queries. [`Topics`] and
//!    `cache` keep frequently used data in memory.
//! 4. The state [`machine`], with a file per command. It uses [`retry`] for backoff, [`domain`] to call business
//!    domains, and [`upgrade`] for feature levels. [`retention`] is the compaction filter, and [`erasure`] records
//!    when personal data was removed.
//! 5. Timing: the [`wheel`] counts what is due when, and [`forecast`] summarises it for operators.
//! 6. Delivery: the [`dispatcher`], which runs only on the leader. [`shares`] divides the limits of topics among the
//!    partitions.
//! 7. Checks: [`verify`] checks a partition's rows for consistency. `planted` injects bugs for the simulation,
//!    `fuzzing` has the fuzz targets, and `golden` tests the stored formats.
//! 8. Restores: [`split`] divides a partition's rows among new partitions.

mod cache;
pub mod command;
pub mod dispatcher;
pub mod domain;
pub mod erasure;
pub mod forecast;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
pub mod keys;
pub mod lane;
pub mod machine;
pub mod memory;
pub mod overlay;
#[doc(hidden)]
pub mod planted;
pub mod read;
pub mod record;
pub mod reply;
pub mod retention;
pub mod retry;
pub mod run_codec;
pub mod sealed;
pub mod shares;
mod sparse;
pub mod split;
pub mod store;
pub mod time;
mod topics;
mod trigger_state;
pub mod upgrade;
pub mod verify;
pub mod wheel;

pub use topics::Topics;
