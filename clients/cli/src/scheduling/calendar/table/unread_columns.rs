//! Checks the columns that the import of a holiday table does not read, and rejects one whose values suggest that it
//! changes the days off.
//!
//! No list of headers is complete. If a column of end dates or of holiday flags had an unknown header and were ignored,
//! the calendar would silently get the wrong days.

use jiff::SignedDuration;
use tables::spreadsheet::{self, Table, normalize_header};
use tables::text::truncate_to_width;

use super::super::notation::DateNotation;
use super::columns::{DayField, parse_plain_yes_or_no};

/// A date that is at most this far before or after the date of its row may be the row's end, or a substitute holiday.
const BEFORE_MAX: SignedDuration = SignedDuration::from_hours(7 * 24);
const AFTER_MAX: SignedDuration = SignedDuration::from_hours(62 * 24);
/// A table that lists this many consecutive days is a calendar of all days, not a list of days off.
const EVERY_DAY_ROWS_MIN: usize = 28;
/// Header fragments of date columns that do not affect the days off, such as the date of creation or of reopening.
const UNRELATED_DATE_WORDS: &str = "remind creat updat modif regist approv request reopen return next \
                           알림 등록 작성 수정 생성 기준 공지 승인 신청 재개 복귀 다음";
/// Header fragments of yes/no columns that may decide whether a row is a day off.
const DAY_OFF_WORDS: &str = "holi hldy open opnd clos work biz bzdy busi trad dayoff 휴 영업 개장 근무 거래 운영";
/// Header fragments of yes/no columns that only classify a day off, for example as paid.
const CLASSIFYING_WORDS: &str = "paid substitut legal national statut 유급 대체 법정 임시 연휴";

/// Fails if a column that is not read may end, move or cancel the days of its rows.
pub fn check_safe_to_ignore(
    table: &Table<DayField>,
    column: &spreadsheet::Column<DayField>,
    notation: DateNotation,
) -> Result<(), String> {
    let Some(date_column) = table.columns.for_field(DayField::Date) else { return Ok(()) };
    let header = normalize_header(&column.header);
    let mentions = |parts: &str| parts.split_whitespace().any(|part| header.contains(part));
    let rows = || table.rows.iter().filter(|row| !row.cell(column.index).is_empty());
    let day = |row: &spreadsheet::Row, index| notation.parse_day(row.cell(index)).ok();

    // No default year here: with one, a number such as 8.2 would be read as a date.
    let day_in_column =
        |row: &spreadsheet::Row| DateNotation { default_year: None, ..notation }.parse_day(row.cell(column.index)).ok();
    let distances = || rows().filter_map(|row| Some(day_in_column(row)?.duration_since(day(row, date_column.index)?)));
    let is_near = |distance: &SignedDuration| (-BEFORE_MAX..=AFTER_MAX).contains(distance);
    let has_near_days = || {
        distances().filter(is_near).any(|distance| !distance.is_zero())
            && 2 * distances().filter(is_near).count() > rows().count()
    };
    let has_flag = |value| rows().any(|row| parse_plain_yes_or_no(row.cell(column.index)) == Some(value));
    let is_flag =
        rows().all(|row| parse_plain_yes_or_no(row.cell(column.index)).is_some()) && has_flag(true) && has_flag(false);
    let lists_every_day = || {
        let is_consecutive = |pair: &[spreadsheet::Row]| {
            let next = day(&pair[0], date_column.index).and_then(|day| day.tomorrow().ok());
            next.is_some() && next == day(&pair[1], date_column.index)
        };
        table.rows.len() >= EVERY_DAY_ROWS_MIN && table.rows.windows(2).all(is_consecutive)
    };
    let has_day_off_column =
        [DayField::IsDayOff, DayField::IsWorkingDay].iter().any(|field| table.columns.for_field(*field).is_some());
    let (effect, suggested_headers) = if !mentions(UNRELATED_DATE_WORDS) && has_near_days() {
        ("end or move the days", "end or date")
    } else if is_flag
        && !has_day_off_column
        && ((mentions(DAY_OFF_WORDS) && !mentions(CLASSIFYING_WORDS)) || lists_every_day())
    {
        ("say which rows are days off", "isHoliday or isOpen")
    } else {
        return Ok(());
    };
    let header = truncate_to_width(&column.header, 40);
    Err(format!(
        "the column {header:?} may {effect}: rename it to {suggested_headers}, or leave it out with --ignore-column"
    ))
}
