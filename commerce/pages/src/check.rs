//! Validation of views, the data that pages show, before they are rendered.

use jiff::{Timestamp, tz::TimeZone};

use crate::barcodes;
use crate::view::{CodeView, ConfirmTransferView, GiftState, GiftView, ProductView, TransferView};

/// The maximum length of a sender's message, in characters.
pub const MESSAGE_CHARS_MAX: usize = 500;
/// The maximum length of the name of a person, product or brand, in characters.
pub const NAME_CHARS_MAX: usize = 100;
/// The maximum length of the name in the transfer form, in characters.
pub const TRANSFER_NAME_CHARS_MAX: usize = 60;
/// The check symbols that are not letters or digits (Crockford's base 32, modulo 37).
const CHECKSUM_SYMBOLS: &[u8] = b"*~$=";
/// The maximum length of a voucher code. A longer bar code does not fit on a phone.
pub const CODE_CHARS_MAX: usize = 24;
const CODE_CHARS_MIN: usize = 4;
/// The maximum length of an e-mail address (RFC 5321, section 4.5.3.1.3).
pub const CONTACT_CHARS_MAX: usize = 254;
/// The maximum length of the token in a gift's secret URL, and of the nonce, which ties a page's forms to the gift's
/// current recipient.
const SECRET_CHARS_MAX: usize = 128;
/// The maximum length of an image URL.
const IMAGE_URL_CHARS_MAX: usize = 2_048;

/// An invalid view. This is a bug in the caller, not an error of the visitor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: expected {expected}")]
pub struct Error {
    /// The field of the view.
    pub field: &'static str,
    /// A description of the valid values.
    pub expected: String,
}

type Result<T = ()> = std::result::Result<T, Error>;

fn invalid<T>(field: &'static str, expected: impl Into<String>) -> Result<T> {
    Err(Error { field, expected: expected.into() })
}

pub(crate) fn gift_view(view: &GiftView) -> Result {
    url_safe_token("token", &view.token)?;
    url_safe_token("nonce", &view.nonce)?;
    find_time_zone(&view.zone)?;
    timestamp_from_millis("now", view.now)?;
    check_product(&view.product)?;
    check_length("sender_name", &view.sender_name, 0, NAME_CHARS_MAX)?;
    if let Some(name) = &view.sender_given_name {
        check_length("sender_given_name", name, 1, NAME_CHARS_MAX)?;
    }
    check_length("message", &view.message, 0, MESSAGE_CHARS_MAX)?;
    match &view.state {
        GiftState::Arrived { expires_at } => timestamp_from_millis("state.expires_at", *expires_at).map(drop),
        GiftState::Accepted { code: voucher, expires_at, .. } => {
            valid_code_without_spaces(voucher)?;
            timestamp_from_millis("state.expires_at", *expires_at).map(drop)
        }
        GiftState::Used { at } | GiftState::Expired { at } => timestamp_from_millis("state.at", *at).map(drop),
        GiftState::NotSentYet | GiftState::Refunded | GiftState::Transferred | GiftState::Cancelled => Ok(()),
    }
}

/// Validates everything except the user's input, which is shown again even if it is invalid.
pub(crate) fn transfer_view(view: &TransferView) -> Result {
    url_safe_token("token", &view.token)?;
    url_safe_token("nonce", &view.nonce)?;
    check_product(&view.product)
}

pub(crate) fn confirm_transfer_view(view: &ConfirmTransferView) -> Result {
    url_safe_token("token", &view.token)?;
    url_safe_token("nonce", &view.nonce)?;
    check_product(&view.product)?;
    check_length("name", &view.name, 1, NAME_CHARS_MAX)?;
    check_length("contact", &view.contact, 1, CONTACT_CHARS_MAX)
}

