//! Formats gifts as text.

use proto::gift::v1::{Gift, GiftEvent, Party};
use tables::events::stored_text_to_english;

use crate::commerce::channel_name;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{money, timestamp};

/// Returns the name of the state without its protocol prefix.
pub fn state_name(gift: &Gift) -> String {
    gift.state().as_str_name().trim_start_matches("GIFT_STATE_").to_owned()
}

/// Returns a table with one row per gift.
pub fn table(gifts: &[Gift]) -> Table {
    let mut table = Table::new(&["ID", "STATE", "PRODUCT", "PRICE", "TO", "SEND AT", "EXPIRES", "SEND AT IN KOREA"]);
    for gift in gifts {
        let product = gift.product.clone().unwrap_or_default();
        table.add_row([
            gift.id.clone(),
            state_name(gift),
            truncate_to_width(&escape_controls(&product.name), 30),
            money::format_won(product.price_won),
            truncate_to_width(&describe_party(gift.recipient.as_ref()), 40),
            timestamp::format(gift.send_at),
            timestamp::format(gift.expires_at),
            timestamp::format_korean_time(gift.send_at),
        ]);
    }
    table
}

/// Returns a table of gifts that need manual review, with the reason, which the protocol calls `trouble`.
pub fn review_table(gifts: &[Gift]) -> Table {
    let mut table = Table::new(&["ID", "STATE", "PRICE", "CHANNEL", "TROUBLE"]);
    for gift in gifts {
        let price = gift.product.as_ref().map_or(0, |product| product.price_won);
        table.add_row([
            gift.id.clone(),
            state_name(gift),
            money::format_won(price),
            channel_name(gift.channel().as_str_name()),
            truncate_to_width(&escape_controls(&stored_text_to_english(&gift.trouble)), 100),
        ]);
    }
    table
}

/// Returns the fields of a gift as pairs of label and value.
pub fn detail_fields(gift: &Gift) -> Vec<(&'static str, String)> {
    let product = gift.product.clone().unwrap_or_default();
    let local_time =
        gift.send_at_local.as_ref().map(|local_time| format!("{} {}", local_time.date_time, local_time.time_zone));
    vec![
        ("ID", escape_controls(&gift.id)),
        ("STATE", state_name(gift)),
        ("PRODUCT", escape_controls(&format!("{} {}", product.brand, product.name))),
        ("PRICE", money::format_won(product.price_won)),
        ("FROM", describe_party(gift.sender.as_ref())),
        ("TO", describe_party(gift.recipient.as_ref())),
        ("MESSAGE", escape_controls(&gift.message)),
        ("SEND AT", timestamp::format_with_korean_time(gift.send_at)),
        ("LOCAL TIME", escape_controls(&local_time.unwrap_or_default())),
        ("CHANNEL", channel_name(gift.channel().as_str_name())),
        ("EXPIRES", timestamp::format_with_korean_time(gift.expires_at)),
        ("PASSED ON", if gift.transferred { "yes".to_owned() } else { String::new() }),
        ("SHOP", escape_controls(&gift.shop)),
        ("TROUBLE", escape_controls(&stored_text_to_english(&gift.trouble))),
        ("CREATED", timestamp::format(gift.created)),
        ("VERSION", gift.version.to_string()),
    ]
}

/// Returns a gift's history as a table. The last column has each event's untranslated text, as the API returns it,
/// because scripts may search for it.
pub fn history_table(events: &[GiftEvent]) -> Table {
    let mut table = Table::new(&["AT", "STATE", "WHAT", "LOG INDEX", "STORED AS"]);
    for event in events {
        table.add_row([
            timestamp::format(event.at),
            event.state().as_str_name().trim_start_matches("GIFT_STATE_").to_owned(),
            truncate_to_width(&escape_controls(&stored_text_to_english(&event.what)), 100),
            event.log_index.to_string(),
            truncate_to_width(&escape_controls(&event.what), 60),
        ]);
    }
    table
}

/// Formats the first two of a party's name, address and id that are set.
fn describe_party(party: Option<&Party>) -> String {
    let Some(party) = party else { return String::new() };
    let addresses = [&party.phone, &party.kakao, &party.email];
    let address = addresses.into_iter().find(|address| !address.is_empty());
    let parts = [Some(&party.name), address, Some(&party.id)];
    let parts: Vec<&str> = parts.into_iter().flatten().map(String::as_str).filter(|part| !part.is_empty()).collect();
    escape_controls(&parts[..parts.len().min(2)].join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::gift::v1::GiftState;
    use proto::product::v1::Product;

    fn gift() -> Gift {
        let product = Product { name: "아메리카노".into(), price_won: 4_500, ..Product::default() };
        let recipient = Party { name: "이종각".into(), phone: "+821012345678".into(), ..Party::default() };
        Gift {
            id: "gift-1".into(),
            state: GiftState::Reserved.into(),
            product: Some(product),
            recipient: Some(recipient),
            send_at: Some(prost_types::Timestamp { seconds: 1_802_530_800, nanos: 0 }),
            message: "축하해\x1b[2J".into(),
            ..Gift::default()
        }
    }

    #[test]
    fn a_gift_is_a_line() {
        let text = table(&[gift()]).to_string();
        let line = text.lines().nth(1).expect("a line");
        let expected = "gift-1  RESERVED  아메리카노  4,500 won  이종각 +821012345678  2027-02-13T15:00:00Z  -        2027-02-14 00:00 KST";
        assert_eq!(line, expected);
    }

    #[test]
    fn control_characters_in_a_message_are_escaped() {
        let rows = detail_fields(&gift());
        assert!(rows.contains(&("MESSAGE", "축하해\\u{1b}[2J".to_owned())), "{rows:?}");
        assert!(rows.contains(&("CHANNEL", String::new())));
    }
}
