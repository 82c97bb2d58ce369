//! The edit distance between two words, for "did you mean" hints.

/// The largest edit distance at which a name is suspected to be a typo of another.
pub const TYPO_EDIT_DISTANCE_MAX: usize = 2;

/// Returns the number of single-character insertions, removals and replacements between two words, ignoring ASCII case.
pub fn edit_distance(a: &str, b: &str) -> usize {
    strsim::levenshtein(&a.to_ascii_lowercase(), &b.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::edit_distance;

    #[test]
    fn counts_single_changes() {
        assert_eq!(edit_distance("Asia/Seoul", "asia/seoul"), 0);
        assert_eq!(edit_distance("Asia/Seul", "Asia/Seoul"), 1);
        assert_eq!(edit_distance("", "abc"), 3);
        assert_eq!(edit_distance("kitten", "sitting"), 3);
    }
}
