use super::*;

/// Reads a table whose rows are separated by `|`.
fn days(text: &str) -> Result<(String, Vec<String>), String> {
    read(text.replace('|', "\n").as_bytes(), None, &[], DateNotation::default())
        .map(DayCollector::into_text_and_warnings)
}

/// Checks that each table has these days, and causes no warning.
fn check(expected: &str, tables: &[&str]) {
    for text in tables {
        assert_eq!(days(text), Ok((expected.to_owned(), Vec::new())), "{text}");
    }
}

#[test]
fn a_table_has_days_and_periods() {
    let text = "휴무일|명칭,날짜,요일,종료일,비고,제목|창립기념일,2027.05.03,월,,본사,a|,2027-08-02,월,2027-08-03,,";
    let (days, warnings) = days(text).unwrap();
    assert_eq!(days, "2027-05-03 창립기념일; 2027-08-02; 2027-08-03");
    assert_eq!(warnings, ["columns that are not used: 비고, 제목"]);
}

#[test]
fn every_way_to_give_an_end_is_read() {
    check(
        "2027-08-02; 2027-08-03",
        &[
            "날짜,종료일자|2027-08-02,2027-08-03",
            "2027년 휴무일|시작일자,종료 일자|20270802,20270803",
            "기간|2027-08-02~03",
            "date,END_DT,반복|2027-08-02,2027-08-03,반복 안함",
            "연도,날짜|2027년,8/2(월)~8/3(화)",
            "날짜,일수|2027-08-02,2일",
            "날짜,종료일,기간|2027-08-02,2027-08-03,1박 2일",
            "start,end|2027-08-02 00:00:00,2027-08-03 00:00:00",
            "시작일시,종료일시|2027-08-02 00:00,2027-08-03 23:59",
        ],
    );
}

#[test]
fn an_event_of_outlook_ends_before_its_end_date() {
    let english = "Subject,Start Date,Start Time,End Date,End Time,All day event";
    check(
        "2027-05-03 A; 2027-05-13 B; 2027-05-14 B",
        &[
            &format!(
                "{english}|A,5/3/2027,12:00:00 AM,5/4/2027,12:00:00 AM,True|B,5/13/2027,0:00,5/15/2027,0:00,False"
            ),
            &format!("{english}|A,3/5/2027,,,,true|B,13/5/2027,00:00:00,15/5/2027,00:00:00,TRUE"),
            "제목,시작 날짜,시작 시간,끝 날짜,끝 시간,하루 종일|A,2027-05-03,오전 12:00:00,2027-05-04,오전 12:00:00,참|\
             B,2027-05-13,오전 12:00:00,2027-05-15,오전 12:00:00,TRUE",
        ],
    );
    let (days, warnings) = days(&format!("{english}|A,5/13/2027,,5/14/2027,,True")).unwrap();
    assert_eq!(days, "2027-05-13 A; 2027-05-14 A");
    assert_eq!(warnings, ["all-day rows without an end time include their end date: A (2027-05-14)"]);
}

#[test]
fn rows_that_are_no_days_off_are_left_out() {
    let portal = "dateKind,dateName,isHoliday,locdate,seq|01,신정,Y,20270101,1|02,식목일,N,20270405,1";
    let (found, warnings) = days(portal).unwrap();
    assert_eq!(found, "2027-01-01 신정");
    let left_out = "rows that are marked as no day off are left out: 식목일 (2027-04-05)";
    assert_eq!(warnings, ["columns that are not used: dateKind, seq", left_out]);
    for (header, off, working) in [
        ("휴일여부", "Y", "N"),
        ("휴일 여부(Y/N)", "휴일", "평일"),
        ("휴무", "O", ""),
        ("holiday", "1", "0"),
        ("영업일여부", "N", "Y"),
        ("휴장여부", "Y", "N"),
        ("휴일여부", "대체공휴일", "N"),
        ("구분", "공휴일", "평일"),
        ("사용여부", "사용", "미사용"),
        ("취소", "", "예"),
        ("구분", "창립기념일", "정상 근무"),
    ] {
        let (found, warnings) = days(&format!("날짜,{header}|2027-01-01,{off}|2027-04-05,{working}")).unwrap();
        assert_eq!(found, "2027-01-01", "{header}");
        assert_eq!(warnings, ["rows that are marked as no day off are left out: 2027-04-05"]);
    }
}

