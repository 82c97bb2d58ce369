//! The ids of series and of debounced calls. They become the `{tag}` in the ids of their triggers, which puts those
//! triggers in one partition.

/// The maximum length. It leaves room for the rest of a trigger's id.
const CHARS_MAX: usize = 64;
/// The valid ids, for error messages.
pub const EXPECTED_FORMAT: &str = "1 to 64 printable ASCII characters without spaces and braces";

/// Returns whether an id is valid from feature level 3 on.
pub fn is_valid(id: &str) -> bool {
    (1..=CHARS_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"{}".contains(&byte))
}

/// Returns whether an id is valid at every feature level: 1 to 64 characters of `[A-Za-z0-9._-]`.
pub fn is_valid_before_level_3(id: &str) -> bool {
    is_valid(id) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
