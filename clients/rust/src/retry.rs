//! The retry policy: whether, when and where a failed call is retried.
//!
//! This module does no I/O. The caller supplies random numbers, and times as durations since any fixed start.

use std::time::Duration;

use crate::error::{DisconnectCause, Error, Reason, Repeat};

/// An exponential backoff with jitter and an upper bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay before the second attempt.
    pub initial: Duration,
    /// The maximum delay. If it has its default value and `initial` is longer, `initial` is the maximum.
    pub max: Duration,
    /// The growth per attempt, in percent: 200 doubles the delay.
    pub multiplier_percent: u32,
}

impl Default for Backoff {
    /// Starts at 50 ms and doubles up to 1 s. An election takes 600–900 ms, and a retry should follow soon after.
    fn default() -> Self {
        Backoff { initial: Duration::from_millis(50), max: Duration::from_secs(1), multiplier_percent: 200 }
    }
}

impl Backoff {
    /// Returns the delay after `failures` consecutive failures (1 or more). `random` reduces it by up to half, so that
    /// callers that failed together do not retry together.
    pub fn delay(&self, failures: u32, random: u32) -> Duration {
        let max = if self.max == Backoff::default().max { self.max.max(self.initial) } else { self.max };
        let mut delay = self.initial.min(max);
        for _ in 1..failures {
            if delay >= max {
                break;
            }
            delay = delay.saturating_mul(self.multiplier_percent.max(100)) / 100;
        }
        let delay = delay.min(max);
        delay - delay.mul_f64(f64::from(random) / f64::from(u32::MAX) / 2.0)
    }
}

/// The limits of one call and its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The time limit of the whole call.
    pub total: Duration,
    /// The time limit of one attempt. A node that hangs with its connection open delays a call by this much.
    pub attempt: Duration,
    /// The maximum number of attempts.
    pub attempts_max: u32,
    /// The delay between attempts.
    pub backoff: Backoff,
}

impl Default for Policy {
    /// Allows 10 s in total (the server's own limit), 3 s per attempt, and 32 attempts.
    fn default() -> Self {
        Policy {
            total: Duration::from_secs(10),
            attempt: Duration::from_secs(3),
            attempts_max: 32,
            backoff: Backoff::default(),
        }
    }
}

/// The node for the next attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The same node, which responded and asked for a delay.
    Same,
    /// Another node, because this one did not respond or cannot serve the call.
    Other,
    /// The leader named in the error.
    Leader(String),
}

/// The decision after a failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Retry after a delay.
    Again {
        /// The delay, counted from now.
        after: Duration,
        /// The node to call.
        target: Target,
    },
    /// Return the error to the caller.
    GiveUp,
}

/// The retry state of one call.
#[derive(Clone, Debug)]
pub struct Attempts {
    policy: Policy,
    deadline: Duration,
    /// Whether the call may be retried after an unknown outcome.
    is_idempotent: bool,
    attempt_count: u32,
    /// The time from the start of the call to its latest failure.
    elapsed: Duration,
    /// Whether the latest attempt followed a leader hint without a delay.
    followed_leader_hint: bool,
    /// The error of the latest attempt that may have taken effect.
    unknown_outcome_error: Option<Error>,
    /// The message of the latest node that responded, and reported why the cluster cannot serve the call.
    outage_message: Option<String>,
}

impl Attempts {
    /// Creates the state for a call that begins `now`. Only an idempotent call is retried after an unknown outcome.
    pub fn new(policy: Policy, now: Duration, is_idempotent: bool) -> Self {
        Attempts {
            policy,
            deadline: now.saturating_add(policy.total),
            is_idempotent,
            attempt_count: 0,
            elapsed: Duration::ZERO,
            followed_leader_hint: false,
            unknown_outcome_error: None,
            outage_message: None,
        }
    }

    /// Returns the deadline of the call.
    pub fn deadline(&self) -> Duration {
        self.deadline
    }

    /// Begins an attempt and returns its time limit, or `None` if the call's deadline has passed.
    pub fn begin(&mut self, now: Duration) -> Option<Duration> {
        let time_left = self.deadline.checked_sub(now).filter(|time_left| !time_left.is_zero())?;
        self.attempt_count += 1;
        Some(time_left.min(self.policy.attempt))
    }

