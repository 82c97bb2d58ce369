//! A double-entry ledger.
//!
//! Every movement is between two accounts. So the sum that was captured from payers always equals the sum of the
//! accounts `Held`, `InTransit`, `Delivered`, `Refunded` and `Wallet`. A report shows the accounts as of a time, per
//! day and in total. Days are those of Korea's time zone (UTC+9).
//!
//! The usual path of a gift's money:
//!
//! ```text
//! Payer --captured--> Held --sending--> InTransit --sent--> Delivered
//! ```
//!
//! A refund moves it to `InTransit` when it is requested, and to `Refunded` when it is complete.

mod account;
mod report;

pub use account::{Account, KoreanDay};
pub use report::{DayReport, Report, report};

use business::Context;
use scheduler::domain::DomainError;

use crate::base::keys;

/// The largest amount of one payment, in won.
pub const PAYMENT_WON_MAX: u64 = 100_000_000;

/// A movement of money, as stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Movement {
    #[prost(string, tag = "1")]
    pub payment_id: String,
    #[prost(enumeration = "Account", tag = "2")]
    pub from: i32,
    #[prost(enumeration = "Account", tag = "3")]
    pub to: i32,
    #[prost(uint64, tag = "4")]
    pub won: u64,
}

/// Stores a movement, and updates the day's totals of both accounts. An amount is at most [`PAYMENT_WON_MAX`], so sums
/// stay far from overflow.
pub(crate) fn post_movement(
    cx: &mut Context,
    payment_id: &str,
    from: Account,
    to: Account,
    won: u64,
) -> Result<(), DomainError> {
    let now = cx.now();
    let day = KoreanDay::containing(cx.now());
    // One command can post several movements, so the key also has their count so far.
    let key = keys::ledger_journal(cx.namespace(), now, cx.generation(), cx.next_row_number());
    cx.put(&key, &Movement { payment_id: payment_id.to_owned(), from: from.into(), to: to.into(), won })?;
    let won = i64::try_from(won).map_err(|_| DomainError::Halt("an amount beyond every bound".to_owned()))?;
    cx.add_to_counter(&keys::ledger_day_total(cx.namespace(), day.0, from as u8), -won)?;
    cx.add_to_counter(&keys::ledger_day_total(cx.namespace(), day.0, to as u8), won)
}
