//! Recognizes one column that marks dates as lunar, by its header or its values, and reads its cells.
//!
//! Such a column is a marker, and the meaning of one of its cells is a mark. The Korean terms are 음력 or 음
//! (lunar), 양력 or 양 (solar), 윤달 or 윤 (leap month), and 평달 or 평 (ordinary month). The short forms are also
//! family names and everyday words, so they alone do not make a column a marker.

use input::lunar_formats;
use input::text::{fold_lookalikes_and_trim, to_nfc};

use crate::message::LocalizedMessage;
use crate::spreadsheet::{Row, normalize_header};

/// Words for dates that people keep in the lunar calendar, such as birthdays. They are removed from a header in this
/// order, so "birthday" must come before "birth".
#[rustfmt::skip]
const PERSONAL_DATE_WORDS: [&str; 11] = [
    "생년월일", "생일", "생신", "출생일", "기념일", "기일", "제사", "birthday", "birth", "dob", "anniversary",
];
/// Words in a header that add nothing to its subject.
#[rustfmt::skip]
const FILLER_WORDS: [&str; 22] = [
    "여부", "유무", "구분", "코드", "종류", "날짜", "일자", "달력", "체크", "기준",
    "calendar", "month", "date", "flag", "type", "code", "is", "or", "yn", "ox", "cd", "gb",
];
/// Further words of headers that have no subject of their own.
#[rustfmt::skip]
const NEUTRAL_WORDS: [&str; 13] = [
    "비고", "메모", "참고", "특이사항", "기타", "유형", "타입", "분류", "역법", "note", "memo", "remark", "kind",
];
#[rustfmt::skip]
const CALENDAR_WORDS: [(&str, Word); 20] = [
    ("음력", Word::Lunar), ("음", Word::Lunar), ("陰曆", Word::Lunar), ("陰", Word::Lunar), ("lunar", Word::Lunar),
    ("양력", Word::Solar), ("양", Word::Solar), ("陽曆", Word::Solar), ("陽", Word::Solar), ("solar", Word::Solar),
    ("윤달", Word::Leap), ("윤월", Word::Leap), ("윤", Word::Leap), ("閏", Word::Leap), ("leapmonth", Word::Leap),
    ("leap", Word::Leap), ("평달", Word::Regular), ("평월", Word::Regular), ("평", Word::Regular), ("平", Word::Regular),
];
#[rustfmt::skip]
const YES: [&str; 17] = [
    "y", "yes", "o", "1", "true", "t", "v", "예", "네", "유", "참", "해당", "○", "◯", "●", "✓", "✔",
];
#[rustfmt::skip]
const NO: [&str; 13] = [
    "n", "no", "x", "0", "false", "f", "아니오", "아니요", "무", "부", "거짓", "해당없음", "×",
];
/// The headers of family names, which can be 음, 양 or 윤.
const SURNAME_HEADERS: [&str; 5] = ["성", "성씨", "surname", "lastname", "familyname"];
/// The size limit of a mark, and of the examined part of a header. It keeps long texts from being normalized.
const MARKER_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Word {
    Lunar,
    Solar,
    Leap,
    Regular,
}

/// The question that a column answers. It gives a meaning to values such as `Y`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MarkerSubject {
    /// Whether a date is lunar, as under 음력.
    Lunar,
    /// Whether a date is solar, as under 양력.
    Solar,
    /// Whether a date is in a leap month, as under 윤달여부 (leap month or not).
    Leap,
    /// The calendar of a date, solar or lunar, as under 양/음.
    SolarOrLunar,
    /// The kind of month, ordinary or leap, as under 평/윤.
    OrdinaryOrLeap,
    /// No question: the header is unrelated or neutral, such as 구분 (type) or 비고 (remarks), and only some of its values
    /// may be marks.
    Remark,
}

/// The content of a cell. The default is an empty cell.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct CalendarMark {
    pub is_lunar: Option<bool>,
    pub is_leap: Option<bool>,
    /// The lunar month and day, if the cell holds a date.
    pub lunar_month_and_day: Option<(i8, i8)>,
}

impl CalendarMark {
    /// Returns whether the mark could give a row another date than the one in its date cell.
    pub fn may_change_date(self) -> bool {
        self.is_lunar == Some(true) || self.is_leap == Some(true) || self.lunar_month_and_day.is_some()
    }
}

