//! The kinds of notification. Their names are those of `News` in the public API. A gift's *link* is its secret URL.

use scheduler::command::RetryPolicy;

use crate::base::triggers;

/// The kind of a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum NotificationKind {
    /// Never sent.
    Unspecified = 0,
    /// To the sender: the gift is reserved.
    Reserved = 1,
    /// To the sender: the gift was sent.
    Sent = 2,
    /// To the sender: the recipient accepted the gift.
    Received = 3,
    /// To the sender: the gift could not be sent and will be refunded.
    Failed = 4,
    /// To the sender: the recipient has no address, so please forward this link.
    PassOn = 5,
    /// To the sender: the refund is complete.
    Refunded = 6,
    /// To a recipient: a gift was transferred or sent again to you.
    Arrived = 7,
    /// To the recipient: the gift expires soon.
    ExpiresSoon = 8,
    /// To the operators: a gift or an order needs manual review.
    Attention = 9,
    /// To the sender: the payment, which had no result yet when the call `Reserve` returned, has been declined.
    Declined = 10,
    /// To the operators: a terminal is locked and may have been used to guess codes.
    TerminalLocked = 11,
    /// To a recipient: your link no longer works, because the gift was refunded or sent to another address.
    Withdrawn = 20,
}

impl NotificationKind {
    /// Returns whether the notification contains the gift's link. Executors fetch the link when they send it.
    pub fn contains_gift_link(self) -> bool {
        matches!(self, NotificationKind::PassOn | NotificationKind::Arrived | NotificationKind::ExpiresSoon)
    }

    /// Returns whether the notification goes to a gift's recipient.
    pub(crate) fn is_for_recipient(self) -> bool {
        matches!(self, NotificationKind::Arrived | NotificationKind::ExpiresSoon | NotificationKind::Withdrawn)
    }

    /// Returns whether the notification delivers the link for the first time, so that the gift cannot be opened without
    /// it.
    pub(crate) fn is_first_link_delivery(self) -> bool {
        matches!(self, NotificationKind::PassOn | NotificationKind::Arrived)
    }

    /// Returns the retry policy, with pauses that grow from a second to 15 minutes. A notification that delivers a gift
    /// is retried for most of a day, about as long as the gift's own message. Others are retried for two hours, after
    /// which they are of little use.
    pub(super) fn retry_policy(self) -> RetryPolicy {
        // The arguments are the number of attempts, and the first and the longest pause in milliseconds.
        triggers::retry_policy(if self.is_first_link_delivery() { 100 } else { 18 }, 1_000, 900_000)
    }
}
