use super::*;

/// Returns a calendar with these events, whose lines are separated by `|`.
fn file(events: &[&str]) -> String {
    let events: String = events.iter().map(|event| format!("BEGIN:VEVENT|{event}|END:VEVENT|")).collect();
    format!("BEGIN:VCALENDAR|PRODID:-//Google Inc//EN|{events}END:VCALENDAR|").replace('|', "\r\n")
}

fn days(text: impl AsRef<[u8]>) -> Result<(String, Vec<String>), String> {
    read(text.as_ref(), 2027).map(DayCollector::into_text_and_warnings)
}

#[test]
fn all_day_events_become_days() {
    let found = days(file(&[
        "DTSTART;VALUE=DATE:20270802|DTEND;VALUE=DATE:20270804|SUMMARY:여름| 휴가\\, 본사",
        "DTSTART;VALUE=DATE:20270503|SUMMARY;ALTREP=\"cid:a\":One",
        "DTSTART:20270510|DURATION:P1DT24H",
        "DTSTART;TZID=Asia/Seoul:20270601T000000|DTEND;TZID=Asia/Seoul:20270602T000000|SUMMARY:Midnight",
        "DTSTART:20270610T000000|DTEND:20270610T235959",
        "DTSTART:20270701|STATUS:CANCELLED",
    ]));
    let expected = "2027-05-03 One; 2027-05-10; 2027-05-11; 2027-06-01 Midnight; 2027-06-10; \
                    2027-08-02 여름휴가, 본사; 2027-08-03 여름휴가, 본사";
    assert_eq!(found, Ok((expected.to_owned(), Vec::new())));
}

#[test]
fn only_the_latest_revision_of_an_event_adds_days() {
    let mut events = [
        "UID:moved|SEQUENCE:9|DTSTART:20270101",
        "UID:moved|SEQUENCE:10|DTSTART:20270102",
        "UID:cancelled|DTSTART:20270201",
        "UID:cancelled|SEQUENCE:1|DTSTART:20270201|STATUS:CANCELLED",
        // An occurrence has revisions of its own.
        "UID:weekly|DTSTART:20270301|RRULE:FREQ=WEEKLY;COUNT=2",
        "UID:weekly|SEQUENCE:1|RECURRENCE-ID:20270308|DTSTART:20270309",
        "UID:weekly|SEQUENCE:2|RECURRENCE-ID:20270308T000000|DTSTART:20270310",
        // These are not revisions of each other.
        "UID:shared|DTSTART:20270401",
        "UID:shared|DTSTART:20270402",
        "SEQUENCE:1|DTSTART:20270501",
        "SEQUENCE:2|DTSTART:20270502",
    ];
    let expected = "2027-01-02; 2027-03-01; 2027-03-10; 2027-04-01; 2027-04-02; 2027-05-01; 2027-05-02";
    assert_eq!(days(file(&events)).unwrap().0, expected);
    events.reverse();
    assert_eq!(days(file(&events)).unwrap().0, expected);
}

