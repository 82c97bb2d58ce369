//! Detects a failed leader. Messages count when they arrive, even if the Raft core (openraft's main task) has not
//! processed them yet.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::timing::Timing;

/// The longest gap between a leader's messages is remembered for one to two times this long.
const GAP_WINDOW: Duration = Duration::from_secs(10);

/// A replica's last contact with the leader of the newest term that it has seen.
#[derive(Debug)]
pub struct LeaderContact<I = Instant> {
    last_message: Mutex<Option<LastMessage<I>>>,
    timing: Timing,
    started_at: I,
    /// When this replica last led, or else started.
    last_led_at: Mutex<I>,
    /// Whether this replica may have acknowledged a leader before its restart. That grants a *lease*: a promise not to
    /// vote for another node for some time.
    may_have_granted_lease: bool,
}

#[derive(Clone, Debug)]
struct LastMessage<I> {
    term: u64,
    node: u64,
    at: I,
    /// Whether the leader's connection has closed since then.
    disconnected: bool,
    /// Gaps between messages are measured in windows of [`GAP_WINDOW`]. This is the start of the current one.
    window_start: I,
    longest_gap: Duration,
    /// The longest gap in the window before.
    previous_longest_gap: Duration,
}

impl<I: openraft_rt::Instant> LeaderContact<I> {
    /// Creates the state of a replica that starts now. Set `may_have_granted_lease` if it has run before, in a group
    /// with other voters.
    pub fn new(timing: Timing, may_have_granted_lease: bool) -> Self {
        LeaderContact {
            last_message: Mutex::default(),
            timing,
            started_at: I::now(),
            last_led_at: I::now().into(),
            may_have_granted_lease,
        }
    }

    /// Records a message from the leader of `term`, which runs on `node`.
    pub fn record_message(&self, term: u64, node: u64) {
        self.record_message_at(term, node, I::now());
    }

    fn record_message_at(&self, term: u64, node: u64, now: I) {
        let mut last_message = self.last_message.lock();
        match &mut *last_message {
            Some(last_message) if last_message.term > term => {}
            Some(last_message) if last_message.term == term => {
                if now.saturating_duration_since(last_message.window_start) > GAP_WINDOW {
                    last_message.window_start = now;
                    last_message.previous_longest_gap = std::mem::take(&mut last_message.longest_gap);
                }
                last_message.longest_gap = last_message.longest_gap.max(now.saturating_duration_since(last_message.at));
                last_message.at = now;
                last_message.disconnected = false;
            }
            _ => {
                *last_message = Some(LastMessage {
                    term,
                    node,
                    at: now,
                    disconnected: false,
                    window_start: now,
                    longest_gap: Duration::ZERO,
                    previous_longest_gap: Duration::ZERO,
                });
            }
        }
    }

    /// Records that this replica leads now.
    ///
    /// A leader receives no messages from a leader, so after it steps down, it would count the leader as dead at once,
    /// and could win its group back during a slow transfer. So a replica whose node avoids leadership also counts its
    /// extra wait from this time.
    pub fn record_leading(&self) {
        *self.last_led_at.lock() = I::now();
    }

    /// Records that a connection from `node` closed. This happens at once when its process dies.
    pub fn record_disconnect(&self, node: u64) {
        if let Some(last_message) = self.last_message.lock().as_mut().filter(|last_message| last_message.node == node) {
            last_message.disconnected = true;
        }
    }

    /// Discounts a stall of this node that lasted `stall` and has just ended, so that it does not count as the leader's
    /// silence.
    pub fn discount_own_stall(&self, stall: Duration) {
        if let Some(last_message) = &mut *self.last_message.lock() {
            last_message.at = (last_message.at + stall).min(I::now());
        }
    }

    /// Returns whether any leader has made contact since this replica started.
    pub fn has_had_contact(&self) -> bool {
        self.last_message.lock().is_some()
    }

    /// Returns the newest term in which a leader has made contact, and that leader's node.
    pub fn leader_term_and_node(&self) -> Option<(u64, u64)> {
        self.last_message.lock().as_ref().map(|last_message| (last_message.term, last_message.node))
    }

    /// Returns how long the leader of `term` has been silent, or `None` if it sent nothing since this replica started.
    pub fn time_since_last_message(&self, term: u64) -> Option<Duration> {
        self.last_message
            .lock()
            .as_ref()
            .filter(|last_message| last_message.term == term)
            .map(|last_message| last_message.at.elapsed())
    }

    /// Returns how long a leader may rely on an acknowledgement of this replica.
    pub fn lease_to_grant(&self) -> Duration {
        self.timing.leader_lease()
    }

    /// Returns whether any lease that this replica granted before its restart has expired.
    pub fn has_pre_restart_lease_expired(&self) -> bool {
        !self.may_have_granted_lease || self.started_at.elapsed() >= self.timing.follower_lease()
    }

    /// Returns whether a replica whose core is in `term` can vote without breaking a leader's lease.
    ///
    /// A restarted replica has forgotten which leader it acknowledged, so it does not vote until any such lease has
    /// expired. It also does not vote if a message from the leader arrived recently, which the core may not have
    /// processed yet. A leadership transfer is exempt from both rules.
    pub fn may_vote(&self, term: u64, is_transfer: bool) -> bool {
        is_transfer
            || (self.has_pre_restart_lease_expired()
                && self.time_since_last_message(term).is_none_or(|silence| silence >= self.timing.follower_lease()))
    }

