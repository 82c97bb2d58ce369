//! Splits a phone number into its country code and its national number, as the message provider SOLAPI requires.

use crate::address::Address;

/// The countries and territories that share +1 with the United States and Canada. SOLAPI expects their area code as
/// part of the country code: `1441` is Bermuda.
const NANP_CODES: [&str; 27] = [
    "1242", "1246", "1264", "1268", "1284", "1340", "1345", "1441", "1473", "1649", "1658", "1664", "1670", "1671",
    "1684", "1721", "1758", "1767", "1784", "1787", "1809", "1829", "1849", "1868", "1869", "1876", "1939",
];

/// A phone number in SOLAPI's format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PhoneNumber {
    /// The number without the country code. A Korean number has its leading 0.
    pub(super) national_number: String,
    /// The country code, or `None` for Korea, which is SOLAPI's default.
    pub(super) foreign_country_code: Option<String>,
}

impl PhoneNumber {
    /// Returns `None` if the address is not a phone number.
    pub(super) fn from_address(address: &Address) -> Option<Self> {
        if let Some(national_number) = address.as_korean_phone() {
            return Some(PhoneNumber { national_number, foreign_country_code: None });
        }
        // The digits start with the country code, without `+`.
        let digits = address.as_phone()?;
        let (country, national_number) = digits.split_at(country_code_length(digits));
        Some(PhoneNumber {
            national_number: national_number.to_owned(),
            foreign_country_code: Some(country.to_owned()),
        })
    }
}

/// Returns the length of the country code at the start of a number, according to ITU-T E.164. The first two digits
/// determine it, because no code is a prefix of another.
fn country_code_length(digits: &str) -> usize {
    if digits.starts_with('1') {
        return if NANP_CODES.iter().any(|code| digits.starts_with(code)) { 4 } else { 1 };
    }
    if digits.starts_with('7') {
        return 1;
    }
    match digits.get(..2).and_then(|two| two.parse::<u8>().ok()) {
        Some(20 | 27 | 30..=34 | 36 | 39..=41 | 43..=49 | 51..=58 | 60..=66 | 81 | 82 | 84 | 86 | 90..=95 | 98) => 2,
        _ => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn numbers_are_split_behind_the_country() {
        for (text, country, to) in [
            ("010-1234-5678", None, "01012345678"),
            ("+82 2 123 4567", None, "021234567"),
            ("+1 415 555 0100", Some("1"), "4155550100"),
            ("+1 441 555 0100", Some("1441"), "5550100"),
            ("+7 912 345 67 89", Some("7"), "9123456789"),
            ("+81 90 1234 5678", Some("81"), "9012345678"),
            ("+44 7700 900000", Some("44"), "7700900000"),
            ("+852 9123 4567", Some("852"), "91234567"),
            ("+358 40 1234567", Some("358"), "401234567"),
            ("+971 50 123 4567", Some("971"), "501234567"),
        ] {
            let number = PhoneNumber::from_address(&Address::phone(text).expect(text)).expect("a number");
            assert_eq!(
                (number.foreign_country_code.as_deref(), number.national_number.as_str()),
                (country, to),
                "{text}"
            );
        }
        assert_eq!(PhoneNumber::from_address(&Address::operators()), None);
    }

    proptest! {
        #[test]
        fn nothing_of_a_number_is_lost(digits in "[1-9][0-9]{7,14}") {
            // A 0 after 82 is removed, which can make the number too short.
            let Ok(address) = Address::phone(&format!("+{digits}")) else { return Ok(()) };
            let number = PhoneNumber::from_address(&address).expect("a number");
            match number.foreign_country_code {
                Some(country) => prop_assert_eq!(format!("{country}{}", number.national_number), address.as_phone().expect("a number")),
                None => prop_assert_eq!(Some(number.national_number), address.as_korean_phone()),
            }
        }
    }
}
