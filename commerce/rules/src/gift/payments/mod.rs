//! The payment and the refund of a gift. `operator` applies operators' decisions, and `payment_hooks` has the callbacks
//! through which the shared `payment` module reads and updates the gift.

pub(crate) mod operator;
pub(crate) mod payment_hooks;
pub(crate) mod refund;