#[test]
fn ends_at_midnight_are_inclusive_if_a_row_shows_it() {
    let (days, warnings) = days("date,end,end time|2027-05-03,2027-05-03,00:00|2027-08-02,2027-08-03,00:00").unwrap();
    assert_eq!(days, "2027-05-03; 2027-08-02; 2027-08-03");
    assert!(warnings.concat().starts_with("rows include their end date"), "{warnings:?}");
}

#[test]
fn an_unknown_column_is_judged_by_its_values() {
    let table = |header, [one, other]: [&str; 2]| days(&format!("date,{header}|2027-08-02,{one}|2027-12-25,{other}"));
    for (header, values) in [
        ("마감일", ["2027-08-04", "2027-12-25"]),
        ("observed", ["", "2027-12-24"]),
        ("HOLI_YN", ["Y", "N"]),
        ("opnd_yn", ["N", "Y"]),
    ] {
        let error = table(header, values).unwrap_err();
        assert!(error.contains(header) && error.contains("--ignore-column"), "{error}");
    }
    for (header, values) in [
        ("Reminder Date", ["2027-08-01", "2027-12-24"]),
        ("결재일", ["2027-01-04", "2027-01-04"]),
        ("유급휴일여부", ["Y", "N"]),
        ("Private", ["True", "False"]),
        ("Days", ["Mon", "Sat"]),
        ("구분", ["평일", "주말"]),
    ] {
        let expected = ("2027-08-02; 2027-12-25".to_owned(), vec![format!("columns that are not used: {header}")]);
        assert_eq!(table(header, values), Ok(expected));
    }
    let month: String = (1..=28).map(|day| format!("|2027-02-{day:02},{}", u8::from(day % 7 == 0))).collect();
    assert!(days(&format!("date,f1{month}")).unwrap_err().contains("which rows are days off"));
}

#[test]
fn a_header_a_cell_or_a_column_marks_a_date_as_lunar() {
    for text in ["날짜(음력)|2027-08-15", "날짜|음력 2027-08-15", "날짜,음력|2027-08-15,Y"] {
        assert_eq!(days(text).unwrap().0, "2027-09-15", "{text}");
    }
    assert_eq!(days("날짜,음력,윤달|2028-05-01~02,Y,Y").unwrap().0, "2028-06-23; 2028-06-24");
    assert_eq!(days("날짜,종료일자,음력|2027-08-15,2027-08-16,Y").unwrap().0, "2027-09-15; 2027-09-16");
}

#[test]
fn an_error_names_its_row() {
    for (text, expected) in [
        ("date,name|2027-05-03,a|soon,b", "row 3: date"),
        ("date,name|,a", "row 2: date"),
        ("date,end|2027-05-03,2027-05-02", "row 2: expected an end"),
        ("date,end|2027-05-03~04,2027-05-05", "row 2: end: expected the last day"),
        ("2027-05-03", "a column date"),
        ("date,end|5/3/2027,5/4/2027", "--date-order"),
        ("date|27.02.30", "--date-order"),
        ("date|8/2~8/4", "--year"),
        ("date|2027-05-03 13:00", "row 2: expected whole days"),
        ("date,start time,end time|2027-05-03,09:00,13:00", "row 2: expected whole days"),
        ("date,종일|2027-05-03,N", "row 2: expected whole days"),
        ("date,일수|2027-05-03,0.5", "row 2: 일수"),
        ("date,기간|2027-05-03,2주", "row 2: 기간"),
        ("date,휴일여부|2027-05-03,N|2027-05-04,", "row 3: 휴일여부"),
        ("date,휴일여부|2027-05-03,미정", "row 2: 휴일여부"),
        ("date,반복|2027-05-03,매년", "row 2: 반복"),
        ("date,종료일,종료일자|2027-05-03,2027-05-04,2027-05-05", "differ in row 2"),
    ] {
        let error = days(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn options_resolve_what_a_table_leaves_open() {
    let notation = DateNotation { order: Some(DateOrder::MonthDayYear), default_year: Some(2028) };
    let days = read("date,반복\n5/3/2027,매년\n8/2,\n".as_bytes(), None, &["반복".to_owned()], notation).unwrap();
    assert_eq!(days.into_text_and_warnings().0, "2027-05-03; 2028-08-02");
}
