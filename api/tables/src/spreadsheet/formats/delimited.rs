//! Reads CSV with commas, semicolons, tabs or vertical bars.

use super::Score;
use crate::spreadsheet::cell::is_blank;
use crate::spreadsheet::sheet::{HEAD_ROWS, Row, Sheet};

/// The width of a sheet in Excel, which may save that many empty cells in a line.
const CELLS_MAX: usize = 16_384;

/// Reads the text with the separator that gives the best header.
pub fn read(text: &str, rows_max: usize, score: Score<'_>) -> Result<Sheet, String> {
    let head = |separator: u8| rows(text, separator).take(HEAD_ROWS).map_while(Result::ok).collect::<Vec<_>>();
    // In a tie the last one wins, so the comma is preferred.
    let separator = b"|\t;,".iter().copied().max_by_key(|one| score(&head(*one))).unwrap_or(b',');
    let mut sheet = Sheet::new("", rows_max);
    sheet.is_csv = true;
    rows(text, separator).try_for_each(|row| sheet.push(row?))?;
    Ok(sheet)
}

fn rows(text: &str, separator: u8) -> impl Iterator<Item = Result<Row, String>> {
    let mut reader =
        csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut record, mut number, mut start) = (csv::StringRecord::new(), 0, 0);
    let mut next = move || -> Result<Option<Row>, String> {
        while reader.read_record(&mut record).map_err(|error| error.to_string())? {
            let end = reader.position().byte() as usize;
            let raw = &text.as_bytes()[std::mem::replace(&mut start, end)..end];
            // The CSV reader skips empty lines, but a spreadsheet counts them.
            number += 1 + raw.iter().take_while(|byte| **byte == b'\n').count() as u32;
            if record.len() > CELLS_MAX {
                return Err(format!("row {number}: expected at most {CELLS_MAX} columns"));
            }
            if !record.iter().all(is_blank) {
                let has_open_quote = record.iter().any(|cell| cell.contains('\n'))
                    && raw.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
                let cells = record.iter().map(unwrapped).collect();
                return Ok(Some(Row { number, cells, has_open_quote, merged: Vec::new() }));
            }
        }
        Ok(None)
    };
    std::iter::from_fn(move || next().transpose())
}

/// Removes the quotes that the CSV reader leaves: after a space, and in `="0123"`, which exports use to keep leading
/// zeros.
fn unwrapped(cell: &str) -> String {
    let inner = cell.strip_prefix("=\"").or_else(|| cell.strip_prefix(" \"")).and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| cell.to_owned(), |inner| inner.replace("\"\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_numbers_of_a_spreadsheet() {
        let rows = rows("title\n\n\na,\"two\nlines\"\n,\n\n\"=\"\"01\"\"\", \"b\"\nc,\"open\nd,e\n", b',');
        let found: Vec<_> =
            rows.map(Result::unwrap).map(|row| (row.number, row.cells.join("|"), row.has_open_quote)).collect();
        let expected =
            [(1, "title", false), (4, "a|two\nlines", false), (7, "01|b", false), (8, "c|open\nd,e\n", true)];
        assert_eq!(found, expected.map(|(number, cells, open)| (number, cells.to_owned(), open)));
    }
}
