//! Money as people read it.

use client::amount;

/// `4,500 won`; what was taken away is negative.
pub fn won(amount: i64) -> String {
    format!("{} won", grouped(amount))
}

/// The same of an amount that cannot be negative.
pub fn price(amount: u64) -> String {
    won(i64::try_from(amount).unwrap_or(i64::MAX))
}

/// `4,500`, for columns that say what it is.
pub fn grouped(amount: i64) -> String {
    format!("{}{}", if amount < 0 { "-" } else { "" }, amount::grouped(amount.unsigned_abs()))
}

/// An amount as people type it: `4500`, `4,500`, `4,500원`, `₩4,500`.
pub fn parse(text: &str) -> Result<u64, String> {
    let number = text.trim().trim_start_matches('₩').trim_end_matches('원').trim_end_matches("won").trim();
    let is_grouped_well = number.split(',').skip(1).all(|group| group.len() == 3);
    let amount = number.replace(',', "").parse().ok().filter(|_| is_grouped_well);
    amount.ok_or_else(|| "expected whole won, such as 4500 or 4,500".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_people_type_them() {
        assert_eq!(["4500", " 4,500 won", "4,500원", "₩4,500"].map(|text| parse(text).ok()), [Some(4_500); 4]);
        assert_eq!(["", "45,00", "4.500", "-1"].map(|text| parse(text).ok()), [None; 4]);
    }

    #[test]
    fn thousands_are_set_apart() {
        for (amount, text) in [(0, "0 won"), (999, "999 won"), (4_500, "4,500 won"), (-1_234_567, "-1,234,567 won")] {
            assert_eq!(won(amount), text);
        }
        assert_eq!(grouped(i64::MIN), "-9,223,372,036,854,775,808");
        assert_eq!(price(u64::MAX), "9,223,372,036,854,775,807 won");
    }
}
