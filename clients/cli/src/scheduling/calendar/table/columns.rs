//! Finds the columns of a calendar table that decide its days.

use tables::spreadsheet::{self, Field, ReadOptions, Table, normalize_header};

use super::super::notation::DateNotation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DayField {
    Date,
    End,
    Name,
    /// The weekday follows from the date, so it is not read and causes no warning.
    Weekday,
    /// The year of dates that have none.
    Year,
    /// The number of days of a row that has no end.
    DayCount,
    StartTime,
    EndTime,
    IsAllDay,
    IsDayOff,
    IsWorkingDay,
    IsEnabled,
    IsCancelled,
    Repeats,
    /// A kind or a state, of which some values mean that the row is no day off.
    Kind,
}

impl Field for DayField {
    const HEADERS: &'static [(DayField, &'static [&'static str])] = &[
        (DayField::Date, &["date", "start", "start date", "from", "날짜", "일자", "시작일"]),
        (DayField::End, &["end", "end date", "to", "until", "종료일"]),
        (DayField::Name, &["name", "holiday", "이름", "명칭", "휴일명", "공휴일명", "사유"]),
        (DayField::Weekday, &["weekday", "요일"]),
    ];
    const DATE_FIELDS: &'static [DayField] = &[DayField::Date, DayField::End];
}

/// Further headers of the first day. Like all headers below, they are normalized and separated by spaces.
const START_HEADERS: &str = "locdate dtstart startdt firstday holidaydate 시작 시작일자 시작날짜 시작일시 휴무시작일 \
                      휴일시작일 휴일일자 휴무일자 일자및요일";
/// Headers that mean the date only if no other does.
const VAGUE_START_HEADERS: &str =
    "period dates day 기간 휴무기간 휴무일 휴일 공휴일 기준일 기준일자 일시 년월일 연월일";

/// The other headers. They are not in [`Field::HEADERS`], because such words also occur in titles and values, and must
/// not decide which row is the header.
const SECONDARY_HEADERS: [(DayField, &str); 13] = [
    (DayField::Date, START_HEADERS),
    (
        DayField::End,
        "dtend enddt lastday endday through finish finishdate todate dateto dateend 종료 종료일자 종료날짜 \
         종료일시 끝 끝날짜 끝일자 끝나는날 마지막날 마지막일 까지 휴무종료일 휴일종료일 휴가종료일 휴무종료일자",
    ),
    (DayField::Year, "year 연도 년도 년"),
    (DayField::DayCount, "days duration numberofdays period 일수 휴무일수 휴일일수 기간 휴무기간"),
    (DayField::StartTime, "starttime time 시작시간 시작시각 시간 시각"),
    (DayField::EndTime, "endtime 끝시간 종료시간 종료시각"),
    (DayField::IsAllDay, "allday alldayevent isallday 하루종일 종일 종일여부 종일일정"),
    (
        DayField::IsDayOff,
        "isholiday holidayyn isdayoff isoffday dayoff closed isclosed 휴일여부 공휴일여부 휴무여부 휴무일여부 휴업여부 \
         휴장여부 공공기관휴일여부",
    ),
    (
        DayField::IsWorkingDay,
        "businessday isbusinessday workingday isworkingday workday isworkday open isopen 영업여부 영업일여부 근무여부 \
         근무일여부 개장여부 개장일여부",
    ),
    (DayField::IsEnabled, "active isactive enabled useyn 사용여부 적용여부"),
    (DayField::IsCancelled, "cancelled canceled deleted delyn 취소 취소여부 삭제여부"),
    (DayField::Repeats, "repeat repeats recurrence recurring rrule yearly annual 반복 반복여부 반복주기 매년 매년반복"),
    (
        DayField::Name,
        "subject summary title datename holidayname event 제목 휴일명칭 휴무명 휴무일명 휴무사유 일정명 행사명",
    ),
];
/// Headers of columns that say whether a row is a day off, if all their values are yes or no.
const MAYBE_DAY_OFF_HEADERS: &str = "holiday publicholiday 휴일 공휴일 휴무 휴무일";
const KIND_HEADERS: &str = "status state type kind category 상태 구분 종류 유형 휴일구분 근무구분";
/// The values of [`DayField::Kind`] that are no days off.
const WORKING_KINDS: &str = "cancelled canceled observance workday workingday businessday 취소 취소됨 근무 근무일 정상근무 \
                       대체근무 대체근무일 영업 영업일 정상영업";

/// Reads a table, and assigns its columns.
pub fn read_table(bytes: &[u8], sheet: Option<&str>, ignored: &[String]) -> Result<Table<DayField>, String> {
    let read = |date_headers: &str| {
        let columns = date_headers.split_whitespace().map(|header| (DayField::Date, header.to_owned())).collect();
        Table::from_bytes(
            bytes,
            &ReadOptions {
                column_mappings: columns,
                ignored_headers: ignored.to_vec(),
                ..ReadOptions::for_sheet(sheet)
            },
        )
        .map_err(String::from)
    };
    let has_date = |table: &Table<DayField>| table.columns.for_field(DayField::Date).is_some();
    // Try only the standard headers first, and then the further headers of the date column.
    let mut table = match read("").and_then(|table| table.require_columns(&[DayField::Date]).map(|()| table)) {
        Ok(table) => table,
        Err(error) => [START_HEADERS, VAGUE_START_HEADERS]
            .into_iter()
            .find_map(|date_headers| read(date_headers).ok().filter(has_date))
            .ok_or(error)?,
    };
    // Of several columns for one field, the first is used. The others must agree with it, except for names.
    for (field, index) in detect_fields(&table) {
        match table.columns.for_field(field) {
            None => table.columns.assign_field(index, field),
            Some(_) if field == DayField::Name => {}
            Some(first) => check_columns_agree(&table, first, index)?,
        }
    }
    Ok(table)
}

