//! Reads a calendar's days off from a spreadsheet: a hand-written list, Outlook's CSV, or the holiday list (특일 정보) of
//! Korea's public data portal.
//!
//! `columns` recognizes the columns, and `unread_columns` checks that the others are safe to ignore.

mod columns;
#[cfg(test)]
mod tests;
mod unread_columns;

use input::date_formats::DateOrder;
use jiff::SignedDuration;
use jiff::civil::Date;
use tables::spreadsheet::{LunarColumns, RowByField, Table, cell, normalize_header};

use super::days::{DayCollector, SUPPORTED_YEARS};
use super::notation::{self, DateNotation, Error};
use columns::{DayField, parse_bool_with_field_synonyms};

type Row<'a> = RowByField<'a, DayField>;

const IGNORE_ADVICE: &str = "or leave out the column with --ignore-column";
/// The earliest time that means the end of a day.
const END_OF_DAY: SignedDuration = SignedDuration::from_mins(23 * 60 + 59);

/// Returns the days of a table. `ignored` has the headers of columns to leave out.
pub fn read(
    bytes: &[u8],
    sheet: Option<&str>,
    ignored: &[String],
    notation: DateNotation,
) -> Result<DayCollector, String> {
    let table = columns::read_table(bytes, sheet, ignored)?;
    // Further columns may mark the dates of some rows as dates of the Korean lunar calendar. `&[]`: the user has named
    // no such column.
    let lunar = LunarColumns::find(&table, DayField::Date, &[])?;
    let has_explicit_no = |field| {
        let column = table.columns.for_field(field);
        column.is_some_and(|column| {
            table.rows.iter().any(|row| parse_bool_with_field_synonyms(field, row.cell(column.index)) == Some(false))
        })
    };
    let reader = DayReader {
        table: &table,
        lunar: &lunar,
        notation: DateNotation { order: notation.order.or_else(|| infer_date_order(&table)), ..notation },
        fields_with_explicit_no: [DayField::IsDayOff, DayField::IsEnabled]
            .into_iter()
            .filter(|field| has_explicit_no(*field))
            .collect(),
        has_inclusive_ends: has_inclusive_ends(&table),
    };
    for column in
        table.columns.all().iter().filter(|column| column.field.is_none() && !lunar.applies_or_warns_about(column))
    {
        unread_columns::check_safe_to_ignore(&table, column, reader.notation)?;
    }
    let mut days = DayCollector::default();
    table.parse_rows(|row| reader.add_row_days(&row, &mut days))?;
    days.warnings = [
        table.warnings_given_used_columns(|column| column.field.is_some() || lunar.applies_or_warns_about(column)),
        lunar.warnings(),
    ]
    .concat();
    Ok(days)
}

/// Returns whether an end at 00:00 includes its day. Outlook ends a whole day at 00:00 of the next one. So if a row
/// ends at 00:00 of its own date, the table must mean its ends inclusively.
fn has_inclusive_ends(table: &Table<DayField>) -> bool {
    let [Some(date), Some(end), Some(time)] =
        [DayField::Date, DayField::End, DayField::EndTime].map(|field| table.columns.for_field(field))
    else {
        return false;
    };
    let mut single_day_rows = table.rows.iter().filter(|row| row.cell(date.index) == row.cell(end.index));
    single_day_rows.any(|row| cell::parse_time_of_day(row.cell(time.index)).is_some_and(|time| time.is_zero()))
}

