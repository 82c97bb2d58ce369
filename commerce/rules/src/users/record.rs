//! The stored records of users.

use bytes::Bytes;
use scheduler::time::Timestamp;

/// A user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct User {
    /// `u_`, then 32 hexadecimal digits. The first three are its hash slot.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The keyed hash of the login name.
    #[prost(bytes = "bytes", tag = "2")]
    pub login_hash: Bytes,
    /// Without a password, the user cannot log in: only a caller with an API key can open sessions for the user.
    #[prost(message, optional, tag = "3")]
    pub password: Option<PasswordHash>,
    /// The time of the sign-up.
    #[prost(uint64, tag = "4")]
    pub created_at: u64,
    /// Whether new sessions are rejected.
    #[prost(bool, tag = "5")]
    pub blocked: bool,
    #[prost(string, tag = "6")]
    pub blocked_reason: String,
    /// Oldest first. Some may have ended.
    #[prost(message, repeated, tag = "7")]
    pub sessions: Vec<Session>,
}

impl User {
    /// Returns the open sessions. A restore raises the epoch and so ends all of them, because users may have logged out
    /// after the backup.
    pub fn valid_sessions(&self, epoch: u64, now: Timestamp) -> impl Iterator<Item = &Session> {
        self.sessions
            .iter()
            .filter(move |session| session.cluster_epoch == epoch && now.as_millis() < session.expires_at)
    }
}

/// An Argon2id hash (version 1.3, parallelism 1).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PasswordHash {
    #[prost(bytes = "bytes", tag = "1")]
    pub salt: Bytes,
    /// The hash of the password in Unicode form NFC.
    #[prost(bytes = "bytes", tag = "2")]
    pub hash: Bytes,
    /// The memory cost.
    #[prost(uint32, tag = "3")]
    pub memory_kib: u32,
    /// The time cost.
    #[prost(uint32, tag = "4")]
    pub passes: u32,
}

/// A user's login session.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Session {
    /// The SHA-256 of its token.
    #[prost(bytes = "bytes", tag = "1")]
    pub token_hash: Bytes,
    /// The cluster's epoch when the session was opened.
    #[prost(uint64, tag = "2")]
    pub cluster_epoch: u64,
    /// Set by apply.
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
}

/// An erased user whose personal data in gifts is still to be overwritten.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PendingErasure {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub user: String,
    /// The time of the next pass over the gifts.
    #[prost(uint64, tag = "3")]
    pub due: u64,
    /// Whether this is the second pass, which finds the gifts whose reservation was in flight during the first.
    #[prost(bool, tag = "4")]
    pub is_last_pass: bool,
}
