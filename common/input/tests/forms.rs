//! Tests of the accepted input formats. The server's tests cover input that arrives in calls.

use input::{contact, date_formats, file, link, number, text, time};
use proptest::prelude::*;

#[test]
fn unambiguous_numbers_are_parsed() {
    for given in ["4500", " 4,500 won", "4,500원", "₩4,500", "KRW 4500.00", "４５００\n"] {
        assert_eq!(number::parse_won(given), Some(4_500), "{given}");
    }
    for given in
        ["", "원", "45,00", "0,500", "4500,000", "4.000", "4.5", "-1", "+1", "4²", "4 500", "1E+11", "$45", "4천원"]
    {
        assert_eq!(number::parse_won(given), None, "{given}");
    }
}

fn written_as(given: &str, order: Option<date_formats::DateOrder>) -> Result<String, date_formats::Error> {
    let (day, time) = date_formats::parse_date_and_time(given, order)?;
    Ok(time.map_or(day.to_string(), |time| (jiff::civil::DateTime::from(day) + time).to_string()))
}

#[test]
fn common_date_formats_are_parsed() {
    for day in [
        "2027-02-14",
        "2027/2/14",
        "2027. 2. 14.",
        "2027.02.14(일)",
        "2027년 2월 14일",
        "27년 2월 14일 일요일",
        "20270214",
        "２０２７－０２－１４",
        "14/02/2027",
        "2/14/2027",
        "14.02.2027",
        "14-Feb-27",
        "Sunday, February 14, 2027",
    ] {
        assert_eq!(written_as(day, None).as_deref(), Ok("2027-02-14"), "{day}");
        for time in
            ["15:30", "15:30:00", "3:30 PM", "오후 3:30:00", "3:30:00 오후", "오후 3시 30분", "오후 3시 반", "15시30분"]
        {
            let given = format!("{day} {time}");
            assert_eq!(written_as(&given, None).as_deref(), Ok("2027-02-14T15:30:00"), "{given}");
        }
    }
    for (given, expected) in [
        ("46432", "2027-02-14"),
        ("46432.64583", "2027-02-14T15:30:00"),
        ("2027-02-14T09:30:00.250", "2027-02-14T09:30:00.25"),
        ("2027-02-14 24:00", "2027-02-15T00:00:00"),
        ("2027-02-14 오전 12:00", "2027-02-14T00:00:00"),
        ("2027-02-14 12 pm", "2027-02-14T12:00:00"),
        ("2027-02-14 새벽 5시", "2027-02-14T05:00:00"),
        ("2027-02-14 낮 12시 반", "2027-02-14T12:30:00"),
        ("2027-02-14 낮 2시", "2027-02-14T14:00:00"),
        ("2027-02-14 저녁 7시", "2027-02-14T19:00:00"),
        ("2027-02-14 밤 23:00", "2027-02-14T23:00:00"),
        ("Sun Feb  7 09:30:00 2027", "2027-02-07T09:30:00"),
        ("3/3/2027", "2027-03-03"),
        ("June 3, 2027", "2027-06-03"),
    ] {
        assert_eq!(written_as(given, None).as_deref(), Ok(expected), "{given}");
    }
    assert_eq!(date_formats::parse_time_of_day("0.375"), date_formats::parse_time_of_day("9시"));
    assert_eq!(
        ["9", "9.30", "0.30", "930", "9:60", "25:00", "오전 13시"].map(date_formats::parse_time_of_day),
        [None; 7]
    );
}

