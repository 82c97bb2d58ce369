//! The console's HTML tables. Each row has a key, which identifies it in a page refresh and in a selection.

use askama::Template;

use super::{Cell, Tone};

#[derive(Clone, Template)]
#[template(path = "table.html")]
pub struct Table {
    /// The table's `aria-label`.
    pub(super) label: &'static str,
    pub(super) headers: Vec<&'static str>,
    /// The key and the cells of each row.
    pub(super) rows: Vec<(String, Vec<Cell>)>,
    /// The text that replaces a table without rows.
    pub(super) empty: &'static str,
    pub selection: Option<CheckedRowsForm>,
}

impl Table {
    /// Returns the CSS class of a column, which is that of its first cell.
    fn class_of(&self, column: &usize) -> &'static str {
        self.rows.first().map_or("", |(_, cells)| cells[*column].class())
    }
}

/// The key and the cells of a row. A page refresh uses the key to match the row with its new version.
pub struct Row<const N: usize>(pub(super) String, pub(super) [Cell; N]);

impl<const N: usize> From<(String, [Cell; N])> for Row<N> {
    fn from((key, cells): (String, [Cell; N])) -> Self {
        Row(key, cells)
    }
}

/// The key is the row's first link or id, or else its first cell.
impl<const N: usize> From<[Cell; N]> for Row<N> {
    fn from(cells: [Cell; N]) -> Self {
        let key = cells.iter().find_map(|cell| match cell {
            Cell::Link(link) => Some(link.href.clone()),
            Cell::Id(id) => Some(id.clone()),
            _ => None,
        });
        let key = key.unwrap_or_else(|| match cells.first() {
            Some(Cell::Text(text) | Cell::NoWrap(text) | Cell::Number(_, text) | Cell::Badge(_, text)) => text.clone(),
            _ => String::new(),
        });
        Row(key, cells)
    }
}

/// The form for an action on the checked rows. It sends their keys to the console screen with the name "selected".
#[derive(Clone)]
pub struct CheckedRowsForm {
    /// The names and values of the form's hidden fields.
    pub hidden: Vec<(String, String)>,
    /// For each button: its value of the form field `action`, its text and its colour.
    pub buttons: Vec<(&'static str, &'static str, Tone)>,
    /// The label of each row's checkbox.
    pub select: &'static str,
    /// The label of the checkbox that checks all rows.
    pub select_all: &'static str,
    /// The text before the buttons.
    pub heading: &'static str,
}
