//! Sends a gift's link, which is the recipient's secret URL, and tracks whether it has arrived.
//!
//! - `send` grants send attempts to executors, `channels` chooses SMS or another channel, and `outcomes` ends sending.
//! - `resolve` applies later findings about a message. `evidence` decides, without asking the provider, whether it was
//!   sent.
//! - `delivery_reports` and `arrival` decide whether the link has arrived, and `undelivered` handles one that has not.
//! - `redirect` sends a gift that went to a wrong address to the right one.

pub(crate) mod arrival;
pub(crate) mod channels;
pub(crate) mod delivery_reports;
pub(crate) mod evidence;
pub(crate) mod outcomes;
pub(crate) mod redirect;
pub(crate) mod resolve;
pub(crate) mod send;
pub(crate) mod undelivered;
