//! Chaos tests on real processes. Three or more `bosingakd` nodes, each with its own network namespace and disk,
//! serve triggers, gifts and sales while a nemesis injects one fault after another.
//!
//! Every fault is injected, held for a while, and healed. At the end, the checkers verify the history that callers and
//! executors recorded. If a listed fault was never injected, the verdict is NOT PROVEN.
//!
//! Modules, in reading order:
//!
//! - [`arguments`], [`run`], [`outcome`]: the command line, the phases of a run, and its verdict.
//! - [`faults`], [`nemesis`]: the list of faults, and their injection.
//! - [`probes`], [`findings`]: the writes and the results of the checker of status and drain.
//! - [`workload`], [`links`], [`gifts`], [`sales`]: the load.
//! - [`providers`], [`hang`]: the providers that a run has, and the one that hangs.
//! - [`review`]: gifts and orders that must recover without a person, or raise an alarm.
//! - [`environment`]: the network, disk, clock and log of each node.
//! - [`leftovers`]: the final check of the data directories.
//! - [`sick_node`], [`sickness`]: a separate run, which bounds the pauses while one node is sick, and its faults.
//! - [`drill`]: runbook drills, which use a separate cluster on loopback.

pub mod arguments;
pub mod drill;
pub mod environment;
pub mod faults;
pub mod findings;
pub mod gifts;
pub mod hang;
pub mod leftovers;
pub mod links;
pub mod nemesis;
pub mod outcome;
pub mod probes;
pub mod providers;
pub mod review;
pub mod run;
pub mod sales;
pub mod sick_node;
pub mod sickness;
pub mod workload;
