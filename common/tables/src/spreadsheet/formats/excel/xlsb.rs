//! Reads xlsb: a zip archive whose files, called parts, are sequences of binary records (MS-XLSB).
//!
//! An error is a `LocalizedMessage`, a text for the user in each language.

use std::io::{self, BufRead, Read};
use std::sync::Arc;

use super::binary::{FieldReader, cell_error_text, utf16_text, utf16_units};
use super::relations::Relations;
use super::styles::Styles;
use super::{Workbook, boolean_text, hidden_rows_warning};
use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::check_buffered_item_size;
use crate::spreadsheet::formats::archive::{Archive, read_error_message};
use crate::spreadsheet::formats::chooser::BestSheetChooser;
use crate::spreadsheet::formats::damaged_file_error;
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;

// The kinds of records.
const ROW: usize = 0x00;
const BLANK: usize = 0x01;
/// An RK number: Excel's compact form of an integer or a float, in four bytes.
const PACKED_NUMBER: usize = 0x02;
const ERROR: usize = 0x03;
const BOOLEAN: usize = 0x04;
const NUMBER: usize = 0x05;
const TEXT: usize = 0x06;
const SHARED_TEXT: usize = 0x07;
const FORMULA_TEXT: usize = 0x08;
const FORMULA_NUMBER: usize = 0x09;
const FORMULA_BOOLEAN: usize = 0x0a;
const FORMULA_ERROR: usize = 0x0b;
/// The kinds from `BLANK` to `SHARED_TEXT` again, for a cell that has no column because it follows the previous one.
const NEXT_BLANK: usize = 0x0c;
const NEXT_SHARED_TEXT: usize = 0x12;
const SHARED_TEXT_DEFINITION: usize = 0x13;
const EXTENSION_START: usize = 0x23;
const EXTENSION_END: usize = 0x24;
const NUMBER_FORMAT: usize = 0x2c;
const STYLE: usize = 0x2f;
const RICH_TEXT: usize = 0x3e;
const CELLS_START: usize = 0x91;
const CELLS_END: usize = 0x92;
const PROPERTIES: usize = 0x99;
const SHEET: usize = 0x9c;
const MERGED_CELLS: usize = 0xb0;
const STYLES_START: usize = 0x269;
const STYLES_END: usize = 0x26a;

pub fn read(archive: &mut Archive<'_>, chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    let relations = Relations::read(archive, "xl/", "workbook.bin")?;
    let part = archive.require_part_index("xl/workbook.bin")?;
    let mut workbook = Workbook::default();
    for_each_record(archive, part, |kind, mut fields| {
        if kind == PROPERTIES {
            workbook.styles.uses_1904_epoch = fields.u8()? & 1 == 1;
        } else if kind == SHEET {
            let visibility = fields.u32()?;
            let _tab = fields.u32()?;
            // The id of the sheet's relationship and the sheet's name follow. A sheet of macros may have no part: its
            // id is then null, written as the length 0xffffffff.
            if !fields.0.starts_with(&[0xff; 4]) {
                relations.add_sheet(
                    &mut workbook,
                    &read_text(&mut fields)?,
                    &read_text(&mut fields)?,
                    // Whether the sheet is hidden.
                    visibility != 0,
                )?;
            }
        }
        Ok(())
    })?;
    if let Some(part) = archive.find_part_index("xl/styles.bin") {
        read_styles(archive, part, &mut workbook.styles)?;
    }
    if let Some(part) = archive.find_part_index("xl/sharedStrings.bin") {
        workbook.shared_texts = Arc::new(read_shared_texts(archive, part)?);
    }
    workbook.read_sheets(chooser, |part, sheet| read_sheet(archive, part, &workbook, sheet))
}

fn read_styles(archive: &mut Archive<'_>, part: usize, styles: &mut Styles) -> Result<(), LocalizedMessage> {
    let budget = archive.budget;
    let mut is_in_styles = false;
    for_each_record(archive, part, |kind, mut fields| {
        match kind {
            STYLES_START | STYLES_END => is_in_styles = kind == STYLES_START,
            NUMBER_FORMAT => styles.add_number_format(fields.u16_as_u32()?, &read_text(&mut fields)?, budget)?,
            STYLE if is_in_styles => {
                let _parent = fields.u16_as_u32()?;
                let format = fields.u16_as_u32()?;
                styles.add_style(format, budget)?;
            }
            _ => {}
        }
        Ok(())
    })
}

fn read_shared_texts(archive: &mut Archive<'_>, part: usize) -> Result<SharedTexts, LocalizedMessage> {
    let budget = archive.budget;
    let mut texts = SharedTexts::default();
    let mut is_in_extension = false;
    for_each_record(archive, part, |kind, mut fields| {
        match kind {
            EXTENSION_START | EXTENSION_END => is_in_extension = kind == EXTENSION_START,
            SHARED_TEXT_DEFINITION if !is_in_extension => texts.push(&read_rich_text(&mut fields)?, budget)?,
            _ => {}
        }
        Ok(())
    })?;
    Ok(texts)
}

