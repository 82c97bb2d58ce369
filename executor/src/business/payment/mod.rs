//! The handlers of payments, one module for each topic. `payments` has the configured providers and shared helpers.

pub(super) mod confirm;
pub(super) mod payments;
pub(super) mod query;
pub(super) mod refund;
pub(super) mod refund_part;
