//! What a replica has heard of its leader: when something of it arrived, whether or not the core has come to it.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::progress::lock;
use raft_tuning::timing::Timing;

/// The longest pause of a leader is remembered for this long, and up to as long again.
const REMEMBERED: Duration = Duration::from_secs(10);

/// See the module. Of the newest term in which anything arrived.
#[derive(Debug, Default)]
pub(crate) struct Contact(Mutex<Option<Heard>>);

#[derive(Clone, Debug)]
struct Heard {
    term: u64,
    node: u64,
    at: Instant,
    /// The connection it came over has ended since.
    parted: bool,
    /// The longest pause between two signs of life: of the time since then, and of the time before.
    pauses: (Instant, Duration, Duration),
}

impl Contact {
    /// Something arrived of the leader of a term, which is on `node`.
    pub(crate) fn note(&self, term: u64, node: u64) {
        self.note_at(term, node, Instant::now());
    }

    fn note_at(&self, term: u64, node: u64, now: Instant) {
        let mut heard = lock(&self.0);
        match &mut *heard {
            Some(heard) if heard.term > term => {}
            Some(heard) if heard.term == term => {
                let (begun, longest, _) = heard.pauses;
                if now.saturating_duration_since(begun) > REMEMBERED {
                    heard.pauses = (now, Duration::ZERO, longest);
                }
                heard.pauses.1 = heard.pauses.1.max(now.saturating_duration_since(heard.at));
                (heard.at, heard.parted) = (now, false);
            }
            _ => {
                *heard =
                    Some(Heard { term, node, at: now, parted: false, pauses: (now, Duration::ZERO, Duration::ZERO) });
            }
        }
    }

    /// A connection from `node` has ended: a process that dies closes its own at once.
    pub(crate) fn part(&self, node: u64) {
        if let Some(heard) = lock(&self.0).as_mut().filter(|heard| heard.node == node) {
            heard.parted = true;
        }
    }

    /// This node could not hear anybody for so long, up to now: that was not the leader's silence.
    pub(crate) fn excuse(&self, deaf: Duration) {
        if let Some(heard) = &mut *lock(&self.0) {
            heard.at = (heard.at + deaf).min(Instant::now());
        }
    }

    /// How long the leader of a term has been silent; `None` when it was never heard in this life of the replica.
    pub(crate) fn silence(&self, term: u64) -> Option<Duration> {
        lock(&self.0).as_ref().filter(|heard| heard.term == term).map(|heard| heard.at.elapsed())
    }

    /// Whether the newest leader heard has been silent for so long that it is dead and not busy; `None` when there was none in this life of the
    /// replica. After `longer` than that, if it is so given.
    pub(crate) fn is_over(&self, timing: &Timing, longer: Duration) -> Option<bool> {
        lock(&self.0).as_ref().map(|heard| heard.is_over(timing, longer, Instant::now()))
    }
}

impl Heard {
    /// A leader that paused before may do so again, for twice as long; unless its process has ended.
    fn is_over(&self, timing: &Timing, longer: Duration, now: Instant) -> bool {
        // openraft waits for its own time-out besides, which is at least this and a heartbeat.
        let least = timing.election_min - timing.heartbeat;
        let pause = if self.parted { Duration::ZERO } else { self.pauses.1.max(self.pauses.2) };
        now.saturating_duration_since(self.at) >= (pause * 2).clamp(least, timing.election_max * 3) + longer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Turns red when a leader that was replaced is taken for the one that leads.
    #[test]
    fn only_the_leader_of_the_term_counts() {
        let contact = Contact::default();
        assert_eq!(contact.silence(1), None);
        contact.note(2, 7);
        contact.note(1, 8);
        assert!(contact.silence(2).is_some() && contact.silence(1).is_none() && contact.silence(3).is_none());
    }

    /// After which silence a leader that was heard at these moments is given up, in milliseconds.
    fn patience(heard_at: &[u32], change: impl Fn(&Contact)) -> u32 {
        let (contact, timing, begin) = (Contact::default(), Timing::default(), Instant::now());
        heard_at.iter().for_each(|at| contact.note_at(3, 7, begin + *at * MS));
        change(&contact);
        let heard = lock(&contact.0).clone().unwrap();
        (0..10_000).find(|ms| heard.is_over(&timing, Duration::ZERO, heard.at + *ms * MS)).unwrap()
    }

    /// Turns red when a leader that is busy is taken for a dead one, or a dead one is waited for as if it were busy.
    #[test]
    fn patience_follows_what_was_measured() {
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

    /// Turns red when a node that had no processor blames its leader for it.
    #[test]
    fn a_node_that_was_deaf_excuses_the_silence() {
        let contact = Contact::default();
        contact.note_at(3, 7, Instant::now().checked_sub(2_000 * MS).unwrap());
        assert_eq!(contact.is_over(&Timing::default(), Duration::ZERO), Some(true));
        contact.excuse(1_900 * MS);
        assert_eq!(contact.is_over(&Timing::default(), Duration::ZERO), Some(false));
    }
}
