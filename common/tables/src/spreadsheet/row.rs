//! One row of text. Its empty cells take no memory.
//!
//! A cell's text is either inline, stored in the row, or shared: stored once in the workbook's [`SharedTexts`], and
//! referred to by its number.

use std::sync::Arc;

use super::cell::is_blank;
use super::shared_texts::SharedTexts;

/// The memory of a cell, without its text.
pub const CELL_OVERHEAD_BYTES: usize = size_of::<Cell>();

/// A row that is not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The row number as a spreadsheet shows it, starting at 1.
    pub number: u32,
    /// Whether a quotation mark is unclosed, so that a cell has swallowed the following lines.
    pub(super) has_open_quote: bool,
    /// Whether the row is hidden or filtered out.
    pub(super) is_hidden: bool,
    /// The columns whose text comes from a merged cell that starts in an earlier row.
    pub(super) columns_merged_from_above: Vec<usize>,
    width: u16,
    /// The cells that are not empty, from left to right.
    cells: Vec<Cell>,
    /// The texts that are not shared.
    inline_texts: String,
    shared_texts: Option<Arc<SharedTexts>>,
    /// The bytes of all texts that were set, including the shared ones.
    text_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cell {
    column: u16,
    is_shared: bool,
    /// The offset in the row's text, or the number of a shared text.
    offset_or_shared_number: u32,
    length: u32,
}

/// The content of a cell: a text as [`trim_or_empty_if_invisible`] returns it, or the number of a shared text.
#[derive(Clone, Copy)]
pub enum CellContent<'a> {
    Inline(&'a str),
    Shared(&'a Arc<SharedTexts>, u32),
}

impl<'a> CellContent<'a> {
    pub fn text(self) -> &'a str {
        match self {
            CellContent::Inline(text) => text,
            CellContent::Shared(texts, number) => texts.get(number).unwrap_or_default(),
        }
    }
}

impl Row {
    pub(super) fn new(number: u32) -> Row {
        Row { number, ..Row::default() }
    }

    /// Returns the trimmed text in a column, or an empty text if the cell has only invisible characters.
    pub fn cell(&self, column_index: usize) -> &str {
        self.content(column_index).text()
    }

    /// Returns the cells that are not empty.
    pub(super) fn filled_cells(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| self.content_of(cell).text())
    }

    /// Returns the columns of the cells that are not empty.
    pub(super) fn filled_columns(&self) -> impl Iterator<Item = usize> {
        self.cells.iter().map(|cell| usize::from(cell.column))
    }

    /// Returns the number of cells. In CSV, it includes the empty ones at the end of the line.
    pub(super) fn width(&self) -> usize {
        usize::from(self.width)
    }

    /// Returns the bytes of its texts, including the shared ones.
    pub(super) fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Returns the bytes that the row has allocated.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.inline_texts.capacity()
            + self.cells.capacity() * CELL_OVERHEAD_BYTES
            + self.columns_merged_from_above.capacity() * size_of::<usize>()
    }

    pub(super) fn content(&self, column_index: usize) -> CellContent<'_> {
        self.find(column_index).map_or(CellContent::Inline(""), |position| self.content_of(&self.cells[position]))
    }

    /// Replaces a cell. The caller limits the row's size and width.
    pub(super) fn set(&mut self, column: u16, content: CellContent<'_>) {
        let length = content.text().len();
        self.width = self.width.max(column + 1);
        self.text_bytes += length;
        let (is_shared, start) = match content {
            CellContent::Inline(text) => {
                self.inline_texts.push_str(text);
                (false, (self.inline_texts.len() - length) as u32)
            }
            CellContent::Shared(texts, number) => {
                self.shared_texts.get_or_insert_with(|| texts.clone());
                (true, number)
            }
        };
        let cell = Cell { column, is_shared, offset_or_shared_number: start, length: length as u32 };
        match (self.find(usize::from(column)), length) {
            (Ok(position), 0) => _ = self.cells.remove(position),
            (Ok(position), _) => self.cells[position] = cell,
            (Err(_), 0) => {}
            (Err(position), _) => self.cells.insert(position, cell),
        }
    }

    /// Works like [`set`](Self::set) for the value of a merged cell, and leaves no spare capacity.
    pub(super) fn set_merged(&mut self, column: u16, content: CellContent<'_>) {
        if let CellContent::Inline(text) = content {
            self.inline_texts.reserve_exact(text.len());
        }
        self.cells.reserve_exact(1);
        self.set(column, content);
        if !self.columns_merged_from_above.contains(&usize::from(column)) {
            self.columns_merged_from_above.push(usize::from(column));
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.inline_texts.shrink_to_fit();
        self.cells.shrink_to_fit();
    }

    /// Returns the position of a column in `cells`, or else the position at which to insert it.
    fn find(&self, column_index: usize) -> Result<usize, usize> {
        match (self.cells.get(column_index), self.cells.last()) {
            // Most rows have no gaps, and are filled from left to right.
            (Some(cell), _) if usize::from(cell.column) == column_index => Ok(column_index),
            (_, Some(last)) if usize::from(last.column) < column_index => Err(self.cells.len()),
            _ => self.cells.binary_search_by_key(&column_index, |cell| usize::from(cell.column)),
        }
    }

    fn content_of(&self, cell: &Cell) -> CellContent<'_> {
        match &self.shared_texts {
            Some(texts) if cell.is_shared => CellContent::Shared(texts, cell.offset_or_shared_number),
            _ => {
                CellContent::Inline(&self.inline_texts[cell.offset_or_shared_number as usize..][..cell.length as usize])
            }
        }
    }
}

/// Trims a text. Returns an empty one if it has only invisible characters.
pub fn trim_or_empty_if_invisible(text: &str) -> &str {
    if text.is_empty() || is_blank(text) { "" } else { text.trim() }
}
