//! Gift codes of 15 characters of Crockford's base32 and a check character. They hold 63 random bits, and 12 bits for
//! the gift's hash slot, masked with a hash of the random bits.
//!
//! <https://www.crockford.com/base32.html> defines the check symbol as the number modulo 37.

use super::code::{Code, CodeError, HASH_SLOT_COUNT, hash_slot_xor_mask};
use crate::product::CodeForm;

/// The length of a code.
pub(super) const LENGTH: usize = 16;
/// The symbols for digits.
pub(super) const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
/// The check symbols: those of `ALPHABET`, and five more.
const CHECK_SYMBOLS: &[u8; 37] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ*~$=U";
/// The number of random bits.
const RANDOM_BITS: u32 = 63;

pub(super) fn encode(hash_slot: u16, random_bits: u64) -> String {
    let random = random_bits & ((1 << RANDOM_BITS) - 1);
    let masked_slot = (hash_slot % HASH_SLOT_COUNT) ^ hash_slot_xor_mask(random);
    let number = u128::from(random) << 12 | u128::from(masked_slot);
    let symbol_at = |position: usize| ALPHABET[(number >> (5 * position) & 31) as usize] as char;
    let mut text: String = (0..LENGTH - 1).rev().map(symbol_at).collect();
    text.push(CHECK_SYMBOLS[(number % 37) as usize] as char);
    text
}

pub(super) fn parse(text: &[u8]) -> Result<Code, CodeError> {
    let (&check, digits) = text.split_last().ok_or(CodeError::Malformed)?;
    let mut number: u128 = 0;
    for &byte in digits {
        number = number << 5 | symbol_value(byte, ALPHABET)? as u128;
    }
    if number % 37 != symbol_value(check, CHECK_SYMBOLS)? as u128 {
        return Err(CodeError::WrongCheckCharacter);
    }
    let random = (number >> 12) as u64;
    let masked_slot = (number & 0xfff) as u16;
    let slot = masked_slot ^ hash_slot_xor_mask(random);
    Ok(Code { text: encode(slot, random), hash_slot: slot, form: CodeForm::Base32 })
}

fn symbol_value(byte: u8, alphabet: &[u8]) -> Result<usize, CodeError> {
    let byte = match byte {
        b'O' => b'0',
        b'I' | b'L' => b'1',
        byte => byte,
    };
    alphabet.iter().position(|symbol| *symbol == byte).ok_or(CodeError::Malformed)
}
