//! Gifts from the wish to the end, over the scheduler's machine, with virtual time.
//!
//! After every entry, in stories as in random runs, [`invariants`] are checked.

mod audit;
mod cost;
mod delivered;
mod docs;
mod golden;
mod invariants;
mod lifetime;
mod manage;
mod notification;
mod payment;
mod prefetch;
mod privacy;
mod random;
mod receive;
mod refusals;
mod released;
mod requests;
mod reserve;
mod resolve;
mod send;
mod shop;
mod stalled;
mod users;
mod world;
mod zone_moves;
