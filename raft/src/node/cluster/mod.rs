//! The members of the cluster and of its groups: bootstrap, additions, moves and removals.

pub(crate) mod addresses;
pub(crate) mod cluster_id;
pub(crate) mod founding;
pub(crate) mod membership;
pub(crate) mod moves;
pub(crate) mod old_copy;
pub(crate) mod placement;
pub(crate) mod removal;
pub(crate) mod stale;