#[test]
fn a_day_is_never_guessed() {
    use date_formats::DateOrder::{DayMonthYear, MonthDayYear, YearMonthDay};
    use date_formats::Error::{Ambiguous, Unreadable, UnreadableTime, WeekdayMismatch};
    for (given, order, expected) in [
        ("03/04/2027", None, Err(Ambiguous)),
        ("03/04/2027", Some(DayMonthYear), Ok("2027-04-03")),
        ("03/04/2027", Some(MonthDayYear), Ok("2027-03-04")),
        ("14/02/2027", Some(MonthDayYear), Err(Unreadable)),
        ("27.02.14", None, Err(Ambiguous)),
        ("27.02.14", Some(YearMonthDay), Ok("2027-02-14")),
        ("2027-02-14 (월)", None, Err(WeekdayMismatch)),
        ("2027-02-30", None, Err(Unreadable)),
        ("2월 14일", None, Err(Unreadable)),
        ("2/14 10:30", Some(MonthDayYear), Err(Unreadable)),
        ("Feb 14 10:30", None, Err(Unreadable)),
        ("Feb 14 10 pm", None, Err(Unreadable)),
        ("2027-02 10:30", None, Err(Unreadable)),
        ("2027-02-14 9", None, Err(UnreadableTime("9".into()))),
        ("2027-02-14 밤 12시", None, Err(UnreadableTime("밤 12시".into()))),
        ("2027-02-14 저녁 1시", None, Err(UnreadableTime("저녁 1시".into()))),
        ("Sun Feb 14 09:00:00 CST 2027", None, Err(UnreadableTime("09:00:00 cst".into()))),
        ("2027-02-14 09:00+09", None, Err(UnreadableTime("09:00+09".into()))),
        ("4500", None, Err(Unreadable)),
    ] {
        assert_eq!(written_as(given, order), expected.map(str::to_owned), "{given}");
    }
}

#[test]
fn korean_numbers_are_mobile_or_not() {
    let is_non_mobile = |given| contact::is_korean_non_mobile(&contact::normalize_phone(given).expect(given));
    for given in ["02-123-4567", "+82 31 123 4567", "070-1234-5678", "0507-1234-5678", "080-123-4567", "+82 1688 1234"]
    {
        assert!(is_non_mobile(given), "{given}");
    }
    for given in ["010-1234-5678", "+82 010 1234 5678", "011-123-4567", "+1 212 555 0100", "+81 3 1234 5678", ""] {
        assert!(!is_non_mobile(given), "{given}");
    }
}

#[test]
fn the_leading_zero_of_a_mobile_number_is_restored() {
    for given in
        ["010-1234-5678", "1012345678", "1012345678.0", "1,012,345,678", "10-1234-5678", "821012345678", "'01012345678"]
    {
        assert_eq!(contact::normalize_phone_in_cell(given).as_deref(), Some("+821012345678"), "{given}");
    }
    for given in ["1.01235E+09", "101234567", "2125550100", "12345678"] {
        assert_eq!(contact::normalize_phone_in_cell(given), None, "{given}");
    }
}

proptest! {
    #[test]
    fn no_date_causes_a_panic(given in "[0-9]{0,9}([ ./:,년월일시반(-]{1,2}([0-9]{1,5}|feb|pm|é)){0,7}") {
        let _ = (date_formats::parse_date_and_time(&given, None), date_formats::parse_time_of_day(&given));
    }
}

#[test]
fn the_encoding_of_a_file_is_found() {
    for bytes in [
        &b"\xea\xb0\x80\r"[..],
        b"\xef\xbb\xbf\xea\xb0\x80\n",
        b"\xff\xfe\x00\xac\n\x00",
        b"\xfe\xff\xac\x00\x00\n",
        b"\xb0\xa1\r\n",
    ] {
        assert_eq!(file::decode_text(bytes).unwrap(), "가\n", "{bytes:?}");
    }
    for bytes in [&b"PK\x03\x04\x14\x00"[..], b"a\0b\0", b"caf\xe9,"] {
        assert!(file::decode_text(bytes).is_err(), "{bytes:?}");
    }
    assert_eq!(file::decode_with_charset(b"\xb0\xa1", "ISO-8859-1"), None);
}

#[test]
fn western_text_is_not_read_as_korean() {
    let late = [&b"1,plain\n".repeat(20_000)[..], b"2,It\x92s your day\n"].concat();
    for bytes in [&b"id,message\n1,It\x92s your day\n"[..], b"id,name\n1,Ren\xe9e M\xfcller\n", &late] {
        assert!(file::decode_text(bytes).unwrap_err().to_string().contains("windows-1252: save it as UTF-8"));
    }
    let long = "생일 축하합니다\n".repeat(10_000);
    for text in ["id,name\n1,김보신\n", "[node]\n# 가\nid = 2", r#"{"in":"5m","payloadText":"가"}"#, &long] {
        assert_eq!(file::decode_text(&encoding_rs::EUC_KR.encode(text).0).unwrap(), text);
        assert_eq!(file::decode_text(text.as_bytes()).unwrap(), text);
    }
}

