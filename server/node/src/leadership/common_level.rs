//! The feature level at which the leader of a partition may write.

use std::sync::{Mutex, MutexGuard};

use scheduler::upgrade::LEVEL_FIRST;

/// The feature level all members of a partition know, as its leader found in its term. What was found in another term says nothing:
/// members may have been added since.
#[derive(Debug, Default)]
pub struct CommonLevel(Mutex<(u64, u32)>);

impl CommonLevel {
    /// The leader of a term has found this.
    pub fn set(&self, term: u64, level: u32) {
        *self.lock() = (term, level);
    }

    /// At which level the leader of a term may write; the first until it has asked.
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

    /// Red when a new leader writes at what was found before its term, or before it has asked.
    #[test]
    fn a_level_counts_in_the_term_it_was_found_in() {
        let common = CommonLevel::default();
        assert_eq!(common.in_term(3), LEVEL_FIRST);
        common.set(3, 2);
        assert_eq!((common.in_term(3), common.in_term(4)), (2, LEVEL_FIRST));
    }
}
