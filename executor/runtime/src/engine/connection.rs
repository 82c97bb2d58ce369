//! Decides where the stream of one partition connects, and when to reconnect.
//!
//! ```text
//! Down --dial--> Dialing --the server's welcome--> Up
//!  ^---------------+---------stream lost------------+
//! ```
//!
//! A stream normally goes *directly* to the address that the leader advertises. If that is unreachable, it goes to a
//! *fallback address*, one of those that the client was configured with, whose node forwards it.

use std::time::Duration;

use client::retry::Backoff;

use super::StreamId;

/// The backoff between failed tries. An election takes 600–900 ms, and the new leader should be found soon after it.
const BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(20), max: Duration::from_millis(400), multiplier_percent: 200 };
/// A stream that has received no welcome after this time is closed.
const WELCOME_WAIT_MAX: Duration = timeouts::DISCONNECT_DETECTION_MAX;
/// The number of failed tries after which an advertised address that used to work counts as unreachable. Together,
/// these tries take longer than an election.
const FAILURES_BEFORE_FALLBACK: u32 = 9;

/// The connection of one partition.
#[derive(Debug, Default)]
pub(super) struct LeaderConnection {
    state: ConnectionState,
    leader: Option<Leader>,
    /// The leader at the time when the last stream was lost.
    failed_leader: Option<Leader>,
    consecutive_failures: u32,
    address_choice: AddressChoice,
}

/// The choice between a leader's advertised address and the fallback addresses.
#[derive(Debug, Default)]
struct AddressChoice {
    /// The current stream goes to a fallback address.
    is_fallback: bool,
    /// The advertised address that gave no response at the last try.
    unreachable_address: Option<String>,
    direct_has_worked: bool,
    fallback_has_worked: bool,
    /// The last try at a fallback address failed.
    fallback_failed: bool,
    /// The index of the fallback address to use.
    fallback_index: usize,
}

#[derive(Clone, Debug)]
struct Leader {
    /// Empty during a search for the leader.
    endpoint: String,
    /// 0 if the leader is known only from a hint without a term.
    term: u64,
}

#[derive(Debug)]
enum ConnectionState {
    /// No stream. The next one must not be opened before `retry_at`.
    Down {
        retry_at: Duration,
    },
    /// The stream is open, and waits for the server's first message, the welcome.
    Dialing {
        stream: StreamId,
        leader: Leader,
        welcome_deadline: Duration,
    },
    Up {
        stream: StreamId,
        leader: Leader,
    },
}

impl Default for ConnectionState {
    fn default() -> Self {
        ConnectionState::Down { retry_at: Duration::ZERO }
    }
}

impl LeaderConnection {
    /// Returns the current stream, even if it has not received its welcome yet.
    pub fn opening_or_established_stream(&self) -> Option<StreamId> {
        match &self.state {
            ConnectionState::Down { .. } => None,
            ConnectionState::Dialing { stream, .. } | ConnectionState::Up { stream, .. } => Some(*stream),
        }
    }

    /// Returns the current stream if it has received its welcome.
    pub fn established_stream(&self) -> Option<StreamId> {
        match &self.state {
            ConnectionState::Up { stream, .. } => Some(*stream),
            ConnectionState::Down { .. } | ConnectionState::Dialing { .. } => None,
        }
    }

    /// Returns whether the leader must be looked up before the next try.
    pub fn needs_leader_lookup(&self) -> bool {
        matches!(self.state, ConnectionState::Down { .. }) && self.leader.is_none()
    }

    /// Records the leader and term that a node reported. An empty endpoint means that there is no leader. Returns
    /// `true` if the current stream goes to an earlier leader and should be closed.
    pub fn learn_leader(&mut self, endpoint: &str, term: u64) -> bool {
        if endpoint.is_empty() || self.leader.as_ref().is_some_and(|known| known.term > term) {
            return false;
        }
        self.leader = Some(Leader { endpoint: endpoint.to_owned(), term });
        let failed_leader = self.failed_leader.as_ref();
        let is_new_leader =
            failed_leader.is_some_and(|failed_leader| failed_leader.endpoint != endpoint || failed_leader.term < term);
        match &mut self.state {
            // The backoff was for the leader that failed. A new leader is tried at once.
            ConnectionState::Down { retry_at } => {
                if is_new_leader {
                    *retry_at = Duration::ZERO;
                }
                false
            }
            ConnectionState::Dialing { leader, .. } | ConnectionState::Up { leader, .. } => {
                if leader.endpoint == endpoint {
                    leader.term = leader.term.max(term);
                }
                leader.term < term
            }
        }
    }

    /// Lets the next stream go to a fallback address although no leader is known.
    pub fn allow_fallback_without_leader(&mut self) {
        if self.needs_leader_lookup() {
            self.leader = Some(Leader { endpoint: String::new(), term: 0 });
        }
    }

