//! Links that are copied from a chat message.

use crate::text::plain;

/// Returns the last path segment of a link, without its query and without surrounding punctuation or Korean words.
pub fn token(given: &str) -> String {
    let is_foreign = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let given = plain(given);
    let path = given.split(['?', '#']).next().unwrap_or_default().trim_matches(is_foreign);
    path.rsplit('/').next().unwrap_or_default().to_owned()
}
