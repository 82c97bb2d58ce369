//! Phone numbers, e-mail addresses and languages. Whether a channel can use the result is the domain's to say.

use crate::text::plain;

/// A phone number with its country and nothing between the digits. Without a country it is Korean. Empty stays empty.
pub fn phone(given: &str) -> Option<String> {
    let given = plain(given);
    if given.is_empty() {
        return Some(given);
    }
    let number = given.trim_start_matches("tel:").replace([' ', '-', '.', '(', ')'], "");
    let digits = match number.strip_prefix('+') {
        // Many write +82 010… for +82 10….
        Some(digits) => digits.strip_prefix("820").map_or_else(|| digits.to_owned(), |rest| format!("82{rest}")),
        None => {
            let national = number.strip_prefix('0').filter(|rest| !rest.starts_with('0'))?;
            // Virtual numbers, such as 0507, may have a digit more than all others.
            let longest = if national.starts_with("50") { 11 } else { 10 };
            (8..=longest).contains(&national.len()).then(|| format!("82{national}"))?
        }
    };
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| format!("+{digits}"))
}

/// As [`phone`], of a cell in a spreadsheet. It may have taken a Korean mobile number for a quantity, and dropped the 0 or the plus.
pub fn phone_in_cell(given: &str) -> Option<String> {
    let given = plain(given);
    let given = given.trim_start_matches('\'');
    let digits = crate::number::whole(given).map_or_else(|| given.replace([' ', '-'], ""), |number| number.to_string());
    phone(given).or_else(|| match digits.len() {
        10 if digits.starts_with("10") => phone(&format!("0{digits}")),
        12 if digits.starts_with("8210") => phone(&format!("+{digits}")),
        _ => None,
    })
}

/// An e-mail address without what was copied with it. `None` if a dot is doubled or at an end, which is a typing error. Empty stays empty.
pub fn email(given: &str) -> Option<String> {
    let given = plain(given);
    let address = given.strip_prefix("mailto:").unwrap_or(&given);
    (given.is_empty() || !address.split(['.', '@']).any(str::is_empty)).then(|| address.to_owned())
}

/// The language of a tag or a locale: `ko` of `ko-KR` and of `ko_KR.UTF-8`.
pub fn language(given: &str) -> String {
    plain(given).split(['-', '_']).next().unwrap_or_default().to_ascii_lowercase()
}
