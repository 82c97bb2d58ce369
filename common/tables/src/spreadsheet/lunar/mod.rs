//! Applies marker columns (*markers*), which state for each row whether its date is in the Korean lunar calendar.
//! Typical headers are 음력 (lunar), 양/음 (solar or lunar) and 윤달 (leap month). The module `marker` recognizes and reads
//! one such column. A marker's *subject* is the question that its header asks, and a *mark* is the meaning of one of
//! its cells.
//!
//! A list may have a birthday beside the date that a command reads, so a marker is applied only if it clearly belongs
//! to that date. If it clearly belongs to another column, there is a warning. Otherwise the table is rejected.
//!
//! ```text
//! id | due        | 음력 (lunar?)
//! a  | 2027-08-15 | Y     the 15th day of the 8th lunar month
//! b  | 2027-08-15 | N     15 August
//! ```

mod marker;

use std::collections::BTreeMap;

use input::date_formats::DateOrder;
use input::lunar;
use input::lunar_formats::{self, is_lunar_header};

use super::{Column, Field, Row, RowByField, Table, cell, normalize_header};
use crate::message::{LocalizedMessage, warning_with_list};
use crate::text::{escape_controls, truncate_to_width};
use marker::{CalendarMark, MarkerColumn, MarkerLikelihood, MarkerSubject, is_personal_date_header, mentions_lunar};

/// The prefixes that make a date lunar for [`lunar_formats`].
const LUNAR_PREFIX: &str = "lunar ";
const LEAP_PREFIX: &str = "윤 ";
/// Each marker is compared with all other columns, so their number is limited.
const MARKERS_MAX: usize = 32;

/// The markers that apply to one column of dates.
#[derive(Default)]
pub struct LunarColumns {
    /// The index of the column with the dates.
    date_index: usize,
    date_header: String,
    markers: Vec<MarkerColumn>,
    /// The indexes and headers of the columns that mention lunar dates, but do not apply to this date column.
    unrelated_columns: BTreeMap<usize, String>,
}

/// An error in a column that marks lunar dates.
pub struct MarkerError {
    pub header: String,
    pub text: Box<LocalizedMessage>,
    /// Whether the column could be applied, if the user confirmed that it belongs to the dates.
    pub is_usable_if_user_confirms: bool,
}

impl MarkerError {
    fn new(marker: &MarkerColumn, text: LocalizedMessage) -> MarkerError {
        MarkerError { header: marker.header.clone(), text: text.into(), is_usable_if_user_confirms: false }
    }

    pub(crate) fn message(&self) -> LocalizedMessage {
        let header = escape_controls(&truncate_to_width(&self.header, 60));
        let text = &self.text;
        // The macro takes the English and the Korean text. The arguments in brackets are themselves messages.
        message!([text] "{header}: {text}", "{header}: {text}")
    }
}

impl From<MarkerError> for String {
    fn from(error: MarkerError) -> String {
        error.message().into()
    }
}

/// The column whose dates a marker describes.
#[derive(PartialEq, Eq)]
enum MarkerTarget {
    DateColumn,
    OtherColumn,
    Unclear,
}

