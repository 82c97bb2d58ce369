//! Measures and shortens texts by their length in EUC-KR.

/// The size limit of a short message.
pub const SMS_BYTES_MAX: usize = 90;
/// The size limit of a long message.
pub(super) const LMS_BYTES_MAX: usize = 2_000;
/// The size limit of the subject of a long message.
pub(super) const SUBJECT_BYTES_MAX: usize = 40;

/// Returns the length of a text in EUC-KR, by which carriers distinguish short from long messages: one byte for an
/// ASCII character, and two for any other. The text must already be
/// [transliterated](crate::charset::to_carrier_charset).
pub fn euc_kr_length(text: &str) -> usize {
    text.chars().map(euc_kr_width).sum()
}

/// Returns the longest prefix that fits.
pub fn truncate_to_euc_kr_bytes(text: &str, bytes_max: usize) -> &str {
    let mut bytes = 0;
    for (at, c) in text.char_indices() {
        bytes += euc_kr_width(c);
        if bytes > bytes_max {
            return &text[..at];
        }
    }
    text
}

/// Returns the longest prefix that fits and ends after a sentence, or else after a word, or else after a character.
pub fn truncate_at_sentence_or_word(text: &str, bytes_max: usize) -> &str {
    let end_max = truncate_to_euc_kr_bytes(text, bytes_max).len();
    if end_max == text.len() {
        return text;
    }
    let sentence_end = text.match_indices(". ").map(|(at, _)| at + 1).take_while(|end| *end <= end_max).last();
    let word_end = text.match_indices(char::is_whitespace).map(|(end, _)| end).take_while(|end| *end <= end_max).last();
    &text[..sentence_end.or(word_end).filter(|end| *end > 0).unwrap_or(end_max)]
}

fn euc_kr_width(c: char) -> usize {
    if c.is_ascii() { 1 } else { 2 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_those_of_euc_kr() {
        // printf … | iconv -t EUC-KR | wc -c
        for (text, bytes) in [("", 0), ("abc\n", 4), ("선물", 4), ("선물 2개", 8), ("※→", 4)] {
            assert_eq!(euc_kr_length(text), bytes, "{text}");
        }
    }

    #[test]
    fn no_character_is_cut_in_half() {
        assert_eq!(truncate_to_euc_kr_bytes("선물이", 5), "선물");
        assert_eq!(truncate_to_euc_kr_bytes("선물이", 6), "선물이");
        assert_eq!(truncate_to_euc_kr_bytes("a선물", 2), "a");
        assert_eq!(truncate_to_euc_kr_bytes("선", 1), "");
    }

    #[test]
    fn texts_end_between_sentences_or_words() {
        let text = "[Bosingak] Kim sent you coffee. Use it.";
        for (bytes_max, expected) in [
            (39, text),
            (38, "[Bosingak] Kim sent you coffee."),
            (31, "[Bosingak] Kim sent you coffee."),
            (30, "[Bosingak] Kim sent you"),
            (14, "[Bosingak] Kim"),
            (4, "[Bos"),
        ] {
            assert_eq!(truncate_at_sentence_or_word(text, bytes_max), expected, "{bytes_max}");
        }
        assert_eq!(truncate_at_sentence_or_word("선물 도착", 7), "선물");
        assert_eq!(truncate_at_sentence_or_word("", 7), "");
    }
}
