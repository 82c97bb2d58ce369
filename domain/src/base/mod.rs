//! The foundation of all businesses: the context of a command, row keys, rejections and small shared values.
//!
//! - `event`: triggers that report changes of gifts and orders to the seller.
//! - `stored`: the encoding of records. `secret`: the stored form of redemption codes and URL tokens.
//! - `tag_id`: the ids of series and debounced calls, which become the `{tag}` of their triggers' ids.
//! - `triggers`: the ids, topics and retry policies of the businesses' triggers.

pub(crate) mod business;
pub(crate) mod context;
#[path = "../../../commerce/rules/src/base/event.rs"]
pub(crate) mod event;
#[path = "../../../commerce/rules/src/base/gift_state.rs"]
pub(crate) mod gift_state;
#[path = "../../../commerce/rules/src/base/idempotency.rs"]
pub(crate) mod idempotency;
#[path = "../../../commerce/rules/src/base/keys.rs"]
pub mod keys;
pub mod refusal;
#[path = "../../../commerce/rules/src/base/secret.rs"]
pub mod secret;
pub mod stored;
#[path = "../../../commerce/rules/src/base/subject.rs"]
pub mod subject;
pub mod tag_id;
pub mod text;
#[path = "../../../commerce/rules/src/base/triggers.rs"]
pub mod triggers;
#[path = "../../../commerce/rules/src/base/user_id.rs"]
pub(crate) mod user_id;
