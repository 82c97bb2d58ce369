//! How a sealed payload is told from a plain one.
//!
//! Leaders seal and open payloads; apply has no key. A sealed payload says in its own bytes that it is one, so every command and row that
//! copies a payload keeps it sealed.

/// What a sealed payload begins with. No UTF-8 text does, and the server refuses other payloads that do.
pub const MARK: [u8; 16] = *b"\xffsealed\x3d\x1e\x57\xcb\x65\xf1\x86\x8e\xe3";

/// By how many bytes a sealed payload is longer than its content: the mark, a format number, a nonce and an authentication tag.
pub const OVERHEAD_BYTES: usize = MARK.len() + 1 + 24 + 16;

/// Whether a payload is sealed.
pub fn is_sealed(payload: &[u8]) -> bool {
    payload.starts_with(&MARK)
}

/// The length of a payload as its caller sent it. Limits apply to this.
pub fn plain_len(payload: &[u8]) -> usize {
    if is_sealed(payload) { payload.len().saturating_sub(OVERHEAD_BYTES) } else { payload.len() }
}
