//! The foundation of all businesses: the context of a command, row keys, rejections and small shared values.
//!
//! - `event`: triggers that report changes of gifts and orders to the seller.
//! - `stored`: the encoding of records. `secret`: the stored form of redemption codes and URL tokens.
//! - `tag_id`: the ids of series and debounced calls, which become the `{tag}` of their triggers' ids.
//! - `triggers`: the ids, topics and retry policies of the businesses' triggers.

pub(crate) mod business;
pub(crate) mod context;
pub(crate) mod event;
pub(crate) mod gift_state;
pub(crate) mod idempotency;
pub mod keys;
pub mod refusal;
pub mod secret;
pub mod stored;
pub mod subject;
pub mod tag_id;
pub mod text;
pub mod triggers;
pub(crate) mod user_id;
