//! Reads xlsx, whose parts are XML (ECMA-376).

use std::sync::Arc;

use quick_xml::events::BytesStart;

use super::relations::{self, Relations};
use super::styles::{Styles, number_text};
use super::{Workbook, truth_text};
use crate::message::Message;
use crate::spreadsheet::budget::check_piece;
use crate::spreadsheet::cell::NOT_CALCULATED;
use crate::spreadsheet::formats::archive::Archive;
use crate::spreadsheet::formats::book::Book;
use crate::spreadsheet::formats::unreadable;
use crate::spreadsheet::formats::xml::{self, Xml, attribute, attributes};
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;

pub fn read(archive: &mut Archive<'_>, book: &mut Book<'_>) -> Result<(), Message> {
    let path = relations::workbook_path(archive)?;
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    let (relations, part) = (Relations::read(archive, folder, name)?, archive.require(&path)?);
    let mut workbook = Workbook::default();
    xml::walk(archive, part, |piece| match piece {
        Xml::Start("sheet", sheet) => {
            let [id, name, state] = attributes(sheet, ["id", "name", "state"]).map(Option::unwrap_or_default);
            relations.list(&mut workbook, &id, &name, matches!(&*state, "hidden" | "veryHidden"))
        }
        Xml::Start("workbookPr", properties) => {
            workbook.styles.counts_from_1904 |= is_set(attribute(properties, "date1904").as_deref());
            Ok(())
        }
        Xml::Start("calcPr", properties) => {
            workbook.needs_calculation = is_set(attribute(properties, "fullCalcOnLoad").as_deref());
            Ok(())
        }
        _ => Ok(()),
    })?;
    if let Some(part) = archive.find(&format!("{folder}styles.xml")) {
        read_styles(archive, part, &mut workbook.styles)?;
    }
    if let Some(part) = archive.find(&format!("{folder}sharedStrings.xml")) {
        workbook.texts = Arc::new(read_texts(archive, part)?);
    }
    workbook.read_sheets(book, |part, sheet| {
        let mut cells = Cells::default();
        xml::walk(archive, part, |piece| cells.visit(piece, &workbook, sheet))
    })
}

fn read_styles(archive: &mut Archive<'_>, part: usize, styles: &mut Styles) -> Result<(), Message> {
    // Named styles and conditional formats have elements of the same names.
    let (budget, mut is_in_formats, mut is_in_styles) = (archive.budget, false, false);
    xml::walk(archive, part, |piece| {
        let id = |element: &BytesStart<'_>| attribute(element, "numFmtId").and_then(|id| id.parse().ok());
        match piece {
            Xml::Start("numFmts", _) | Xml::End("numFmts") => is_in_formats = matches!(piece, Xml::Start(..)),
            Xml::Start("cellXfs", _) | Xml::End("cellXfs") => is_in_styles = matches!(piece, Xml::Start(..)),
            Xml::Start("numFmt", format) if is_in_formats => {
                if let (Some(id), Some(code)) = (id(format), attribute(format, "formatCode")) {
                    styles.add_format(id, &code, budget)?;
                }
            }
            Xml::Start("xf", style) if is_in_styles => styles.add_style(id(style).unwrap_or(u32::MAX), budget)?,
            _ => {}
        }
        Ok(())
    })
}

fn read_texts(archive: &mut Archive<'_>, part: usize) -> Result<SharedTexts, Message> {
    let (budget, mut texts, mut current) = (archive.budget, SharedTexts::default(), RichText::default());
    xml::walk(archive, part, |piece| match piece {
        Xml::End("si") => texts.push(&std::mem::take(&mut current.text), budget),
        piece => current.visit(piece),
    })?;
    Ok(texts)
}

/// Collects a text from its runs, without its phonetic guides.
#[derive(Default)]
struct RichText {
    text: String,
    run: String,
    is_in_run: bool,
    keeps_spaces: bool,
    is_phonetic: bool,
}

