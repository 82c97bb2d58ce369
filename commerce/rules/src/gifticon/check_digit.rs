//! Damm's check digit, which detects every single wrong digit and every swap of adjacent digits.
//!
//! The table is the one of order 10 in H. Michael Damm, *Total anti-symmetrische Quasigruppen*, 2004.

const TABLE: [[u8; 10]; 10] = [
    [0, 3, 1, 7, 5, 9, 8, 6, 4, 2],
    [7, 0, 9, 2, 1, 5, 4, 8, 6, 3],
    [4, 2, 0, 6, 8, 7, 1, 3, 5, 9],
    [1, 7, 5, 0, 9, 8, 3, 4, 2, 6],
    [6, 1, 2, 3, 0, 4, 5, 9, 7, 8],
    [3, 6, 7, 4, 2, 0, 9, 5, 8, 1],
    [5, 8, 6, 9, 7, 2, 0, 1, 3, 4],
    [8, 9, 4, 5, 3, 6, 2, 0, 1, 7],
    [9, 4, 3, 8, 6, 1, 7, 2, 0, 5],
    [2, 5, 8, 1, 4, 3, 6, 7, 9, 0],
];

/// Returns the check digit. It is 0 for digits that already end with their check digit.
pub(super) fn damm_check_digit(digits: impl Iterator<Item = u8>) -> u8 {
    digits.fold(0, |interim, digit| TABLE[usize::from(interim)][usize::from(digit % 10)])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The usual published example.
    #[test]
    fn of_572_is_4() {
        assert_eq!(damm_check_digit([5, 7, 2].into_iter()), 4);
        assert_eq!(damm_check_digit([5, 7, 2, 4].into_iter()), 0);
    }
}
