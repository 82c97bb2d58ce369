//! The encoded answer to any command. A released field keeps its number and meaning.
//!
//! The businesses return typed answers, and this module converts them.

use business::{Business, CommandOutcome};
use bytes::Bytes;
use prost::Message;

use crate::gift::{Gift, SendTurn};
use crate::payment::{Payment, PaymentAnswer};
use crate::product::Product;
use crate::shop::{AttemptDecision, Shop, Terminal};

/// The answer to a command, with a field for each kind of record. Records are shown as the command left them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    #[prost(message, optional, tag = "1")]
    pub product: Option<Product>,
    /// Absent if the gift was deleted because its payment never reached the provider. It includes `secrets` and
    /// `recent_requests` only for `BeginSend`, `Accept` and `Transfer`, whose callers have or send the gift's secret
    /// URL.
    #[prost(message, optional, tag = "2")]
    pub gift: Option<Gift>,
    #[prost(message, optional, tag = "3")]
    pub payment: Option<Payment>,
    /// True if the request was a duplicate, or had nothing left to do.
    #[prost(bool, tag = "4")]
    pub replayed: bool,
    /// The instructions for an executor that begins to send.
    #[prost(message, optional, tag = "5")]
    pub turn: Option<SendTurn>,
    /// The log entry that decided the request.
    #[prost(uint64, tag = "6")]
    pub log_index: u64,
    /// The time of that entry.
    #[prost(uint64, tag = "7")]
    pub decided_at_ms: u64,
    #[prost(message, optional, tag = "8")]
    pub shop: Option<Shop>,
    /// The terminal, without secrets.
    #[prost(message, optional, tag = "9")]
    pub terminal: Option<Terminal>,
    /// The decision whether a shop's terminal may go on with its attempt to look up a code. Too many failed attempts
    /// lock the terminal.
    #[prost(message, optional, tag = "10")]
    pub terminal_decision: Option<AttemptDecision>,
    /// The answer of a [`Business`], in its own schema.
    #[prost(bytes = "bytes", tag = "11")]
    pub business_answer: Bytes,
}

impl Reply {
    /// Decodes the answer of the business `B`. This can fail if another business or an incompatible build answered.
    pub fn decode_business_answer<B: Business>(self) -> Result<CommandOutcome<B::Answer>, prost::DecodeError> {
        let answer = B::Answer::decode(self.business_answer)?;
        Ok(CommandOutcome {
            answer,
            replayed: self.replayed,
            log_index: self.log_index,
            decided_at_ms: self.decided_at_ms,
        })
    }
}

impl<A: Into<Reply>> From<CommandOutcome<A>> for Reply {
    fn from(CommandOutcome { answer, replayed, log_index, decided_at_ms: time }: CommandOutcome<A>) -> Reply {
        Reply { replayed, log_index, decided_at_ms: time, ..answer.into() }
    }
}

impl<R: Into<Reply>> From<PaymentAnswer<R>> for Reply {
    fn from(PaymentAnswer { payment, gift_or_order: record }: PaymentAnswer<R>) -> Reply {
        Reply { payment, ..record.map(Into::into).unwrap_or_default() }
    }
}

/// Defines in which fields of [`Reply`] each type of answer goes.
macro_rules! answers {
    ($($answer:ty: |$value:pat_param| { $($field:ident: $content:expr),* },)+) => {
        $(impl From<$answer> for Reply {
            fn from($value: $answer) -> Reply {
                Reply { $($field: $content,)* ..Reply::default() }
            }
        })+
    };
}

answers! {
    (): |()| {},
    Gift: |gift| { gift: Some(gift) },
    (Gift, SendTurn): |(gift, turn)| { gift: Some(gift), turn: Some(turn) },
    Terminal: |terminal| { terminal: Some(terminal) },
    (AttemptDecision, Option<Terminal>): |(decision, known_terminal)| { terminal_decision: Some(decision), terminal: known_terminal },
}
