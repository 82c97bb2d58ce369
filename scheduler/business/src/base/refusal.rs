//! The rejection of a command. It is the same on every replica, and the command changes nothing.
//!
//! Its format is frozen, and has fields and reasons that only gifts and shops use. Other businesses use
//! [`Refusal::from_public_reason`].
//!
//! A *link* here is a gift's secret URL, and a *nonce* ties a form on the gift's page to its holder. A *terminal* is a
//! shop's device that redeems codes.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::reply::Receipt;
use scheduler::time::Timestamp;

/// The public names of the numbers in [`Refusal::state`].
#[rustfmt::skip]
pub const STATE_NAMES: [&str; 12] = [
    "UNSPECIFIED", "PENDING_PAYMENT", "RESERVED", "SENDING", "SENT", "ACCEPTED", "USED", "EXPIRED", "REFUNDED",
    "CANCELLED", "FAILED", "SEND_UNKNOWN",
];

/// The machine-readable reason for a rejection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Reason {
    /// Never stored.
    Unspecified = 0,
    /// A field is invalid. `field` names it, and `expected` describes valid values.
    Invalid = 1,
    /// There is no such record.
    NotFound = 2,
    /// A record with this id and different content exists.
    AlreadyExists = 3,
    /// The record cannot go from its `state` to the `target_state`.
    WrongState = 4,
    /// The deadline has passed. `expected` describes it.
    TooLate = 5,
    /// The record's version is not the expected one.
    VersionMismatch = 6,
    /// A generated code or link is in use. Generate another and retry.
    SecretCollision = 7,
    /// The link or nonce belongs to an earlier holder.
    StaleLink = 8,
    /// The command is valid, but the entry or the partition had no room for its triggers. Retry it.
    NoRoomForTriggers = 9,
    /// The terminal is missing, unknown or revoked, or its secret is wrong.
    TerminalNotAuthenticated = 10,
    /// The terminal is locked until `locked_until`.
    TerminalLocked = 11,
    /// The reason is the API's reason code in `reason_name`, such as `SOLD_OUT`. Businesses use this for everything
    /// that the other variants do not cover.
    Named = 12,
}

/// The reason why a command was rejected, with its details.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refusal {
    #[prost(enumeration = "Reason", tag = "1")]
    pub reason: i32,
    /// The name of the field concerned, or the kind of record, such as "gift".
    #[prost(string, tag = "2")]
    pub field: String,
    /// A description of what was expected. For [`Reason::Named`], the whole message.
    #[prost(string, tag = "3")]
    pub expected: String,
    /// For a gift: its current state.
    #[prost(int32, tag = "4")]
    pub state: i32,
    /// For a gift: the state that the command asked for.
    #[prost(int32, tag = "5")]
    pub target_state: i32,
    /// For a version mismatch: the current version.
    #[prost(uint64, tag = "6")]
    pub current_version: u64,
    /// For a locked terminal: the end of the lock, in replicated time.
    #[prost(uint64, tag = "7")]
    pub locked_until: u64,
    /// For a locked terminal: the time from the rejection to the end of the lock.
    #[prost(uint64, tag = "8")]
    pub lock_remaining_ms: u64,
    /// For a payment or refund: the name of its current state.
    #[prost(string, tag = "9")]
    pub payment_state: String,
    /// For a payment or refund: the name of the state that the command asked for.
    #[prost(string, tag = "10")]
    pub target_payment_state: String,
    /// The log entry that had already fired or ended the trigger that the command would change; 0: none.
    #[prost(uint64, tag = "11")]
    pub log_index: u64,
    /// The time of that entry.
    #[prost(uint64, tag = "12")]
    pub decided_at: u64,
    /// For [`Reason::Named`]: the public reason, such as `SOLD_OUT`.
    #[prost(string, tag = "13")]
    pub reason_name: String,
    /// Further machine-readable values.
    #[prost(message, repeated, tag = "14")]
    pub details: Vec<Detail>,
}

/// A named value that accompanies a rejection: a text or a timestamp.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Detail {
    /// The name, in camelCase.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub text: String,
    /// The value, if it is a timestamp in replicated time.
    #[prost(uint64, tag = "3")]
    pub at: u64,
}

impl Detail {
    pub fn text(name: &str, value: impl ToString) -> Detail {
        Detail { name: name.to_owned(), text: value.to_string(), at: 0 }
    }

    pub fn timestamp(name: &str, at: u64) -> Detail {
        Detail { name: name.to_owned(), text: String::new(), at }
    }
}

impl Refusal {
    fn new(reason: Reason) -> Refusal {
        Refusal { reason: reason.into(), ..Refusal::default() }
    }

    /// Rejects an invalid field.
    pub fn invalid(field: impl Into<String>, expected: impl Into<String>) -> Refusal {
        Refusal { field: field.into(), expected: expected.into(), ..Refusal::new(Reason::Invalid) }
    }

    /// Rejects a command about a missing record.
    pub fn not_found(record_kind: &str) -> Refusal {
        Refusal { field: record_kind.to_owned(), ..Refusal::new(Reason::NotFound) }
    }

    /// Rejects an id that is in use.
    pub fn already_exists(record_kind: &str) -> Refusal {
        Refusal { field: record_kind.to_owned(), ..Refusal::new(Reason::AlreadyExists) }
    }

    /// Rejects an invalid transition of a gift.
    pub fn wrong_state(state: impl Into<i32>, target_state: impl Into<i32>) -> Refusal {
        Refusal { state: state.into(), target_state: target_state.into(), ..Refusal::new(Reason::WrongState) }
    }

