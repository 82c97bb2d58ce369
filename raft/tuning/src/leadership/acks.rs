//! Tracks, for each follower, the send time of the latest append that it acknowledged. The leader lease is based on it.
//!
//! openraft tracks such a time too, but on a clock that stops while the machine is suspended. It also does not see the
//! replies to repeated heartbeats, and assumes that all replicas have the same timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::RaftMetrics;
use parking_lot::Mutex;

use super::{TypeConfigWithClock, is_elected_leader};

/// The newest term in which this replica was acknowledged, and each follower's newest acknowledgement in it.
/// All times are values of [`TypeConfigWithClock::uptime`].
#[derive(Debug, Default)]
pub struct FollowerAcks(Mutex<TermAcks>);

#[derive(Debug, Default)]
struct TermAcks {
    term: u64,
    by_replica: BTreeMap<u64, Ack>,
}

/// A follower's acknowledgement of its leader.
#[derive(Clone, Copy, Debug)]
pub struct Ack {
    /// When the leader sent the request.
    pub sent_at: Duration,
    /// The leader lease that the follower's own timeouts allow.
    pub granted_lease: Duration,
}

impl Ack {
    pub(super) fn lease_end(self, own_lease: Duration) -> Duration {
        self.sent_at + self.granted_lease.min(own_lease)
    }
}

impl FollowerAcks {
    /// Records that `replica` acknowledged this leader in `term`.
    pub fn record(&self, replica: u64, term: u64, ack: Ack) {
        let mut acks = self.0.lock();
        if term > acks.term {
            *acks = TermAcks { term, by_replica: BTreeMap::new() };
        }
        let is_newest = acks.by_replica.get(&replica).is_none_or(|known| known.sent_at <= ack.sent_at);
        if term == acks.term && is_newest {
            acks.by_replica.insert(replica, ack);
        }
    }

    /// Returns the latest time that `time_of` reaches for the acknowledgements of a majority. The leader acknowledges
    /// itself `now`. Returns `None` if this replica is not the leader, or no majority has acknowledged it in its term.
    pub(super) fn quorum_time(
        &self,
        raft_metrics: &RaftMetrics<impl TypeConfigWithClock>,
        now: Duration,
        time_of: impl Fn(Ack) -> Duration,
    ) -> Option<Duration> {
        if !is_elected_leader(raft_metrics) {
            return None;
        }
        let acks = self.0.lock();
        let is_same_term = acks.term == raft_metrics.vote.leader_id.term;
        let ack_of = |voter: &u64| {
            if *voter == raft_metrics.id {
                Some(Ack { sent_at: now, granted_lease: Duration::MAX })
            } else {
                acks.by_replica.get(voter).copied().filter(|_| is_same_term)
            }
        };
        let majority_time = |voters: &BTreeSet<u64>| {
            let mut times: Vec<Duration> = voters.iter().filter_map(ack_of).map(&time_of).collect();
            times.sort_unstable();
            times.into_iter().nth_back(voters.len() / 2)
        };
        // A joint membership needs a majority in both halves. `None` (never) sorts first.
        raft_metrics.membership_config.membership().get_joint_config().iter().map(majority_time).min()?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{Membership, ServerState, StoredMembership, Vote};

    use super::super::lease::tests::TypeConfig;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NOW: Duration = Duration::from_secs(60);

    /// Returns the metrics of replica 1, which leads in term 7.
    fn leader_of(voter_sets: &[&[u64]]) -> RaftMetrics<TypeConfig> {
        let configs = voter_sets.iter().map(|voters| voters.iter().copied().collect()).collect();
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.state = ServerState::Leader;
        metrics.current_leader = Some(1);
        metrics.vote = Vote::new_committed(7, 1);
        metrics.membership_config = Arc::new(StoredMembership::new(None, Membership::new_with_defaults(configs, [])));
        metrics
    }

    fn sent_at(second: u32) -> Ack {
        Ack { sent_at: second * SECOND, granted_lease: Duration::MAX }
    }

    /// Fails if a reply from another term counts, or if the newest reply is used as the time of the majority.
    #[test]
    fn a_majority_is_as_old_as_its_oldest_answer() {
        let acks = FollowerAcks::default();
        let acked_at = |voter_sets: &[&[u64]]| acks.quorum_time(&leader_of(voter_sets), NOW, |ack| ack.sent_at);
        let five = &[1, 2, 3, 4, 5];
        assert_eq!(acked_at(&[five]), None);
        assert_eq!(acked_at(&[&[1]]), Some(NOW));
        acks.record(2, 7, sent_at(57));
        acks.record(2, 7, sent_at(51));
        assert_eq!(acked_at(&[five]), None);
        assert_eq!(acked_at(&[&[1, 2, 3, 4]]), None, "half of the voters");
        assert_eq!(acked_at(&[&[1, 2, 3], &[2, 3, 4]]), None, "one half of a joint membership");
        acks.record(3, 7, sent_at(55));
        assert_eq!(acked_at(&[five]), Some(55 * SECOND));
        acks.record(4, 6, sent_at(60));
        assert_eq!(acked_at(&[five]), Some(55 * SECOND), "an answer to an earlier term");
        acks.record(4, 8, sent_at(60));
        assert_eq!(acked_at(&[five]), None, "the term is over");
    }

    #[test]
    fn each_acknowledgement_counts_for_the_shorter_of_the_two_leases() {
        let acks = FollowerAcks::default();
        let lease_end = || acks.quorum_time(&leader_of(&[&[1, 2, 3]]), NOW, |ack| ack.lease_end(10 * SECOND));
        acks.record(2, 7, Ack { granted_lease: 3 * SECOND, ..sent_at(58) });
        assert_eq!(lease_end(), Some(61 * SECOND));
        acks.record(3, 7, Ack { granted_lease: 20 * SECOND, ..sent_at(55) });
        assert_eq!(lease_end(), Some(65 * SECOND), "an older acknowledgement lasts longer");
    }
}
