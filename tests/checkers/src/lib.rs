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
//! builds them from protocol messages. [`check`] (in `verdict`) runs the checkers that need only a [`History`]:
//!
//! | module | promise |
//! |---|---|
//! | [`lost`] | no acknowledged write is lost |
//! | [`early`] | no trigger fires early |
//! | [`fired_or_cancelled`] | a generation fires or is cancelled, never both |
//! | [`aborted`] | an abort is final, and its receipt is true |
//! | [`once`] | one report completes an (id, generation), and all readers get the same receipt |
//! | [`fencing`] | the deliveries of one (id, generation) carry increasing tokens |
//! | [`first`] | a delivery that is marked as the first is the first |
//! | [`delivered`] | a completed trigger was delivered, and is not delivered again |
//! | [`content`] | payload and labels arrive as they were scheduled |
//! | [`accounted`] | every due trigger has ended, is leased, waits for a retry, or is held by a pause |
//! | [`linearizable`], [`search`] | the calls on each id are linearizable with respect to [`model`] |
//!
//! The other checkers need more records, and are called separately:
//!
//! | module | needs | promise |
//! |---|---|---|
//! | [`attempts`] | the log | a failed attempt is counted once, and a snooze is not counted |
//! | [`graceful`] | the log | a graceful stop uses no attempt of work that never started |
//! | [`effects`] | the handlers' side effects | completed work was really done |
//! | [`replicas`] | the replicas' rows | replicas at the same index are identical |
//! | [`gifts`] | a gift history | no gift is lost or sent twice, and the ledger agrees with the provider |
//! | [`sales`] | a sale history | nothing is oversold, the line is fair, and payments and gift cards add up |

pub mod aborted;
pub mod accounted;
pub mod attempts;
pub mod content;
pub mod convert;
pub mod delivered;
pub mod early;
pub mod effects;
pub mod fencing;
pub mod fired_or_cancelled;
pub mod first;
pub mod gifts;
pub mod graceful;
pub mod history;
pub mod linearizable;
pub mod lost;
pub mod model;
pub mod once;
pub mod replicas;
pub mod sales;
pub mod search;
mod verdict;

#[cfg(test)]
mod fixture;

pub use history::{Event, History};
pub use verdict::{Checked, Options, PROMISES, Verdict, Violation, check};
