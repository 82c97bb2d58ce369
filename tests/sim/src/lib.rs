//! A deterministic simulation of a cluster with one or three partitions, and of its callers and executors.
//!
//! A run chooses its settings from a seed, generates load and faults, heals all faults, waits until the cluster has
//! settled, and passes the recorded history to the `checkers` crate.
//!
//! The real code under test is the state machine, wheel and dispatcher of `scheduler`; the queue, time rules and
//! dispatcher driver of `leader`; the business domains; the engine of `executor`; and the retry and routing rules of
//! `client`. Consensus is either a simplified Raft or the real openraft. Disks, clocks, the network, processes and the
//! server's threads are simulated.
//!
//! # Invariants
//!
//! - The same seed gives the same run, to the byte. A run uses one thread and must not depend on a real clock, a memory
//!   address or the order of a hash map.
//! - A sweep over many seeds fails if it has covered too few situations.
//! - Every injected bug must be detected by one of the checkers that [`bugs`] lists for it.
//!
//! # Modules, in reading order
//!
//! | modules | purpose |
//! |---|---|
//! | [`sweep`], [`bugs`] | runs over many seeds, and injected bugs |
//! | [`run`], [`partitions`] | the phases of one run, and the event loop over all partitions |
//! | [`audit`] | the final checks |
//! | [`world`] | one partition: its nodes, workloads and faults |
//! | [`coverage`], [`delivery_rate`], [`digest`] | the records that the checks need |
//! | [`swarm`] | the random settings of a run |
//! | [`clock`], [`net`], [`disk`] | the simulated environment |
//! | [`events`], [`rng`] | virtual time and random numbers |

pub mod audit;
pub mod bugs;
pub mod clock;
pub mod coverage;
pub mod delivery_rate;
pub mod digest;
pub mod disk;
pub mod events;
pub mod net;
pub mod partitions;
pub mod rng;
pub mod run;
pub mod swarm;
pub mod sweep;
pub mod world;

/// With glibc's allocator, a run spends a sixth of its time on allocations. Declared here, it also applies to the
/// tests.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
