//! Dates and times of day in the formats that people and spreadsheets use. Ambiguous input is rejected.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use jiff::SignedDuration;
use jiff::civil::{Date, date};

use crate::text::{fold_lookalikes_and_trim, to_nfc};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// The English and Korean names, starting with Monday.
const WEEKDAYS: [(&str, &str); 7] = [
    ("monday", "월요일"),
    ("tuesday", "화요일"),
    ("wednesday", "수요일"),
    ("thursday", "목요일"),
    ("friday", "금요일"),
    ("saturday", "토요일"),
    ("sunday", "일요일"),
];
/// The spreadsheet serial numbers of the dates from 2000 to 2099.
const SPREADSHEET_SERIALS: std::ops::Range<f64> = 36_526.0..73_051.0;
/// The words for the parts of a day, with their hours. The last six are Korean for dawn, morning, lunchtime, daytime,
/// evening and night. "12 at night" is left out, because it may mean the start or the end of the day.
const PARTS_OF_DAY: [(&str, RangeInclusive<i64>); 12] = [
    ("am", 0..=11),
    ("a.m.", 0..=11),
    ("오전", 0..=11),
    ("pm", 12..=23),
    ("p.m.", 12..=23),
    ("오후", 12..=23),
    ("새벽", 0..=6),
    ("아침", 5..=11),
    ("점심", 11..=14),
    ("낮", 10..=17),
    ("저녁", 16..=23),
    ("밤", 18..=23),
];
const DAY_SECONDS: f64 = 86_400.0;

/// The order of year, month and day, for dates in which it is ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// `27.02.14`.
    YearMonthDay,
    /// `14/02/27`.
    DayMonthYear,
    /// `2/14/27`.
    MonthDayYear,
}

/// The reason why a text is not a valid date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The format is unknown, or the date does not exist.
    Unreadable,
    /// The date is valid, but this text after it is not a time of day.
    UnreadableTime(String),
    /// The meaning depends on the [`DateOrder`].
    Ambiguous,
    /// The weekday does not match the date.
    WeekdayMismatch,
}

/// Parses a date, and returns it with the time since midnight if one is given.
///
/// Examples: `2027-02-14 9:30`, `2027. 2. 14. (일) 오후 3시`, `14 Feb 2027 3:30 PM`, `20270214`, and a spreadsheet
/// serial number such as `46432.5`.
pub fn parse_date_and_time(input: &str, order: Option<DateOrder>) -> Result<(Date, Option<SignedDuration>), Error> {
    let text = normalize_lowercase(&move_year_before_time(input));
    if let Some(serial) = parse_decimal(&text).filter(|serial| SPREADSHEET_SERIALS.contains(serial)) {
        // A serial number counts the days since 1899-12-30.
        let day = date(1899, 12, 30) + SignedDuration::from_hours(24 * serial as i64);
        return Ok((day, (serial.fract() != 0.0).then(|| from_day_fraction(serial.fract()))));
    }
    let mut rest = text.as_str();
    let mut weekday = take_weekday(&mut rest);
    let day = take_date(&mut rest, order)?;
    // Skip the Korean suffix 일 ("day"), unless it begins 일요일 ("Sunday").
    rest = rest.strip_prefix('일').filter(|after| !after.starts_with('요')).unwrap_or(rest);
    weekday = take_weekday(&mut rest).or(weekday);
    if weekday.is_some_and(|weekday| weekday != day.weekday().to_monday_zero_offset() as usize) {
        return Err(Error::WeekdayMismatch);
    }
    // The text is in lower case, so `t` is the `T` between an ISO date and its time.
    match rest.trim_start_matches([' ', '.', ',', 't']) {
        "" => Ok((day, None)),
        rest => match parse_clock_time(rest) {
            Some(time) => Ok((day, Some(time))),
            None if text.contains(&day.year().to_string()) => Err(Error::UnreadableTime(rest.to_owned())),
            // A year of two digits may have been the hour, as in "Feb 14 10 pm".
            None => Err(Error::Unreadable),
        },
    }
}

