//! Calls for gifts, orders, payments, products and shops.
//!
//! `gift_delivery` has the calls of executors that send gifts and notifications. `record_watch` follows the changes of
//! one gift or order.

mod gift_delivery;
mod gifts;
mod notifications;
mod payments;
mod products;
pub(crate) mod record_watch;
mod shops;
