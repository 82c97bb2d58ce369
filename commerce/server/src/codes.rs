//! Generates gift and voucher codes that are easy to type, and parses them as people and scanners send them. Their
//! formats are in [`gifticon`], which is the Korean word for a mobile gift voucher.

use commerce_rules::gifticon::{self, Code, CodeError, RandomBits};
use commerce_rules::product::CodeForm;
use node::error::Error;

/// Generates a code that ends in a letter or digit. The final check character could otherwise be `*`, which people
/// mistake for a footnote mark. `form` selects base 32 or digits only. The code contains `hash_slot`, so that a lookup
/// goes to one partition only.
pub fn generate(form: CodeForm, hash_slot: u16) -> String {
    generate_with_rng(form, hash_slot, rand::random)
}

/// Works like [`generate`], with the given random number generator.
pub fn generate_with_rng(form: CodeForm, hash_slot: u16, mut random: impl FnMut() -> u64) -> String {
    loop {
        let code = gifticon::build_code(form, hash_slot, RandomBits(random()));
        if code.ends_with(|last: char| last.is_ascii_alphanumeric()) {
            return code;
        }
    }
}

/// Parses the field `code` of a request.
pub fn parse_code_field(text: &str) -> Result<Code, Error> {
    parse(text).map_err(|error| Error::invalid("code", error.to_string()))
}

/// Parses a code after normalizing its characters.
pub fn parse(text: &str) -> Result<Code, CodeError> {
    gifticon::parse(&input::text::fold_lookalikes_and_trim(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_codes_have_no_signs_and_old_ones_are_still_read() {
        assert!((0..1_000).all(|hash_slot| generate(CodeForm::Base32, hash_slot).chars().all(char::is_alphanumeric)));
        assert_eq!(parse_code_field("423J R1YX 0TDW 4ES＊").expect("a code").text, "423JR1YX0TDW4ES*");
    }
}
