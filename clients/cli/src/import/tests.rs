//! Turns files into triggers, without a cluster.

use std::collections::BTreeMap;

use clap::Parser;
use tables::import::triggers::Triggers;

use super::options::Options;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

/// Returns the due time and the payload of the first row, or the error of the file or of that row.
fn first_row(content: &str, options: &[&str]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, content).expect("written");
    let words = ["import", file.path().to_str().expect("text"), "--topic", "t"];
    let options = Command::parse_from(words.iter().chain(options)).options;
    let mut kind = Triggers { labels: BTreeMap::new(), allow_past: false };
    let (entries, requests) = options.read()?.entries(&mut kind, &options.settings())?;
    match &entries[0].due {
        Some(due) if entries[0].detail.is_empty() => {
            Ok(format!("{} {}", due.moment.strftime("%F %R"), String::from_utf8_lossy(&requests[0].payload)))
        }
        _ => Err(entries[0].detail.clone()),
    }
}

#[test]
fn the_time_of_day_is_used_wherever_it_is_clear() {
    let cases: &[(&str, &[&str])] = &[
        ("id,발송일시,,이름\na,2030-03-01,18:00,Kim", &[]),
        ("id,time,,name\na,2030-03-01,오후 6시,Kim", &[]),
        ("주문번호,예약일,예약시각,이름\na,2030-03-01 00:00:00,1800,Kim", &[]),
        ("id,due,name\na,20300301180000,Kim", &[]),
        ("id,due,name\na,2030-03-01,Kim", &["--time", "18:00"]),
        ("id,due,time,name\na,2030-03-01,,Kim", &["--time", "18:00"]),
        ("id,due,name\na,2030-03-01 18:00,Kim", &["--time", "09:00"]),
        ("id,due,name,\na,2030-03-01,Kim,18:00", &["--column", "time=column D"]),
        ("id,due,name,\na,2030-03-01 18:00,Kim,call first", &["--ignore-column", "column D"]),
        (",id,due,name,이름\n0,a,2030-03-01 18:00,Kim,Kim", &[]),
    ];
    for (content, options) in cases {
        assert_eq!(first_row(content, options).as_deref(), Ok(r#"2030-03-01 18:00 {"name":"Kim"}"#), "{content}");
    }
}

#[test]
fn other_columns_stay_in_the_payload() {
    let cases: &[(&str, &[&str], &str)] = &[
        ("id,due,예약시각\na,2030-03-01 09:00,18:00", &[], r#"2030-03-01 09:00 {"예약시각":"18:00"}"#),
        ("id,due,opens\na,2030-03-01,18:00", &["--time", "00:00"], r#"2030-03-01 00:00 {"opens":"18:00"}"#),
        ("id,due,rate,code\na,2030-03-01,0.5,0930", &[], r#"2030-03-01 00:00 {"code":"0930","rate":"0.5"}"#),
        ("id,due,영업시간\na,2030-03-01,9:00~18:00", &[], r#"2030-03-01 00:00 {"영업시간":"9:00~18:00"}"#),
        ("id,due,가입시각\na,2030-03-01,2024-01-01 10:00", &[], r#"2030-03-01 00:00 {"가입시각":"2024-01-01 10:00"}"#),
        ("id,due,최근발송일시\na,2030-03-01,202401011000", &[], r#"2030-03-01 00:00 {"최근발송일시":"202401011000"}"#),
        ("id,due,memo,Memo\na,2030-03-01,,b", &[], r#"2030-03-01 00:00 {"memo":"b"}"#),
        ("id,due,phone\na,2030-03-01,1.012345678E+09", &[], r#"2030-03-01 00:00 {"phone":"+821012345678"}"#),
    ];
    for (content, options, expected) in cases {
        assert_eq!(first_row(content, options).as_deref(), Ok(*expected), "{content}");
    }
}

#[test]
fn a_value_that_would_be_lost_is_reported() {
    for (content, expected) in [
        ("id,due,방문\na,2030-03-01,18:00", "--column \"time=방문\""),
        ("id,due,시,분\na,2030-03-01,18,30", "\"시\" holds \"18\""),
        ("id,due,희망시간\na,2030-03-01,1800", "--column \"time=희망시간\""),
        ("id,due,문자 발송 시간\na,2030-03-01,18", "--column \"time=문자 발송 시간\""),
        ("id,due,예약시각\na,2030-03-01,14:00~16:00", "--column \"time=예약시각\""),
        ("id,due,발송시간대\na,2030-03-01,6시쯤", "--column \"time=발송시간대\""),
        ("id,due,실행\na,2030-03-01,2030-03-01 18:00", "--column \"time=실행\""),
        ("id,due,구분,time\na,2030-03-01,오후,6:00", "is in the morning"),
        ("id,due,,name\na,2030-03-01 09:00,18:00,Kim", "column C: it has a value but no header"),
        ("id,due,memo,Memo\na,2030-03-01,x,y", "Memo: an earlier column is also named memo"),
        ("id,due,coupon\na,2030-03-01,8.80123E+15", "coupon: expected all digits"),
        ("id,due,payload\na,2030-03-01,8.80123E+15", "payload: expected all digits"),
        ("id,due,name\na,2030-03-01,김\u{fffd}", "name: an earlier conversion"),
    ] {
        let error = first_row(content, &[]).expect_err(content);
        assert!(error.contains(expected), "{content}: {error}");
    }
}
