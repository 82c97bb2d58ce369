//! Looks for a time zone and other parts of a due date in the columns that have no field. `time_column` looks for the
//! time of day, and `lunar` for the calendar.

use input::text::plain;
use input::time::HOME;

use super::columns::{Column, Field, Table, declare_other, unknown};
use super::due;
use super::settings::Settings;
use crate::message::Message;
use crate::spreadsheet::{Row, key};
use crate::text::cut;

const ZONES: [&str; 9] =
    ["tz", "tzid", "utcoffset", "gmtoffset", "표준시", "표준시간대", "기준시간대", "현지시간대", "시차"];
/// The beginnings of the names of time zones.
const AREAS: [&str; 10] =
    ["Africa", "America", "Asia", "Atlantic", "Australia", "Europe", "Indian", "Pacific", "Etc", "US"];
const MONTHS: [&str; 3] = ["월", "month", "mm"];
const DAYS: [&str; 3] = ["일", "day", "dd"];
/// The parts of headers that ask for a distance from the date, or for its repetition.
const OFFSETS: [&str; 9] = ["dday", "디데이", "며칠전", "일전", "일후", "daysbefore", "daysafter", "반복", "repeat"];

/// Fails if a column names another time zone than the one in which a row would be read. `date` has the dates.
pub fn check_zones(table: &Table, rows: &[&Row], date: Field, settings: &Settings) -> Result<(), Message> {
    if table.columns.of(Field::Zone).is_some() {
        return Ok(());
    }
    let name_of = |text: &str| Some(due::zone(text)?.iana_name()?.to_owned());
    let usual = settings.defaults.get(&Field::Zone).and_then(|zone| name_of(zone)).unwrap_or_default();
    let has_own_zone = |row: &Row| {
        let own = table.columns.of(date).map(|column| row.cell(column.index)).filter(|text| !text.is_empty());
        let text = plain(own.or(settings.at()).unwrap_or_default());
        input::time::typed_moment(&text).is_some() || due::split_zone(&text).is_some()
    };
    for column in unknown(table) {
        let name = key(&column.header);
        let is_named = ZONES.contains(&name.as_str()) || name.contains("timezone") || name.contains("타임존");
        let differs = |text: &str| {
            let has_area = || text.split_once('/').is_some_and(|(area, _)| AREAS.contains(&area));
            if text.is_empty() || !is_named && !has_area() {
                return false;
            }
            let is_korean = || matches!(text.trim_start_matches(char::is_alphabetic), "9" | "+9" | "+09:00" | "+0900");
            let is_usual = || text == "-" || name == "시차" && text == "0" || usual == HOME && is_korean();
            name_of(text).map_or_else(|| is_named && !is_usual(), |zone| zone != usual)
        };
        let is_misread = |row: &&Row| differs(row.cell(column.index)) && !has_own_zone(row);
        if let Some(row) = rows.iter().copied().filter(is_misread).find(|row| table.defect(row).is_none()) {
            let (number, header, text) = (row.number, &column.header, cut(row.cell(column.index), 40));
            let first = match name_of(&text) {
                None => message!("write names such as America/New_York and ", "America/New_York 같은 이름으로 고치고 "),
                Some(_) => Message::verbatim(""),
            };
            let other = declare_other(header);
            return Err(message!(
                [first, other]
                cli: "the time in row {number} would be read in {usual}, but {header:?} holds {text:?}: {first}use \
                      that column with --column \"zone={header}\", or {other}",
                "the time in row {number} would be read in {usual}, but {header:?} holds {text:?}: {first}use that \
                 column by entering zone={header} in ‘Map columns’, or {other}",
                "{number}행의 시각은 {usual} 기준으로 읽는데 {header:?} 열에 다른 시간대({text:?})가 있습니다. 이 시간대를 \
                 쓰려면 {first}‘열 지정’ 칸에 다음을 입력하세요: zone={header}. {other}",
            ));
        }
    }
    Ok(())
}

/// Returns the columns of the month and the day, if the file has those instead of a column of dates.
pub fn split_date(table: &Table) -> Option<[&Column; 2]> {
    let named = |names: [&str; 3]| unknown(table).find(|column| names.contains(&key(&column.header).as_str()));
    let has_dates = table.columns.of(Field::Due).is_some();
    if has_dates { None } else { Some([named(MONTHS)?, named(DAYS)?]) }
}

/// Returns the columns whose author may expect them to move or repeat the due date, which an import cannot do.
pub fn without_effect(table: &Table) -> Vec<&Column> {
    let is_offset = |column: &&Column| {
        let name = key(&column.header);
        OFFSETS.iter().any(|word| name.starts_with(word) || name.ends_with(word))
            && table.rows.iter().any(|row| !row.cell(column.index).is_empty())
    };
    split_date(table).into_iter().flatten().chain(unknown(table).filter(is_offset)).collect()
}
