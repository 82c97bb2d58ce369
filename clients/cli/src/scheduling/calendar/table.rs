//! Reads days from a spreadsheet.

use std::path::Path;

use input::lunar_formats::is_lunar_header;
use tables::spreadsheet::{Choices, Field};

use super::days::{Days, parse_day};
use crate::common::text_file;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Date,
    End,
    Name,
    /// The weekday follows from the date, so it is not read and causes no warning.
    Weekday,
}

impl Field for Column {
    const HEADERS: &'static [(Column, &'static [&'static str])] = &[
        (Column::Date, &["date", "start", "start date", "from", "날짜", "일자", "시작일"]),
        (Column::End, &["end", "end date", "to", "until", "종료일"]),
        (Column::Name, &["name", "holiday", "이름", "명칭", "휴일명", "공휴일명", "사유"]),
        (Column::Weekday, &["weekday", "요일"]),
    ];
    const DATES: &'static [Column] = &[Column::Date, Column::End];
}

/// Returns the days of a table, and the warnings about it.
pub fn read(path: &Path, sheet: Option<&str>) -> Result<(Days, Vec<String>), String> {
    let table = text_file::table(path, &Choices::sheet(sheet))?;
    table.require(&[Column::Date])?;
    let mut days = Days::default();
    table.parse(|row| {
        let day = |field: Column| {
            let (marker, expected) = match table.columns.of(field) {
                Some(column) if is_lunar_header(&column.header) => ("lunar ", "a valid lunar date such as 2027-08-15"),
                _ => ("", "a day such as 2027-02-08"),
            };
            row.value(field, expected, |text| parse_day(&format!("{marker}{text}")).ok())
        };
        let first = day(Column::Date)?;
        let last = if row.text(Column::End)?.is_empty() { first } else { day(Column::End)? };
        days.add(first, last, row.text(Column::Name)?)
    })?;
    Ok((days, table.warnings(|column| column.field.is_some())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_csv(text: &str) -> Result<(Vec<String>, Vec<String>), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let (days, warnings) = read(file.path(), None)?;
        Ok((days.0.iter().map(|(day, names)| format!("{day} {}", names.join("+"))).collect(), warnings))
    }

    #[test]
    fn a_table_has_days_and_periods() {
        let text =
            "휴무일 목록\n명칭,날짜,요일,종료일,비고\n창립기념일,2027.05.03,월,,본사\n,2027-08-02,월,2027-08-03,\n";
        let (days, warnings) = read_csv(text).unwrap();
        assert_eq!(days, ["2027-05-03 창립기념일", "2027-08-02 ", "2027-08-03 "]);
        assert_eq!(warnings, ["columns that are not used: 비고"]);
    }

    #[test]
    fn a_header_or_a_cell_marks_a_date_as_lunar() {
        for text in ["날짜(음력),명칭\n2027-08-15,추석\n", "날짜,명칭\n음력 2027-08-15,추석\n"] {
            assert_eq!(read_csv(text).unwrap().0, ["2027-09-15 추석"], "{text}");
        }
    }

    #[test]
    fn an_error_names_its_row() {
        for (text, expected) in [
            ("date,name\n2027-05-03,a\nsoon,b\n", "row 3: date"),
            ("date,name\n,a\n", "row 2: date"),
            ("date,end\n2027-05-03,2027-05-02\n", "row 2: expected an end"),
            ("2027-05-03\n", "a column date"),
        ] {
            let error = read_csv(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
