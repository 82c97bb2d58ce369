//! Converts the lunar dates of a file.

use input::lunar_formats::{self, Error};

use super::cells::Cells;
use super::columns::Field;

/// Returns the text of a date cell, with a lunar date replaced by its solar date. A date is lunar if its cell or the
/// header of its column says so. Records an error and returns `None` if that date is invalid.
pub fn to_solar(cells: &mut Cells<'_>, field: Field, text: &str) -> Option<String> {
    let is_lunar = cells.columns.of(field).is_some_and(|column| lunar_formats::is_lunar_header(&column.header));
    let text = if is_lunar { format!("lunar {text}") } else { text.to_owned() };
    let expected = match lunar_formats::to_solar(&text) {
        Ok(solar) => return Some(solar.unwrap_or(text)),
        Err(Error::Unreadable(_)) => "a lunar date with its year, such as 음력 2027-08-15".to_owned(),
        Err(Error::Missing(reason)) => format!("a valid lunar date ({reason})"),
    };
    cells.wrong(field, &expected);
    None
}
