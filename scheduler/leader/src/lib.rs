//! The decisions of a partition's leader: when to propose a log entry, which commands and which time it carries, and
//! what the dispatcher learns from applied entries.
//!
//! The server runs this code on its threads, and the simulation runs the same code on simulated events. The `scheduler`
//! crate defines the terms used here.
//!
//! # Invariants
//!
//! - There is no async code and no I/O, and no clock is read. A `Duration` named `now` is a reading of the caller's
//!   monotonic clock, from any origin.
//! - Entry times never decrease. Without the agreement of a majority or an operator, they advance only a little faster
//!   than the monotonic clock.
//! - The commands of a namespace are proposed in the order in which they were queued. Those of other namespaces may
//!   overtake them, and so may pauses and settings. A barrier overtakes nothing.
//! - The queue is bounded in bytes. An entry is bounded in bytes and in generation numbers.
//! - A due trigger never waits for a batch of commands to fill, or for a round.
//! - The dispatcher sees an entry's effects before the replies to the commands of that entry.
//!
//! # Modules, in reading order
//!
//! 1. [`entry`] encodes commands into a log entry.
//! 2. [`queue`] batches waiting commands, and decides when to propose the next entry.
//! 3. [`rounds`] makes the partitions of a node propose together.
//! 4. [`time_rules`] chooses the time of an entry, and guards against wrong clocks.
//! 5. [`due_times`] updates the timing wheel from applied entries, and finds the next due time.
//! 6. [`driver`] passes applied entries and replies to the dispatcher.
//! 7. [`rows`] gives the dispatcher read access to the store.
//! 8. [`room`] limits one owner's part of a shared pool, such as the queue.
//! 9. [`failing`] lists the triggers that keep failing, so that they can be reported.

pub mod driver;
pub mod due_times;
pub mod entry;
pub mod failing;
pub mod queue;
pub mod room;
pub mod rounds;
pub mod rows;
pub mod time_rules;
