//! Reads xlsx, xlsb and xls. Numbers, dates and times become text in a fixed form.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use calamine::{Data, DataRef, Dimensions, Reader, SheetType, SheetVisible, Xls, XlsOptions, Xlsb, Xlsx};

use super::archive::{Archive, Xml, attribute};
use super::{Book, unreadable, xls_size};
use crate::spreadsheet::cell::{NOT_CALCULATED, is_digits};
use crate::spreadsheet::sheet::{Sheet, check_size};

/// The limit on the cells of an xls file, including the empty ones between its values. All of them take memory.
const XLS_CELLS_MAX: usize = 4_000_000;

type Source<'a> = Cursor<&'a [u8]>;

pub fn read_xlsx(bytes: &[u8], archive: &mut Archive<'_>, book: &mut Book<'_>) -> Result<(), String> {
    let broken = |error| unreadable("xlsx", error);
    let mut file = Xlsx::new(Cursor::new(bytes)).map_err(broken)?;
    read_sheets(&mut file, book, |file, sheet| {
        sheet.counts_from_1904 = file.has_1904_epoch();
        let patterns = digit_patterns(file, &sheet.name).map_err(broken)?;
        let mut reader = file.worksheet_cells_reader(&sheet.name).map_err(broken)?;
        while let Some(cell) = reader.next_cell_with_formula_metadata().map_err(broken)? {
            let text = match (cell.value, cell.formula) {
                (DataRef::Empty, Some(_)) => NOT_CALCULATED.to_owned(),
                (value, _) => patterns.get(&cell.pos).cloned().unwrap_or_else(|| text(value.into())),
            };
            sheet.put(cell.pos.0, cell.pos.1, &text)?;
        }
        drop(reader);
        merge(&file.merge_cells_by_sheet_name(&sheet.name).map_err(broken)?, sheet)
    })?;
    if let Some(sheet) = book.best.as_mut().filter(|sheet| sheet.error.is_none()) {
        // calamine also accepts unusual names of parts. Such a file stays readable.
        match hidden_rows(archive, &sheet.name) {
            Ok(rows) => sheet.hidden_rows = rows,
            Err(_) => sheet.warnings.push("any hidden rows are read like all others".to_owned()),
        }
    }
    Ok(())
}

pub fn read_xlsb(bytes: &[u8], book: &mut Book<'_>) -> Result<(), String> {
    let broken = |error| unreadable("xlsb", error);
    read_sheets(&mut Xlsb::new(Cursor::new(bytes)).map_err(broken)?, book, |file, sheet| {
        sheet.warnings.push(without_formats("xlsb"));
        sheet.counts_from_1904 = file.has_1904_epoch();
        let mut reader = file.worksheet_cells_reader(&sheet.name).map_err(broken)?;
        while let Some(cell) = reader.next_cell().map_err(broken)? {
            let (row, column) = cell.get_position();
            sheet.put(row, column, &text(cell.get_value().clone().into()))?;
        }
        drop(reader);
        merge(&file.merge_cells_by_sheet_name(&sheet.name).map_err(broken)?, sheet)
    })
}

pub fn read_xls(bytes: &[u8], book: &mut Book<'_>) -> Result<(), String> {
    check_size(xls_size::text_bytes(bytes).unwrap_or(0))?;
    let broken = |error| unreadable("xls", error);
    let mut options = XlsOptions::default();
    options.max_cells = XLS_CELLS_MAX;
    read_sheets(&mut Xls::new_with_options(Cursor::new(bytes), options).map_err(broken)?, book, |file, sheet| {
        sheet.warnings.push(without_formats("xls"));
        sheet.counts_from_1904 = file.has_1904_epoch();
        let range = file.worksheet_range(&sheet.name).map_err(broken)?;
        let (top, left) = range.start().unwrap_or_default();
        for (row, column, value) in range.used_cells() {
            sheet.put(top + row as u32, left + column as u32, &text(value.clone()))?;
        }
        merge(&file.merge_cells_by_sheet_name(&sheet.name).map_err(broken)?, sheet)
    })
}

fn without_formats(format: &str) -> String {
    format!(
        "in an {format} file, hidden rows are read like all others, and a number that is only formatted as 007 is read \
         as 7: save it as xlsx if that matters"
    )
}

/// Adds each worksheet to the book. `fill` reads its cells.
fn read_sheets<'a, R: Reader<Source<'a>>>(
    file: &mut R,
    book: &mut Book<'_>,
    fill: impl Fn(&mut R, &mut Sheet) -> Result<(), String>,
) -> Result<(), String> {
    let all = file.sheets_metadata().to_vec();
    for found in all.iter().filter(|sheet| sheet.typ == SheetType::WorkSheet) {
        let mut sheet = book.new_sheet(&found.name, found.visible != SheetVisible::Visible);
        if book.is_wanted(&found.name) != Some(false) {
            sheet.error = fill(file, &mut sheet).err();
        }
        book.add(sheet)?;
    }
    Ok(())
}

fn merge(areas: &[Dimensions], sheet: &mut Sheet) -> Result<(), String> {
    areas.iter().try_for_each(|area| sheet.merge(area.start, area.end.0))
}

