//! Decides where the stream of one partition connects, and when to reconnect.

use std::time::Duration;

use client::retry::Backoff;

use super::StreamId;

/// The backoff between failed tries. An election takes 600–900 ms, and the new leader should be found soon after it.
const BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(20), max: Duration::from_millis(400), multiplier_percent: 200 };
/// A stream that has received no welcome after this time is closed.
const WELCOME_WAIT_MAX: Duration = timeouts::SILENCE_MAX;
/// The failed tries after which an advertised address that used to work counts as unreachable. They outlast an
/// election.
const FAILURES_BEFORE_FALLBACK: u32 = 9;

/// The connection of one partition.
#[derive(Debug, Default)]
pub(super) struct Link {
    state: State,
    leader: Option<Leader>,
    /// The leader at the time when the last stream was lost.
    failed: Option<Leader>,
    failures: u32,
    route: Route,
}

/// The choice between a leader's advertised address and the fallback addresses.
#[derive(Debug, Default)]
struct Route {
    /// The current stream goes to a fallback address.
    is_fallback: bool,
    /// The advertised address that gave no response at the last try.
    unreachable: Option<String>,
    direct_has_worked: bool,
    fallback_has_worked: bool,
    /// The last try at a fallback address failed.
    fallback_failed: bool,
    /// The index of the fallback address to use.
    next: usize,
}

#[derive(Clone, Debug)]
struct Leader {
    /// Empty during a search for the leader.
    endpoint: String,
    /// 0 if the leader is known only from a hint without a term.
    term: u64,
}

#[derive(Debug)]
enum State {
    /// No stream. The next one must not be opened before `until`.
    Down {
        until: Duration,
    },
    /// The stream is open, and waits for the server's welcome.
    Dialing {
        stream: StreamId,
        leader: Leader,
        until: Duration,
    },
    Up {
        stream: StreamId,
        leader: Leader,
    },
}

impl Default for State {
    fn default() -> Self {
        State::Down { until: Duration::ZERO }
    }
}

impl Link {
    /// Returns the current stream, even if it has not received its welcome yet.
    pub fn stream(&self) -> Option<StreamId> {
        match &self.state {
            State::Down { .. } => None,
            State::Dialing { stream, .. } | State::Up { stream, .. } => Some(*stream),
        }
    }

    /// Returns the current stream if it has received its welcome.
    pub fn up(&self) -> Option<StreamId> {
        match &self.state {
            State::Up { stream, .. } => Some(*stream),
            State::Down { .. } | State::Dialing { .. } => None,
        }
    }

    /// Returns whether the leader must be looked up before the next try.
    pub fn wants_leader(&self) -> bool {
        matches!(self.state, State::Down { .. }) && self.leader.is_none()
    }

    /// Records the leader and term that a node reported. An empty endpoint means that there is no leader. Returns
    /// `true` if the current stream goes to an earlier leader and should be closed.
    pub fn learned(&mut self, endpoint: &str, term: u64) -> bool {
        if endpoint.is_empty() || self.leader.as_ref().is_some_and(|known| known.term > term) {
            return false;
        }
        self.leader = Some(Leader { endpoint: endpoint.to_owned(), term });
        let failed = self.failed.as_ref();
        let is_new_leader = failed.is_some_and(|failed| failed.endpoint != endpoint || failed.term < term);
        match &mut self.state {
            // The backoff was for the leader that failed. A new leader is tried at once.
            State::Down { until } => {
                if is_new_leader {
                    *until = Duration::ZERO;
                }
                false
            }
            State::Dialing { leader, .. } | State::Up { leader, .. } => {
                if leader.endpoint == endpoint {
                    leader.term = leader.term.max(term);
                }
                leader.term < term
            }
        }
    }

    /// Lets the next stream go to a fallback address although no leader is known.
    pub fn search(&mut self) {
        if self.wants_leader() {
            self.leader = Some(Leader { endpoint: String::new(), term: 0 });
        }
    }

