//! Parses and formats amounts in won.

use input::number;

/// Formats a signed amount: `4,500 won`.
pub fn format_signed_won(amount: i64) -> String {
    format!("{} won", format_without_currency(amount))
}

/// Formats an unsigned amount: `4,500 won`.
pub fn format_won(amount: u64) -> String {
    format_signed_won(i64::try_from(amount).unwrap_or(i64::MAX))
}

/// Formats an amount without the currency: `4,500`.
pub fn format_without_currency(amount: i64) -> String {
    format!("{}{}", if amount < 0 { "-" } else { "" }, number::format_with_commas(amount.unsigned_abs()))
}

/// Parses an amount: `4500`, `4,500`, `4,500원` or `₩4,500`.
pub fn parse(text: &str) -> Result<u64, String> {
    number::parse_won(text).ok_or_else(|| "expected whole won, such as 4500 or 4,500".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_thousands_separators() {
        for (amount, text) in [(0, "0 won"), (999, "999 won"), (4_500, "4,500 won"), (-1_234_567, "-1,234,567 won")] {
            assert_eq!(format_signed_won(amount), text);
        }
        assert_eq!(format_without_currency(i64::MIN), "-9,223,372,036,854,775,808");
        assert_eq!(format_won(u64::MAX), "9,223,372,036,854,775,807 won");
    }
}
