//! The UNIX dialect of cron rules. The library croner parses it, after ranges that wrap around, such as `FRI-MON`, are
//! rewritten as lists.

use croner::CronPattern;
use croner::parser::CronParser;

use super::field::{DAY, Field, HOUR, MINUTE, MONTH, WEEKDAY, split_step};
use super::pattern::{MonthDay, Pattern, WeekDay, sunday_as_seven};

// The flags of a value in croner's parsed fields. It does not export them. `1 << n` is the flag of `#n`, as in `FRI#2`,
// the second Friday of a month.
const PLAIN_FLAG: u8 = 1;
const LAST_FLAG: u8 = 1 << 6;
const NEAREST_WEEKDAY_FLAG: u8 = 1 << 7;

pub fn parse(rule: &str) -> Result<Pattern, String> {
    let fields: Vec<&str> = rule.split_whitespace().collect();
    let parsed = match fields[..] {
        [_, _, _, _, _] => parse_with_croner(rule).or_else(|_| {
            let kinds = [MINUTE, HOUR, DAY, MONTH, WEEKDAY];
            let fields: Vec<String> =
                kinds.iter().zip(&fields).map(|(kind, text)| expand_wrapping_ranges(kind, text)).collect();
            parse_with_croner(&fields.join(" "))
        }),
        _ => parse_with_croner(rule.trim()),
    };
    parsed.map(|parsed| to_pattern(&parsed))
}

/// Returns whether croner accepts the rule as it is, which means that it has no wrapping range.
pub fn is_valid_for_croner(rule: &str) -> bool {
    parse_with_croner(rule).is_ok()
}

/// Parses a rule with croner alone.
fn parse_with_croner(rule: &str) -> Result<CronPattern, String> {
    let count = rule.split_whitespace().count();
    if count != 5 && !(count == 1 && rule.starts_with('@')) {
        return Err(format!("expected five fields (minute, hour, day, month, weekday), got {count}"));
    }
    // Sloppy ranges are steps without an end, such as 0/15, which many other schedulers accept.
    let parsed = CronParser::builder().sloppy_ranges(true).build().parse(rule);
    parsed.map(|cron| cron.pattern).map_err(|error| error.to_string())
}

/// Rewrites each range that wraps as a list, and keeps all other text.
fn expand_wrapping_ranges(field: &Field, text: &str) -> String {
    let rewrite = |item: &str| {
        let (item, nth) = item.split_at(item.find('#').unwrap_or(item.len()));
        let (range, step) = split_step(item).ok().filter(|(_, step)| *step != Some(0))?;
        let (start, end) = range.split_once('-')?;
        // As the start of a range, croner's SUN is 0.
        let start = if *field == WEEKDAY && start.eq_ignore_ascii_case("SUN") {
            0
        } else {
            field.parse_name_or_number(start).ok()?
        };
        let end = field.parse_name_or_number(end).ok().filter(|end| *end < start)?;
        let values = field.expand_range(start, end, step.unwrap_or(1));
        Some(values.iter().map(|value| format!("{value}{nth}")).collect::<Vec<_>>().join(","))
    };
    // A leading `+` in the weekday field means that both the day and the weekday must match.
    let (plus, list) = text.split_at(usize::from(text.starts_with('+')));
    let items: Vec<String> = list.split(',').map(|item| rewrite(item).unwrap_or_else(|| item.to_owned())).collect();
    format!("{plus}{}", items.join(","))
}

fn to_pattern(parsed: &CronPattern) -> Pattern {
    let signed = |values: Vec<u16>| values.into_iter().map(u16::cast_signed);
    let days = |flag| signed(parsed.days.get_set_values(flag));
    let weekdays = |flag| signed(parsed.days_of_week.get_set_values(flag)).map(sunday_as_seven);
    let nth = (1..=5).flat_map(|nth: i16| weekdays(1 << nth).map(move |weekday| WeekDay::Nth { nth, weekday }));
    Pattern {
        seconds: [0].into(),
        minutes: signed(parsed.minutes.values()).collect(),
        hours: signed(parsed.hours.values()).collect(),
        days_of_month: (days(PLAIN_FLAG).map(MonthDay::Number))
            // The "nearest weekday" is the closest day from Monday to Friday, as in `15W`.
            .chain(days(NEAREST_WEEKDAY_FLAG).map(MonthDay::NearestWeekday))
            // Zero days before the last day is the last day of the month itself.
            .chain(parsed.days.is_feature_enabled(LAST_FLAG).then_some(MonthDay::DaysBeforeLast(0)))
            .chain(
                parsed
                    .days
                    .is_feature_enabled(NEAREST_WEEKDAY_FLAG)
                    .then_some(MonthDay::WeekdayNearestDaysBeforeLast(0)),
            )
            .collect(),
        months: signed(parsed.months.values()).collect(),
        weekdays: weekdays(PLAIN_FLAG)
            .map(WeekDay::Every)
            .chain(nth)
            .chain(weekdays(LAST_FLAG).map(WeekDay::Last))
            .collect(),
        years: None,
        matches_day_or_weekday: !parsed.is_dom_wildcard() && !parsed.is_dow_wildcard() && !parsed.matches_dom_and_dow(),
    }
}
