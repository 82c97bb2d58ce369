//! Parses due times and other time arguments. A parameter `argument` is the option's name, for error messages. The last
//! argument of `Failure::usage` is a suggestion, which is printed after `try:`.

use std::time::Duration;

use clap::Args;
use input::lunar_formats;
use prost_types::Timestamp;
use proto::v1::{LocalTime, LocalTimePolicy, When, when};

use crate::common::duration;
use crate::common::failure::Failure;

const EXAMPLES: &str = "\"2027-02-14T00:00 Asia/Seoul\" or 2027-02-13T15:00:00Z";

/// The options `--at` and `--in`.
#[derive(Args, Debug, Default)]
pub struct WhenOptions {
    /// The due time: "2027-02-14T00:00 Asia/Seoul", or RFC 3339 as in 2027-02-13T15:00:00Z. A Korean lunar date is
    /// written as in "lunar 2027-08-15 09:00 Asia/Seoul".
    #[arg(long, value_name = "TIME", group = "when")]
    pub at: Option<String>,
    /// The delay until the due time, as in 5m, 1h30m or 250ms.
    #[arg(long = "in", value_name = "DURATION", value_parser = duration::parse, group = "when")]
    pub after: Option<Duration>,
    /// The policy for a local time that a clock change skips or repeats.
    #[arg(long, value_enum, value_name = "POLICY", requires = "at")]
    pub local_policy: Option<ClockChangePolicy>,
    /// Accepts a due time more than 30 days ago, which is otherwise rejected as a mistake.
    #[arg(long)]
    pub allow_past: bool,
}

/// The policy for a local time that a clock change skips or repeats.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum ClockChangePolicy {
    /// A skipped time moves later; a repeated time means its first instance.
    Compatible,
    /// The earlier of the two possible times.
    Earlier,
    /// The later of the two possible times.
    Later,
    /// The request fails.
    Reject,
}

impl WhenOptions {
    /// Returns the due time for the protocol, or `None` if neither option was given.
    pub fn due_time(&self) -> Result<Option<When>, Failure> {
        let when = match (&self.at, self.after) {
            (Some(text), _) => parse_at_option(text)?,
            (None, Some(after)) => when::When::After(duration::to_proto(after)),
            (None, None) => return Ok(None),
        };
        Ok(Some(When { when: Some(self.with_policy(when)?) }))
    }

    /// Returns the due time, and fails if none was given.
    pub fn required_due_time(&self) -> Result<When, Failure> {
        let missing =
            || Failure::usage("--at", "a due time is required", "--in 5m or --at \"2027-02-14T00:00 Asia/Seoul\"");
        self.due_time()?.ok_or_else(missing)
    }

    fn with_policy(&self, when: when::When) -> Result<when::When, Failure> {
        let Some(policy) = self.local_policy else {
            return Ok(when);
        };
        match when {
            when::When::Local(local) => {
                let policy = match policy {
                    ClockChangePolicy::Compatible => LocalTimePolicy::Compatible,
                    ClockChangePolicy::Earlier => LocalTimePolicy::Earlier,
                    ClockChangePolicy::Later => LocalTimePolicy::Later,
                    ClockChangePolicy::Reject => LocalTimePolicy::Reject,
                };
                Ok(when::When::Local(LocalTime { policy: policy.into(), ..local }))
            }
            _ => Err(Failure::usage(
                "--local-policy",
                "applies only to local times",
                "--at \"2027-02-14T00:00 Asia/Seoul\"",
            )),
        }
    }
}

/// Parses the value of `--at`.
pub fn parse_at_option(text: &str) -> Result<when::When, Failure> {
    parse_with_zone("--at", text)
}

/// Parses a timestamp, or a local time with its zone. The server checks whether the zone exists.
pub fn parse_with_zone(argument: &str, text: &str) -> Result<when::When, Failure> {
    let when = parse_timestamp_or_local(argument, text)?;
    if let when::When::Local(local) = &when
        && local.time_zone.is_empty()
    {
        let date_time = &local.date_time;
        let hint = format!("{argument} \"{date_time} Asia/Seoul\" or {argument} {date_time}Z for UTC");
        return Err(Failure::usage(argument, format!("{:?} names no time zone", text.trim()), hint));
    }
    Ok(when)
}

/// Parses a timestamp, or a local time with an optional zone.
pub fn parse_timestamp_or_local(argument: &str, text: &str) -> Result<when::When, Failure> {
    if let Some(moment) = parse_timestamp(text) {
        return Ok(when::When::At(moment));
    }
    let (date_time, time_zone) = parse_local(argument, text)?;
    Ok(when::When::Local(LocalTime { date_time, time_zone, ..LocalTime::default() }))
}

/// Parses a time for a call that takes only timestamps. A local time is resolved here, by default in Asia/Seoul.
pub fn parse_as_timestamp(argument: &str, text: &str) -> Result<Timestamp, Failure> {
    if let Some(moment) = parse_timestamp(text) {
        return Ok(moment);
    }
    let (date_time, name) = parse_local(argument, text)?;
    let zone = input::time::find_zone(if name.is_empty() { input::time::DEFAULT_ZONE } else { &name });
    let zone = zone.ok_or_else(|| Failure::usage(argument, format!("unknown time zone {name:?}"), EXAMPLES))?;
    let resolved = input::time::parse_date_time(&date_time).and_then(|time| zone.to_timestamp(time).ok());
    resolved
        .and_then(round_up_to_millis)
        .ok_or_else(|| Failure::usage(argument, format!("{text:?} is out of range"), EXAMPLES))
}

