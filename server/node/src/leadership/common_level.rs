//! The feature level at which the leader of a partition may write.

use std::sync::Mutex;

use scheduler::upgrade::LEVEL_FIRST;

use crate::sync::lock;

/// The feature level that all members of a partition support, and the term in which the leader determined it. It is
/// invalid in other terms, because members may have been added.
#[derive(Debug, Default)]
pub struct CommonLevel(Mutex<(u64, u32)>);

impl CommonLevel {
    pub fn set(&self, term: u64, level: u32) {
        *lock(&self.0) = (term, level);
    }

    /// Returns the level at which the leader of `term` may write. It is the first level until the leader has polled the
    /// members.
    pub fn in_term(&self, term: u64) -> u32 {
        let (of, level) = *lock(&self.0);
        if of == term { level.max(LEVEL_FIRST) } else { LEVEL_FIRST }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_counts_in_the_term_it_was_found_in() {
        let common = CommonLevel::default();
        assert_eq!(common.in_term(3), LEVEL_FIRST);
        common.set(3, 2);
        assert_eq!((common.in_term(3), common.in_term(4)), (2, LEVEL_FIRST));
    }
}