/// Returns the one order of day and month in which all dates of a table exist, if some are ambiguous by themselves.
fn infer_date_order(table: &Table<DayField>) -> Option<DateOrder> {
    let columns = || [DayField::Date, DayField::End].into_iter().filter_map(|field| table.columns.for_field(field));
    let cells = || columns().flat_map(|column| table.rows.iter().map(|row| row.cell(column.index)));
    let error = |text: &str, order| {
        let notation = DateNotation { order, default_year: None };
        if notation::is_period(text) {
            notation.parse_period(text).err()
        } else {
            notation.parse_day_and_time(text).err()
        }
    };
    // With a year of two digits, a mistyped date such as 27.02.30 would exist in another order.
    let has_year = |text: &str| text.split(|c: char| !c.is_ascii_digit()).any(|digits| digits.len() == 4);
    let mut ambiguous = cells().filter(|text| error(text, None) == Some(Error::Ambiguous)).peekable();
    if ambiguous.peek().is_none() || !ambiguous.all(has_year) {
        return None;
    }
    let orders = [DateOrder::DayMonthYear, DateOrder::MonthDayYear].into_iter();
    let mut fitting = orders.filter(|order| cells().all(|text| text.is_empty() || error(text, Some(*order)).is_none()));
    fitting.next().filter(|_| fitting.next().is_none())
}

struct DayReader<'a> {
    table: &'a Table<DayField>,
    lunar: &'a LunarColumns,
    notation: DateNotation,
    /// The yes-or-no fields whose column has an explicit "no" in some row. An empty cell is an error there. In other
    /// columns, it means "no".
    fields_with_explicit_no: Vec<DayField>,
    has_inclusive_ends: bool,
}

/// The dates of a row as they are written.
struct RowDates {
    first: Date,
    last: Option<Date>,
    start_time: Option<SignedDuration>,
    end_time: Option<SignedDuration>,
}