/// Returns the displayed text of the numbers whose format is a pattern of digits, by position.
fn digit_patterns(
    file: &mut Xlsx<Source<'_>>,
    sheet: &str,
) -> Result<BTreeMap<(u32, u32), String>, calamine::XlsxError> {
    let mut reader = file.worksheet_cells_reader(sheet)?;
    let pattern = |style: &calamine::Style| Pattern::parse(&style.number_format.as_ref()?.format_code);
    let patterns: Vec<Option<Pattern>> = reader.styles().iter().map(pattern).collect();
    let mut found = BTreeMap::new();
    if patterns.iter().any(Option::is_some) {
        while let Some((cell, style)) = reader.next_cell_with_style_id()? {
            if let (Some(Some(pattern)), DataRef::Float(number)) = (patterns.get(style), cell.get_value()) {
                found.extend(pattern.apply(&number_text(*number)).map(|text| (cell.get_position(), text)));
            }
        }
    }
    Ok(found)
}

/// A number format that shows a code, such as `00000`, `000\-0000\-0000` or `"CP"0000`. `None` is the place of a digit.
struct Pattern(Vec<Option<char>>);

impl Pattern {
    fn parse(format: &str) -> Option<Pattern> {
        let (mut places, mut chars) = (Vec::new(), format.chars());
        while let Some(next) = chars.next() {
            match next {
                '0' => places.push(None),
                '-' | ' ' | ':' => places.push(Some(next)),
                '\\' => places.push(Some(chars.next()?)),
                '"' => places.extend(chars.by_ref().take_while(|c| *c != '"').map(Some)),
                // The width of a character as space, for alignment.
                '_' => _ = chars.next(),
                _ => return None,
            }
        }
        (places.len() <= 64 && places.iter().filter(|place| place.is_none()).count() > 1).then_some(Pattern(places))
    }

    fn apply(&self, digits: &str) -> Option<String> {
        let width = self.0.iter().filter(|place| place.is_none()).count();
        let padded = is_digits(digits).then(|| format!("{digits:0>width$}"))?;
        // The first place takes the digits that do not fit.
        let (mut surplus, rest) = padded.split_at(padded.len() - width);
        let (mut rest, mut text) = (rest.chars(), String::new());
        for place in &self.0 {
            if place.is_none() {
                text.push_str(std::mem::take(&mut surplus));
            }
            text.extend(place.or_else(|| rest.next()));
        }
        Some(text)
    }
}

/// Returns the numbers of the hidden rows of a sheet in an xlsx file.
fn hidden_rows(archive: &mut Archive<'_>, sheet: &str) -> Result<BTreeSet<u32>, String> {
    let mut find = |part: &str, key: &str, value: &str, wanted: &str| -> Result<String, String> {
        let mut found = None;
        archive.walk(part, |piece| {
            if let Xml::Start("sheet" | "Relationship", element) = piece
                && attribute(element, key).as_deref() == Some(value)
            {
                found = attribute(element, wanted);
            }
            Ok(())
        })?;
        Ok(found.unwrap_or_default())
    };
    let id = find("xl/workbook.xml", "name", sheet, "id")?;
    let target = find("xl/_rels/workbook.xml.rels", "Id", &id, "Target")?;
    let part = target.strip_prefix('/').map_or_else(|| format!("xl/{target}"), str::to_owned);
    let (mut hidden, mut number) = (BTreeSet::new(), 0_u32);
    archive.walk(&part, |piece| {
        if let Xml::Start("row", row) = piece {
            number = attribute(row, "r").and_then(|text| text.parse().ok()).unwrap_or(number.saturating_add(1));
            if matches!(attribute(row, "hidden").as_deref(), Some("1" | "true")) {
                hidden.insert(number);
            }
        }
        Ok(())
    })?;
    Ok(hidden)
}

pub fn number_text(number: f64) -> String {
    if number.abs() >= 1e15 {
        // A spreadsheet keeps only 15 digits. Scientific notation lets later checks detect the loss.
        format!("{number:E}").replace('E', "E+")
    } else {
        // Digits after the 15th are floating-point noise.
        format!("{number:.14e}").parse().unwrap_or(number).to_string()
    }
}

pub fn clock_text(seconds: i64) -> String {
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

fn text(value: Data) -> String {
    match value {
        Data::Empty => String::new(),
        Data::String(text) | Data::DateTimeIso(text) | Data::DurationIso(text) => text,
        Data::Int(number) => number.to_string(),
        Data::Float(number) => number_text(number),
        Data::Bool(value) => value.to_string().to_uppercase(),
        Data::Error(error) => error.to_string(),
        Data::DateTime(value) if value.as_f64() <= 1.0 || value.is_duration() => {
            clock_text((value.as_f64() * 86_400.0).round() as i64)
        }
        // The last date is 9999-12-31. A larger number is a code in a cell that has a date format by mistake.
        Data::DateTime(value) if value.as_f64() >= 2_958_466.0 => number_text(value.as_f64()),
        Data::DateTime(value) => match value.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, 0) => format!("{year}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, milli) => {
                let part = if milli == 0 { String::new() } else { format!(".{milli:03}") };
                format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{part}")
            }
        },
    }
}
