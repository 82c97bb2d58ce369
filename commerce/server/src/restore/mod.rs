//! The steps of `bosingakd restore` that concern commerce.

pub mod gift_key;
pub mod records;
pub mod wallets;
