//! Checkers over histories: what was asked and answered, delivered and completed, and what is there at the end.
//!
//! One file per promise of the design. A checker knows the public protocol and nothing of how it is kept, so that a
//! mistake in the product cannot repeat itself here. Every checker has been shown a history that breaks its promise.
//!
//! | file | promise |
//! |---|---|
//! | [`lost`] | no acknowledged write lost |
//! | [`early`] | never fired early |
//! | [`fired_or_cancelled`] | exactly one of fired and cancelled |
//! | [`aborted`] | an abort is final, and its receipt is true |
//! | [`once`] | effect at most once per (id, generation), and one receipt for everybody |
//! | [`fencing`] | deliveries of one (id, generation) carry growing tokens |
//! | [`first`] | a delivery that is marked as the first is the first |
//! | [`delivered`] | completed after a delivery, and not delivered after that |
//! | [`content`] | payload and labels arrive as they were scheduled |
//! | [`accounted`] | everything due is completed, leased, in the retry lane, dead-lettered or held |
//! | [`attempts`] | a failed attempt is counted once, and a snooze not at all (for runs that see the log) |
//! | [`graceful`] | a graceful stop uses no attempt of work that never started (for runs that see the log) |
//! | [`effects`] | what is completed was done (for runs that know what handlers did) |
//! | [`replicas`] | replicas at one index are identical when read (for runs that see replicas) |
//! | [`linearizable`], [`search`] | the calls about triggers are linearizable per id |
//! | [`gifts`] | what is promised about gifts: nothing lost, nothing twice, the books are the provider's (for runs with gifts) |
//! | [`sales`] | what is promised about sales: no unit twice, a fair line, no money without a voucher, cards that add up |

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
