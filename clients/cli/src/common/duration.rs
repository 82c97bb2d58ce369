//! Parses and formats durations, such as `250ms`, `90s`, `1h30m` and `30d`.

use std::time::Duration;

/// Parses an argument. See [`input::duration::parse`] for the syntax.
pub fn parse(text: &str) -> Result<Duration, String> {
    input::duration::parse(text).ok_or_else(|| format!("{text:?} is not a duration; try: 250ms, 90s, 1h30m or 30d"))
}

/// Formats a duration with its two largest units: `3d 4h`, `1m 5s`, `250ms`.
pub fn format(duration: Duration) -> String {
    let ms = duration.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let Some(major_index) = units.iter().position(|(_, unit_ms)| ms >= *unit_ms) else {
        return format!("{ms}ms");
    };
    let (name, unit_ms) = units[major_index];
    let major_count = ms / unit_ms;
    let rest = ms % unit_ms;
    let (minor_name, minor_ms) = units.get(major_index + 1).copied().unwrap_or(("ms", 1));
    match rest / minor_ms {
        0 => format!("{major_count}{name}"),
        minor_count => format!("{major_count}{name} {minor_count}{minor_name}"),
    }
}

/// Converts a duration for the protocol. Every parsed duration fits.
pub fn to_proto(duration: Duration) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(duration.subsec_nanos()).unwrap_or(0),
    }
}

/// Converts a duration from the protocol. A negative one, which no server sends, gives `None`.
pub fn from_proto(duration: Option<prost_types::Duration>) -> Option<Duration> {
    duration.and_then(|duration| duration.try_into().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_largest_units_are_shown() {
        for (ms, text) in
            [(0, "0ms"), (250, "250ms"), (65_000, "1m 5s"), (60_000, "1m"), (1_500, "1s 500ms"), (273_600_000, "3d 4h")]
        {
            assert_eq!(format(Duration::from_millis(ms)), text);
        }
    }
}
