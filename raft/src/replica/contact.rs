//! Detects a failed leader. Messages count when they arrive, even if the Raft core has not processed them yet.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_tuning::timing::Timing;

/// The longest gap between a leader's messages is remembered for one to two times this long.
const REMEMBERED: Duration = Duration::from_secs(10);

/// A replica's last contact with the leader of the newest term that it has seen.
#[derive(Debug, Default)]
pub(crate) struct Contact(Mutex<Option<Heard>>);

#[derive(Clone, Debug)]
struct Heard {
    term: u64,
    node: u64,
    at: Instant,
    /// Whether the leader's connection has closed since then.
    disconnected: bool,
    /// The start of the current window, the longest gap between messages in it, and the longest gap in the window
    /// before.
    pauses: (Instant, Duration, Duration),
}

impl Contact {
    /// Records a message from the leader of `term`, which runs on `node`.
    pub(crate) fn note(&self, term: u64, node: u64) {
        self.note_at(term, node, Instant::now());
    }

    fn note_at(&self, term: u64, node: u64, now: Instant) {
        let mut heard = self.0.lock();
        match &mut *heard {
            Some(heard) if heard.term > term => {}
            Some(heard) if heard.term == term => {
                let (begun, longest, _) = heard.pauses;
                if now.saturating_duration_since(begun) > REMEMBERED {
                    heard.pauses = (now, Duration::ZERO, longest);
                }
                heard.pauses.1 = heard.pauses.1.max(now.saturating_duration_since(heard.at));
                (heard.at, heard.disconnected) = (now, false);
            }
            _ => {
                *heard = Some(Heard {
                    term,
                    node,
                    at: now,
                    disconnected: false,
                    pauses: (now, Duration::ZERO, Duration::ZERO),
                });
            }
        }
    }

    /// Records that a connection from `node` closed. This happens at once when its process dies.
    pub(crate) fn part(&self, node: u64) {
        if let Some(heard) = self.0.lock().as_mut().filter(|heard| heard.node == node) {
            heard.disconnected = true;
        }
    }

    /// Discounts a stall of this node that lasted `stall` and has just ended, so that it does not count as the leader's
    /// silence.
    pub(crate) fn excuse(&self, stall: Duration) {
        if let Some(heard) = &mut *self.0.lock() {
            heard.at = (heard.at + stall).min(Instant::now());
        }
    }

    /// Returns whether any leader has made contact since this replica started.
    pub(crate) fn is_made(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Returns the newest term in which a leader has made contact, and that leader's node.
    pub(crate) fn leader(&self) -> Option<(u64, u64)> {
        self.0.lock().as_ref().map(|heard| (heard.term, heard.node))
    }

    /// Returns how long the leader of `term` has been silent, or `None` if it sent nothing since this replica started.
    pub(crate) fn silence(&self, term: u64) -> Option<Duration> {
        self.0.lock().as_ref().filter(|heard| heard.term == term).map(|heard| heard.at.elapsed())
    }

    /// Returns whether the newest leader has been silent long enough, plus `longer`, to count as dead. Returns `None`
    /// if no leader made contact since this replica started.
    pub(crate) fn is_over(&self, timing: &Timing, longer: Duration) -> Option<bool> {
        self.0.lock().as_ref().map(|heard| heard.is_over(timing, longer, Instant::now()))
    }
}

impl Heard {
    /// Allows a gap twice as long as the longest recent one, unless the leader's connection has closed.
    fn is_over(&self, timing: &Timing, longer: Duration, now: Instant) -> bool {
        // openraft also waits for its own timeout, which is at least this plus one heartbeat.
        let least = timing.election_min - timing.heartbeat;
        let pause = if self.disconnected { Duration::ZERO } else { self.pauses.1.max(self.pauses.2) };
        now.saturating_duration_since(self.at) >= (pause * 2).clamp(least, timing.patience_max()) + longer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Fails if a replaced leader is mistaken for the current one.
    #[test]
    fn only_the_leader_of_the_term_counts() {
        let contact = Contact::default();
        assert_eq!(contact.silence(1), None);
        contact.note(2, 7);
        contact.note(1, 8);
        assert!(contact.silence(2).is_some() && contact.silence(1).is_none() && contact.silence(3).is_none());
    }

    /// Returns the silence, in milliseconds, after which a leader with messages at `heard_at` counts as dead.
    fn patience(heard_at: &[u32], change: impl Fn(&Contact)) -> u32 {
        let (contact, timing, begin) = (Contact::default(), Timing::default(), Instant::now());
        heard_at.iter().for_each(|at| contact.note_at(3, 7, begin + *at * MS));
        change(&contact);
        let heard = contact.0.lock().clone().unwrap();
        (0..10_000).find(|ms| heard.is_over(&timing, Duration::ZERO, heard.at + *ms * MS)).unwrap()
    }

    /// Fails if a busy leader counts as dead, or a dead one gets the extra time of a busy one.
    #[test]
    fn the_timeout_follows_the_measured_intervals() {
        let steady: Vec<u32> = (0..50).map(|beat| beat * 100).collect();
        let busy = [0, 100, 800, 900, 1_000];
        assert_eq!(patience(&steady, |_| ()), 600);
        assert_eq!(patience(&busy, |_| ()), 1_400);
        assert_eq!(patience(&[0, 5_000], |_| ()), 2_700, "not for ever");
        assert_eq!(patience(&busy, |contact| contact.part(7)), 600, "its process has ended");
        assert_eq!(patience(&busy, |contact| contact.part(8)), 1_400, "another one's has");
        assert_eq!(patience(&busy, |contact| contact.note(4, 8)), 600, "another one leads");
        let long_ago: Vec<u32> = [0, 700].into_iter().chain((8..250).map(|beat| beat * 100)).collect();
        assert_eq!(patience(&long_ago, |_| ()), 600);
    }

    /// Fails if a node counts its own stall as the leader's silence.
    #[test]
    fn a_local_stall_does_not_count_as_silence_of_the_leader() {
        let contact = Contact::default();
        contact.note_at(3, 7, Instant::now().checked_sub(2_000 * MS).unwrap());
        assert_eq!(contact.is_over(&Timing::default(), Duration::ZERO), Some(true));
        contact.excuse(1_900 * MS);
        assert_eq!(contact.is_over(&Timing::default(), Duration::ZERO), Some(false));
    }
}
