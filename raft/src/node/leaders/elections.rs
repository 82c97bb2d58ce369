//! Decides when this node's replicas may start an election: when the leader is dead, but not when it or this node is
//! only busy.
//!
//! openraft measures the leader's silence inside its core. A core that got no CPU for a second sees the timeout before
//! it sees the messages that arrived. So elections are enabled only when the arrival times (`replica::contact`)
//! also show that the leader is dead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_tuning::fitness::Candidacy;
use raft_tuning::timing::Timing;

use crate::node::host::NodeInner;

/// Enables or disables elections for each replica at every tick, until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let timing = &node.config.timing;
    let mut unfit_since = None;
    while let Some(late) = node.stop.run_until_cancelled(node.ticker.tick()).await {
        let reluctant = node.avoids_leadership();
        let is_unfit = *node.candidacy.borrow() == Candidacy::Unfit;
        unfit_since = is_unfit.then(|| unfit_since.unwrap_or_else(Instant::now));
        let unfit_for = unfit_since.map(|since| since.elapsed()).unwrap_or_default();
        let write_latency = node.write_latency();
        for group in &node.groups {
            let Ok(replica) = group.replica() else { continue };
            if late >= timing.heartbeat {
                replica.contact.excuse(late);
            }
            replica.stand(timing, reluctant);
            group.follow_contact(&replica);
            let pauses = group.alone().is_some_and(|alone| steps_aside(timing, alone, unfit_for, write_latency));
            // With fewer than three voters, the others cannot work without this one.
            let is_replaceable = || group.membership().is_some_and(|members| members.voter_ids().count() > 2);
            replica.silent.store(pauses && is_replaceable(), Ordering::Relaxed);
        }
    }
}

/// Returns whether a leader should pause its appends, because followers that still receive them elect no other.
///
/// It does so after it has had no majority for `alone`, which is longer than a busy majority needs. It also does so if
/// its node is unfit, and a transfer has not succeeded. Pauses and sending alternate, in case no other replica can win.
fn steps_aside(timing: &Timing, alone: Duration, unfit_for: Duration, write_latency: Duration) -> bool {
    let sending = timing.election_max * 2;
    let pause = timing.patience_max() + timing.election_max;
    // If all disks are slow, a follower's reply waits for up to two of its writes.
    let majority_overdue = alone.checked_sub(sending + write_latency * 2);
    let transfer_overdue = unfit_for.checked_sub(timing.election_max);
    let overdue = majority_overdue.max(transfer_overdue);
    overdue.is_some_and(|overdue| overdue.as_nanos() % (pause + sending).as_nanos() < pause.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(milliseconds: [u64; 3]) -> bool {
        let [alone, unfit_for, write_latency] = milliseconds.map(Duration::from_millis);
        steps_aside(&Timing::default(), alone, unfit_for, write_latency)
    }

    /// Fails if a busy leader pauses, if a pause is shorter than a follower's patience, or if it never ends.
    #[test]
    fn a_leader_without_a_majority_steps_aside_in_turns() {
        let seen = [0, 500, 1_700, 1_900, 5_300, 5_500, 7_100, 7_300].map(|alone| pauses([alone, 0, 0]));
        assert_eq!(seen, [false, false, false, true, true, false, false, true]);
    }

    #[test]
    fn a_slow_disk_ends_leadership_only_on_an_unfit_node() {
        assert!(!pauses([3_000, 0, 1_500]));
        assert!(!pauses([0, 800, 1_500]), "a transfer comes first");
        assert!(pauses([0, 1_000, 1_500]));
    }
}
