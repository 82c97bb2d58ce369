//! The checkers that need only the history of triggers.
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

pub mod aborted;
pub mod accounted;
pub mod content;
pub mod delivered;
pub mod early;
pub mod fencing;
pub mod fired_or_cancelled;
pub mod first;
pub mod linearizable;
pub mod lost;
pub mod model;
pub mod once;
pub mod search;
