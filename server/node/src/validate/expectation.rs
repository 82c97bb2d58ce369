//! The typed form of a violation, for pages that explain it in their own words.
//!
//! The released API describes an invalid field only as `expected WHAT, got VALUE`. The response to a forwarded call has
//! nothing but that text, and so does a rejection by the state machine. This file is the server's only parser of it.

use std::fmt::{self, Display};
use std::ops::RangeInclusive;

/// The rule that an invalid field broke.
#[derive(Debug, PartialEq)]
pub enum Expectation<'a> {
    /// An inclusive range. The bounds are formatted for people, as in `1,000`.
    Range { min: &'a str, max: &'a str, unit: RangeUnit },
    /// A rule without numbers.
    Restriction(Restriction),
}

/// A rule that a fixed phrase identifies. A description gets the phrase by formatting this value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Restriction {
    /// The server uses the name for itself.
    IsReserved,
    /// The trigger must not belong to a business.
    OfYourOwn,
    /// Any value but one is valid. Apply writes this phrase itself, in replies whose bytes cannot change.
    OtherThan,
}

impl Restriction {
    /// If a description has several phrases, the first in this list counts.
    const ALL: [Self; 3] = [Self::IsReserved, Self::OfYourOwn, Self::OtherThan];
}

impl Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::IsReserved => "is reserved",
            Self::OfYourOwn => "of your own",
            Self::OtherThan => "other than",
        })
    }
}

/// The thing that a range counts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RangeUnit {
    /// The value itself is a number.
    Number,
    Bytes,
    Labels,
    Items,
    Chars,
    NamespaceChars,
    RecordIdChars,
    TopicChars,
    AsciiChars,
}

/// The words that follow the upper bound.
const UNIT_TEXTS: &[(RangeUnit, &str)] = &[
    (RangeUnit::Number, ""),
    (RangeUnit::Bytes, " bytes"),
    (RangeUnit::Labels, " labels"),
    (RangeUnit::Items, " items"),
    (RangeUnit::Chars, " characters"),
    (RangeUnit::NamespaceChars, " characters of [a-z0-9-]"),
    (RangeUnit::RecordIdChars, " characters of [A-Za-z0-9_-]"),
    (RangeUnit::TopicChars, " characters of [A-Za-z0-9._-]"),
    (RangeUnit::AsciiChars, " printable ASCII characters without spaces"),
];

impl RangeUnit {
    /// Returns the description of a value that is outside a range of this unit.
    pub fn describe_violation(self, range: RangeInclusive<usize>, actual: impl Display) -> String {
        let (_, unit) = UNIT_TEXTS.iter().find(|(unit, _)| *unit == self).expect("every unit has a text");
        match range.into_inner() {
            (0, max) => format!("expected at most {max}{unit}, got {actual}"),
            (min, max) => format!("expected {min} to {max}{unit}, got {actual}"),
        }
    }
}

impl Expectation<'_> {
    /// Reads the description of a violation. Returns `None` for a rule that has no variant.
    pub fn parse(description: &str) -> Option<Expectation<'_>> {
        let rule = description.trim_start_matches("expected ").split(", got ").next()?;
        match Restriction::ALL.into_iter().find(|restriction| rule.contains(&restriction.to_string())) {
            Some(restriction) => Some(Expectation::Restriction(restriction)),
            None => parse_range(rule.trim_start_matches("keys of ")),
        }
    }
}

/// Reads `MIN to MAX UNIT` or `at most MAX UNIT`.
fn parse_range(rule: &str) -> Option<Expectation<'_>> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
    let (min, rest) = rule.strip_prefix("at most ").map(|rest| ("0", rest)).or(rule.split_once(" to "))?;
    let (max, unit_text) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
    let &(unit, _) = UNIT_TEXTS.iter().find(|(_, text)| *text == unit_text)?;
    (is_number(min) && is_number(max)).then_some(Expectation::Range { min, max, unit })
}

#[cfg(test)]
mod tests {
    use super::Expectation::Range;
    use super::Restriction::*;
    use super::*;

    #[test]
    fn every_range_is_read_as_it_was_written() {
        for &(unit, _) in UNIT_TEXTS {
            for (range, min) in [(0..=64, "0"), (6..=64, "6")] {
                let description = unit.describe_violation(range, "a value that is reserved");
                assert_eq!(Expectation::parse(&description), Some(Range { min, max: "64", unit }));
            }
        }
    }

    #[test]
    fn released_descriptions_are_read() {
        let restricted = |restriction| Some(Expectation::Restriction(restriction));
        let range = |max, unit| Some(Range { min: "1", max, unit });
        for (description, expected) in [
            ("expected 1 to 1,000", range("1,000", RangeUnit::Number)),
            ("expected keys of 1 to 63 characters, got 64", range("63", RangeUnit::Chars)),
            ("expected 1 to 64 characters of [A-Za-z0-9._-], got ?", range("64", RangeUnit::TopicChars)),
            ("expected a namespace other than bosingak, which is reserved", restricted(IsReserved)),
            ("expected a trigger of your own; this one belongs to a gift", restricted(OfYourOwn)),
            ("expected a number other than the recipient's current one", restricted(OtherThan)),
            ("expected 1 to 64 topics, got 0", None),
            ("expected 1s to 1h, got 2h", None),
        ] {
            assert_eq!(Expectation::parse(description), expected, "{description}");
        }
    }
}
