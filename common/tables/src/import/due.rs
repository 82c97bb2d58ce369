//! Computes the due time of a row from its date, time and zone.

use input::date_formats::{self, DateOrder, Error};
use input::text::fold_lookalikes_and_trim;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, Zoned};
use proto::v1::LocalTime;

use super::columns::Field;
use super::row_cells::RowCells;
use super::settings::ImportSettings;
use crate::message::{LocalizedMessage, warning_with_list};
use crate::spreadsheet::{LunarColumns, cell};
use crate::text::truncate_to_width;

/// The due time of a row.
#[derive(Clone, Debug)]
pub struct DueTime {
    /// Resolved with this program's time zone data. The server resolves a local time again.
    pub zoned_time: Zoned,
    /// `None` if the row has a timestamp with an offset.
    pub local: Option<LocalTime>,
    ambiguity: Option<Ambiguity>,
}

/// The reason why a row's due time had to be guessed. The user gets a warning for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ambiguity {
    /// The date has no time of day.
    NoTimeOfDay,
    /// A clock change skips the local time.
    SkippedByClockChange,
    /// A clock change repeats the local time.
    RepeatedByClockChange,
    /// The time was read with an offset from UTC, but may be a range over midnight, as in `22:00-06:00`.
    OffsetOrRange,
}

impl DueTime {
    /// Reads the due time of a row. Errors are recorded in `cells`.
    pub(super) fn read(
        cells: &mut RowCells<'_>,
        lunar_columns: &LunarColumns,
        settings: &ImportSettings,
    ) -> Option<DueTime> {
        let zone = parse_zone(cells.read_field_or_import_default(Field::Zone));
        let expected = message!("a time zone such as Asia/Seoul", "Asia/Seoul 같은 시간대 이름을 입력하세요.");
        cells.record_unexpected_value_unless(zone.is_some(), Field::Zone, expected);
        // A "time" column may hold the date as well.
        let field = if cells.read_field_or_import_default(Field::Due).is_empty()
            && cells.columns.for_field(Field::Due).is_none()
        {
            Field::TimeOfDay
        } else {
            Field::Due
        };
        let text = super::lunar::read_as_solar_text(cells, lunar_columns, field)?;
        // Only a time with an offset from UTC is a timestamp. Local times are handled below.
        if let Some(moment) = parse_time_with_offset(&text, settings.date_order) {
            let has_single_time =
                field == Field::TimeOfDay || cells.read_field_or_import_default(Field::TimeOfDay).is_empty();
            cells.record_unexpected_value_unless(has_single_time, Field::TimeOfDay, expected_single_time());
            // In `22:00-06:00`, the offset looks like the end of a range, because it has the same form as the time.
            let range_ends = text.split_once(' ').and_then(|(_, time)| time.split_once('-'));
            let ambiguity =
                range_ends.filter(|(start, end)| start.trim_end().len() == end.len()).map(|_| Ambiguity::OffsetOrRange);
            return Some(DueTime { zoned_time: moment.to_zoned(zone?), local: None, ambiguity });
        }
        let (text, zone) = split_zone(&text).map_or((text.clone(), zone), |(rest, zone)| (rest, Some(zone)));
        let (day, time) = read_date_and_time(cells, field, &text, settings.date_order, settings.default_time_of_day)?;
        let zone = zone?;
        let local = DateTime::from(day).saturating_add(time.unwrap_or_default());
        let candidates = zone.to_ambiguous_zoned(local);
        let ambiguity = match candidates.offset() {
            _ if time.is_none() => Some(Ambiguity::NoTimeOfDay),
            AmbiguousOffset::Gap { .. } => Some(Ambiguity::SkippedByClockChange),
            AmbiguousOffset::Fold { .. } => Some(Ambiguity::RepeatedByClockChange),
            AmbiguousOffset::Unambiguous { .. } => None,
        };
        let moment = candidates.compatible().ok();
        cells.record_unexpected_value_unless(
            moment.is_some(),
            field,
            message!("a day within the next ten years", "10년 이내의 날짜를 입력하세요."),
        );
        let time_zone = zone.iana_name().unwrap_or_default().to_owned();
        Some(DueTime {
            zoned_time: moment?,
            local: Some(LocalTime { date_time: local.to_string(), time_zone, ..LocalTime::default() }),
            ambiguity,
        })
    }

