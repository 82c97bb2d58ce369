//! Reads the blocks of seats in the table of `--seats-file`. A block is a number of equally long rows of seats in one
//! section.

use std::path::Path;

use proto::sale::v1::SeatBlock;
use tables::spreadsheet::{Field, ReadOptions, RowByField, Table, normalize_header};

use crate::common::failure::Failure;
use crate::common::format::Format;
use crate::common::output::warn;
use crate::common::text_file;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SeatField {
    Section,
    Rows,
    SeatsPerRow,
    FirstRow,
}

impl Field for SeatField {
    const HEADERS: &'static [(SeatField, &'static [&'static str])] = &[
        (SeatField::Section, &["section", "구역"]),
        (SeatField::Rows, &["rows", "열 수", "행 수"]),
        (SeatField::SeatsPerRow, &["seats per row", "열당 좌석 수", "행당 좌석 수"]),
        (SeatField::FirstRow, &["first row", "start row", "시작 열", "시작 행"]),
    ];
}

/// Reads the file, and prints its warnings.
pub(super) fn read(path: &Path, sheet: Option<&str>, format: Format) -> Result<Vec<SeatBlock>, Failure> {
    let (blocks, warnings) = text_file::read_table(path, &ReadOptions::for_sheet(sheet))
        .and_then(|table| parse_blocks(&table))
        .map_err(|error| {
            let hint = "a line `section,rows,seats per row`, then lines such as `A,10,20`";
            Failure::usage("--seats-file", format!("{}: {error}", path.display()), hint)
        })?;
    warnings.iter().for_each(|warning| warn(format, warning));
    Ok(blocks)
}

/// Returns the blocks and the warnings.
fn parse_blocks(table: &Table<SeatField>) -> Result<(Vec<SeatBlock>, Vec<String>), String> {
    table.require_columns(&[SeatField::Section, SeatField::Rows, SeatField::SeatsPerRow])?;
    let blocks = table.parse_rows(|row| parse_block(&row))?;
    let (Some((first, after_first)), Some((last, before_last))) = (blocks.split_first(), blocks.split_last()) else {
        return Err("expected blocks below the header, got none".to_owned());
    };
    // The closure selects the columns that are used: those with a known header.
    let mut warnings = table.warnings_given_used_columns(|column| column.field.is_some());
    // A row of totals may have an unknown label, or none. So the first and the last row are compared with the sums of
    // the others.
    for (index, block, others) in [(0, first, after_first), (before_last.len(), last, before_last)] {
        if !looks_like_totals_row(block, others) {
            continue;
        }
        let row_number = table.rows[index].number;
        // The Korean labels mean "all" and "total".
        let name = normalize_header(&block.section);
        let is_labeled = name == "all" || ["전체", "총", "allseats"].iter().any(|word| name.starts_with(word));
        if is_labeled || name.is_empty() && others.len() > 1 {
            return Err(format!("row {row_number}: it holds sums: remove it"));
        }
        if index > 1 {
            let section = &block.section;
            warnings.push(format!(
                "row {row_number} equals the sums of the rows above it, and is read as seats: {section:?}"
            ));
        }
    }
    Ok((blocks, warnings))
}

/// Returns whether a block has the numbers that a row of totals would have. Such a row may leave `rows` empty.
fn looks_like_totals_row(block: &SeatBlock, others: &[SeatBlock]) -> bool {
    let sum = |count: fn(&SeatBlock) -> u64| others.iter().map(count).fold(0, u64::saturating_add);
    let sums = [
        sum(|other| other.seats_per_row.into()),
        sum(|other| u64::from(other.rows.max(1)) * u64::from(other.seats_per_row)),
    ];
    sums.contains(&block.seats_per_row.into()) && [0, sum(|other| other.rows.into())].contains(&block.rows.into())
}

fn parse_block(row: &RowByField<'_, SeatField>) -> Result<SeatBlock, String> {
    let number_at_least = |field: SeatField, minimum: u32| {
        row.parse_field(field, "a whole number such as 20", |text| {
            // An empty cell is 0. In `rows` that means seats without rows, and in `first_row` it means row 1.
            let number = if text.is_empty() { 0 } else { u32::try_from(input::number::parse_whole(text)?).ok()? };
            (number >= minimum).then_some(number)
        })
    };
    Ok(SeatBlock {
        section: row.text(SeatField::Section)?.to_owned(),
        rows: number_at_least(SeatField::Rows, 0)?,
        seats_per_row: number_at_least(SeatField::SeatsPerRow, 1)?,
        first_row: number_at_least(SeatField::FirstRow, 0)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<(Vec<SeatBlock>, Vec<String>), String> {
        parse_blocks(&Table::from_bytes(text.as_bytes(), &ReadOptions::for_sheet(None))?)
    }

    #[test]
    fn blocks_are_read_as_spreadsheets_save_them() {
        for (text, first_row, warnings) in [
            ("section,rows,seats_per_row\nA,10,20", 0, ""),
            ("구역\t열 수\t열당 좌석 수\t시작 행\nA\t10\t2.00E+01\t11\n", 11, ""),
            (
                "Main hall;;\r\n\r\nSeats per row;Section;Rows;Note\r\n20.0; A ;10;\"a;b\"\r\n;;;\r\n",
                0,
                "columns that are not used: Note",
            ),
        ] {
            let (blocks, found) = parse(text).expect(text);
            assert_eq!(blocks, [SeatBlock { section: "A".into(), rows: 10, seats_per_row: 20, first_row }], "{text}");
            assert_eq!(found.join("; "), warnings);
        }
    }

    #[test]
    fn an_error_names_the_row() {
        for (rows, expected) in [
            ("", "got none"),
            ("A,ten,20", "row 2: rows"),
            ("A,10,", "row 2: seats per row"),
            ("A,1,1,000", "row 2: it has more cells"),
            ("#REF!,10,20", "row 2: section: expected a value"),
            ("총계,10,20", "row 2: it holds sums"),
            ("A,10,20\nB,10,20\n전체,20,400", "row 4: it holds sums"),
            ("A,10,20\nB,10,20\n총 좌석,,400", "row 4: it holds sums"),
            ("A,10,20\nB,10,20\n,,400", "row 4: it holds sums"),
            ("전체,20,400\nA,10,20\nB,10,20", "row 2: it holds sums"),
            ("A,10,20\n전체,,200", "row 3: it holds sums"),
        ] {
            let error = parse(&format!("section,rows,seats per row\n{rows}")).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_last_row_that_equals_the_sums_causes_a_warning() {
        let (blocks, warnings) = parse("section,rows,seats per row\nA,10,20\nB,10,20\nC,20,40").expect("blocks");
        assert!(blocks.len() == 3 && warnings[0].starts_with("row 4 equals the sums"), "{warnings:?}");
    }
}
