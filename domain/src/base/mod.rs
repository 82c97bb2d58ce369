//! The foundation of all businesses: the context of a command, keys, rejections and small shared values.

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
