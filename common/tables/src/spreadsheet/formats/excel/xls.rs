//! Reads xls: one stream of binary records (MS-XLS) in a compound file. Files of Excel 5 and 95 differ only in how
//! their texts are encoded.

use std::collections::BTreeSet;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

use encoding_rs::Encoding;

use super::binary::{FieldReader, cell_error_text, record_too_short_error, utf16_text, utf16_units};
use super::{Workbook, boolean_text, hidden_rows_warning};
use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::FileReadBudget;
use crate::spreadsheet::cell::UNCALCULATED_FORMULA_TEXT;
use crate::spreadsheet::formats::chooser::BestSheetChooser;
use crate::spreadsheet::formats::{damaged_file_error, password_error};
use crate::spreadsheet::shared_texts::SharedTexts;
use crate::spreadsheet::sheet::Sheet;

// The kinds of records. A *packed* number is Excel's compact form (RK), and a *shared* text is an index into the
// workbook's table of texts (SST).
const FORMULA: u32 = 0x0006;
const END: u32 = 0x000a;
const DATE_SYSTEM: u32 = 0x0022;
const PASSWORD: u32 = 0x002f;
const CONTINUATION: u32 = 0x003c;
const CODE_PAGE: u32 = 0x0042;
const SHEET: u32 = 0x0085;
const PACKED_NUMBERS: u32 = 0x00bd;
const RICH_TEXT: u32 = 0x00d6;
const STYLE: u32 = 0x00e0;
const MERGED_CELLS: u32 = 0x00e5;
const SHARED_TEXT_TABLE: u32 = 0x00fc;
const SHARED_TEXT: u32 = 0x00fd;
const NUMBER: u32 = 0x0203;
const TEXT: u32 = 0x0204;
const BOOLEAN_OR_ERROR: u32 = 0x0205;
/// The result of the preceding formula.
const FORMULA_TEXT: u32 = 0x0207;
const PACKED_NUMBER: u32 = 0x027e;
const FORMAT: u32 = 0x041e;
const START: u32 = 0x0809;

/// The form of the texts in a file.
#[derive(Clone, Copy, Default)]
struct TextEncoding {
    /// Whether the file is older than Excel 97. From that version on, texts are Unicode.
    is_before_97: bool,
    /// The encoding of an old file. `None` is Latin-1.
    encoding: Option<&'static Encoding>,
}

pub fn read(bytes: &[u8], chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    let stream = workbook_stream(bytes)?;
    chooser.budget.charge_memory(stream.len())?;
    let (workbook, text_encoding) = read_workbook(&stream, chooser.budget)?;
    // `offset` is the start of the sheet's records in the stream.
    workbook.read_sheets(chooser, |offset, sheet| {
        sheet.warnings.push(hidden_rows_warning("xls"));
        let records = stream.get(offset..).ok_or_else(record_too_short_error)?;
        let cells = find_cells(records, sheet)?;
        let calculated_columns = find_calculated_columns(records, &cells)?;
        for CellRecord { row, column, offset } in cells {
            let record = Record::parse_first(&records[offset as usize..])?;
            if record.kind == FORMULA && !calculated_columns.contains(&column) {
                sheet.put_cell(row.into(), column.into(), UNCALCULATED_FORMULA_TEXT)?;
            } else {
                put_cells(record, (row.into(), column.into()), &workbook, text_encoding, sheet)?;
            }
        }
        Ok(())
    })
}

fn workbook_stream(bytes: &[u8]) -> Result<Vec<u8>, LocalizedMessage> {
    let to_message = |error: io::Error| damaged_file_error("xls", error);
    // The library rejects loops in the chains of sectors, and its tables are proportional to the file.
    let mut file = cfb::CompoundFile::open(Cursor::new(bytes)).map_err(to_message)?;
    // An xlsx file with a password has the same container.
    if file.exists("EncryptedPackage") {
        return Err(password_error());
    }
    let name = if file.is_stream("Workbook") || !file.is_stream("Book") { "Workbook" } else { "Book" };
    let stream = file.open_stream(name).map_err(to_message)?;
    let length = stream.len().min(bytes.len() as u64);
    let mut content = Vec::with_capacity(length as usize);
    stream.take(length).read_to_end(&mut content).map_err(to_message)?;
    Ok(content)
}

