//! The rule that an invalid field broke, for pages that explain it in their own words.

use std::fmt::{self, Display};
use std::ops::RangeInclusive;

use scheduler::domain::DomainError;

use crate::Refusal;

/// The rule that an invalid field broke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expectation {
    Within(Bounds),
    /// The server uses the name for itself.
    NotReserved,
    /// The trigger must not belong to a business.
    OwnTrigger,
}

/// An inclusive range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub unit: RangeUnit,
    pub min: usize,
    pub max: usize,
}

/// The thing that a range counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// Each unit in the order of the enum, with its name in a code, and the words that follow the upper bound.
const UNITS: [(RangeUnit, &str, &str); 9] = [
    (RangeUnit::Number, "NUMBER", ""),
    (RangeUnit::Bytes, "BYTES", " bytes"),
    (RangeUnit::Labels, "LABELS", " labels"),
    (RangeUnit::Items, "ITEMS", " items"),
    (RangeUnit::Chars, "CHARS", " characters"),
    (RangeUnit::NamespaceChars, "NAMESPACE", " characters of [a-z0-9-]"),
    (RangeUnit::RecordIdChars, "ID", " characters of [A-Za-z0-9_-]"),
    (RangeUnit::TopicChars, "TOPIC", " characters of [A-Za-z0-9._-]"),
    (RangeUnit::AsciiChars, "ASCII", " printable ASCII characters without spaces"),
];

impl RangeUnit {
    pub fn within(self, range: RangeInclusive<usize>) -> Bounds {
        Bounds { unit: self, min: *range.start(), max: *range.end() }
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, _, unit) = UNITS[self.unit as usize];
        match *self {
            Bounds { min: 0, max, .. } => write!(f, "at most {max}{unit}"),
            Bounds { min, max, .. } => write!(f, "{min} to {max}{unit}"),
        }
    }
}

impl Expectation {
    /// Returns the code that carries it between nodes, as the `reason` of a field violation, such as `CHARS_1_64`.
    pub fn code(self) -> String {
        match self {
            Expectation::Within(Bounds { unit, min, max }) => format!("{}_{min}_{max}", UNITS[unit as usize].1),
            Expectation::NotReserved => "NOT_RESERVED".to_owned(),
            Expectation::OwnTrigger => "OWN_TRIGGER".to_owned(),
        }
    }

    /// Returns `None` for an empty or unknown code, which a node of another release may send.
    pub fn from_code(code: &str) -> Option<Expectation> {
        match code.split('_').collect::<Vec<_>>()[..] {
            ["NOT", "RESERVED"] => Some(Expectation::NotReserved),
            ["OWN", "TRIGGER"] => Some(Expectation::OwnTrigger),
            [name, min, max] => {
                let (unit, ..) = UNITS.into_iter().find(|(_, unit_name, _)| *unit_name == name)?;
                Some(Expectation::Within(unit.within(min.parse().ok()?..=max.parse().ok()?)))
            }
            _ => None,
        }
    }
}

/// The error of a check that the server makes before it proposes a command, and that apply repeats. The reply of apply
/// is a [`Refusal`], whose frozen format has no expectation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidField {
    pub field: String,
    /// A description of the valid values.
    pub expected: String,
    pub expectation: Option<Expectation>,
}

impl From<Refusal> for InvalidField {
    fn from(refusal: Refusal) -> Self {
        InvalidField { field: refusal.field, expected: refusal.expected, expectation: None }
    }
}

impl From<InvalidField> for Refusal {
    fn from(invalid: InvalidField) -> Self {
        Refusal::invalid(invalid.field, invalid.expected)
    }
}

impl From<InvalidField> for DomainError {
    fn from(invalid: InvalidField) -> Self {
        Refusal::from(invalid).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_expectation_is_read_from_its_code() {
        let ranges = UNITS.map(|(unit, ..)| Expectation::Within(unit.within(6..=1_000)));
        for expectation in ranges.into_iter().chain([Expectation::NotReserved, Expectation::OwnTrigger]) {
            assert_eq!(Expectation::from_code(&expectation.code()), Some(expectation));
        }
        for unknown in ["", "CHARS_1", "CHARS_1_MANY", "WORDS_1_2"] {
            assert_eq!(Expectation::from_code(unknown), None, "{unknown}");
        }
    }
}
