//! The character set of Korean text messages, and transliteration into it.
//!
//! Carriers accept only KS X 1001 (Wansung) in the EUC-KR encoding: ASCII, 2,350 syllables, 4,888 hanja, and about a
//! thousand other letters and symbols. SOLAPI rejects anything else ([status
//! 1029](https://docs.solapi.com/api-reference/message-status-codes)). The "EUC-KR" of `encoding_rs` is, as in
//! browsers, Microsoft's extension CP949, which has all 11,172 syllables. For example, 똠 and 펲 are only in the
//! extension.

use std::sync::LazyLock;

use encoding_rs::{EUC_KR, EncoderResult};
use unicode_normalization::char::decompose_compatible;

/// The lowest value of both bytes of a KS X 1001 character in EUC-KR. Characters of the extension have a lower byte.
const KS_X_1001_BYTE_MIN: u8 = 0xA1;

const INITIAL_CONSONANTS: [char; 19] =
    ['ㄱ', 'ㄲ', 'ㄴ', 'ㄷ', 'ㄸ', 'ㄹ', 'ㅁ', 'ㅂ', 'ㅃ', 'ㅅ', 'ㅆ', 'ㅇ', 'ㅈ', 'ㅉ', 'ㅊ', 'ㅋ', 'ㅌ', 'ㅍ', 'ㅎ'];
const FINAL_CONSONANTS: [char; 27] = [
    'ㄱ', 'ㄲ', 'ㄳ', 'ㄴ', 'ㄵ', 'ㄶ', 'ㄷ', 'ㄹ', 'ㄺ', 'ㄻ', 'ㄼ', 'ㄽ', 'ㄾ', 'ㄿ', 'ㅀ', 'ㅁ', 'ㅂ', 'ㅄ', 'ㅅ',
    'ㅆ', 'ㅇ', 'ㅈ', 'ㅊ', 'ㅋ', 'ㅌ', 'ㅍ', 'ㅎ',
];
const FIRST_SYLLABLE: u32 = 0xAC00;
const LAST_SYLLABLE: u32 = 0xD7A3;
const FIRST_VOWEL: u32 = 0x314F;

/// Converts a text to the characters that carriers support. An unsupported character is replaced by a similar one (ä
/// → a, 똠 → 또ㅁ, – → -), or removed if there is none, as for an emoji. The result may be empty.
pub fn to_carrier_charset(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    let mut nothing_removed = true;
    // Compose first, because some devices write 가 as ㄱ and ㅏ.
    for c in input::text::to_nfc(text).chars() {
        if is_supported_syllable(c) || is_supported(c) {
            output.push(c);
        } else {
            let length_before = output.len();
            write_substitute(c, &mut output);
            nothing_removed &= output.len() > length_before;
        }
    }
    if nothing_removed {
        return output;
    }
    // Collapse the spaces that removed characters have left behind.
    let lines = output.split('\n').map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.collect::<Vec<_>>().join("\n").trim().to_owned()
}

fn is_supported(c: char) -> bool {
    if c.is_ascii() {
        return true;
    }
    // These are in the set but invisible: the soft hyphen, and the Hangul filler, which people use as a blank name.
    if matches!(c, '\u{ad}' | '\u{3164}') {
        return false;
    }
    // These were added to the set in 1998, and some phones lack them.
    if matches!(c, '€' | '®') {
        return false;
    }
    let mut utf8_buffer = [0; 4];
    let mut euc_kr_bytes = [0; 8];
    let (result, _, length) = EUC_KR.new_encoder().encode_from_utf8_without_replacement(
        c.encode_utf8(&mut utf8_buffer),
        &mut euc_kr_bytes,
        // No more input follows.
        true,
    );
    result == EncoderResult::InputEmpty && euc_kr_bytes[..length].iter().all(|byte| *byte >= KS_X_1001_BYTE_MIN)
}

/// Looks up a syllable in a table, which is faster than the encoder's search.
fn is_supported_syllable(c: char) -> bool {
    static SUPPORTED: LazyLock<Vec<bool>> = LazyLock::new(|| ('가'..='힣').map(is_supported).collect());
    u32::from(c).checked_sub(FIRST_SYLLABLE).is_some_and(|at| SUPPORTED.get(at as usize) == Some(&true))
}

