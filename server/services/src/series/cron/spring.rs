//! The SPRING dialect of cron: the rules of Spring's `CronExpression`. A range may also wrap around, such as `22-2`.

use super::field::{DAY, Field, HOUR, MINUTE, MONTH, SECOND, WEEKDAY, parse_number_in_range, split_step};
use super::pattern::{MonthDay, Pattern, WeekDay, sunday_as_seven};
use super::unix;

pub fn parse(rule: &str) -> Result<Pattern, String> {
    let fields: Vec<&str> = rule.split_whitespace().collect();
    let [seconds, minutes, hours, days, months, weekdays] = fields[..] else {
        return match fields[..] {
            // Both dialects have the same macros.
            [name] if name.starts_with('@') => unix::parse(name),
            _ => Err(format!("expected six fields (second, minute, hour, day, month, weekday), got {}", fields.len())),
        };
    };
    let parse_list = |field: Field, text| field.parse_list(text, |item| parse_values(&field, item));
    let [days, weekdays] = [days, weekdays].map(|text| if text == "?" { "*" } else { text });
    Ok(Pattern {
        seconds: parse_list(SECOND, seconds)?,
        minutes: parse_list(MINUTE, minutes)?,
        hours: parse_list(HOUR, hours)?,
        days_of_month: DAY.parse_list(days, parse_day_item)?,
        months: parse_list(MONTH, months)?,
        weekdays: WEEKDAY.parse_list(weekdays, |item| parse_weekday_item(&item.to_ascii_uppercase()))?,
        years: None,
        // A date must match both the day field and the weekday field.
        matches_day_or_weekday: false,
    })
}

fn parse_values(field: &Field, item: &str) -> Result<Vec<i16>, String> {
    let (range, step) = split_step(item)?;
    if step == Some(0) {
        return Err("expected a step of at least 1".into());
    }
    let is_weekday = *field == WEEKDAY;
    let (start, end) = if range == "*" {
        // The week starts on Monday, so `*/2` is Monday, Wednesday, Friday and Sunday.
        (if is_weekday { 1 } else { field.min }, field.max)
    } else if let Some((start, end)) = range.split_once('-') {
        let start = field.parse_name_or_number(start)?;
        (if is_weekday && start == 7 { 0 } else { start }, field.parse_name_or_number(end)?)
    } else {
        let start = field.parse_name_or_number(range)?;
        (start, if step.is_some() { field.max } else { start })
    };
    Ok(field.expand_range(start, end, step.unwrap_or(1)))
}

/// Parses an item of the day field. `L` is the last day, `L-3` three days before it, and `W` the nearest weekday.
fn parse_day_item(item: &str) -> Result<Vec<MonthDay>, String> {
    let day = if item == "L" {
        MonthDay::DaysBeforeLast(0)
    } else if item == "LW" {
        MonthDay::WeekdayNearestDaysBeforeLast(0)
    } else if let Some(offset) = item.strip_prefix("L-") {
        MonthDay::DaysBeforeLast(parse_number_in_range(offset, 1..=30, "an offset")?)
    } else if let Some(day) = item.strip_suffix('W') {
        match DAY.parse_number(day)? {
            // Such a day may be a Sunday that ends the month, and the rule then has no match in that month.
            day @ 28.. => MonthDay::NearestWeekdayOrSkip(day),
            day => MonthDay::NearestWeekday(day),
        }
    } else {
        return Ok(parse_values(&DAY, item)?.into_iter().map(MonthDay::Number).collect());
    };
    Ok(vec![day])
}

/// Parses an item of the weekday field. `FRIL` is the last Friday of the month, and `FRI#2` the second.
fn parse_weekday_item(item: &str) -> Result<Vec<WeekDay>, String> {
    let value = |text| WEEKDAY.parse_name_or_number(text).map(sunday_as_seven);
    if let Some(weekday) = item.strip_suffix('L') {
        Ok(vec![WeekDay::Last(value(weekday)?)])
    } else if let Some((weekday, nth)) = item.split_once('#') {
        Ok(vec![WeekDay::Nth { weekday: value(weekday)?, nth: parse_number_in_range(nth, 1..=5, "a week")? }])
    } else {
        Ok(parse_values(&WEEKDAY, item)?.into_iter().map(sunday_as_seven).map(WeekDay::Every).collect())
    }
}