fn read_workbook(mut stream: &[u8], budget: &FileReadBudget) -> Result<(Workbook, TextEncoding), LocalizedMessage> {
    let mut workbook = Workbook::default();
    let mut text_encoding = TextEncoding::default();
    while !stream.is_empty() {
        let mut record = Record::parse_first(stream)?;
        stream = record.rest;
        let fields = &mut record.fields;
        match record.kind {
            END => break,
            PASSWORD => return Err(password_error()),
            START => {
                let version = fields.u16_as_u32()?;
                let kind = fields.u16_as_u32().unwrap_or(0);
                // 0x0500 is the version of Excel 5 and 95.
                text_encoding.is_before_97 = (1..=0x0500).contains(&version) || (version, kind) == (0, 0x1000);
            }
            CODE_PAGE => {
                let encoding = codepage::to_encoding(fields.u16_as_u32()? as u16);
                text_encoding.encoding = encoding.filter(|encoding| encoding.is_ascii_compatible());
            }
            DATE_SYSTEM => workbook.styles.uses_1904_epoch = fields.u16_as_u32()? == 1,
            FORMAT => {
                let mut read_format = || -> Result<_, LocalizedMessage> {
                    let id = record.fields.u16_as_u32()?;
                    let length = if text_encoding.is_before_97 {
                        record.fields.u8()?.into()
                    } else {
                        record.fields.u16_as_u32()?
                    };
                    Ok((id, record.read_text(length, text_encoding)?))
                };
                // Some programs write formats that are too short.
                if let Ok((id, format)) = read_format() {
                    workbook.styles.add_number_format(id, &format, budget)?;
                }
            }
            STYLE => {
                let _font = fields.u16_as_u32()?;
                let format = fields.u16_as_u32()?;
                workbook.styles.add_style(format, budget)?;
            }
            SHEET => {
                let offset = fields.u32()?;
                let [visibility, kind, length] = fields.array()?;
                // The other kinds are charts and macros.
                if kind == 0 {
                    let name = record.read_text(length.into(), text_encoding)?.replace('\0', "");
                    // The lowest two bits of `visibility` are 0 unless the sheet is hidden.
                    workbook.add_sheet(&name, visibility & 3 != 0, Some(offset as usize))?;
                }
            }
            SHARED_TEXT_TABLE => workbook.shared_texts = Arc::new(read_shared_texts(record, budget)?),
            _ => {}
        }
    }
    Ok((workbook, text_encoding))
}

fn read_shared_texts(mut record: Record<'_>, budget: &FileReadBudget) -> Result<SharedTexts, LocalizedMessage> {
    let mut texts = SharedTexts::default();
    // Skip the two counts at the start, which are often wrong.
    record.fields.bytes(8)?;
    while record.advance_to_unread_bytes() {
        let fields = &mut record.fields;
        let length = fields.u16_as_u32()?;
        let flags = fields.u8()?;
        let font_runs = if flags & 8 == 0 { 0 } else { fields.u16_as_u32()? };
        let phonetic_bytes = if flags & 4 == 0 { 0 } else { fields.u32()? };
        let units = record.read_utf16(length as usize, flags);
        if units.len() < length as usize {
            return Err(record_too_short_error());
        }
        texts.push(&utf16_text(units), budget)?;
        record.skip(4 * font_runs as usize + phonetic_bytes as usize);
    }
    Ok(texts)
}

/// The position of a cell, and the offset of its record in the sheet.
struct CellRecord {
    row: u16,
    column: u16,
    offset: u32,
}

