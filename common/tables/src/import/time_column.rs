//! Looks for a time of day in the unmapped columns of an imported spreadsheet: those that are not assigned to a field
//! of the trigger, such as its due time.
//!
//! A date without a time is due at midnight. If the time is in a column whose header is not known, a whole campaign
//! would be sent at night. So a column that clearly holds the time is used, and one that may hold it is an error.
//!
//! In Korean, 시 is "hour" or "o'clock", 분 is "minute", and 시각 and 시간 are "time".

use std::ops::RangeInclusive;

use input::date_formats::hours_of_part_of_day;
use jiff::SignedDuration;

use super::columns::{Column, Field, Table, advice_to_treat_as_data, unmapped_columns};
use super::date_parts::check_time_zone_columns;
use super::settings::ImportSettings;
use crate::message::LocalizedMessage;
use crate::spreadsheet::{Row, cell, normalize_header};

/// Headers that mean the time of sending if the dates have none. Otherwise they are ordinary columns.
const TIME_HEADERS: [&str; 8] =
    ["예약시각", "전송시간", "전송시각", "발송예정시간", "발송예정시각", "예약발송시간", "duetime", "timeofday"];
/// A header with one of these words and a word for time probably means the time of sending.
const SENDING_WORDS: [&str; 7] = ["발송", "전송", "예약", "희망", "알림", "send", "sched"];
const AM_PM_HEADERS: [&str; 3] = ["오전", "오후", "ampm"];

/// Gives the field `time` to a column that clearly holds it, and returns its header. Fails if that is unclear.
pub fn detect_and_assign(table: &mut Table, settings: &ImportSettings) -> Result<Option<String>, LocalizedMessage> {
    let index = |field| table.columns.for_field(field).map(|column| column.index);
    let (date_index, time_index) = match (index(Field::Due), index(Field::TimeOfDay)) {
        // A lone "time" column holds the date as well.
        (None, Some(time_index)) if settings.default_due().is_none() => (Some(time_index), None),
        both => both,
    };
    let dates = DateSource { column: date_index, settings };
    let mut detected = None;
    if time_index.is_none() && settings.default_time_of_day.is_none() {
        detected = find_time_column(table, &dates)?.map(|column| (column.index, column.header.clone()));
    }
    if let Some((index, _)) = &detected {
        table.columns.assign_field(*index, Field::TimeOfDay);
        if let Some(date_index) = date_index {
            table.columns.assign_field(date_index, Field::Due);
        }
    }
    Ok(detected.map(|(_, header)| header))
}

/// Looks for other columns that contradict the due times in `date_field`. If a row's due cell has its own time, such a
/// column is probably payload, and a warning is returned. Otherwise the file is rejected.
pub fn check_conflicting_time_columns(
    table: &Table,
    date_field: Field,
    settings: &ImportSettings,
) -> Result<Vec<LocalizedMessage>, LocalizedMessage> {
    let index = |field| table.columns.for_field(field).map(|column| column.index);
    let dates = DateSource { column: index(date_field), settings };
    let time_index = index(Field::TimeOfDay).filter(|_| date_field != Field::TimeOfDay);
    let has_own_time = |row: &&Row| !dates.lacks_time(row) && time_index.is_none_or(|index| row.cell(index).is_empty());
    let (rows_with_time, other_rows): (Vec<_>, Vec<_>) = table.rows.iter().partition(has_own_time);
    let conflicts = |rows: &[&Row]| {
        let checks = [
            check_part_of_day_and_minutes(table, rows, &dates, time_index),
            check_time_zone_columns(table, rows, date_field, settings),
        ];
        checks.into_iter().filter_map(Result::err)
    };
    match conflicts(&other_rows).next() {
        Some(error) => Err(error),
        None => Ok(conflicts(&rows_with_time).map(LocalizedMessage::escape_controls).collect()),
    }
}

/// The dates of the rows, from their column or else from the import's default due time.
struct DateSource<'a> {
    column: Option<usize>,
    settings: &'a ImportSettings,
}

