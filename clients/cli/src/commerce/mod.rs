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

/// Formats the protocol name of a channel as a lowercase word, which is empty if there is none.
fn channel_name(name: &'static str) -> String {
    let name = name.trim_start_matches("CHANNEL_");
    if name == "UNSPECIFIED" { String::new() } else { name.to_lowercase() }
}
