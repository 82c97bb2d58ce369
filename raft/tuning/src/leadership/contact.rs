//! Detects a failed leader. Messages count when they arrive, even if the Raft core has not processed them yet.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::timing::Timing;

/// The longest gap between a leader's messages is remembered for one to two times this long.
const REMEMBERED: Duration = Duration::from_secs(10);

/// A replica's last contact with the leader of the newest term that it has seen.
#[derive(Debug)]
pub struct Contact<I = Instant> {
    heard: Mutex<Option<Heard<I>>>,
    timing: Timing,
    started: I,
    /// When this replica last led, or else started.
    last_led: Mutex<I>,
    may_have_granted_lease: bool,
}

#[derive(Clone, Debug)]
struct Heard<I> {
    term: u64,
    node: u64,
    at: I,
    /// Whether the leader's connection has closed since then.
    disconnected: bool,
    /// The start of the current window, the longest gap between messages in it, and the longest gap in the window
    /// before.
    pauses: (I, Duration, Duration),
}

impl<I: openraft_rt::Instant> Contact<I> {
    /// Creates the state of a replica that starts now. One that ran before with other voters `may_have_granted_lease`.
    pub fn new(timing: Timing, may_have_granted_lease: bool) -> Self {
        Contact {
            heard: Mutex::default(),
            timing,
            started: I::now(),
            last_led: I::now().into(),
            may_have_granted_lease,
        }
    }

    /// Records a message from the leader of `term`, which runs on `node`.
    pub fn note(&self, term: u64, node: u64) {
        self.note_at(term, node, I::now());
    }

    fn note_at(&self, term: u64, node: u64, now: I) {
        let mut heard = self.heard.lock();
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

    /// Records that this replica leads now. Otherwise a reluctant one would win its group back after a slow transfer,
    /// because no leader has contacted it for long.
    pub fn note_leading(&self) {
        *self.last_led.lock() = I::now();
    }

    /// Records that a connection from `node` closed. This happens at once when its process dies.
    pub fn part(&self, node: u64) {
        if let Some(heard) = self.heard.lock().as_mut().filter(|heard| heard.node == node) {
            heard.disconnected = true;
        }
    }

    /// Discounts a stall of this node that lasted `stall` and has just ended, so that it does not count as the leader's
    /// silence.
    pub fn excuse(&self, stall: Duration) {
        if let Some(heard) = &mut *self.heard.lock() {
            heard.at = (heard.at + stall).min(I::now());
        }
    }

    /// Returns whether any leader has made contact since this replica started.
    pub fn is_made(&self) -> bool {
        self.heard.lock().is_some()
    }

    /// Returns the newest term in which a leader has made contact, and that leader's node.
    pub fn leader(&self) -> Option<(u64, u64)> {
        self.heard.lock().as_ref().map(|heard| (heard.term, heard.node))
    }

    /// Returns how long the leader of `term` has been silent, or `None` if it sent nothing since this replica started.
    pub fn silence(&self, term: u64) -> Option<Duration> {
        self.heard.lock().as_ref().filter(|heard| heard.term == term).map(|heard| heard.at.elapsed())
    }

    /// Returns whether any lease that this replica granted before its restart has expired.
    pub fn may_be_elected(&self) -> bool {
        !self.may_have_granted_lease || self.started.elapsed() >= self.timing.lease()
    }

    /// Returns whether a replica whose core is in `term` can vote without breaking a leader's lease.
    ///
    /// A restarted replica has forgotten which leader it acknowledged, so it does not vote until any such lease has
    /// expired. It also does not vote if a message from the leader arrived recently, which the core may not have
    /// processed yet. A leadership transfer is exempt from both rules.
    pub fn may_vote(&self, term: u64, is_transfer: bool) -> bool {
        is_transfer
            || (self.may_be_elected() && self.silence(term).is_none_or(|silence| silence >= self.timing.lease()))
    }

    /// Returns whether the newest leader has been silent long enough to count as dead. A replica whose node avoids
    /// leadership waits longer, so that it leads only if no other replica can.
    pub fn may_start_election(&self, is_reluctant: bool) -> bool {
        let longer = if is_reluctant { self.timing.election_max * 2 } else { Duration::ZERO };
        let is_over = self.heard.lock().as_ref().is_none_or(|heard| heard.is_over(&self.timing, longer, I::now()));
        is_over && self.last_led.lock().elapsed() >= longer && self.may_be_elected()
    }
}

impl<I: openraft_rt::Instant> Heard<I> {
    /// Allows a gap twice as long as the longest recent one, unless the leader's connection has closed.
    fn is_over(&self, timing: &Timing, longer: Duration, now: I) -> bool {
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

    fn new_contact() -> Contact {
        Contact::new(Timing::default(), false)
    }

    /// Fails if a replica that restarts inside a running node can break the lease that it has just granted.
    #[test]
    fn a_restarted_replica_waits_for_one_lease_from_its_own_start() {
        let timing = Timing { election_max: Duration::from_secs(60), ..Timing::default() };
        let mut contact: Contact = Contact::new(timing.clone(), true);
        assert!(!contact.may_vote(3, false) && !contact.may_start_election(false));
        assert!(contact.may_vote(3, true), "a transfer");
        contact.started -= timing.lease();
        assert!(contact.may_vote(3, false) && contact.may_start_election(false));
        assert!(!contact.may_start_election(true), "a reluctant replica");
        contact.note(3, 7);
        assert!(!contact.may_vote(3, false), "it has granted a new lease");
    }

    #[test]
    fn a_reluctant_replica_that_has_just_led_lets_the_others_go_first() {
        let timing = Timing { election_max: Duration::from_secs(10), ..Timing::default() };
        let contact: Contact = Contact::new(timing.clone(), false);
        *contact.last_led.lock() -= timing.election_max * 2;
        assert!(contact.may_start_election(true));
        contact.note_leading();
        assert!(!contact.may_start_election(true) && contact.may_start_election(false));
    }

    /// Fails if a replaced leader is mistaken for the current one.
    #[test]
    fn only_the_leader_of_the_term_counts() {
        let contact = new_contact();
        assert_eq!(contact.silence(1), None);
        contact.note(2, 7);
        contact.note(1, 8);
        assert!(contact.silence(2).is_some() && contact.silence(1).is_none() && contact.silence(3).is_none());
    }

    /// Returns the silence, in milliseconds, after which a leader with messages at `heard_at` counts as dead.
    fn patience(heard_at: &[u32], change: impl Fn(&Contact)) -> u32 {
        let (contact, timing, begin) = (new_contact(), Timing::default(), Instant::now());
        heard_at.iter().for_each(|at| contact.note_at(3, 7, begin + *at * MS));
        change(&contact);
        let heard = contact.heard.lock().clone().unwrap();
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
        let contact = new_contact();
        contact.note_at(3, 7, Instant::now().checked_sub(2_000 * MS).unwrap());
        assert!(contact.may_start_election(false));
        contact.excuse(1_900 * MS);
        assert!(!contact.may_start_election(false));
    }
}
