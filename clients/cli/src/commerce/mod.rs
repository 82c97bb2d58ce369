//! Commands about gifts, sales and their money. Each module is one command; `order`, `voucher` and `line` (a sale's
//! waiting room) are in `sale`.

pub mod gift;
pub mod notification;
pub mod payment;
pub mod product;
pub mod sale;
pub mod shop;
pub mod user;
pub mod wallet;

/// Formats the protocol name of a message channel, such as `CHANNEL_SMS`, as a lowercase word. The word is empty for an
/// unspecified channel.
fn channel_name(name: &'static str) -> String {
    let name = name.trim_start_matches("CHANNEL_");
    if name == "UNSPECIFIED" { String::new() } else { name.to_lowercase() }
}
