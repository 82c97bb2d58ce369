//! Reads xlsx: a zip archive whose files, called parts, are XML (ECMA-376).

use std::sync::Arc;

use quick_xml::events::BytesStart;

use super::relations::{self, Relations};
use super::styles::{Styles, number_text};
use super::{Workbook, boolean_text};
use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::check_buffered_item_size;
use crate::spreadsheet::cell::UNCALCULATED_FORMULA_TEXT;
use crate::spreadsheet::formats::archive::Archive;
use crate::spreadsheet::formats::chooser::BestSheetChooser;
use crate::spreadsheet::formats::damaged_file_error;
use crate::spreadsheet::formats::xml::{self, XmlEvent, attribute, attributes};
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;

pub fn read(archive: &mut Archive<'_>, chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    let path = relations::workbook_path(archive)?;
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    // The relationships map the id of each sheet to its part.
    let relations = Relations::read(archive, folder, name)?;
    let part = archive.require_part_index(&path)?;
    let mut workbook = Workbook::default();
    xml::walk(archive, part, |event| match event {
        XmlEvent::Start("sheet", sheet) => {
            let [id, name, state] = attributes(sheet, ["id", "name", "state"]).map(Option::unwrap_or_default);
            relations.add_sheet(&mut workbook, &id, &name, matches!(&*state, "hidden" | "veryHidden"))
        }
        XmlEvent::Start("workbookPr", properties) => {
            workbook.styles.uses_1904_epoch |= is_true(attribute(properties, "date1904").as_deref());
            Ok(())
        }
        XmlEvent::Start("calcPr", properties) => {
            workbook.has_uncalculated_formulas = is_true(attribute(properties, "fullCalcOnLoad").as_deref());
            Ok(())
        }
        _ => Ok(()),
    })?;
    if let Some(part) = archive.find_part_index(&format!("{folder}styles.xml")) {
        read_styles(archive, part, &mut workbook.styles)?;
    }
    if let Some(part) = archive.find_part_index(&format!("{folder}sharedStrings.xml")) {
        workbook.shared_texts = Arc::new(read_shared_texts(archive, part)?);
    }
    workbook.read_sheets(chooser, |part, sheet| {
        let mut cells = SheetReader::default();
        xml::walk(archive, part, |event| cells.visit(event, &workbook, sheet))
    })
}

fn read_styles(archive: &mut Archive<'_>, part_index: usize, styles: &mut Styles) -> Result<(), LocalizedMessage> {
    let budget = archive.budget;
    // Named styles and conditional formats have elements of the same names, so the enclosing element is tracked.
    let mut is_in_formats = false;
    let mut is_in_styles = false;
    xml::walk(archive, part_index, |event| {
        let number_format_id = |element: &BytesStart<'_>| attribute(element, "numFmtId").and_then(|id| id.parse().ok());
        match event {
            XmlEvent::Start("numFmts", _) | XmlEvent::End("numFmts") => {
                is_in_formats = matches!(event, XmlEvent::Start(..))
            }
            XmlEvent::Start("cellXfs", _) | XmlEvent::End("cellXfs") => {
                is_in_styles = matches!(event, XmlEvent::Start(..))
            }
            XmlEvent::Start("numFmt", format) if is_in_formats => {
                if let (Some(id), Some(code)) = (number_format_id(format), attribute(format, "formatCode")) {
                    styles.add_number_format(id, &code, budget)?;
                }
            }
            // `u32::MAX` stands for no number format. The style is still added, because cells refer to styles by index.
            XmlEvent::Start("xf", style) if is_in_styles => {
                styles.add_style(number_format_id(style).unwrap_or(u32::MAX), budget)?
            }
            _ => {}
        }
        Ok(())
    })
}

fn read_shared_texts(archive: &mut Archive<'_>, part_index: usize) -> Result<SharedTexts, LocalizedMessage> {
    let budget = archive.budget;
    let mut texts = SharedTexts::default();
    let mut current = RichText::default();
    xml::walk(archive, part_index, |event| match event {
        XmlEvent::End("si") => texts.push(&std::mem::take(&mut current.text), budget),
        event => current.visit(event),
    })?;
    Ok(texts)
}