/// How well a header fits a column of markers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MarkerLikelihood {
    /// It speaks only of the calendar, or has no subject.
    Likely,
    /// It has another subject, but it or the values clearly speak of the calendar.
    Doubtful,
    /// It has another subject, which explains the values too. Under 검사결과 (test result), 음 and 양 mean negative and
    /// positive.
    Unlikely,
}

pub struct MarkerColumn {
    pub index: usize,
    pub header: String,
    pub subject: MarkerSubject,
    pub likelihood: MarkerLikelihood,
    /// The meaning of a cell with `-`. In a column that uses `+` for solar dates, it marks a lunar date. Otherwise it
    /// counts as an empty cell, or is invalid (`None`).
    dash_mark: Option<CalendarMark>,
}

impl MarkerColumn {
    /// Returns the marker if the column is one. `date_header` is the header of the dates. `is_user_mapped` means that
    /// the user named the column as a marker.
    pub fn detect(
        index: usize,
        header: &str,
        date_header: &str,
        rows: &[Row],
        is_user_mapped: bool,
    ) -> Option<MarkerColumn> {
        let values = || rows.iter().map(|row| row.cell(index)).filter(|text| !text.is_empty());
        let is_sign = |text: &str| text.len() <= 3 && matches!(fold_lookalikes_and_trim(text).as_str(), "+" | "-");
        let has_plus = || values().any(|text| matches!(text, "+" | "＋"));
        let has_only_plus_and_minus = || values().all(is_sign) && has_plus();
        let has_only_l_and_s = || values().all(|text| matches!(text, "L" | "S" | "l" | "s"));
        let normalized = normalize_header(input::text::truncate_to_code_points(header, MARKER_BYTES_MAX));
        let remaining_words = subject_words(&normalized, date_header);
        // A column without a header is named by its letter, as in "column C".
        let is_neutral =
            NEUTRAL_WORDS.iter().fold(remaining_words.clone(), remove_word).trim_end_matches('s').is_empty()
                || header.starts_with("column ");
        // Alone, 양 and 평 mean an amount and an area.
        let header_subject = parse_calendar_words(&remaining_words)
            .filter(|_| !matches!(normalized.as_str(), "양" | "평"))
            .and_then(|calendar_words| subject_of(&calendar_words));
        let (subject, likelihood) = match header_subject {
            Some(subject) => (subject, MarkerLikelihood::Likely),
            None if is_user_mapped && has_plus() => (MarkerSubject::SolarOrLunar, MarkerLikelihood::Likely),
            None if is_user_mapped => {
                (mentioned_subject(&normalized).unwrap_or(MarkerSubject::Lunar), MarkerLikelihood::Likely)
            }
            None if !SURNAME_HEADERS.contains(&normalized.as_str()) && has_lunar_words(values) => {
                let is_clear = || mentioned_subject(&normalized).is_some() || values().any(mentions_lunar);
                let likelihood = if is_neutral {
                    MarkerLikelihood::Likely
                } else if is_clear() {
                    MarkerLikelihood::Doubtful
                } else {
                    MarkerLikelihood::Unlikely
                };
                (MarkerSubject::Remark, likelihood)
            }
            None if is_neutral
                && (is_personal_date_header(header) || is_personal_date_header(date_header))
                && has_only_plus_and_minus() =>
            {
                (MarkerSubject::SolarOrLunar, MarkerLikelihood::Likely)
            }
            None if is_neutral
                && (normalized.contains("calendar") || normalized.contains("달력"))
                && has_only_l_and_s() =>
            {
                (MarkerSubject::SolarOrLunar, MarkerLikelihood::Likely)
            }
            None => (
                mentioned_subject(&normalized).filter(|_| values().any(|text| parse_yes_or_no(text) == Some(true)))?,
                MarkerLikelihood::Doubtful,
            ),
        };
        let dash_mark = match subject {
            MarkerSubject::SolarOrLunar if has_plus() => {
                Some(CalendarMark { is_lunar: Some(true), ..CalendarMark::default() })
            }
            MarkerSubject::SolarOrLunar => has_lunar_words(values).then(CalendarMark::default),
            _ => Some(CalendarMark::default()),
        };
        // A column 양력 with dates is an ordinary column.
        let has_dates = || values().any(|text| text.bytes().filter(u8::is_ascii_digit).count() > 1);
        let is_marker = subject != MarkerSubject::Solar || is_user_mapped || !has_dates();
        is_marker.then(|| MarkerColumn { index, header: header.to_owned(), subject, likelihood, dash_mark })
    }

