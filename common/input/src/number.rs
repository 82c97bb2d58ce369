//! Whole numbers and amounts of money.

use crate::text::fold_lookalikes_and_trim;

/// Parses `4500`, `4,500` or `4500.00`. Rejects `4.000` and `45,00`, whose meaning depends on the country.
pub fn parse_whole(input: &str) -> Option<u64> {
    let input = fold_lookalikes_and_trim(input);
    let digits = input.strip_suffix(".0").or_else(|| input.strip_suffix(".00")).unwrap_or(&input);
    let has_valid_commas = digits.split_once(',').is_none_or(|(first, rest)| {
        (1..=3).contains(&first.len()) && !first.starts_with('0') && rest.split(',').all(|group| group.len() == 3)
    });
    // `str::parse` would accept a leading plus sign.
    digits.replace(',', "").parse().ok().filter(|_| has_valid_commas && !digits.starts_with('+'))
}

/// Like [`parse_whole`], but also accepts the currency: `4,500원`, `₩4,500`, `KRW 4500`.
pub fn parse_won(input: &str) -> Option<u64> {
    let input = fold_lookalikes_and_trim(input);
    let strip_currency = |unit| input.strip_prefix(unit).or_else(|| input.strip_suffix(unit));
    parse_whole(["원", "₩", "￦", "won", "KRW"].into_iter().find_map(strip_currency).unwrap_or(&input))
}

/// Formats a number with commas: `1,200`.
pub fn format_with_commas(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", format_with_commas(number / 1_000), number % 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        for (number, text) in [(0, "0"), (999, "999"), (5_000, "5,000"), (1_234_567, "1,234,567")] {
            assert_eq!(format_with_commas(number), text);
        }
        assert_eq!(format_with_commas(u64::MAX), "18,446,744,073,709,551,615");
    }
}