impl LunarColumns {
    /// Finds the markers of the dates in `field`, among the columns that are mapped to no field of the import.
    /// `user_mapped_indexes` has the columns that the user named as markers.
    pub fn find<F: Field>(
        table: &Table<F>,
        field: F,
        user_mapped_indexes: &[usize],
    ) -> Result<LunarColumns, MarkerError> {
        let Some(date) = table.columns.for_field(field) else { return Ok(LunarColumns::default()) };
        let mut lunar_columns =
            LunarColumns { date_index: date.index, date_header: date.header.clone(), ..LunarColumns::default() };
        let mut markers = Vec::new();
        for Column { index, header, .. } in table.columns.all().iter().filter(|column| column.field.is_none()) {
            match MarkerColumn::detect(*index, header, &date.header, &table.rows, user_mapped_indexes.contains(index)) {
                Some(marker) => markers.push(marker),
                None if table.rows.iter().any(|row| mentions_lunar(row.cell(*index))) => {
                    lunar_columns.unrelated_columns.insert(*index, header.clone());
                }
                None => {}
            }
        }
        if let Some(marker) = markers.get(MARKERS_MAX) {
            let text = message!(
                "expected at most {MARKERS_MAX} columns that mark lunar dates",
                "음력 여부를 나타내는 열이 {MARKERS_MAX}개를 넘습니다.",
            );
            return Err(MarkerError::new(marker, text));
        } else if markers.is_empty() {
            return Ok(lunar_columns);
        }
        let rows: Vec<&Row> = table.rows.iter().filter(|row| table.row_structure_error(row).is_none()).collect();
        let is_other = |column: &&Column<F>| markers.iter().all(|marker| marker.index != column.index);
        let others: Vec<&Column<F>> = table.columns.all().iter().filter(is_other).collect();
        for marker in markers {
            let may_change_date = rows
                .iter()
                .any(|row| marker.parse_cell(row.cell(marker.index)).is_none_or(CalendarMark::may_change_date));
            let target = if user_mapped_indexes.contains(&marker.index) {
                MarkerTarget::DateColumn
            } else {
                marker_target(&marker, date, &others, &rows)
            };
            match target {
                MarkerTarget::DateColumn => lunar_columns.markers.push(marker),
                _ if !may_change_date => {}
                MarkerTarget::OtherColumn => {
                    lunar_columns.unrelated_columns.insert(marker.index, marker.header);
                }
                MarkerTarget::Unclear => {
                    let dates = truncate_to_width(&date.header, 60);
                    // The text after `cli:` is for the CLI, because it names a flag.
                    let text = message!(
                        cli: "it may or may not make the dates in {dates:?} lunar: mark them in their cells, as in 음력 \
                              2027-08-15, and leave the column out with --ignore-column",
                        "it may or may not make the dates in {dates:?} lunar",
                        "이 열이 {dates:?} 열의 음력 여부를 나타내는지 분명하지 않습니다.",
                    );
                    return Err(MarkerError { is_usable_if_user_confirms: true, ..MarkerError::new(&marker, text) });
                }
            }
        }
        lunar_columns.check(&rows)?;
        Ok(lunar_columns)
    }

    /// Fails unless the markers decide the calendar of every row. One unknown value rejects the whole table: if a
    /// column has a `2`, its `1` may not mean "yes" either.
    fn check(&self, rows: &[&Row]) -> Result<(), MarkerError> {
        let mut is_calendar_stated = is_lunar_header(&self.date_header)
            || rows.iter().any(|row| lunar_formats::parse_if_marked_lunar(row.cell(self.date_index)).is_some());
        let mut leap_marker = None;
        for marker in &self.markers {
            let read_mark = |row: &&Row| {
                let text = row.cell(marker.index);
                let number = row.number;
                marker.parse_cell(text).ok_or_else(|| {
                    let expected = marker.expected_values();
                    let got = truncate_to_width(text, 40);
                    let text = message!(
                        [expected] "expected {expected}, got {got:?} in row {number}",
                        "{number}행의 값({got:?})을 알 수 없습니다. 쓸 수 있는 값은 {expected}입니다.",
                    );
                    MarkerError::new(marker, text)
                })
            };
            let marks = rows.iter().map(read_mark).collect::<Result<Vec<CalendarMark>, _>>()?;
            let has_mark = |is_lunar| marks.iter().any(|mark| mark.is_lunar == is_lunar);
            // If a column 양력 (solar) has ticks in only some rows, it is unclear whether the other rows are lunar.
            if marker.subject == MarkerSubject::Solar
                && self.markers.len() == 1
                && has_mark(Some(false))
                && has_mark(None)
            {
                let text = message!(
                    "expected Y or N in every row, got empty cells",
                    "빈 셀이 있습니다. 모든 행에 Y 또는 N이 필요합니다."
                );
                return Err(MarkerError::new(marker, text));
            }
            is_calendar_stated |= matches!(marker.subject, MarkerSubject::Lunar | MarkerSubject::SolarOrLunar)
                || has_mark(Some(true))
                || has_mark(Some(false));
            leap_marker = leap_marker.or(marks.iter().any(|mark| mark.is_leap.is_some()).then_some(marker));
        }
        let text = message!(
            "it marks leap months, but nothing marks the dates as lunar: add a column 음력 with Y or N",
            "윤달 표시는 있는데 음력 표시가 없습니다. Y 또는 N을 적은 음력 열이 필요합니다.",
        );
        leap_marker.filter(|_| !is_calendar_stated).map_or(Ok(()), |marker| Err(MarkerError::new(marker, text)))
    }

