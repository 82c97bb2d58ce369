//! Series: the calculation of dates, the state machine, and calls to nodes.

mod ambiguity;
mod calendars;
mod calls;
mod clocks;
mod dates;
mod days_off;
mod edits;
mod golden;
mod machine;
mod outages;
mod random_edits;
mod world;

use proto::series::v1::series::Rule;
use proto::series::v1::{Series, Template};

/// Returns the series `job` with a cron rule, an rrule, or `every N` seconds.
pub fn job(rule: &str, zone: &str) -> Series {
    let rule = match rule.strip_prefix("every ") {
        Some(seconds) => Rule::Every(prost_types::Duration { seconds: seconds.parse().expect("seconds"), nanos: 0 }),
        None if rule.contains('=') => Rule::Rrule(rule.into()),
        None => Rule::Cron(rule.into()),
    };
    let trigger = Some(Template { topic: "work".into(), payload: "first".into(), ..Template::default() });
    Series { id: "job".into(), rule: Some(rule), time_zone: zone.into(), trigger, ..Series::default() }
}

/// Parses an RFC 3339 timestamp into Unix milliseconds.
pub fn ms(text: &str) -> u64 {
    text.parse::<jiff::Timestamp>().unwrap_or_else(|error| panic!("{text}: {error}")).as_millisecond() as u64
}
