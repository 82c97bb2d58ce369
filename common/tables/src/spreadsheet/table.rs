//! A table in a file: its columns, the rows below its header, and the rules for those rows.

use std::collections::BTreeSet;
use std::mem::take;

use super::budget::FileReadBudget;
use super::cell::{self, SPREADSHEET_PRECISION_DIGITS, is_digits};
use super::columns::{Column, Columns, Field, FieldsByHeader, ReadOptions, normalize_header};
use super::formats;
use super::row::Row;
use super::sheet::{COLUMNS_MAX, too_many_rows};
use super::totals;
use crate::message::{Audience, LocalizedMessage, warning_with_list};
use crate::text::truncate_to_width;

pub struct Table<F> {
    pub columns: Columns<F>,
    /// The rows below the header, without empty rows and repetitions of the header.
    pub rows: Vec<Row>,
    header: Row,
    /// The normalized headers, for recognizing a second header among the rows.
    normalized_headers: BTreeSet<String>,
    /// The number of columns. In CSV, a value to their right is a defect of its row.
    width: usize,
    is_csv: bool,
    uses_1904_epoch: bool,
    warnings: Vec<LocalizedMessage>,
}

impl<F: Field> Table<F> {
    /// Reads the content of a file. The format is detected from it.
    pub fn from_bytes(bytes: &[u8], read_options: &ReadOptions<F>) -> Result<Self, LocalizedMessage> {
        Self::from_bytes_with_budget(bytes, read_options, &FileReadBudget::for_file(bytes))
    }

    pub(super) fn from_bytes_with_budget(
        bytes: &[u8],
        read_options: &ReadOptions<F>,
        budget: &FileReadBudget,
    ) -> Result<Self, LocalizedMessage> {
        let fields_by_header = FieldsByHeader::new(&read_options.column_mappings);
        let count_known_headers = |rows: &[Row]| fields_by_header.header_index_and_field_count(rows).1;
        let mut sheet = formats::read(bytes, read_options.sheet.as_deref(), F::ROWS_MAX, &count_known_headers, budget)?;
        let mut rows = take(&mut sheet.rows);
        let mut warnings = take(&mut sheet.warnings);
        let is_csv = sheet.is_csv;
        if rows.is_empty() {
            // The texts are for the CLI, for the console in English, and for the console in Korean.
            return Err(message!(cli: "it is empty", "the file is empty", "파일이 비어 있습니다."));
        }
        let (header_index, _) = fields_by_header.header_index_and_field_count(&rows);
        let mut rows_above: Vec<Row> = rows.drain(..=header_index).collect();
        let header = rows_above.pop().unwrap_or_default();
        if rows.len() > F::ROWS_MAX {
            return Err(too_many_rows(F::ROWS_MAX));
        }
        charge_row_processing(
            &header,
            &rows,
            bytes.len().max(COLUMNS_MAX as usize * F::ROWS_MAX),
            read_options.ignored_headers.len(),
            budget,
        )?;
        // Printed lists and concatenated files repeat the header.
        let normalized_header_cells: Vec<String> =
            (0..header.width()).map(|index| normalize_header(header.cell(index))).collect();
        rows.retain(|row| {
            row.width() != normalized_header_cells.len()
                || (0..)
                    .zip(&normalized_header_cells)
                    .any(|(index, header_key)| normalize_header(row.cell(index)) != *header_key)
        });
        let widest = rows.iter().filter(|_| !is_csv).map(|row| row.width()).max();
        let width = header.width().max(widest.unwrap_or(0));
        let columns = Columns::new(&header, &rows, width, read_options)?;

        warnings.extend(layout_warnings(&rows_above, &header, &rows, &columns));
        let normalized_headers = normalized_header_cells.into_iter().filter(|key| !key.is_empty()).collect();
        Ok(Table {
            columns,
            rows,
            header,
            normalized_headers,
            width,
            is_csv,
            uses_1904_epoch: sheet.uses_1904_epoch,
            warnings,
        })
    }

    pub fn header_row_number(&self) -> u32 {
        self.header.number
    }

    /// Returns the warnings that the caller must show. `is_used` returns whether the caller reads a column.
    pub fn warnings_given_used_columns(&self, is_used: impl Fn(&Column<F>) -> bool) -> Vec<String> {
        self.warning_messages(is_used).into_iter().map(String::from).collect()
    }

    pub(crate) fn warning_messages(&self, is_used: impl Fn(&Column<F>) -> bool) -> Vec<LocalizedMessage> {
        let has_values = |column: &&Column<F>| self.rows.iter().any(|row| !row.cell(column.index).is_empty());
        let unused = self.columns.all().iter().filter(|column| !is_used(column)).filter(has_values);
        let text = message!("columns that are not used", "사용하지 않는 열");
        let unused = warning_with_list(text, unused.map(|column| &column.header));
        let resembles_totals_row =
            |row: &&Row| totals::has_total_label(&self.columns, row) && !totals::is_totals_row(&self.columns, row);
        // These rows have a word such as "total", but also values that only an ordinary row has.
        let labeled = self.rows.iter().filter(resembles_totals_row).map(|row| row.number);
        let text =
            message!("rows with a word for a total are read like all others", "합계처럼 보이지만 함께 가져오는 행");
        let labeled = warning_with_list(text, labeled);
        self.warnings.iter().cloned().map(LocalizedMessage::escape_controls).chain(unused).chain(labeled).collect()
    }

