//! Validation of addresses. It is as strict as the executors' message channels (such as SMS and e-mail) are, because a
//! transferred gift is lost if they reject the address later.
//!
//! The server applies these checks at every feature level; stored addresses may predate them. `tests/sim` checks that
//! the channels agree.

use std::borrow::Cow;

/// Returns whether `text` is a usable e-mail address: at most 254 bytes of ASCII, one `@`, and a host of several
/// labels.
///
/// Few mail servers accept non-ASCII addresses (RFC 6531). Such host names can be written in Punycode.
pub fn is_email(text: &str) -> bool {
    let Some((local_part, host)) = text.split_once('@') else { return false };
    let has_valid_chars = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>()[]\\,;:\"".contains(&byte));
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    text.len() <= 254
        && has_valid_chars
        && (1..=64).contains(&local_part.len())
        && host.contains('.')
        && host.split('.').all(is_label)
}

/// Returns whether `text` is an E.164 phone number: `+` and 8 to 15 digits, of which the first is not 0.
///
/// Korean mobile numbers that begin with 010 have exactly eight more digits, so a missing or doubled digit is detected.
/// No Korean number has a 0 after the country code.
pub fn is_e164_phone(text: &str) -> bool {
    let Some(digits) = text.strip_prefix('+') else { return false };
    let is_e164 =
        (8..=15).contains(&digits.len()) && !digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit());
    is_e164 && !digits.starts_with("820") && digits.strip_prefix("8210").is_none_or(|rest| rest.len() == 8)
}

/// Returns a stored phone number in the form that new gifts have. The first release stored +82 010… as it was typed.
pub fn normalized_phone(stored: &str) -> Cow<'_, str> {
    stored.strip_prefix("+820").map_or(Cow::Borrowed(stored), |national| Cow::Owned(format!("+82{national}")))
}

/// Returns whether `text` can be a push token: 1 to 512 printable ASCII characters.
pub fn is_push_token(text: &str) -> bool {
    (1..=512).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undeliverable_addresses_are_invalid() {
        for good in ["kim@example.com", "a.b+c@mail.example.co.kr", "kim@xn--vf4b27j.xn--3e0b707e"] {
            assert!(is_email(good), "{good}");
        }
        let long = format!("{}@example.com", "h".repeat(65));
        for bad in [
            "",
            "kim",
            "@example.com",
            "kim@",
            "kim@example",
            "a b@example.com",
            "<a@example.com>",
            "a@.com",
            "a@b.\n",
            "김@예시.한국",
            "kim@example..com",
            "kim@example.com.",
            "kim@exam_ple.com",
            "kim@home@example.com",
            "kim(home)@example.com",
            "kim:x@example.com",
            &long,
        ] {
            assert!(!is_email(bad), "{bad}");
        }
    }

    #[test]
    fn numbers_that_are_mistyped_are_none() {
        for good in ["+821012345678", "+8223123456", "+82111234567", "+12125550100"] {
            assert!(is_e164_phone(good), "{good}");
        }
        for bad in [
            "",
            "010-1234-5678",
            "+82101234567",
            "+8210123456789",
            "+0123456789",
            "+1234567",
            "+82000000",
            "+1234567890123456",
        ] {
            assert!(!is_e164_phone(bad), "{bad}");
        }
        assert!(is_push_token("dQw4:APA91b-_x") && !is_push_token("a b") && !is_push_token(""));
    }
}
