//! Multi-Raft on top of openraft: many groups in one process, which share one log and the connections to each peer.
//! Each group keeps its rows in its own RocksDB store.
//!
//! A [`Node`] opens a data directory and runs its [`Group`]s. A group commits entries of opaque bytes and passes them,
//! in order, to a [`StateMachine`], which returns a reply and the rows to write. This crate knows nothing of triggers.
//!
//! # Terms
//!
//! - A **group** replicates one partition. A **replica** is one node's copy of it, and its **core** is the openraft
//!   task.
//! - A **checkpoint** is a flush of the rows, after which older log entries can be purged. It is also the name of a
//!   hard-linked copy of the rows, made for a backup or to send as a **snapshot**.
//! - A **rebuild** reopens a replica whose core died. A **halt** stops a replica that cannot apply or read its data.
//! - In a **placed** cluster, a partition has replicas on only some nodes. Partition 0 has one on every node, and those
//!   that do not vote are **learners**.
//! - A **lane** is one of the three kinds of connection to a peer: log, control or snapshot.
//!
//! # Invariants
//!
//! - Votes and entries are synced before they are acknowledged. A failed write or sync of the log is never retried, and
//!   the process must exit ([`Node::fatal`]).
//! - Rows and the applied index are written in one batch, and replies are sent after it.
//! - Stores have no write-ahead log. A crash returns a store to its last flush, and the Raft log replays the rest. So
//!   the log is purged only up to a durable checkpoint.
//! - A replica that lost its votes or acknowledged entries never rejoins under its old id. Replica ids are not reused,
//!   and an incomplete or damaged data directory is rejected.
//! - A replica is deleted only after its group's leader has confirmed that it is not a member.
//! - Only one thread at a time applies entries to a store.
//! - A replica halts at an entry that it cannot apply. Only an operator can skip it ([`Node::skip_entry`]).
//! - A leader's lease starts when an acknowledged request was sent, and ends before any follower may vote for another
//!   candidate, provided that no follower's clock runs more than 50% faster than the leader's. Starting a leadership
//!   transfer ends the lease at once.
//! - Disk and wire formats are this crate's own, so upgrading openraft cannot change them. Golden files in
//!   `tests/golden` pin them.
//!
//! # Data directory
//!
//! ```text
//! NODE                 format, node id, partition count and cluster name
//! CLUSTER              the random id of the cluster
//! CONFLICT             present if another cluster has counted this node as its member
//! HEARD                the replicas that this node has had contact with
//! LOCK                 locked while a node runs
//! log/segment-N.log    the log of all groups
//! state/P/CURRENT      the replica of partition P, and its rows directory
//! state/P/rows-N/      the RocksDB store
//! state/P/SKIPPED      entries that an operator has skipped
//! state/P/SCRUBBED     how far its log and checkpoints are free of erased data
//! state/P/incoming/    a snapshot being received
//! state/P/outgoing/    checkpoints being sent or backed up
//! ```
//!
//! # Modules, in reading order
//!
//! 1. The API: [`machine`], [`node`], [`group`], `status`, [`error`](mod@error), [`types`].
//! 2. Storage: [`log`](mod@log) (the shared log), [`store`] (a group's rows), `identity` (the directory's owner),
//!    `checksummed` (lines of small files).
//! 3. One replica: `replica` (start, stop and voting), `gate` (calls into its core), `adapter` and `apply` (from
//!    committed entries to rows), `progress` (its checkpoints), `copies` (the snapshots that it sends), `purge` (when
//!    to cut the log), `supervisor` (rebuilds and halts).
//! 4. The node: `running` (start and shutdown), `host` (shared state), `threads` (its runtime), `ticker` (aligned
//!    timers), `budgets` (each store's memory and files), [`metrics`](mod@metrics).
//! 5. Peers: `net` (lanes and snapshot transfer), `wire` (messages), `admin` (requests between nodes), `addresses`
//!    (nodes that moved).
//! 6. Leadership: `acks`, `lease` and `barrier` (leases and linearizable reads), `contact` and `elections` (detecting a
//!    dead leader), `balance` (transfer and drain), `spread` (even leaders in a placed cluster), `lag` (replicas that
//!    are behind). The timeouts are in the crate `raft-tuning`.
//! 7. Membership: `founding` (bootstrap), `cluster_id` (telling clusters apart),
//!    `membership` (adding and removing nodes), `placement` and `hints` (where the
//!    replicas and leaders are), `moves` (moving replicas), `stale` (deleting those that missed their removal),
//!    `removal` (a node that missed its own).
//! 8. Operations: [`backup`], [`restore`], [`verify`], [`scrub`] (removing erased data from the files), `skip` and
//!    `skipped` (skipping an entry).
//! 9. Test support: [`crash`] (crash points), `fuzzing`, `golden`.

mod acks;
mod adapter;
mod addresses;
mod admin;
mod apply;
pub mod backup;
mod balance;
mod barrier;
mod budgets;
mod checksummed;
mod cluster_id;
mod contact;
mod copies;
pub mod crash;
mod elections;
pub mod error;
mod founding;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod gate;
#[cfg(test)]
mod golden;
pub mod group;
mod hints;
mod host;
mod identity;
mod lag;
mod lease;
pub mod log;
pub mod machine;
mod membership;
pub mod metrics;
mod moves;
mod net;
pub mod node;
mod placement;
mod progress;
mod purge;
mod removal;
mod replica;
pub mod restore;
mod running;
pub mod scrub;
mod skip;
mod skipped;
mod spread;
mod stale;
mod status;
pub mod store;
mod supervisor;
mod threads;
mod ticker;
pub mod types;
pub mod verify;
mod wire;

pub use copies::CopyStatus;
pub use error::{CallError, ChangeError, Error, ProposeError, ReadError, StoreError};
pub use group::{Group, Leader, Leadership, Pending, Proposed};
pub use log::LogConfig;
pub use machine::{Committed, CompactionFilter, Halt, StateMachine};
pub use net::admission::Admission;
pub use net::transport::{Accepted, Connection, Plain, Transport};
pub use node::{CallHandler, Checkpoints, Config, Node, Timing};
pub use placement::Placement;
pub use status::{GroupStatus, Health, ReplicaStatus};
pub use store::{Batch, InMemory, ReadRows, Snapshot, Store, StoreConfig};
pub use types::Member;
