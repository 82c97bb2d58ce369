//! The fields of a cron rule: their values, names, ranges and steps.

use std::ops::RangeInclusive;

pub const SECOND: Field = Field::new("second", 0, 59, "minute");
pub const MINUTE: Field = Field::new("minute", 0, 59, "hour");
pub const HOUR: Field = Field::new("hour", 0, 23, "day");
pub const DAY: Field = Field::new("day", 1, 31, "month");
pub const MONTH: Field = Field {
    names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
    ..Field::new("month", 1, 12, "year")
};
/// The weekdays of the Unix and Spring dialects, where Sunday is both 0 and 7.
pub const WEEKDAY: Field = Field {
    names: &["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"],
    cycle_length: 7,
    ..Field::new("weekday", 0, 7, "week")
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Field {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// The number of different values.
    pub cycle_length: i16,
    /// The period after which the values start again.
    pub period: &'static str,
    /// The names of the values from 1 on.
    pub names: &'static [&'static str],
}

impl Field {
    pub const fn new(name: &'static str, min: i16, max: i16, period: &'static str) -> Field {
        Field { name, min, max, cycle_length: max - min + 1, period, names: &[] }
    }

    /// Returns the value of a name such as `MON`.
    pub fn value_of_name(&self, text: &str) -> Option<i16> {
        self.names.iter().zip(1..).find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, value)| value)
    }

    pub fn parse_number(&self, text: &str) -> Result<i16, String> {
        parse_number_in_range(text, self.min..=self.max, "a number")
    }

    /// Parses a name or a number.
    pub fn parse_name_or_number(&self, text: &str) -> Result<i16, String> {
        match self.names.first() {
            Some(name) => self.value_of_name(text).map_or_else(
                || parse_number_in_range(text, self.min..=self.max, &format!("a name such as {name}, or a number")),
                Ok,
            ),
            None => self.parse_number(text),
        }
    }

    /// Returns the values of a range. It wraps around if it ends before its start.
    pub fn expand_range(&self, start: i16, end: i16, step: usize) -> Vec<i16> {
        let end = if end < start { end + self.cycle_length } else { end };
        (start..=end)
            .step_by(step)
            .map(|value| if value > self.max { value - self.cycle_length } else { value })
            .collect()
    }

    /// Parses each item of a list. The error names the field.
    pub fn parse_list<T, All: FromIterator<T>>(
        &self,
        text: &str,
        parse: impl Fn(&str) -> Result<Vec<T>, String>,
    ) -> Result<All, String> {
        let items: Result<Vec<_>, _> = text.split(',').map(parse).collect();
        let items = items.map_err(|error| format!("the {} field is {text:?}: {error}", self.name))?;
        Ok(items.into_iter().flatten().collect())
    }

    /// Returns a warning if the matches of an item are not always its step apart, as with `*/7` in the minute field.
    pub fn uneven_step_warning(&self, item: &str) -> Option<String> {
        let Field { name, period, .. } = self;
        let (range, step) = item.split_once('/')?;
        let step = step.parse::<i32>().ok().filter(|step| *step > 1)?;
        let cycle = i32::from(self.cycle_length);
        let unit = if *self == WEEKDAY { "day" } else { name };
        let covers_whole_field = !range.contains('-') || range == format!("{}-{}", self.min, self.max);
        let effect = if step > cycle {
            format!("matches once every {period}, not every {step} {unit}s")
        } else if covers_whole_field && (cycle % step != 0 || *self == DAY) {
            format!("starts again every {period}, so its matches are not always {step} {unit}s apart")
        } else {
            return None;
        };
        let other = if *self == MONTH { "an rrule with INTERVAL" } else { "every (--every in the CLI)" };
        Some(format!("{item:?} in the {name} field {effect}; for a fixed interval, use {other}"))
    }
}

/// Parses a number in a range. `what` names it in the error.
pub fn parse_number_in_range(text: &str, range: RangeInclusive<i16>, what: &str) -> Result<i16, String> {
    let number = text.parse().ok().filter(|number| is_digits(text) && range.contains(number));
    number.ok_or_else(|| format!("expected {what} from {} to {}, got {text:?}", range.start(), range.end()))
}

/// Splits `1-5/2` into the range and the step.
pub fn split_step(item: &str) -> Result<(&str, Option<usize>), String> {
    let Some((range, step)) = item.split_once('/') else { return Ok((item, None)) };
    match step.parse::<i32>() {
        Ok(number) if is_digits(step) => Ok((range, Some(number as usize))),
        _ => Err(format!("expected a number after \"/\", got {step:?}")),
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}