    /// Fails unless each of the fields has a column.
    pub fn require_columns(&self, fields: &[F]) -> Result<(), String> {
        let Some(field) = fields.iter().find(|field| self.columns.for_field(**field).is_none()) else { return Ok(()) };
        let name = field.name();
        Err(self.missing_column_error(message!("a column {name}", "{name} 열이 필요합니다.")).into())
    }

    /// Returns an error message that names what is missing, and lists the existing columns.
    pub(crate) fn missing_column_error(&self, expected: LocalizedMessage) -> LocalizedMessage {
        let headers: Vec<&str> = self.columns.all().iter().map(|column| column.header.as_str()).collect();
        let row = self.header.number;
        let headers = truncate_to_width(&headers.join(", "), 200);
        // `[expected]` marks a variable that is itself a message, so each text gets it in its own language.
        message!([expected] "expected {expected}; row {row} has {headers:?}", "{expected} {row}행의 머리글은 {headers:?}입니다.")
    }

    /// Converts each row. Stops at the first row with a defect or an error, and names it.
    pub fn parse_rows<T>(
        &self,
        mut read: impl FnMut(RowByField<'_, F>) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let parse_row = |row: &Row| {
            let value = match self.row_structure_error(row) {
                Some(defect) => Err(defect.into()),
                None => read(RowByField { table: self, row }),
            };
            value.map_err(|error| format!("row {}: {error}", row.number))
        };
        self.rows.iter().map(parse_row).collect()
    }

    /// Returns the reason if a row is not a record of the table, so that its cells cannot be trusted.
    pub fn row_structure_error(&self, row: &Row) -> Option<LocalizedMessage> {
        if row.has_open_quote {
            Some(message!(
                "a quotation mark is not closed, so a cell holds the lines after it",
                "따옴표가 닫히지 않아 다음 줄까지 한 셀로 읽혔습니다.",
            ))
        } else if (self.width..row.width()).any(|index| !row.cell(index).is_empty()) || self.has_shifted_cells(row) {
            Some(message!(
                "it has more cells than the header: a text with a separator in it needs quotation marks",
                "머리글보다 셀이 많습니다. 쉼표 같은 구분 기호가 든 값은 따옴표로 묶으세요.",
            ))
        } else if totals::is_totals_row(&self.columns, row) {
            Some(message!(
                "it holds sums: remove it, or change its word for a total if it is an ordinary row",
                "합계 행입니다. 이 행을 지우세요. 일반 행이라면 합계를 뜻하는 단어를 바꾸세요.",
            ))
        } else if row.filled_cells().count() > 1
            && row.filled_cells().all(|cell| self.normalized_headers.contains(&normalize_header(cell)))
        {
            Some(message!(
                "it is a second header with other columns: put its table into a file of its own",
                "열 구성이 다른 두 번째 머리글입니다. 그 표는 별도 파일로 옮기세요.",
            ))
        } else if self.uses_1904_epoch && self.has_serial_date(row) {
            Some(message!(
                "its date is a bare number in a workbook that counts days from 1904: format the column as a date",
                "1904 날짜 체계를 쓰는 통합 문서인데 날짜가 숫자로만 적혀 있습니다. 열 서식을 날짜로 바꾸세요.",
            ))
        } else {
            None
        }
    }

    /// Returns whether a date is a spreadsheet's day number such as 46432, rather than 20270214 or a fraction of a day.
    fn has_serial_date(&self, row: &Row) -> bool {
        let mut dates = F::DATE_FIELDS.iter().filter_map(|field| self.columns.for_field(*field));
        dates.any(|column| row.cell(column.index).parse::<f64>().is_ok_and(|number| (3e4..8e4).contains(&number)))
    }

    /// Returns whether a CSV row is longer than the header, and has a value after the last column with a header.
    fn has_shifted_cells(&self, row: &Row) -> bool {
        let mut unnamed = (0..self.width).rev().take_while(|index| self.header.cell(*index).is_empty());
        self.is_csv && row.width() > self.width && unnamed.any(|index| !row.cell(index).is_empty())
    }
}

/// One row, whose values are read by field. Errors are for the CLI, and name the column.
pub struct RowByField<'a, F> {
    pub(super) table: &'a Table<F>,
    pub(super) row: &'a Row,
}

