//! The foundation of all businesses: the context of a command, row keys, rejections and small shared values.

pub(crate) mod apply_rules;
pub(crate) mod business;
pub(crate) mod context;
pub mod expectation;
pub mod keys;
pub mod refusal;
pub mod stored;
pub mod tag_id;
pub mod text;
pub mod triggers;