    /// Forgets the terms of a cluster that has been replaced, and its leader unless a stream is in use.
    pub fn forget_terms(&mut self) {
        (self.leader, self.failed, self.failures) = (None, None, 0);
        match &mut self.state {
            State::Down { until } => *until = Duration::ZERO,
            State::Dialing { leader, .. } | State::Up { leader, .. } => leader.term = 0,
        }
    }

    /// Returns the endpoint to dial, if a try is due and there is an endpoint to try.
    pub fn dial(&mut self, now: Duration, stream: StreamId, fallback: &[String]) -> Option<String> {
        let State::Down { until } = self.state else {
            return None;
        };
        if until > now {
            return None;
        }
        let leader = self.leader.clone()?;
        let endpoint = self.route.choose(&leader.endpoint, fallback).to_owned();
        self.state = State::Dialing { stream, leader, until: now.saturating_add(WELCOME_WAIT_MAX) };
        Some(endpoint)
    }

    /// Returns whether the stream goes to the leader's advertised address.
    pub fn is_direct(&self) -> bool {
        !self.route.is_fallback
    }

    /// Records that the stream is ending without a response, unless it has had its welcome.
    pub fn no_response(&mut self, now: Duration) {
        if let State::Dialing { leader, until, .. } = &self.state {
            // A node that has died refuses connections at once. A blocked port costs a timeout for each try.
            let waited = WELCOME_WAIT_MAX.saturating_sub(until.saturating_sub(now));
            let is_lasting = waited > timeouts::CONNECT / 2
                || !self.route.direct_has_worked
                || self.failures >= FAILURES_BEFORE_FALLBACK;
            self.route.unreachable = (self.is_direct() && is_lasting).then(|| leader.endpoint.clone());
        }
    }

    /// Records that the stream reached a cluster that has been replaced. The next try waits for the longest backoff.
    pub fn rejected(&mut self) {
        self.failures = self.failures.max(8);
    }

    /// Records that the server has sent its welcome.
    pub fn welcomed(&mut self) {
        if let State::Dialing { stream, leader, .. } = &self.state {
            self.state = State::Up { stream: *stream, leader: leader.clone() };
            self.failures = 0;
            self.route.worked();
        }
    }

    /// Records that the stream has ended. The next one goes to `hint`; without a hint, the leader is looked up first.
    pub fn lost(&mut self, now: Duration, hint: Option<&str>, random: u32) {
        let term = self.leader.as_ref().map_or(0, |leader| leader.term);
        self.failures += 1;
        if self.route.is_fallback && matches!(self.state, State::Dialing { .. }) {
            self.route.fallback_failed = true;
            self.route.unreachable = None;
        }
        // The first retry is immediate. Later ones back off, because two nodes may redirect to each other.
        let wait = match (self.failures, hint) {
            (1, _) => Duration::ZERO,
            (failures, _) => BACKOFF.delay(failures - 1, random),
        };
        let down = State::Down { until: now.saturating_add(wait) };
        if let State::Dialing { leader, .. } | State::Up { leader, .. } = std::mem::replace(&mut self.state, down) {
            self.failed = Some(leader);
        }
        self.leader = hint.map(|endpoint| Leader { endpoint: endpoint.to_owned(), term });
    }

    /// Gives up a working stream, so that the next one can open at once.
    pub fn reset(&mut self) {
        if let State::Up { leader, .. } = std::mem::take(&mut self.state) {
            self.leader.get_or_insert(leader);
        }
    }

    /// Returns whether the wait for the welcome has timed out.
    pub fn is_overdue(&self, now: Duration) -> bool {
        matches!(self.state, State::Dialing { until, .. } if until <= now)
    }

    /// Returns the time of the next timer.
    pub fn wake_at(&self) -> Option<Duration> {
        match &self.state {
            State::Down { until } => self.leader.as_ref().map(|_| *until),
            State::Dialing { until, .. } => Some(*until),
            State::Up { .. } => None,
        }
    }
}

