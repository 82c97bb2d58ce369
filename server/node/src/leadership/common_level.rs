//! The feature level at which the leader of a partition may write.

use parking_lot::Mutex;
use scheduler::upgrade::LEVEL_PREVIOUS;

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
        if polled_term == term { level.max(LEVEL_PREVIOUS) } else { LEVEL_PREVIOUS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_counts_in_the_term_it_was_found_in() {
        let common = CommonFeatureLevel::default();
        assert_eq!(common.in_term(3), LEVEL_PREVIOUS);
        common.set(3, LEVEL_PREVIOUS + 1);
        assert_eq!((common.in_term(3), common.in_term(4)), (LEVEL_PREVIOUS + 1, LEVEL_PREVIOUS));
    }
}
