//! The recorded history of gifts: calls and their responses, the providers' records, and the final states.
//!
//! Links and codes are recorded only as digests. All times come from one clock.

use serde::{Deserialize, Serialize};

use crate::history::Key;

/// The state of a gift as the API shows it, or its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum State {
    /// The gift does not exist.
    Absent,
    /// Not paid yet.
    PendingPayment,
    /// Paid, and waiting for its send time.
    Reserved,
    /// Being sent.
    Sending,
    /// The message may or may not have been sent.
    SendUnknown,
    /// The recipient has the link.
    Sent,
    /// The recipient has accepted the gift.
    Accepted,
    /// A shop has redeemed the code.
    Used,
    /// Not used before its expiry.
    Expired,
    /// Cancelled by the sender before it was sent, or by the seller afterwards.
    Cancelled,
    /// The payment or the sending failed.
    Failed,
    Refunded,
}

impl State {
    pub const ALL: [State; 12] = [
        State::Absent,
        State::PendingPayment,
        State::Reserved,
        State::Sending,
        State::SendUnknown,
        State::Sent,
        State::Accepted,
        State::Used,
        State::Expired,
        State::Cancelled,
        State::Failed,
        State::Refunded,
    ];

    /// Parses the API's name of a state, with or without the `GIFT_STATE_` prefix.
    #[must_use]
    pub fn from_name(name: &str) -> Option<State> {
        let name = name.strip_prefix("GIFT_STATE_").unwrap_or(name);
        State::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Returns the name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::Absent => "ABSENT",
            State::PendingPayment => "PENDING_PAYMENT",
            State::Reserved => "RESERVED",
            State::Sending => "SENDING",
            State::SendUnknown => "SEND_UNKNOWN",
            State::Sent => "SENT",
            State::Accepted => "ACCEPTED",
            State::Used => "USED",
            State::Expired => "EXPIRED",
            State::Cancelled => "CANCELLED",
            State::Failed => "FAILED",
            State::Refunded => "REFUNDED",
        }
    }

    /// Returns the states that can directly follow this one. These are the transitions in `docs/commerce/gift.md`, plus
    /// one: a gift whose payment never started becomes absent.
    fn next(self) -> &'static [State] {
        match self {
            State::PendingPayment => &[State::Reserved, State::Cancelled, State::Failed, State::Absent],
            State::Reserved => &[State::Sending, State::Cancelled, State::Failed],
            State::Sending => &[State::Sent, State::Failed, State::SendUnknown],
            State::SendUnknown => &[State::Sent, State::Failed],
            State::Sent => &[State::Accepted, State::Expired, State::Cancelled],
            State::Accepted => &[State::Used, State::Expired, State::Cancelled],
            State::Expired | State::Cancelled | State::Failed => &[State::Refunded],
            State::Used | State::Refunded | State::Absent => &[],
        }
    }

    /// Returns whether `later` is reachable from this state.
    #[must_use]
    pub fn may_become(self, later: State) -> bool {
        // This transition is not in the table, because it closes a cycle.
        let is_sent_again = self == State::SendUnknown && later == State::Sending;
        self == later || is_sent_again || self.next().iter().any(|next| next.may_become(later))
    }

    /// Returns whether the gift was sent to the recipient and has not expired.
    #[must_use]
    pub fn is_delivered(self) -> bool {
        matches!(self, State::Sent | State::Accepted | State::Used)
    }
}

/// A call about a gift, with all its retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The id of the caller.
    pub client: u64,
    pub gift: Key,
    pub request: Request,
    /// The time before the first byte was sent, in microseconds since the Unix epoch.
    pub invoked_us: i64,
    /// The time after the response was read, or `None` if no response came.
    pub returned_us: Option<i64>,
    pub outcome: Outcome,
}