    /// Returns the due time for a request, rounded up to a millisecond.
    pub fn to_proto(&self) -> prost_types::Timestamp {
        let round_up = jiff::TimestampRound::new().smallest(jiff::Unit::Millisecond).mode(jiff::RoundMode::Ceil);
        let moment = self.zoned_time.timestamp();
        std::time::SystemTime::from(moment.round(round_up).unwrap_or(moment)).into()
    }

    /// Returns whether a stored item has this due time. Equal local times count too, because the server may have
    /// different time zone data.
    pub fn matches_stored(&self, at: Option<prost_types::Timestamp>, local: Option<&LocalTime>) -> bool {
        let local_times = self.local.as_ref().zip(local);
        at == Some(self.to_proto())
            || local_times.is_some_and(|(requested, stored)| {
                (&requested.date_time, &requested.time_zone) == (&stored.date_time, &stored.time_zone)
            })
    }

    pub fn timestamp(&self) -> Timestamp {
        self.zoned_time.timestamp()
    }
}

impl std::fmt::Display for DueTime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let format = if self.zoned_time.second() == 0 { "%Y-%m-%d %H:%M %Q" } else { "%Y-%m-%d %H:%M:%S %Q" };
        write!(f, "{}", self.zoned_time.strftime(format))
    }
}

/// Returns the warnings about due times that had to be guessed. Each due time comes with its row number.
pub fn ambiguity_warnings<'a>(rows: impl Iterator<Item = (u32, &'a DueTime)> + Clone) -> Vec<LocalizedMessage> {
    let warning = |ambiguity| {
        let text = match ambiguity {
            Ambiguity::NoTimeOfDay => message!(
                cli: "rows that have no time of day, and are due at the start of the day (--time sets another)",
                "rows that have no time of day, and are due at midnight unless you enter a ‘Default time of day’",
                "날짜에 시각이 없으면 자정(00:00)에 발동합니다. 바꾸려면 ‘기본 발송 시각’을 입력하세요. 해당하는 행",
            ),
            Ambiguity::SkippedByClockChange => message!(
                "rows whose time does not exist because the clocks go forward, and which are due that much later",
                "서머타임 등으로 시계가 건너뛰어 없는 시각은 그만큼 늦춰서 발동합니다. 해당하는 행",
            ),
            Ambiguity::RepeatedByClockChange => message!(
                "rows whose time occurs twice because the clocks go back, and which are due the first time",
                "서머타임 종료 등으로 두 번 있는 시각은 첫 번째에 발동합니다. 해당하는 행",
            ),
            Ambiguity::OffsetOrRange => message!(
                "rows whose time looks like a range, but is read as a time with an offset from UTC",
                "시간 범위처럼 보이는 값은 UTC 오프셋이 붙은 시각으로 읽습니다. 해당하는 행",
            ),
        };
        let describe_row = |(row, due): (u32, &DueTime)| match ambiguity {
            Ambiguity::NoTimeOfDay => row.to_string(),
            _ => format!("{row} ({})", due.zoned_time.strftime("%F %R %Z")),
        };
        warning_with_list(text, rows.clone().filter(|(_, due)| due.ambiguity == Some(ambiguity)).map(describe_row))
    };
    [
        Ambiguity::NoTimeOfDay,
        Ambiguity::SkippedByClockChange,
        Ambiguity::RepeatedByClockChange,
        Ambiguity::OffsetOrRange,
    ]
    .into_iter()
    .filter_map(warning)
    .collect()
}

/// Parses the name of a time zone. Common names for Korean time, such as KST, are accepted too.
pub fn parse_zone(text: &str) -> Option<TimeZone> {
    let name = fold_lookalikes_and_trim(text);
    let is_korean = ["kst", "seoul", "서울", "한국"].contains(&name.to_lowercase().as_str());
    // Most words are not zone names. This check avoids a file lookup for them.
    let may_be_name = name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.len() > 2;
    if is_korean {
        input::time::find_zone(input::time::DEFAULT_ZONE)
    } else {
        may_be_name.then(|| input::time::find_zone(&name))?
    }
}

