//! Why a domain refused a command: the same on every replica, and nothing of the command remains.

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::reply::Receipt;
use scheduler::time::Timestamp;

use crate::gift_state::State;

/// Why, for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Reason {
    /// Never stored.
    Unspecified = 0,
    /// A field of the command is wrong; `field` and `expected` say which and how.
    Invalid = 1,
    /// There is no such record.
    NotFound = 2,
    /// The id is taken by a record with another content.
    AlreadyExists = 3,
    /// The record is in a state from which there is no way to the one wanted; `state` and `wanted` name both.
    WrongState = 4,
    /// It was possible, until a moment that has passed; `expected` says which.
    TooLate = 5,
    /// The record has another version than expected.
    VersionMismatch = 6,
    /// What was drawn is taken already: draw again.
    Collision = 7,
    /// The link or nonce belongs to an earlier holder.
    Stale = 8,
    /// Nothing is wrong with the command: the entry, or the partition, had no room for its triggers. Ask again.
    NoRoom = 9,
    /// The terminal is not known, or revoked, or its secret is wrong, or there has to be one.
    NotAuthenticated = 10,
    /// The terminal is locked; `until` says until when.
    Locked = 11,
    /// One of the public reasons, which `name` says. Businesses refuse with it what is in none of the others.
    Named = 12,
}

/// Why a command was refused.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refusal {
    /// Why.
    #[prost(enumeration = "Reason", tag = "1")]
    pub reason: i32,
    /// Which record or field.
    #[prost(string, tag = "2")]
    pub field: String,
    /// What was expected.
    #[prost(string, tag = "3")]
    pub expected: String,
    /// Of the gift, where it is about one.
    #[prost(enumeration = "State", tag = "4")]
    pub state: i32,
    /// The state that was wanted.
    #[prost(enumeration = "State", tag = "5")]
    pub wanted: i32,
    /// The version found, where another was expected.
    #[prost(uint64, tag = "6")]
    pub version: u64,
    /// Of a terminal that is locked, in replicated time.
    #[prost(uint64, tag = "7")]
    pub until: u64,
    /// How long that is from when it was refused, in milliseconds.
    #[prost(uint64, tag = "8")]
    pub left_ms: u64,
    /// Of a payment or refund, where it is about one: the name of the state it is in.
    #[prost(string, tag = "9")]
    pub found: String,
    /// The name of the one that was wanted.
    #[prost(string, tag = "10")]
    pub sought: String,
    /// The entry that had decided it, where one did; 0: none.
    #[prost(uint64, tag = "11")]
    pub log_index: u64,
    /// Its time.
    #[prost(uint64, tag = "12")]
    pub decided: u64,
    /// The public reason, such as `SOLD_OUT`, where `reason` leaves it to this.
    #[prost(string, tag = "13")]
    pub name: String,
    /// What programs may want to know beside the reason.
    #[prost(message, repeated, tag = "14")]
    pub details: Vec<Detail>,
}

/// A fact beside a reason.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Detail {
    /// What it is called, in camelCase.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its value.
    #[prost(string, tag = "2")]
    pub text: String,
    /// Its value, where it is a moment of replicated time.
    #[prost(uint64, tag = "3")]
    pub at: u64,
}

impl Detail {
    /// A fact.
    pub fn text(name: &str, value: impl ToString) -> Detail {
        Detail { name: name.to_owned(), text: value.to_string(), at: 0 }
    }

    /// A moment.
    pub fn at(name: &str, at: u64) -> Detail {
        Detail { name: name.to_owned(), text: String::new(), at }
    }
}

impl Refusal {
    fn of(reason: Reason) -> Refusal {
        Refusal { reason: reason.into(), ..Refusal::default() }
    }

    /// A field is wrong.
    pub fn invalid(field: impl Into<String>, expected: impl Into<String>) -> Refusal {
        Refusal { field: field.into(), expected: expected.into(), ..Refusal::of(Reason::Invalid) }
    }

    /// There is no such record.
    pub fn not_found(what: &str) -> Refusal {
        Refusal { field: what.to_owned(), ..Refusal::of(Reason::NotFound) }
    }

    /// The id is taken.
    pub fn already_exists(what: &str) -> Refusal {
        Refusal { field: what.to_owned(), ..Refusal::of(Reason::AlreadyExists) }
    }

    /// No way from one state to the other.
    pub fn wrong_state(state: State, wanted: State) -> Refusal {
        Refusal { state: state.into(), wanted: wanted.into(), ..Refusal::of(Reason::WrongState) }
    }