impl DayReader<'_> {
    fn add_row_days(&self, row: &Row<'_>, days: &mut DayCollector) -> Result<(), String> {
        let name = row.text(DayField::Name)?;
        let dates = self.read_dates(row)?;
        if !self.is_day_off(row)? {
            days.list_day_in_warning("rows that are marked as no day off are left out", name, dates.first);
            return Ok(());
        }
        let repeats = row.text(DayField::Repeats)?;
        if !repeats.is_empty() && parse_bool_with_field_synonyms(DayField::Repeats, repeats) != Some(false) {
            let expected = format!("no repetition (list each year or use an iCalendar file, {IGNORE_ADVICE})");
            return Err(row.invalid_value_error(DayField::Repeats, &expected));
        }
        let first = dates.first;
        let last = self.last_day(row, &dates)?;
        if last > first && self.has_column(DayField::IsAllDay) && dates.end_time.is_none() {
            days.list_day_in_warning("all-day rows without an end time include their end date", name, last);
        } else if last > first && self.has_inclusive_ends {
            days.list_day_in_warning(
                "rows include their end date, because a row of one day ends at 00:00 of that day",
                name,
                last,
            );
        }
        days.add_periods([(first, last)], name)
    }

    fn has_column(&self, field: DayField) -> bool {
        self.table.columns.for_field(field).is_some()
    }

    fn read_dates(&self, row: &Row<'_>) -> Result<RowDates, String> {
        // 년 and 년도 are Korean for "year".
        let year = row.text(DayField::Year)?.trim_end_matches(['년', '도', ' ']).parse().ok();
        let notation = DateNotation {
            default_year: year.filter(|year| SUPPORTED_YEARS.contains(year)).or(self.notation.default_year),
            ..self.notation
        };
        let text = |field| {
            let (lunar_prefix, text) = self.lunar.calendar_prefix_and_date_text(row, field)?;
            Ok::<_, String>(format!("{lunar_prefix}{}", cell::expand_scientific_notation(text)))
        };
        let to_row_error = |field| move |error: Error| row.invalid_value_error(field, &error.expected_input());
        let start = text(DayField::Date)?;
        let (first, mut last, start_time) = if notation::is_period(&start) {
            let (first, last) = notation.parse_period(&start).map_err(to_row_error(DayField::Date))?;
            (first, Some(last), None)
        } else {
            let (first, time) = notation.parse_day_and_time(&start).map_err(to_row_error(DayField::Date))?;
            (first, None, time)
        };
        let mut end_time = None;
        if !["", "-"].contains(&row.text(DayField::End)?) {
            let (end, time) =
                notation.parse_day_and_time(&text(DayField::End)?).map_err(to_row_error(DayField::End))?;
            if last.replace(end).is_some_and(|last| last != end) {
                return Err(row.invalid_value_error(DayField::End, "the last day of the row's period"));
            }
            // Databases add 00:00 to every date. Only in a table of events does it mean the start of the day.
            end_time = time.filter(|time| !time.is_zero() || self.has_column(DayField::IsAllDay));
        }
        let start_time = read_time(row, DayField::StartTime)?.or(start_time);
        Ok(RowDates { first, last, start_time, end_time: read_time(row, DayField::EndTime)?.or(end_time) })
    }

    /// Returns the last day off of a row. Fails if the row covers only a part of a day.
    fn last_day(&self, row: &Row<'_>, dates: &RowDates) -> Result<Date, String> {
        let RowDates { first, last, start_time, end_time } = *dates;
        let is_all_day = optional_yes_or_no(row, DayField::IsAllDay)?;
        let last = match last {
            Some(last) => last,
            None if row.text(DayField::DayCount)?.is_empty() => first,
            None => row.parse_field(DayField::DayCount, &format!("a number of days ({IGNORE_ADVICE})"), |text| {
                let count: i64 = text.trim_end_matches(char::is_alphabetic).trim_end().parse::<u16>().ok()?.into();
                // 일 and 일간 are Korean for "days".
                let is_in_days = ["", "일", "일간", "d", "day", "days"]
                    .contains(&normalize_header(text).trim_start_matches(char::is_numeric));
                first.checked_add(SignedDuration::from_hours(24 * (count - 1))).ok().filter(|_| is_in_days && count > 0)
            })?,
        };
        let starts_at_midnight = start_time.is_none_or(|time| time.is_zero());
        match end_time {
            Some(time) if starts_at_midnight && time.is_zero() && dates.last > Some(first) => {
                Ok(if self.has_inclusive_ends { last } else { last.yesterday().unwrap_or(first) })
            }
            Some(time) if starts_at_midnight && time >= END_OF_DAY => Ok(last),
            _ if is_all_day == Some(true) && last == first => Ok(last),
            _ if is_all_day != Some(false) && starts_at_midnight && end_time.is_none_or(|time| time.is_zero()) => {
                Ok(last)
            }
            _ => Err(format!(
                "expected whole days, got a part of {first}: remove the row, or leave out the columns of times with \
                 --ignore-column"
            )),
        }
    }

    fn is_day_off(&self, row: &Row<'_>) -> Result<bool, String> {
        // A column may name the kind of each day, such as "holiday". `true` makes "weekday" count as a working day.
        let mut is_off = !columns::is_working_kind(row.text(DayField::Kind)?, true);
        for field in [DayField::IsDayOff, DayField::IsEnabled].into_iter().filter(|field| self.has_column(*field)) {
            let if_empty = (!self.fields_with_explicit_no.contains(&field)).then_some(false);
            is_off &=
                optional_yes_or_no(row, field)?.or(if_empty).ok_or_else(|| row.invalid_value_error(field, "Y or N"))?;
        }
        for field in [DayField::IsWorkingDay, DayField::IsCancelled] {
            is_off &= optional_yes_or_no(row, field)? != Some(true);
        }
        Ok(is_off)
    }
}

fn optional_yes_or_no(row: &Row<'_>, field: DayField) -> Result<Option<bool>, String> {
    if row.text(field)?.is_empty() {
        return Ok(None);
    }
    row.parse_field(field, &format!("Y or N ({IGNORE_ADVICE})"), |text| parse_bool_with_field_synonyms(field, text))
        .map(Some)
}

fn read_time(row: &Row<'_>, field: DayField) -> Result<Option<SignedDuration>, String> {
    // The Korean words all mean "all day".
    if ["", "종일", "하루종일", "전일", "allday"].contains(&normalize_header(row.text(field)?).as_str()) {
        return Ok(None);
    }
    row.parse_field(field, &format!("a time such as 00:00 ({IGNORE_ADVICE})"), cell::parse_time_of_day).map(Some)
}