fn write_substitute(c: char, output: &mut String) {
    if (FIRST_SYLLABLE..=LAST_SYLLABLE).contains(&u32::from(c)) {
        return spell_syllable(c, output);
    }
    decompose_compatible(c, |part| match symbol_substitute(part) {
        Some(text) => output.push_str(text),
        None if is_supported(part) => output.push(part),
        None => {}
    });
}

/// Spells a syllable that is not in the set. Its final consonant is split off; if the rest is not in the set either, it
/// is written as single letters.
fn spell_syllable(syllable: char, output: &mut String) {
    // Unicode numbers a syllable as initial consonant * 588 + vowel * 28 + final consonant, where 0 is no final.
    let index = u32::from(syllable) - FIRST_SYLLABLE;
    let without_final = index - index % 28;
    let final_index = index % 28;
    match char::from_u32(FIRST_SYLLABLE + without_final).filter(|without_final| is_supported(*without_final)) {
        Some(without_final) => output.push(without_final),
        None => {
            output.push(INITIAL_CONSONANTS[(without_final / 588) as usize]);
            output.extend(char::from_u32(FIRST_VOWEL + without_final % 588 / 28));
        }
    }
    if final_index > 0 {
        output.push(FINAL_CONSONANTS[final_index as usize - 1]);
    }
}

/// Returns a substitute for a symbol that Unicode does not decompose into supported characters.
fn symbol_substitute(c: char) -> Option<&'static str> {
    Some(match c {
        '‐' | '‑' | '‒' | '–' | '—' | '−' => "-",
        '‚' | '‛' | '‹' | '›' => "'",
        '„' | '‟' | '«' | '»' => "\"",
        '•' | '‧' | '・' => "·",
        '⁄' => "/",
        '〜' => "~",
        '₩' => "￦",
        '£' => "￡",
        '¥' => "￥",
        '€' => "EUR",
        '❤' => "♥",
        'Đ' => "D",
        c if c.is_whitespace() => " ",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn unsupported_characters_are_replaced_or_removed() {
        for (text, expected) in [
            ("민지💕", "민지"),
            ("💕 민지 💕 님", "민지 님"),
            ("Häagen-Dazs", "Haagen-Dazs"),
            ("Ha\u{308}agen", "Haagen"),
            ("Nguyễn Đức – Łódź", "Nguyen Duc - Łodz"),
            ("똠얌꿍과 펲시", "또ㅁ얌꿍과 페ㅍ시"),
            ("\u{1106}\u{1175}\u{11ab}\u{110c}\u{1175}", "민지"),
            ("“선물” … ※ ♥ 漢字 ①", "“선물” … ※ ♥ 漢字 ①"),
            ("사랑해❤️ 1️⃣ 👨‍👩‍👧", "사랑해♥ 1"),
            ("10\u{a0}€, ⅕, 𝒜", "10 EUR, 1/5, A"),
            ("축하해 🎉\n🎂\n고마워", "축하해\n\n고마워"),
            ("a  b\n", "a  b\n"),
            ("\u{3164}", ""),
            ("🎁", ""),
            ("", ""),
        ] {
            assert_eq!(to_carrier_charset(text), expected, "{text}");
        }
    }

    #[test]
    fn the_set_is_ks_x_1001() {
        let syllables = (FIRST_SYLLABLE..=LAST_SYLLABLE).filter_map(char::from_u32);
        assert_eq!(syllables.filter(|c| is_supported(*c)).count(), 2_350);
        assert_eq!(('\u{4e00}'..='\u{9fff}').filter(|c| is_supported(*c)).count(), 4_620);
    }

    proptest! {
        #[test]
        fn the_result_is_supported_and_stable(text in "\\PC{0,40}") {
            let once = to_carrier_charset(&text);
            prop_assert!(once.chars().all(is_supported), "{once}");
            prop_assert_eq!(to_carrier_charset(&once), once);
        }

        #[test]
        fn every_syllable_is_written(syllable in proptest::char::range('가', '힣')) {
            prop_assert!(!to_carrier_charset(&syllable.to_string()).is_empty());
        }
    }
}
