//! Gift codes of 19 digits and a check digit. They hold 51 random bits, and 12 bits for the gift's hash slot, XORed
//! with a hash of the random bits.
//!
//! They are easier to guess than codes with letters, so shops' terminals must authenticate to redeem them and are
//! locked after repeated failures.

use super::check_digit::damm_check_digit;
use super::code::{Code, CodeError, HASH_SLOT_COUNT, hash_slot_xor_mask};
use crate::product::CodeForm;

/// The length of a code.
pub(super) const LENGTH: usize = 20;
/// The number of random bits. With the slot there are 63, and 2^63 has 19 digits.
const RANDOM_BITS: u32 = 51;

pub(super) fn encode(hash_slot: u16, random_bits: u64) -> String {
    let random = random_bits & ((1 << RANDOM_BITS) - 1);
    let masked_slot = (hash_slot % HASH_SLOT_COUNT) ^ hash_slot_xor_mask(random);
    let number = random << 12 | u64::from(masked_slot);
    let digits = format!("{number:019}");
    let check = damm_check_digit(digits.bytes().map(|byte| byte - b'0'));
    format!("{digits}{check}")
}

pub(super) fn parse(text: &[u8]) -> Result<Code, CodeError> {
    if !text.iter().all(u8::is_ascii_digit) {
        return Err(CodeError::Malformed);
    }
    // A number followed by its check digit has the check digit 0.
    if damm_check_digit(text.iter().map(|byte| byte - b'0')) != 0 {
        return Err(CodeError::WrongCheckCharacter);
    }
    let number = text[..LENGTH - 1].iter().fold(0_u64, |number, byte| number * 10 + u64::from(byte - b'0'));
    if number >> 63 != 0 {
        // No valid code is this large.
        return Err(CodeError::WrongCheckCharacter);
    }
    let random = number >> 12;
    let masked_slot = (number & 0xfff) as u16;
    let slot = masked_slot ^ hash_slot_xor_mask(random);
    Ok(Code { text: encode(slot, random), hash_slot: slot, form: CodeForm::Digits })
}
