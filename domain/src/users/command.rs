//! What can be done with a user.

use bytes::Bytes;

use super::record::{Password, Session, User};

/// A command about one user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The id.
    #[prost(string, tag = "1")]
    pub user: String,
    /// What to do.
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub kind: Option<Kind>,
}

/// What to do.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Kind {
    /// Creates a user.
    #[prost(message, tag = "2")]
    SignUp(SignUp),
    /// Opens a session.
    #[prost(message, tag = "3")]
    LogIn(LogIn),
    /// Ends the session with this hash.
    #[prost(bytes = "bytes", tag = "4")]
    LogOut(Bytes),
    /// Replaces the password and ends all sessions.
    #[prost(message, tag = "5")]
    SetPassword(Password),
    /// Blocks or unblocks.
    #[prost(message, tag = "6")]
    Block(Block),
    /// Deletes the user and begins an erasure.
    #[prost(message, tag = "7")]
    Erase(()),
    /// Overwrites gifts made before the command with this number; 0: the newest.
    #[prost(uint64, tag = "8")]
    EraseGifts(u64),
    /// The pass of an erasure that was due then has reached every partition.
    #[prost(uint64, tag = "9")]
    EndPass(u64),
}

/// Creates a user with a first session.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignUp {
    /// Its keyed hash.
    #[prost(bytes = "bytes", tag = "1")]
    pub login: Bytes,
    /// If the user has one.
    #[prost(message, optional, tag = "2")]
    pub password: Option<Password>,
    /// The first session.
    #[prost(message, required, tag = "3")]
    pub session: Session,
}

/// Opens a session.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LogIn {
    /// The new session.
    #[prost(message, required, tag = "1")]
    pub session: Session,
    /// The hash that the password was compared with; absent: a service vouches for the user.
    #[prost(message, optional, tag = "2")]
    pub verified: Option<Password>,
}

/// Blocks or unblocks.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Block {
    /// Which of the two.
    #[prost(bool, tag = "1")]
    pub blocked: bool,
    /// Why.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// What a command answers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// As it is afterwards.
    #[prost(message, required, tag = "1")]
    pub user: User,
    /// Where erasing gifts goes on; 0: none are left.
    #[prost(uint64, tag = "2")]
    pub next: u64,
}
