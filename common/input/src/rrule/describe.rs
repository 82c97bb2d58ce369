//! Describes a recurrence rule (RRULE) in words.

use jiff::civil::Date;

use super::scale::CalendarScale;
use super::{Frequency, MissingDatePolicy, Rrule, RuleEnd};

impl Rrule {
    /// Describes the rule in English.
    pub fn describe(&self) -> String {
        let unit = ["day", "week", "month", "year"][self.frequency as usize];
        let is_lunar = self.is_lunar();
        let counts_months = matches!(self.frequency, Frequency::Monthly | Frequency::Yearly);
        let unit = if is_lunar && counts_months { format!("lunar {unit}") } else { unit.to_owned() };
        let every = if self.interval == 1 { unit.clone() } else { format!("{} {unit}s", self.interval) };
        let time = self.start.strftime(if self.start.second() == 0 { "%H:%M" } else { "%H:%M:%S" });
        let mut parts = vec![format!("Every {every} at {time}")];
        let weekdays = self.ordinals_and_weekdays.iter().map(|(number, weekday)| match number {
            0 => format!("{weekday:?}"),
            _ => format!("the {} {weekday:?}", ordinal(*number)),
        });
        let day = if is_lunar && !counts_months { "day of the lunar month" } else { "day" };
        let month_days = self.month_days.iter().map(|number| format!("the {} {day}", ordinal(*number)));
        let months = self.months.iter().map(|month| match (is_lunar, month.is_leap) {
            (true, true) => format!("the leap month after the {} lunar month", ordinal(month.number.into())),
            (true, false) => format!("the {} lunar month", ordinal(month.number.into())),
            (false, _) => Date::constant(2000, month.number, 1).strftime("%B").to_string(),
        });
        let lists: [(_, Vec<String>); 3] =
            [("on", weekdays.collect()), ("on", month_days.collect()), ("in", months.collect())];
        let lists = lists.iter().filter(|(_, items)| !items.is_empty());
        parts.extend(lists.map(|(word, items)| format!("{word} {}", items.join(" or "))));
        // BYSETPOS picks among the dates of each period by their position.
        if !self.set_positions.is_empty() {
            let positions: Vec<_> = self.set_positions.iter().map(|position| ordinal(*position)).collect();
            parts.push(format!("only the {} of these days in each {unit}", positions.join(" and the ")));
        }
        parts.extend(match self.end {
            RuleEnd::Never => None,
            RuleEnd::Count(1) => Some("once".to_owned()),
            RuleEnd::Count(count) => Some(format!("{count} times")),
            RuleEnd::UntilLocal(until) => Some(format!("until {until}")),
            RuleEnd::UntilUtc(until) => Some(format!("until {until}Z")),
        });
        parts.join(", ") + "." + &self.describe_missing_date_policy()
    }

    /// Describes what happens to the dates of the rule that do not always exist.
    fn describe_missing_date_policy(&self) -> String {
        let (missing_day_text, missing_month_text) = match self.missing_date_policy {
            MissingDatePolicy::Omit => ("it is skipped", "are skipped"),
            MissingDatePolicy::Backward => ("the day before it is used", "use the regular month of the same number"),
            MissingDatePolicy::Forward => ("the day after it is used", "use the next month"),
        };
        let days_min = self.shortest_month_days();
        let mut text = String::new();
        if self.frequency == Frequency::Yearly && self.months.iter().any(|month| month.is_leap) {
            text += &format!(" Years without that leap month {missing_month_text}.");
        }
        if self.month_days.iter().any(|day| day.abs() > days_min) {
            text += &format!(" If a month has no such day, {missing_day_text}.");
        }
        text
    }

    /// Returns the length of the shortest month in which the rule can have a date.
    pub(super) fn shortest_month_days(&self) -> i32 {
        if self.calendar_scale == CalendarScale::KoreanLunar {
            return 29;
        }
        let lengths = self.months.iter().map(|month| match month.number {
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        });
        lengths.min().unwrap_or(28)
    }
}

/// Returns an ordinal such as `2nd`, `last` or `2nd last`.
fn ordinal(number: i32) -> String {
    let suffix = match (number % 10, number / 10 % 10) {
        (1, 0 | 2..) => "st",
        (2, 0 | 2..) => "nd",
        (3, 0 | 2..) => "rd",
        _ => "th",
    };
    match number {
        -1 => "last".to_owned(),
        ..0 => format!("{} last", ordinal(-number)),
        _ => format!("{number}{suffix}"),
    }
}
