//! What is stored about users.

use bytes::Bytes;
use scheduler::time::Timestamp;

/// A user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct User {
    /// `u_`, then 32 hexadecimal digits. The first three are its slot.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The keyed hash of the login.
    #[prost(bytes = "bytes", tag = "2")]
    pub login: Bytes,
    /// Absent: only a service can open sessions.
    #[prost(message, optional, tag = "3")]
    pub password: Option<Password>,
    /// When the user signed up.
    #[prost(uint64, tag = "4")]
    pub created: u64,
    /// Whether new sessions are refused.
    #[prost(bool, tag = "5")]
    pub blocked: bool,
    /// Why.
    #[prost(string, tag = "6")]
    pub blocked_reason: String,
    /// Oldest first. Some may have ended.
    #[prost(message, repeated, tag = "7")]
    pub sessions: Vec<Session>,
}

impl User {
    /// The sessions that are open. A restore raises the epoch and so ends all: users may have logged out after the backup.
    pub fn open_sessions(&self, epoch: u64, now: Timestamp) -> impl Iterator<Item = &Session> {
        self.sessions.iter().filter(move |session| session.epoch == epoch && now.as_millis() < session.expires_at)
    }
}

/// An Argon2id hash (version 1.3, one lane).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Password {
    /// Random.
    #[prost(bytes = "bytes", tag = "1")]
    pub salt: Bytes,
    /// Of the password in NFC.
    #[prost(bytes = "bytes", tag = "2")]
    pub hash: Bytes,
    /// The memory cost.
    #[prost(uint32, tag = "3")]
    pub memory_kib: u32,
    /// The time cost.
    #[prost(uint32, tag = "4")]
    pub passes: u32,
}

/// A session.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Session {
    /// SHA-256 of its token.
    #[prost(bytes = "bytes", tag = "1")]
    pub hash: Bytes,
    /// Of the cluster when it was opened.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Set when it is applied.
    #[prost(uint64, tag = "3")]
    pub expires_at: u64,
}

/// An erased user whose gifts are still to be overwritten.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erasure {
    /// Of the user.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The id.
    #[prost(string, tag = "2")]
    pub user: String,
    /// When to go over the gifts.
    #[prost(uint64, tag = "3")]
    pub due: u64,
    /// Whether this is the second pass.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
}
