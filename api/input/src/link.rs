//! Extracts the token from a URL that was copied from a chat message, such as a gift recipient's secret URL.

use crate::text::normalize_ascii;

/// Returns the last path segment of a URL, without its query and without surrounding punctuation or Korean words.
pub fn token_from_url(input: &str) -> String {
    let is_outside_token = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let input = normalize_ascii(input);
    let path = input.split(['?', '#']).next().unwrap_or_default().trim_matches(is_outside_token);
    path.rsplit('/').next().unwrap_or_default().to_owned()
}