/// Converts `Sun Feb 14 09:30:00 KST 2027`, which Java's `Date` and the `date` command print, to `Sun Feb 14 2027
/// 09:30:00 KST`. Returns any other text unchanged.
pub fn move_year_before_time(text: &str) -> Cow<'_, str> {
    let words: Vec<&str> = text.split_whitespace().take(7).collect();
    let [weekday, month, day, time, ref zone @ .., year] = words[..] else { return text.into() };
    let is_year = year.len() == 4 && year.bytes().all(|byte| byte.is_ascii_digit());
    if is_year && zone.len() <= 1 && time.contains(':') && parse_month_name(&month.to_lowercase()).is_some() {
        [&[weekday, month, day, year, time][..], zone].concat().join(" ").into()
    } else {
        text.into()
    }
}

/// Parses a time of day into the time since midnight: `9:30`, `09:30:00`, `3 PM`, `오후 3시 30분`, `저녁 7시`, `24:00`,
/// or a spreadsheet's fraction of a day such as `0.375`.
pub fn parse_time_of_day(input: &str) -> Option<SignedDuration> {
    let text = normalize_lowercase(input);
    // A value with two decimals is ambiguous: 0.30 may mean half past midnight.
    let is_day_fraction =
        |fraction: &f64| *fraction < 1.0 && (text.len() != 4 || ["0.25", "0.75"].contains(&text.as_str()));
    parse_decimal(&text).filter(is_day_fraction).map(from_day_fraction).or_else(|| parse_clock_time(&text))
}

/// Returns the hours of the 24-hour clock that a word in lower case stands for, such as `pm` or `저녁`.
pub fn hours_of_part_of_day(word: &str) -> Option<RangeInclusive<i64>> {
    PARTS_OF_DAY.into_iter().find(|(known, _)| *known == word).map(|(_, hours)| hours)
}

fn normalize_lowercase(input: &str) -> String {
    fold_lookalikes_and_trim(&to_nfc(input)).to_lowercase()
}

fn parse_decimal(text: &str) -> Option<f64> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
    text.replace(',', ".").parse().ok().filter(|_| is_plain)
}

/// Converts a fraction of a day, rounded to a second. Spreadsheets save at least five digits, which can be off by half
/// a second.
fn from_day_fraction(fraction: f64) -> SignedDuration {
    SignedDuration::from_secs((fraction * DAY_SECONDS).round() as i64)
}

/// Consumes and returns the next run of digits or letters.
fn take_word<'a>(rest: &mut &'a str) -> &'a str {
    let text = rest.trim_start_matches([' ', '.', ',', '/', '-', '(', ')', '년']);
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    let end = text.find(|c: char| if is_number { !c.is_ascii_digit() } else { !c.is_alphabetic() });
    let (word, after) = text.split_at(end.unwrap_or(text.len()));
    *rest = after;
    word
}

fn take_weekday(rest: &mut &str) -> Option<usize> {
    let mut after = *rest;
    let word = take_word(&mut after);
    // Three bytes are three Latin letters, or one Hangul syllable.
    let weekday_index = WEEKDAYS
        .iter()
        .position(|(english, korean)| word.len() >= 3 && (english.starts_with(word) || korean.starts_with(word)))?;
    *rest = after.trim_start_matches(')');
    Some(weekday_index)
}

