//! The four demos of sales. `shop` has the steps that they share.
//!
//! The ids of their sales differ from those in the guides, whose examples run against the same cluster after `--keep`.

pub mod concert;
pub mod coupon;
pub mod flash_sale;
pub mod gift_card;
mod shop;
