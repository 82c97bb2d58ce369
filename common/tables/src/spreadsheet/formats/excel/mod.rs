//! Reads xlsx, xlsb and xls. An error or a warning is a [`LocalizedMessage`], a text in English and Korean.
//!
//! `binary` has the parts that xls and xlsb share. `relations` finds the sheets in a zip archive, and `styles` converts
//! numbers to text, by the formats that `number_format` parses.

mod binary;
mod number_format;
mod relations;
mod styles;
pub mod xls;
pub mod xlsb;
pub mod xlsx;

use std::sync::Arc;

use super::chooser::{self, BestSheetChooser};
use super::damaged_file_error;
use crate::message::LocalizedMessage;
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;
use styles::Styles;

pub use styles::{format_hh_mm_ss, number_text};

/// The parts of a workbook that all its sheets refer to.
#[derive(Default)]
struct Workbook {
    styles: Styles,
    shared_texts: Arc<SharedTexts>,
    sheets: Vec<SheetEntry>,
    /// Whether the program that opens it must calculate its formulas. A library that cannot calculate sets this, and
    /// saves 0 or an empty text in place of each result.
    has_uncalculated_formulas: bool,
}

/// A worksheet in the list of a workbook.
struct SheetEntry {
    name: String,
    is_hidden: bool,
    /// The index of its file in the zip archive, or its byte offset in an xls file. `None` if the archive lacks the
    /// file.
    location: Option<usize>,
}

impl Workbook {
    fn add_sheet(&mut self, name: &str, is_hidden: bool, location: Option<usize>) -> Result<(), LocalizedMessage> {
        self.sheets.push(SheetEntry { name: chooser::truncate_name(name).to_owned(), is_hidden, location });
        chooser::check_sheet_count(self.sheets.len())
    }

    /// Passes each worksheet to the chooser, which selects the one to import. `fill` reads the cells at a sheet's
    /// location.
    fn read_sheets(
        &self,
        chooser: &mut BestSheetChooser<'_>,
        mut fill: impl FnMut(usize, &mut Sheet<'_>) -> Result<(), LocalizedMessage>,
    ) -> Result<(), LocalizedMessage> {
        chooser.has_several_visible_sheets = self.sheets.iter().filter(|sheet| !sheet.is_hidden).count() > 1;
        for entry in &self.sheets {
            let mut sheet = chooser.start_sheet(&entry.name, entry.is_hidden);
            sheet.uses_1904_epoch = self.styles.uses_1904_epoch;
            // The chooser has already set `error` for a sheet that need not be read.
            if sheet.error.is_none() {
                let location = entry.location.ok_or_else(|| damaged_file_error("a workbook", "a sheet is missing"));
                sheet.error = location.and_then(|location| fill(location, &mut sheet)).err();
            }
            chooser.finish_sheet(sheet)?;
        }
        Ok(())
    }

    /// Returns whether the saved value of a formula in an xlsx file may stand for a result that was never calculated.
    /// `kind` is the cell's type.
    fn is_placeholder_for_result(&self, kind: &str, value: &str) -> bool {
        match (kind, value) {
            // The streaming writer of Apache POI saves this number, whereas a spreadsheet saves a real zero as `0`.
            ("" | "n", "0.0") => true,
            ("" | "n" | "str", "0.0" | "0" | "") => self.has_uncalculated_formulas,
            _ => false,
        }
    }

    fn put_shared_text(
        &self,
        sheet: &mut Sheet<'_>,
        (row, column): (u32, u32),
        text_index: u32,
    ) -> Result<(), LocalizedMessage> {
        self.shared_texts
            .get(text_index)
            .ok_or_else(|| damaged_file_error("a workbook", "the text of a cell is missing"))?;
        sheet.put_shared_text(row, column, &self.shared_texts, text_index)
    }
}

fn hidden_rows_warning(format: &str) -> LocalizedMessage {
    message!(
        "in an {format} file, hidden rows are read like all others: save it as xlsx to have them listed",
        "{format} 파일은 숨긴 행도 함께 가져옵니다. 어느 행인지 확인하려면 xlsx로 저장하세요.",
    )
}

fn boolean_text(value: bool) -> &'static str {
    if value { "TRUE" } else { "FALSE" }
}
