//! Decides which nodes have the replicas of each partition. `admin::rebalance` carries out the moves.
//!
//! - `planner`: the best layout, and the moves that lead to it.
//! - `bootstrap`: the first layout of a cluster.

pub(crate) mod bootstrap;
pub(crate) mod planner;
