//! The feature level at which the leader of a partition may write.

use std::sync::{Mutex, MutexGuard};

use scheduler::upgrade::LEVEL_FIRST;

/// The feature level that all members of a partition support, and the term in which the leader determined it. It is
/// invalid in other terms, because members may have been added.
#[derive(Debug, Default)]
pub struct CommonLevel(Mutex<(u64, u32)>);

impl CommonLevel {
    pub fn set(&self, term: u64, level: u32) {
        *self.lock() = (term, level);
    }

    /// Returns the level at which the leader of `term` may write. It is the first level until the leader has polled the
    /// members.
    pub fn in_term(&self, term: u64) -> u32 {
        let (of, level) = *self.lock();
        if of == term { level.max(LEVEL_FIRST) } else { LEVEL_FIRST }
    }

    fn lock(&self) -> MutexGuard<'_, (u64, u32)> {
        self.0.lock().expect("the level's lock is never held over a panic")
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
