//! What a code is made of.

use crate::product::CodeForm;

/// Slots of the cluster: a code carries the one its gift is in.
pub const SLOTS: u16 = 4_096;

/// A code as it is looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Code {
    /// In its one spelling.
    pub text: String,
    /// The slot of its gift.
    pub slot: u16,
    /// How it looks.
    pub form: CodeForm,
}

/// Why a text is no code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodeError {
    /// Not 16 letters and digits, nor 20 digits.
    #[error(
        "expected 16 letters and digits, or 20 digits, with or without spaces and hyphens; a last * ~ $ = is part of the code"
    )]
    Shape,
    /// The last character does not fit the others.
    #[error("expected another last character: a character is wrong, or two are swapped")]
    Check,
}

/// The mask of a slot: 12 bits that depend on everything else in the code.
pub(super) fn mask(rest: u64) -> u16 {
    use sha2::{Digest, Sha256};
    let digest = Sha256::digest(rest.to_be_bytes());
    u16::from_be_bytes([digest[0], digest[1]]) & (SLOTS - 1)
}
