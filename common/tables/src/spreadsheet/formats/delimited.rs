//! Reads CSV with commas, semicolons, tabs or vertical bars.

use std::borrow::Cow;

use csv_core::ReadFieldResult;

use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::{BUFFERED_ITEM_BYTES_MAX, FileReadBudget};
use crate::spreadsheet::row::{CellContent, Row, trim_or_empty_if_invisible};
use crate::spreadsheet::sheet::{HEADER_SEARCH_ROWS, HeaderScorer, Sheet};

/// The width of a sheet in Excel, which may save that many empty cells in a line.
const CELLS_MAX: u16 = 16_384;

/// Reads the text with the separator for which `score_header` rates the header highest.
pub fn read<'a>(
    text: &str,
    rows_max: usize,
    score_header: HeaderScorer<'_>,
    budget: &'a FileReadBudget,
) -> Result<Sheet<'a>, LocalizedMessage> {
    let first_rows =
        |separator: u8| rows(text, separator).take(HEADER_SEARCH_ROWS).map_while(Result::ok).collect::<Vec<_>>();
    // In a tie the last one wins, so the comma is preferred.
    let separator =
        b"|\t;,".iter().copied().max_by_key(|separator| score_header(&first_rows(*separator))).unwrap_or(b',');
    // A CSV file is one sheet without a name. The constant header score 1 means that it is always read to its end.
    let mut sheet = Sheet::new("", rows_max, &|_| 1, budget);
    sheet.is_csv = true;
    rows(text, separator).try_for_each(|row| sheet.push_row(row?))?;
    Ok(sheet)
}

fn rows(text: &str, separator: u8) -> impl Iterator<Item = Result<Row, LocalizedMessage>> {
    let parser = csv_core::ReaderBuilder::new().delimiter(separator).build();
    let mut reader = CsvRowReader { parser, rest: text.as_bytes(), buffer: vec![0; 256], row_number: 0 };
    std::iter::from_fn(move || reader.next_row().map_err(|error| error.with_row_number(reader.row_number)).transpose())
}

/// Reads cell by cell, so that a line is rejected at a limit instead of after it is stored.
struct CsvRowReader<'a> {
    parser: csv_core::Reader,
    rest: &'a [u8],
    buffer: Vec<u8>,
    /// The number of the current row.
    row_number: u32,
}

impl CsvRowReader<'_> {
    /// Returns the next row that is not empty.
    fn next_row(&mut self) -> Result<Option<Row>, LocalizedMessage> {
        loop {
            // The parser skips empty lines, but a spreadsheet counts them.
            self.row_number += 1 + self.rest.iter().take_while(|byte| **byte == b'\n').count() as u32;
            let start = self.rest;
            let mut row = Row::new(self.row_number);
            let mut has_text = false;
            let mut has_line_break = false;
            let mut is_row_complete = false;
            while !is_row_complete {
                let Some((length, ends_row)) = self.read_cell(BUFFERED_ITEM_BYTES_MAX - row.text_bytes())? else {
                    return Ok(None);
                };
                let cell = String::from_utf8_lossy(&self.buffer[..length]);
                let column = row.width() as u16;
                if column == CELLS_MAX {
                    return Err(message!("expected at most {CELLS_MAX} columns", "열이 {CELLS_MAX}개를 넘습니다."));
                }
                has_text = has_text || !trim_or_empty_if_invisible(&cell).is_empty();
                has_line_break |= cell.contains('\n');
                row.set(column, CellContent::Inline(trim_or_empty_if_invisible(&strip_leftover_quotes(&cell))));
                is_row_complete = ends_row;
            }
            if has_text {
                let raw = &start[..start.len() - self.rest.len()];
                row.has_open_quote = has_line_break && raw.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
                return Ok(Some(row));
            }
        }
    }

    /// Reads a cell into the buffer. Returns its length and whether it is the last of its row, or `None` at the end of
    /// the text.
    fn read_cell(&mut self, length_max: usize) -> Result<Option<(usize, bool)>, LocalizedMessage> {
        let mut length = 0;
        loop {
            let (result, read, written) = self.parser.read_field(self.rest, &mut self.buffer[length..]);
            self.rest = &self.rest[read..];
            length += written;
            if length > length_max {
                let mib = BUFFERED_ITEM_BYTES_MAX >> 20;
                return Err(message!(
                    "expected at most {mib} MiB in a row: look for a quotation mark that is not closed",
                    "한 행이 {mib} MiB를 넘습니다. 닫히지 않은 따옴표가 있는지 확인하세요.",
                ));
            }
            match result {
                ReadFieldResult::Field { record_end } => return Ok(Some((length, record_end))),
                ReadFieldResult::End => return Ok(None),
                ReadFieldResult::OutputFull => self.buffer.resize(2 * self.buffer.len(), 0),
                ReadFieldResult::InputEmpty => {}
            }
        }
    }
}

/// Removes the quotes that the parser leaves: after a space, and in `="0123"`, which exports use to keep leading zeros.
fn strip_leftover_quotes(cell: &str) -> Cow<'_, str> {
    let inner = cell.strip_prefix("=\"").or_else(|| cell.strip_prefix(" \"")).and_then(|rest| rest.strip_suffix('"'));
    let Some(mut rest) = inner else { return cell.into() };
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('"') {
        text.push_str(before);
        // A long text is written in pieces, as in `="a"&"b"`.
        if let Some(next_piece) = after.strip_prefix("&\"") {
            rest = next_piece;
        } else {
            text.push('"');
            rest = after.strip_prefix('"').unwrap_or(after);
        }
    }
    (text + rest).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_the_numbers_of_a_spreadsheet() {
        let rows = rows("title\n\n\na,\"two\nlines\"\n,\n\n\"=\"\"01\"\"\",, \"b\",\nc,\"open\nd,e\n", b',');
        let cells = |row: &Row| Vec::from_iter((0..row.width()).map(|index| row.cell(index))).join("|");
        let found: Vec<_> = rows.map(Result::unwrap).map(|row| (row.number, cells(&row), row.has_open_quote)).collect();
        let expected =
            [(1, "title", false), (4, "a|two\nlines", false), (7, "01||b|", false), (8, "c|open\nd,e", true)];
        assert_eq!(found, expected.map(|(row_number, cells, open)| (row_number, cells.to_owned(), open)));
    }
}
