//! Feeds random files to the readers of calendars. These run only as tests, because libFuzzer needs a library crate.
//!
//! `fuzz::sweep` runs a target on `input_count` inputs that it generates from the valid examples.

use fuzz::Target;

use super::days::DayCollector;
use super::notation::DateNotation;
use super::{ics, table};

/// The memory that one input may allocate. It is large, because a rule or a period of a few bytes can expand to 2,000
/// days with their names.
const ALLOCATED_MAX: usize = 4 << 20;

/// Checks that the server would accept the days, or that the error is short. Returns whether the input was accepted.
fn check(read: Result<DayCollector, String>) -> bool {
    let days = match read {
        Ok(days) => days.into_days_and_warnings().0,
        Err(error) => {
            assert!(error.chars().count() < 1_000, "{error}");
            return false;
        }
    };
    assert!(days.len() <= 2_000 && days.is_sorted_by(|one, next| one.date < next.date));
    for day in &days {
        assert!(
            ("1900".."2200").contains(&day.date.as_str()) && input::time::parse_date(&day.date).is_some(),
            "{day:?}"
        );
        assert!(input::text::grapheme_count(&day.name) <= 50 && day.name.chars().count() <= 200, "{day:?}");
    }
    true
}

/// Reads the input as a file, and as the lines of an event. Few mutations of a whole file would keep its BEGIN and END
/// lines intact.
fn check_event(input: &[u8]) -> bool {
    let file = [b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\n", input, b"\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"].concat();
    // 2027 stands for the current year.
    check(ics::read(input, 2027));
    check(ics::read(&file, 2027))
}

#[test]
fn any_icalendar_file_is_read_or_rejected() {
    let valid = [
        "DTSTART;VALUE=DATE:20270802|DTEND;VALUE=DATE:20270804|SUMMARY:여름| 휴가\\, 본사|BEGIN:VALARM|END:VALARM",
        "UID:a|DTSTART:20270503|DURATION:P2D|RRULE:FREQ=YEARLY;COUNT=3|EXDATE:20280503|RDATE:20270601|END:VEVENT|\
         BEGIN:VEVENT|UID:a|RECURRENCE-ID:20290502T150000Z|DTSTART:20290504",
        "DTSTART:20271125|RRULE:FREQ=MONTHLY;BYDAY=4TH;UNTIL=20280301T145959Z|DESCRIPTION:Public holiday",
    ];
    let target = Target::new("cli-icalendar", check_event).input_count(4_000).allocated_bytes_max(ALLOCATED_MAX);
    fuzz::sweep(&target, &valid.map(|event| event.replace('|', "\r\n").into_bytes()));
}

#[test]
fn any_calendar_table_is_read_or_rejected() {
    let valid = [
        "날짜,명칭,휴일여부\n2027-08-02(월)~04(수),휴가,Y\n2027.12.30-1.2,재고 조사,N\n음력 2027-08-14~16,추석,Y\n",
        "Subject,Start Date,Start Time,End Date,End Time,All day event\nA,5/13/2027,12:00 AM,5/14/2027,12:00 AM,True\n",
        "연도,일수,일자,음력,윤달\n2028,2일,5/1,Y,Y\n",
    ];
    // No sheet is selected, and no column is ignored.
    let target =
        Target::new("cli-calendar-table", |input| check(table::read(input, None, &[], DateNotation::default())));
    fuzz::sweep(
        &target.input_count(1_500).allocated_bytes_max(ALLOCATED_MAX),
        &valid.map(|text| text.as_bytes().to_vec()),
    );
}