/// Checks an image URL. It must use `https`, have a host name and no credentials, and consist of at most 2,048
/// characters that RFC 3986 allows. The error's field is `product.image`.
///
/// Call this when a product is stored, so that every gift can be displayed.
pub fn check_image_url(url: &str) -> std::result::Result<(), Error> {
    image_origin(url).map(drop)
}

/// Returns `https://host` or `https://host:port`, for the content security policy.
pub(crate) fn image_origin(url: &str) -> Result<&str> {
    const FIELD: &str = "product.image";
    let expected = "an https address with a host, escaped, of at most 2048 characters";
    let Some(rest) = url.strip_prefix("https://").filter(|_| url.len() <= IMAGE_URL_CHARS_MAX) else {
        return invalid(FIELD, expected);
    };
    let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
    let (host, port) = authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port)));
    let is_label = |label: &str| {
        !label.is_empty() && label.len() <= 63 && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|number| number.to_string() == port);
    let is_url_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/?#[]@!$&'()*+,;=%".contains(&byte);
    if !host.split('.').all(is_label) || !port.is_none_or(is_port) || !rest.bytes().all(is_url_byte) {
        return invalid(FIELD, expected);
    }
    Ok(&url[.."https://".len() + authority.len()])
}

/// Validates a voucher code, and returns it without spaces.
pub(crate) fn valid_code_without_spaces(code: &CodeView) -> Result<String> {
    const FIELD: &str = "state.code.text";
    let compact_code: String = code.text.chars().filter(|character| *character != ' ').collect();
    if code.digits_only && !compact_code.bytes().all(|byte| byte.is_ascii_digit()) {
        return invalid(FIELD, "digits and spaces, since digits_only is set");
    }
    let is_code_byte = |byte: u8| byte.is_ascii_alphanumeric() || CHECKSUM_SYMBOLS.contains(&byte);
    if !(CODE_CHARS_MIN..=CODE_CHARS_MAX).contains(&compact_code.len()) || !compact_code.bytes().all(is_code_byte) {
        return invalid(
            FIELD,
            format!("{CODE_CHARS_MIN} to {CODE_CHARS_MAX} ASCII letters, digits and *~$=, and spaces between"),
        );
    }
    Ok(compact_code)
}

pub(crate) fn encode_barcodes(compact_code: &str, digits_only: bool) -> Result<barcodes::Barcodes> {
    barcodes::Barcodes::draw(compact_code, digits_only)
        .or_else(|why| invalid("state.code.text", format!("something that bar and QR codes can hold: {why}")))
}

pub(crate) fn find_time_zone(name: &str) -> Result<TimeZone> {
    let known = input::time::find_zone(name);
    known.map_or_else(|| invalid("zone", "the name of an IANA time zone such as Asia/Seoul"), Ok)
}

pub(crate) fn timestamp_from_millis(field: &'static str, millis: i64) -> Result<Timestamp> {
    // Stay a day below the maximum timestamp, so that it can be converted to any time zone.
    let millis_max = Timestamp::MAX.as_millisecond() - 86_400_000;
    let parsed = Timestamp::from_millisecond(millis).ok().filter(|_| (0..millis_max).contains(&millis));
    parsed.map_or_else(|| invalid(field, "milliseconds since 1970, before the year 9999 ends"), Ok)
}

fn check_product(product: &ProductView) -> Result {
    check_length("product.name", &product.name, 1, NAME_CHARS_MAX)?;
    check_length("product.brand", &product.brand, 0, NAME_CHARS_MAX)?;
    product.image.as_deref().map_or(Ok(()), check_image_url)
}

/// Checks that a token or nonce is safe in a path, a header and an HTML attribute.
pub(crate) fn url_safe_token(field: &'static str, text: &str) -> Result {
    let is_url_safe = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    if text.is_empty() || text.len() > SECRET_CHARS_MAX || !is_url_safe {
        return invalid(field, format!("1 to {SECRET_CHARS_MAX} of A-Z a-z 0-9 - _"));
    }
    Ok(())
}

