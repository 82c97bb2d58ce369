//! The feature level at which the leader of a partition may write.

use parking_lot::Mutex;
use scheduler::upgrade::PREVIOUS_RELEASE_LEVEL;

/// A term, and the feature level that the leader found all members of the partition to support in that term. The level
/// is invalid in other terms, because members may have been added.
#[derive(Debug, Default)]
pub struct CommonFeatureLevel(Mutex<(u64, u32)>);

impl CommonFeatureLevel {
    pub fn set(&self, term: u64, level: u32) {
        *self.0.lock() = (term, level);
    }

    /// Returns the level at which the leader of `term` may write. It is that of the previous release until the leader
    /// has polled the members.
    pub fn in_term(&self, term: u64) -> u32 {
        let (polled_term, level) = *self.0.lock();
        if polled_term == term { level.max(PREVIOUS_RELEASE_LEVEL) } else { PREVIOUS_RELEASE_LEVEL }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_counts_in_the_term_it_was_found_in() {
        let common = CommonFeatureLevel::default();
        assert_eq!(common.in_term(3), PREVIOUS_RELEASE_LEVEL);
        common.set(3, PREVIOUS_RELEASE_LEVEL + 1);
        assert_eq!((common.in_term(3), common.in_term(4)), (PREVIOUS_RELEASE_LEVEL + 1, PREVIOUS_RELEASE_LEVEL));
    }
}
