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
//! | [`run`], [`swarm`] | the phases of one run, and its random settings |
//! | [`partitions`], [`world`] | the event loop over all partitions, and the state of one |
//! | [`events`], [`rng`] | virtual time and random numbers |
//! | [`clock`], [`net`], [`streams`], [`disk`] | the simulated environment |
//! | [`node`] | a replica: apply, checkpoints, crashes and restarts |
//! | [`log`], [`openraft`](mod@openraft) | the two consensus implementations |
//! | [`proposer`], [`dispatch`], [`steps`], [`wire`] | replacements for the server's tasks, threads and conversions |
//! | [`caller`], [`worker`] | the load: callers and executors |
//! | [`nemesis`] | fault injection and healing |
//! | [`gifts`], [`sales`], [`topics`], [`upgrade`] | additional workloads in some seeds |
//! | [`audit`], [`handovers`], [`delivery_rate`], [`digest`] | the checks, and the records that they need |
//! | [`sweep`], [`coverage`], [`bugs`] | runs over many seeds, their coverage, and injected bugs |

pub mod audit;
pub mod bugs;
pub mod caller;
pub mod clock;
pub mod coverage;
pub mod delivery_rate;
pub mod digest;
pub mod disk;
pub mod dispatch;
pub mod events;
pub mod gifts;
pub mod handovers;
pub mod log;
pub mod nemesis;
pub mod net;
pub mod node;
pub mod openraft;
pub mod partitions;
pub mod proposer;
pub mod rng;
pub mod run;
pub mod sales;
pub mod steps;
pub mod streams;
pub mod swarm;
pub mod sweep;
pub mod topics;
pub mod upgrade;
pub mod wire;
pub mod worker;
pub mod world;

/// With glibc's allocator, a run spends a sixth of its time on allocations. Declared here, it also applies to the tests.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