/// Collects a text from its runs, the pieces that have one formatting each. Phonetic guides are left out.
#[derive(Default)]
struct RichText {
    text: String,
    run: String,
    is_in_run: bool,
    keeps_spaces: bool,
    is_phonetic: bool,
}

impl RichText {
    fn visit(&mut self, event: XmlEvent<'_>) -> Result<(), LocalizedMessage> {
        match event {
            XmlEvent::Start("rPh", _) | XmlEvent::End("rPh") => self.is_phonetic = matches!(event, XmlEvent::Start(..)),
            XmlEvent::Start("t", run) if !self.is_phonetic => {
                self.is_in_run = true;
                self.keeps_spaces = attribute(run, "space").as_deref() == Some("preserve");
            }
            XmlEvent::Text(text) if self.is_in_run => {
                check_buffered_item_size(self.text.len() + self.run.len() + text.len(), "a text")?;
                self.run.push_str(text);
            }
            XmlEvent::End("t") => {
                push_unescaped(&mut self.text, if self.keeps_spaces { &self.run } else { self.run.trim_ascii() });
                self.run.clear();
                self.is_in_run = false;
            }
            _ => {}
        }
        Ok(())
    }
}

/// The state of reading a worksheet.
#[derive(Default)]
struct SheetReader {
    /// The position of the next cell, unless it states one.
    row: u32,
    column: u32,
    is_in_data: bool,
    cell: OpenCell,
}

/// A `<c>` element whose end has not been read yet.
#[derive(Default)]
struct OpenCell {
    /// The row and the column, from 0.
    position: (u32, u32),
    style: Option<u32>,
    /// The attribute `t`: `n` or nothing for a number, `s` for a shared text, `str` for a formula's text, `inlineStr`
    /// for an inline text, `b` for a boolean, `d` for a date and `e` for an error.
    kind: String,
    has_formula: bool,
    value: Option<String>,
    is_in_value: bool,
    inline: Option<RichText>,
}

impl SheetReader {
    fn visit(
        &mut self,
        event: XmlEvent<'_>,
        workbook: &Workbook,
        sheet: &mut Sheet<'_>,
    ) -> Result<(), LocalizedMessage> {
        let cell = &mut self.cell;
        match event {
            XmlEvent::Start("sheetData", _) | XmlEvent::End("sheetData") => {
                self.is_in_data = matches!(event, XmlEvent::Start(..))
            }
            XmlEvent::Start("mergeCell", area) => {
                if let Some((first, last)) = attribute(area, "ref").unwrap_or_default().split_once(':') {
                    let (first_row, first_column) = parse_cell_name(first)?;
                    let (last_row, last_column) = parse_cell_name(last)?;
                    // The arguments are the area's top left cell and its last row.
                    sheet.record_vertical_merge(
                        (first_row.min(last_row), first_column.min(last_column)),
                        first_row.max(last_row),
                    )?;
                }
            }
            _ if !self.is_in_data => {}
            XmlEvent::Start("row", row) => {
                let [number, hidden] = attributes(row, ["r", "hidden"]);
                self.row = number.map_or(Ok(self.row), |number| row_index(&number))?;
                sheet.are_new_rows_hidden = is_true(hidden.as_deref());
            }
            XmlEvent::End("row") => {
                self.row = self.row.saturating_add(1);
                self.column = 0;
            }
            XmlEvent::Start("c", element) => {
                let [name, style, kind] = attributes(element, ["r", "s", "t"]);
                let position = name.map_or(Ok((self.row, self.column)), |name| parse_cell_name(&name))?;
                let style = style.map(|style| style.parse().unwrap_or(0));
                let kind = kind.unwrap_or_default().into();
                *cell = OpenCell { position, style, kind, ..OpenCell::default() };
                self.column = position.1.saturating_add(1);
            }
            XmlEvent::End("c") => std::mem::take(cell).put_into_sheet(workbook, sheet)?,
            XmlEvent::Start("f", _) => cell.has_formula = true,
            XmlEvent::Start("v", _) => {
                cell.value = Some(String::new());
                cell.is_in_value = true;
            }
            XmlEvent::End("v") => cell.is_in_value = false,
            XmlEvent::Start("is", _) => cell.inline = Some(RichText::default()),
            XmlEvent::Text(text) if cell.is_in_value => {
                let value = cell.value.get_or_insert_default();
                check_buffered_item_size(value.len() + text.len(), "a text")?;
                value.push_str(text);
            }
            event => cell.inline.as_mut().map_or(Ok(()), |inline| inline.visit(event))?,
        }
        Ok(())
    }
}

