//! The error of a call that may succeed later.

use std::fmt::{self, Display};

/// The error of a call that may succeed later. Convert a text into it, or use [`throttled`](Self::throttled).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TemporaryError {
    /// A description for operators.
    pub message: String,
    /// Whether a rate limit rejected the call. Such a call does not count against the limit of attempts.
    pub is_throttled: bool,
}

impl TemporaryError {
    /// Returns the error of a call that exceeded the provider's rate limit.
    pub fn throttled(message: impl Display) -> Self {
        TemporaryError { message: message.to_string(), is_throttled: true }
    }

    pub(crate) fn from_http_status(status: u16, message: String) -> Self {
        TemporaryError { message, is_throttled: status == 429 }
    }
}

impl<Text: Into<String>> From<Text> for TemporaryError {
    fn from(message: Text) -> Self {
        TemporaryError { message: message.into(), is_throttled: false }
    }
}

impl Display for TemporaryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_throttled {
            f.write_str("throttled: ")?;
        }
        f.write_str(&self.message)
    }
}
