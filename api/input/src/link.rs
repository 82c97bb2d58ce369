//! Links as they are copied out of a chat.

use crate::text::plain;

/// The last part of a link, without its query and without the punctuation or Korean words that stood around it.
pub fn token(given: &str) -> String {
    let is_foreign = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_');
    let given = plain(given);
    let path = given.split(['?', '#']).next().unwrap_or_default().trim_matches(is_foreign);
    path.rsplit('/').next().unwrap_or_default().to_owned()
}