/// Returns the fields of the columns that have values and no field yet, with their indexes.
fn detect_fields(table: &Table<DayField>) -> Vec<(DayField, usize)> {
    let detect = |column: &spreadsheet::Column<DayField>| {
        let header = normalize_header(column.header.split(['(', '[']).next()?);
        let mut values = table.rows.iter().map(|row| row.cell(column.index)).filter(|cell| !cell.is_empty()).peekable();
        values.peek()?;
        let field = match column.field {
            None | Some(DayField::Name) if contains_word(MAYBE_DAY_OFF_HEADERS, &header) => {
                values.all(|cell| parse_plain_yes_or_no(cell).is_some()).then_some(DayField::IsDayOff)
            }
            None if contains_word(KIND_HEADERS, &header) => {
                let has_holidays =
                    values.clone().any(|cell| parse_bool_with_field_synonyms(DayField::IsDayOff, cell) == Some(true));
                values.any(|cell| is_working_kind(cell, has_holidays)).then_some(DayField::Kind)
            }
            None => {
                let field = SECONDARY_HEADERS
                    .iter()
                    .find(|(_, headers)| contains_word(headers, &header))
                    .map(|(field, _)| *field);
                // A column "days" may also name the weekdays.
                field.filter(|field| *field != DayField::DayCount || values.any(|cell| cell.contains(char::is_numeric)))
            }
            Some(_) => None,
        };
        Some((field?, column.index))
    };
    table.columns.all().iter().filter_map(detect).collect()
}

/// Fails if a second column of a field contradicts the first.
fn check_columns_agree(
    table: &Table<DayField>,
    first: &spreadsheet::Column<DayField>,
    index: usize,
) -> Result<(), String> {
    let meaning = |text: &str| (parse_plain_yes_or_no(text), DateNotation::default().parse_day(text).ok());
    let is_same =
        |left: &str, right: &str| left == right || (meaning(left) != (None, None) && meaning(left) == meaning(right));
    let Some(row) = table.rows.iter().find(|row| !is_same(row.cell(first.index), row.cell(index))) else {
        return Ok(());
    };
    let right = table.columns.all().iter().find(|column| column.index == index).map_or("", |column| &column.header);
    let left = tables::text::truncate_to_width(&first.header, 40);
    let right = tables::text::truncate_to_width(right, 40);
    let row = row.number;
    Err(format!("the columns {left:?} and {right:?} differ in row {row}: leave out one with --ignore-column"))
}

/// Parses yes or no.
pub fn parse_plain_yes_or_no(text: &str) -> Option<bool> {
    const YES: &str = "y yes true t 1 o ○ ◯ ● ✓ ✔ v 예 네 참";
    const NO: &str = "n no false f 0 x × - none 아니오 아니요 거짓 없음 안함";
    let text = input::text::fold_lookalikes_and_trim(&input::text::to_nfc(text)).to_lowercase();
    (contains_word(YES, &text) || contains_word(NO, &text)).then(|| contains_word(YES, &text))
}

/// Parses yes or no, or a word that means one of them in this field's column, such as "closed" or "open".
pub fn parse_bool_with_field_synonyms(field: DayField, text: &str) -> Option<bool> {
    const OFF: &str = "휴일 공휴일 대체공휴일 임시공휴일 법정공휴일 대체휴일 임시휴일 휴무 휴무일 대체휴무 임시휴무 \
                       정기휴무 휴업 휴장 closed holiday publicholiday";
    const ONCE: &str = "반복안함 반복없음 반복하지않음 1회 한번 일회성 단발 doesnotrepeat norepeat never once onetime";
    const WORKING: &str = "평일 근무 근무일 영업 영업일 정상근무 정상영업 open";
    let (yes, no) = match field {
        DayField::IsDayOff => (OFF, WORKING),
        DayField::IsWorkingDay => (WORKING, OFF),
        DayField::IsEnabled => ("사용 적용", "미사용 사용안함 미적용"),
        DayField::IsCancelled => ("취소 삭제 cancelled canceled", "정상"),
        DayField::Repeats => ("", ONCE),
        // 종일 means "all day".
        _ => ("종일", ""),
    };
    parse_plain_yes_or_no(text).or_else(|| {
        Some(normalize_header(text))
            .filter(|word| contains_word(yes, word) || contains_word(no, word))
            .map(|word| contains_word(yes, &word))
    })
}

/// Returns whether a value of [`DayField::Kind`] means that its row is not a day off.
///
/// "Weekday" is ambiguous. Beside "holiday" it means a working day, and `weekday_is_working` is then set. Beside
/// "weekend" it only says on which day a holiday falls.
pub fn is_working_kind(text: &str, weekday_is_working: bool) -> bool {
    let word = normalize_header(text);
    contains_word(WORKING_KINDS, &word) || (weekday_is_working && contains_word("평일 weekday", &word))
}

fn contains_word(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|known| known == word)
}
