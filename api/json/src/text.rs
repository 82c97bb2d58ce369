//! Parsers for timestamps, durations and enum names.

use prost_types::{Duration, Timestamp};

/// Parses an RFC 3339 timestamp.
pub fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let moment = input::time::parse_timestamp(text)?;
    let nanos = moment.as_nanosecond();
    let seconds = i64::try_from(nanos.div_euclid(1_000_000_000)).ok()?;
    let nanos = i32::try_from(nanos.rem_euclid(1_000_000_000)).ok()?;
    Some(Timestamp { seconds, nanos })
}

/// Parses a duration: `90s`, `0.250s`, `250ms`, `5m`, `1h30m`, `30d`, `2w`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    input::duration::parse(text)?.try_into().ok()
}

/// Finds an enum value by name, ignoring case, with or without the common prefix: `PRIORITY_HIGH`, `HIGH`, `high`. The
/// first name in `variants` must be that prefix followed by `UNSPECIFIED`.
pub fn find_enum_value<T: Copy>(variants: &[(&str, T)], name: &str) -> Option<T> {
    let prefix = variants.first()?.0.strip_suffix("UNSPECIFIED")?;
    let name = input::text::fold_lookalikes_and_trim(name).to_ascii_uppercase().replace('-', "_");
    let variant = variants.iter().find(|(text, _)| *text == name || text.strip_prefix(prefix) == Some(name.as_str()));
    variant.map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ms(text: &str) -> Option<(i64, i32)> {
        parse_duration(text).map(|found| (found.seconds, found.nanos / 1_000_000))
    }

    #[test]
    fn durations_have_the_protojson_form_or_units() {
        for (text, expected) in [
            ("90s", (90, 0)),
            ("0.250s", (0, 250)),
            ("1.5s", (1, 500)),
            ("0.0000001s", (0, 1)),
            ("250ms", (0, 250)),
            ("1h30m", (5_400, 0)),
            ("30d", (2_592_000, 0)),
            ("1w", (604_800, 0)),
        ] {
            assert_eq!(ms(text), Some(expected), "{text}");
        }
        for text in ["", "5", "-5s", "1.5h", "1.s", ".5s", "s", "5x", "99999999999999999999s", "1.0000000001s", "1ｓ"]
        {
            assert_eq!(ms(text), None, "{text}");
        }
    }

    #[test]
    fn timestamps_need_an_offset() {
        let found = parse_timestamp("2027-02-14T00:00:00.007+09:00").expect("a moment");
        assert_eq!(found.to_string(), "2027-02-13T15:00:00.007Z");
        for text in ["2027-02-14T00:00", "tomorrow", "", "1802530800"] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in ".*") {
            let _ = (parse_duration(&text), parse_timestamp(&text));
        }

        #[test]
        fn durations_round_trip(ms in 0u64..1_000_000_000_000) {
            let given = Duration { seconds: (ms / 1_000) as i64, nanos: (ms % 1_000) as i32 * 1_000_000 };
            prop_assert_eq!(parse_duration(&given.to_string()), Some(given));
        }
    }
}
