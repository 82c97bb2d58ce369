//! Commands about gifts, sales and their money. Each module is one command; `order`, `voucher` and `line` are in
//! `sale`.

pub mod gift;
pub mod notification;
pub mod payment;
pub mod product;
pub mod sale;
pub mod shop;
pub mod user;
pub mod wallet;
