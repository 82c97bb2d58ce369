//! Waits for a majority that is late, so that its leader does not reject writes.
//!
//! openraft rejects a write if no majority has acknowledged the leader for half an election timeout. That also happens
//! in a healthy cluster whose Raft threads wait for a CPU. The rejection does not help the caller, because an election
//! can take the whole timeout to begin.

use std::time::Duration;

use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant, RaftMetrics};
use openraft_rt::WatchReceiver;
use raft_tuning::timing::Timing;

use super::GroupInner;
use crate::types::TypeConfig;

impl GroupInner {
    /// See [`Group::wait_for_late_quorum`](crate::Group::wait_for_late_quorum).
    pub(super) async fn wait_for_late_quorum(&self) {
        let Ok(metrics) = self.running_replica().map(|replica| replica.raft.metrics()) else { return };
        wait_while_late(metrics, &self.timing, || self.time_since_quorum_ack()).await;
    }
}

async fn wait_while_late(
    mut metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    timing: &Timing,
    time_since_quorum_ack: impl FnOnce() -> Option<Duration>,
) {
    if !is_late(&metrics.borrow_watched(), timing) {
        return;
    }
    let Some(timeout) = time_since_quorum_ack().and_then(|since| timing.election_max.checked_sub(since)) else {
        return;
    };
    let acknowledged = async { while metrics.changed().await.is_ok() && is_late(&metrics.borrow_watched(), timing) {} };
    // After a timeout, openraft decides whether it accepts the write.
    let _ = tokio::time::timeout(timeout, acknowledged).await;
}

/// Returns whether openraft may reject the next write. The leader lease is shorter than openraft's limit, which leaves
/// time for the write to reach the core.
fn is_late(metrics: &RaftMetrics<TypeConfig>, timing: &Timing) -> bool {
    let is_ack_old = metrics.last_quorum_acked.is_some_and(|at| at.into_inner().elapsed() >= timing.leader_lease());
    // A single voter needs no acknowledgement, but may have one from when there were others.
    is_ack_old && metrics.membership_config.voter_ids().count() > 1
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::type_config::TypeConfigExt;
    use openraft::{Membership, StoredMembership};
    use openraft_rt::WatchSender;

    use super::*;

    /// Returns how long a leader waits, if its last acknowledgement has the given age and another one follows.
    async fn waited_ms(voters: u64, age_ms: u64, next_ack_after_ms: u64) -> u128 {
        let mut metrics = RaftMetrics::<TypeConfig>::new_initial(1);
        let membership = Membership::new_with_defaults(vec![(1..=voters).collect()], []);
        metrics.membership_config = Arc::new(StoredMembership::new(None, membership));
        metrics.last_quorum_acked = Some(TypeConfig::now().into());
        let (sender, receiver) = TypeConfig::watch_channel(metrics.clone());
        let age = Duration::from_millis(age_ms);
        tokio::time::advance(age).await;
        tokio::spawn(async move {
            // A change that is no acknowledgement must not end the wait.
            let _ = sender.send(metrics.clone());
            tokio::time::sleep(Duration::from_millis(next_ack_after_ms)).await;
            metrics.last_quorum_acked = Some(TypeConfig::now().into());
            let _ = sender.send(metrics);
            // Dropping the sender would end the wait too.
            std::future::pending::<()>().await;
        });
        let began = tokio::time::Instant::now();
        wait_while_late(receiver, &Timing::default(), || Some(age)).await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_waits_for_a_late_majority_until_the_election_timeout() {
        assert_eq!(waited_ms(3, 200, 50).await, 0, "the majority is on time");
        assert_eq!(waited_ms(3, 400, 50).await, 50, "openraft is about to reject writes");
        assert_eq!(waited_ms(3, 600, 250).await, 250, "the majority is late");
        assert_eq!(waited_ms(3, 600, 5_000).await, 300, "the majority is lost during the wait");
        assert_eq!(waited_ms(3, 1_000, 50).await, 0, "the majority was lost before");
        assert_eq!(waited_ms(1, 600, 50).await, 0, "the leader is the only voter");
    }
}
