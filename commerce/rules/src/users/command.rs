//! The commands that change user accounts, and their answers.

use bytes::Bytes;

use super::record::{PasswordHash, Session, User};

/// A command about one user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The user's id.
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(oneof = "CommandKind", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum CommandKind {
    /// Creates a user.
    #[prost(message, tag = "2")]
    SignUp(SignUp),
    /// Opens a session.
    #[prost(message, tag = "3")]
    LogIn(LogIn),
    /// Ends the session whose token has this hash.
    #[prost(bytes = "bytes", tag = "4")]
    LogOut(Bytes),
    /// Replaces the password and ends all sessions.
    #[prost(message, tag = "5")]
    SetPassword(PasswordHash),
    /// Blocks or unblocks the user.
    #[prost(message, tag = "6")]
    Block(Block),
    /// Deletes the user and begins an erasure.
    #[prost(message, tag = "7")]
    Erase(()),
    /// Erases the user from gifts that were created before the command with this generation; 0: from the newest on.
    #[prost(uint64, tag = "8")]
    EraseFromSentGifts(u64),
    /// Records that a pass over the erased user's gifts has covered every partition. The value is the pass's due time.
    #[prost(uint64, tag = "9")]
    FinishErasurePass(u64),
}

/// Creates a user with a first session.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignUp {
    /// The keyed hash of the login name.
    #[prost(bytes = "bytes", tag = "1")]
    pub login_hash: Bytes,
    /// Absent if the user has no password.
    #[prost(message, optional, tag = "2")]
    pub password: Option<PasswordHash>,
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
    /// The stored hash that the password was compared with. Absent if a service opens the session without a password.
    #[prost(message, optional, tag = "2")]
    pub verified_password_hash: Option<PasswordHash>,
}

/// Blocks or unblocks a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Block {
    #[prost(bool, tag = "1")]
    pub blocked: bool,
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// The answer to a command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The user after the command.
    #[prost(message, required, tag = "1")]
    pub user: User,
    /// The generation for the next `EraseFromSentGifts`; 0: no gifts are left.
    #[prost(uint64, tag = "2")]
    pub erase_gifts_cursor: u64,
}
