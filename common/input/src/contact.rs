//! Normalizes phone numbers, e-mail addresses and languages. The rules of commerce decide whether a message channel,
//! such as SMS, can use the result.

use crate::text::fold_lookalikes_and_trim;

/// Normalizes a phone number to `+` and digits. A number without a country code is Korean. Empty input stays empty.
pub fn normalize_phone(input: &str) -> Option<String> {
    let input = fold_lookalikes_and_trim(input);
    if input.is_empty() {
        return Some(input);
    }
    let number = input.trim_start_matches("tel:").replace([' ', '-', '.', '(', ')'], "");
    let digits = match number.strip_prefix('+') {
        // People often write +82 010… for +82 10….
        Some(digits) => digits.strip_prefix("820").map_or_else(|| digits.to_owned(), |rest| format!("82{rest}")),
        None => {
            let national = number.strip_prefix('0').filter(|rest| !rest.starts_with('0'))?;
            // Virtual numbers, such as 0507, may be one digit longer than other numbers.
            let digits_max = if national.starts_with("50") { 11 } else { 10 };
            (8..=digits_max).contains(&national.len()).then(|| format!("82{national}"))?
        }
    };
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| format!("+{digits}"))
}

/// Like [`normalize_phone`], for a spreadsheet cell. It restores the leading 0 or + of a Korean mobile number that the
/// spreadsheet treated as a numeric value.
pub fn normalize_phone_in_cell(input: &str) -> Option<String> {
    let input = fold_lookalikes_and_trim(input);
    let input = input.trim_start_matches('\'');
    let digits =
        crate::number::parse_whole(input).map_or_else(|| input.replace([' ', '-'], ""), |number| number.to_string());
    normalize_phone(input).or_else(|| match digits.len() {
        10 if digits.starts_with("10") => normalize_phone(&format!("0{digits}")),
        12 if digits.starts_with("8210") => normalize_phone(&format!("+{digits}")),
        _ => None,
    })
}

/// Returns whether a normalized number is Korean and not a mobile number, such as a landline or a virtual number. It
/// cannot be relied on to receive messages. Foreign numbers are not classified.
pub fn is_korean_non_mobile(phone: &str) -> bool {
    // 011 and 016 to 019 are the former prefixes of mobile numbers.
    const MOBILE_PREFIXES: [&str; 6] = ["10", "11", "16", "17", "18", "19"];
    let Some(national) = phone.strip_prefix("+82") else { return false };
    let has_mobile_prefix = MOBILE_PREFIXES.iter().any(|prefix| national.starts_with(prefix));
    // Business numbers such as 1688-1234 begin with the same digits, but are shorter.
    !has_mobile_prefix || !(9..=10).contains(&national.len())
}

/// Normalizes an e-mail address, and removes `mailto:`. Returns `None` for a doubled, leading or trailing dot, which is
/// a typing error. Empty input stays empty.
pub fn normalize_email(input: &str) -> Option<String> {
    let input = fold_lookalikes_and_trim(input);
    let address = input.strip_prefix("mailto:").unwrap_or(&input);
    (input.is_empty() || !address.split(['.', '@']).any(str::is_empty)).then(|| address.to_owned())
}

/// Returns the language of a tag or a locale: `ko` for `ko-KR` and for `ko_KR.UTF-8`.
pub fn language_code(input: &str) -> String {
    fold_lookalikes_and_trim(input).split(['-', '_']).next().unwrap_or_default().to_ascii_lowercase()
}