    /// Records a failed attempt, and decides whether to retry.
    pub fn failed(&mut self, now: Duration, error: &Error, random: u32) -> Next {
        self.elapsed = self.policy.total.saturating_sub(self.deadline.saturating_sub(now));
        if error.reason().is_some_and(|reason| *reason != Reason::ShuttingDown) && error.leader_endpoint().is_none() {
            self.outage_message = Some(error.to_string());
        }
        // `repeat` classifies the error by whether the call can be retried, and whether it may have taken effect.
        let may_retry = match error.repeat() {
            Repeat::Never => false,
            Repeat::NotExecuted => true,
            Repeat::MaybeExecuted => {
                self.unknown_outcome_error = Some(error.clone());
                self.is_idempotent
            }
        };
        if !may_retry || self.attempt_count >= self.policy.attempts_max {
            return Next::GiveUp;
        }
        let (after, target) = self.delay_and_target(error, random);
        // Waiting past the deadline would only delay the error.
        if now.saturating_add(after) >= self.deadline {
            return Next::GiveUp;
        }
        Next::Again { after, target }
    }

    /// Records an attempt that was interrupted, for example by a broken stream. Its outcome is unknown whatever `error`
    /// reports, because the error need not be about this call.
    pub fn broken_off(&mut self, error: &Error) {
        let is_unknown = error.repeat() == Repeat::MaybeExecuted;
        self.unknown_outcome_error =
            Some(if is_unknown { error.clone() } else { Error::TimedOut { after: self.policy.attempt } });
    }

    /// Returns the error of the whole call, given the error of its last attempt.
    pub fn verdict(&self, last: Error) -> Error {
        match (error_for_all_attempts(self.unknown_outcome_error.as_ref(), last), &self.outage_message) {
            // Add what another node reported. Otherwise a lost partition or a full disk would look like a wrong
            // address.
            (Error::Disconnected { endpoint, message, cause }, Some(outage_message)) => {
                let message = format!("{message}; another node reported: {outage_message}");
                Error::Disconnected { endpoint, message, cause: cause.or(Some(DisconnectCause::ClusterOutage)) }
            }
            // The deadline of the call cut this attempt short.
            (Error::TimedOut { after }, _) if self.attempt_count > 1 && after < self.policy.attempt => {
                Error::TimedOut { after: self.policy.total }
            }
            (Error::TimedOut { after }, _) if self.attempt_count > 1 => {
                Error::TimedOut { after: after.max(self.elapsed) }
            }
            (error, _) => error,
        }
    }

    fn delay_and_target(&mut self, error: &Error, random: u32) -> (Duration, Target) {
        let backoff = self.policy.backoff.delay(self.attempt_count, random);
        if let Some(leader) = error.leader_endpoint() {
            // Avoid a tight loop between two nodes that each name the other as the leader.
            let after = if self.followed_leader_hint { backoff } else { Duration::ZERO };
            self.followed_leader_hint = !self.followed_leader_hint;
            return (after, Target::Leader(leader.to_owned()));
        }
        self.followed_leader_hint = false;
        // The server's delay is a lower bound. Add the backoff, so that clients with the same delay spread out.
        let after = error.retry_after().map_or(backoff, |server_delay| server_delay.saturating_add(backoff));
        let target = match error {
            Error::Refused(refusal) if refusal.reason == Reason::ShuttingDown => {
                return (Duration::ZERO.max(error.retry_after().unwrap_or_default()), Target::Other);
            }
            // Another node may run the older release, and would ignore the fields that it does not know.
            Error::Refused(refusal) if refusal.reason.as_str() == "UPGRADE_UNFINISHED" => Target::Same,
            Error::Refused(refusal)
                if matches!(
                    refusal.reason,
                    Reason::Overloaded | Reason::MembershipBusy | Reason::TopicVersionStale
                ) =>
            {
                Target::Same
            }
            Error::Refused(_) | Error::Disconnected { .. } | Error::TimedOut { .. } => Target::Other,
            Error::Invalid { .. } | Error::Closed => Target::Same,
        };
        // The first failover is immediate, so that a dead node does not delay calls.
        if self.attempt_count == 1 && target == Target::Other && error.retry_after().is_none() {
            return (Duration::ZERO, target);
        }
        (after, target)
    }
}