/// Parses the options `{prefix}-from` and `{prefix}-to`. Rejects a reversed period, for which the API lists nothing.
pub fn parse_period(prefix: &str, from: Option<&str>, to: Option<&str>) -> Result<[Option<Timestamp>; 2], Failure> {
    let to_option = format!("{prefix}-to");
    let from = from.map(|text| parse_as_timestamp(&format!("{prefix}-from"), text)).transpose()?;
    let to = to.map(|text| parse_as_timestamp(&to_option, text)).transpose()?;
    if from.zip(to).is_some_and(|(from, to)| (to.seconds, to.nanos) < (from.seconds, from.nanos)) {
        return Err(Failure::usage(&to_option, "the period ends before it starts", "the two times swapped"));
    }
    Ok([from, to])
}

/// Parses a solar or lunar local time. Returns the solar date and time, and the zone, which may be empty.
fn parse_local(argument: &str, text: &str) -> Result<(String, String), Failure> {
    if let Some(lunar) = parse_lunar(argument, text)? {
        return Ok(lunar);
    }
    let message = || format!("expected a day such as 2027-02-14, with or without a time such as 09:30, got {text:?}");
    input::time::split_time_and_zone(text).ok_or_else(|| Failure::usage(argument, message(), EXAMPLES))
}

/// Converts a lunar date to a solar local time, and returns it with the zone that follows it, which may be empty.
/// Returns `None` if the text is not marked as lunar.
fn parse_lunar(argument: &str, text: &str) -> Result<Option<(String, String)>, Failure> {
    let text = input::text::fold_lookalikes_and_trim(text);
    let is_zone = |word: &str| word.starts_with(|c: char| c.is_ascii_alphabetic());
    let last_word = text.rsplit_once([' ', '[']).filter(|(_, word)| is_zone(word));
    // The last word may also belong to the time, as PM does.
    let (parsed, zone) = match (lunar_formats::parse_date_time(&text), last_word) {
        (Err(_), Some((time, zone))) => (lunar_formats::parse_date_time(time), zone.trim_end_matches(']')),
        (parsed, _) => (parsed, ""),
    };
    let hint = format!("{argument} \"lunar 2027-08-15 09:00 Asia/Seoul\"");
    let parsed = parsed.map_err(|error| Failure::usage(argument, error.to_string(), hint))?;
    Ok(parsed.map(|time| (time.to_string(), zone.to_owned())))
}

/// Parses a timestamp with an offset. Returns `None` for any other text.
pub fn parse_timestamp(text: &str) -> Option<Timestamp> {
    input::time::parse_human_timestamp(text).and_then(round_up_to_millis)
}

/// Rounds up to a millisecond, as the server does, so that nothing fires early.
fn round_up_to_millis(moment: jiff::Timestamp) -> Option<Timestamp> {
    let rounding = jiff::TimestampRound::new().smallest(jiff::Unit::Millisecond).mode(jiff::RoundMode::Ceil);
    Some(std::time::SystemTime::from(moment.round(rounding).ok()?).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_local(text: &str) -> (String, String) {
        match parse_at_option(text) {
            Ok(when::When::Local(local)) => (local.date_time, local.time_zone),
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn local_times_are_not_resolved() {
        let seoul = ("2027-02-14T00:00".to_owned(), "Asia/Seoul".to_owned());
        for text in [
            "2027-02-14T00:00 Asia/Seoul",
            "2027-02-14 00:00 Asia/Seoul",
            "2027-02-14T00:00[Asia/Seoul]",
            "2027-02-14 Asia/Seoul",
        ] {
            assert_eq!(parse_local(text), seoul, "{text}");
        }
        assert_eq!(parse_local("2027-02-14T00:00:00.250 UTC").0, "2027-02-14T00:00:00.250");
    }

    #[test]
    fn times_with_an_offset_become_timestamps() {
        for text in [
            "2027-02-13T15:00:00Z",
            "2027-02-14T00:00:00+09:00",
            "2027-02-14T00:00+09:00",
            "2027-02-13T14:59:59.999001Z",
        ] {
            let Ok(when::When::At(moment)) = parse_at_option(text) else { panic!("{text}") };
            assert_eq!((moment.seconds, moment.nanos), (1_802_530_800, 0), "{text}");
        }
    }

    #[test]
    fn a_day_is_korean_unless_it_names_a_zone() {
        for text in ["2027-02-14", "2027-02-14 Asia/Seoul", "2027-02-13 24:00", "2027-02-13 10:00 America/New_York"] {
            assert_eq!(parse_as_timestamp("--as-of", text).ok(), parse_timestamp("2027-02-13T15:00:00Z"), "{text}");
        }
        assert!(parse_as_timestamp("--as-of", "2027-02-14 09:00 PM").is_err());
        assert!(parse_as_timestamp("--as-of", "2027-02-14 14:00-16:00").is_err());
    }

    #[test]
    fn errors_name_the_missing_part() {
        let error = parse_at_option("2027-02-14T00:00").expect_err("no zone").to_json();
        assert!(error["message"].as_str().is_some_and(|text| text.contains("names no time zone")));
        assert!(error["try"].as_str().is_some_and(|text| text.contains("2027-02-14T00:00 Asia/Seoul")));
        for text in [
            "",
            "tomorrow",
            "2027-13-01 Asia/Seoul",
            "2027-02-30T00:00 UTC",
            "2027/02/14",
            "2027. 2. 14.",
            "2027-02-14 오전 9시",
            "2027-02-14 9:30",
        ] {
            assert!(parse_at_option(text).expect_err(text).message().contains("a day such as 2027-02-14"), "{text}");
        }
    }
}