#[test]
fn a_space_may_precede_an_offset() {
    for given in ["2027-02-14 19:00:00.000 +0900", "2027-02-14 19:00 +09:00", "2027-02-14 05:00:00 -0500"] {
        assert_eq!(time::parse_human_timestamp(given), "2027-02-14T10:00:00Z".parse().ok(), "{given}");
    }
    for range in ["2027-02-14 09:00 -10:00", "2027-02-14 09:00 - 10:00", "2027-02-14 09:00 -10"] {
        assert_eq!(time::parse_human_timestamp(range), None, "{range}");
    }
}

#[test]
fn copied_blanks_are_replaced_outside_of_quotes_only() {
    let given = "# it's\n~a~=~\"~\\\"~\"~\nb='\\'~".replace('~', "\u{a0}");
    let second = file::parse_tolerating_unicode_spaces(&given, |text| Err::<(), _>(text.replace('\u{a0}', "~")));
    assert_eq!(second.unwrap_err(), "# it's\n a = \"~\\\"~\" \nb='\\' ");
}

#[test]
fn no_character_is_cut_in_two() {
    assert_eq!(
        [0, 1, 2, 3, 4, 5].map(|most| text::truncate_to_code_points("가👍🏽🇰🇷", most)),
        ["", "가", "가", "가👍🏽", "가👍🏽", "가👍🏽🇰🇷"]
    );
}

#[test]
fn a_time_is_never_guessed() {
    assert_eq!(time::parse_date_time("2027-12-31 24:00"), time::parse_date_time("2028-01-01T00:00"));
    for given in [
        "2027-02-14T09",
        "2027-02-14T09:00-05:00",
        "2027-02-14 오후 9:00",
        "02/03/2027",
        "20270214",
        "9999-12-31T24:00",
    ] {
        assert_eq!(time::split_time_and_zone(given), None, "{given}");
    }
    for given in ["2027-02-14 09:00", "2027-02-14 09:00 10:00", "2027-02-14T09:00 10:00"] {
        assert_eq!(time::parse_timestamp(given), None, "{given}");
    }
    for range in ["14:00-16:00", "09:00-10:00", "22:00-02:00", "0900-1000", "14-16", "09:00:00-10:00:00"] {
        assert_eq!(time::parse_human_timestamp(&format!("2027-02-14 {range}")), None, "{range}");
    }
    for given in [
        "2027-02-14 09:00-05:00",
        "2027-02-14 11:00-03:00",
        "2027-02-14 07:00-07:00",
        "2027-02-14T09:00-05:00",
        "2027-02-14 09:00:00-05:00",
        "2027-02-14 09:00-05",
        "2027-02-14 23:00+09:00",
    ] {
        assert_eq!(time::parse_human_timestamp(given), "2027-02-14T14:00:00Z".parse().ok(), "{given}");
    }
}

proptest! {
    /// A response may be sent back in a request, and a forwarded call is normalized again.
    #[test]
    fn normalization_is_idempotent(given in "(.|[ \r\n\u{200b}\u{200d}\u{3164}\u{301}\u{1100}\u{1161}a/.]){0,12}") {
        for read in [text::normalize_single_line, text::normalize_multiline, text::fold_lookalikes_and_trim] {
            prop_assert_eq!(read(&read(&given)), read(&given));
        }
        let _ = (link::trimmed_last_path_segment(&given), contact::normalize_phone(&given), contact::normalize_email(&given), time::split_time_and_zone(&given), number::parse_won(&given));
    }
}

#[test]
fn the_end_of_the_year_9999_is_a_timestamp() {
    let last = time::parse_timestamp("9999-12-30T22:00:00Z").expect("the last second of the type");
    for given in ["9999-12-31T23:59:59Z", "9999-12-31T23:59:59.9999999+09:00"] {
        assert_eq!(time::parse_timestamp(given), Some(last), "{given}");
    }
    for given in ["9999-12-32T00:00:00Z", "9999-12-31T23:59:59", "9999-12-31"] {
        assert_eq!(time::parse_timestamp(given), None, "{given}");
    }
}
