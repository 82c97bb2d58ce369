//! Reads the due times of small files.

use std::collections::BTreeMap;

use super::columns::Field;
use super::triggers::TriggerImport;
use super::{ImportSettings, ImportTable};
use crate::message::Audience;
use crate::spreadsheet::ReadOptions;

/// Returns the due time of the first row in Korea, or the error of that row or the file.
fn first_due_time(file: &str) -> Result<String, String> {
    let settings = ImportSettings {
        read_options: ReadOptions::for_sheet(None),
        defaults: BTreeMap::from([(Field::Zone, "Asia/Seoul".to_owned()), (Field::Topic, "t".to_owned())]),
        id_prefix: String::new(),
        date_order: None,
        default_time_of_day: None,
        audience: Audience::Cli,
    };
    let mut kind = TriggerImport { labels: BTreeMap::new(), allow_past: true };
    let entry = ImportTable::read(file.as_bytes(), &settings)?.check_rows(&mut kind, &settings)?.remove(0);
    match entry.due {
        Some(due) if entry.detail.is_empty() => Ok(due.zoned_time.strftime("%F %R").to_string()),
        _ => Err(entry.detail),
    }
}

fn read_due_cell(text: &str) -> Result<String, String> {
    first_due_time(&format!("id,due\na,\"{text}\""))
}

#[test]
fn a_part_of_the_day_in_another_column_is_not_ignored() {
    let read = |time: &str, word: &str| first_due_time(&format!("id,date,time,구분\na,2030-03-14,{time},{word}"));
    for (time, word) in [("7:00", "저녁"), ("9:00", "밤"), ("2:00", "낮"), ("1:00", "점심"), ("6:00", "P.M.")] {
        assert!(read(time, word).expect_err(word).contains("is in the morning"), "{word}");
    }
    for word in ["밤", "새벽", "오전"] {
        assert!(read("12:30", word).expect_err(word).contains("is at noon"), "{word}");
    }
    for (time, word) in [("19:00", "저녁"), ("07:00", "아침"), ("01:00", "밤"), ("09:00", "낮"), ("12:30", "오후")]
    {
        assert_eq!(read(time, word), Ok(format!("2030-03-14 {time}")), "{word}");
    }
    assert!(first_due_time("id,date,구분\na,2030-03-14,저녁").expect_err("no time").contains("would be 00:00"));
}

#[test]
fn a_part_of_the_day_selects_the_hour() {
    for (time, expected) in [
        ("오전 12:00", "00:00"),
        ("오전 0시", "00:00"),
        ("12 pm", "12:00"),
        ("3:30 p.m.", "15:30"),
        ("15:30 PM", "15:30"),
        ("새벽 5시", "05:00"),
        ("낮 12시 반", "12:30"),
        ("낮 2시", "14:00"),
        ("밤 23:00", "23:00"),
    ] {
        assert_eq!(read_due_cell(&format!("2030-03-14 {time}")), Ok(format!("2030-03-14 {expected}")), "{time}");
    }
    for time in ["오전 13시", "0:30 pm", "밤 12시", "저녁 1시"] {
        assert!(read_due_cell(&format!("2030-03-14 {time}")).is_err(), "{time}");
    }
}

#[test]
fn an_offset_may_follow_every_form_of_a_date() {
    for text in [
        "2030/03/14 19:00:00 +0900",
        "2030.03.14 19:00+09:00",
        "2030년 3월 14일 저녁 7시 +0900",
        "Thu, 14 Mar 2030 05:00:00 -0500",
        "3/14/2030 5:00:00 AM -05:00",
        "2030-03-14 9:00 -0100",
        "2030-03-14T10:00:00Z",
        "Thu Mar 14 18:00:00 GMT+08:00 2030",
    ] {
        assert_eq!(read_due_cell(text).as_deref(), Ok("2030-03-14 19:00"), "{text}");
    }
    let beside_zone = first_due_time("id,due,tz\na,2030/03/14 05:00 -0500,America/New_York");
    assert_eq!(beside_zone.as_deref(), Ok("2030-03-14 19:00"));
}

#[test]
fn a_range_or_an_impossible_offset_is_rejected() {
    for day in ["2030-03-14", "2030/3/14"] {
        for time in ["9:00-10:00", "09:00 -10:00", "0900 -1000", "9:00-10", "+0900", "19:00 +2500", "09:00-1800"] {
            assert!(read_due_cell(&format!("{day} {time}")).is_err(), "{day} {time}");
        }
    }
}

#[test]
fn the_unknown_zone_of_a_java_date_is_named() {
    for zone in ["PDT", "JST", "CST"] {
        let error = read_due_cell(&format!("Thu Mar 14 19:00:00 {zone} 2030")).expect_err(zone);
        assert!(error.contains(&format!("in place of \"19:00:00 {}\"", zone.to_lowercase())), "{error}");
    }
}
