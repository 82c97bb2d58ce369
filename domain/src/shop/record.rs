//! What is known about a terminal, and what becomes of its attempts.

use bytes::Bytes;
use scheduler::time::{Delay, Timestamp};

/// What may be counted against a terminal within [`WINDOW`]; the last of them locks it.
pub const FAILURES_MAX: usize = 10;
/// How long something is counted, and how long a terminal is locked from the last of [`FAILURES_MAX`] on.
pub const WINDOW: Delay = Delay::from_secs(3_600);
/// A terminal of a shop.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Terminal {
    /// Whose.
    #[prost(string, tag = "1")]
    pub shop: String,
    /// 1..64 characters of `[A-Za-z0-9._-]`.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Keyed hash of its secret. Empty in answers.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret: Bytes,
    /// When it was registered, in replicated time.
    #[prost(uint64, tag = "4")]
    pub added: u64,
    /// When it was revoked, in replicated time; 0: it was not.
    #[prost(uint64, tag = "5")]
    pub revoked: u64,
    /// The 16 bytes of the request that registered it; or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub request: Bytes,
    /// What is counted against it, in order. Old ones may be among them; see [`Terminal::failures`].
    #[prost(message, repeated, tag = "7")]
    pub counted: Vec<Counted>,
    /// The trigger that tells operators that it is locked; or empty.
    #[prost(string, tag = "8")]
    pub alert: String,
}

impl Terminal {
    /// Whether this is the hash of its secret, and it has not been revoked. Takes as long for any wrong one.
    pub fn is_proven_by(&self, secret: &[u8]) -> bool {
        let differs = self.secret.iter().zip(secret).fold(0, |differs, (one, other)| differs | (one ^ other));
        self.revoked == 0 && !secret.is_empty() && self.secret.len() == secret.len() && differs == 0
    }

    /// As it may be shown.
    pub(super) fn shown(self) -> Terminal {
        let counted = self.counted.into_iter().map(|one| Counted { at: one.at, ..Counted::default() }).collect();
        Terminal { secret: Bytes::new(), request: Bytes::new(), counted, ..self }
    }

    /// What is counted against it at this moment: at most [`FAILURES_MAX`].
    pub fn failures(&self, now: Timestamp) -> usize {
        match self.locked_until(now) {
            Some(_) => self.counted.len(),
            // What locked it is forgotten as a whole.
            None if self.counted.len() >= FAILURES_MAX => 0,
            None => self.counted.iter().filter(|one| Timestamp::from_millis(one.at).after(WINDOW) > now).count(),
        }
    }

    /// Until when it is locked; `None` when it is not at this moment.
    pub fn locked_until(&self, now: Timestamp) -> Option<Timestamp> {
        let newest = self.counted.iter().map(|one| one.at).max()?;
        let until = Timestamp::from_millis(newest).after(WINDOW);
        (self.counted.len() >= FAILURES_MAX && until > now).then_some(until)
    }

    /// Drops what is not counted any more.
    pub(super) fn prune(&mut self, now: Timestamp) {
        if self.locked_until(now).is_some() {
            return;
        }
        if self.counted.len() >= FAILURES_MAX {
            self.counted.clear();
            // It has been told by now, or is about to be.
            self.alert.clear();
        }
        self.counted.retain(|one| Timestamp::from_millis(one.at).after(WINDOW) > now);
    }
}

/// Something that is counted against a terminal: a code that led to no gift, or that is being looked up; or a wrong secret.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Counted {
    /// Number of the command that counted it.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The 16 bytes of the request; or empty.
    #[prost(bytes = "bytes", tag = "3")]
    pub request: Bytes,
    /// Keyed hash of the code; empty: the secret was wrong.
    #[prost(bytes = "bytes", tag = "4")]
    pub code: Bytes,
}

/// What becomes of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum VerdictKind {
    /// The secret was wrong, and that is counted.
    Wrong = 0,
    /// The code may be looked up.
    Admitted = 1,
}

/// What becomes of an attempt of a terminal that is not locked.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Verdict {
    /// What.
    #[prost(enumeration = "VerdictKind", tag = "1")]
    pub kind: i32,
    /// Of what was counted; to be forgotten when the code led to a gift.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// It was the last that was left: the terminal is locked from now on.
    #[prost(bool, tag = "3")]
    pub locks: bool,
}