/// Returns the records of a sheet that hold cells, in the order of their rows. Records its merged cells.
fn find_cells(records: &[u8], sheet: &mut Sheet<'_>) -> Result<Vec<CellRecord>, LocalizedMessage> {
    let mut cell_records = Vec::new();
    let mut rest = records;
    // A chart in the sheet has a start and an end of its own.
    let mut depth = 0;
    // The row and the column of the latest formula. If its result is a text, that follows in a separate record.
    let mut last_formula = (0, 0);
    while !rest.is_empty() {
        let offset = (records.len() - rest.len()) as u32;
        let record = Record::parse_first(rest)?;
        sheet.budget.charge_unpacked_bytes(rest.len() - record.rest.len())?;
        rest = record.rest;
        let mut fields = record.fields;
        match record.kind {
            START => depth += 1,
            END if depth <= 1 => break,
            END => depth -= 1,
            _ if depth > 1 => {}
            MERGED_CELLS => {
                for _ in 0..fields.u16_as_u32()? {
                    let row = fields.u16_as_u32()?;
                    let last_row = fields.u16_as_u32()?;
                    let column = fields.u16_as_u32()?;
                    let _ = fields.u16_as_u32()?;
                    sheet.record_vertical_merge((row, column), last_row)?;
                }
            }
            FORMULA_TEXT => cell_records.push(CellRecord { row: last_formula.0, column: last_formula.1, offset }),
            FORMULA | PACKED_NUMBERS | RICH_TEXT | SHARED_TEXT | NUMBER | TEXT | BOOLEAN_OR_ERROR | PACKED_NUMBER => {
                let row = fields.u16_as_u32()? as u16;
                let column = fields.u16_as_u32()? as u16;
                cell_records.push(CellRecord { row, column, offset });
                if record.kind == FORMULA {
                    last_formula = (row, column);
                }
            }
            _ => {}
        }
    }
    sheet.budget.charge_cpu_work(size_of_val(&cell_records[..]))?;
    cell_records.sort_unstable_by_key(|cell| (cell.row, cell.offset));
    Ok(cell_records)
}

/// Returns the columns in which a formula has another result than 0 or an empty text. For a formula that they have not
/// calculated, Apache POI saves the former and xlwt the latter, and nothing else in the file shows that.
fn find_calculated_columns(records: &[u8], cells: &[CellRecord]) -> Result<BTreeSet<u16>, LocalizedMessage> {
    let mut columns = BTreeSet::new();
    for cell in cells {
        let mut record = Record::parse_first(&records[cell.offset as usize..])?;
        if record.kind == FORMULA {
            let _position_and_style = record.fields.bytes(6)?;
            let result = record.fields.array::<8>()?;
            let is_zero = result == [0; 8];
            let is_empty_text = matches!(result, [3, .., 0xff, 0xff]);
            if !is_zero && !is_empty_text {
                columns.insert(cell.column);
            }
        }
    }
    Ok(columns)
}

