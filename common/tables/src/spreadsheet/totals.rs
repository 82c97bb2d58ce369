//! Recognizes a row of totals, which must not be read as a record. A word such as "Total" is not enough, because a
//! record may contain it too.

use super::{Columns, Field, Row, cell, normalize_header};

#[rustfmt::skip]
const TOTAL_LABELS: [&str; 13] = [
    "total", "totals", "sum", "subtotal", "grandtotal",
    "합계", "총계", "소계", "계", "총합", "총합계", "누계", "전체합계",
];
/// The words that stand beside a sum or a count.
#[rustfmt::skip]
const UNITS: [&str; 18] = [
    "", "원", "천원", "만원", "명", "건", "개", "석", "매", "일", "열", "행", "won", "krw", "rows", "items", "seats", "days",
];

fn is_total_label(text: &str) -> bool {
    TOTAL_LABELS.contains(&normalize_header(text).as_str())
}

/// In the column that identifies a row, the label may have more words, as in "1층 소계" and "Total (3)".
fn contains_total_label(name: &str) -> bool {
    let ends_with_label = |word: &str| ["합계", "총계", "소계", "요약"].iter().any(|end| word.ends_with(end));
    name.split([' ', '(', '[']).any(|word| is_total_label(word) || ends_with_label(word))
}

/// Returns the cell of the first field in `F::HEADERS`, which is the field that identifies a row.
fn identifying_cell<'a, F: Field>(columns: &Columns<F>, row: &'a Row) -> &'a str {
    columns.for_field(F::HEADERS[0].0).map_or("", |column| row.cell(column.index))
}

/// Returns whether a row is labeled like a row of totals.
pub fn has_total_label<F: Field>(columns: &Columns<F>, row: &Row) -> bool {
    contains_total_label(identifying_cell(columns, row)) || row.filled_cells().next().is_some_and(is_total_label)
}

/// Returns whether a row is labeled as totals, and either its identifying cell is empty or none of its fields has a
/// value that only a record has, such as a date.
pub fn is_totals_row<F: Field>(columns: &Columns<F>, row: &Row) -> bool {
    let is_record_value = |field: F, text: &str| {
        // `None`: the order of day and month is not known.
        let is_date = F::DATE_FIELDS.contains(&field) && cell::parse_date_and_time(text, None).is_ok();
        is_date || !is_quantity(text) && !contains_total_label(text)
    };
    let mut fields = columns.all().iter().filter_map(|column| Some((column.field?, row.cell(column.index))));
    has_total_label(columns, row)
        && (identifying_cell(columns, row).is_empty() || !fields.any(|(field, text)| is_record_value(field, text)))
}

/// Matches what a row of totals has in its cells: nothing, `-`, `4,500`, `₩4,500` or `총 3건`. A phone number, a date
/// and a code with a leading zero do not match.
fn is_quantity(text: &str) -> bool {
    let text = text.trim_start_matches(['총', ' ', '-', '₩', '\\', '(']).trim_end_matches([')', '%']);
    let (number, unit) = text.split_at(text.find(|c: char| !matches!(c, '0'..='9' | ',' | '.')).unwrap_or(text.len()));
    let is_code = number.starts_with('0') && number.len() > 1 && !number.starts_with("0.");
    let is_scientific = cell::is_lossy_scientific_notation(text) || cell::expand_scientific_notation(text) != text;
    is_scientific
        || !is_code && number.matches('.').count() <= 1 && UNITS.contains(&unit.trim().to_lowercase().as_str())
}
