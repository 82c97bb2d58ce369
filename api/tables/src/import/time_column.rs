//! Looks for a time of day in the columns that have no field, so that a row is never due at midnight by mistake.

use jiff::SignedDuration;

use super::columns::{Column, Field, Table, declare_other, unknown};
use super::date_parts::check_zones;
use super::settings::Settings;
use crate::message::Message;
use crate::spreadsheet::{Row, cell, key};

/// Headers that mean the time of sending if the dates have none. Otherwise they are ordinary columns.
const HEADERS: [&str; 8] =
    ["예약시각", "전송시간", "전송시각", "발송예정시간", "발송예정시각", "예약발송시간", "duetime", "timeofday"];
/// A header with one of these words and a word for time probably means the time of sending.
const SENDING: [&str; 7] = ["발송", "전송", "예약", "희망", "알림", "send", "sched"];
const HALVES_HEADERS: [&str; 3] = ["오전", "오후", "ampm"];
const NOON: SignedDuration = SignedDuration::from_hours(12);

/// Gives the field `time` to a column that clearly holds it, and returns its header. Fails if that is unclear.
pub fn find(table: &mut Table, settings: &Settings) -> Result<Option<String>, Message> {
    let index = |field| table.columns.of(field).map(|column| column.index);
    let (date, time) = match (index(Field::Due), index(Field::Time)) {
        // A lone "time" column holds the date as well.
        (None, Some(time)) if settings.at().is_none() => (Some(time), None),
        both => both,
    };
    let dates = Dates { column: date, settings };
    let mut found = None;
    if time.is_none() && settings.time.is_none() {
        found = search(table, &dates)?.map(|column| (column.index, column.header.clone()));
    }
    if let Some((index, _)) = &found {
        table.columns.assign(*index, Field::Time);
        if let Some(date) = date {
            table.columns.assign(date, Field::Due);
        }
    }
    Ok(found.map(|(_, header)| header))
}

/// Looks for other columns that contradict the due times in `date`. If a row's due cell has its own time, such a column
/// is probably payload, and a warning is returned. Otherwise the file is rejected.
pub fn check_conflicts(table: &Table, date: Field, settings: &Settings) -> Result<Vec<Message>, Message> {
    let index = |field| table.columns.of(field).map(|column| column.index);
    let dates = Dates { column: index(date), settings };
    let time = index(Field::Time).filter(|_| date != Field::Time);
    let has_own_time = |row: &&Row| !dates.lacks_time(row) && time.is_none_or(|index| row.cell(index).is_empty());
    let (complete, incomplete): (Vec<_>, Vec<_>) = table.rows.iter().partition(has_own_time);
    let conflicts = |rows: &[&Row]| {
        let checks = [check_parts(table, rows, &dates, time), check_zones(table, rows, date, settings)];
        checks.into_iter().filter_map(Result::err)
    };
    match conflicts(&incomplete).next() {
        Some(error) => Err(error),
        None => Ok(conflicts(&complete).map(Message::clean).collect()),
    }
}

/// The dates of the rows, from their column or from `--at`.
struct Dates<'a> {
    column: Option<usize>,
    settings: &'a Settings,
}

impl Dates<'_> {
    fn text<'a>(&'a self, row: &'a Row) -> &'a str {
        let own = self.column.map(|index| row.cell(index)).filter(|text| !text.is_empty());
        own.or(self.settings.at()).unwrap_or_default()
    }

    fn time(&self, row: &Row) -> Option<SignedDuration> {
        cell::day_and_time(self.text(row), self.settings.date_order).ok()?.1
    }

    fn lacks_time(&self, row: &Row) -> bool {
        let text = self.text(row);
        match cell::day_and_time(text, self.settings.date_order) {
            Ok((_, time)) => time.is_none(),
            // Another form, such as a date with a zone.
            Err(_) => !text.is_empty() && !text.contains([':', '시']),
        }
    }
}

