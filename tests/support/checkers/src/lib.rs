//! Checkers that decide whether a recorded run kept the product's promises. The simulation, the end-to-end tests, the
//! chaos tests and the load test share them.
//!
//! # Invariants
//!
//! - A checker depends only on the public protocol, so that it cannot share a bug with the implementation.
//! - Every checker has a test with a history that breaks its promise.
//!
//! # Modules
//!
//! Start with [`history`], which defines the records: calls, deliveries, completions and final reads. [`convert`]
//! builds them from protocol messages. [`check`] (in `verdict`) runs the checkers in [`triggers`], which need only a
//! [`History`].
//!
//! The other checkers need more records, and are called separately:
//!
//! | module | needs | promise |
//! |---|---|---|
//! | [`attempts`] | the log | a failed attempt is counted once, and a snooze is not counted |
//! | [`graceful`] | the log | a graceful stop uses no attempt of work that never started |
//! | [`effects`] | the handlers' side effects | completed work was really done |
//! | [`replicas`] | the replicas' rows | replicas at the same index are identical |
//! | [`links`] | the log, or receipts | a trigger waits for its dependencies, children and key, and for nothing else |
//! | [`gifts`] | a gift history | no gift is lost or sent twice, and the ledger agrees with the provider |
//! | [`sales`] | a sale history | nothing is oversold, the line is fair, and payments and gift cards add up |

pub mod attempts;
pub mod convert;
pub mod effects;
pub mod gifts;
pub mod graceful;
pub mod history;
pub mod links;
mod promise;
pub mod replicas;
pub mod sales;
pub mod triggers;
mod verdict;

#[cfg(test)]
mod fixture;

pub use history::{Checked, Event, History};
pub use promise::{Options, Violation};
pub use verdict::{PROMISES, Verdict, check};
