//! The orders of a sale as rows of CSV, without the redemption codes of their vouchers.

use proto::sale::v1::{Order, Voucher};

use crate::csv_file::escape_for_excel;

pub const HEADER: [&str; 15] = [
    "order",
    "item",
    "user",
    "number",
    "state",
    "units",
    "cancelled units",
    "seats",
    "price (won)",
    "refund (won)",
    "placed (KST)",
    "given by",
    "used vouchers",
    "spent (won)",
    "rejection",
];

/// Returns the state of an order as a lowercase word.
pub fn order_state_name(order: &Order) -> String {
    order.state().as_str_name().trim_start_matches("ORDER_STATE_").to_lowercase()
}

/// Returns whether a voucher was redeemed, fully or in part, and that was not undone.
pub fn is_voucher_used(voucher: &Voucher) -> bool {
    voucher.used_at.is_some() || voucher.spent_won > 0
}

/// Returns the row of an order, with the columns of [`HEADER`].
pub fn to_csv_row(order: &Order) -> [String; 15] {
    let placed_kst =
        order.placed.map(|placed| prost_types::Timestamp { seconds: placed.seconds + 9 * 3_600, nanos: 0 }.to_string());
    [
        escape_for_excel(&order.id),
        escape_for_excel(&order.item_id),
        escape_for_excel(&order.user_id),
        // The sequence number among the orders of the item.
        order.number.to_string(),
        order_state_name(order),
        order.units.to_string(),
        order.cancelled_units.to_string(),
        // The name of a section may have spaces.
        escape_for_excel(&order.seats.join(if order.seats.iter().any(|seat| seat.contains(' ')) { ", " } else { " " })),
        order.price_won.to_string(),
        order.refund_won.to_string(),
        placed_kst.unwrap_or_default().replace('T', " ").replace('Z', ""),
        // The person who issued the order manually and free of charge, if any.
        escape_for_excel(&order.given_by),
        order.vouchers.iter().filter(|voucher| is_voucher_used(voucher)).count().to_string(),
        order.vouchers.iter().map(|voucher| voucher.spent_won).sum::<u64>().to_string(),
        // The reason, if the executor that approves orders rejected this one.
        escape_for_excel(&order.rejection),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::csv_file::encode_rows;

    #[test]
    fn a_spreadsheet_shows_what_was_ordered() {
        assert_eq!(
            ["", "mar-1", "01012345678", "=A1&\"x\""].map(escape_for_excel),
            ["", "=\"mar-1\"", "=\"01012345678\"", "=\"=A1&\"\"x\"\"\""]
        );
        let placed = Some(prost_types::Timestamp { seconds: 1_803_870_000, nanos: 5 });
        let order =
            Order { id: "order-1".into(), given_by: "박, 매표소".into(), state: 1, placed, ..Order::default() };
        let card = Voucher { spent_won: 700, used_at: placed, ..Voucher::default() };
        let order = Order { vouchers: vec![card, Voucher::default()], ..order };
        let line = String::from_utf8(encode_rows([to_csv_row(&order)]).expect("written")).expect("UTF-8");
        let expected = r#""=""order-1""",,,0,completed,0,0,,0,0,2027-03-01 12:00:00,"=""박, 매표소""",1,700,"#;
        assert_eq!(line, format!("{expected}\r\n"));
    }
}
