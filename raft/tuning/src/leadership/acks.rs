//! Tracks, for each follower, the send time of the latest append that it acknowledged. The leader lease is based on it.
//!
//! openraft tracks such a time too, but on a clock that stops while the machine is suspended. It also does not see the
//! replies to repeated heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::RaftMetrics;
use parking_lot::Mutex;

use super::{TypeConfigWithClock, is_elected_leader};

/// The newest term in which this replica was acknowledged, and the acknowledged send time of each follower in it.
/// All times are values of [`TypeConfigWithClock::uptime`].
#[derive(Debug, Default)]
pub struct FollowerAcks(Mutex<TermAcks>);

#[derive(Debug, Default)]
struct TermAcks {
    term: u64,
    acked_send_times: BTreeMap<u64, Duration>,
}

impl FollowerAcks {
    /// Records that `replica` acknowledged this leader in `term`, in reply to a request sent at `sent`.
    pub fn record(&self, replica: u64, term: u64, sent: Duration) {
        let mut acks = self.0.lock();
        if term > acks.term {
            *acks = TermAcks { term, acked_send_times: BTreeMap::new() };
        }
        if term == acks.term {
            let newest = acks.acked_send_times.entry(replica).or_insert(sent);
            *newest = sent.max(*newest);
        }
    }

    /// Returns the latest time at which a majority acknowledged this replica as the leader of its term. Returns `None`
    /// if it is not the leader or was never acknowledged.
    pub(super) fn last_quorum_ack_time(
        &self,
        raft_metrics: &RaftMetrics<impl TypeConfigWithClock>,
        now: Duration,
    ) -> Option<Duration> {
        if !is_elected_leader(raft_metrics) {
            return None;
        }
        let config = raft_metrics.membership_config.membership().get_joint_config();
        let term = raft_metrics.vote.leader_id.term;
        // A joint membership needs a majority in both halves. `None` (never) sorts first.
        config.iter().map(|voters| self.quorum_time_of_voters(raft_metrics.id, voters, term, now)).min()?
    }

    /// Returns the latest time at which a majority of `voters` acknowledged `leader` in `term`. `leader` counts as
    /// `now`.
    fn quorum_time_of_voters(&self, leader: u64, voters: &BTreeSet<u64>, term: u64, now: Duration) -> Option<Duration> {
        let acks = self.0.lock();
        let is_same_term = acks.term == term;
        let acked = |voter: &u64| {
            if *voter == leader {
                Some(now)
            } else {
                acks.acked_send_times.get(voter).copied().filter(|_| is_same_term)
            }
        };
        let mut ack_times: Vec<Option<Duration>> = voters.iter().map(acked).collect();
        ack_times.sort_unstable();
        ack_times.get(ack_times.len().checked_sub(ack_times.len() / 2 + 1)?).copied().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a reply from another term counts, or if the newest reply is used as the time of the majority.
    #[test]
    fn a_majority_is_as_old_as_its_oldest_answer() {
        let acks = FollowerAcks::default();
        let voters = BTreeSet::from([1, 2, 3, 4, 5]);
        let now = Duration::from_secs(60);
        let ago = |seconds: u64| Duration::from_secs(60 - seconds);
        assert_eq!(acks.quorum_time_of_voters(1, &voters, 7, now), None);
        assert_eq!(acks.quorum_time_of_voters(1, &BTreeSet::from([1]), 7, now), Some(now));
        acks.record(2, 7, ago(3));
        acks.record(2, 7, ago(9));
        assert_eq!(acks.quorum_time_of_voters(1, &voters, 7, now), None);
        acks.record(3, 7, ago(5));
        assert_eq!(acks.quorum_time_of_voters(1, &voters, 7, now), Some(ago(5)));
        acks.record(4, 6, now);
        assert_eq!(acks.quorum_time_of_voters(1, &voters, 7, now), Some(ago(5)), "an answer to an earlier term");
        acks.record(4, 8, now);
        assert_eq!(acks.quorum_time_of_voters(1, &voters, 7, now), None, "the term is over");
    }
}
