//! The rows of one sheet, and the limits on their size.

use std::sync::Arc;

use super::budget::{FileReadBudget, check_buffered_item_size};
use super::row::{CELL_OVERHEAD_BYTES, CellContent, Row, trim_or_empty_if_invisible};
use super::shared_texts::SharedTexts;
use crate::message::LocalizedMessage;

/// The number of non-empty rows that are searched for the header.
pub const HEADER_SEARCH_ROWS: usize = 50;
pub const COLUMNS_MAX: u32 = 256;
/// The memory of a merged area, in a list that grows by doubling.
const AREA_BYTES: usize = 4 * size_of::<MergedArea>();

/// A function that returns the number of known columns in the best header among these rows.
pub type HeaderScorer<'a> = &'a dyn Fn(&[Row]) -> usize;
/// A cell that is merged with the cells below it.
struct MergedArea {
    row: u32,
    column: u32,
    last_row: u32,
}

/// A sheet of a workbook, a table of a web page, or a whole CSV file. Positions count from 0, but `Row::number` counts
/// from 1.
///
/// The parser of a file stops at the first error of these methods, and stores it in `error`.
pub struct Sheet<'a> {
    pub name: String,
    pub is_hidden: bool,
    pub is_csv: bool,
    /// Whether day numbers count from 1904 instead of 1900, as in old workbooks of the Mac.
    pub uses_1904_epoch: bool,
    pub rows: Vec<Row>,
    /// Whether the rows that start from now on are hidden or filtered out.
    pub are_new_rows_hidden: bool,
    pub warnings: Vec<LocalizedMessage>,
    /// The reason why only a part of the sheet was read. It matters only if this sheet is the chosen one.
    pub error: Option<LocalizedMessage>,
    pub budget: &'a FileReadBudget,
    /// Scores the first [`HEADER_SEARCH_ROWS`] rows. If the score is 0, the rest of the sheet is not read.
    score_header: HeaderScorer<'a>,
    rows_max: usize,
    merged_areas: Vec<MergedArea>,
    /// The bytes of all cells, counting a shared text each time.
    total_cell_bytes: usize,
    /// The memory that returns to the budget when the sheet is dropped.
    charged_memory_bytes: usize,
}

impl<'a> Sheet<'a> {
    /// `rows_max` is the limit on the rows below the header.
    pub fn new(name: &str, rows_max: usize, score_header: HeaderScorer<'a>, budget: &'a FileReadBudget) -> Self {
        Sheet {
            name: name.to_owned(),
            is_hidden: false,
            is_csv: false,
            uses_1904_epoch: false,
            rows: Vec::new(),
            are_new_rows_hidden: false,
            warnings: Vec::new(),
            error: None,
            budget,
            score_header,
            rows_max,
            merged_areas: Vec::new(),
            total_cell_bytes: 0,
            charged_memory_bytes: 0,
        }
    }

    /// Adds a cell. Rows must arrive from top to bottom.
    pub fn put_cell(&mut self, row: u32, column: u32, text: &str) -> Result<(), LocalizedMessage> {
        self.put_content(row, column, CellContent::Inline(trim_or_empty_if_invisible(text)))
    }

    /// Adds a cell that refers to the text `number` in the workbook's table of shared strings.
    pub fn put_shared_text(
        &mut self,
        row: u32,
        column: u32,
        texts: &Arc<SharedTexts>,
        number: u32,
    ) -> Result<(), LocalizedMessage> {
        self.put_content(row, column, CellContent::Shared(texts, number))
    }

    /// Adds a whole row.
    pub fn push_row(&mut self, row: Row) -> Result<(), LocalizedMessage> {
        if self.rows.len() == HEADER_SEARCH_ROWS && (self.score_header)(&self.rows) == 0 {
            return Err(message!("only the first rows of this sheet were read", "이 시트는 앞부분만 읽었습니다."));
        }
        if self.rows.len() >= HEADER_SEARCH_ROWS + self.rows_max {
            return Err(too_many_rows(self.rows_max));
        }
        self.charge_cell_bytes(row.text_bytes() + row.filled_columns().count() * CELL_OVERHEAD_BYTES)?;
        self.charge_memory(row.allocated_bytes())?;
        if let Some(last) = self.rows.len().checked_sub(1) {
            self.update_row(last, Row::shrink_to_fit)?;
        }
        self.rows.push(row);
        Ok(())
    }

    /// Copies a row to the following ones, before the row `end`. An empty row costs nothing.
    pub fn repeat_row_until(&mut self, row: u32, end: u32) -> Result<(), LocalizedMessage> {
        for next in row.saturating_add(1)..end {
            let Some(last) = self.rows.last().filter(|last| last.number == next) else { break };
            let mut copy = last.clone();
            copy.number += 1;
            self.push_row(copy)?;
        }
        Ok(())
    }