impl RichText {
    fn visit(&mut self, piece: Xml<'_>) -> Result<(), Message> {
        match piece {
            Xml::Start("rPh", _) | Xml::End("rPh") => self.is_phonetic = matches!(piece, Xml::Start(..)),
            Xml::Start("t", run) if !self.is_phonetic => {
                (self.is_in_run, self.keeps_spaces) = (true, attribute(run, "space").as_deref() == Some("preserve"));
            }
            Xml::Text(text) if self.is_in_run => {
                check_piece(self.text.len() + self.run.len() + text.len(), "a text")?;
                self.run.push_str(text);
            }
            Xml::End("t") => {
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
struct Cells {
    /// The position of the next cell, unless it states one.
    row: u32,
    column: u32,
    is_in_data: bool,
    cell: Cell,
}

#[derive(Default)]
struct Cell {
    position: (u32, u32),
    style: Option<u32>,
    kind: String,
    has_formula: bool,
    value: Option<String>,
    is_in_value: bool,
    inline: Option<RichText>,
}

impl Cells {
    fn visit(&mut self, piece: Xml<'_>, workbook: &Workbook, sheet: &mut Sheet<'_>) -> Result<(), Message> {
        let cell = &mut self.cell;
        match piece {
            Xml::Start("sheetData", _) | Xml::End("sheetData") => self.is_in_data = matches!(piece, Xml::Start(..)),
            Xml::Start("mergeCell", area) => {
                if let Some((first, last)) = attribute(area, "ref").unwrap_or_default().split_once(':') {
                    let (first, last) = (position(first)?, position(last)?);
                    sheet.merge((first.0.min(last.0), first.1.min(last.1)), first.0.max(last.0))?;
                }
            }
            _ if !self.is_in_data => {}
            Xml::Start("row", row) => {
                let [number, hidden] = attributes(row, ["r", "hidden"]);
                self.row = number.map_or(Ok(self.row), |number| row_index(&number))?;
                sheet.hides_rows = is_set(hidden.as_deref());
            }
            Xml::End("row") => (self.row, self.column) = (self.row.saturating_add(1), 0),
            Xml::Start("c", element) => {
                let [name, style, kind] = attributes(element, ["r", "s", "t"]);
                let position = name.map_or(Ok((self.row, self.column)), |name| position(&name))?;
                let (style, kind) = (style.map(|style| style.parse().unwrap_or(0)), kind.unwrap_or_default().into());
                *cell = Cell { position, style, kind, ..Cell::default() };
                self.column = position.1.saturating_add(1);
            }
            Xml::End("c") => std::mem::take(cell).put(workbook, sheet)?,
            Xml::Start("f", _) => cell.has_formula = true,
            Xml::Start("v", _) => (cell.value, cell.is_in_value) = (Some(String::new()), true),
            Xml::End("v") => cell.is_in_value = false,
            Xml::Start("is", _) => cell.inline = Some(RichText::default()),
            Xml::Text(text) if cell.is_in_value => {
                let value = cell.value.get_or_insert_default();
                check_piece(value.len() + text.len(), "a text")?;
                value.push_str(text);
            }
            piece => cell.inline.as_mut().map_or(Ok(()), |inline| inline.visit(piece))?,
        }
        Ok(())
    }
}

impl Cell {
    fn put(self, workbook: &Workbook, sheet: &mut Sheet<'_>) -> Result<(), Message> {
        let (row, column) = self.position;
        let wrong = || unreadable("xlsx", format!("a cell in row {} has a wrong value", row.saturating_add(1)));
        if let Some(inline) = &self.inline {
            return sheet.put(row, column, &inline.text);
        }
        let text = match (self.kind.as_str(), self.value.as_deref().map(str::trim_ascii)) {
            ("" | "n" | "str", Some("0" | "")) if self.has_formula && workbook.needs_calculation => {
                NOT_CALCULATED.to_owned()
            }
            ("str", Some(value)) => {
                let mut text = String::new();
                push_unescaped(&mut text, value);
                text
            }
            ("d" | "e", Some(value)) => value.to_owned(),
            ("inlineStr" | "is", _) | (_, None | Some("")) if self.has_formula => NOT_CALCULATED.to_owned(),
            ("inlineStr" | "is", _) | (_, None | Some("")) => return Ok(()),
            ("s", Some(value)) => {
                return workbook.put_shared(sheet, self.position, value.parse().map_err(|_| wrong())?);
            }
            ("b", Some(value)) => match value.to_ascii_lowercase().as_str() {
                value @ ("0" | "1" | "false" | "true") => truth_text(is_set(Some(value))).to_owned(),
                _ => return Err(wrong()),
            },
            (kind @ ("" | "n"), Some(value)) => match value.parse() {
                Ok(number) => workbook.styles.code(number, self.style.unwrap_or(0)).unwrap_or_else(|| {
                    self.style.map_or_else(|| number_text(number), |style| workbook.styles.text(number, style))
                }),
                // Some programs write a text without its type.
                Err(_) if kind.is_empty() => value.to_owned(),
                Err(_) => return Err(wrong()),
            },
            _ => return Err(wrong()),
        };
        sheet.put(row, column, &text)
    }
}

fn is_set(value: Option<&str>) -> bool {
    matches!(value, Some("1" | "true"))
}

/// Returns the row and the column of a name such as `B7`.
fn position(name: &str) -> Result<(u32, u32), Message> {
    let (letters, number) = name.split_at(name.bytes().take_while(u8::is_ascii_alphabetic).count());
    if !(1..=3).contains(&letters.len()) {
        return Err(unreadable("xlsx", format!("{name} is not the name of a cell")));
    }
    let column = letters.bytes().fold(0, |column, letter| 26 * column + u32::from(letter.to_ascii_uppercase() - b'@'));
    Ok((row_index(number)?, column - 1))
}

fn row_index(number: &str) -> Result<u32, Message> {
    let index = number.parse::<u32>().ok().and_then(|number| number.checked_sub(1));
    index.ok_or_else(|| unreadable("xlsx", format!("{number} is not the number of a row")))
}

/// Appends a text in which `_x000D_` stands for a UTF-16 code unit.
fn push_unescaped(text: &mut String, mut escaped: &str) {
    let unit = |rest: &mut &str| {
        let (digits, after) = rest.strip_prefix("_x")?.split_at_checked(4)?;
        let after = after.strip_prefix('_').filter(|_| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
        *rest = after;
        u16::from_str_radix(digits, 16).ok()
    };
    while let Some(start) = escaped.find('_') {
        text.push_str(&escaped[..start]);
        let mut rest = &escaped[start..];
        let units = std::iter::from_fn(|| unit(&mut rest));
        text.extend(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
        if rest.len() == escaped.len() - start {
            text.push('_');
            rest = &rest[1..];
        }
        escaped = rest;
    }
    text.push_str(escaped);
}