fn read_sheet(
    archive: &mut Archive<'_>,
    part: usize,
    workbook: &Workbook,
    sheet: &mut Sheet<'_>,
) -> Result<(), LocalizedMessage> {
    sheet.warnings.push(hidden_rows_warning("xlsb"));
    let mut row = 0;
    let mut next_column = 0;
    let mut is_in_cells = false;
    for_each_record(archive, part, |kind, mut fields| {
        match kind {
            CELLS_START | CELLS_END => is_in_cells = kind == CELLS_START,
            MERGED_CELLS => {
                let first_row = fields.u32()?;
                let last_row = fields.u32()?;
                let column = fields.u32()?;
                sheet.record_vertical_merge((first_row, column), last_row)?;
            }
            _ if !is_in_cells => {}
            ROW => {
                row = fields.u32()?;
                next_column = 0;
            }
            BLANK..=NEXT_SHARED_TEXT | RICH_TEXT => {
                let (kind, column) = match kind {
                    NEXT_BLANK..=NEXT_SHARED_TEXT => (kind - NEXT_BLANK + BLANK, next_column),
                    _ => (kind, fields.u32()?),
                };
                next_column = column.saturating_add(1);
                put_cell(kind, fields, (row, column), workbook, sheet)?;
            }
            _ => {}
        }
        Ok(())
    })?;
    if is_in_cells { Err(damaged_file_error("xlsb", "it ends inside a sheet")) } else { Ok(()) }
}

fn put_cell(
    kind: usize,
    mut fields: FieldReader<'_>,
    (row, column): (u32, u32),
    workbook: &Workbook,
    sheet: &mut Sheet<'_>,
) -> Result<(), LocalizedMessage> {
    if kind == BLANK {
        return Ok(());
    }
    // The last byte has flags.
    let style = fields.u32()? & 0x00ff_ffff;
    let text = match kind {
        PACKED_NUMBER => workbook.styles.format_number_or_date(fields.packed_number()?, style),
        NUMBER | FORMULA_NUMBER => workbook.styles.format_number_or_date(fields.f64()?, style),
        ERROR | FORMULA_ERROR => cell_error_text(fields.u8()?).to_owned(),
        BOOLEAN | FORMULA_BOOLEAN => boolean_text(fields.u8()? != 0).to_owned(),
        TEXT | FORMULA_TEXT => read_text(&mut fields)?,
        SHARED_TEXT => return workbook.put_shared_text(sheet, (row, column), fields.u32()?),
        _ => read_rich_text(&mut fields)?,
    };
    sheet.put_cell(row, column, &text)
}

fn read_text(fields: &mut FieldReader<'_>) -> Result<String, LocalizedMessage> {
    let units = fields.u32()? as usize;
    Ok(utf16_text(utf16_units(fields.bytes(2 * units)?)))
}

/// Reads the text that follows a byte of flags.
fn read_rich_text(fields: &mut FieldReader<'_>) -> Result<String, LocalizedMessage> {
    fields.u8().and_then(|_| read_text(fields))
}

/// Calls `visit` with the kind and the fields of each record of a part, and stops at its first error.
fn for_each_record(
    archive: &mut Archive<'_>,
    part: usize,
    mut visit: impl FnMut(usize, FieldReader<'_>) -> Result<(), LocalizedMessage>,
) -> Result<(), LocalizedMessage> {
    let to_message = |error: io::Error| read_error_message(&error);
    let mut part = archive.open_part(part)?;
    let mut record = Vec::new();
    while !part.fill_buf().map_err(to_message)?.is_empty() {
        // The archive limits the bytes that are read for one item in memory. Restart that count for each record.
        part.get_mut().restart_item_size_count();
        // The kind takes at most 2 bytes, and the length at most 4.
        let kind = read_varint(&mut part, 2).map_err(to_message)?;
        let length = read_varint(&mut part, 4).map_err(to_message)?;
        check_buffered_item_size(length, "a record")?;
        record.resize(length, 0);
        part.read_exact(&mut record).map_err(to_message)?;
        visit(kind, FieldReader(&record))?;
    }
    Ok(())
}

/// Reads a number that has seven bits in each byte.
fn read_varint(part: &mut impl Read, bytes_max: usize) -> io::Result<usize> {
    let mut number = 0;
    let mut byte = [0x80];
    for index in 0..bytes_max {
        if byte[0] >= 0x80 {
            part.read_exact(&mut byte)?;
            number |= usize::from(byte[0] & 0x7f) << (7 * index);
        }
    }
    Ok(number)
}