/// Parses a timestamp, or a date and a time in any other form that end with an offset from UTC, such as `+0900`.
pub(super) fn parse_time_with_offset(text: &str, order: Option<DateOrder>) -> Option<Timestamp> {
    if let Some(moment) = input::time::parse_human_timestamp(text) {
        return Some(moment);
    }
    let text = date_formats::move_year_before_time(text);
    let (local_text, offset) = text.split_at(text.rfind(['+', '-'])?);
    // The end of a range has as many parts as its start, as in `9:00-10:00`.
    let may_be_range = offset.starts_with('-') && offset.matches(':').count() >= local_text.matches(':').count();
    if may_be_range || offset.len() < "+0900".len() {
        return None;
    }
    // Java writes a zone without a name as `GMT+09:00`.
    let (day, time) = cell::parse_date_and_time(local_text.trim_end_matches("GMT"), order).ok()?;
    let local = DateTime::from(day).saturating_add(time?);
    input::time::parse_human_timestamp(&format!("{local}{offset}"))
}

/// Splits off the zone of a date, as in "2027-02-14 09:00 Asia/Seoul" or "2027-02-14 09:00 (KST)".
pub(super) fn split_zone(text: &str) -> Option<(String, TimeZone)> {
    let text = date_formats::move_year_before_time(text);
    let (rest, name) = text.rsplit_once([' ', '[', '('])?;
    Some((rest.to_owned(), parse_zone(name.trim_end_matches([']', ')']))?))
}

fn expected_single_time() -> LocalizedMessage {
    message!("no second time beside the one in the date", "날짜에 이미 시각이 있습니다. 시각은 한 곳에만 적으세요.")
}

/// Returns the day, and the time of day if there is one. `default_time` is the time of day for a row that has none.
fn read_date_and_time(
    cells: &mut RowCells<'_>,
    field: Field,
    text: &str,
    order: Option<DateOrder>,
    default_time: Option<SignedDuration>,
) -> Option<(Date, Option<SignedDuration>)> {
    let expected = |error| match error {
        Error::Unreadable => message!(
            "a day that exists, with its year, such as 2027-02-14 or 2027-02-14 09:30",
            "2027-02-14 09:30처럼 연도를 포함한 올바른 날짜를 입력하세요.",
        ),
        Error::UnreadableTime(part) => {
            let part = truncate_to_width(&part, 40);
            message!(
                "a time such as 09:30 or 09:30 Asia/Seoul in place of {part:?}",
                "날짜 뒤의 {part:?} 부분을 읽을 수 없습니다. 09:30 또는 09:30 Asia/Seoul 형식으로 입력하세요.",
            )
        }
        Error::Ambiguous => message!(
            cli: "a day that has one meaning (or --date-order ymd, dmy or mdy)",
            "a day that has one meaning (or choose the ‘Order of dates’)",
            "연, 월, 일의 순서가 분명하지 않습니다. ‘날짜 순서’를 선택하세요.",
        ),
        Error::WeekdayMismatch => message!("the weekday that this day is", "날짜와 요일이 맞지 않습니다."),
    };
    let (day, mut time) = cell::parse_date_and_time(text, order)
        .map_err(|error| cells.record_unexpected_value(field, expected(error)))
        .ok()?;
    if field != Field::TimeOfDay && cells.columns.for_field(Field::TimeOfDay).is_some() {
        let text = cells.read_field_or_import_default(Field::TimeOfDay);
        // A missing time must not become midnight.
        if !text.is_empty() || time.or(default_time).is_none() {
            let time_from_column = cell::parse_time_of_day(text);
            cells.record_unexpected_value_unless(
                time_from_column.is_some(),
                Field::TimeOfDay,
                message!("a time such as 09:30", "09:30 형식의 시각을 입력하세요."),
            );
            let agrees = time.is_none_or(|time| time.is_zero() || Some(time) == time_from_column);
            cells.record_unexpected_value_unless(agrees, Field::TimeOfDay, expected_single_time());
            time = Some(time_from_column?);
        }
    }
    Some((day, time.or(default_time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_found_in_brackets_and_before_the_year() {
        for text in ["2027-02-14 19:00 (KST)", "2027-02-14 19:00(Asia/Seoul)", "Sun Feb 14 19:00:00 KST 2027"] {
            let (rest, zone) = split_zone(text).expect(text);
            assert_eq!(zone.iana_name(), Some("Asia/Seoul"), "{text}");
            let expected = (jiff::civil::date(2027, 2, 14), Some(SignedDuration::from_hours(19)));
            assert_eq!(cell::parse_date_and_time(&rest, None), Ok(expected), "{text}");
        }
        assert!(split_zone("2027-02-14 (Sun)").is_none());
    }
}
