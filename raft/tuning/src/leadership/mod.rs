//! The rules of leadership that Bosingak adds to openraft.
//!
//! - A follower's [`Contact`] with its leader decides when it may vote or start an election.
//! - A leader's [`Lease`] is based on the [`Acks`] of its followers, and makes reads linearizable.
//! - [`reply_or_earlier`] keeps a leader working over long links.
//! - [`steps_aside`] decides when a leader lets its followers elect another.

mod acks;
mod contact;
mod heartbeats;
mod lease;

use std::time::Duration;

use openraft::vote::leader_id_std::LeaderId;
use openraft::{RaftMetrics, RaftTypeConfig, Vote};

pub use acks::Acks;
pub use contact::Contact;
pub use heartbeats::{reply_or_earlier, steps_aside};
pub use lease::Lease;

/// An openraft type configuration with Bosingak's ids, and with a clock for the lease.
pub trait LeaseClock:
    RaftTypeConfig<NodeId = u64, Term = u64, LeaderId = LeaderId<u64, u64>, Vote = Vote<LeaderId<u64, u64>>>
{
    /// Returns the time since boot. It must include suspends, or a leader that was suspended for an hour would still
    /// consider its lease valid.
    fn uptime() -> Duration;
}

/// Returns whether the metrics belong to a leader that a majority elected.
pub fn leads(metrics: &RaftMetrics<impl LeaseClock>) -> bool {
    metrics.state.is_leader() && metrics.current_leader == Some(metrics.id) && metrics.vote.committed
}
