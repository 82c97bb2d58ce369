//! Waits for a majority that is late, so that its leader does not reject writes.
//!
//! openraft rejects a write unless a majority has acknowledged a request of the last half election timeout. That also
//! happens in a healthy cluster whose Raft threads wait for a CPU, and when a majority returns and first acknowledges
//! old requests. So the age of an acknowledgement does not show that the majority is lost. Only waiting in vain for the
//! next one does.

use std::time::Duration;

use openraft::type_config::alias::{InstantOf, WatchReceiverOf};
use openraft::{Instant as _, RaftMetrics};
use openraft_rt::WatchReceiver;
use parking_lot::Mutex;
use raft_tuning::timing::Timing;
use tokio::time::{Instant, timeout_at};

use crate::types::TypeConfig;

/// The latest wait of a group. Later writes share its deadline, so a leader without a majority rejects them at once.
#[derive(Default)]
pub(super) struct LateQuorum(Mutex<Option<Wait>>);

struct Wait {
    /// The acknowledgement that was the newest when the wait began.
    after_ack: InstantOf<TypeConfig>,
    deadline: Instant,
}

impl LateQuorum {
    /// See [`Group::wait_for_late_quorum`](crate::Group::wait_for_late_quorum).
    pub(super) async fn wait(
        &self,
        mut metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
        timing: &Timing,
    ) {
        // The leader lease is shorter than openraft's limit, which leaves time for the write to reach the core.
        let Some(ack) = ack_older_than(&metrics.borrow_watched(), timing.leader_lease()) else { return };
        // On a slow link, the next acknowledgement can be that old when it arrives. It only has to be within the limit.
        let age_max = timing.follower_lease() * 7 / 8;
        let acknowledged = async {
            while metrics.changed().await.is_ok() && ack_older_than(&metrics.borrow_watched(), age_max).is_some() {}
        };
        // After the deadline, openraft decides whether it accepts the write.
        let _ = timeout_at(self.deadline(ack, timing), acknowledged).await;
    }

    fn deadline(&self, after_ack: InstantOf<TypeConfig>, timing: &Timing) -> Instant {
        let mut latest = self.0.lock();
        latest.take_if(|wait| wait.after_ack != after_ack);
        latest.get_or_insert_with(|| Wait { after_ack, deadline: Instant::now() + timing.election_max }).deadline
    }
}

/// Returns the majority's newest acknowledgement, if it is at least that old.
fn ack_older_than(metrics: &RaftMetrics<TypeConfig>, age: Duration) -> Option<InstantOf<TypeConfig>> {
    let ack = metrics.last_quorum_acked?.into_inner();
    // A single voter needs no acknowledgement, but may have one from when there were others.
    (ack.elapsed() >= age && metrics.membership_config.voter_ids().count() > 1).then_some(ack)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::type_config::TypeConfigExt;
    use openraft::{Membership, StoredMembership};
    use openraft_rt::WatchSender;

    use super::*;

    /// Returns the metrics of a leader whose newest acknowledgement has the given age.
    async fn leader(voters: u64, age_ms: u64) -> RaftMetrics<TypeConfig> {
        let mut metrics = RaftMetrics::<TypeConfig>::new_initial(1);
        let membership = Membership::new_with_defaults(vec![(1..=voters).collect()], []);
        metrics.membership_config = Arc::new(StoredMembership::new(None, membership));
        metrics.last_quorum_acked = Some(TypeConfig::now().into());
        tokio::time::advance(Duration::from_millis(age_ms)).await;
        metrics
    }

    async fn waited_ms(quorum: &LateQuorum, mut metrics: RaftMetrics<TypeConfig>, next_ack_after_ms: u64) -> u128 {
        let (sender, receiver) = TypeConfig::watch_channel(metrics.clone());
        tokio::spawn(async move {
            // A change that is no acknowledgement must not end the wait.
            let _ = sender.send(metrics.clone());
            tokio::time::sleep(Duration::from_millis(next_ack_after_ms)).await;
            metrics.last_quorum_acked = Some(TypeConfig::now().into());
            let _ = sender.send(metrics);
            // Dropping the sender would end the wait too.
            std::future::pending::<()>().await;
        });
        let began = Instant::now();
        quorum.wait(receiver, &Timing::default()).await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_waits_only_while_its_majority_is_late() {
        let quorum = LateQuorum::default();
        assert_eq!(waited_ms(&quorum, leader(3, 200).await, 50).await, 0, "the majority is on time");
        assert_eq!(waited_ms(&quorum, leader(3, 400).await, 50).await, 50, "openraft is about to reject writes");
        assert_eq!(waited_ms(&quorum, leader(3, 600).await, 700).await, 700, "the majority is late");
        assert_eq!(waited_ms(&quorum, leader(1, 600).await, 50).await, 0, "the leader is the only voter");
    }

    #[tokio::test(start_paused = true)]
    async fn an_acknowledgement_from_a_slow_link_ends_the_wait() {
        let late = leader(3, 100).await;
        let next = leader(3, 350).await;
        let (sender, receiver) = TypeConfig::watch_channel(late);
        let began = Instant::now();
        let quorum = LateQuorum::default();
        let timing = Timing::default();
        tokio::join!(biased; quorum.wait(receiver, &timing), async { sender.send(next).unwrap() });
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_majority_is_awaited_once_and_again_when_it_acknowledges_an_old_request() {
        let quorum = LateQuorum::default();
        let lost = leader(3, 600).await;
        assert_eq!(waited_ms(&quorum, lost.clone(), 5_000).await, 900);
        assert_eq!(waited_ms(&quorum, lost, 5_000).await, 0);
        assert_eq!(waited_ms(&quorum, leader(3, 3_000).await, 50).await, 50);
    }
}
