//! When the replicas of this node stand for election: once the leader is dead, not while it is busy, nor because this node was.
//!
//! openraft looks at how long the leader has been silent when its core comes to it. A core that had no processor for a second finds that time is
//! up before it looks at what has arrived. So it may stand only where the leader is over by what was noted on arrival ([`crate::contact`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::host::NodeInner;
use raft_tuning::timing::Timing;

/// Looks after the replicas of a node at every beat, until it stops.
pub(crate) async fn tend(node: Arc<NodeInner>) {
    let timing = &node.config.timing;
    loop {
        let late = tokio::select! {
            late = node.rhythm.beat() => late,
            () = node.stop.cancelled() => return,
        };
        let reluctant = node.leaves_to_others();
        for group in &node.groups {
            let Ok(replica) = group.replica() else { continue };
            if late >= timing.heartbeat {
                replica.contact.excuse(late);
            }
            replica.stand(timing, reluctant);
            replica.silent.store(group.alone().is_some_and(|alone| steps_aside(timing, alone)), Ordering::Relaxed);
        }
    }
}

/// Whether a leader without a majority is silent for a while. Those who hear it elect nobody, and whoever does not hear it needs them; a leader
/// that is only busy hears its majority again before.
fn steps_aside(timing: &Timing, alone: Duration) -> bool {
    let turn = timing.election_max * 2;
    let turns = alone.saturating_sub(timing.election_max * 2).as_nanos() / turn.as_nanos();
    alone > turn && turns.is_multiple_of(2)
}

/// For how much longer than another one a replica waits whose node leaves the lead to others: it leads when nobody else does.
pub(crate) fn reluctance(timing: &Timing, reluctant: bool) -> Duration {
    if reluctant { timing.election_max * 2 } else { Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Turns red when a leader that is busy falls silent, or one that nobody answers never does, or for good.
    #[test]
    fn a_leader_without_a_majority_steps_aside_in_turns() {
        let silent = |ms| steps_aside(&Timing::default(), Duration::from_millis(ms));
        let seen = [0, 500, 1_700, 1_900, 3_500, 3_700, 5_300, 5_500].map(silent);
        assert_eq!(seen, [false, false, false, true, true, false, false, true]);
    }
}
