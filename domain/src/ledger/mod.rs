//! Where the money is. Every movement is between two accounts, so what was captured is at every moment what is held, in
//! transit, delivered, refunded and in wallets together; a report says how much is where, as of a time, per day and in all.

mod account;
mod report;

pub use account::{Account, Day};
pub use report::{DayReport, Report, report};

use scheduler::domain::DomainError;

use crate::context::Context;
use crate::keys;

/// The largest amount of one payment, in won.
pub const WON_MAX: u64 = 100_000_000;

/// A movement of money, as stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Movement {
    /// Which payment.
    #[prost(string, tag = "1")]
    pub payment: String,
    /// Where it was.
    #[prost(enumeration = "Account", tag = "2")]
    pub from: i32,
    /// Where it is now.
    #[prost(enumeration = "Account", tag = "3")]
    pub to: i32,
    /// How much, in won.
    #[prost(uint64, tag = "4")]
    pub won: u64,
}

/// Moves money. The amount of a payment is at most [`WON_MAX`], so that sums stay far from their bounds.
pub(crate) fn post(
    cx: &mut Context<'_, '_, '_, '_>,
    payment: &str,
    from: Account,
    to: Account,
    won: u64,
) -> Result<(), DomainError> {
    let (now, day) = (cx.now(), Day::of(cx.now()));
    let key = keys::journal(cx.namespace(), now, cx.generation(), cx.movements);
    cx.movements += 1;
    cx.put(&key, &Movement { payment: payment.to_owned(), from: from.into(), to: to.into(), won })?;
    let won = i64::try_from(won).map_err(|_| DomainError::Halt("an amount beyond every bound".to_owned()))?;
    cx.add(&keys::day(cx.namespace(), day.0, from as u8), -won)?;
    cx.add(&keys::day(cx.namespace(), day.0, to as u8), won)
}