    /// Returns the meaning of a cell, or `None` if it has none or several.
    pub fn parse_cell(&self, text: &str) -> Option<CalendarMark> {
        let lunar = |is_lunar| CalendarMark { is_lunar: Some(is_lunar), ..CalendarMark::default() };
        if text.is_empty() {
            return Some(CalendarMark::default());
        }
        if let Some(mark) = mark_of_words(text) {
            return Some(mark);
        }
        match (self.subject, fold_lookalikes_and_trim(text).to_lowercase().as_str()) {
            (_, "-") => self.dash_mark,
            (MarkerSubject::Remark, _) => (!mentions_lunar(text)).then(CalendarMark::default),
            (MarkerSubject::SolarOrLunar, "+") | (MarkerSubject::SolarOrLunar | MarkerSubject::Lunar, "s") => {
                Some(lunar(false))
            }
            (MarkerSubject::SolarOrLunar | MarkerSubject::Lunar, "l") => Some(lunar(true)),
            (MarkerSubject::Lunar, _) => parse_yes_or_no(text).map(lunar).or_else(|| mark_of_date(text)),
            (MarkerSubject::Solar, _) => parse_yes_or_no(text).map(|is_solar| lunar(!is_solar)),
            (MarkerSubject::Leap, _) => {
                parse_yes_or_no(text).map(|is_leap| CalendarMark { is_leap: Some(is_leap), ..CalendarMark::default() })
            }
            (MarkerSubject::SolarOrLunar | MarkerSubject::OrdinaryOrLeap, _) => None,
        }
    }

    /// Describes the values that the column may have.
    pub fn expected_values(&self) -> LocalizedMessage {
        match self.subject {
            MarkerSubject::Lunar => message!(
                "음력 or 양력, Y or N, or a lunar date such as 2027-08-15",
                "음력, 양력, Y, N 또는 2027-08-15 같은 음력 날짜",
            ),
            MarkerSubject::Leap => message!("윤달 or 평달, or Y or N", "윤달, 평달, Y, N"),
            MarkerSubject::OrdinaryOrLeap => message!("윤달 or 평달", "윤달, 평달"),
            MarkerSubject::Solar | MarkerSubject::SolarOrLunar | MarkerSubject::Remark => {
                message!("음력, 음력(윤달) or 양력", "음력, 음력(윤달), 양력")
            }
        }
    }
}

/// Returns whether a header names a date that people keep in the lunar calendar, such as a birthday.
pub fn is_personal_date_header(header: &str) -> bool {
    let normalized = normalize_header(input::text::truncate_to_code_points(header, MARKER_BYTES_MAX));
    PERSONAL_DATE_WORDS.iter().any(|word| normalized.contains(word))
}

/// Returns whether a free text speaks of a lunar date.
pub fn mentions_lunar(text: &str) -> bool {
    !text.is_ascii() && ["음력", "윤달"].iter().any(|word| to_nfc(text).contains(word))
}

/// Splits a normalized text into [`CALENDAR_WORDS`]. Returns `None` if it has anything else, or nothing.
fn parse_calendar_words(mut rest: &str) -> Option<Vec<Word>> {
    let mut calendar_words = Vec::new();
    while !rest.is_empty() {
        let (after, word) = CALENDAR_WORDS.iter().find_map(|(text, word)| Some((rest.strip_prefix(text)?, *word)))?;
        rest = after;
        calendar_words.push(word);
    }
    (!calendar_words.is_empty()).then_some(calendar_words)
}

fn subject_of(calendar_words: &[Word]) -> Option<MarkerSubject> {
    match [Word::Lunar, Word::Solar, Word::Leap, Word::Regular].map(|word| calendar_words.contains(&word)) {
        [false, false, false, false] => None,
        [true, false, false, false] => Some(MarkerSubject::Lunar),
        [false, true, false, false] => Some(MarkerSubject::Solar),
        [false, false, true, false] => Some(MarkerSubject::Leap),
        [false, false, _, true] | [true, false, true, _] => Some(MarkerSubject::OrdinaryOrLeap),
        _ => Some(MarkerSubject::SolarOrLunar),
    }
}

