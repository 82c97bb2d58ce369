//! The rules of leadership that Bosingak adds to openraft.
//!
//! - A follower's [`LeaderContact`] decides when it may vote or start an election.
//! - A leader's [`Lease`] is based on its [`FollowerAcks`], and makes reads linearizable. It is unrelated to the leases
//!   of executors.
//! - A node's [`HeartbeatSchedule`] decides when its leaders send heartbeats.
//! - [`repeat_until_answered`] keeps heartbeats coming while their replies are late.
//! - [`should_pause_appends`] decides when a leader lets its followers elect another.

mod acks;
mod contact;
mod heartbeats;
mod lease;

use std::time::Duration;

use openraft::storage::RaftStateMachine;
use openraft::vote::leader_id_std::LeaderId;
use openraft::{Membership, Raft, RaftMetrics, RaftTypeConfig, Vote};

pub use acks::{Ack, FollowerAcks};
pub use contact::LeaderContact;
pub use heartbeats::{HeartbeatSchedule, repeat_until_answered, should_pause_appends};
pub use lease::Lease;

/// An openraft type configuration with Bosingak's ids, and with a clock for the lease.
pub trait TypeConfigWithClock:
    RaftTypeConfig<
        NodeId = u64,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
        Vote = Vote<LeaderId<u64, u64>>,
        Membership = Membership<u64, <Self as RaftTypeConfig>::Node>,
    >
{
    /// Returns the time since boot. It must include suspends, or a leader that was suspended for an hour would still
    /// consider its lease valid.
    fn uptime() -> Duration;
}

/// Enables or disables a replica's elections. Without them it has no timer, and sleeps between messages.
pub fn allow_elections<C: TypeConfigWithClock>(raft: &Raft<C, impl RaftStateMachine<C>>, is_allowed: bool) {
    // Setting the switch wakes the core, even if the value stays the same.
    if raft.runtime_config().is_elect_enabled() != is_allowed {
        raft.runtime_config().elect(is_allowed);
    }
}

/// Returns whether the metrics belong to a leader that a majority elected.
pub fn is_elected_leader(metrics: &RaftMetrics<impl TypeConfigWithClock>) -> bool {
    metrics.state.is_leader() && metrics.current_leader == Some(metrics.id) && metrics.vote.committed
}
