//! The stored record of a shop's terminal, and the decisions about its attempts to redeem codes. Too many failed
//! attempts lock the terminal, so that it cannot guess codes.

use bytes::Bytes;
use scheduler::time::{Delay, Timestamp};

/// The number of counted attempts within [`LOCKOUT_WINDOW`] that locks a terminal.
pub const LOCKOUT_FAILURE_COUNT: usize = 10;
/// How long an attempt counts, and how long a lock lasts after the attempt that caused it.
pub const LOCKOUT_WINDOW: Delay = Delay::from_secs(3_600);
/// A terminal of a shop.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Terminal {
    #[prost(string, tag = "1")]
    pub shop: String,
    /// 1..64 characters of `[A-Za-z0-9._-]`.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The keyed hash of its secret. Empty in answers.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
    /// The time of its registration, in replicated time.
    #[prost(uint64, tag = "4")]
    pub added_at: u64,
    /// The time at which it was revoked, in replicated time; 0: it was not.
    #[prost(uint64, tag = "5")]
    pub revoked_at: u64,
    /// The id of the request that registered it: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub request_id: Bytes,
    /// The attempts that count towards a lock, oldest first. They may include expired ones; see
    /// [`Terminal::recent_failed_attempts`].
    #[prost(message, repeated, tag = "7")]
    pub counted_attempts: Vec<CountedAttempt>,
    /// The id of the trigger that alerts operators to the lock, or empty.
    #[prost(string, tag = "8")]
    pub alert_trigger_id: String,
}

impl Terminal {
    /// Returns whether `secret_hash` is the hash of the terminal's secret and the terminal is not revoked. The
    /// comparison takes constant time.
    pub fn is_authenticated_by(&self, secret_hash: &[u8]) -> bool {
        let differing_bits = self
            .secret_hash
            .iter()
            .zip(secret_hash)
            .fold(0, |differing_bits, (stored, given)| differing_bits | (stored ^ given));
        self.revoked_at == 0
            && !secret_hash.is_empty()
            && self.secret_hash.len() == secret_hash.len()
            && differing_bits == 0
    }

    /// Returns the terminal without its secret, code hashes and request ids.
    pub(super) fn without_secrets(self) -> Terminal {
        let counted_attempts = self
            .counted_attempts
            .into_iter()
            .map(|attempt| CountedAttempt { at: attempt.at, ..CountedAttempt::default() })
            .collect();
        Terminal { secret_hash: Bytes::new(), request_id: Bytes::new(), counted_attempts, ..self }
    }

    /// Returns the number of attempts that count at `now`: at most [`LOCKOUT_FAILURE_COUNT`].
    pub fn recent_failed_attempts(&self, now: Timestamp) -> usize {
        match self.locked_until(now) {
            Some(_) => self.counted_attempts.len(),
            // When a lock ends, all attempts that caused it are forgotten.
            None if self.counted_attempts.len() >= LOCKOUT_FAILURE_COUNT => 0,
            None => self
                .counted_attempts
                .iter()
                .filter(|attempt| Timestamp::from_millis(attempt.at).after(LOCKOUT_WINDOW) > now)
                .count(),
        }
    }

    /// Returns the end of the lock, or `None` if the terminal is not locked at `now`.
    pub fn locked_until(&self, now: Timestamp) -> Option<Timestamp> {
        let newest = self.counted_attempts.iter().map(|attempt| attempt.at).max()?;
        let until = Timestamp::from_millis(newest).after(LOCKOUT_WINDOW);
        (self.counted_attempts.len() >= LOCKOUT_FAILURE_COUNT && until > now).then_some(until)
    }

    /// Drops the attempts that no longer count.
    pub(super) fn drop_expired_attempts(&mut self, now: Timestamp) {
        if self.locked_until(now).is_some() {
            return;
        }
        if self.counted_attempts.len() >= LOCKOUT_FAILURE_COUNT {
            self.counted_attempts.clear();
            // The alert has been sent by now, or is about to be.
            self.alert_trigger_id.clear();
        }
        self.counted_attempts.retain(|attempt| Timestamp::from_millis(attempt.at).after(LOCKOUT_WINDOW) > now);
    }
}

/// A counted attempt: a wrong secret, a code that matched no gift, or a code that is being looked up.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CountedAttempt {
    /// The id of the attempt: the generation of the command that counted it.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The time of the attempt, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "3")]
    pub request_id: Bytes,
    /// The keyed hash of the code; empty if the secret was wrong.
    #[prost(bytes = "bytes", tag = "4")]
    pub code_hash: Bytes,
}

/// The decision about an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AttemptDecisionKind {
    /// The secret was wrong, which counts as a failure.
    WrongSecret = 0,
    /// The code may be looked up.
    MayLookUpCode = 1,
}

/// The decision about an attempt of a terminal that was not locked.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AttemptDecision {
    #[prost(enumeration = "AttemptDecisionKind", tag = "1")]
    pub kind: i32,
    /// The [`CountedAttempt::number`] of this attempt. An attempt counts as a failure in advance, and is removed if its
    /// code matches a gift.
    #[prost(uint64, tag = "2")]
    pub attempt_number: u64,
    /// True if this was the last allowed attempt, so the terminal is now locked.
    #[prost(bool, tag = "3")]
    pub locks_terminal: bool,
}
