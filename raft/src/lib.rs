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
//! - A **lane** is one of the four kinds of connection to a peer: log, control, snapshot or query.
//! - A **founder** is an initial member of the cluster. A **hint** is a leader's announcement of itself and its
//!   group's members. A **scrub** removes deleted data from the files on disk.
//!
//! # Invariants
//!
//! - Votes and entries are synced before they are acknowledged. A failed write or sync of the log is never retried, and
//!   the process must exit ([`Node::watch_fatal_error`]).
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
//! COUNTERS             how far the directory of each node has advanced, to detect older copies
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
//! Each module imports only those that come after it, apart from the test support.
//!
//! 1. Offline tools: [`restore`], [`backup`] and [`verify`].
//! 2. [`node`]: the API of a node, and its tasks. `running` starts and stops it, `host` is its shared state, and
//!    `admin` handles the requests of other nodes. `leaders` chooses the leaders, and `cluster` changes the members.
//!    `supervisor`, `purge`, `skip` and [`scrub`] maintain its replicas.
//! 3. `net`: the lanes to peers, and the transfer of snapshots. `identity`: the owner of the data directory.
//! 4. [`group`]: the API of one group, with or without a replica on this node.
//! 5. `replica`: one running replica. It applies entries to its rows, and tracks its lag and the copies that it sends.
//!    The timeouts, the lease and the rules of elections are in the crate `raft_tuning`.
//! 6. [`metrics`](mod@metrics), and [`machine`]: the interface of the state machine.
//! 7. Storage: [`log`](mod@log) (the shared log), [`store`] (a group's rows) and `files` (small files).
//! 8. Shared by all: `wire` (peer messages), `status`, [`error`](mod@error), [`types`] and `runtime` (tasks, timers).
//! 9. Test support: [`crash`] (crash points), `fuzzing` and `golden`.

pub mod backup;
pub mod crash;
pub mod error;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
pub mod group;
mod identity;
pub mod log;
pub mod machine;
pub mod metrics;
mod net;
pub mod node;
mod replica;
pub mod restore;
mod runtime;
mod status;
pub mod store;
pub mod types;
pub mod verify;
mod wire;

pub use error::{Error, GroupChangeError, Halt, PeerCallError, ProposeError, ReadError, StoreError};
pub use files::write_atomically;
pub use group::placement::Placement;
pub use group::{AppliedProposal, Group, PendingProposal};
pub use log::LogConfig;
pub use machine::{CommittedEntry, StateMachine};
pub use net::handshake_check::HandshakeCheck;
pub use net::transport::{AcceptedConnection, Connection, PlainTcp, Transport};
pub use node::{CallHandler, CheckpointConfig, Config, Node, Timing, scrub};
pub use raft_tuning::fitness;
pub use replica::copies::CopyStatus;
pub use runtime::concurrent;
pub use status::{GroupStatus, Health, Leadership, ReplicaStatus};
pub use store::{Batch, CompactionFilter, InMemoryRows, ReadRows, Snapshot, Store, StoreConfig};
pub use types::{Leader, Member};