impl DateSource<'_> {
    fn text<'a>(&'a self, row: &'a Row) -> &'a str {
        let date_cell = self.column.map(|index| row.cell(index)).filter(|text| !text.is_empty());
        date_cell.or(self.settings.default_due()).unwrap_or_default()
    }

    fn time(&self, row: &Row) -> Option<SignedDuration> {
        cell::parse_date_and_time(self.text(row), self.settings.date_order).ok()?.1
    }

    fn lacks_time(&self, row: &Row) -> bool {
        let text = self.text(row);
        match cell::parse_date_and_time(text, self.settings.date_order) {
            Ok((_, time)) => time.is_none(),
            // Another form, such as a date with a zone.
            Err(_) => !text.is_empty() && !text.contains([':', '시']),
        }
    }
}

/// Returns the column that holds the time of day.
fn find_time_column<'a>(table: &'a Table, dates: &DateSource<'_>) -> Result<Option<&'a Column>, LocalizedMessage> {
    let rows: Vec<&Row> = table.rows.iter().filter(|row| table.row_structure_error(row).is_none()).collect();
    let rows_without_time: Vec<&Row> = rows.iter().copied().filter(|row| dates.lacks_time(row)).collect();
    // A header that is merged over the date and the time leaves the second column without one.
    let follows_date =
        |column: &Column| !column.has_header && dates.column.is_some_and(|date| date + 1 == column.index);
    let has_time_header = |column: &Column| TIME_HEADERS.contains(&normalize_header(&column.header).as_str());
    let has_times = |column: &Column| rows.iter().any(|row| cell::parse_time_of_day(row.cell(column.index)).is_some());
    let candidates: Vec<&Column> = unmapped_columns(table)
        .filter(|column| (follows_date(column) || has_time_header(column)) && has_times(column))
        .collect();
    // Databases export a plain date with the time 00:00:00, so that counts as no time.
    if let [column] = candidates[..]
        && rows.iter().all(|row| dates.lacks_time(row) || dates.time(row).is_some_and(|time| time.is_zero()))
    {
        return Ok(Some(column));
    }
    for column in unmapped_columns(table) {
        let header_key = normalize_header(&column.header);
        let header_suggests_time = follows_date(column)
            || has_time_header(column)
            || header_key.ends_with("시각")
            || ["시", "hour", "hh", "hhmm", "hhmmss"].contains(&header_key.as_str())
            || SENDING_WORDS.iter().any(|word| header_key.contains(word))
                && ["시간", "시간대", "시", "time", "hour"].iter().any(|end| header_key.ends_with(end));
        if let Some(row) = rows_without_time.iter().find(|row| may_be_time(row, column, dates, header_suggests_time)) {
            let number = row.number;
            let header = &column.header;
            let text = row.cell(column.index);
            let fix = match cell::parse_time_of_day(text) {
                None => message!("write times such as 18:30 and ", "값을 18:30 형식으로 고치고 "),
                Some(_) => LocalizedMessage::untranslated(""),
            };
            // `[fix]` lists the nested messages. The texts are for the CLI, and for the console in English and Korean.
            return Err(message!(
                [fix]
                cli: "the date in row {number} has no time of day, but {header:?} holds {text:?}: {fix}use that \
                      column with --column \"time={header}\", or set the time with --time 00:00",
                "the date in row {number} has no time of day, but {header:?} holds {text:?}: {fix}use that column \
                 by entering time={header} in ‘Map columns’, or enter a ‘Default time of day’",
                "{number}행의 날짜에 시각이 없는데 {header:?} 열에 시각으로 보이는 값({text:?})이 있습니다. 이 열을 쓰려면 \
                 {fix}‘열 지정’ 칸에 다음을 입력하세요: time={header}. 쓰지 않으려면 ‘기본 발송 시각’을 입력하세요.",
            ));
        }
    }
    Ok(None)
}