    /// Records a cell that is merged with the rows below it, up to `last_row`.
    pub fn record_vertical_merge(&mut self, (row, column): (u32, u32), last_row: u32) -> Result<(), LocalizedMessage> {
        if last_row > row {
            self.charge_memory(AREA_BYTES)?;
            self.merged_areas.push(MergedArea { row, column, last_row });
        }
        Ok(())
    }

    /// Copies the value of each merged cell to its other rows. Empty rows stay empty.
    pub fn fill_merged_cells(&mut self) -> Result<(), LocalizedMessage> {
        for MergedArea { row, column, last_row } in std::mem::take(&mut self.merged_areas) {
            let Ok(first) = self.rows.binary_search_by_key(&row, |row| row.number - 1) else { continue };
            let end = self.rows.partition_point(|row| row.number - 1 <= last_row);
            if column as usize >= self.rows[first].width() {
                continue;
            }
            let source = std::mem::take(&mut self.rows[first]);
            let content = source.content(column as usize);
            let filled = (first + 1..end).try_for_each(|row_index| {
                // `set_merged` searches the row's list of merged columns, so charge for that search too.
                self.budget.charge_cpu_work(self.rows[row_index].columns_merged_from_above.len() / 4)?;
                self.charge_cell(row_index, content)?;
                self.update_row(row_index, |row| row.set_merged(column as u16, content))
            });
            self.rows[first] = source;
            filled?;
        }
        Ok(())
    }

    fn put_content(&mut self, row: u32, column: u32, content: CellContent<'_>) -> Result<(), LocalizedMessage> {
        if content.text().is_empty() {
            return Ok(());
        }
        let number = row.saturating_add(1);
        if column >= COLUMNS_MAX {
            let cell = column_letters(column as usize);
            return Err(message!(
                "expected at most {COLUMNS_MAX} columns, got a value in the cell {cell}{number}",
                "열은 {COLUMNS_MAX}개까지 읽을 수 있는데 {cell}{number} 셀에 값이 있습니다.",
            ));
        }
        if self.rows.last().is_none_or(|last| last.number != number) {
            let mut row = Row::new(number);
            row.is_hidden = self.are_new_rows_hidden;
            self.push_row(row)?;
        }
        let row_index = self.rows.len() - 1;
        self.charge_cell(row_index, content)?;
        self.update_row(row_index, |row| row.set(column as u16, content))
    }

    /// Counts a cell that is about to be set in a row.
    fn charge_cell(&mut self, row_index: usize, content: CellContent<'_>) -> Result<(), LocalizedMessage> {
        let row = &self.rows[row_index];
        let length = content.text().len();
        check_buffered_item_size(row.text_bytes() + length, "a row")
            .map_err(|error| error.with_row_number(row.number))?;
        self.charge_cell_bytes(length + CELL_OVERHEAD_BYTES)
    }

    fn charge_cell_bytes(&mut self, bytes: usize) -> Result<(), LocalizedMessage> {
        self.total_cell_bytes += bytes;
        self.budget.check_sheet_size(self.total_cell_bytes)?;
        self.budget.charge_cpu_work(bytes)
    }

    /// Changes a row, and counts the difference in its memory.
    fn update_row(&mut self, row_index: usize, change: impl FnOnce(&mut Row)) -> Result<(), LocalizedMessage> {
        let before = self.rows[row_index].allocated_bytes();
        change(&mut self.rows[row_index]);
        self.charged_memory_bytes -= before;
        self.budget.release_memory(before);
        self.charge_memory(self.rows[row_index].allocated_bytes())
    }

    fn charge_memory(&mut self, bytes: usize) -> Result<(), LocalizedMessage> {
        self.charged_memory_bytes += bytes;
        self.budget.charge_memory(bytes)
    }
}

impl Drop for Sheet<'_> {
    fn drop(&mut self) {
        self.budget.release_memory(self.charged_memory_bytes);
    }
}

pub fn too_many_rows(rows_max: usize) -> LocalizedMessage {
    message!("expected at most {rows_max} rows: split the file", "행이 {rows_max}개를 넘습니다. 파일을 나누세요.")
}

/// Returns the name that a spreadsheet gives to a column: `A` for 0, and `AA` for 26.
pub fn column_letters(index: usize) -> String {
    let before = if index < 26 { String::new() } else { column_letters(index / 26 - 1) };
    format!("{before}{}", char::from(b'A' + (index % 26) as u8))
}
