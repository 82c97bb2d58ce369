//! Cron rules as they are copied from elsewhere: in quotes, in Spring's annotation, in the expressions of Amazon
//! EventBridge, or with the `CRON_TZ=` and `@every` of Go's schedulers.

use super::Dialect;

/// The longest interval of a series.
const INTERVAL_S_MAX: u32 = 366 * 86_400;

/// Returns the fields of a rule, and the dialect that the text around them implies. Bare fields are not changed.
pub fn extract_fields(text: &str) -> Result<(String, Option<Dialect>), String> {
    if let Some(seconds) = parse_interval_seconds(text) {
        return Err(format!("{text:?} is an interval; set every to {}s instead (--every in the CLI)", seconds?));
    }
    let text = unquote(text).unwrap_or(text);
    if let Some((zone, rule)) = split_zone_prefix(text) {
        return Err(format!(
            "expected a rule without a time zone; write {rule:?}, and set time_zone (--zone in the CLI) to {zone:?}"
        ));
    }
    if text.trim().eq_ignore_ascii_case("@reboot") {
        return Err("@reboot has no dates; to run a job once, schedule a trigger instead of a series".into());
    }
    if let Some(fields) = arguments_of_call(text, "cron") {
        return match fields.split_whitespace().count() {
            // EventBridge has no field for seconds.
            6 => Ok((format!("0 {fields}"), Some(Dialect::Quartz))),
            count => {
                Err(format!("expected six fields in cron(...) (minute, hour, day, month, weekday, year), got {count}"))
            }
        };
    }
    if text.contains("${") {
        return Err(format!("{text:?} has a placeholder; expected the value of that property"));
    }
    match arguments_of_call(text, "@Scheduled") {
        Some(arguments) => Ok((annotation_rule(arguments)?.to_owned(), Some(Dialect::Spring))),
        None => Ok((text.to_owned(), None)),
    }
}

/// Splits `CRON_TZ=Asia/Seoul 0 9 * * *` or `TZ=…` into the zone and the rule.
fn split_zone_prefix(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.split_once('=')?;
    let (zone, rule) = rest.trim().split_once(char::is_whitespace).unwrap_or((rest.trim(), ""));
    let is_zone = ["CRON_TZ", "TZ"].iter().any(|known| name.trim().eq_ignore_ascii_case(known));
    is_zone.then(|| (unquote(zone).unwrap_or(zone), rule.trim()))
}

/// Returns the seconds of `rate(5 minutes)` or `@every 1h30m`, or `None` for other text.
pub fn parse_interval_seconds(text: &str) -> Option<Result<u32, String>> {
    let bare = unquote(text).unwrap_or(text).trim().to_ascii_lowercase();
    if let Some(interval) = bare.strip_prefix("@every") {
        let whole = input::duration::parse(interval).filter(|interval| interval.subsec_nanos() == 0);
        let seconds = whole.and_then(|interval| u32::try_from(interval.as_secs()).ok());
        let expected =
            "expected 1s to 366d without a fraction, as in \"@every 1h30m\", or set every (--every in the CLI)";
        let seconds = seconds.filter(|seconds| (1..=INTERVAL_S_MAX).contains(seconds));
        return Some(seconds.ok_or_else(|| format!("{expected}, got {text:?}")));
    }
    let words = arguments_of_call(&bare, "rate")?;
    let seconds = words.split_once(' ').and_then(|(count, unit)| {
        let unit_s = match unit.trim() {
            "minute" | "minutes" => 60,
            "hour" | "hours" => 3_600,
            "day" | "days" => 86_400,
            _ => return None,
        };
        count.parse::<u32>().ok()?.checked_mul(unit_s).filter(|seconds| (1..=INTERVAL_S_MAX).contains(seconds))
    });
    let expected = "expected whole minutes, hours or days from 1 minute to 366 days, such as \"rate(5 minutes)\"";
    Some(seconds.ok_or_else(|| format!("{expected}, got {text:?}")))
}

/// Returns the rule of `@Scheduled`. Other attributes are rejected, because they would have no effect.
fn annotation_rule(arguments: &str) -> Result<&str, String> {
    let Some(rule) = attribute(arguments, "cron") else {
        return Err("expected @Scheduled(cron = \"...\"); for a fixed rate, set every (--every in the CLI)".into());
    };
    if arguments.matches('=').count() == 1 && arguments.matches('"').count() == 2 && arguments.ends_with('"') {
        return Ok(rule);
    }
    let zone = attribute(arguments, "zone").map(|zone| format!(", and set time_zone (--zone in the CLI) to {zone:?}"));
    Err(format!("expected only the attribute cron; write @Scheduled(cron = {rule:?}){}", zone.unwrap_or_default()))
}

/// Returns the string of `name = "string"`.
fn attribute<'a>(arguments: &'a str, name: &str) -> Option<&'a str> {
    let value = arguments.split_once(name)?.1.trim_start().strip_prefix('=')?.trim_start().strip_prefix('"')?;
    Some(value.split_once('"')?.0)
}

/// Returns the text between the parentheses of `name(…)`.
fn arguments_of_call<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (before, rest) = text.split_once('(')?;
    let inside = rest.trim_end().strip_suffix(')')?;
    before.trim().eq_ignore_ascii_case(name).then_some(inside.trim())
}

fn unquote(text: &str) -> Option<&str> {
    let quotes = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];
    quotes.into_iter().find_map(|(open, close)| text.trim().strip_prefix(open)?.strip_suffix(close))
}
