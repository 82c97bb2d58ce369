//! Parses the blocks of `--seats`, and prints the seat map for `bosingak sale seats`.

use proto::sale::v1::{ListSeatsRequest, SeatBlock};

use crate::common::Context;
use crate::common::failure::Failure;
use crate::common::table::Table;

/// Parses a block of seats: `50`, `A:50` or `A:10x20`. The first two have no rows, so their `rows` is 0.
pub(super) fn parse_block(text: &str) -> Result<SeatBlock, String> {
    let (section, size) = text.split_once(':').unwrap_or(("", text));
    let (rows, seats) = size.split_once(['x', 'X', '×', '*']).unwrap_or(("0", size));
    match (rows.trim().parse(), seats.trim().parse()) {
        (Ok(rows), Ok(seats_per_row @ 1..)) => {
            // A `first_row` of 0 selects the default, row 1.
            Ok(SeatBlock { section: section.trim().to_owned(), rows, seats_per_row, first_row: 0 })
        }
        _ => Err("expected a number of seats such as 50, or a section with rows and seats such as A:10x20".to_owned()),
    }
}

/// Prints the seat map, or with `lists_names` the names of the seats by state. Returns the exit code.
pub(super) async fn run(
    context: &mut Context,
    sale_id: String,
    item_id: String,
    lists_names: bool,
) -> Result<u8, Failure> {
    let seat_map =
        context.client.send(ListSeatsRequest { sale_id, item_id, names: lists_names, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.write_as_json(&seat_map).map(|()| 0);
    }
    if seat_map.blocks.is_empty() {
        return context.out.write_line("the item has no named seats: `bosingak sale get` shows its stock").map(|()| 0);
    }
    // `seats` has one character per seat, and `.` is a free one.
    let unavailable_reason =
        super::view::unavailable_reason(seat_map.availability()).filter(|_| seat_map.seats.contains('.'));
    if lists_names {
        // Uses the separator that `order place --seat` accepts.
        let mut table = Table::new(&["STATE", "SEATS"]);
        for (state, seats) in [
            (unavailable_reason.unwrap_or("free"), &seat_map.free_seats),
            ("held", &seat_map.held_seats),
            ("sold", &seat_map.sold_seats),
        ] {
            table.add_row([state.to_owned(), seats.join(",")]);
        }
        return context.out.write_table(&table).map(|()| 0);
    }
    let (legend, seats) = match unavailable_reason {
        Some(_) => ("SEATS (x not on sale, h held, s sold)", seat_map.seats.replace('.', "x")),
        None => ("SEATS (. free, h held, s sold)", seat_map.seats.clone()),
    };
    let mut table = Table::new(&["ROW", legend]);
    let mut seats = seats.chars();
    for block in &seat_map.blocks {
        for row in (block.first_row..).take(block.rows.max(1) as usize) {
            let name = if row == 0 { block.section.clone() } else { format!("{}-{row}", block.section) };
            table.add_row([name, seats.by_ref().take(block.seats_per_row as usize).collect()]);
        }
    }
    context.out.write_table(&table).map(|()| 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_has_a_section_rows_and_seats() {
        for (text, section) in [("A: 10 x 20", "A"), ("VIP-A:10x20", "VIP-A"), ("1층 가구역:10×20", "1층 가구역")]
        {
            assert_eq!(
                parse_block(text),
                Ok(SeatBlock { section: section.into(), rows: 10, seats_per_row: 20, first_row: 0 })
            );
        }
    }
}