/// Chooses the error of a call with several attempts, from its `last` error and the latest one with an `unknown`
/// outcome. The result reports "no effect" only if no attempt can have taken effect.
pub(crate) fn error_for_all_attempts(unknown: Option<&Error>, last: Error) -> Error {
    match unknown {
        Some(unknown) if last.attempt_had_no_effect() => unknown.clone(),
        _ => last,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Refusal;
    use std::collections::BTreeMap;
    use tonic::Code;

    const MS: Duration = Duration::from_millis(1);

    fn refused(reason: Reason, leader: Option<&str>, retry_after: Option<Duration>) -> Error {
        let metadata: BTreeMap<String, String> =
            leader.map(|at| ("leader_endpoint".to_owned(), at.to_owned())).into_iter().collect();
        let refusal = Refusal::without_details(Code::Unavailable, reason);
        Error::Refused(Box::new(Refusal { message: "no".into(), metadata, retry_after, ..refusal }))
    }

    fn gone() -> Error {
        Error::Disconnected { endpoint: "http://a".into(), message: "connection refused".into(), cause: None }
    }

    fn begun(repeatable: bool) -> Attempts {
        let mut attempts = Attempts::new(Policy::default(), 100 * MS, repeatable);
        assert_eq!(attempts.begin(100 * MS), Some(Duration::from_secs(3)));
        attempts
    }

    #[test]
    fn an_explicit_delay_beats_the_default_of_the_other() {
        let slow = Backoff { initial: Duration::from_secs(5), ..Backoff::default() };
        let fast = Backoff { max: Duration::from_millis(5), ..Backoff::default() };
        assert_eq!([slow.delay(2, 0), fast.delay(1, 0)], [slow.initial, fast.max]);
    }

    #[test]
    fn the_wait_grows_and_is_bounded() {
        let backoff = Backoff::default();
        let full: Vec<_> = (1..8).map(|n| backoff.delay(n, 0).as_millis()).collect();
        assert_eq!(full, [50, 100, 200, 400, 800, 1_000, 1_000]);
        assert_eq!(backoff.delay(3, u32::MAX).as_millis(), 100);
        assert_eq!(backoff.delay(u32::MAX, 0), backoff.max);
    }

    /// Fails if `failed` retries a call that is not idempotent after `Repeat::MaybeExecuted`.
    #[test]
    fn an_unknown_outcome_is_repeated_only_with_an_id() {
        assert!(matches!(begun(true).failed(200 * MS, &gone(), 0), Next::Again { .. }));
        assert_eq!(begun(false).failed(200 * MS, &gone(), 0), Next::GiveUp);
        let full = refused(Reason::Overloaded, None, None);
        assert!(matches!(begun(false).failed(200 * MS, &full, 0), Next::Again { .. }));
    }

    #[test]
    fn an_unfinished_upgrade_is_retried_at_the_same_node() {
        let unfinished = refused(Reason::from_wire("UPGRADE_UNFINISHED"), None, None);
        assert!(matches!(begun(true).failed(200 * MS, &unfinished, 0), Next::Again { target: Target::Same, .. }));
    }

    /// Fails if `verdict` returns `last`, which would hide that an earlier attempt may have taken effect.
    #[test]
    fn a_call_with_an_unknown_outcome_never_ends_as_not_executed() {
        let hint = refused(Reason::NotLeader, None, None);
        let mut attempts = begun(true);
        assert_eq!(attempts.verdict(hint.clone()).repeat(), Repeat::NotExecuted);
        attempts.failed(200 * MS, &hint, 0);
        assert_eq!(attempts.verdict(hint.clone()).repeat(), Repeat::NotExecuted);
        attempts.failed(300 * MS, &Error::TimedOut { after: 3_000 * MS }, 0);
        attempts.failed(400 * MS, &hint, 0);
        assert!(matches!(attempts.verdict(hint), Error::TimedOut { .. }));
        // DISK_LOW is not retryable, but it also applies only to the last attempt.
        assert!(matches!(attempts.verdict(refused(Reason::DiskLow, None, None)), Error::TimedOut { .. }));
        // A final decision of the log holds for the whole call.
        let exists = refused(Reason::AlreadyExists, None, None);
        assert_eq!(attempts.verdict(exists).reason(), Some(&Reason::AlreadyExists));
    }

    #[test]
    fn a_permanent_rejection_is_not_retried() {
        let exists = refused(Reason::AlreadyExists, None, Some(MS));
        assert_eq!(begun(true).failed(200 * MS, &exists, 0), Next::GiveUp);
    }

    #[test]
    fn a_leader_hint_is_followed_at_once_but_not_in_a_loop() {
        let hint = refused(Reason::NotLeader, Some("http://b"), None);
        let mut attempts = begun(true);
        let leader = Target::Leader("http://b".into());
        let at_once = Next::Again { after: Duration::ZERO, target: leader.clone() };
        assert_eq!(attempts.failed(101 * MS, &hint, 0), at_once);
        attempts.begin(102 * MS);
        assert_eq!(attempts.failed(103 * MS, &hint, 0), Next::Again { after: 100 * MS, target: leader });
    }

    #[test]
    fn the_servers_wait_is_a_lower_bound() {
        let asked = refused(Reason::Overloaded, None, Some(400 * MS));
        let next = begun(true).failed(200 * MS, &asked, u32::MAX);
        assert_eq!(next, Next::Again { after: 425 * MS, target: Target::Same });
    }

    #[test]
    fn a_dead_node_costs_no_wait_the_first_time() {
        let mut attempts = begun(true);
        let free = Next::Again { after: Duration::ZERO, target: Target::Other };
        assert_eq!(attempts.failed(101 * MS, &gone(), 0), free);
        attempts.begin(102 * MS);
        let second = attempts.failed(103 * MS, &gone(), 0);
        assert_eq!(second, Next::Again { after: 100 * MS, target: Target::Other });
    }

    #[test]
    fn the_deadline_ends_the_attempts() {
        let mut attempts = begun(true);
        // No attempt starts after the deadline, and no wait extends past it.
        assert_eq!(attempts.begin(10_099 * MS), Some(MS));
        assert_eq!(attempts.begin(10_100 * MS), None);
        let asked = refused(Reason::Overloaded, None, Some(Duration::from_secs(60)));
        assert_eq!(attempts.failed(200 * MS, &asked, 0), Next::GiveUp);
    }

    #[test]
    fn tries_are_counted() {
        let policy = Policy { attempts_max: 2, ..Policy::default() };
        let mut attempts = Attempts::new(policy, Duration::ZERO, true);
        attempts.begin(Duration::ZERO);
        assert!(matches!(attempts.failed(MS, &gone(), 0), Next::Again { .. }));
        attempts.begin(MS);
        assert_eq!(attempts.failed(2 * MS, &gone(), 0), Next::GiveUp);
    }

    #[test]
    fn a_timeout_reports_the_time_of_the_whole_call() {
        let mut attempts = Attempts::new(Policy::default(), 500 * MS, true);
        let timeout = Error::TimedOut { after: 3_000 * MS };
        let not_leader = refused(Reason::NotLeader, None, None);
        for (start, end, error) in [(500, 3_500, &timeout), (3_500, 10_400, &not_leader)] {
            attempts.begin(start * MS);
            attempts.failed(end * MS, error, 0);
        }
        assert_eq!(attempts.verdict(not_leader).to_string(), "no answer within 9900 ms");
    }

    #[test]
    fn the_error_of_a_call_describes_all_its_attempts() {
        let dead = Error::Disconnected { endpoint: "b:1".into(), message: "refused".into(), cause: None };
        for reason in [Reason::NoQuorum, Reason::DiskLow, Reason::ClockHeld] {
            let expected = format!("no connection to b:1: refused; another node reported: no ({})", reason.as_str());
            let rejection = refused(reason, None, Some(MS));
            let mut attempts = Attempts::new(Policy::default(), Duration::ZERO, true);
            for error in [&rejection, &dead, &refused(Reason::ShuttingDown, None, None)] {
                attempts.begin(MS);
                assert!(matches!(attempts.failed(MS, error, 0), Next::Again { .. }), "{error}");
            }
            assert_eq!(attempts.verdict(dead.clone()).to_string(), expected);
            assert_eq!(attempts.verdict(dead.clone()).disconnect_cause(), Some(DisconnectCause::ClusterOutage));
            assert_eq!(dead.disconnect_cause(), None);
            assert_eq!(attempts.verdict(Error::TimedOut { after: 487 * MS }).to_string(), "no answer within 10000 ms");
        }
    }
}