impl Route {
    /// Alternates between the advertised address and the fallback addresses until one works. It starts with the
    /// advertised address, which saves a hop, unless only fallback addresses have ever worked.
    fn choose<'a>(&mut self, advertised: &'a str, fallback: &'a [String]) -> &'a str {
        let fallback_failed = std::mem::take(&mut self.fallback_failed);
        self.next = self.next.wrapping_add(usize::from(fallback_failed));
        let is_unreachable = advertised.is_empty() || self.unreachable.as_deref() == Some(advertised);
        let prefers_fallback = self.fallback_has_worked && !self.direct_has_worked && !fallback_failed;
        // Nodes advertise their addresses without a scheme.
        let is_other = |address: &&String| *address != advertised && !address.ends_with(&format!("://{advertised}"));
        let others: Vec<&String> = fallback.iter().filter(is_other).collect();
        self.is_fallback = !others.is_empty() && (is_unreachable || prefers_fallback);
        if self.is_fallback { others[self.next % others.len()] } else { advertised }
    }

    fn worked(&mut self) {
        self.unreachable = None;
        self.fallback_has_worked |= self.is_fallback;
        self.direct_has_worked |= !self.is_fallback;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn up() -> Link {
        let mut link = Link::default();
        link.learned("a", 3);
        assert_eq!(link.dial(MS, 1, &[]).as_deref(), Some("a"));
        link.welcomed();
        link
    }

    #[test]
    fn a_newer_term_elsewhere_leaves_the_stream() {
        let mut link = up();
        assert!(!link.learned("a", 3));
        assert!(!link.learned("b", 2));
        // The same leader was elected again, so the stream stays.
        assert!(!link.learned("a", 4));
        assert!(link.learned("b", 5));
    }

    #[test]
    fn a_lost_stream_refreshes_the_leaders_and_a_hint_does_not() {
        let mut link = up();
        link.lost(MS, None, 0);
        assert!(link.wants_leader());
        assert_eq!(link.dial(MS, 2, &[]), None);
        let mut link = up();
        link.lost(MS, Some("b"), 0);
        assert_eq!(link.dial(MS, 2, &[]).as_deref(), Some("b"));
        link.lost(2 * MS, Some("a"), 0);
        assert_eq!(link.dial(2 * MS, 3, &[]), None);
        assert_eq!(link.wake_at(), Some(22 * MS));
        assert_eq!(link.dial(22 * MS, 3, &[]).as_deref(), Some("a"));
    }

    /// Fails if `learned` keeps the backoff of the failed leader, which would slow down a failover.
    #[test]
    fn a_new_leader_does_not_wait_for_the_old_one() {
        let mut link = up();
        for _ in 0..6 {
            link.lost(MS, None, 0);
            link.learned("a", 3);
            let at = link.wake_at().expect("it waits");
            assert_eq!(link.dial(at, 2, &[]).as_deref(), Some("a"));
        }
        link.lost(MS, None, 0);
        link.learned("a", 3);
        assert_eq!(link.dial(MS, 3, &[]), None);
        link.learned("b", 4);
        assert_eq!(link.dial(MS, 3, &[]).as_deref(), Some("b"));
    }

    #[test]
    fn a_stream_without_a_welcome_times_out() {
        let mut link = Link::default();
        link.learned("a", 3);
        link.dial(MS, 1, &[]);
        assert!(!link.is_overdue(4_000 * MS));
        assert!(link.is_overdue(4_001 * MS));
    }

    #[test]
    fn after_one_timeout_another_node_forwards_the_stream() {
        let nodes = ["https://a".to_owned(), "https://b".to_owned()];
        let mut link = up();
        link.lost(MS, Some("a"), 0);
        assert_eq!(link.dial(MS, 2, &nodes).as_deref(), Some("a"));
        link.no_response(timeouts::CONNECT);
        link.lost(timeouts::CONNECT, Some("a"), 0);
        assert_eq!(link.dial(timeouts::CONNECT + BACKOFF.initial, 3, &nodes).as_deref(), Some("https://b"));
    }

    #[test]
    fn an_empty_leader_is_ignored() {
        let mut link = Link::default();
        assert!(!link.learned("", 9));
        assert!(link.wants_leader());
    }
}
