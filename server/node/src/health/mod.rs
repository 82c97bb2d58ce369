//! The health of the cluster: `report` collects it from all nodes, and `alarms`, `warnings` and `drain` evaluate it.
//!
//! - `sentences` has the English text of each kind of alarm, and `runbooks` its section of the manual.
//! - `drain` checks that the partitions keep committing without a node.
//! - `placement` warns about badly placed replicas, and `initial_members` about nodes that could bootstrap a second
//!   cluster. `topic_limits` raises the alarm for limits that can stall a topic while a partition has no leader.
//! - `forwarding` probes the client ports of the other nodes, and `replica_progress` measures their replicas' lag.
//! - `missing_keys` finds the gift and payload keys that only other nodes have.
//! - `open_parents` finds the parent triggers that cannot fire, because their list of children was never closed.
//! - `overload` names the namespace that overloads the cluster, and `full_disk` the one that fills a disk.
//! - `watch` logs alarms, and notifies the operators of one that lasts. `episodes` finds the start and the end of each
//!   alarm.

pub mod alarms;
pub mod drain;
mod episodes;
pub mod forwarding;
mod full_disk;
pub mod initial_members;
pub(crate) mod missing_keys;
pub mod open_parents;
pub mod overload;
pub mod placement;
mod replica_progress;
pub mod report;
mod runbooks;
pub mod sentences;
mod topic_limits;
pub mod warnings;
pub(crate) mod watch;
