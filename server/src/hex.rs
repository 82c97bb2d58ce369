//! Bytes as hexadecimal digits: in keys, tokens, cursors and files.

/// Two digits for each byte.
pub(crate) fn encode(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The bytes, or `None` when it is anything but pairs of digits.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    // A sign is taken for part of a number by whoever reads numbers.
    if !text.len().is_multiple_of(2) || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).ok()).collect()
}

/// The same of so many bytes.
pub(crate) fn decode_exactly<const N: usize>(text: &str) -> Option<[u8; N]> {
    decode(text)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Red when a sign, a letter of more than one byte or half a byte is taken.
    #[test]
    fn what_was_written_is_read_and_nothing_else() {
        assert_eq!(encode(&[0, 10, 255]), "000aff");
        assert_eq!(decode("000aFF"), Some(vec![0, 10, 255]));
        assert_eq!(decode_exactly("000aff"), Some([0, 10, 255]));
        assert_eq!(decode_exactly::<2>("000aff"), None);
        for wrong in ["0", "+f", "0x", "é", "가a", " 00"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