    /// Forgets the Raft terms of a cluster that a restore has replaced, and its leader unless a stream is in use.
    pub fn forget_terms(&mut self) {
        self.leader = None;
        self.failed_leader = None;
        self.consecutive_failures = 0;
        match &mut self.state {
            ConnectionState::Down { retry_at } => *retry_at = Duration::ZERO,
            ConnectionState::Dialing { leader, .. } | ConnectionState::Up { leader, .. } => leader.term = 0,
        }
    }

    /// Returns the endpoint to dial, if a try is due and there is an endpoint to try.
    pub fn start_dialing_if_due(
        &mut self,
        now: Duration,
        stream: StreamId,
        fallback_addresses: &[String],
    ) -> Option<String> {
        let ConnectionState::Down { retry_at } = self.state else {
            return None;
        };
        if retry_at > now {
            return None;
        }
        let leader = self.leader.clone()?;
        let endpoint = self.address_choice.choose(&leader.endpoint, fallback_addresses).to_owned();
        self.state =
            ConnectionState::Dialing { stream, leader, welcome_deadline: now.saturating_add(WELCOME_WAIT_MAX) };
        Some(endpoint)
    }

    /// Returns whether the stream goes to the leader's advertised address.
    pub fn is_direct(&self) -> bool {
        !self.address_choice.is_fallback
    }

    /// Records that a stream ends before its welcome, and decides whether the advertised address counts as unreachable.
    /// It does nothing for a stream that has received its welcome.
    pub fn on_no_response(&mut self, now: Duration) {
        if let ConnectionState::Dialing { leader, welcome_deadline, .. } = &self.state {
            // A node that has died refuses connections at once. A blocked port costs a timeout for each try.
            let waited = WELCOME_WAIT_MAX.saturating_sub(welcome_deadline.saturating_sub(now));
            let is_lasting_failure = waited > timeouts::CONNECT_TIMEOUT / 2
                || !self.address_choice.direct_has_worked
                || self.consecutive_failures >= FAILURES_BEFORE_FALLBACK;
            self.address_choice.unreachable_address =
                (self.is_direct() && is_lasting_failure).then(|| leader.endpoint.clone());
        }
    }

    /// Records that the stream reached a cluster that a restore has replaced. The next try waits for the longest
    /// backoff.
    pub fn on_stale_epoch(&mut self) {
        self.consecutive_failures = self.consecutive_failures.max(8);
    }

    /// Records that the server has sent its welcome.
    pub fn on_welcome(&mut self) {
        if let ConnectionState::Dialing { stream, leader, .. } = &self.state {
            self.state = ConnectionState::Up { stream: *stream, leader: leader.clone() };
            self.consecutive_failures = 0;
            self.address_choice.record_success();
        }
    }

    /// Records that the stream has ended. The next one goes to `leader_hint`, or else waits for a lookup of the leader.
    pub fn on_stream_lost(&mut self, now: Duration, leader_hint: Option<&str>, backoff_jitter: u32) {
        let term = self.leader.as_ref().map_or(0, |leader| leader.term);
        self.consecutive_failures += 1;
        if self.address_choice.is_fallback && matches!(self.state, ConnectionState::Dialing { .. }) {
            self.address_choice.fallback_failed = true;
            self.address_choice.unreachable_address = None;
        }
        // The first retry is immediate. Later ones back off, because two nodes may redirect to each other.
        let wait = if self.consecutive_failures == 1 {
            Duration::ZERO
        } else {
            BACKOFF.delay(self.consecutive_failures - 1, backoff_jitter)
        };
        let down = ConnectionState::Down { retry_at: now.saturating_add(wait) };
        if let ConnectionState::Dialing { leader, .. } | ConnectionState::Up { leader, .. } =
            std::mem::replace(&mut self.state, down)
        {
            self.failed_leader = Some(leader);
        }
        self.leader = leader_hint.map(|endpoint| Leader { endpoint: endpoint.to_owned(), term });
    }

    /// Returns whether the wait for the welcome has timed out.
    pub fn is_welcome_overdue(&self, now: Duration) -> bool {
        matches!(self.state, ConnectionState::Dialing { welcome_deadline, .. } if welcome_deadline <= now)
    }

    /// Returns when the next try is due, or when the wait for the welcome times out.
    pub fn wake_at(&self) -> Option<Duration> {
        match &self.state {
            ConnectionState::Down { retry_at } => self.leader.as_ref().map(|_| *retry_at),
            ConnectionState::Dialing { welcome_deadline, .. } => Some(*welcome_deadline),
            ConnectionState::Up { .. } => None,
        }
    }
}

