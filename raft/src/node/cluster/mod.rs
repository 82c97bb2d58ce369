//! The members of the cluster and of its Raft groups: bootstrap (`founding`), additions, moves and removals.
//!
//! `addresses` handles changes of a member's address. `placement` tracks which nodes have the replicas of each
//! partition. `old_copy` stops a node that runs on an older copy of its data directory. `stale` deletes replicas that
//! are not members of their group.

pub(crate) mod addresses;
pub(crate) mod cluster_id;
pub(crate) mod founding;
pub(crate) mod membership;
pub(crate) mod moves;
pub(crate) mod old_copy;
pub(crate) mod placement;
pub(crate) mod removal;
pub(crate) mod stale;
