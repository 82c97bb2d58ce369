//! Extracts the token from a URL that was copied from a chat message, such as a gift recipient's secret URL.

use crate::text::fold_lookalikes_and_trim;

/// Returns the last path segment of a URL, without its query and without surrounding punctuation or Korean words.
pub fn trimmed_last_path_segment(input: &str) -> String {
    let is_outside_token = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let input = fold_lookalikes_and_trim(input);
    let path = input.split(['?', '#']).next().unwrap_or_default().trim_matches(is_outside_token);
    path.rsplit('/').next().unwrap_or_default().to_owned()
}