    /// Programs still see to it, or it has ended: nothing of a payment or refund is left to an operator.
    pub fn no_human_needed(what: &str, found: &str, sought: &str) -> Refusal {
        let (found, sought) = (found.to_owned(), sought.to_owned());
        Refusal { field: what.to_owned(), found, sought, ..Refusal::of(Reason::WrongState) }
    }

    /// Possible until a moment that has passed.
    pub fn too_late(state: State, wanted: State, expected: &str) -> Refusal {
        Refusal { expected: expected.to_owned(), reason: Reason::TooLate.into(), ..Refusal::wrong_state(state, wanted) }
    }

    /// With what the log had decided about the trigger.
    #[must_use]
    pub fn decided_by(self, receipt: &Receipt) -> Refusal {
        let decided = (receipt.log_index, receipt.decided);
        let (log_index, at) = receipt.fired.map_or(decided, |fired| (fired.index, fired.time));
        Refusal { log_index, decided: at.as_millis(), ..self }
    }

    /// Another version than expected.
    pub fn version(found: u64) -> Refusal {
        Refusal { version: found, ..Refusal::of(Reason::VersionMismatch) }
    }

    /// What was drawn is taken.
    pub fn collision(what: &str) -> Refusal {
        Refusal { field: what.to_owned(), ..Refusal::of(Reason::Collision) }
    }

    /// No room for the triggers of the command.
    pub fn no_room(why: impl Into<String>) -> Refusal {
        Refusal { field: "trigger".to_owned(), expected: why.into(), ..Refusal::of(Reason::NoRoom) }
    }

    /// No terminal, or none that is known by what it showed.
    pub fn not_authenticated() -> Refusal {
        Refusal { field: "terminal".to_owned(), ..Refusal::of(Reason::NotAuthenticated) }
    }

    /// Too much is counted against a terminal.
    pub fn locked(until: Timestamp, now: Timestamp) -> Refusal {
        let (until, left_ms) = (until.as_millis(), until.since(now).as_millis());
        Refusal { field: "terminal".to_owned(), until, left_ms, ..Refusal::of(Reason::Locked) }
    }

    /// For one of the public reasons, with a sentence for people and facts for programs.
    pub fn named(name: &str, text: impl Into<String>, details: impl IntoIterator<Item = Detail>) -> Refusal {
        let (name, details) = (name.to_owned(), details.into_iter().collect());
        Refusal { name, details, expected: text.into(), ..Refusal::of(Reason::Named) }
    }

    /// Of an earlier holder.
    pub fn stale(what: &str) -> Refusal {
        Refusal { field: what.to_owned(), ..Refusal::of(Reason::Stale) }
    }

    /// The state that was found and the one that was wanted, by name.
    pub fn states(&self) -> (&str, &str) {
        let name = |number| State::try_from(number).map_or("UNKNOWN", |state| state.name());
        if self.found.is_empty() { (name(self.state), name(self.wanted)) } else { (&self.found, &self.sought) }
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (state, wanted) = self.states();
        match self.reason() {
            Reason::Invalid => write!(f, "{}: expected {}", self.field, self.expected),
            Reason::NotFound => write!(f, "{} not found", self.field),
            Reason::AlreadyExists => write!(f, "{} already exists with another content", self.field),
            Reason::WrongState if !self.found.is_empty() => {
                write!(
                    f,
                    "the {} is {state} and does not wait for a human: no operator can make it {wanted}",
                    self.field
                )
            }
            Reason::WrongState => write!(f, "the gift is {state}, it cannot become {wanted}"),
            Reason::TooLate if state == wanted => {
                write!(f, "too late: the gift is {state}, and can only be changed {}", self.expected)
            }
            Reason::TooLate => {
                write!(f, "too late: the gift is {state}, it could become {wanted} {}", self.expected)
            }
            Reason::VersionMismatch => write!(f, "the version is {}, another was expected", self.version),
            Reason::Collision => write!(f, "{} is taken, draw again", self.field),
            Reason::Stale => write!(f, "{} is of an earlier holder", self.field),
            Reason::NoRoom => write!(f, "no room for its triggers now, ask again: {}", self.expected),
            Reason::NotAuthenticated => {
                write!(f, "expected a terminal of the shop that is registered, with its secret")
            }
            Reason::Locked => {
                let until = Timestamp::from_millis(self.until);
                write!(f, "the terminal was wrong ten times within an hour: it is locked until {until}")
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
