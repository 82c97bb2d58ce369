//! The codes of gifts and vouchers, which a recipient shows and a shop types or scans. *Gifticon* is the Korean term
//! for such a mobile voucher.

mod base32;
mod check_digit;
mod code;
mod digits;

pub use code::{Code, CodeError, HASH_SLOT_COUNT};

use crate::product::CodeForm;

/// The random bits of a code. They are generated before the command is proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RandomBits(pub u64);

/// Builds a code, without spaces.
///
/// The code contains the hash slot of its gift or voucher, XORed with a hash of the random part so that it is not
/// visible. Codes of different partitions therefore never collide, and a lookup goes to one partition only. The last
/// character is a check character.
pub fn build_code(form: CodeForm, hash_slot: u16, bits: RandomBits) -> String {
    match form {
        CodeForm::Base32 => base32::encode(hash_slot, bits.0),
        CodeForm::Digits => digits::encode(hash_slot, bits.0),
    }
}

/// Parses a typed code. Accepts lower case, spaces and hyphens, `O` for 0, and `I` or `L` for 1.
pub fn parse(text: &str) -> Result<Code, CodeError> {
    let normalized: Vec<u8> =
        text.bytes().filter(|byte| !matches!(byte, b' ' | b'-')).map(|byte| byte.to_ascii_uppercase()).collect();
    match normalized.len() {
        base32::LENGTH => base32::parse(&normalized),
        digits::LENGTH => digits::parse(&normalized),
        _ => Err(CodeError::Malformed),
    }
}

/// Formats a code in groups of four for display.
pub fn format_in_groups(code: &str) -> String {
    let groups: Vec<String> =
        code.as_bytes().chunks(4).map(|group| String::from_utf8_lossy(group).into_owned()).collect();
    groups.join(" ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn forms() -> impl Strategy<Value = CodeForm> {
        prop_oneof![Just(CodeForm::Base32), Just(CodeForm::Digits)]
    }

    proptest! {
        #[test]
        fn codes_are_read_back(form in forms(), slot in 0..HASH_SLOT_COUNT, bits: u64) {
            let text = build_code(form, slot, RandomBits(bits));
            prop_assert_eq!(parse(&text), Ok(Code { text: text.clone(), hash_slot: slot, form }));
            let typed = format_in_groups(&text).to_lowercase();
            prop_assert_eq!(parse(&typed).map(|code| code.text), Ok(text));
        }

        #[test]
        fn a_wrong_character_is_noticed(form in forms(), slot in 0..HASH_SLOT_COUNT, bits: u64, at in 0_usize..20, other in 0_usize..31) {
            let text = build_code(form, slot, RandomBits(bits));
            let at = at % (text.len() - 1);
            let alphabet: &[u8] = if form == CodeForm::Digits { b"0123456789" } else { base32::ALPHABET };
            let mut wrong = text.clone().into_bytes();
            let found = alphabet.iter().position(|byte| *byte == wrong[at]).expect("of the alphabet");
            wrong[at] = alphabet[(found + 1 + other % (alphabet.len() - 1)) % alphabet.len()];
            prop_assert_eq!(parse(std::str::from_utf8(&wrong).expect("ASCII")), Err(CodeError::WrongCheckCharacter));
        }

        #[test]
        fn swapped_neighbours_are_noticed(form in forms(), slot in 0..HASH_SLOT_COUNT, bits: u64, at in 0_usize..19) {
            let mut text = build_code(form, slot, RandomBits(bits)).into_bytes();
            let at = at % (text.len() - 2);
            prop_assume!(text[at] != text[at + 1]);
            text.swap(at, at + 1);
            prop_assert_eq!(parse(std::str::from_utf8(&text).expect("ASCII")), Err(CodeError::WrongCheckCharacter));
        }

        #[test]
        fn anything_typed_is_a_code_or_an_error(text in "\\PC{0,40}") {
            let _ = parse(&text);
        }
    }

    #[test]
    fn letters_that_look_like_digits_parse_as_digits() {
        let text = (0..200)
            .map(|bits| build_code(CodeForm::Base32, 7, RandomBits(bits * 77_777_777_777)))
            .find(|text| text.contains('0') && text.contains('1'));
        let text = text.expect("one of them");
        let typed = text.replace('0', "o").replacen('1', "l", 1).replace('1', "I");
        assert_eq!(parse(&typed).map(|code| code.text), Ok(text));
    }

    #[test]
    fn the_hash_slot_is_not_visible_in_a_code() {
        // Codes of one slot differ in the part that holds it.
        let low = |bits| build_code(CodeForm::Base32, 99, RandomBits(bits))[12..15].to_owned();
        let distinct: std::collections::BTreeSet<String> = (0..64).map(low).collect();
        assert!(distinct.len() > 50, "{distinct:?}");
    }

    #[test]
    fn texts_that_are_not_codes_are_malformed() {
        for text in ["", "1234", "12345678901234567", "가나다라마바사아자차카타파하거너"] {
            assert_eq!(parse(text), Err(CodeError::Malformed), "{text}");
        }
    }
}