/// Returns a normalized header without the words that only refer to a date: 음양 (lunar or solar) for 생일 음양구분 (birthday,
/// lunar or solar type).
fn subject_words(normalized: &str, date_header: &str) -> String {
    let date_header = ["음력", "양력", "lunar", "solar"].iter().fold(normalize_header(date_header), remove_word);
    let remaining_words = PERSONAL_DATE_WORDS
        .iter()
        .chain(&[date_header.as_str()])
        .chain(&FILLER_WORDS)
        .fold(normalized.to_owned(), remove_word);
    remaining_words.replace(|c: char| c.is_ascii_digit(), "")
}

fn remove_word(text: String, word: &&str) -> String {
    text.replace(word, "")
}

/// Returns the subject of a header that has other words too, as 음력사용 (uses the lunar calendar) does.
fn mentioned_subject(normalized: &str) -> Option<MarkerSubject> {
    // The Lunar New Year is the subject of many campaigns.
    if normalized.contains("newyear") || normalized.contains("음력설") {
        return None;
    }
    let mentioned = ["음력", "음양", "양음", "윤달", "lunar"].into_iter().filter(|word| normalized.contains(word));
    let mut calendar_words: Vec<Word> = mentioned.filter_map(parse_calendar_words).flatten().collect();
    calendar_words.extend(
        (!calendar_words.is_empty() && (normalized.contains("양력") || normalized.contains("solar")))
            .then_some(Word::Solar),
    );
    subject_of(&calendar_words)
}

/// Returns whether the values under a neutral header mark lunar dates. Among other texts, 윤 is probably a name, and
/// `Lunar` a product.
fn has_lunar_words<'a, I: Iterator<Item = &'a str>>(values: impl Fn() -> I) -> bool {
    let is_clear =
        |text: &str, mark: CalendarMark| mentions_lunar(text) || mark.is_lunar == Some(true) && !text.is_ascii();
    let marks = || values().filter_map(|text| Some((text, mark_of_words(text)?)));
    marks().any(|(_, mark)| mark.may_change_date())
        && (values().all(|text| text == "-" || mark_of_words(text).is_some())
            || marks().any(|(text, mark)| is_clear(text, mark) || mark.is_lunar == Some(false) && text.is_ascii()))
}

/// Reads values such as 음, 양력, 음력(윤달) and 음력 생일.
fn mark_of_words(text: &str) -> Option<CalendarMark> {
    // This runs for every unused cell, so it rejects most of them before it normalizes. Decomposed Hangul passes.
    let may_start = |c: char| "음양윤평陰陽閏平(lLsS\u{110b}\u{1111}".contains(c);
    if text.len() > MARKER_BYTES_MAX || !text.starts_with(may_start) {
        return None;
    }
    let normalized = normalize_header(text);
    let calendar_words = parse_calendar_words(
        ["생일", "날짜", "일자"].iter().find_map(|end| normalized.strip_suffix(end)).unwrap_or(&normalized),
    )?;
    // `None` if the text has both words, and `Some(None)` if it has neither.
    let which_of = |yes: Word, no: Word| match (calendar_words.contains(&yes), calendar_words.contains(&no)) {
        (true, true) => None,
        (is_yes, is_no) => Some((is_yes || is_no).then_some(is_yes)),
    };
    Some(CalendarMark {
        is_lunar: which_of(Word::Lunar, Word::Solar)?,
        is_leap: which_of(Word::Leap, Word::Regular)?,
        lunar_month_and_day: None,
    })
}

/// Reads a lunar date, with or without its year.
fn mark_of_date(text: &str) -> Option<CalendarMark> {
    // The second prefix supplies an arbitrary year for a date that has none.
    let date = ["lunar ", "lunar 2000-"]
        .iter()
        .find_map(|start| lunar_formats::parse_if_marked_lunar(&format!("{start}{text}")))?;
    let is_day = (1..=12).contains(&date.month) && (1..=30).contains(&date.day);
    is_day.then_some(CalendarMark { lunar_month_and_day: Some((date.month, date.day)), ..CalendarMark::default() })
}

fn parse_yes_or_no(text: &str) -> Option<bool> {
    let text = fold_lookalikes_and_trim(&to_nfc(text)).to_lowercase().replace(' ', "");
    [(&YES[..], true), (&NO[..], false)]
        .iter()
        .find(|(spellings, _)| spellings.contains(&text.as_str()))
        .map(|(_, is_yes)| *is_yes)
}
