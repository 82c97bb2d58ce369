//! Reads the sheets of xlsx files. Numbers, dates and times become text in a fixed form, regardless of cell formats.

use std::io::Cursor;

use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx, XlsxError};

use super::sheet::{HEAD_ROWS, ROWS_MAX, Row, Score, is_blank};

/// The placeholder for a formula that was saved without its result.
pub const NOT_CALCULATED: &str = "#NOT-CALCULATED";
const COLUMNS_MAX: u32 = 256;

type Workbook = Xlsx<Cursor<Vec<u8>>>;

/// Returns the rows of the named sheet, or of the only visible sheet that has a header.
pub fn read(bytes: Vec<u8>, wanted: Option<&str>, score: Score<'_>) -> Result<Vec<Row>, String> {
    let mut book = Workbook::new(Cursor::new(bytes)).map_err(unreadable)?;
    let sheets = book.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let sheets = sheets.filter(|sheet| wanted.is_some() || sheet.visible == SheetVisible::Visible);
    let all: Vec<String> = sheets.map(|sheet| sheet.name.clone()).collect();
    let mut fitting = Vec::new();
    for name in &all {
        let fits = match wanted {
            Some(wanted) => input::text::line(wanted).to_lowercase() == input::text::line(name).to_lowercase(),
            None => all.len() == 1 || score(&rows(&mut book, name, HEAD_ROWS)?) > 0,
        };
        fitting.extend(fits.then_some(name));
    }
    let [name] = fitting[..] else {
        return Err(format!("choose one of the sheets {all:?} with --sheet"));
    };
    let mut rows = rows(&mut book, name, HEAD_ROWS + ROWS_MAX + 1)?;
    for area in book.merge_cells_by_sheet_name(name).map_err(unreadable)? {
        // Only the first of merged cells has the value, but it applies to all their rows.
        let Ok(first) = rows.binary_search_by_key(&area.start.0, |row| row.number - 1) else { continue };
        let Some(text) = rows[first].cells.get(area.start.1 as usize).cloned() else { continue };
        for row in rows[first + 1..].iter_mut().take_while(|row| row.number - 1 <= area.end.0) {
            put(row, area.start.1, text.clone());
        }
    }
    Ok(rows)
}

fn unreadable(error: XlsxError) -> String {
    format!("it cannot be read as xlsx ({error}): save it again as xlsx or CSV")
}

fn rows(book: &mut Workbook, sheet: &str, rows_max: usize) -> Result<Vec<Row>, String> {
    let mut reader = book.worksheet_cells_reader(sheet).map_err(unreadable)?;
    let mut rows: Vec<Row> = Vec::new();
    while let Some(cell) = reader.next_cell_with_formula_metadata().map_err(unreadable)? {
        let text = match (cell.value, cell.formula) {
            (DataRef::Empty, Some(_)) => NOT_CALCULATED.to_owned(),
            (value, _) => text(value),
        };
        let (number, column) = (cell.pos.0.saturating_add(1), cell.pos.1);
        if is_blank(&text) {
            continue;
        }
        if column >= COLUMNS_MAX {
            return Err(format!("row {number}: expected at most {COLUMNS_MAX} columns"));
        }
        if let Some(row) = rows.last_mut().filter(|row| row.number == number) {
            put(row, column, text);
        } else if rows.len() == rows_max {
            break;
        } else {
            let mut row = Row { number, ..Row::default() };
            put(&mut row, column, text);
            rows.push(row);
        }
    }
    Ok(rows)
}

fn put(row: &mut Row, column: u32, text: String) {
    let column = column as usize;
    row.cells.resize(row.cells.len().max(column + 1), String::new());
    row.cells[column] = text;
}

fn text(value: DataRef<'_>) -> String {
    match value {
        DataRef::Empty => String::new(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text,
        DataRef::SharedString(text) => text.to_owned(),
        DataRef::Int(number) => number.to_string(),
        // A spreadsheet keeps only 15 digits. Scientific notation lets later checks detect the loss.
        DataRef::Float(number) if number.abs() >= 1e15 => format!("{number:E}").replace('E', "E+"),
        // Digits after the 15th are floating-point noise.
        DataRef::Float(number) => format!("{number:.14e}").parse().unwrap_or(number).to_string(),
        DataRef::Bool(value) => value.to_string().to_uppercase(),
        DataRef::Error(error) => error.to_string(),
        DataRef::DateTime(value) if value.as_f64() <= 1.0 || value.is_duration() => {
            let seconds = (value.as_f64() * 86_400.0).round() as i64;
            format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
        }
        DataRef::DateTime(value) => match value.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, 0) => format!("{year}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, milli) => {
                let part = if milli == 0 { String::new() } else { format!(".{milli:03}") };
                format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{part}")
            }
        },
    }
}
