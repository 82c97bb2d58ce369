//! The HTTP statuses that are retried, and the lists of them that users type.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::str::FromStr;

use reqwest::StatusCode;

/// The statuses that report an error.
const ERROR_STATUSES: RangeInclusive<u16> = 400..=599;

/// The error for a status that [`Http`](super::Http) cannot retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StatusError(String);

/// A set of error statuses.
#[derive(Clone, Debug, Default)]
pub struct ErrorStatusSet(BTreeSet<u16>);

impl ErrorStatusSet {
    /// Returns the statuses that are retried by default, because the receiver is at fault and not the job.
    pub(super) fn retried_by_default() -> Self {
        let busy = (500..=599).chain([408, 425]);
        let not_set_up = [401, 403, 404, 405, 407, 413, 415, 421, 422];
        ErrorStatusSet(busy.chain(not_set_up).collect())
    }

    /// Returns the statuses from `first` to `last`, inclusive.
    pub(super) fn range(first: u16, last: u16) -> Result<Self, StatusError> {
        if let Some(status) = [first, last].into_iter().find(|status| !ERROR_STATUSES.contains(status)) {
            return Err(StatusError(format!("{status} is not an error status: expected 400 to 599")));
        }
        if first > last {
            return Err(StatusError(format!("{first}-{last} is an empty range: expected {last}-{first}")));
        }
        Ok(ErrorStatusSet((first..=last).collect()))
    }

    pub(super) fn add(&mut self, other: &ErrorStatusSet) {
        self.0.extend(&other.0);
    }

    /// Returns whether the set has this status.
    pub fn contains(&self, status: StatusCode) -> bool {
        self.0.contains(&status.as_u16())
    }
}

impl FromStr for ErrorStatusSet {
    type Err = StatusError;

    /// Parses statuses (`409`), ranges (`409-412`) and classes (`4xx`), separated by commas, semicolons or spaces.
    fn from_str(text: &str) -> Result<Self, StatusError> {
        let text = input::text::fold_lookalikes_and_trim(text).to_lowercase();
        let text = text.split(['-', '~']).map(str::trim).collect::<Vec<_>>().join("-");
        let mut statuses = ErrorStatusSet::default();
        for item in text.split([',', ';', ' ']).filter(|item| !item.is_empty()) {
            let (first, last) = parse_range(item).ok_or_else(|| syntax_error(item))?;
            statuses.add(&ErrorStatusSet::range(first, last)?);
        }
        if statuses.0.is_empty() { Err(syntax_error(&text)) } else { Ok(statuses) }
    }
}

fn parse_range(item: &str) -> Option<(u16, u16)> {
    let (first, last) = item.split_once('-').unwrap_or((item, item));
    Some((first.replace("xx", "00").parse().ok()?, last.replace("xx", "99").parse().ok()?))
}

fn syntax_error(item: &str) -> StatusError {
    StatusError(format!("{item:?} is not a status: expected a list such as 409,410, a range such as 409-412, or 4xx"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_people_type_them() {
        for (texts, expected) in [
            (&["409", " 409 ", "409,", "409,409", "４０９"][..], 409..=409),
            (&["409,410", "410, 409", "409 410", "409;410", "409，410", "409,\u{a0}410"], 409..=410),
            (&["409-412", "409 - 412", "409–412", "409~412", "409,410-412"], 409..=412),
            (&["4xx", "4XX", "400-499"], 400..=499),
            (&["4xx,5xx", "4xx-5xx"], 400..=599),
        ] {
            for text in texts {
                assert_eq!(text.parse::<ErrorStatusSet>().expect(text).0, expected.clone().collect(), "{text}");
            }
        }
    }

    #[test]
    fn errors_name_the_wrong_item() {
        for (text, expected) in [
            ("", r#""" is not a status: expected a list such as 409,410"#),
            ("409,gone", r#""gone" is not a status"#),
            ("409410", r#""409410" is not a status"#),
            ("409-", r#""409-" is not a status"#),
            ("409.410", r#""409.410" is not a status"#),
            ("409,200", "200 is not an error status: expected 400 to 599"),
            ("3xx", "300 is not an error status"),
            ("400-600", "600 is not an error status"),
            ("412-409", "412-409 is an empty range: expected 409-412"),
        ] {
            let error = text.parse::<ErrorStatusSet>().expect_err(text).to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }
}
