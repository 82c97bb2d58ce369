//! The answer to a command, of whichever domain: a field for each kind of record. A field, once answered, keeps its number and meaning.

use bytes::Bytes;
use prost::Message;

use crate::business::{Answered, Business};
use crate::gift::{Gift, Turn};
use crate::payment::{Payment, Settled};
use crate::product::Product;
use crate::shop::{Shop, Terminal, Verdict};

/// The answer to a command.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    /// The product as it is now.
    #[prost(message, optional, tag = "1")]
    pub product: Option<Product>,
    /// The gift as it is now; absent when it was withdrawn. Without `draw` and `requests`, but for `BeginSend`, `Accept` and
    /// `Transfer`, whose callers hold or send the link.
    #[prost(message, optional, tag = "2")]
    pub gift: Option<Gift>,
    /// The payment as it is now.
    #[prost(message, optional, tag = "3")]
    pub payment: Option<Payment>,
    /// It answers a repeated request, or one that had nothing left to do.
    #[prost(bool, tag = "4")]
    pub replayed: bool,
    /// What an executor that begins to send needs to know.
    #[prost(message, optional, tag = "5")]
    pub turn: Option<Turn>,
    /// The entry that decided, for receipts.
    #[prost(uint64, tag = "6")]
    pub log_index: u64,
    /// Its time.
    #[prost(uint64, tag = "7")]
    pub time: u64,
    /// The shop as it is now.
    #[prost(message, optional, tag = "8")]
    pub shop: Option<Shop>,
    /// The terminal as it is now, without secrets.
    #[prost(message, optional, tag = "9")]
    pub terminal: Option<Terminal>,
    /// What becomes of an attempt.
    #[prost(message, optional, tag = "10")]
    pub verdict: Option<Verdict>,
    /// The answer of a [`Business`], in its own schema.
    #[prost(bytes = "bytes", tag = "11")]
    pub own: Bytes,
}

impl Reply {
    /// The answer of this business.
    ///
    /// # Errors
    ///
    /// Another business answered, or a build that is not compatible.
    pub fn own<B: Business>(self) -> Result<Answered<B::Answer>, prost::DecodeError> {
        let answer = B::Answer::decode(self.own)?;
        Ok(Answered { answer, replayed: self.replayed, log_index: self.log_index, time: self.time })
    }
}

impl<A: Into<Reply>> From<Answered<A>> for Reply {
    fn from(Answered { answer, replayed, log_index, time }: Answered<A>) -> Reply {
        Reply { replayed, log_index, time, ..answer.into() }
    }
}

impl<R: Into<Reply>> From<Settled<R>> for Reply {
    fn from(Settled { payment, record }: Settled<R>) -> Reply {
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
    (): |_| {},
    Gift: |gift| { gift: Some(gift) },
    (Gift, Turn): |(gift, turn)| { gift: Some(gift), turn: Some(turn) },
    Terminal: |terminal| { terminal: Some(terminal) },
    (Verdict, Option<Terminal>): |(verdict, shown)| { verdict: Some(verdict), terminal: shown },
}
