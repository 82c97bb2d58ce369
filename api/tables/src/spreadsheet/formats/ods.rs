//! Reads OpenDocument spreadsheets. calamine is not used, because it omits merged cells and displayed zeros, and
//! expands repeated cells before a limit can be checked.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use quick_xml::events::BytesStart;

use super::Book;
use super::archive::{Archive, Xml, attribute};
use super::excel::{clock_text, number_text};
use crate::spreadsheet::cell::{NOT_CALCULATED, is_blank};
use crate::spreadsheet::sheet::{COLUMNS_MAX, Sheet};

/// The limit on the text of a cell, far above that of a payload. Runs of spaces are stored as a count.
const CELL_BYTES_MAX: usize = 1 << 20;

pub fn read(archive: &mut Archive<'_>, book: &mut Book<'_>) -> Result<(), String> {
    let (mut style, mut hidden_styles, mut open) = (None, BTreeSet::new(), None::<OpenSheet>);
    archive.walk("content.xml", |piece| {
        match piece {
            Xml::Start("style", element) => style = attribute(element, "name"),
            Xml::Start("table-properties", element) if attribute(element, "display").as_deref() == Some("false") => {
                hidden_styles.extend(style.take());
            }
            Xml::Start("table", element) if open.is_none() => {
                let is_hidden = attribute(element, "style-name").is_some_and(|name| hidden_styles.contains(&name));
                let sheet = book.new_sheet(&attribute(element, "name").unwrap_or_default(), is_hidden);
                open = Some(OpenSheet { sheet, ..OpenSheet::default() });
            }
            Xml::End("table") if open.as_ref().is_some_and(|open| open.skipped == 0 || open.sheet.error.is_some()) => {
                return open.take().map_or(Ok(()), |open| book.add(open.finish()));
            }
            piece => {
                if let Some(open) = open.as_mut().filter(|open| open.sheet.error.is_none()) {
                    open.sheet.error = open.visit(piece).err();
                }
            }
        }
        Ok(())
    })?;
    open.map_or(Ok(()), |_| Err(super::unreadable("ods", "it ends inside a sheet")))
}

#[derive(Default)]
struct OpenSheet {
    sheet: Sheet,
    row: u32,
    row_repeats: u32,
    is_row_hidden: bool,
    column: u32,
    /// The values of the current row, with their columns.
    values: Vec<(u32, String)>,
    cell: Option<BytesStart<'static>>,
    /// The displayed text of the current cell, with a line break after each paragraph.
    shown: String,
    is_in_paragraph: bool,
    /// The depth inside a comment or a drawing, whose text is not the cell's.
    skipped: u32,
    /// The first cell and the last row of each merged area.
    merged: Vec<((u32, u32), u32)>,
}

impl OpenSheet {
    fn visit(&mut self, piece: Xml<'_>) -> Result<(), String> {
        match piece {
            Xml::Start(..) if self.skipped > 0 => self.skipped += 1,
            Xml::End(_) if self.skipped > 0 => self.skipped -= 1,
            Xml::Start("table-row", row) => {
                (self.column, self.row_repeats) = (0, count(row, "number-rows-repeated"));
                self.is_row_hidden = attribute(row, "visibility").is_some_and(|value| value != "visible");
            }
            Xml::End("table-row") => self.end_row()?,
            Xml::Start("table-cell" | "covered-table-cell", cell) => {
                self.cell = Some(cell.clone().into_owned());
                self.shown.clear();
            }
            Xml::End("table-cell" | "covered-table-cell") => self.end_cell()?,
            Xml::Start("p" | "h", _) => self.is_in_paragraph = true,
            Xml::End("p" | "h") => {
                self.is_in_paragraph = false;
                self.shown.push('\n');
            }
            Xml::Start("s", spaces) => self.shown += &" ".repeat(CELL_BYTES_MAX.min(count(spaces, "c") as usize)),
            Xml::Start("tab", _) => self.shown.push('\t'),
            Xml::Start("line-break", _) => self.shown.push('\n'),
            Xml::Start(..) if self.cell.is_some() && !self.is_in_paragraph => self.skipped = 1,
            Xml::Text(text) if self.is_in_paragraph => self.shown += text,
            _ => {}
        }
        if self.shown.len() > CELL_BYTES_MAX {
            return Err(format!("row {}: expected at most 1 MiB in a cell", self.row.saturating_add(1)));
        }
        Ok(())
    }

    fn end_cell(&mut self) -> Result<(), String> {
        let Some(cell) = self.cell.take() else { return Ok(()) };
        // An empty result has a type or an empty paragraph.
        let has_result = !self.shown.is_empty() || attribute(&cell, "value-type").is_some();
        let text = match attribute(&cell, "formula") {
            Some(_) if !has_result => NOT_CALCULATED.to_owned(),
            _ => value(&cell, self.shown.trim_end_matches('\n')),
        };
        let end = self.column.saturating_add(count(&cell, "number-columns-repeated"));
        if !is_blank(&text) {
            if end > COLUMNS_MAX {
                // This fails with the message for that limit.
                return self.sheet.put(self.row, end - 1, &text);
            }
            self.values.extend((self.column..end).map(|column| (column, text.clone())));
            if let rows @ 2.. = count(&cell, "number-rows-spanned") {
                self.merged.push(((self.row, self.column), self.row.saturating_add(rows - 1)));
            }
        }
        self.column = end;
        Ok(())
    }

    fn end_row(&mut self) -> Result<(), String> {
        let end = self.row.saturating_add(self.row_repeats);
        let values = std::mem::take(&mut self.values);
        for row in (self.row..end).take_while(|_| !values.is_empty()) {
            values.iter().try_for_each(|(column, text)| self.sheet.put(row, *column, text))?;
            self.sheet.hidden_rows.extend(self.is_row_hidden.then_some(row + 1));
        }
        self.row = end;
        Ok(())
    }

    fn finish(self) -> Sheet {
        let OpenSheet { mut sheet, merged, .. } = self;
        if sheet.error.is_none() {
            sheet.error = merged.into_iter().try_for_each(|(first, last_row)| sheet.merge(first, last_row)).err();
        }
        sheet
    }
}

fn count(element: &BytesStart<'_>, name: &str) -> u32 {
    attribute(element, name).and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Returns the value of a cell in the same form as for xlsx.
fn value(cell: &BytesStart<'_>, shown: &str) -> String {
    let typed = || match attribute(cell, "value-type")?.as_str() {
        "float" | "percentage" | "currency" => {
            let number = number_text(attribute(cell, "value")?.parse().ok()?);
            // A format such as 00000 or 000-0000-0000 shows a code.
            let is_code = shown.replace('-', "").trim_start_matches('0') == number;
            (!is_code).then_some(number)
        }
        "date" => Some(attribute(cell, "date-value")?.trim_end_matches("T00:00:00").replace('T', " ")),
        "time" => {
            let time: SignedDuration = attribute(cell, "time-value")?.parse().ok()?;
            Some(clock_text(time.as_secs_f64().round() as i64))
        }
        "boolean" => Some(attribute(cell, "boolean-value")?.to_uppercase()),
        _ => attribute(cell, "string-value").filter(|text| !text.is_empty()),
    };
    // A failed formula may be saved with the value 0.
    if shown.starts_with("Err:") || shown.starts_with('#') && !shown.starts_with("##") {
        return shown.to_owned();
    }
    typed().unwrap_or_else(|| shown.to_owned())
}