    /// Returns the headers of the columns that are applied to the dates.
    pub fn applied_marker_headers(&self) -> Vec<&str> {
        self.markers.iter().map(|marker| marker.header.as_str()).collect()
    }

    /// Returns whether a column is applied to the dates, or is covered by [`warnings`](Self::warnings).
    pub fn applies_or_warns_about<F>(&self, column: &Column<F>) -> bool {
        self.markers.iter().any(|marker| marker.index == column.index)
            || self.unrelated_columns.contains_key(&column.index)
    }

    pub fn warnings(&self) -> Vec<String> {
        self.warning().into_iter().map(String::from).collect()
    }

    pub(crate) fn warning(&self) -> Option<LocalizedMessage> {
        let dates = truncate_to_width(&self.date_header, 60);
        let text = message!(
            "columns that mention lunar dates, but do not change {dates:?}",
            "음력이 적혀 있지만 {dates:?} 열의 날짜에는 적용하지 않는 열",
        );
        warning_with_list(text, self.unrelated_columns.values())
    }

    /// Returns the prefix that [`lunar_formats`] needs to read a date in the right calendar, and the text of the date.
    /// The prefix is empty for a solar date, and both are empty if there is no date.
    pub fn calendar_prefix_and_date_text<'a, F: Field>(
        &self,
        record: &RowByField<'a, F>,
        field: F,
    ) -> Result<(&'static str, &'a str), String> {
        // This call only rejects an unusable cell, such as a number that has lost digits.
        record.text(field)?;
        let Some(column) = record.table.columns.for_field(field) else { return Ok(("", "")) };
        Ok(self.prefix_and_date_in_cell(record.row, column)?)
    }

    /// Does the same as [`calendar_prefix_and_date_text`](Self::calendar_prefix_and_date_text) for a row and a column.
    pub fn prefix_and_date_in_cell<'a, F>(
        &self,
        row: &'a Row,
        column: &Column<F>,
    ) -> Result<(&'static str, &'a str), MarkerError> {
        let mut marks =
            self.markers.iter().map(|marker| (marker, marker.parse_cell(row.cell(marker.index)).unwrap_or_default()));
        let text = row.cell(column.index);
        // A marker may hold the lunar date itself. It then fills an empty date cell, and must agree with any other.
        let marker_with_date =
            marks.clone().find(|(_, mark)| mark.lunar_month_and_day.is_some() && column.index == self.date_index);
        let (text, has_lunar_column) = match marker_with_date {
            Some((marker, _)) if text.is_empty() => (row.cell(marker.index), true),
            _ if text.is_empty() => return Ok(("", "")),
            _ => (text, is_lunar_header(&column.header)),
        };
        let marked_in_cell = lunar_formats::parse_if_marked_lunar(text);
        let mut is_lunar = (has_lunar_column || marked_in_cell.is_some()).then_some(true);
        let mut is_leap = marked_in_cell.and_then(|date| date.is_leap.then_some(true));
        let contradiction = |marker: &MarkerColumn| {
            let got = truncate_to_width(row.cell(marker.index), 40);
            let date = truncate_to_width(text, 40);
            let text = message!(
                "{got:?} contradicts the date {date:?} or another of its markers",
                "이 값({got:?})이 날짜({date:?}) 또는 다른 음력 표시와 맞지 않습니다.",
            );
            MarkerError::new(marker, text)
        };
        marks.try_for_each(|(marker, mark)| {
            let agrees = merge_answer(&mut is_lunar, mark.is_lunar)
                && merge_answer(&mut is_leap, mark.is_leap)
                && merge_answer(&mut is_lunar, mark.is_leap.filter(|is_leap| *is_leap));
            if agrees { Ok(()) } else { Err(contradiction(marker)) }
        })?;
        let prefix = match (is_leap, is_lunar) {
            (Some(true), _) => LEAP_PREFIX,
            (_, Some(true)) => LUNAR_PREFIX,
            _ => "",
        };
        match marker_with_date {
            Some((marker, CalendarMark { lunar_month_and_day: Some(day), .. }))
                if !falls_on_lunar_day(&format!("{prefix}{text}"), day) =>
            {
                Err(contradiction(marker))
            }
            _ => Ok((prefix, text)),
        }
    }
}

/// Adds an answer to what is known, and returns whether the two agree.
fn merge_answer(known: &mut Option<bool>, answer: Option<bool>) -> bool {
    answer.is_none_or(|answer| *known.get_or_insert(answer) == answer)
}

