//! Durations, as the HTTP API, the configuration and the command lines accept them.

use std::time::Duration;

const UNITS_MS: [(&str, u64); 6] =
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];

/// Parses one or more numbers, each with a unit (`ms`, `s`, `m`, `h`, `d` or `w`): `250ms`, `1.5s`, `1h30m`, `1d 2h`.
///
/// Only seconds may have a fraction, of up to nine digits, because ProtoJSON writes them so. It is rounded up to whole
/// milliseconds. Returns `None` for any other text, and for more milliseconds than a `u64` holds. The caller checks its
/// own bounds.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.trim();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut total_ms = 0_u64;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split_while(after.trim_start(), |c| c.is_ascii_alphabetic());
        total_ms = total_ms.checked_add(number_with_unit_to_ms(number, unit)?)?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(Duration::from_millis(total_ms));
        }
    }
}

/// Formats a duration as [`parse`] reads it, rounded up to whole milliseconds: `400d`, `1h30m`, `0s`.
pub fn format(duration: Duration) -> String {
    let mut rest_ms = duration.as_nanos().div_ceil(1_000_000);
    let mut text = String::new();
    // Limits are stated in days, not in weeks.
    for (unit, unit_ms) in UNITS_MS.into_iter().rev().filter(|(unit, _)| *unit != "w") {
        let count = rest_ms / u128::from(unit_ms);
        rest_ms %= u128::from(unit_ms);
        if count > 0 {
            text += &format!("{count}{unit}");
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

fn split_while(text: &str, predicate: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !predicate(c)).unwrap_or(text.len()))
}

fn number_with_unit_to_ms(number: &str, unit: &str) -> Option<u64> {
    let (_, unit_ms) = UNITS_MS.into_iter().find(|(name, _)| *name == unit)?;
    let (whole, nanos) = match number.split_once('.') {
        None => (number, 0),
        Some((whole, fraction)) if unit == "s" && (1..=9).contains(&fraction.len()) => {
            (whole, format!("{fraction:0<9}").parse::<u64>().ok()?)
        }
        Some(_) => return None,
    };
    whole.parse::<u64>().ok()?.checked_mul(unit_ms)?.checked_add(nanos.div_ceil(1_000_000))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parts_are_added_up() {
        for (text, ms) in [
            ("0ms", 0),
            ("250ms", 250),
            ("90s", 90_000),
            ("1.5s", 1_500),
            ("0.0000001s", 1),
            ("1m0.250s", 60_250),
            ("1h30m", 5_400_000),
            (" 1d 2h ", 93_600_000),
            ("5 s", 5_000),
            ("+2ms", 2),
            ("1w", 604_800_000),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(ms)), "{text}");
        }
    }

    #[test]
    fn malformed_and_oversized_durations_are_rejected() {
        let units = ["", "+", "5", "s", "5x", "5 minutes", "1ｓ", "1h30"];
        let numbers = ["-5s", "1 5s", "1.5h", "1.5ms", "1.s", ".5s", "1.2.3s", "1.0000000001s"];
        let sizes = ["99999999999999999999s", "18446744073709551615w", "18446744073709551615ms1ms"];
        for text in [&units[..], &numbers, &sizes].concat() {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_duration_is_formatted_as_it_is_typed() {
        for text in ["0s", "250ms", "1s", "1h30m", "7d", "401d", "400d1ms"] {
            assert_eq!(parse(text).map(format).as_deref(), Some(text));
        }
        assert_eq!(format(Duration::from_nanos(1)), "1ms");
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "[0-9. +mshdw가\u{3000}]{0,30}") {
            let _ = parse(&text);
        }
    }
}
