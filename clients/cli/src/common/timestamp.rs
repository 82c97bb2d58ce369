//! Formats timestamps for text output.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use prost_types::Timestamp;

use crate::common::duration;
use crate::common::failure::Failure;

const ZONE_VARIABLE: &str = "BOSINGAK_TIME_ZONE";

/// The time zone of text output. Unset means UTC.
static ZONE: OnceLock<jiff::tz::TimeZone> = OnceLock::new();

/// Reads the time zone of text output from the environment. JSON stays in UTC.
pub fn init_display_zone_from_env(is_json: bool) -> Result<(), Failure> {
    let name = input::text::fold_lookalikes_and_trim(&std::env::var(ZONE_VARIABLE).unwrap_or_default());
    if !name.is_empty() && !is_json {
        let unknown = || {
            Failure::usage(ZONE_VARIABLE, format!("unknown time zone {name:?}"), format!("{ZONE_VARIABLE}=Asia/Seoul"))
        };
        let zone = input::time::find_zone(&name).ok_or_else(unknown)?;
        ZONE.get_or_init(|| zone);
    }
    Ok(())
}

/// Formats a timestamp as RFC 3339, in UTC or the chosen zone. Milliseconds are shown unless they are zero.
pub fn format(time: Option<Timestamp>) -> String {
    let Some(time) = time.and_then(|time| SystemTime::try_from(time).ok()) else {
        return String::new();
    };
    let Ok(time) = jiff::Timestamp::try_from(time) else {
        return String::new();
    };
    let digits = if time.subsec_nanosecond() == 0 { 0 } else { 3 };
    match ZONE.get() {
        Some(zone) => format!("{:.digits$}", time.display_with_offset(zone.to_offset(time))),
        None => format!("{time:.digits$}"),
    }
}

/// Formats a timestamp relative to this machine's clock: `in 3d 4h`, `5s ago`.
pub fn format_relative(time: Option<Timestamp>) -> String {
    let Some(time) = time.and_then(|time| SystemTime::try_from(time).ok()) else {
        return String::new();
    };
    let now = SystemTime::now();
    match time.duration_since(now) {
        Ok(ahead) => format!("in {}", duration::format(drop_millis(ahead))),
        Err(behind) => format!("{} ago", duration::format(drop_millis(behind.duration()))),
    }
}

/// Drops the milliseconds of a duration of one second or more.
pub fn drop_millis(duration: Duration) -> Duration {
    if duration < Duration::from_secs(1) { duration } else { Duration::from_secs(duration.as_secs()) }
}

/// Formats a timestamp in both absolute and relative form.
pub fn format_with_relative(time: Option<Timestamp>) -> String {
    match time {
        Some(_) => format!("{} ({})", format(time), format_relative(time)),
        None => String::new(),
    }
}

/// Formats a timestamp as `2027-02-14 00:00 KST`. In UTC, a Korean midnight would show the previous date.
pub fn format_korean_time(time: Option<Timestamp>) -> String {
    let time = time.and_then(|time| jiff::Timestamp::from_second(time.seconds).ok());
    time.map(|time| jiff::tz::offset(9).to_datetime(time).strftime("%Y-%m-%d %H:%M KST").to_string())
        .unwrap_or_default()
}

/// Formats a timestamp as [`format_with_relative`] does, and adds Korean time unless the user chose a zone.
pub fn format_with_korean_time(time: Option<Timestamp>) -> String {
    if ZONE.get().is_some() {
        return format_with_relative(time);
    }
    time.map(|_| format!("{} = {}", format_with_relative(time), format_korean_time(time))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_rfc_3339() {
        let time = Timestamp { seconds: 1_802_530_800, nanos: 0 };
        assert_eq!(format(Some(time)), "2027-02-13T15:00:00Z");
        let time = Timestamp { seconds: 1_802_530_800, nanos: 7_000_000 };
        assert_eq!(format(Some(time)), "2027-02-13T15:00:00.007Z");
        assert_eq!(format(None), "");
        assert_eq!(format_korean_time(Some(time)), "2027-02-14 00:00 KST");
        assert!(format_relative(Some(Timestamp { seconds: 0, nanos: 0 })).ends_with(" ago"));
    }
}
