//! Marks the error of a call that a rate limit rejected. Such a call does not count against the limit of attempts.
//!
//! The outcomes of providers are enums of the released public API, so they cannot gain a variant or a field. The mark
//! is therefore a prefix of the error's text, which the adapters of other crates may write too. The executor reads and
//! writes it only here.

const PREFIX: &str = "throttled: ";

pub fn with_throttled_prefix(error: impl std::fmt::Display) -> String {
    format!("{PREFIX}{error}")
}

pub fn is_throttling_error(error: &str) -> bool {
    error.starts_with(PREFIX)
}

pub fn without_throttled_prefix(error: &str) -> &str {
    error.strip_prefix(PREFIX).unwrap_or(error)
}