    /// Rejects an operator's command about a payment or refund that is still handled automatically, or has ended.
    pub fn no_review_needed(record_kind: &str, payment_state: &str, target_payment_state: &str) -> Refusal {
        Refusal {
            field: record_kind.to_owned(),
            payment_state: payment_state.to_owned(),
            target_payment_state: target_payment_state.to_owned(),
            ..Refusal::new(Reason::WrongState)
        }
    }

    /// Rejects a command about a gift after its deadline.
    pub fn too_late(state: impl Into<i32>, target_state: impl Into<i32>, expected: &str) -> Refusal {
        Refusal {
            expected: expected.to_owned(),
            reason: Reason::TooLate.into(),
            ..Refusal::wrong_state(state, target_state)
        }
    }

    /// Adds the log entry that fired or ended the trigger.
    #[must_use]
    pub fn with_deciding_entry(self, receipt: &Receipt) -> Refusal {
        let decided = (receipt.log_index, receipt.decided_at);
        let (log_index, at) = receipt.fired.map_or(decided, |fired| (fired.index, fired.time));
        Refusal { log_index, decided_at: at.as_millis(), ..self }
    }

    /// Rejects a command whose expected version is not the current one.
    pub fn version_mismatch(current_version: u64) -> Refusal {
        Refusal { current_version, ..Refusal::new(Reason::VersionMismatch) }
    }

    /// Rejects a generated code or link that is in use.
    pub fn secret_collision(secret_kind: &str) -> Refusal {
        Refusal { field: secret_kind.to_owned(), ..Refusal::new(Reason::SecretCollision) }
    }

    /// Rejects a command because there is no room for its triggers.
    pub fn no_room_for_triggers(cause: impl Into<String>) -> Refusal {
        Refusal { field: "trigger".to_owned(), expected: cause.into(), ..Refusal::new(Reason::NoRoomForTriggers) }
    }

    /// Rejects a request without a terminal, or with wrong credentials.
    pub fn terminal_not_authenticated() -> Refusal {
        Refusal { field: "terminal".to_owned(), ..Refusal::new(Reason::TerminalNotAuthenticated) }
    }

    /// Rejects a terminal that is locked after too many failures.
    pub fn terminal_locked(until: Timestamp, now: Timestamp) -> Refusal {
        let left_ms = until.saturating_since(now).as_millis();
        Refusal {
            field: "terminal".to_owned(),
            locked_until: until.as_millis(),
            lock_remaining_ms: left_ms,
            ..Refusal::new(Reason::TerminalLocked)
        }
    }

    /// Rejects with a public reason, a message for people and details for programs.
    pub fn from_public_reason(
        reason_name: &str,
        text: impl Into<String>,
        details: impl IntoIterator<Item = Detail>,
    ) -> Refusal {
        Refusal {
            reason_name: reason_name.to_owned(),
            details: details.into_iter().collect(),
            expected: text.into(),
            ..Refusal::new(Reason::Named)
        }
    }

    /// Rejects the link or nonce of an earlier holder.
    pub fn stale_link_or_nonce(secret_kind: &str) -> Refusal {
        Refusal { field: secret_kind.to_owned(), ..Refusal::new(Reason::StaleLink) }
    }

    /// Returns the names of the current and the target state.
    pub fn current_and_target_state_names(&self) -> (&str, &str) {
        let name = |number: i32| STATE_NAMES.get(number as usize).copied().unwrap_or("UNKNOWN");
        if self.payment_state.is_empty() {
            (name(self.state), name(self.target_state))
        } else {
            (&self.payment_state, &self.target_payment_state)
        }
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (state, wanted) = self.current_and_target_state_names();
        match self.reason() {
            Reason::Invalid => write!(f, "{}: expected {}", self.field, self.expected),
            Reason::NotFound => write!(f, "{} not found", self.field),
            Reason::AlreadyExists => write!(f, "{} already exists with another content", self.field),
            Reason::WrongState if !self.payment_state.is_empty() => {
                write!(
                    f,
                    "the {} is {state} and needs no manual review, so an operator cannot make it {wanted}",
                    self.field
                )
            }
            Reason::WrongState => write!(f, "the gift is {state} and cannot become {wanted}"),
            Reason::TooLate if state == wanted => {
                write!(f, "too late: the gift is {state}, and can only be changed {}", self.expected)
            }
            Reason::TooLate => {
                write!(f, "too late: the gift is {state}, and could only become {wanted} {}", self.expected)
            }
            Reason::VersionMismatch => {
                write!(f, "the version is {}, which is not the expected version", self.current_version)
            }
            Reason::SecretCollision => write!(f, "{} is already in use; retry to generate another", self.field),
            Reason::StaleLink => write!(f, "{} belongs to an earlier holder of the gift", self.field),
            Reason::NoRoomForTriggers => {
                write!(f, "no room for the request's triggers now; retry later: {}", self.expected)
            }
            Reason::TerminalNotAuthenticated => {
                write!(f, "expected a registered terminal of the shop, with its secret")
            }
            Reason::TerminalLocked => {
                let until = Timestamp::from_millis(self.locked_until);
                write!(f, "the terminal is locked until {until}, after ten failed attempts within an hour")
            }
            Reason::Named => f.write_str(&self.expected),
            Reason::Unspecified => write!(f, "refused"),
        }
    }
}

impl From<Refusal> for DomainError {
    fn from(refusal: Refusal) -> Self {
        DomainError::Refused(refusal.encode_to_vec().into())
    }
}
