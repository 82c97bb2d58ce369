//! The error of all conversions.

/// A value that cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{expected}", if field.is_empty() { "" } else { ": " })]
pub struct Error {
    /// The path of the field, such as `items[0].stock`. Empty for the whole message.
    pub field: String,
    /// A description of the expected value and the actual one.
    pub expected: String,
}

impl Error {
    pub fn for_field(field: impl Into<String>, expected: impl Into<String>) -> Error {
        Error { field: field.into(), expected: expected.into() }
    }

    /// Returns the error for a field that a request gives twice.
    pub fn conflicting_values(field: &str) -> Error {
        Error::for_field(truncate_for_error(field), "expected one value, got two different ones")
    }

    /// Returns an error about the whole message.
    pub(crate) fn without_field_path(expected: impl ToString) -> Error {
        Error::for_field("", expected.to_string())
    }

    /// Puts a key, or an index in brackets, before the path.
    pub(crate) fn with_path_prefix(self, outer: &str) -> Error {
        let dot = if self.field.is_empty() || self.field.starts_with('[') { "" } else { "." };
        Error { field: format!("{}{dot}{}", truncate_for_error(outer), self.field), ..self }
    }
}

/// Cuts a part of the input to the length that an error shows.
pub(crate) fn truncate_for_error(text: &str) -> String {
    text.char_indices().nth(64).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}
