//! The operations that most commands about a gift share: load it, index its secret URL and code, request a manual
//! review, and save it. `seller_events` reports its changes to the seller, in the topic of its product.

pub(crate) mod load;
pub(crate) mod review;
pub(crate) mod save;
pub(crate) mod secrets;
pub(super) mod seller_events;
