//! Reads OpenDocument spreadsheets.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use quick_xml::events::BytesStart;

use super::archive::Archive;
use super::chooser::BestSheetChooser;
use super::excel::{format_hh_mm_ss, number_text};
use super::xml::{self, XmlEvent, attribute};
use crate::message::LocalizedMessage;
use crate::spreadsheet::cell::UNCALCULATED_FORMULA_TEXT;
use crate::spreadsheet::row::trim_or_empty_if_invisible;
use crate::spreadsheet::sheet::{COLUMNS_MAX, Sheet};

/// The limit on the text of a cell, far above that of a payload. The format stores a run of spaces as a count, so a
/// small file could otherwise expand into a huge cell.
const CELL_BYTES_MAX: usize = 1 << 20;
/// The estimated memory for remembering one style that hides a sheet, without the style's name.
const STYLE_BYTES: usize = 128;

/// Returns whether an archive is an ods file with a password. Other formats have no manifest.
pub fn is_encrypted(archive: &mut Archive<'_>) -> bool {
    let Some(manifest) = archive.find_part_index("META-INF/manifest.xml") else { return false };
    let mut has_encryption_data = false;
    // Errors are ignored, because the table can be read even if the manifest is damaged.
    let _ = xml::walk(archive, manifest, |event| {
        has_encryption_data |= matches!(event, XmlEvent::Start("encryption-data", _));
        Ok(())
    });
    has_encryption_data
}

/// Passes each sheet of the file to `chooser`, which keeps only the one to import.
pub fn read(archive: &mut Archive<'_>, chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    let mut style = None;
    let mut hidden_styles = BTreeSet::new();
    let mut open_sheet = None::<(Sheet<'_>, SheetReader)>;
    // A drawing in a sheet may have tables of its own.
    let mut depth = 0;
    let content = archive.require_part_index("content.xml")?;
    xml::walk(archive, content, |event| {
        depth += i32::from(matches!(event, XmlEvent::Start("table", _)))
            - i32::from(matches!(event, XmlEvent::End("table")));
        match event {
            XmlEvent::Start("style", element) => style = attribute(element, "name").map(String::from),
            XmlEvent::Start("table-properties", element)
                if attribute(element, "display").as_deref() == Some("false") =>
            {
                if let Some(name) = style.take() {
                    chooser.budget.charge_memory(STYLE_BYTES + name.len())?;
                    hidden_styles.insert(name);
                }
            }
            XmlEvent::Start("table", element) if depth == 1 => {
                let is_hidden = attribute(element, "style-name").is_some_and(|name| hidden_styles.contains(&*name));
                open_sheet = Some((
                    chooser.start_sheet(&attribute(element, "name").unwrap_or_default(), is_hidden),
                    SheetReader::default(),
                ));
            }
            XmlEvent::End("table") if depth == 0 => {
                return open_sheet.take().map_or(Ok(()), |(sheet, _)| chooser.finish_sheet(sheet));
            }
            event => {
                if let Some((sheet, reader)) = open_sheet.as_mut().filter(|(sheet, _)| sheet.error.is_none()) {
                    sheet.error = reader.visit(event, sheet).err();
                }
            }
        }
        Ok(())
    })
}

/// The state of reading a sheet.
#[derive(Default)]
struct SheetReader {
    row: u32,
    row_repeats: u32,
    column: u32,
    cell: Option<BytesStart<'static>>,
    /// The displayed text of the current cell, with a line break after each paragraph.
    displayed_text: String,
    is_in_paragraph: bool,
    /// The depth inside a comment or a drawing, whose text is not the cell's.
    skipped_depth: u32,
}

impl SheetReader {
    fn visit(&mut self, event: XmlEvent<'_>, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        match event {
            XmlEvent::Start(..) if self.skipped_depth > 0 => self.skipped_depth += 1,
            XmlEvent::End(_) if self.skipped_depth > 0 => self.skipped_depth -= 1,
            XmlEvent::Start("table-row", row) => {
                self.column = 0;
                self.row_repeats = count_attribute(row, "number-rows-repeated").max(1);
                sheet.are_new_rows_hidden = attribute(row, "visibility").is_some_and(|value| value != "visible");
            }
            XmlEvent::End("table-row") => {
                let end = self.row.saturating_add(self.row_repeats);
                sheet.repeat_row_until(std::mem::replace(&mut self.row, end), end)?;
            }
            XmlEvent::Start("table-cell" | "covered-table-cell", cell) => {
                self.cell = Some(cell.clone().into_owned());
                self.displayed_text.clear();
            }
            XmlEvent::End("table-cell" | "covered-table-cell") => self.end_cell(sheet)?,
            XmlEvent::Start("p" | "h", _) => self.is_in_paragraph = true,
            XmlEvent::End("p" | "h") => {
                self.is_in_paragraph = false;
                self.displayed_text.push('\n');
            }
            // `<text:s text:c="N"/>` stands for N spaces.
            XmlEvent::Start("s", spaces) => {
                let spaces = CELL_BYTES_MAX.min(count_attribute(spaces, "c") as usize);
                sheet.budget.charge_cpu_work(spaces)?;
                self.displayed_text += &" ".repeat(spaces);
            }
            XmlEvent::Start("tab", _) => self.displayed_text.push('\t'),
            XmlEvent::Start("line-break", _) => self.displayed_text.push('\n'),
            XmlEvent::Start(..) if self.cell.is_some() && !self.is_in_paragraph => self.skipped_depth = 1,
            XmlEvent::Text(text) if self.is_in_paragraph => self.displayed_text += text,
            _ => {}
        }
        if self.displayed_text.len() > CELL_BYTES_MAX {
            let error = message!("expected at most 1 MiB in a cell", "1 MiB를 넘는 셀이 있습니다.");
            return Err(error.with_row_number(self.row.saturating_add(1)));
        }
        Ok(())
    }

    fn end_cell(&mut self, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        let Some(cell) = self.cell.take() else { return Ok(()) };
        // A formula that was calculated has a value type or a paragraph, even if its result is empty.
        let has_result = !self.displayed_text.is_empty() || attribute(&cell, "value-type").is_some();
        let text = match attribute(&cell, "formula") {
            Some(_) if !has_result => UNCALCULATED_FORMULA_TEXT.to_owned(),
            _ => cell_text(&cell, self.displayed_text.trim_end_matches('\n')),
        };
        let text = trim_or_empty_if_invisible(&text);
        let end = self.column.saturating_add(count_attribute(&cell, "number-columns-repeated"));
        if !text.is_empty() {
            if end > COLUMNS_MAX {
                // This fails with the message for that limit.
                return sheet.put_cell(self.row, end - 1, text);
            }
            (self.column..end).try_for_each(|column| sheet.put_cell(self.row, column, text))?;
            let last_row = self.row.saturating_add(count_attribute(&cell, "number-rows-spanned").saturating_sub(1));
            sheet.record_vertical_merge((self.row, self.column), last_row)?;
        }
        self.column = end;
        Ok(())
    }
}

