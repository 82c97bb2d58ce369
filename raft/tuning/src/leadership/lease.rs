//! The leader lease: the time during which a leader knows, without asking its followers, that no other replica leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftMetrics, ReadPolicy};
use openraft_rt::WatchReceiver;

use super::{FollowerAcks, TypeConfigWithClock};
use crate::timing::Timing;

/// The lease of one replica, which is valid only while it leads.
pub struct Lease<C: TypeConfigWithClock, M: RaftStateMachine<C>> {
    pub raft: Raft<C, M>,
    pub follower_acks: Arc<FollowerAcks>,
    /// The newest term in which the replica started a leadership transfer.
    pub last_transfer_term: Arc<AtomicU64>,
    pub timing: Timing,
}

impl<C: TypeConfigWithClock, M: RaftStateMachine<C>> Lease<C, M> {
    /// Returns whether the replica leads and a majority acknowledged it so recently that no other replica can lead yet.
    pub fn is_valid(&self) -> bool {
        let metrics = self.raft.metrics();
        let raft_metrics = metrics.borrow_watched();
        let has_no_transfer = is_not_transferring(&raft_metrics, self.last_transfer_term.load(Ordering::SeqCst));
        let now = C::uptime();
        let own_lease = self.timing.leader_lease();
        let lease_end = self.follower_acks.quorum_time(&raft_metrics, now, |ack| ack.lease_end(own_lease));
        has_no_transfer && lease_end.is_some_and(|end| now < end)
    }

    /// Returns the time since a majority last acknowledged this leader, measured from when the requests were sent.
    pub fn time_since_quorum_ack(&self) -> Option<Duration> {
        let now = C::uptime();
        let at = self.follower_acks.quorum_time(&self.raft.metrics().borrow_watched(), now, |ack| ack.sent_at)?;
        Some(now.saturating_sub(at))
    }

    /// Waits until everything committed before the call is applied on this replica. Returns the read index.
    ///
    /// While the lease is valid, this needs no network. Otherwise a majority must acknowledge a request that was sent
    /// after the call.
    pub async fn read_barrier(&self) -> Result<u64, RaftError<C, LinearizableReadError<C>>> {
        let term = || self.raft.metrics().borrow_watched().vote.leader_id.term;
        // A replica can be replaced and elected again while a read waits for entries to be applied. The
        // acknowledgements of its new term prove nothing about a read index of the old one.
        if self.is_valid()
            && let Ok(read) = self.raft.ensure_linearizable(ReadPolicy::LeaseRead).await
            // Check again that no other replica led when openraft read the commit index.
            && self.is_valid()
            && read.log_id().leader_id.term == term()
        {
            return Ok(read.log_id().index);
        }
        // The request may wait behind an unanswered heartbeat, so allow twice openraft's default.
        let round_trip = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(self.timing.election_max);
        Ok(self.raft.ensure_linearizable(round_trip).await?.log_id().index)
    }
}

/// Returns whether a leader cannot be transferring its leadership. Followers elect a transfer target regardless of the
/// lease, and the leader may not learn of it.
fn is_not_transferring(raft_metrics: &RaftMetrics<impl TypeConfigWithClock>, last_transfer_term: u64) -> bool {
    // openraft starts a transfer by itself when a leader has committed its own removal.
    let is_member = raft_metrics.membership_config.membership().get_node(&raft_metrics.id).is_some();
    is_member && last_transfer_term < raft_metrics.vote.leader_id.term
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use openraft::vote::leader_id_std::LeaderId;
    use openraft::{EmptyNode, Membership, StoredMembership, Vote};

    use super::*;

    openraft::declare_raft_types!(pub TypeConfig: Node = EmptyNode, LeaderId = LeaderId<u64, u64>);

    impl TypeConfigWithClock for TypeConfig {
        fn uptime() -> Duration {
            Duration::ZERO
        }
    }

    #[test]
    fn a_transfer_or_a_removal_ends_the_lease() {
        for (voters, handing_over, expected) in [([1, 2, 3], 6, true), ([1, 2, 3], 7, false), ([2, 3, 4], 6, false)] {
            let nodes = BTreeMap::from(voters.map(|id| (id, EmptyNode::default())));
            let membership = Membership::new(vec![voters.into()], nodes).unwrap();
            let mut raft_metrics = RaftMetrics::<TypeConfig>::new_initial(1);
            raft_metrics.vote = Vote::new_committed(7, 1);
            raft_metrics.membership_config = Arc::new(StoredMembership::new(None, membership));
            assert_eq!(is_not_transferring(&raft_metrics, handing_over), expected, "{voters:?}, {handing_over}");
        }
    }
}
