//! Sends a gift's link, which is the recipient's secret URL, and tracks whether it has arrived.

pub(crate) mod arrival;
pub(crate) mod channels;
pub(crate) mod delivery_reports;
pub(crate) mod evidence;
pub(crate) mod outcomes;
pub(crate) mod redirect;
pub(crate) mod resolve;
pub(crate) mod send;
pub(crate) mod undelivered;