/// Returns the number in an attribute. The default is 1.
fn count_attribute(element: &BytesStart<'_>, name: &str) -> u32 {
    attribute(element, name).and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Returns the value of a cell in the same form as for xlsx.
fn cell_text(cell: &BytesStart<'_>, displayed_text: &str) -> String {
    let typed_value = || match attribute(cell, "value-type")?.as_ref() {
        "float" | "percentage" | "currency" => {
            let number = number_text(attribute(cell, "value")?.parse().ok()?);
            // With a format such as 00000 or 000-0000-0000, the number is a postal code or a phone number. The
            // displayed text is then used, because it has the leading zeros.
            let is_code =
                displayed_text.replace('-', "").trim_start_matches('0') == number || has_leading_zero(displayed_text);
            (!is_code).then_some(number)
        }
        "date" => Some(attribute(cell, "date-value")?.trim_end_matches("T00:00:00").replace('T', " ")),
        "time" => {
            let time: SignedDuration = attribute(cell, "time-value")?.parse().ok()?;
            Some(format_hh_mm_ss(time.as_secs_f64().round() as i64))
        }
        "boolean" => Some(attribute(cell, "boolean-value")?.to_uppercase()),
        _ => attribute(cell, "string-value").filter(|text| !text.is_empty()).map(String::from),
    };
    // A failed formula may be saved with the value 0.
    if displayed_text.starts_with("Err:") || displayed_text.starts_with('#') && !displayed_text.starts_with("##") {
        return displayed_text.to_owned();
    }
    typed_value().unwrap_or_else(|| displayed_text.to_owned())
}

/// Returns whether a displayed number begins with a zero that its value lacks, as in `(02) 123-4567` or `CP007`.
fn has_leading_zero(displayed_text: &str) -> bool {
    let number = displayed_text.trim_start_matches(|c| !matches!(c, '0'..='9' | '.' | ','));
    matches!(number.as_bytes(), [b'0', b'0'..=b'9', ..])
}