/// Returns whether the date in `text` has this lunar month and day. Years are not compared, because the marker may hold
/// a date of birth. The last day of a short month counts as the 30th. Returns `true` for an unreadable date, which is
/// rejected later, when it is parsed.
fn falls_on_lunar_day(text: &str, (month, day): (i8, i8)) -> bool {
    if let Some(date) = lunar_formats::parse_if_marked_lunar(text) {
        return date.month == month && (date.day == day || (date.day, day) == (29, 30));
    }
    let orders = [DateOrder::YearMonthDay, DateOrder::DayMonthYear, DateOrder::MonthDayYear];
    let dates: Vec<_> =
        orders.iter().filter_map(|order| Some(cell::parse_date_and_time(text, Some(*order)).ok()?.0)).collect();
    let is_that_day = |date| {
        lunar::month_of(date).is_some_and(|lunar_month| {
            lunar_month.number == month
                && (date - lunar_month.first_day).get_days() + 1 == i32::from(day.min(lunar_month.day_count))
        })
    };
    dates.is_empty() || dates.into_iter().any(is_that_day)
}

/// Decides whose dates a marker describes. `others` are the columns that are not markers, from left to right.
fn marker_target<F>(marker: &MarkerColumn, date: &Column<F>, others: &[&Column<F>], rows: &[&Row]) -> MarkerTarget {
    let after = others.partition_point(|column| column.index < marker.index);
    let left = after.checked_sub(1).map(|index| others[index]);
    let right = others.get(after).copied();
    let is_beside = |predicate: &dyn Fn(&Column<F>) -> bool| left.into_iter().chain(right).any(predicate);
    let is_date = |column: &Column<F>| column.index == date.index;
    let is_other_personal_date = |column: &Column<F>| !is_date(column) && is_personal_date_header(&column.header);
    let has_dates = |column: &Column<F>| {
        column.field.is_none() && rows.iter().any(|row| cell::parse_date_and_time(row.cell(column.index), None).is_ok())
    };
    let marker_has_dates = || {
        rows.iter()
            .any(|row| marker.parse_cell(row.cell(marker.index)).is_some_and(|mark| mark.lunar_month_and_day.is_some()))
    };
    let name = normalize_header(&marker.header);
    let date_name = normalize_header(&date.header);
    let is_solar = ["양력", "solar"].iter().any(|word| date_name.contains(word))
        && !["음", "lunar"].iter().any(|word| date_name.contains(word));
    // A personal date is one that people keep in the lunar calendar, such as a birthday.
    let is_date_personal = is_personal_date_header(&date.header);
    let names_other_date = is_personal_date_header(&marker.header) && !is_date_personal;
    // In a table that also has birthdays, the lunar date is the birthday. The date of sending was calculated from it,
    // and is already solar.
    let is_send_date = ["due", "send", "발송", "예약", "전송"].iter().any(|word| date_name.contains(word));

    // Dates that are declared as solar have been converted already.
    let is_converted = is_solar && !marker_has_dates() || names_other_date && (is_send_date || marker_has_dates());
    // `likelihood` is how well the header fits a marker. Under an `Unlikely` one, the values have another explanation.
    if is_converted || marker.likelihood == MarkerLikelihood::Unlikely && !is_date_personal {
        MarkerTarget::OtherColumn
    } else if marker.likelihood != MarkerLikelihood::Likely {
        MarkerTarget::Unclear
    } else if date_name.len() > 2 && name.contains(&date_name) {
        MarkerTarget::DateColumn
    } else if !others.iter().any(|column| is_other_personal_date(column)) {
        let is_clear = !names_other_date && (is_date_personal || is_beside(&is_date) || !is_beside(&has_dates));
        if is_clear { MarkerTarget::DateColumn } else { MarkerTarget::Unclear }
    } else {
        match (is_beside(&is_date), is_beside(&is_other_personal_date)) {
            _ if names_other_date => MarkerTarget::OtherColumn,
            (true, false) => MarkerTarget::DateColumn,
            (false, true) => MarkerTarget::OtherColumn,
            _ if is_send_date && !is_date_personal => MarkerTarget::OtherColumn,
            // A marker usually follows its date.
            (true, true) if !is_date_personal && left.is_some_and(is_other_personal_date) => MarkerTarget::OtherColumn,
            _ => MarkerTarget::Unclear,
        }
    }
}
