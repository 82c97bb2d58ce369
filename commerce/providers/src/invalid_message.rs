//! The error of the checks of messages and of their addresses.

/// The error for a message that fails validation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {expected}")]
pub struct InvalidMessage {
    /// The name of the invalid field.
    pub field: &'static str,
    /// A description of the values that are valid.
    pub expected: String,
}

impl InvalidMessage {
    pub(crate) fn new(field: &'static str, expected: impl Into<String>) -> Self {
        InvalidMessage { field, expected: expected.into() }
    }
}
