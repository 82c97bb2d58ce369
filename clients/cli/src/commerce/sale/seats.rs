//! Seats: blocks from an option or a spreadsheet, and the plan that `bosingak sale seats` shows.

use std::path::Path;

use proto::sale::v1::{ListSeatsRequest, SeatBlock};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::table::Table;
use crate::common::text_file;

/// The accepted names of each column, in lower case and without separators.
const COLUMNS: [&[&str]; 4] =
    [&["section", "구역"], &["rows", "열수"], &["seatsperrow", "열당좌석수"], &["firstrow", "시작열"]];

/// Parses a block of seats: `50`, `A:50` or `A:10x20`.
pub(super) fn block(text: &str) -> Result<SeatBlock, String> {
    let (section, size) = text.split_once(':').unwrap_or(("", text));
    let (rows, seats) = size.split_once(['x', 'X', '×', '*']).unwrap_or(("0", size));
    match (rows.trim().parse(), seats.trim().parse()) {
        (Ok(rows), Ok(seats_per_row @ 1..)) => {
            Ok(SeatBlock { section: section.trim().to_owned(), rows, seats_per_row, first_row: 0 })
        }
        _ => Err("expected a number of seats such as 50, or a section with rows and seats such as A:10x20".to_owned()),
    }
}

/// Reads blocks of seats from a CSV file.
pub(super) fn from_file(path: &Path) -> Result<Vec<SeatBlock>, Failure> {
    let blocks = text_file::read(path).and_then(|text| from_csv(&text));
    blocks.map_err(|error| {
        Failure::usage("--seats-file", error, "a line `section,rows,seats per row`, then lines such as `A,10,20`")
    })
}

fn from_csv(text: &str) -> Result<Vec<SeatBlock>, String> {
    for delimiter in *b",;\t|" {
        let mut reader = csv::ReaderBuilder::new();
        reader.delimiter(delimiter).has_headers(false).flexible(true).trim(csv::Trim::All);
        let records: Vec<_> = reader
            .from_reader(text.as_bytes())
            .records()
            .collect::<Result<_, _>>()
            .map_err(|error| error.to_string())?;
        let mut records = records.iter().filter(|record| record.iter().any(|cell| !cell.is_empty()));
        // A title may come before the header.
        let Some(header) = records.find_map(columns) else { continue };
        let rows = records.filter(|record| columns(record) != Some(header));
        let blocks: Vec<SeatBlock> = rows.map(|record| from_record(record, header)).collect::<Result<_, _>>()?;
        return if blocks.is_empty() {
            Err("expected blocks below the header, got none".to_owned())
        } else {
            Ok(blocks)
        };
    }
    Err("expected a header with the columns section, rows and seats per row".to_owned())
}

/// Returns the index of each column, if this record is the header.
fn columns(record: &csv::StringRecord) -> Option<[Option<usize>; 4]> {
    let found = COLUMNS.map(|names| record.iter().position(|cell| names.contains(&plain(cell).as_str())));
    found[..3].iter().all(Option::is_some).then_some(found)
}

fn plain(cell: &str) -> String {
    cell.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "")
}

fn from_record(record: &csv::StringRecord, columns: [Option<usize>; 4]) -> Result<SeatBlock, String> {
    let line = record.position().map_or(0, csv::Position::line);
    let [section, rows, seats, first_row] =
        columns.map(|column| column.and_then(|column| record.get(column)).unwrap_or_default());
    if ["total", "sum", "합계"].contains(&plain(section).as_str()) {
        return Err(format!("line {line}: expected a section, got {section:?}: remove the row with the sums"));
    }
    let number = |name: &str, text: &str, least: u32| {
        let number = if text.is_empty() {
            Some(0)
        } else {
            input::number::whole(text).and_then(|number| number.try_into().ok())
        };
        number
            .filter(|number| *number >= least)
            .ok_or_else(|| format!("line {line}, {name}: expected a whole number such as 20, got {text:?}"))
    };
    Ok(SeatBlock {
        section: section.to_owned(),
        rows: number("rows", rows, 0)?,
        seats_per_row: number("seats per row", seats, 1)?,
        first_row: number("first row", first_row, 0)?,
    })
}

pub(super) async fn run(context: &mut Context, sale_id: String, item_id: String, names: bool) -> Result<u8, Failure> {
    let plan = context.client.send(ListSeatsRequest { sale_id, item_id, names, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.message(&plan).map(|()| 0);
    }
    if plan.blocks.is_empty() {
        return context.out.line("the item has no named seats: `bosingak sale get` shows its stock").map(|()| 0);
    }
    if names {
        // Uses the separator that `order place --seat` accepts.
        let mut table = Table::new(&["STATE", "SEATS"]);
        for (state, seats) in [("free", &plan.free_seats), ("held", &plan.held_seats), ("sold", &plan.sold_seats)] {
            table.row([state.to_owned(), seats.join(",")]);
        }
        return context.out.table(&table).map(|()| 0);
    }
    let (mut table, mut seats) = (Table::new(&["ROW", "SEATS (. free, h held, s sold)"]), plan.seats.chars());
    for block in &plan.blocks {
        for row in (block.first_row..).take(block.rows.max(1) as usize) {
            let name = if row == 0 { block.section.clone() } else { format!("{}-{row}", block.section) };
            table.row([name, seats.by_ref().take(block.seats_per_row as usize).collect()]);
        }
    }
    context.out.table(&table).map(|()| 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_read_as_spreadsheets_save_them() {
        let expected = vec![SeatBlock { section: "A".into(), rows: 10, seats_per_row: 20, first_row: 0 }];
        assert_eq!(block("A: 10 x 20").as_ref(), Ok(&expected[0]));
        for text in [
            "section,rows,seats_per_row\nA,10,20",
            "Main hall;;\r\n\r\nSeats per row;Section;Rows;Note\r\n20.0; A ;10;\"a;b\"\r\n;;;\r\n",
            "구역\t열 수\t열당 좌석 수\nA\t10\t20\n",
        ] {
            assert_eq!(from_csv(text).as_ref(), Ok(&expected), "{text}");
        }
        for (rows, said) in
            [("", "got none"), ("A,ten,20", "line 2, rows"), ("A,10,", "seats per row"), ("합계,10,20", "sums")]
        {
            let error = from_csv(&format!("section,rows,seats per row\n{rows}")).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