impl AddressChoice {
    /// Alternates between the advertised address and the fallback addresses until one works. It starts with the
    /// advertised address, which saves a hop, unless only fallback addresses have ever worked.
    fn choose<'a>(&mut self, advertised: &'a str, fallback_addresses: &'a [String]) -> &'a str {
        let fallback_failed = std::mem::take(&mut self.fallback_failed);
        self.fallback_index = self.fallback_index.wrapping_add(usize::from(fallback_failed));
        let is_unreachable = advertised.is_empty() || self.unreachable_address.as_deref() == Some(advertised);
        let prefers_fallback = self.fallback_has_worked && !self.direct_has_worked && !fallback_failed;
        // Nodes advertise their addresses without a scheme.
        let is_other = |address: &&String| *address != advertised && !address.ends_with(&format!("://{advertised}"));
        let others: Vec<&String> = fallback_addresses.iter().filter(is_other).collect();
        self.is_fallback = !others.is_empty() && (is_unreachable || prefers_fallback);
        if self.is_fallback { others[self.fallback_index % others.len()] } else { advertised }
    }

    fn record_success(&mut self) {
        self.unreachable_address = None;
        self.fallback_has_worked |= self.is_fallback;
        self.direct_has_worked |= !self.is_fallback;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn open_stream() -> LeaderConnection {
        let mut link = LeaderConnection::default();
        link.learn_leader("a", 3);
        assert_eq!(link.start_dialing_if_due(MS, 1, &[]).as_deref(), Some("a"));
        link.on_welcome();
        link
    }

    #[test]
    fn a_newer_term_elsewhere_leaves_the_stream() {
        let mut link = open_stream();
        assert!(!link.learn_leader("a", 3));
        assert!(!link.learn_leader("b", 2));
        // The same leader was elected again, so the stream stays.
        assert!(!link.learn_leader("a", 4));
        assert!(link.learn_leader("b", 5));
    }

    #[test]
    fn a_lost_stream_refreshes_the_leaders_and_a_hint_does_not() {
        let mut link = open_stream();
        link.on_stream_lost(MS, None, 0);
        assert!(link.needs_leader_lookup());
        assert_eq!(link.start_dialing_if_due(MS, 2, &[]), None);
        let mut link = open_stream();
        link.on_stream_lost(MS, Some("b"), 0);
        assert_eq!(link.start_dialing_if_due(MS, 2, &[]).as_deref(), Some("b"));
        link.on_stream_lost(2 * MS, Some("a"), 0);
        assert_eq!(link.start_dialing_if_due(2 * MS, 3, &[]), None);
        assert_eq!(link.wake_at(), Some(22 * MS));
        assert_eq!(link.start_dialing_if_due(22 * MS, 3, &[]).as_deref(), Some("a"));
    }

    /// Fails if `learn_leader` keeps the backoff of the failed leader, which would slow down a failover.
    #[test]
    fn a_new_leader_does_not_wait_for_the_old_one() {
        let mut link = open_stream();
        for _ in 0..6 {
            link.on_stream_lost(MS, None, 0);
            link.learn_leader("a", 3);
            let at = link.wake_at().expect("it waits");
            assert_eq!(link.start_dialing_if_due(at, 2, &[]).as_deref(), Some("a"));
        }
        link.on_stream_lost(MS, None, 0);
        link.learn_leader("a", 3);
        assert_eq!(link.start_dialing_if_due(MS, 3, &[]), None);
        link.learn_leader("b", 4);
        assert_eq!(link.start_dialing_if_due(MS, 3, &[]).as_deref(), Some("b"));
    }

    #[test]
    fn a_stream_without_a_welcome_times_out() {
        let mut link = LeaderConnection::default();
        link.learn_leader("a", 3);
        link.start_dialing_if_due(MS, 1, &[]);
        assert!(!link.is_welcome_overdue(4_000 * MS));
        assert!(link.is_welcome_overdue(4_001 * MS));
    }

    #[test]
    fn after_one_timeout_another_node_forwards_the_stream() {
        let nodes = ["https://a".to_owned(), "https://b".to_owned()];
        let mut link = open_stream();
        link.on_stream_lost(MS, Some("a"), 0);
        assert_eq!(link.start_dialing_if_due(MS, 2, &nodes).as_deref(), Some("a"));
        link.on_no_response(timeouts::CONNECT_TIMEOUT);
        link.on_stream_lost(timeouts::CONNECT_TIMEOUT, Some("a"), 0);
        assert_eq!(
            link.start_dialing_if_due(timeouts::CONNECT_TIMEOUT + BACKOFF.initial, 3, &nodes).as_deref(),
            Some("https://b")
        );
    }

    #[test]
    fn an_empty_leader_is_ignored() {
        let mut link = LeaderConnection::default();
        assert!(!link.learn_leader("", 9));
        assert!(link.needs_leader_lookup());
    }
}
