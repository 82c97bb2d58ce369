//! Decides when a leader's heartbeat counts as answered, and when the leader stops sending.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::timing::Timing;

/// Waits for the reply to an append. For a heartbeat, returns `None` once the follower accepts it or an earlier one.
///
/// openraft abandons a heartbeat when the next one is due, and rejects writes if none has succeeded for a while. With a
/// longer round trip, none ever would. So a late reply answers the heartbeat that is waiting then. That only keeps
/// openraft accepting writes. The lease counts from when the acknowledged request was really sent (`acks`).
pub async fn reply_or_earlier<T>(reply: impl Future<Output = T>, heartbeat_accepted: Option<Arc<Notify>>) -> Option<T> {
    let Some(accepted) = heartbeat_accepted else { return Some(reply.await) };
    tokio::select! {
        biased;
        () = accepted.notified() => None,
        reply = reply => Some(reply),
    }
}

/// Returns whether a leader should pause its appends, because followers that still receive them elect no other.
///
/// It does so after it has had no majority for `alone`, which is longer than a busy majority needs. It also does so if
/// its node is unfit, and a transfer has not succeeded. Pauses and sending alternate, in case no other replica can win.
///
/// openraft's `quorum_loss_probe_interval` pauses as soon as a majority is slow, which ends leadership under load.
pub fn steps_aside(timing: &Timing, alone: Duration, unfit_for: Duration, write_latency: Duration) -> bool {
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
