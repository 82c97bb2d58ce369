//! What people are told.

use scheduler::command::RetryPolicy;

use crate::triggers;

/// What somebody is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum News {
    /// Never sent.
    Unspecified = 0,
    /// To the sender: it is reserved.
    Reserved = 1,
    /// To the sender: it was sent.
    Sent = 2,
    /// To the sender: the recipient took it.
    Received = 3,
    /// To the sender: it could not be sent, the money comes back.
    Failed = 4,
    /// To the sender: nobody can be reached, here is the link to pass on.
    PassOn = 5,
    /// To the sender: the money is back.
    Refunded = 6,
    /// To a recipient: somebody passed a gift on to you.
    Arrived = 7,
    /// To the recipient: it expires soon.
    ExpiresSoon = 8,
    /// To the operators: a gift waits for you.
    Attention = 9,
    /// To the sender, who was answered that the payment was not decided: it is declined.
    Declined = 10,
    /// To the operators: a terminal of a shop is locked, somebody may be guessing codes.
    TerminalLocked = 11,
}

impl News {
    /// Whether it contains the link to the gift, which executors ask for when they send it.
    pub fn has_link(self) -> bool {
        matches!(self, News::PassOn | News::Arrived | News::ExpiresSoon)
    }

    /// Whether nobody can open the gift until this is told: its link is in nobody's hands before.
    pub(crate) fn brings_gift(self) -> bool {
        matches!(self, News::PassOn | News::Arrived)
    }

    /// How long it is tried while providers are down, in pauses that grow from a second to a quarter of an hour: what brings a gift for
    /// most of a day, about as long as a gift is tried to be sent; other news for two hours, after which hardly anybody wants to know.
    pub(super) fn retry(self) -> RetryPolicy {
        triggers::retry(if self.brings_gift() { 100 } else { 18 }, 1_000, 900_000)
    }
}
