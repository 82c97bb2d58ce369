//! Businesses with commands, answers and rows of their own. [`businesses`] lists them, and nothing else here knows one.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::context::Context;
use crate::reply::Reply;
use crate::{audit, debounce, gift, recovery, sale, series, users, wallet};

/// A business. It is a folder of this crate, and the folder of the same name in `server` has its calls.
pub trait Business {
    /// Its number in logs, which no other business ever gets.
    const NUMBER: u32;
    /// The feature level of the first release that knows it. Nodes of older releases halt when they meet one of its commands, so none is
    /// proposed before the level is in force.
    const LEVEL: u32;
    /// What it can be asked to do. Stored in logs: fields keep their numbers and meanings.
    type Command: Message + Default;
    /// What it answers. Sent between nodes of different builds: fields keep their numbers and meanings.
    type Answer: Message + Default;

    /// Applies a command. When it fails, nothing it did remains.
    ///
    /// # Errors
    ///
    /// [`DomainError::Refused`] with a [`Refusal`](crate::Refusal), or [`DomainError::Halt`] for what this build does not understand.
    fn apply(cx: &mut Context<'_, '_, '_, '_>, command: Self::Command) -> Result<Answered<Self::Answer>, DomainError>;

    /// Calls with the keys of rows that applying this command will read: read together with those of other commands they cost less. A row
    /// that is left out is read when it is needed.
    fn reads(command: &Self::Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        let _ = (command, namespace, call);
    }
}

/// An answer, and what a receipt says about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answered<A> {
    /// What was answered.
    pub answer: A,
    /// It answers a repeated request, or one that had nothing left to do.
    pub replayed: bool,
    /// The entry that decided; 0: the one that is being applied.
    pub log_index: u64,
    /// Its time.
    pub time: u64,
}

impl<A> Answered<A> {
    /// Decided now.
    pub(crate) fn now(answer: A) -> Answered<A> {
        Answered { answer, replayed: false, log_index: 0, time: 0 }
    }

    /// Nothing was left to do.
    pub(crate) fn again(answer: A) -> Answered<A> {
        Answered { replayed: true, ..Answered::now(answer) }
    }
}

/// A command of a business, as logs have it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Own {
    /// [`Business::NUMBER`].
    #[prost(uint32, tag = "1")]
    pub business: u32,
    /// [`Business::Command`].
    #[prost(bytes = "bytes", tag = "2")]
    pub command: Bytes,
}

impl Own {
    /// Of this business.
    pub fn of<B: Business>(command: &B::Command) -> Own {
        Own { business: B::NUMBER, command: command.encode_to_vec().into() }
    }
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

/// Defines what is done with a command, by the number of its business.
macro_rules! businesses {
    ($($business:ty),+ $(,)?) => {
        pub(crate) fn apply(cx: &mut Context<'_, '_, '_, '_>, own: Own) -> Result<Reply, DomainError> {
            match own.business {
                $(<$business>::NUMBER => apply_to::<$business>(cx, own.command),)+
                number => Err(DomainError::Halt(format!("a command of business {number}, which this build does not know"))),
            }
        }

        pub(crate) fn reads(own: &Own, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
            match own.business {
                $(<$business>::NUMBER => reads_of::<$business>(own, namespace, call),)+
                _ => {}
            }
        }

        #[cfg(test)]
        const NUMBERS: &[u32] = &[$(<$business>::NUMBER),+];
    };
}

businesses!(
    sale::Sales,
    wallet::Wallets,
    users::Users,
    audit::Audit,
    recovery::Recovery,
    debounce::Debounces,
    series::Recurring,
    gift::Privacy,
    gift::Moves
);

fn apply_to<B: Business>(cx: &mut Context<'_, '_, '_, '_>, command: Bytes) -> Result<Reply, DomainError> {
    if cx.level() < B::LEVEL {
        return Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()));
    }
    let command = B::Command::decode(command).map_err(|error| {
        DomainError::Halt(format!("a command of business {} cannot be decoded: {error}", B::NUMBER))
    })?;
    let Answered { answer, replayed, log_index, time } = B::apply(cx, command)?;
    Ok(Reply { own: answer.encode_to_vec().into(), replayed, log_index, time, ..Reply::default() })
}

fn reads_of<B: Business>(own: &Own, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
    // What cannot be decoded is refused when it is applied.
    if let Ok(command) = B::Command::decode(own.command.clone()) {
        B::reads(&command, namespace, call);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Red when a business gets the number of another.
    #[test]
    fn every_business_has_a_number_of_its_own() {
        let distinct: std::collections::BTreeSet<u32> = NUMBERS.iter().copied().collect();
        assert_eq!(distinct.len(), NUMBERS.len());
        assert!(!distinct.contains(&0), "what has no number would be taken for it");
    }
}
