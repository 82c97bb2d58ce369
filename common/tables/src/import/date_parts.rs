//! Finds unmapped columns that hold a time zone or another part of a due date, which the import would otherwise
//! silently ignore. A column is unmapped if the import has given it no meaning (no [`Field`]).
//!
//! The module `time_column` looks for the time of day, and `lunar` for markers of lunar dates.

use input::text::fold_lookalikes_and_trim;
use input::time::DEFAULT_ZONE;

use super::columns::{Column, Field, Table, advice_to_treat_as_data, unmapped_columns};
use super::due;
use super::settings::ImportSettings;
use crate::message::LocalizedMessage;
use crate::spreadsheet::{Row, normalize_header};
use crate::text::truncate_to_width;

const ZONE_HEADERS: [&str; 9] =
    ["tz", "tzid", "utcoffset", "gmtoffset", "표준시", "표준시간대", "기준시간대", "현지시간대", "시차"];
/// The beginnings of the names of time zones.
const ZONE_AREAS: [&str; 10] =
    ["Africa", "America", "Asia", "Atlantic", "Australia", "Europe", "Indian", "Pacific", "Etc", "US"];
const MONTH_HEADERS: [&str; 3] = ["월", "month", "mm"];
const DAY_HEADERS: [&str; 3] = ["일", "day", "dd"];
/// Words in a header that suggest an offset from the date, such as "days before", or a repetition.
const OFFSET_HEADER_WORDS: [&str; 9] =
    ["dday", "디데이", "며칠전", "일전", "일후", "daysbefore", "daysafter", "반복", "repeat"];

/// Fails if an unmapped column names another time zone than the one in which its row would be read. `date_field` is the
/// field that holds the dates.
pub fn check_time_zone_columns(
    table: &Table,
    rows: &[&Row],
    date_field: Field,
    settings: &ImportSettings,
) -> Result<(), LocalizedMessage> {
    if table.columns.for_field(Field::Zone).is_some() {
        return Ok(());
    }
    let iana_name = |text: &str| Some(due::parse_zone(text)?.iana_name()?.to_owned());
    let used_zone = settings.defaults.get(&Field::Zone).and_then(|zone| iana_name(zone)).unwrap_or_default();
    // A date has its own zone if it is a timestamp with a UTC offset, or ends with the name of a zone.
    let has_own_zone = |row: &Row| {
        let date_cell =
            table.columns.for_field(date_field).map(|column| row.cell(column.index)).filter(|text| !text.is_empty());
        let text = fold_lookalikes_and_trim(date_cell.or(settings.default_due()).unwrap_or_default());
        due::parse_time_with_offset(&text, settings.date_order).is_some() || due::split_zone(&text).is_some()
    };
    for column in unmapped_columns(table) {
        let header_key = normalize_header(&column.header);
        let has_zone_header = ZONE_HEADERS.contains(&header_key.as_str())
            || header_key.contains("timezone")
            || header_key.contains("타임존");
        let names_other_zone = |text: &str| {
            let has_area = || text.split_once('/').is_some_and(|(area, _)| ZONE_AREAS.contains(&area));
            if text.is_empty() || !has_zone_header && !has_area() {
                return false;
            }
            let is_korean_offset =
                || matches!(text.trim_start_matches(char::is_alphabetic), "9" | "+9" | "+09:00" | "+0900");
            // 시차 means "time difference", so 0 there means the default zone.
            let means_default = || {
                text == "-" || header_key == "시차" && text == "0" || used_zone == DEFAULT_ZONE && is_korean_offset()
            };
            iana_name(text).map_or_else(|| has_zone_header && !means_default(), |zone| zone != used_zone)
        };
        let is_misread = |row: &&Row| names_other_zone(row.cell(column.index)) && !has_own_zone(row);
        if let Some(row) = rows.iter().copied().filter(is_misread).find(|row| table.row_structure_error(row).is_none())
        {
            let number = row.number;
            let header = &column.header;
            let text = truncate_to_width(row.cell(column.index), 40);
            let fix = match iana_name(&text) {
                None => message!("write names such as America/New_York and ", "America/New_York 같은 이름으로 고치고 "),
                Some(_) => LocalizedMessage::untranslated(""),
            };
            let alternative = advice_to_treat_as_data(header);
            // The brackets list the nested messages. The texts are for the CLI, the English console and the Korean
            // console.
            return Err(message!(
                [fix, alternative]
                cli: "the time in row {number} would be read in {used_zone}, but {header:?} holds {text:?}: {fix}use \
                      that column with --column \"zone={header}\", or {alternative}",
                "the time in row {number} would be read in {used_zone}, but {header:?} holds {text:?}: {fix}use that \
                 column by entering zone={header} in ‘Map columns’, or {alternative}",
                "{number}행의 시각은 {used_zone} 기준으로 읽는데 {header:?} 열에 다른 시간대({text:?})가 있습니다. 이 시간대를 \
                 쓰려면 {fix}‘열 지정’ 칸에 다음을 입력하세요: zone={header}. {alternative}",
            ));
        }
    }
    Ok(())
}

/// Returns the columns of the month and the day, if the file has those instead of a column of dates.
pub fn month_and_day_columns(table: &Table) -> Option<[&Column; 2]> {
    let find_column = |names: [&str; 3]| {
        unmapped_columns(table).find(|column| names.contains(&normalize_header(&column.header).as_str()))
    };
    let has_dates = table.columns.for_field(Field::Due).is_some();
    if has_dates { None } else { Some([find_column(MONTH_HEADERS)?, find_column(DAY_HEADERS)?]) }
}

/// Returns the columns whose author may expect them to move or repeat the due date, which an import cannot do.
pub fn ineffective_date_columns(table: &Table) -> Vec<&Column> {
    let is_offset = |column: &&Column| {
        let name = normalize_header(&column.header);
        OFFSET_HEADER_WORDS.iter().any(|word| name.starts_with(word) || name.ends_with(word))
            && table.rows.iter().any(|row| !row.cell(column.index).is_empty())
    };
    month_and_day_columns(table).into_iter().flatten().chain(unmapped_columns(table).filter(is_offset)).collect()
}
