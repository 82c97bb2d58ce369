//! Keeps the last room of a shared pool from its largest user (docs/adr/0056).

/// An owner may hold this many times what remains free.
const HELD_PER_FREE_MAX: u64 = 15;

/// Returns whether an owner that holds `held` units of a pool may take `wanted` more of the `free` ones.
///
/// One owner can thus fill 15/16 of the pool, and two can fill 15/31 each. An owner that holds nothing needs only to
/// fit.
pub fn may_take(held: u64, wanted: u64, free: u64) -> bool {
    let Some(remaining) = free.checked_sub(wanted) else { return false };
    held == 0 || held.saturating_add(wanted) <= remaining.saturating_mul(HELD_PER_FREE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets the owners take one unit each in rotation, and returns what they hold when none may take another.
    fn fill<const OWNERS: usize>(size: u64) -> [u64; OWNERS] {
        let mut free = size;
        let mut held = [0; OWNERS];
        for _ in 0..size {
            for held in &mut held {
                if may_take(*held, 1, free) {
                    *held += 1;
                    free -= 1;
                }
            }
        }
        held
    }

    #[test]
    fn owners_that_take_all_they_may_leave_room() {
        assert_eq!(fill(1_600), [1_500]);
        assert_eq!(fill(3_100), [1_500, 1_500]);
        assert_eq!(fill(4), [3]);
    }

    #[test]
    fn an_owner_that_holds_nothing_needs_only_to_fit() {
        assert!(may_take(0, 100, 100));
        assert!(!may_take(0, 101, 100));
        assert!(!may_take(1, 100, 100));
        assert!(may_take(u64::MAX, 1, u64::MAX));
    }
}