    /// Returns whether the newest leader has been silent long enough to count as dead. A replica whose node avoids
    /// leadership waits longer, so that it leads only if no other replica can.
    pub fn may_start_election(&self, avoids_leadership: bool) -> bool {
        let extra_wait = if avoids_leadership { self.timing.election_max * 2 } else { Duration::ZERO };
        let has_timed_out = self
            .last_message
            .lock()
            .as_ref()
            .is_none_or(|last_message| last_message.has_timed_out(&self.timing, extra_wait, I::now()));
        has_timed_out && self.last_led_at.lock().elapsed() >= extra_wait && self.has_pre_restart_lease_expired()
    }
}

impl<I: openraft_rt::Instant> LastMessage<I> {
    /// Allows a gap twice as long as the longest recent one, unless the leader's connection has closed.
    fn has_timed_out(&self, timing: &Timing, extra_wait: Duration, now: I) -> bool {
        // `election_min` is the shortest election timeout. openraft also waits for its own timeout, which is at least
        // that long.
        let timeout_min = timing.election_min - timing.heartbeat;
        let longest_recent_gap =
            if self.disconnected { Duration::ZERO } else { self.longest_gap.max(self.previous_longest_gap) };
        now.saturating_duration_since(self.at)
            >= (longest_recent_gap * 2).clamp(timeout_min, timing.leader_silence_max()) + extra_wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn new_contact() -> LeaderContact {
        LeaderContact::new(Timing::default(), false)
    }

    /// Fails if a replica that restarts inside a running node can break the lease that it has just granted.
    #[test]
    fn a_restarted_replica_waits_for_one_lease_from_its_own_start() {
        let timing = Timing { election_max: Duration::from_secs(60), ..Timing::default() };
        let mut contact: LeaderContact = LeaderContact::new(timing.clone(), true);
        assert!(!contact.may_vote(3, false) && !contact.may_start_election(false));
        assert!(contact.may_vote(3, true), "a transfer");
        contact.started_at -= timing.follower_lease();
        assert!(contact.may_vote(3, false) && contact.may_start_election(false));
        assert!(!contact.may_start_election(true), "a reluctant replica");
        contact.record_message(3, 7);
        assert!(!contact.may_vote(3, false), "it has granted a new lease");
    }

    #[test]
    fn a_reluctant_replica_that_has_just_led_lets_the_others_go_first() {
        let timing = Timing { election_max: Duration::from_secs(10), ..Timing::default() };
        let contact: LeaderContact = LeaderContact::new(timing.clone(), false);
        *contact.last_led_at.lock() -= timing.election_max * 2;
        assert!(contact.may_start_election(true));
        contact.record_leading();
        assert!(!contact.may_start_election(true) && contact.may_start_election(false));
    }

    /// Fails if a replaced leader is mistaken for the current one.
    #[test]
    fn only_the_leader_of_the_term_counts() {
        let contact = new_contact();
        assert_eq!(contact.time_since_last_message(1), None);
        contact.record_message(2, 7);
        contact.record_message(1, 8);
        assert!(
            contact.time_since_last_message(2).is_some()
                && contact.time_since_last_message(1).is_none()
                && contact.time_since_last_message(3).is_none()
        );
    }

    /// Returns the silence, in milliseconds, after which a leader with messages at `heard_at` counts as dead.
    fn patience(heard_at: &[u32], change: impl Fn(&LeaderContact)) -> u32 {
        let contact = new_contact();
        let timing = Timing::default();
        let begin = Instant::now();
        heard_at.iter().for_each(|at| contact.record_message_at(3, 7, begin + *at * MS));
        change(&contact);
        let last_message = contact.last_message.lock().clone().unwrap();
        (0..10_000).find(|ms| last_message.has_timed_out(&timing, Duration::ZERO, last_message.at + *ms * MS)).unwrap()
    }

    /// Fails if a busy leader counts as dead, or a dead one gets the extra time of a busy one.
    #[test]
    fn the_timeout_follows_the_measured_intervals() {
        let steady: Vec<u32> = (0..50).map(|beat| beat * 100).collect();
        let busy = [0, 100, 800, 900, 1_000];
        assert_eq!(patience(&steady, |_| ()), 600);
        assert_eq!(patience(&busy, |_| ()), 1_400);
        assert_eq!(patience(&[0, 5_000], |_| ()), 2_700, "not for ever");
        assert_eq!(patience(&busy, |contact| contact.record_disconnect(7)), 600, "its process has ended");
        assert_eq!(patience(&busy, |contact| contact.record_disconnect(8)), 1_400, "another one's has");
        assert_eq!(patience(&busy, |contact| contact.record_message(4, 8)), 600, "another one leads");
        let long_ago: Vec<u32> = [0, 700].into_iter().chain((8..250).map(|beat| beat * 100)).collect();
        assert_eq!(patience(&long_ago, |_| ()), 600);
    }

    /// Fails if a node counts its own stall as the leader's silence.
    #[test]
    fn a_local_stall_does_not_count_as_silence_of_the_leader() {
        let contact = new_contact();
        contact.record_message_at(3, 7, Instant::now().checked_sub(2_000 * MS).unwrap());
        assert!(contact.may_start_election(false));
        contact.discount_own_stall(1_900 * MS);
        assert!(!contact.may_start_election(false));
    }
}
