//! Recognises encrypted payloads.
//!
//! Leaders encrypt and decrypt payloads, and apply has no key. An encrypted payload is marked by its own first bytes,
//! so it stays recognisable in every command and row that copies it.

/// The prefix of an encrypted payload. No UTF-8 text starts with it, and the server rejects other payloads that do.
pub const PREFIX: [u8; 16] = *b"\xffsealed\x3d\x1e\x57\xcb\x65\xf1\x86\x8e\xe3";

/// The bytes that encryption adds to a payload: the prefix, a format number, a nonce and an authentication tag.
pub const OVERHEAD_BYTES: usize = PREFIX.len() + 1 + 24 + 16;

pub fn is_encrypted(payload: &[u8]) -> bool {
    payload.starts_with(&PREFIX)
}

/// Returns the length of a payload as the caller sent it. Size limits apply to this length.
pub fn plaintext_len(payload: &[u8]) -> usize {
    if is_encrypted(payload) { payload.len().saturating_sub(OVERHEAD_BYTES) } else { payload.len() }
}
