//! The whole life of gifts, on the scheduler's state machine and in virtual time.
//!
//! The [`invariants`] are checked after every entry, in scenarios and in random runs.

#[path = "../common/mod.rs"]
mod common;

mod cost;
mod delivered;
mod docs;
mod erasure;
mod events;
mod evidence;
mod golden;
mod invariants;
mod lifetime;
mod manage;
mod message_keys;
mod notification;
mod payment;
mod phone_index;
mod prefetch;
mod prepared;
mod privacy;
mod random;
mod receive;
mod refusals;
mod released;
mod requests;
mod reserve;
mod resolve;
mod restored;
mod returns;
mod runs;
mod send;
mod shop;
mod stalled;
mod support;
mod time_index;
mod users;
mod world;
mod zone_moves;
