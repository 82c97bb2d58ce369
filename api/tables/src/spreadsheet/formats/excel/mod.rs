//! Reads xlsx, xlsb and xls.

mod binary;
mod relations;
mod styles;
pub mod xls;
pub mod xlsb;
pub mod xlsx;

use std::sync::Arc;

use super::book::{self, Book};
use super::unreadable;
use crate::message::Message;
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;
use styles::Styles;

pub use styles::{clock_text, number_text};

/// The parts of a workbook that all its sheets refer to.
#[derive(Default)]
struct Workbook {
    styles: Styles,
    texts: Arc<SharedTexts>,
    sheets: Vec<Listed>,
    /// Whether the program that opens it must calculate its formulas. A library that cannot calculate sets this, and
    /// saves 0 or an empty text in place of each result.
    needs_calculation: bool,
}

/// A worksheet in the list of a workbook.
struct Listed {
    name: String,
    is_hidden: bool,
    /// The index of its part, or its offset in an xls file. `None` if the part is missing.
    place: Option<usize>,
}

impl Workbook {
    fn list(&mut self, name: &str, is_hidden: bool, place: Option<usize>) -> Result<(), Message> {
        self.sheets.push(Listed { name: book::short_name(name).to_owned(), is_hidden, place });
        book::check_count(self.sheets.len())
    }

    /// Adds each worksheet to the book. `fill` reads its cells from its place.
    fn read_sheets(
        &self,
        book: &mut Book<'_>,
        mut fill: impl FnMut(usize, &mut Sheet<'_>) -> Result<(), Message>,
    ) -> Result<(), Message> {
        book.has_several = self.sheets.iter().filter(|sheet| !sheet.is_hidden).count() > 1;
        for listed in &self.sheets {
            let mut sheet = book.start(&listed.name, listed.is_hidden);
            sheet.counts_from_1904 = self.styles.counts_from_1904;
            if sheet.error.is_none() {
                let place = listed.place.ok_or_else(|| unreadable("a workbook", "a sheet is missing"));
                sheet.error = place.and_then(|place| fill(place, &mut sheet)).err();
            }
            book.add(sheet)?;
        }
        Ok(())
    }

    fn put_shared(&self, sheet: &mut Sheet<'_>, (row, column): (u32, u32), number: u32) -> Result<(), Message> {
        self.texts.get(number).ok_or_else(|| unreadable("a workbook", "the text of a cell is missing"))?;
        sheet.put_shared(row, column, &self.texts, number)
    }
}

fn without_formats(format: &str) -> Message {
    message!(
        "in an {format} file, hidden rows are read like all others, and a number that is only formatted as 007 is read \
         as 7: save it as xlsx if that matters",
        "{format} 파일은 숨긴 행도 함께 가져오고, 서식으로만 007처럼 보이는 숫자는 7로 읽습니다. 문제가 된다면 xlsx로 저장하세요.",
    )
}

fn truth_text(value: bool) -> &'static str {
    if value { "TRUE" } else { "FALSE" }
}
