//! Collects the days that a `bosingak calendar` command is given, within the server's limits, and the warnings about
//! them. They may come from the rows of a table, or from the events of an iCalendar file.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jiff::civil::Date;
use proto::series::v1::CalendarDay;
use tables::text::truncate_to_width;

/// The server's limits. They are checked here, so that an error can name its row or event.
const DAYS_MAX: usize = 2_000;
pub const SUPPORTED_YEARS: RangeInclusive<i16> = 1900..=2199;
const NAME_CHARS_MAX: usize = 50;
const NAME_CODE_POINTS_MAX: usize = 200;
/// The names of a day are joined and cut to [`NAME_CHARS_MAX`]. A name and its separator take at least 3 characters, so
/// this many names always exceed that limit, and no more are kept.
const NAMES_PER_DAY_MAX: usize = NAME_CHARS_MAX / 3 + 2;
/// The maximum number of days that the periods and recurrence rules of one file may cover, counting overlaps.
const EXAMINED_DAYS_MAX: usize = 2_000_000;
/// The maximum number of names in one warning.
const NAMES_PER_WARNING_MAX: usize = 30;

/// Days with their names. A day that is given twice keeps both names.
#[derive(Debug, Default)]
pub struct DayCollector {
    names: BTreeMap<Date, Vec<String>>,
    examined_days: usize,
    /// Warnings that list rows or events, by their text.
    warning_lists: BTreeMap<&'static str, WarningList>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Default)]
struct WarningList {
    /// The first rows or events that the warning applies to.
    named: Vec<WarningItem>,
    /// The number of those that did not fit.
    others: usize,
}

#[derive(Debug)]
struct WarningItem {
    name: String,
    first_day: Date,
    further_days: usize,
}

impl DayCollector {
    /// Adds periods, each with its first and its last day.
    pub fn add_periods(&mut self, periods: impl IntoIterator<Item = (Date, Date)>, name: &str) -> Result<(), String> {
        let name: String = input::text::normalize_single_line(name).chars().take(NAME_CODE_POINTS_MAX + 1).collect();
        for (first, last) in periods {
            if last < first {
                return Err(format!("expected an end on or after {first}, got {last}"));
            }
            if let Some(day) = [first, last].into_iter().find(|day| !SUPPORTED_YEARS.contains(&day.year())) {
                return Err(format!(
                    "expected a day in the years {} to {}, got {day}",
                    SUPPORTED_YEARS.start(),
                    SUPPORTED_YEARS.end()
                ));
            }
            for day in days_between_inclusive(first, last) {
                let names = self.names.entry(day).or_default();
                if !name.is_empty() && names.len() < NAMES_PER_DAY_MAX && !names.contains(&name) {
                    names.push(name.clone());
                }
                if self.names.len() > DAYS_MAX {
                    return Err(format!("expected at most {DAYS_MAX} days in all"));
                }
            }
            self.charge_day_budget(first, last)?;
        }
        Ok(())
    }

    /// Counts days that are examined. Fails if there are so many that reading the file would take long.
    pub fn charge_day_budget(&mut self, first: Date, last: Date) -> Result<(), String> {
        self.examined_days += usize::try_from(last.duration_since(first).as_hours() / 24 + 1).unwrap_or(0);
        if self.examined_days > EXAMINED_DAYS_MAX {
            return Err(format!("expected periods and rules that together span at most {EXAMINED_DAYS_MAX} days"));
        }
        Ok(())
    }

    /// Adds a row or an event to the list in the warning with this text.
    pub fn list_day_in_warning(&mut self, text: &'static str, name: &str, day: Date) {
        let list = self.warning_lists.entry(text).or_default();
        let name = truncate_to_width(&input::text::normalize_single_line(name), 40);
        match list.named.iter().position(|item| item.name == name) {
            Some(index) => list.named[index].further_days += 1,
            None if list.named.len() < NAMES_PER_WARNING_MAX => {
                list.named.push(WarningItem { name, first_day: day, further_days: 0 })
            }
            None => list.others += 1,
        }
    }

    /// Returns the days in order, and all warnings.
    pub fn into_days_and_warnings(mut self) -> (Vec<CalendarDay>, Vec<String>) {
        let mut days = Vec::new();
        for (date, names) in std::mem::take(&mut self.names) {
            let mut name = names.join(", ");
            if input::text::grapheme_count(&name) > NAME_CHARS_MAX || name.chars().count() > NAME_CODE_POINTS_MAX {
                name = format!("{}…", input::text::truncate_to_code_points(&name, NAME_CHARS_MAX - 1));
                self.list_day_in_warning("names are cut to 50 characters", &name, date);
            }
            // Only the server sets `built_in`, for the public holidays that it knows.
            days.push(CalendarDay { date: date.to_string(), name, built_in: false });
        }
        for (text, WarningList { named, others }) in self.warning_lists {
            let named = named.iter().map(|WarningItem { name, first_day: day, further_days }| {
                let more = if *further_days > 0 { format!(" and {further_days} more") } else { String::new() };
                if name.is_empty() { format!("{day}{more}") } else { format!("{name} ({day}{more})") }
            });
            let items: Vec<String> = named.chain((others > 0).then(|| format!("{others} others"))).collect();
            self.warnings.push(format!("{text}: {}", items.join(", ")));
        }
        (days, self.warnings)
    }

    /// Returns the days with their names as one text, and the warnings.
    #[cfg(test)]
    pub fn into_text_and_warnings(self) -> (String, Vec<String>) {
        let (days, warnings) = self.into_days_and_warnings();
        let days: Vec<_> = days.iter().map(|day| format!("{} {}", day.date, day.name).trim_end().to_owned()).collect();
        (days.join("; "), warnings)
    }
}

/// Returns the days from `first` to `last`, including both.
pub fn days_between_inclusive(first: Date, last: Date) -> impl Iterator<Item = Date> {
    std::iter::successors(Some(first), |day| day.tomorrow().ok()).take_while(move |day| *day <= last)
}

#[cfg(test)]
mod tests {
    use jiff::civil::date;

    use super::*;

    #[test]
    fn the_names_of_a_day_are_cut_to_what_the_server_accepts() {
        let mut days = DayCollector::default();
        let day = date(2027, 8, 2);
        for letter in 'a'..='z' {
            days.add_periods([(day, day)], &letter.to_string()).unwrap();
        }
        assert_eq!(days.names[&day].len(), NAMES_PER_DAY_MAX);
        let (days, warnings) = days.into_days_and_warnings();
        assert_eq!(days[0].name, "a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q…");
        assert!(warnings[0].starts_with("names are cut") && warnings[0].contains("2027-08-02"), "{warnings:?}");
    }

    #[test]
    fn overlapping_periods_count_towards_the_limit_of_work() {
        let mut days = DayCollector::default();
        let period = (date(2027, 1, 1), date(2027, 1, 10));
        days.examined_days = EXAMINED_DAYS_MAX - 20;
        days.add_periods([period, period], "").unwrap();
        assert!(days.add_periods([period], "").unwrap_err().contains("span at most"));
    }

    #[test]
    fn a_warning_lists_few_names() {
        let mut days = DayCollector::default();
        (0..100).for_each(|number| days.list_day_in_warning("odd", &(number / 2).to_string(), date(2027, 1, 1)));
        let warning = days.into_days_and_warnings().1.concat();
        assert!(warning.starts_with("odd: 0 (2027-01-01 and 1 more), 1 (") && warning.ends_with(", 40 others"));
    }
}
