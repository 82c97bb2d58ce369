//! Whole numbers and amounts of money.

use crate::text::plain;

/// `4500`, `4,500` or `4500.00`. Not `4.000` or `45,00`, which mean other numbers in other countries.
pub fn whole(given: &str) -> Option<u64> {
    let given = plain(given);
    let digits = given.strip_suffix(".0").or_else(|| given.strip_suffix(".00")).unwrap_or(&given);
    let is_grouped_well = digits.split_once(',').is_none_or(|(first, rest)| {
        (1..=3).contains(&first.len()) && !first.starts_with('0') && rest.split(',').all(|group| group.len() == 3)
    });
    // The standard library takes a plus.
    digits.replace(',', "").parse().ok().filter(|_| is_grouped_well && !digits.starts_with('+'))
}

/// As [`whole`], also with the currency: `4,500원`, `₩4,500`, `KRW 4500`.
pub fn won(given: &str) -> Option<u64> {
    let given = plain(given);
    let bare = |unit| given.strip_prefix(unit).or_else(|| given.strip_suffix(unit));
    whole(["원", "₩", "￦", "won", "KRW"].into_iter().find_map(bare).unwrap_or(&given))
}
