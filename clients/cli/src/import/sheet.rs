//! The rows of a CSV file or a workbook, as text.

use std::path::Path;

use super::workbook;
use crate::common::text_file;

const FILE_MIB_MAX: u64 = 32;
/// The maximum number of rows below the header.
pub const ROWS_MAX: usize = 100_000;
/// The number of non-empty rows that are searched for the header.
pub const HEAD_ROWS: usize = 50;

/// A row that is not empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The row number as a spreadsheet shows it, starting at 1.
    pub number: u32,
    pub cells: Vec<String>,
    /// Whether a quotation mark is unclosed, so that a cell has swallowed the following lines.
    pub has_open_quote: bool,
}

pub struct Sheet {
    pub rows: Vec<Row>,
    pub is_csv: bool,
}

/// A function that returns the number of known columns in the best header among these rows.
pub type Score<'a> = &'a dyn Fn(&[Row]) -> usize;

/// Reads a file. The format is detected from the content, and the separator or sheet from the best header.
pub fn read(path: &Path, sheet: Option<&str>, score: Score<'_>) -> Result<Sheet, String> {
    let bytes = text_file::bytes(path, FILE_MIB_MAX)?;
    if bytes.starts_with(b"PK\x03\x04") {
        return Ok(Sheet { rows: workbook::read(bytes, sheet, score)?, is_csv: false });
    }
    if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err("it is an xls file, or has a password: save it as xlsx without one".to_owned());
    }
    if sheet.is_some() {
        return Err("a CSV file has no sheets: leave out --sheet".to_owned());
    }
    let text = input::file::decode(&bytes).map_err(|error| format!("{error}, or an xlsx file"))?;
    Ok(Sheet { rows: from_csv(&text, score)?, is_csv: true })
}

pub fn is_blank(cell: &str) -> bool {
    input::text::plain(cell).is_empty()
}

fn from_csv(text: &str, score: Score<'_>) -> Result<Vec<Row>, String> {
    // In a tie the last one wins, so the comma is preferred.
    let separator = b"|\t;,".iter().max_by_key(|one| split(text, **one, HEAD_ROWS).map_or(0, |rows| score(&rows)));
    split(text, separator.copied().unwrap_or(b','), HEAD_ROWS + ROWS_MAX + 1)
}

fn split(text: &str, separator: u8, rows_max: usize) -> Result<Vec<Row>, String> {
    let mut reader =
        csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut rows, mut record, mut number, mut start) = (Vec::new(), csv::StringRecord::new(), 0, 0);
    while rows.len() < rows_max && reader.read_record(&mut record).map_err(|error| error.to_string())? {
        let end = reader.position().byte() as usize;
        let raw = &text.as_bytes()[std::mem::replace(&mut start, end)..end];
        // The CSV reader skips empty lines, but a spreadsheet counts them.
        number += 1 + raw.iter().take_while(|byte| **byte == b'\n').count() as u32;
        if !record.iter().all(is_blank) {
            let has_open_quote = record.iter().any(|cell| cell.contains('\n'))
                && raw.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
            rows.push(Row { number, cells: record.iter().map(unwrapped).collect(), has_open_quote });
        }
    }
    Ok(rows)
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
        let rows = split("title\n\n\na,\"two\nlines\"\n,\n\n\"=\"\"01\"\"\", \"b\"\nc,\"open\nd,e\n", b',', 9).unwrap();
        let found: Vec<_> = rows.iter().map(|row| (row.number, row.cells.join("|"), row.has_open_quote)).collect();
        let expected =
            [(1, "title", false), (4, "a|two\nlines", false), (7, "01|b", false), (8, "c|open\nd,e\n", true)];
        assert_eq!(found, expected.map(|(number, cells, open)| (number, cells.to_owned(), open)));
    }
}
