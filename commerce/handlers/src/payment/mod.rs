//! The handlers of payments, one module for each topic. `confirm` captures a payment, and `query` asks the provider for
//! its state. `refund` refunds all of it, and `refund_part` a part. `payments` has the configured providers and shared
//! helpers.

pub(super) mod confirm;
pub(super) mod payments;
pub(super) mod query;
pub(super) mod refund;
pub(super) mod refund_part;
