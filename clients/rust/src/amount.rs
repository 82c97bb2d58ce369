//! Number formatting shared by the programs of this workspace. It is not part of the client's API.

/// Formats an amount with thousands separators: `1,234,567`.
#[must_use]
pub fn grouped(amount: u64) -> String {
    let digits = amount.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_set_apart() {
        for (amount, text) in [(0, "0"), (999, "999"), (4_500, "4,500"), (123_456, "123,456"), (1_234_567, "1,234,567")]
        {
            assert_eq!(grouped(amount), text);
        }
        assert_eq!(grouped(u64::MAX), "18,446,744,073,709,551,615");
    }
}
