//! The rows of one sheet as text, and the limits on their size.

use std::collections::BTreeSet;

use super::cell::is_blank;

/// The number of non-empty rows that are searched for the header.
pub const HEAD_ROWS: usize = 50;
pub const COLUMNS_MAX: u32 = 256;
/// The limit on the memory of a sheet's cells. A small workbook can repeat one long text in many cells.
const CELLS_MIB_MAX: usize = 256;

/// A row that is not empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The row number as a spreadsheet shows it, starting at 1.
    pub number: u32,
    pub(super) cells: Vec<String>,
    /// Whether a quotation mark is unclosed, so that a cell has swallowed the following lines.
    pub(super) has_open_quote: bool,
    /// The columns whose text comes from a merged cell that starts in an earlier row.
    pub(super) merged: Vec<usize>,
}

impl Row {
    /// Returns the trimmed text in a column, or an empty text if the cell has only invisible characters.
    pub fn cell(&self, index: usize) -> &str {
        self.cells.get(index).filter(|cell| !is_blank(cell)).map_or("", |cell| cell.trim())
    }

    /// Returns the cells that are not empty.
    pub(super) fn filled(&self) -> impl Iterator<Item = &str> {
        (0..self.cells.len()).map(|index| self.cell(index)).filter(|cell| !cell.is_empty())
    }
}

/// A sheet of a workbook, a table of a web page, or a whole CSV file. Positions count from 0.
#[derive(Default)]
pub struct Sheet {
    pub name: String,
    pub is_hidden: bool,
    pub is_csv: bool,
    /// Whether day numbers count from 1904 instead of 1900, as in old workbooks of the Mac.
    pub counts_from_1904: bool,
    pub rows: Vec<Row>,
    /// The numbers of the rows that are hidden or filtered out.
    pub hidden_rows: BTreeSet<u32>,
    pub warnings: Vec<String>,
    /// The reason why only a part of the sheet was read. It matters only if this sheet is the chosen one.
    pub error: Option<String>,
    rows_max: usize,
    bytes: usize,
}

impl Sheet {
    /// `rows_max` is the limit on the rows below the header.
    pub fn new(name: &str, rows_max: usize) -> Sheet {
        Sheet { name: name.to_owned(), rows_max, ..Sheet::default() }
    }

    /// Adds a cell. Rows must arrive in order. Fails at a limit.
    pub fn put(&mut self, row: u32, column: u32, text: &str) -> Result<(), String> {
        if is_blank(text) {
            return Ok(());
        }
        let number = row.saturating_add(1);
        if column >= COLUMNS_MAX {
            let cell = letters(column as usize);
            return Err(format!("expected at most {COLUMNS_MAX} columns, got a value in the cell {cell}{number}"));
        }
        if self.rows.last().is_none_or(|last| last.number != number) {
            self.push(Row { number, ..Row::default() })?;
        }
        self.set(self.rows.len() - 1, column as usize, text)
    }

    pub fn push(&mut self, row: Row) -> Result<(), String> {
        if self.rows.len() >= HEAD_ROWS + self.rows_max {
            return Err(too_many_rows(self.rows_max));
        }
        self.rows.push(row);
        Ok(())
    }

    /// Copies the value of a merged cell to its other rows, up to `last_row`. Empty rows stay empty.
    pub fn merge(&mut self, (row, column): (u32, u32), last_row: u32) -> Result<(), String> {
        let Ok(first) = self.rows.binary_search_by_key(&row, |row| row.number - 1) else { return Ok(()) };
        let (column, end) = (column as usize, self.rows.partition_point(|row| row.number - 1 <= last_row));
        let Some(text) = self.rows[first].cells.get(column).cloned() else { return Ok(()) };
        for at in first + 1..end {
            self.set(at, column, &text)?;
            self.rows[at].merged.push(column);
        }
        Ok(())
    }

    fn set(&mut self, at: usize, column: usize, text: &str) -> Result<(), String> {
        let cells = &mut self.rows[at].cells;
        let added = (column + 1).saturating_sub(cells.len());
        self.bytes += text.len() + added.max(1) * size_of::<String>();
        check_size(self.bytes)?;
        cells.resize(cells.len() + added, String::new());
        text.clone_into(&mut cells[column]);
        Ok(())
    }
}

/// Fails if cells take more memory than the limit.
pub fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > CELLS_MIB_MAX << 20 {
        return Err(format!("expected at most {CELLS_MIB_MAX} MiB of cells: split the file"));
    }
    Ok(())
}

pub fn too_many_rows(rows_max: usize) -> String {
    format!("expected at most {rows_max} rows: split the file")
}

/// Returns the name that a spreadsheet gives to a column: `A` for 0, and `AA` for 26.
pub fn letters(index: usize) -> String {
    let before = if index < 26 { String::new() } else { letters(index / 26 - 1) };
    format!("{before}{}", char::from(b'A' + (index % 26) as u8))
}
