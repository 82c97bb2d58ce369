//! Sales, gifts and orders.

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