/// Returns whether a cell may hold the time of day of its row. A bare number counts only if the header suggests it.
fn may_be_time(row: &Row, column: &Column, dates: &DateSource<'_>, header_suggests_time: bool) -> bool {
    let text = row.cell(column.index);
    let is_number = text.parse::<f64>().is_ok();
    let is_same_day = |(day, time): (_, Option<SignedDuration>)| {
        time.is_some() && cell::parse_date_and_time(dates.text(row), dates.settings.date_order) == Ok((day, None))
    };
    if text.len() > 40 || !text.contains(|c: char| c.is_ascii_digit()) {
        return false;
    }
    let as_date = cell::parse_date_and_time(text, dates.settings.date_order);
    // A long number may be a date, such as 20240101100000.
    if is_number && (text.len() < 8 || as_date.is_err()) {
        return header_suggests_time;
    }
    // A time that cannot be parsed, such as "14:00~16:00" or "6시쯤", must not become midnight either.
    let is_vague_time = header_suggests_time && text.contains([':', '시']);
    !text.contains(',') && cell::parse_time_of_day(text).is_some() || as_date.map_or(is_vague_time, is_same_day)
}

/// Fails if a part of the time is in a separate column and would be lost: the part of the day, or the minutes.
fn check_part_of_day_and_minutes(
    table: &Table,
    rows: &[&Row],
    dates: &DateSource<'_>,
    time_index: Option<usize>,
) -> Result<(), LocalizedMessage> {
    let time_of =
        |row: &Row| time_index.and_then(|index| cell::parse_time_of_day(row.cell(index))).or_else(|| dates.time(row));
    for column in unmapped_columns(table) {
        let header_key = normalize_header(&column.header);
        let has_minutes = ["분", "minute", "min", "mm"].contains(&header_key.as_str())
            && time_index.or(dates.column).is_some_and(|index| index + 1 == column.index);
        // PM may also be a job title.
        let has_am_pm_header = AM_PM_HEADERS.iter().any(|word| header_key.contains(word));
        let has_parts_of_day = has_am_pm_header
            || table
                .rows
                .iter()
                .map(|row| row.cell(column.index))
                .all(|text| text.is_empty() || hours_in_cell(text).is_some());
        let problem = |row: &Row| {
            let text = row.cell(column.index);
            if has_minutes {
                let has_nonzero_minutes =
                    text.trim_end_matches('분').parse::<u8>().is_ok_and(|minutes| (1..60).contains(&minutes));
                // Unlike 18시, a time such as 18:00 is complete.
                let is_bare_hour = !time_index.map_or(dates.text(row), |index| row.cell(index)).contains(':');
                let problem = message!("has no minutes", "분 없이 정각으로");
                return (has_nonzero_minutes && is_bare_hour && time_of(row)?.as_mins() % 60 == 0).then_some(problem);
            }
            let hours = hours_in_cell(text)?;
            match time_of(row).map(|time| time.as_hours()) {
                Some(hour @ 0..12) if hours.contains(&(hour + 12)) => Some(message!("is in the morning", "오전으로")),
                Some(12) if !hours.contains(&12) => Some(message!("is at noon", "낮 12시로")),
                None if hours.contains(&0) || text.is_ascii() && !has_am_pm_header => None,
                None if dates.settings.default_time_of_day.is_none() && dates.lacks_time(row) => {
                    Some(message!("would be 00:00", "00:00으로"))
                }
                _ => None,
            }
        };
        if !has_minutes && !has_parts_of_day {
            continue;
        }
        if let Some((row, problem)) = rows.iter().find_map(|row| Some((row, problem(row)?))) {
            let number = row.number;
            let header = &column.header;
            let text = row.cell(column.index);
            // Mapping a column as `other` declares that it does not concern the due date.
            let alternative = advice_to_treat_as_data(header);
            return Err(message!(
                [problem, alternative]
                "the time in row {number} {problem}, but {header:?} holds {text:?}: write times such as 18:30, \
                 or {alternative}",
                "{number}행의 시각은 {problem} 읽히는데 {header:?} 열의 값은 {text:?}입니다. 시각을 18:30 형식으로 \
                 고치세요. {alternative}",
            ));
        }
    }
    Ok(())
}

/// Returns the hours that a cell stands for, if it names a part of the day.
fn hours_in_cell(text: &str) -> Option<RangeInclusive<i64>> {
    hours_of_part_of_day(&normalize_header(Some(text).filter(|text| text.len() <= 20)?))
}