fn take_date(rest: &mut &str, order: Option<DateOrder>) -> Result<Date, Error> {
    let first = take_word(rest);
    if first.len() == 8 && first.bytes().all(|byte| byte.is_ascii_digit()) {
        return date_from_parts([&first[..4], &first[4..6], &first[6..]]);
    }
    let has_year_suffix = rest.trim_start().starts_with('년');
    let has_dots = rest.starts_with('.');
    let second = take_word(rest);
    *rest = rest.trim_start().trim_start_matches('월');
    let third = take_word(rest);
    // In "2/14 10:30" the third number is the hour.
    if rest.starts_with([':', '시']) {
        return Err(Error::Unreadable);
    }
    let parse_as = |order| match order {
        DateOrder::YearMonthDay => date_from_parts([first, second, third]),
        DateOrder::DayMonthYear => date_from_parts([third, second, first]),
        DateOrder::MonthDayYear => date_from_parts([third, first, second]),
    };
    if first.len() == 4 && parse_month_name(first).is_none() || has_year_suffix {
        return parse_as(DateOrder::YearMonthDay);
    }
    if parse_month_name(first).is_some() {
        return parse_as(DateOrder::MonthDayYear);
    }
    if parse_month_name(second).is_some() {
        return parse_as(order.filter(|order| *order == DateOrder::YearMonthDay).unwrap_or(DateOrder::DayMonthYear));
    }
    match (order, third.len()) {
        (Some(order), _) => parse_as(order),
        (None, 4) if has_dots => parse_as(DateOrder::DayMonthYear),
        (None, 4) => match (parse_as(DateOrder::DayMonthYear), parse_as(DateOrder::MonthDayYear)) {
            (Ok(one), Ok(other)) if one != other => Err(Error::Ambiguous),
            (one, other) => one.or(other),
        },
        (None, _) => {
            let in_any_order = parse_as(DateOrder::YearMonthDay)
                .or(parse_as(DateOrder::DayMonthYear))
                .or(parse_as(DateOrder::MonthDayYear));
            in_any_order.and(Err(Error::Ambiguous))
        }
    }
}

fn parse_month_name(word: &str) -> Option<i8> {
    (1..).zip(MONTHS).find(|(_, name)| word.len() >= 3 && name.starts_with(word)).map(|(number, _)| number)
}

fn date_from_parts([year, month, day]: [&str; 3]) -> Result<Date, Error> {
    let century = match year.len() {
        2 => Some(2_000),
        4 => Some(0),
        _ => None,
    };
    let parse = || {
        let month = parse_month_name(month).or_else(|| month.parse().ok())?;
        Date::new(century? + year.parse::<i16>().ok()?, month, day.parse().ok()?).ok()
    };
    parse().ok_or(Error::Unreadable)
}

/// Parses a time of day from lower-case text.
fn parse_clock_time(text: &str) -> Option<SignedDuration> {
    let strip_part_of_day =
        |(word, hours)| Some((text.strip_prefix(word).or_else(|| text.strip_suffix(word))?, Some(hours)));
    let (text, possible_hours) = PARTS_OF_DAY.into_iter().find_map(strip_part_of_day).unwrap_or((text, None));
    let has_unit = possible_hours.is_some() || text.contains([':', '시']);
    // 시, 분 and 초 are Korean for hour, minute and second. 반 means "half past".
    let text = text.replace('반', "30").replace(['시', '분', '초'], ":");
    let mut parts = text.trim().trim_end_matches(':').split(':').map(str::trim);
    let number = |text: &str| text.parse::<u8>().ok().filter(|_| !text.starts_with('+')).map(i64::from);
    let hour = number(parts.next()?)?;
    let minute = parts.next().map_or(Some(0), number)?;
    let second = parts.next().map_or(Some(0.0), parse_decimal)?;
    let hour = match possible_hours {
        Some(hours) if (1..=12).contains(&hour) => hours.into_iter().find(|possible| possible % 12 == hour % 12)?,
        // An hour of the 24-hour clock must agree with its word: "15:00 pm" passes, and "15:00 am" does not.
        Some(hours) if !hours.contains(&hour) => return None,
        _ => hour,
    };
    if !has_unit || minute >= 60 || second >= 60.0 || parts.next().is_some() {
        return None;
    }
    let time = SignedDuration::from_millis((hour * 60 + minute) * 60_000 + (second * 1_000.0).round() as i64);
    (time <= SignedDuration::from_hours(24)).then_some(time)
}
