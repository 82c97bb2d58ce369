//! Cron rules. croner parses them and matches days. Its search and its handling of clock changes are not used.

use croner::parser::CronParser;
use croner::{CronPattern, Weekday};
use jiff::civil::{Date, Time};

const EXPECTED: &str = "expected five fields (minute, hour, day, month, weekday) such as \"30 9 * * MON-FRI\"";

#[derive(Debug)]
pub(super) struct Cron(CronPattern);

impl Cron {
    /// Parses five fields, or a name such as `@daily`. The error is a message for the caller.
    pub fn parse(text: &str) -> Result<Cron, String> {
        let fields = text.split_whitespace().count();
        if fields != 5 && !(fields == 1 && text.starts_with('@')) {
            return Err(format!("{EXPECTED}, got {fields}"));
        }
        if !text.is_ascii() {
            return Err(format!("{EXPECTED}, got characters that are not ASCII"));
        }
        // Sloppy ranges are steps without an end, such as 0/15, which many other schedulers accept.
        let parsed = CronParser::builder().sloppy_ranges(true).build().parse(text);
        parsed.map(|cron| Cron(cron.pattern)).map_err(|error| format!("{EXPECTED}, got {text:?}: {error}"))
    }

    /// Returns whether the rule matches this day.
    pub fn matches(&self, day: Date) -> bool {
        let weekday = Weekday::from_days_from_sunday(day.weekday().to_sunday_zero_offset() as u32);
        let month = day.month() as u32;
        self.0.month_match(month).unwrap_or(false)
            && self.0.day_match(day.year().into(), month, day.day() as u32, weekday).unwrap_or(false)
    }

    /// Returns the times of a matching day, in order.
    pub fn times(&self) -> Vec<Time> {
        let minutes: Vec<i8> = (0..60).filter(|minute| self.0.minute_match(*minute as u32).unwrap_or(false)).collect();
        self.hours().flat_map(|hour| minutes.iter().map(move |minute| Time::constant(hour, *minute, 0, 0))).collect()
    }

    /// Returns whether the rule matches every hour of the day.
    pub fn is_hourly(&self) -> bool {
        self.hours().count() == 24
    }

    /// Describes the rule in English.
    pub fn describe(&self) -> String {
        self.0.describe()
    }

    fn hours(&self) -> impl Iterator<Item = i8> {
        (0..24).filter(|hour| self.0.hour_match(*hour as u32).unwrap_or(false))
    }
}
