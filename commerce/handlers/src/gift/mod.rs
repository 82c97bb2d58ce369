//! The handlers that send gifts (`send`), and find out whether they were sent (`find`) and have arrived
//! (`delivery_check`). `capacity` divides the executor's concurrency among the message providers, and `lost_sends`
//! prevents a second message after a restore from a backup.
//!
//! These terms occur in all files:
//!
//! - A *turn* is the cluster's permission to send a gift's message once, on one channel.
//! - A *round* is one pass over the gift's channels. Each round has its own idempotency keys.
//! - A gift is *in doubt* while it is unknown whether its message was sent.
//! - A provider *lists* a message when a search can find it. That happens some time after the provider accepted it.

pub(super) mod capacity;
mod delivery_check;
pub(super) mod find;
mod lost_sends;
pub(super) mod send;
mod turns;
