//! The options that give a command its days: as arguments, or in a table or an iCalendar file.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use input::date_formats::DateOrder;
use proto::series::v1::CalendarDay;
use tables::import::parse_date_order;
use tables::spreadsheet::FILE_MIB_MAX;
use tables::text::truncate_to_width;

use super::days::DayCollector;
use super::notation::DateNotation;
use super::{ics, table};
use crate::common::failure::Failure;
use crate::common::format::Format;
use crate::common::output::warn;
use crate::common::text_file;

#[derive(Args)]
#[command(group(ArgGroup::new("given").required(true).args(["days", "file"])))]
pub struct DaySource {
    /// Days or periods, each with an optional name, as in 2027-05-03 or 2027-08-02..2027-08-06=Vacation.
    #[arg(value_name = "DAY")]
    days: Vec<String>,
    /// Reads the days from an iCalendar file (.ics), or from a CSV file or a workbook with the columns date and,
    /// optionally, name and end.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The sheet of a workbook, if several have a header.
    #[arg(long, value_name = "NAME", conflicts_with = "days")]
    sheet: Option<String>,
    /// A column of the table to leave out. Can be repeated.
    #[arg(long = "ignore-column", value_name = "HEADER", conflicts_with = "days")]
    ignored: Vec<String>,
    /// The order of the parts in dates such as 03/04/2027 and 27.03.04: ymd, dmy or mdy.
    #[arg(long, value_name = "ORDER", value_parser = parse_date_order)]
    date_order: Option<DateOrder>,
    /// The year of dates that have only a month and a day, such as 8/2.
    #[arg(long, value_parser = clap::value_parser!(i16).range(1_900..=2_199))]
    year: Option<i16>,
}

impl DaySource {
    /// Returns the days in order, and prints the warnings about them.
    pub fn read_and_print_warnings(self, format: Format) -> Result<Vec<CalendarDay>, Failure> {
        let notation = DateNotation { order: self.date_order, default_year: self.year };
        let usage_error = |error: String| {
            let (argument, error) = match &self.file {
                Some(path) => ("--file", format!("{}: {error}", path.display())),
                None => ("DAY", error),
            };
            Failure::usage(argument, error, "`bosingak calendar put --help`")
        };
        let days = match &self.file {
            Some(path) => self.read_file(path, notation),
            None => from_arguments(&self.days, notation),
        };
        let (days, warnings) = days.map_err(usage_error)?.into_days_and_warnings();
        warnings.iter().for_each(|warning| warn(format, warning));
        // An empty file must not erase a calendar.
        if days.is_empty() { Err(usage_error("expected at least one day".to_owned())) } else { Ok(days) }
    }

    fn read_file(&self, path: &Path, notation: DateNotation) -> Result<DayCollector, String> {
        let extension = path.extension().unwrap_or_default();
        let is_ics = ["ics", "ical"].iter().any(|known| extension.eq_ignore_ascii_case(known));
        let bytes = text_file::read_bytes(path, if is_ics { ics::FILE_MIB_MAX } else { FILE_MIB_MAX })?;
        if !is_ics && !ics::looks_like_icalendar(&bytes) {
            return table::read(&bytes, self.sheet.as_deref(), &self.ignored, notation);
        }
        if self.sheet.is_some() || !self.ignored.is_empty() {
            return Err("an iCalendar file has no sheets or columns: leave out --sheet and --ignore-column".to_owned());
        }
        // The second argument is the current year.
        ics::read(&bytes, jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::now()).year())
    }
}

fn from_arguments(arguments: &[String], notation: DateNotation) -> Result<DayCollector, String> {
    let mut days = DayCollector::default();
    for argument in arguments {
        let (text, name) = argument.split_once('=').unwrap_or((argument, ""));
        // `parse_period` makes both ends lunar if one is marked so. Two complete dates around ".." are parsed
        // separately instead, so each is lunar only if it has its own mark.
        let day = |text| DateNotation { default_year: None, ..notation }.parse_day(text).ok();
        let two_full_dates = text.split_once("..").and_then(|(first, last)| day(first).zip(day(last)));
        let period = two_full_dates.map_or_else(|| notation.parse_period(text), Ok);
        let period = period
            .map_err(|error| format!("expected {}, got {:?}", error.expected_input(), truncate_to_width(text, 40)))?;
        days.add_periods([period], name)?;
    }
    Ok(days)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str]) -> Result<String, String> {
        let arguments: Vec<_> = arguments.iter().map(|text| (*text).to_owned()).collect();
        Ok(from_arguments(&arguments, DateNotation::default())?.into_text_and_warnings().0)
    }

    #[test]
    fn periods_are_expanded_and_names_are_merged() {
        let days = read(&["2027-08-02..2027-08-03=휴가", "2027-08-03~04=Audit", "2027-01-04"]).unwrap();
        assert_eq!(days, "2027-01-04; 2027-08-02 휴가; 2027-08-03 휴가, Audit; 2027-08-04 Audit");
        assert_eq!(read(&["음력 2027-08-15..2027-09-16"]).unwrap(), "2027-09-15; 2027-09-16");
    }

    #[test]
    fn invalid_days_are_rejected() {
        for (argument, expected) in [
            ("2027-02-30", "a day such as"),
            ("2027-02-08 13:00", "a day such as"),
            ("2027-02-08..2027-02-07", "an end on or after"),
            ("2027-01-01..2099-01-01", "at most 2000 days"),
            ("2207-01-01", "the years 1900 to 2199"),
        ] {
            assert!(read(&[argument]).unwrap_err().contains(expected), "{argument}");
        }
    }
}
