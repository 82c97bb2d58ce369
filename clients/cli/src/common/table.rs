//! Text tables. They have no borders, so that `awk` can read them, and they align wide characters correctly.

use std::fmt;

pub use tables::text::{escape_controls, truncate_to_width};
use unicode_width::UnicodeWidthStr;

/// A wider cell is printed whole, but does not widen its column. Otherwise every row would wrap.
const ALIGNED_WIDTH_MAX: usize = 160;

pub struct Table {
    header: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(header: &[&'static str]) -> Self {
        Table { header: header.to_vec(), rows: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds a row, and escapes its control characters.
    pub fn add_row<const N: usize>(&mut self, cells: [String; N]) {
        self.rows.push(cells.iter().map(|cell| escape_controls(cell)).collect());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| row.get(column).map_or(0, |cell| cell.width()));
            cells.filter(|width| *width <= ALIGNED_WIDTH_MAX).max().unwrap_or(0).max(self.header[column].width())
        };
        let widths: Vec<usize> = (0..self.header.len()).map(width).collect();
        let mut write_line = |cells: &mut dyn Iterator<Item = &str>| {
            let mut text = String::new();
            for (cell, width) in cells.zip(&widths) {
                text.push_str(if cell.is_empty() { "-" } else { cell });
                let cell_width = cell.width().max(1);
                text.extend(std::iter::repeat_n(' ', width.saturating_sub(cell_width) + 2));
            }
            writeln!(f, "{}", text.trim_end())
        };
        write_line(&mut self.header.iter().copied())?;
        for row in &self.rows {
            write_line(&mut row.iter().map(String::as_str))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_wide_cell_does_not_pad_the_other_rows() {
        let ids = "order-1,".repeat(50);
        let mut table = Table::new(&["SUBJECT", "REASON"]);
        table.add_row([ids.clone(), String::new()]);
        table.add_row(["id=a".into(), "late".into()]);
        assert_eq!(table.to_string(), format!("SUBJECT  REASON\n{ids}  -\nid=a     late\n"));
    }

    #[test]
    fn wide_letters_line_up() {
        let mut table = Table::new(&["ID", "TOPIC", "DUE"]);
        table.add_row(["선물-1".into(), "gift".into(), "now".into()]);
        table.add_row(["a".into(), String::new(), "later".into()]);
        let expected = "ID      TOPIC  DUE\n선물-1  gift   now\na       -      later\n";
        assert_eq!(table.to_string(), expected);
    }
}
