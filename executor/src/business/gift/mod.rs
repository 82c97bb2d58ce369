//! The handlers that send gifts, and find out whether they were sent.
//!
//! These terms occur in all files:
//!
//! - A *turn* is the cluster's permission to send a gift's message once, on one channel.
//! - A *round* is one pass over the gift's channels. Each round has its own idempotency keys.
//! - A gift is *in doubt* while it is unknown whether its message was sent.
//! - A provider *lists* a message when a search can find it. That happens some time after the provider accepted it.

pub(super) mod capacity;
pub(super) mod find;
mod lost_sends;
pub(super) mod send;
mod turns;