/// A request about a gift.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The sender reserves the gift.
    Reserve {
        /// The price.
        won: u64,
        send_at_ms: i64,
    },
    /// The sender changes the gift.
    Edit {
        /// The new send time, if it changes.
        send_at_ms: Option<i64>,
    },
    /// The sender cancels the gift.
    Cancel,
    /// The seller sends the link again.
    Resend,
    /// The seller cancels the gift after it was sent.
    Refund,
    /// The recipient accepts the gift.
    Accept {
        /// Digest of the link.
        link: u64,
    },
    /// The recipient transfers the gift to another person.
    Transfer {
        /// Digest of the link that the transfer invalidates.
        link: u64,
    },
    /// A shop redeems the code.
    Redeem {
        /// Digest of the code.
        code: u64,
        shop: String,
    },
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The call succeeded.
    Done(Answer),
    /// A business rule rejected the call. It had no effect.
    Refused {
        /// The reason's name, such as `TOO_LATE`.
        reason: String,
        /// The gift's state, if the rejection included it.
        state: Option<State>,
    },
    /// The call was rejected before it was proposed. It had no effect.
    Failed {
        /// The server's error text.
        reason: String,
    },
    /// The call may or may not have taken effect.
    Unknown { reason: String },
}

/// The response to a successful call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The gift's state in the response.
    pub state: State,
    /// The index of the log entry that decided the call, or 0 if the response has none.
    pub log_index: u64,
    /// Whether the request was a duplicate. If so, `state` is the gift's current state.
    pub replayed: bool,
    /// Digest of the code in the response.
    pub code: Option<u64>,
}

/// One capture, as recorded by the payment provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capture {
    /// The gift, which the provider knows as the order.
    pub gift: Key,
    pub won: u64,
}

/// One refund, as recorded by the payment provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refund {
    /// The gift, which the provider knows as the order.
    pub gift: Key,
    pub won: u64,
}

/// A message that a message provider accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub gift: Key,
    pub kind: Kind,
    pub channel: String,
    /// Digest of the link in the message.
    pub link: Option<u64>,
    /// The idempotency key. Empty if the provider receives none.
    pub key: String,
    /// Whether the message reached the recipient, as far as the provider knows.
    pub delivered: bool,
    /// The time at which the provider accepted it, in microseconds since the Unix epoch.
    pub at_us: i64,
}

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The gift itself.
    Gift,
    /// A notification about the gift.
    News,
}

/// The state of a gift at the end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalGift {
    pub gift: Key,
    /// [`State::Absent`] if the gift does not exist.
    pub state: State,
    /// The captured amount according to the ledger.
    pub captured_won: u64,
    /// The send time after all changes.
    pub send_at_ms: i64,
    pub transferred: bool,
    /// Whether the gift expired, even if it was refunded afterwards.
    pub expired: bool,
    /// Whether the gift needs manual review.
    pub attention: bool,
    /// Whether the recipient was unreachable, so that the sender forwards the link.
    pub by_sender: bool,
    /// The shop that redeemed the gift.
    pub shop: String,
}

/// The totals of the ledger, in won.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Books {
    /// The sum of all captures. The other fields are its parts.
    pub captured: i64,
    /// For gifts that are not sent yet.
    pub held: i64,
    /// For gifts that are being sent or refunded.
    pub in_transit: i64,
    /// For gifts that their recipients have received.
    pub delivered: i64,
    pub refunded: i64,
}

/// Everything recorded about gifts in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gifts {
    pub calls: Vec<Call>,
    pub captures: Vec<Capture>,
    pub refunds: Vec<Refund>,
    pub messages: Vec<Message>,
    /// The final states, at most one per gift.
    pub at_end: Vec<FinalGift>,
    /// The ledger at the end of the run.
    pub books: Books,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_back() {
        for state in State::ALL {
            assert_eq!(State::from_name(state.name()), Some(state));
            let json = serde_json::to_string(&state).unwrap();
            assert_eq!(json, format!("\"{}\"", state.name()));
        }
        assert_eq!(State::from_name("GIFT_STATE_SENT"), Some(State::Sent));
        assert_eq!(State::from_name("SOMETHING"), None);
    }

    #[test]
    fn final_states_do_not_change() {
        assert!(State::PendingPayment.may_become(State::Used) && State::Failed.may_become(State::Refunded));
        assert!(!State::Cancelled.may_become(State::Sent) && !State::Used.may_become(State::Refunded));
        assert!(!State::Sent.may_become(State::Reserved) && !State::Reserved.may_become(State::Absent));
    }
}
