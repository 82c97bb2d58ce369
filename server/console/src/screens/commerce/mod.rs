//! The console's screens for sales, gifts and orders.
//!
//! - `customers`: the search screen for gifts and orders. `search` finds them.
//! - `gift`, `order`: the page of one record. `timeline` has its history.
//! - `manual_review`: records an operator's finding on a gift or a payment.
//! - `sales`: the list of sales, and the page of one. `sale_forms` opens or closes a sale, or creates one for coupons.
//!   `sale_edit` changes the fields that `sale_settings` defines.
//! - `stale_form`: detects that a record has changed since its form was shown.

pub mod customers;
pub mod gift;
pub mod manual_review;
pub mod order;
pub mod sale_edit;
pub mod sale_forms;
mod sale_settings;
pub mod sales;
mod search;
mod stale_form;
mod timeline;
