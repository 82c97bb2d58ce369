//! Groups the errors of failed attempts that differ only in ids, times and long numbers.

/// The maximum length of a group's text.
const CHARS_MAX: usize = 200;
/// After these words, a number is a code, which tells errors apart.
const CODE_WORDS: [&str; 9] = ["http", "status", "code", "error", "errno", "sqlstate", "코드", "상태", "오류"];
/// After these words, even a short number is an id or a counter.
const ID_WORDS: [&str; 10] = ["id", "order", "user", "customer", "job", "attempt", "주문", "고객", "사용자", "번호"];
/// The Korean units of dates, times and money.
const UNITS: [char; 7] = ['년', '월', '일', '시', '분', '초', '원'];

/// Returns the text of an error's group: one line of at most 200 characters, with `*` in place of ids, addresses,
/// times and long numbers. Codes such as `HTTP 503` remain. It is never empty, because an empty filter matches
/// everything.
pub fn error_group(error: &str) -> String {
    let mut group = String::new();
    let mut char_count = 0;
    let mut rest = error.trim_start();
    while let Some(first) = rest.chars().next().filter(|_| char_count < CHARS_MAX) {
        let length = if first.is_ascii_alphanumeric() { word_length(rest.as_bytes()) } else { first.len_utf8() };
        let (word, after) = rest.split_at(length);
        let replacement = if first.is_whitespace() || first.is_control() {
            if group.is_empty() || group.ends_with(' ') { "" } else { " " }
        } else if first.is_ascii_alphanumeric() && varies_between_occurrences(&group, word, after) {
            "*"
        } else {
            &word[..if first.is_ascii() { length.min(CHARS_MAX - char_count) } else { length }]
        };
        group.push_str(replacement);
        char_count += if first.is_ascii() { replacement.len() } else { replacement.len().min(1) };
        rest = after;
    }
    group.truncate(group.trim_end().len());
    if group.is_empty() { "-".into() } else { group }
}

/// Returns the length of the first word: ASCII letters and digits, and the punctuation within ids, times and numbers.
fn word_length(text: &[u8]) -> usize {
    let continues_word = |index: usize| match (text[index - 1], text[index], text.get(index + 1)) {
        (_, b'-' | b'_' | b'.' | b'@' | b'+', Some(next)) => next.is_ascii_alphanumeric(),
        (before, b':' | b',', Some(next)) => before.is_ascii_digit() && next.is_ascii_digit(),
        (_, byte, _) => byte.is_ascii_alphanumeric(),
    };
    (1..text.len()).find(|index| !continues_word(*index)).unwrap_or(text.len())
}

/// Returns whether a word probably differs between two occurrences of one error.
fn varies_between_occurrences(before: &str, word: &str, after: &str) -> bool {
    let count_digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    if word.contains('@') || count_digits(word) == 0 {
        return word.contains('@');
    }
    let prefix = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_code_word = |text| ends_with_word(text, &CODE_WORDS);
    if count_digits(prefix) == 0
        && count_digits(word) <= 5
        && (is_code_word(prefix) || is_code_word(before) && is_code_prefix(prefix))
    {
        return false;
    }
    if prefix.is_empty() {
        return word.len() > 3
            || before.ends_with(['#', '/'])
            || ends_with_word(before, &ID_WORDS)
            || after.starts_with(UNITS);
    }
    // A name such as `Http2Exception` or `PAYMENT_3DS_FAILED` has at most one short number in each part.
    word.split(|c: char| !c.is_ascii_alphanumeric()).any(|part| {
        let numbers = part.split(|c: char| c.is_ascii_alphabetic()).filter(|number| !number.is_empty()).count();
        let unit = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let is_quantity = unit.len() < part.len() && unit != "xx" && unit.bytes().all(|byte| byte.is_ascii_lowercase());
        numbers > 1 || count_digits(part) > 3 || is_quantity
    })
}

/// Returns whether this text may precede the number of a code, as in `E1001` and `ORA-00942`.
fn is_code_prefix(prefix: &str) -> bool {
    prefix.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-' || byte == b'_')
}

/// Returns whether the last word of a text is one of `words`, or a compound such as `orderId` that ends in one.
fn ends_with_word(text: &str, words: &[&str]) -> bool {
    let text = text.trim_end_matches([' ', ':', '=', '"', '\'', '(', '[', '-', '_']).as_bytes();
    words.iter().any(|word| {
        let Some(start) = text.len().checked_sub(word.len()) else { return false };
        let begins_word = start == 0 || !text[start - 1].is_ascii_alphabetic() || !text[start].is_ascii_lowercase();
        begins_word && text[start..].eq_ignore_ascii_case(word.as_bytes())
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_parts_that_vary_are_replaced() {
        for (error, group) in [
            ("HTTP 503 for order 17", "HTTP 503 for order *"),
            ("request 0192f3a4-7b1c-7d2e-8f90-a1b2c3d4e5f6 failed", "request * failed"),
            ("no charge pi_3MtwBwLkdIwHu7ix, trace a3f9c2e1.", "no charge *, trace *."),
            ("coupon-7 expired at 2027-02-13T15:00:00.123+09:00", "* expired at *"),
            ("10.0.0.12:8080 timed out after 30s (1500 ms)", "* timed out after * (* ms)"),
            ("GET https://shop.example/orders/88/pay: 404", "GET https://shop.example/orders/*/pay: 404"),
            ("{\"orderId\":42,\"code\":3018}", "{\"orderId\":*,\"code\":3018}"),
            ("kim.lee@example.com bounced", "* bounced"),
            ("주문 20270213001의 12,000원 결제가 2월 13일 3시에 실패", "주문 *의 *원 결제가 *월 *일 *시에 실패"),
            ("010-1234-5678로 발송 실패 (오류코드: 3018)", "*로 발송 실패 (오류코드: 3018)"),
            ("  vendor said no\r\n\tand again no ", "vendor said no and again no"),
            (" \n", "-"),
        ] {
            assert_eq!(error_group(error), group);
        }
    }

    #[test]
    fn codes_and_names_remain() {
        for error in [
            "HTTP 404",
            "the vendor answered 503",
            "invalid 503",
            "HTTP_429 or 5xx",
            "error E1001, error: ORA-00942",
            "io.netty.Http2Exception: bad sha256",
            "PAYMENT_3DS_FAILED",
        ] {
            assert_eq!(error_group(error), error);
        }
    }

    proptest! {
        #[test]
        fn a_group_is_one_short_line(error in "(.|[a-c0-9 :@.\n-]|가|[a-z]{150}){0,300}") {
            let group = error_group(&error);
            prop_assert!((1..=CHARS_MAX).contains(&group.chars().count()));
            prop_assert!(group.trim() == group && !group.contains(char::is_control));
        }
    }
}
