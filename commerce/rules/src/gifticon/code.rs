//! A parsed gift code and the masking of its hash slot.
//!
//! A code contains the hash slot of its gift, so that a lookup goes to one partition. The slot is XORed with a hash of
//! the code's random bits, so that the codes of one slot do not look alike.

use crate::product::CodeForm;

/// The number of hash slots in a cluster. A code contains the slot of its gift.
pub const HASH_SLOT_COUNT: u16 = 4_096;

/// A parsed code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Code {
    /// The canonical spelling.
    pub text: String,
    /// The slot of its gift.
    pub hash_slot: u16,
    /// Whether it consists of letters and digits, or only of digits.
    pub form: CodeForm,
}

/// The reason why a text is not a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodeError {
    /// The text is neither 16 letters and digits nor 20 digits.
    #[error(
        "expected 16 letters and digits, or 20 digits, with or without spaces and hyphens; a last * ~ $ = is part of the code"
    )]
    Malformed,
    /// The check character does not match.
    #[error("expected another last character: a character is wrong, or two are swapped")]
    WrongCheckCharacter,
}

/// Returns the mask for a slot: 12 bits that depend on the rest of the code.
pub(super) fn hash_slot_xor_mask(random_bits: u64) -> u16 {
    use sha2::{Digest, Sha256};
    let digest = Sha256::digest(random_bits.to_be_bytes());
    u16::from_be_bytes([digest[0], digest[1]]) & (HASH_SLOT_COUNT - 1)
}