fn put_cells(
    mut record: Record<'_>,
    (row, mut column): (u32, u32),
    workbook: &Workbook,
    text_encoding: TextEncoding,
    sheet: &mut Sheet<'_>,
) -> Result<(), LocalizedMessage> {
    let fields = &mut record.fields;
    let styles = &workbook.styles;
    let mut style = 0;
    if record.kind != FORMULA_TEXT {
        style = fields.bytes(4).and_then(|_position| fields.u16_as_u32())?;
    }
    let text = match record.kind {
        NUMBER => styles.format_number_or_date(fields.f64()?, style),
        PACKED_NUMBER => styles.format_number_or_date(fields.packed_number()?, style),
        PACKED_NUMBERS => loop {
            let text = styles.format_number_or_date(fields.packed_number()?, style);
            // Only the number of the last column, two bytes, follows the last cell.
            if fields.0.len() <= 2 {
                break text;
            }
            sheet.put_cell(row, column, &text)?;
            column += 1;
            style = fields.u16_as_u32()?;
        },
        SHARED_TEXT => return sheet.put_shared_text(row, column, &workbook.shared_texts, fields.u32()?),
        BOOLEAN_OR_ERROR => match fields.array()? {
            [value, 0] => boolean_text(value != 0).to_owned(),
            [code, _] => cell_error_text(code).to_owned(),
        },
        // A result that ends with 0xffff is not a number. Its first byte is then its type: 1 for a boolean, and 2 for
        // an error.
        FORMULA => match fields.array::<8>()? {
            [1, _, value, .., 0xff, 0xff] => boolean_text(value != 0).to_owned(),
            [2, _, code, .., 0xff, 0xff] => cell_error_text(code).to_owned(),
            // The result is empty, or a text in the next record.
            [.., 0xff, 0xff] => return Ok(()),
            bits => styles.format_number_or_date(f64::from_le_bytes(bits), style),
        },
        _ => {
            let length = fields.u16_as_u32()?;
            record.read_text(length, text_encoding)?
        }
    };
    sheet.put_cell(row, column, &text)
}

/// A record, whose content may continue in the following ones.
struct Record<'a> {
    kind: u32,
    fields: FieldReader<'a>,
    /// The stream after the record.
    rest: &'a [u8],
}

impl<'a> Record<'a> {
    fn parse_first(stream: &'a [u8]) -> Result<Self, LocalizedMessage> {
        let mut stream = FieldReader(stream);
        let kind = stream.u16_as_u32()?;
        let length = stream.u16_as_u32()?;
        Ok(Record { kind, fields: FieldReader(stream.bytes(length as usize)?), rest: stream.0 })
    }

    /// Moves to a continuation if this record has been read. Returns whether any bytes are left.
    fn advance_to_unread_bytes(&mut self) -> bool {
        while self.fields.0.is_empty() && self.rest.starts_with(&CONTINUATION.to_le_bytes()[..2]) {
            let Ok(next) = Record::parse_first(self.rest) else { break };
            self.fields = next.fields;
            self.rest = next.rest;
        }
        !self.fields.0.is_empty()
    }

    fn skip(&mut self, mut count: usize) {
        while count > 0 && self.advance_to_unread_bytes() {
            count -= self.take(count).len();
        }
    }

    /// Returns up to `count` bytes, without moving to a continuation.
    fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.fields.0.split_at(count.min(self.fields.0.len()));
        self.fields.0 = rest;
        taken
    }

    /// Reads a text of up to `length` characters, or bytes in an old file.
    fn read_text(&mut self, length: u32, text_encoding: TextEncoding) -> Result<String, LocalizedMessage> {
        if length == 0 {
            Ok(String::new())
        } else if text_encoding.is_before_97 {
            let bytes = self.take(length as usize);
            let latin = || bytes.iter().copied().map(char::from).collect();
            Ok(text_encoding
                .encoding
                .map_or_else(latin, |encoding| encoding.decode_without_bom_handling(bytes).0.into_owned()))
        } else {
            let flags = self.fields.u8()?;
            Ok(utf16_text(self.read_utf16(length as usize, flags)))
        }
    }

    /// Reads up to `count` UTF-16 code units. Unless the lowest bit of `flags` is set, only their low bytes are stored.
    fn read_utf16(&mut self, count: usize, mut flags: u8) -> Vec<u16> {
        let mut units = Vec::new();
        loop {
            let missing = count - units.len();
            match flags & 1 {
                0 => units.extend(self.take(missing).iter().copied().map(u16::from)),
                _ => units.extend(utf16_units(self.take(2 * missing))),
            }
            if units.len() == count || !self.advance_to_unread_bytes() {
                return units;
            }
            // A continuation states the flags again.
            flags = self.take(1)[0];
        }
    }
}