impl<'a, F: Field> RowByField<'a, F> {
    /// Returns the text of a field. It is empty if the table has no such column.
    pub fn text(&self, field: F) -> Result<&'a str, String> {
        let Some(column) = self.table.columns.for_field(field) else { return Ok("") };
        let text = self.row.cell(column.index);
        match cell::corrupted_value_error(text) {
            Some(defect) => Err(format!("{}: {}", column.header, defect.text(Audience::Cli))),
            None if cell::is_lossy_scientific_notation(text) => {
                Err(self.invalid_value_error(field, cell::lost_digits_expectation().text(Audience::Cli)))
            }
            None => Ok(text),
        }
    }

    /// Converts the text of a field. A number in scientific notation arrives as plain digits.
    pub fn parse_field<T>(&self, field: F, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, String> {
        parse(&cell::expand_scientific_notation(self.text(field)?))
            .ok_or_else(|| self.invalid_value_error(field, expected))
    }

    /// Returns the error message for a field that does not hold the expected value.
    pub fn invalid_value_error(&self, field: F, expected: &str) -> String {
        let column = self.table.columns.for_field(field);
        let text = column.map_or("", |column| self.row.cell(column.index));
        let name = column.map_or(field.name(), |column| column.header.as_str());
        format!("{name}: expected {expected}, got {:?}", truncate_to_width(text, 40))
    }

    /// Returns whether the value was copied from a merged cell that starts in an earlier row.
    pub fn continues_merged_cell(&self, field: F) -> bool {
        self.table
            .columns
            .for_field(field)
            .is_some_and(|column| self.row.columns_merged_from_above.contains(&column.index))
    }

    /// Returns whether a line of CSV ends before the column of a field.
    pub fn csv_line_ends_before(&self, field: F) -> bool {
        self.table.is_csv && self.table.columns.for_field(field).is_some_and(|column| column.index >= self.row.width())
    }
}

/// Warns about data above the header, hidden rows, and numbers that have lost digits.
fn layout_warnings<F: Field>(
    rows_above: &[Row],
    header: &Row,
    rows: &[Row],
    columns: &Columns<F>,
) -> Vec<LocalizedMessage> {
    let mut warnings = Vec::new();
    // A row with few cells is a title, which needs no warning.
    let title_cells_max = (header.filled_cells().count() / 2).max(2);
    let unread = rows_above.iter().filter(|row| row.filled_cells().count() > title_cells_max);
    let text = message!("rows above the header are not read", "머리글보다 위에 있어 읽지 않은 행");
    warnings.extend(warning_with_list(text, unread.map(|row| row.number)));
    let hidden = rows.iter().filter(|row| row.is_hidden).map(|row| row.number);
    let text =
        message!("hidden or filtered rows are read like all others", "숨기거나 필터로 가렸지만 함께 가져오는 행");
    warnings.extend(warning_with_list(text, hidden));
    let truncated = columns.all().iter().filter(|column| has_lost_last_digits(column, rows));
    let text = message!(
        "columns whose long numbers all end in 0, probably because a spreadsheet kept only 15 digits",
        "긴 숫자가 모두 0으로 끝나, 스프레드시트가 15자리까지만 저장한 것으로 보이는 열",
    );
    warnings.extend(warning_with_list(text, truncated.map(|column| &column.header)));

    warnings
}

/// Charges the file's resource budget in advance for the caller's work on the rows: it visits every column of each row,
/// and may copy the column's header for each value.
fn charge_row_processing(
    header: &Row,
    rows: &[Row],
    cells_max: usize,
    ignored_header_count: usize,
    budget: &FileReadBudget,
) -> Result<(), LocalizedMessage> {
    let mut is_used = vec![false; rows.iter().map(Row::width).fold(header.width(), usize::max)];
    header.filled_columns().for_each(|index| is_used[index] = true);
    for index in rows.iter().flat_map(Row::filled_columns) {
        is_used[index] = true;
        budget.charge_cpu_work(header.cell(index).len())?;
    }
    let column_count = is_used.iter().filter(|is_used| **is_used).count();
    if column_count * rows.len() > cells_max {
        return Err(message!(
            "expected at most {cells_max} cells, counted as rows times columns: remove columns",
            "행 수와 열 수를 곱한 값이 {cells_max}개를 넘습니다. 필요 없는 열을 지우세요.",
        ));
    }
    // Each header is compared with each ignored name.
    budget.charge_cpu_work(ignored_header_count * 8 * (header.text_bytes() + 64 * column_count))
}

/// Returns whether a column has several numbers of more than 15 digits, and all have only zeros after the 15th.
fn has_lost_last_digits<F>(column: &Column<F>, rows: &[Row]) -> bool {
    let long_numbers = || {
        rows.iter()
            .map(|row| row.cell(column.index))
            .filter(|cell| cell.len() > SPREADSHEET_PRECISION_DIGITS && is_digits(cell))
    };
    long_numbers().all(|cell| cell.bytes().skip(SPREADSHEET_PRECISION_DIGITS).all(|byte| byte == b'0'))
        && long_numbers().count() >= 3
}