impl OpenCell {
    fn put_into_sheet(self, workbook: &Workbook, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        let (row, column) = self.position;
        let invalid_value =
            || damaged_file_error("xlsx", format!("a cell in row {} has a wrong value", row.saturating_add(1)));
        if let Some(inline) = &self.inline {
            return sheet.put_cell(row, column, &inline.text);
        }
        let text = match (self.kind.as_str(), self.value.as_deref().map(str::trim_ascii)) {
            (kind, Some(value)) if self.has_formula && workbook.is_placeholder_for_result(kind, value) => {
                UNCALCULATED_FORMULA_TEXT.to_owned()
            }
            ("str", Some(value)) => {
                let mut text = String::new();
                push_unescaped(&mut text, value);
                text
            }
            ("d" | "e", Some(value)) => value.to_owned(),
            ("inlineStr" | "is", _) | (_, None | Some("")) if self.has_formula => UNCALCULATED_FORMULA_TEXT.to_owned(),
            ("inlineStr" | "is", _) | (_, None | Some("")) => return Ok(()),
            ("s", Some(value)) => {
                return workbook.put_shared_text(sheet, self.position, value.parse().map_err(|_| invalid_value())?);
            }
            ("b", Some(value)) => match value.to_ascii_lowercase().as_str() {
                value @ ("0" | "1" | "false" | "true") => boolean_text(is_true(Some(value))).to_owned(),
                _ => return Err(invalid_value()),
            },
            (kind @ ("" | "n"), Some(value)) => match value.parse() {
                Ok(number) => match self.style {
                    Some(style) => workbook.styles.format_number_or_date(number, style),
                    None => workbook.styles.format_with_digit_pattern(number, 0).unwrap_or_else(|| number_text(number)),
                },
                // Some programs write a text without its type.
                Err(_) if kind.is_empty() => value.to_owned(),
                Err(_) => return Err(invalid_value()),
            },
            _ => return Err(invalid_value()),
        };
        sheet.put_cell(row, column, &text)
    }
}

fn is_true(value: Option<&str>) -> bool {
    matches!(value, Some("1" | "true"))
}

/// Returns the row and the column of a name such as `B7`.
fn parse_cell_name(name: &str) -> Result<(u32, u32), LocalizedMessage> {
    let (letters, number) = name.split_at(name.bytes().take_while(u8::is_ascii_alphabetic).count());
    if !(1..=3).contains(&letters.len()) {
        return Err(damaged_file_error("xlsx", format!("{name} is not the name of a cell")));
    }
    let column = letters.bytes().fold(0, |column, letter| 26 * column + u32::from(letter.to_ascii_uppercase() - b'@'));
    Ok((row_index(number)?, column - 1))
}

fn row_index(number: &str) -> Result<u32, LocalizedMessage> {
    let index = number.parse::<u32>().ok().and_then(|number| number.checked_sub(1));
    index.ok_or_else(|| damaged_file_error("xlsx", format!("{number} is not the number of a row")))
}

/// Appends a text in which `_x000D_` stands for a UTF-16 code unit.
fn push_unescaped(text: &mut String, mut escaped: &str) {
    let take_code_unit = |rest: &mut &str| {
        let (digits, after) = rest.strip_prefix("_x")?.split_at_checked(4)?;
        let after = after.strip_prefix('_').filter(|_| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
        *rest = after;
        u16::from_str_radix(digits, 16).ok()
    };
    while let Some(start) = escaped.find('_') {
        text.push_str(&escaped[..start]);
        let mut rest = &escaped[start..];
        let units = std::iter::from_fn(|| take_code_unit(&mut rest));
        text.extend(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
        if rest.len() == escaped.len() - start {
            text.push('_');
            rest = &rest[1..];
        }
        escaped = rest;
    }
    text.push_str(escaped);
}