#[test]
fn files_are_read_as_programs_and_editors_save_them() {
    let plain = file(&["DTSTART:20270503|SUMMARY:창립"]);
    let zone = "BEGIN:VTIMEZONE\nBEGIN:STANDARD\nDTSTART:19700101T000000\nEND:STANDARD\nEND:VTIMEZONE\nBEGIN:VEVENT";
    let alarm = "BEGIN:VALARM\nSUMMARY:Ring\nDURATION:PT5M\nEND:VALARM\nDTSTART";
    let texts = [
        plain.replace("\r\n", " \t\r\n"),
        plain.replace("\r\n", "\n\n"),
        plain.replace("\r\n", "\r"),
        plain.to_lowercase(),
        format!("\u{feff}\n {plain}"),
        format!("{}\u{feff}{plain}", file(&[])),
        format!("{}{plain}", file(&[]).trim_end()),
        plain.replace("DTSTART", alarm).replace("BEGIN:VEVENT", zone),
    ];
    let (before, after) = plain.as_bytes().split_at(plain.find('창').unwrap() + 1);
    let utf16 =
        format!("\u{feff}{}", plain.replace('립', "\r\n 립")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([[before, b"\r\n ", after].concat(), utf16]) {
        let expected = Ok(("2027-05-03 창립".to_owned(), Vec::new()));
        assert_eq!(days(&bytes), expected, "{:?}", String::from_utf8_lossy(&bytes));
    }
    assert_eq!(days(file(&["DTSTART:20270503|DTEND 20270505"])).unwrap().1.len(), 1);
}

#[test]
fn recurring_events_are_expanded() {
    for (event, expected) in [
        ("20270503|RRULE:FREQ=YEARLY;COUNT=2|DURATION:P2D", "2027-05-03; 2027-05-04; 2028-05-03; 2028-05-04"),
        ("20200503|RRULE:FREQ=YEARLY;INTERVAL=4;UNTIL=20280503", "2020-05-03; 2024-05-03; 2028-05-03"),
        // The start and the end of a day in Seoul, and the end of a day in New York.
        ("20270503|RRULE:FREQ=YEARLY;UNTIL=20280502T150000Z", "2027-05-03; 2028-05-03"),
        ("20270503|RRULE:FREQ=YEARLY;UNTIL=20280502T145959Z", "2027-05-03"),
        ("20270503|RRULE:FREQ=YEARLY;UNTIL=20280503T035959Z", "2027-05-03"),
        ("20271125|rrule:freq=yearly;bymonth=11;byday=4th;count=2", "2027-11-25; 2028-11-23"),
        ("20280229|RRULE:FREQ=YEARLY;COUNT=2", "2028-02-29; 2032-02-29"),
        ("20280229|RRULE:FREQ=YEARLY;BYMONTH=2;BYMONTHDAY=-1;COUNT=2", "2028-02-29; 2029-02-28"),
        ("20270915|RRULE:RSCALE=DANGI;FREQ=YEARLY;COUNT=2", "2027-09-15; 2028-10-03"),
        ("20270503|RRULE:FREQ=YEARLY;COUNT=4|EXDATE:20270503,20280503T000000|EXDATE:20290502T150000Z", "2030-05-03"),
        ("20270503|RDATE;VALUE=DATE:20280504,20290507", "2027-05-03; 2028-05-04; 2029-05-07"),
    ] {
        assert_eq!(days(file(&[&format!("DTSTART:{event}")])), Ok((expected.to_owned(), Vec::new())), "{event}");
    }
}

#[test]
fn an_endless_event_is_listed_from_last_year_to_ten_years_ahead() {
    for end in ["", ";UNTIL=99991231"] {
        let (days, warnings) = days(file(&[&format!("DTSTART:19690503|RRULE:FREQ=YEARLY{end}|SUMMARY:A")])).unwrap();
        assert!(days.starts_with("2026-05-03 A; 2027-05-03 A") && days.ends_with("2037-05-03 A"), "{days}");
        assert!(warnings.concat().ends_with("until the day shown: A (2037-12-31)"), "{warnings:?}");
    }
}

#[test]
fn other_events_move_and_cancel_occurrences() {
    let found = days(file(&[
        "UID:a|RECURRENCE-ID;VALUE=DATE:20280503|DTSTART:20280504|SUMMARY:Moved",
        "UID:a|DTSTART:20270503|RRULE:FREQ=YEARLY;COUNT=3",
        "UID:a|RECURRENCE-ID:20290503T000000|STATUS:CANCELLED",
        "UID:b|DTSTART:20270601|RRULE:FREQ=YEARLY|STATUS:CANCELLED",
        "UID:b|RECURRENCE-ID:20280601|DTSTART:20280602",
        "UID:c|RECURRENCE-ID:20270503|DTSTART:20270701|SUMMARY:Alone",
    ]));
    assert_eq!(found.unwrap().0, "2027-05-03; 2027-07-01 Alone; 2028-05-04 Moved");
}

#[test]
fn observances_of_google_are_left_out() {
    let warning = "observances are not days off, and are left out: Eve (2027-12-24)";
    for (holiday, observance) in [
        ("Public holiday", "Observance"),
        ("Public holiday in Seoul", "Observance\\nTo hide observances\\, go to the settings"),
        ("공휴일", "기념일"),
        ("祝日", "祭日\\nGoogle カレンダーの [設定] > [日本の祝日]"),
        ("", "기념일\\n기념일을 숨기려면 설정"),
    ] {
        let found = days(file(&[
            &format!("DTSTART:20271224|SUMMARY:Eve|DESCRIPTION:{observance}"),
            &format!("DTSTART:20271225|DESCRIPTION:{holiday}"),
        ]));
        assert_eq!(found, Ok(("2027-12-25".to_owned(), vec![warning.to_owned()])), "{observance}");
    }
    assert_eq!(days(file(&["DTSTART:20270503|DESCRIPTION:기념일"])).unwrap().0, "2027-05-03");
}

#[test]
fn an_error_names_its_event() {
    let first = "UID:a|DTSTART:20270101|RRULE:FREQ=YEARLY|SUMMARY:Fol| ded";
    for (lines, expected) in [
        ("T090000", "an all-day event"),
        ("T000000Z", "an all-day event"),
        ("|DURATION:PT1H", "whole days"),
        ("|DTEND:20270502", "an end on or after"),
        ("|DTEND:20990101", "at most 2000 days"),
        ("|RRULE:FREQ=HOURLY", "RRULE: expected FREQ"),
        ("|RRULE:FREQ=DAILY", "at most 2000 days"),
        ("|RRULE:FREQ=YEARLY|EXDATE:soon", "EXDATE such as"),
        ("|RRULE:FREQ=YEARLY|EXRULE:FREQ=YEARLY", "EXRULE"),
        ("|RDATE;VALUE=PERIOD:20270601T090000Z/PT1H", "RDATE"),
        ("|UID:a|RECURRENCE-ID;RANGE=THISANDFUTURE:20280101", "RANGE"),
        ("|BEGIN:VALARM", "expected END:VALARM, got END:VEVENT in line 14"),
        ("|BEGIN:VEVENT", "expected END:VEVENT"),
    ] {
        let error = days(file(&[first, &format!("SUMMARY:Party|DTSTART:20270503{lines}")])).unwrap_err();
        assert!(error.starts_with("event \"Party\" (2027-05-03, line 10): ") && error.contains(expected), "{error}");
    }
    assert_eq!(days(file(&["UID:1"])).unwrap_err(), "event \"\" (line 3): expected DTSTART");
    assert!(days(file(&[]).replace("END:VCALENDAR", "")).unwrap_err().contains("expected END:VCALENDAR"));
    for text in ["", "<html>", "BEGIN:VCARD\nEND:VCARD"] {
        assert!(days(text).unwrap_err().contains("BEGIN:VCALENDAR"), "{text}");
    }
}

#[test]
fn depth_and_work_are_bounded() {
    assert!(days(file(&[&"BEGIN:X|".repeat(20_000)])).unwrap_err().contains("at most 16 levels"));
    // Each of these rules spans more than 2,000 years.
    let rule = "DTSTART:00010101|RRULE:FREQ=YEARLY;UNTIL=99990101";
    assert!(days(file(&[rule; 3])).unwrap_err().contains("span at most"));
    let allocated = |count| {
        let text = file(&vec!["UID:a|DTSTART:20270503|RDATE:20270504|SUMMARY:Day"; count]);
        fuzz::allocations::during(|| days(&text).unwrap()).1
    };
    assert!(allocated(5_000) < 20 * allocated(500));
}
