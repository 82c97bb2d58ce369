//! Parses and formats durations and sizes, such as "500ms" and "64MiB".

use std::time::Duration;

const DURATION_UNITS: &[(&str, u64)] = &[("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

const SIZE_UNITS: &[(&str, u64)] = &[("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];

/// The syntax of a duration, for error messages.
pub const DURATION_SYNTAX: &str = "a duration in ms, s, m, h, d or w, such as \"500ms\" or \"1m30s\"";

/// The syntax of a size, for error messages.
pub const SIZE_SYNTAX: &str = "a whole number and one of B, KiB, MiB, GiB, TiB, such as \"64MiB\"";

/// Parses a size into bytes. Returns `None` if it is malformed or too large.
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| *name == unit.trim())?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}

/// Formats a duration in the largest unit that divides it.
pub fn format_duration(duration: Duration) -> String {
    format(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX), DURATION_UNITS)
}

/// Formats a size in the largest unit that divides it.
pub fn format_size(bytes: u64) -> String {
    format(bytes, SIZE_UNITS)
}

fn format(value: u64, units: &[(&str, u64)]) -> String {
    let (name, factor) =
        units.iter().rev().find(|(_, factor)| value != 0 && value.is_multiple_of(*factor)).unwrap_or(&units[0]);
    format!("{}{name}", value / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_are_read_and_written_back() {
        for text in ["1ms", "500ms", "90s", "5m", "2h", "7d"] {
            assert_eq!(format_duration(input::duration::parse(text).expect(text)), text);
        }
        for text in ["1B", "64MiB", "3KiB", "5GiB"] {
            assert_eq!(format_size(parse_size(text).expect(text)), text);
        }
        assert_eq!(input::duration::parse("60s"), input::duration::parse("1m"));
    }

    #[test]
    fn a_missing_unit_a_sign_and_an_overflow_are_no_durations() {
        for text in ["", "5", "ms", "-5ms", "1.5m", "5 weeks", "99999999999999999999d", "18446744073709551615d"] {
            assert_eq!(input::duration::parse(text), None, "{text}");
        }
    }
}
