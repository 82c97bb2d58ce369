//! The QUARTZ dialect: the rules of Quartz's `CronExpression`.

use super::field::{DAY, Field, HOUR, MINUTE, MONTH, SECOND, parse_number_in_range, split_step};
use super::pattern::{MonthDay, Pattern, WeekDay, sunday_as_seven};

// The last argument of `Field::new` is the period after which the values repeat. Years have none.
const WEEKDAY: Field =
    Field { names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"], ..Field::new("weekday", 1, 7, "week") };
const YEAR: Field = Field::new("year", 1970, 2199, "");

pub fn parse(rule: &str) -> Result<Pattern, String> {
    let rule = rule.to_ascii_uppercase();
    let fields: Vec<&str> = rule.split_whitespace().collect();
    let ([seconds, minutes, hours, days, months, weekdays], years) = match fields.split_first_chunk() {
        Some((first, [])) => (*first, "*"),
        Some((first, [years])) => (*first, *years),
        _ => {
            let expected = "expected six or seven fields (second, minute, hour, day, month, weekday, year)";
            return Err(format!("{expected}, got {}", fields.len()));
        }
    };
    let parse_list = |field: Field, text| field.parse_list(text, |item| parse_values(&field, item));
    let question_to_star = |text| if text == "?" { "*" } else { text };
    let pattern = Pattern {
        seconds: parse_list(SECOND, seconds)?,
        minutes: parse_list(MINUTE, minutes)?,
        hours: parse_list(HOUR, hours)?,
        days_of_month: DAY.parse_list(question_to_star(days), parse_day_item)?,
        months: parse_list(MONTH, months)?,
        weekdays: WEEKDAY.parse_list(question_to_star(weekdays), parse_weekday_item)?,
        years: (years != "*").then(|| parse_list(YEAR, years)).transpose()?,
        // A date must match both fields. One of them is "?", which matches every day.
        matches_day_or_weekday: false,
    };
    if (days == "?") == (weekdays == "?") {
        return Err("expected \"?\" in exactly one of the day and weekday fields".into());
    }
    if weekdays.contains(',') && weekdays.contains(['L', '#']) {
        return Err(format!("the weekday field is {weekdays:?}: a list cannot contain \"L\" or \"#\""));
    }
    Ok(pattern)
}

/// Returns a warning if Quartz ignores a part of a valid item.
pub fn ignored_part_warning(field: &Field, item: &str) -> Option<String> {
    let upper = item.to_ascii_uppercase();
    let ignored = match parse_names(field, &upper) {
        Some(Ok((_, _, rest))) if rest.contains(['-', '/', '#']) && !rest.starts_with('#') => rest,
        None if matches!(split_step(item), Ok((_, Some(0)))) => &item[item.find(['-', '/'])?..],
        _ => return None,
    };
    Some(format!("{ignored:?} of {item:?} in the {} field has no effect, as in Quartz", field.name))
}

/// Parses a leading name or range of names, such as `MON-FRI`. Returns the first value, the last value and the
/// remaining text, or `None` if there is no name.
fn parse_names<'a>(field: &Field, item: &'a str) -> Option<Result<(i16, i16, &'a str), String>> {
    let name = |text: &'a str| Some((field.value_of_name(text.get(..3)?)?, &text[3..]));
    let (start, rest) = name(item)?;
    let Some(rest) = rest.strip_prefix('-') else { return Some(Ok((start, start, rest))) };
    let end = name(rest).ok_or_else(|| format!("expected a name at the end of the range, got {rest:?}"));
    Some(end.map(|(end, rest)| (start, end, rest)))
}

fn parse_values(field: &Field, item: &str) -> Result<Vec<i16>, String> {
    // Quartz ignores the text after a name, even a step.
    if let Some(names) = parse_names(field, item) {
        return names.map(|(start, end, _)| field.expand_range(start, end, 1));
    }
    let (range, step) = split_step(item)?;
    let is_all = range == "*" || (range.is_empty() && step.is_some());
    let (start, end) = if let Some((start, end)) = range.split_once('-') {
        (field.parse_number(start)?, field.parse_number(end)?)
    } else if *field != YEAR && step.is_some_and(|step| step > field.max as usize) {
        return Err(format!("expected a step of at most {}", field.max));
    } else if is_all {
        (field.min, field.max)
    } else {
        let start = field.parse_name_or_number(range)?;
        (start, if step.is_some() { field.max } else { start })
    };
    match step {
        Some(0) if !is_all => Ok(vec![start]),
        _ if *field == YEAR && end < start => Err("expected the earlier year first".into()),
        _ => Ok(field.expand_range(start, end, step.unwrap_or(1).max(1))),
    }
}

/// Parses an item of the day field. `L` is the last day, `L-3` three days before it, and `W` the nearest weekday.
fn parse_day_item(item: &str) -> Result<Vec<MonthDay>, String> {
    let (day, is_nearest) = item.strip_suffix('W').map_or((item, false), |day| (day, true));
    let offset = match day.strip_prefix("L-") {
        Some(offset) => Some(parse_number_in_range(offset, 0..=30, "an offset")?),
        None => (day == "L").then_some(0),
    };
    Ok(match (offset, is_nearest) {
        (Some(offset), true) => vec![MonthDay::WeekdayNearestDaysBeforeLast(offset)],
        (Some(offset), false) => vec![MonthDay::DaysBeforeLast(offset)],
        (None, true) => vec![MonthDay::NearestWeekday(DAY.parse_number(day)?)],
        (None, false) => parse_values(&DAY, item)?.into_iter().map(MonthDay::Number).collect(),
    })
}

/// Parses an item of the weekday field. `FRIL` is the last Friday of the month, and `FRI#2` the second.
fn parse_weekday_item(item: &str) -> Result<Vec<WeekDay>, String> {
    // Quartz numbers the days from Sunday = 1, and `WeekDay` from Monday = 1.
    let to_monday_first = |weekday: i16| sunday_as_seven(weekday - 1);
    if item == "L" {
        // Alone, it is the last day of the week.
        Ok(vec![WeekDay::Every(to_monday_first(7))])
    } else if let Some(weekday) = item.strip_suffix('L') {
        Ok(vec![WeekDay::Last(to_monday_first(WEEKDAY.parse_name_or_number(weekday)?))])
    } else if let Some((weekday, nth)) = item.split_once('#') {
        Ok(vec![WeekDay::Nth {
            weekday: to_monday_first(WEEKDAY.parse_name_or_number(weekday)?),
            nth: parse_number_in_range(nth, 1..=5, "a week")?,
        }])
    } else {
        Ok(parse_values(&WEEKDAY, item)?.into_iter().map(to_monday_first).map(WeekDay::Every).collect())
    }
}
