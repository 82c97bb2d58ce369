//! The rules for a cell with a phone number.

use input::date_formats::{self, Error};
use input::text::fold_lookalikes_and_trim;

/// The fewest digits of a local number, such as `555-0132`.
const DIGITS_MIN: usize = 7;
/// The first digits of a Korean mobile number, with or without its 0 and its country code.
const MOBILE_PREFIXES: [&str; 4] = ["010", "10", "82010", "8210"];
/// The first digits of a Korean business number, such as `1588-1234`. It has eight digits, and no 0 to lose.
const BUSINESS_PREFIXES: [&str; 3] = ["15", "16", "18"];

/// Returns a complete number in E.164 form. An empty text stays empty.
pub(super) fn normalize(text: &str) -> Option<String> {
    // +8210 begins a Korean mobile number, which has 8 more digits.
    let is_complete = |phone: &String| match phone.strip_prefix("+8210") {
        Some(rest) => rest.len() == 8,
        None => phone.is_empty() || (9..=16).contains(&phone.len()) && !phone.starts_with("+0"),
    };
    input::contact::normalize_phone_in_cell(text).filter(is_complete)
}

/// Returns whether a text that [`normalize`] rejects is still a number as its author typed it.
///
/// A numeric value may have lost its 0 or +, or be the result of a subtraction. A spreadsheet may also have made a date
/// of the number. And a Korean mobile number that cannot be normalized is mistyped.
pub(super) fn is_intact(text: &str) -> bool {
    let text = fold_lookalikes_and_trim(text);
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let starts_with_any = |prefixes: &[&str]| prefixes.iter().any(|prefix| digits.starts_with(prefix));
    if text == digits && digits.len() == 8 {
        return starts_with_any(&BUSINESS_PREFIXES);
    }
    // The 00 of an international call shows that the cell was text.
    let is_numeric = !text.starts_with("00") && text.replace(',', "").parse::<f64>().is_ok();
    let is_date =
        !matches!(date_formats::parse_date_and_time(&text, None), Err(Error::Unreadable | Error::UnreadableTime(_)));
    digits.len() >= DIGITS_MIN && !is_numeric && !is_date && !starts_with_any(&MOBILE_PREFIXES)
}