/// Returns the column that holds the time of day.
fn search<'a>(table: &'a Table, dates: &Dates<'_>) -> Result<Option<&'a Column>, Message> {
    let rows: Vec<&Row> = table.rows.iter().filter(|row| table.defect(row).is_none()).collect();
    let lacking: Vec<&Row> = rows.iter().copied().filter(|row| dates.lacks_time(row)).collect();
    // A header that is merged over the date and the time leaves the second column without one.
    let is_beside = |column: &Column| !column.has_header && dates.column.is_some_and(|date| date + 1 == column.index);
    let is_named = |column: &Column| HEADERS.contains(&key(&column.header).as_str());
    let has_times = |column: &Column| rows.iter().any(|row| cell::time_of_day(row.cell(column.index)).is_some());
    let clear: Vec<&Column> =
        unknown(table).filter(|one| (is_beside(one) || is_named(one)) && has_times(one)).collect();
    // Databases export a date as 00:00:00.
    if let [column] = clear[..]
        && rows.iter().all(|row| dates.lacks_time(row) || dates.time(row).is_some_and(|time| time.is_zero()))
    {
        return Ok(Some(column));
    }
    for column in unknown(table) {
        let name = key(&column.header);
        let is_likely = is_beside(column)
            || is_named(column)
            || name.ends_with("시각")
            || ["시", "hour", "hh", "hhmm", "hhmmss"].contains(&name.as_str())
            || SENDING.iter().any(|word| name.contains(word))
                && ["시간", "시간대", "시", "time", "hour"].iter().any(|end| name.ends_with(end));
        let may_be_time = |row: &Row| {
            let text = row.cell(column.index);
            let is_number = text.parse::<f64>().is_ok();
            let is_same_day = |(day, time): (_, Option<SignedDuration>)| {
                time.is_some() && cell::day_and_time(dates.text(row), dates.settings.date_order) == Ok((day, None))
            };
            if text.len() > 40 || !text.contains(|c: char| c.is_ascii_digit()) {
                return false;
            }
            let as_date = cell::day_and_time(text, dates.settings.date_order);
            // A long number may be a date, such as 20240101100000.
            if is_number && (text.len() < 8 || as_date.is_err()) {
                return is_likely;
            }
            // A time that cannot be parsed, such as "14:00~16:00" or "6시쯤", must not become midnight either.
            let is_vague_time = is_likely && text.contains([':', '시']);
            !text.contains(',') && cell::time_of_day(text).is_some() || as_date.map_or(is_vague_time, is_same_day)
        };
        if let Some(row) = lacking.iter().find(|row| may_be_time(row)) {
            let (number, header, text) = (row.number, &column.header, row.cell(column.index));
            let first = match cell::time_of_day(text) {
                None => message!("write times such as 18:30 and ", "값을 18:30 형식으로 고치고 "),
                Some(_) => Message::verbatim(""),
            };
            return Err(message!(
                [first]
                cli: "the date in row {number} has no time of day, but {header:?} holds {text:?}: {first}use that \
                      column with --column \"time={header}\", or set the time with --time 00:00",
                "the date in row {number} has no time of day, but {header:?} holds {text:?}: {first}use that column \
                 by entering time={header} in ‘Map columns’, or enter a ‘Default time of day’",
                "{number}행의 날짜에 시각이 없는데 {header:?} 열에 시각으로 보이는 값({text:?})이 있습니다. 이 열을 쓰려면 \
                 {first}‘열 지정’ 칸에 다음을 입력하세요: time={header}. 쓰지 않으려면 ‘기본 발송 시각’을 입력하세요.",
            ));
        }
    }
    Ok(None)
}

/// Fails if a column of its own puts a time into the other half of the day, or holds its minutes.
fn check_parts(table: &Table, rows: &[&Row], dates: &Dates<'_>, time: Option<usize>) -> Result<(), Message> {
    let time_of = |row: &Row| time.and_then(|index| cell::time_of_day(row.cell(index))).or_else(|| dates.time(row));
    for column in unknown(table) {
        let name = key(&column.header);
        let has_minutes = ["분", "minute", "min", "mm"].contains(&name.as_str())
            && time.or(dates.column).is_some_and(|index| index + 1 == column.index);
        // PM may also be a job title.
        let is_named = HALVES_HEADERS.iter().any(|word| name.contains(word));
        let has_halves = is_named
            || table.rows.iter().map(|row| row.cell(column.index)).all(|text| text.is_empty() || is_pm(text).is_some());
        let problem = |row: &Row| {
            let text = row.cell(column.index);
            if has_minutes {
                let is_lost = text.trim_end_matches('분').parse::<u8>().is_ok_and(|minutes| (1..60).contains(&minutes));
                // Unlike 18시, a time such as 18:00 is complete.
                let is_hour = !time.map_or(dates.text(row), |index| row.cell(index)).contains(':');
                let problem = message!("has no minutes", "분 없이 정각으로");
                return (is_lost && is_hour && time_of(row)?.as_mins() % 60 == 0).then_some(problem);
            }
            match (is_pm(text)?, time_of(row)) {
                (true, Some(time)) if time < NOON => Some(message!("is in the morning", "오전으로")),
                (false, Some(time)) if time.as_hours() == 12 => Some(message!("is at noon", "낮 12시로")),
                (true, None) if text.is_ascii() && !is_named => None,
                (true, None) if dates.settings.time.is_none() && dates.lacks_time(row) => {
                    Some(message!("would be 00:00", "00:00으로"))
                }
                _ => None,
            }
        };
        if !has_minutes && !has_halves {
            continue;
        }
        if let Some((row, problem)) = rows.iter().find_map(|row| Some((row, problem(row)?))) {
            let (number, header, text) = (row.number, &column.header, row.cell(column.index));
            let other = declare_other(header);
            return Err(message!(
                [problem, other]
                "the time in row {number} {problem}, but {header:?} holds {text:?}: write times such as 18:30, \
                 or {other}",
                "{number}행의 시각은 {problem} 읽히는데 {header:?} 열의 값은 {text:?}입니다. 시각을 18:30 형식으로 \
                 고치세요. {other}",
            ));
        }
    }
    Ok(())
}

/// Returns whether a cell means the afternoon or the morning, or `None` if it means neither.
fn is_pm(text: &str) -> Option<bool> {
    match key(Some(text).filter(|text| text.len() <= 20)?).as_str() {
        "오후" | "pm" => Some(true),
        "오전" | "am" => Some(false),
        _ => None,
    }
}
