//! The keys, triggers and small values that all businesses of commerce share.

pub(crate) mod apply_rules;
pub(crate) mod event;
pub(crate) mod gift_state;
pub(crate) mod idempotency;
pub mod keys;
pub mod secret;
pub mod subject;
pub mod triggers;
pub(crate) mod user_id;
