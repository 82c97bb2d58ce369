//! The deterministic core of Bosingak: the replicated state machine that stores and fires triggers, and the dispatcher
//! that assigns fired triggers to executors.
//!
//! # Terms
//!
//! - A **partition** is one Raft group. Its state is a set of **rows** in an ordered key-value store.
//! - The **watermark** is the time of the latest applied entry. It is also called replicated time.
//! - A **lane** holds the triggers of one topic and class (a priority, its retries, dead or blocked). A trigger's
//!   **position** in its lane is its due time and its **generation** (its version). [`lane`] has a picture.
//! - A trigger has two rows: the **trigger row** at its position has its content, and the **id row** points to it.
//! - A lane has three **marks**. Everything before the **floor** has ended. Everything before the **retention floor**
//!   is past its retention. In a paused or rate-limited lane, nothing after the **released mark** has fired.
//! - A **fire record** stores which entry advanced the watermark to a given time.
//! - A **receipt** is the reply about one trigger: its state, and the log index and time at which that was decided.
//! - A **run** stores many successful first attempts in one row. Any other trigger ends **individually**, and gets a
//!   history row.
//! - The **sweep** deletes expired rows, a bounded number per entry.
//!
//! # Invariants
//!
//! - There is no async code and no I/O. Nothing depends on a clock, a random number or the order of a hash map. Times
//!   are arguments, rows are read through [`store::Read`], and changes are returned as [`store::Write`]s.
//! - Replicas that applied the same entries hold identical rows, except for invisible id rows that a compaction may
//!   drop ([`record::retention`]).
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
//! 1. Basic types: [`time`], [`lane`], and the log's [`command`]s with their [`reply`] types.
//! 2. Storage: the [`store`] interface, its test implementation [`memory`], the layout of [`keys`] and values
//!    ([`record`]), and the [`overlay`] that buffers writes. [`record::retention`] is the compaction filter.
//! 3. State: `state` derives a trigger's state from its rows, and keeps [`Topics`] and other frequently used data in
//!    memory. [`read`] has the queries.
//! 4. The state [`machine`], with a file per command. It calls business domains through [`domain`], and uses
//!    [`upgrade`] for feature levels and their named rules.
//! 5. Timing: the [`wheel`] counts what is due when, and [`wheel::forecast`] summarises it for operators.
//! 6. Delivery: the [`dispatcher`], which runs only on the leader. [`shares`] divides the limits of topics among the
//!    partitions.
//! 7. Checks: [`verify`] checks a partition's rows for consistency. `injected_bugs` has the bugs that the simulation
//!    must find, `fuzzing` has the fuzz targets, and `golden` tests the stored formats.
//! 8. Restores: [`split`] divides a partition's rows among new partitions.

pub mod command;
pub mod dispatcher;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
#[doc(hidden)]
pub mod injected_bugs;
pub mod keys;
pub mod lane;
pub mod machine;
pub mod memory;
pub mod overlay;
pub mod read;
pub mod record;
pub mod reply;
pub mod shares;
pub mod split;
mod state;
pub mod store;
pub mod time;
pub mod upgrade;
pub mod verify;
pub mod wheel;

pub use machine::domain;
pub use state::topics::Topics;