fn check_length(field: &'static str, text: &str, min: usize, max: usize) -> Result {
    let count = input::text::grapheme_count(text);
    if count > max || text.trim().chars().count() < min {
        return invalid(field, format!("{min} to {max} characters, found {count}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_picture_is_an_https_address_and_cannot_inject_a_header() {
        for (url, origin) in [
            ("https://img.example/a/b.jpg?w=600", "https://img.example"),
            ("https://img.example:8443/b.jpg", "https://img.example:8443"),
            ("https://a-b.example", "https://a-b.example"),
            ("https://img.example#x", "https://img.example"),
        ] {
            assert_eq!(image_origin(url), Ok(origin), "{url}");
        }
        for url in [
            "",
            "https://",
            "http://img.example/a.jpg",
            "//img.example/a.jpg",
            "data:image/png;base64,AAAA",
            "javascript:alert(1)",
            "https://user@img.example/a.jpg",
            "https://img.example; script-src *//a",
            "https://img.example,x/a",
            "https://*/a",
            "https://img..example/a",
            "https://img.example:/a",
            "https://img.example:99999/a",
            "https://img.example:+80/a",
            "https://img.example/a b.jpg",
            "https://img.example/\"onerror=",
            "https://img.example/a\r\nSet-Cookie: x",
            "https://그림.example/a.jpg",
            &format!("https://img.example/{}", "a".repeat(IMAGE_URL_CHARS_MAX)),
        ] {
            assert_eq!(check_image_url(url).map_err(|error| error.field), Err("product.image"), "{url}");
        }
    }

    #[test]
    fn a_number_is_letters_and_digits_within_bounds() {
        let check = |text: &str, digits_only| valid_code_without_spaces(&CodeView { text: text.into(), digits_only });
        assert_eq!(check("1234 5678 9012 3456", true).as_deref(), Ok("1234567890123456"));
        assert_eq!(check("ABCD 5678 EF", false).as_deref(), Ok("ABCD5678EF"));
        for (text, digits_only) in [
            ("", true),
            ("123", true),
            ("ABCD 5678", true),
            ("ABCD-5678", false),
            ("가나다라", false),
            ("1234\u{a0}5678", false),
        ] {
            assert!(check(text, digits_only).is_err(), "{text}");
        }
        // About one code in nine ends with one of these, so both the bar code and the QR code must support them.
        for sign in CHECKSUM_SYMBOLS {
            let number = format!("7QK3 M9XA 20BC 5TR{}", char::from(*sign));
            let number = check(&number, false).unwrap_or_else(|error| panic!("{number}: {error}"));
            assert!(encode_barcodes(&number, false).is_ok(), "{number}");
        }
        assert!(check(&"1".repeat(CODE_CHARS_MAX), true).is_ok());
        assert!(check(&"1".repeat(CODE_CHARS_MAX + 1), true).is_err());
    }

    #[test]
    fn a_zone_is_one_of_the_iana_database() {
        for name in ["Asia/Seoul", "Europe/Berlin", "America/Argentina/Buenos_Aires", "UTC"] {
            assert!(find_time_zone(name).is_ok(), "{name}");
        }
        for name in ["", "KST+9", "Asia/Atlantis", "Etc/Unknown", "+09:00", "../../etc/passwd"] {
            assert_eq!(find_time_zone(name).map_err(|error| error.field), Err("zone"), "{name}");
        }
    }

    #[test]
    fn timestamps_must_be_valid_in_every_zone() {
        for millis in [0, 1_802_000_000_000, 253_402_000_000_000] {
            assert!(timestamp_from_millis("now", millis).is_ok(), "{millis}");
        }
        for millis in [-1, i64::MIN, i64::MAX, 253_402_300_799_999] {
            assert_eq!(timestamp_from_millis("now", millis).map_err(|error| error.field), Err("now"), "{millis}");
        }
    }
}
