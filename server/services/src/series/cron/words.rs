//! Describes a cron pattern in English.

use super::pattern::{FieldValueSet, MonthDay, Pattern, WeekDay};

const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const ORDINALS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];

/// The largest number of times of day that are listed one by one.
const LISTED_TIMES_MAX: usize = 6;

/// Returns a sentence without its period.
pub fn describe(pattern: &Pattern) -> String {
    let mut parts = vec![describe_times(pattern)];
    parts.extend(describe_days(pattern));
    if pattern.months.len() < 12 {
        let name = |month| jiff::civil::date(2000, month as i8, 1).strftime("%B").to_string();
        parts.push(format!("in {}", join(&name_ranges(&pattern.months, name), "and")));
    }
    parts.extend(pattern.years.as_ref().map(describe_years));
    let mut sentence = parts.join(", ");
    sentence[..1].make_ascii_uppercase();
    sentence
}

fn describe_times(pattern: &Pattern) -> String {
    let Pattern { seconds, minutes, hours, .. } = pattern;
    let has_seconds = seconds.iter().any(|second| *second != 0);
    if seconds.len() * minutes.len() * hours.len() <= LISTED_TIMES_MAX {
        let format = if has_seconds { "%H:%M:%S" } else { "%H:%M" };
        let times: Vec<String> = pattern.times_of_day().map(|time| time.strftime(format).to_string()).collect();
        return format!("at {}", join(&times, "and"));
    }
    let is_hourly = hours.len() == 24;
    let of_hours = if is_hourly { "every hour".to_owned() } else { describe_numbers("hour", hours, "and") };
    let during_hours = if is_hourly { String::new() } else { format!(" during {of_hours}") };
    let listed_minutes = format!("{} of {of_hours}", describe_numbers("minute", minutes, "and"));
    if !has_seconds {
        return describe_interval("minute", minutes)
            .map_or(format!("at {listed_minutes}"), |every| every + &during_hours);
    }
    match (describe_interval("second", seconds), minutes.len() == 60) {
        (Some(every), true) => every + &during_hours,
        (Some(every), false) => format!("{every} during {listed_minutes}"),
        (None, true) => format!("at {} of every minute{during_hours}", describe_numbers("second", seconds, "and")),
        (None, false) => format!("at {} of {listed_minutes}", describe_numbers("second", seconds, "and")),
    }
}

/// Describes seconds or minutes that start at 0, and are evenly spaced around the clock.
fn describe_interval(unit: &str, values: &FieldValueSet) -> Option<String> {
    let step = common_step(values).filter(|step| values.contains(&0) && values.len() as i16 * step == 60)?;
    Some(if step == 1 { format!("every {unit}") } else { format!("every {step} {unit}s") })
}

/// Returns the distance between the values, if there are several and it is always the same.
fn common_step(values: &FieldValueSet) -> Option<i16> {
    let mut steps = values.iter().zip(values.iter().skip(1)).map(|(value, next)| next - value);
    steps.next().filter(|first| steps.all(|step| step == *first))
}

fn describe_years(years: &FieldValueSet) -> String {
    match (years.first(), years.last(), common_step(years)) {
        (Some(first), Some(last), Some(step @ 2..)) if years.len() > 3 => {
            format!("every {step} years from {first} to {last}")
        }
        _ => format!("in {}", join(&name_ranges(years, |year| year.to_string()), "and")),
    }
}

/// Returns `None` if every day matches.
fn describe_days(pattern: &Pattern) -> Option<String> {
    let has_all_days = (1..=31).all(|day| pattern.days_of_month.contains(&MonthDay::Number(day)));
    let has_all_weekdays = (1..=7).all(|weekday| pattern.weekdays.contains(&WeekDay::Every(weekday)));
    // With `matches_day_or_weekday`, a date needs to match only one of the two fields. Otherwise it must match both.
    Some(match (has_all_days, has_all_weekdays, pattern.matches_day_or_weekday) {
        (true, true, _) | (true, _, true) | (_, true, true) => return None,
        (true, false, false) => format!("on {}", describe_weekdays(pattern, "and")),
        (false, true, false) => format!("on {}", describe_month_days(pattern, "and")),
        (false, false, true) => {
            format!("on {} or {}", describe_month_days(pattern, "or"), describe_weekdays(pattern, "or"))
        }
        (false, false, false) => {
            format!(
                "on days that are both {} and {}",
                describe_month_days(pattern, "or"),
                describe_weekdays(pattern, "or")
            )
        }
    })
}

fn describe_month_days(pattern: &Pattern, conjunction: &str) -> String {
    let before_last = |offset| match offset {
        0 => "the last day of the month".to_owned(),
        1 => "the day before the last day of the month".to_owned(),
        _ => format!("the day {offset} days before the last day of the month"),
    };
    let mut plain = FieldValueSet::new();
    let mut items = Vec::new();
    for day in &pattern.days_of_month {
        match *day {
            MonthDay::Number(day) => plain.extend([day]),
            MonthDay::NearestWeekday(day) => items.push(format!("the weekday nearest to day {day}")),
            MonthDay::NearestWeekdayOrSkip(day) => {
                items.push(format!("the weekday nearest to day {day} (unless that is a Sunday that ends the month)"));
            }
            MonthDay::DaysBeforeLast(offset) => items.push(before_last(offset)),
            MonthDay::WeekdayNearestDaysBeforeLast(0) => items.push("the last weekday of the month".to_owned()),
            MonthDay::WeekdayNearestDaysBeforeLast(offset) => {
                items.push(format!("the weekday nearest to {}", before_last(offset)))
            }
        }
    }
    if !plain.is_empty() {
        items.insert(0, describe_numbers("day", &plain, conjunction));
    }
    join(&items, conjunction)
}

fn describe_weekdays(pattern: &Pattern, conjunction: &str) -> String {
    let name = |weekday: i16| WEEKDAYS[weekday as usize - 1].to_owned();
    let mut plain = FieldValueSet::new();
    let mut items = Vec::new();
    for weekday in &pattern.weekdays {
        match *weekday {
            WeekDay::Every(weekday) => plain.extend([weekday]),
            WeekDay::Nth { nth, weekday } => {
                items.push(format!("the {} {} of the month", ORDINALS[nth as usize - 1], name(weekday)));
            }
            WeekDay::Last(weekday) => items.push(format!("the last {} of the month", name(weekday))),
        }
    }
    join(&[name_ranges(&plain, name), items].concat(), conjunction)
}

/// Returns text such as "hour 9" or "hours 9 to 12 and 18".
fn describe_numbers(unit: &str, values: &FieldValueSet, conjunction: &str) -> String {
    let plural = if values.len() > 1 { "s" } else { "" };
    format!("{unit}{plural} {}", join(&name_ranges(values, |value| value.to_string()), conjunction))
}

/// Names the values. Three or more in a row become one item.
fn name_ranges(values: &FieldValueSet, name: impl Fn(i16) -> String) -> Vec<String> {
    let values: Vec<i16> = values.iter().copied().collect();
    let items = values.chunk_by(|value, next| value + 1 == *next).flat_map(|run| match *run {
        [first, _, .., last] => vec![format!("{} to {}", name(first), name(last))],
        _ => run.iter().copied().map(&name).collect(),
    });
    items.collect()
}

fn join(items: &[String], conjunction: &str) -> String {
    match items {
        [before @ .., last] if !before.is_empty() => format!("{} {conjunction} {last}", before.join(", ")),
        _ => items.concat(),
    }
}
