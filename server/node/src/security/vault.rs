//! Encrypts, hashes and signs with one key, which is a gift key or a payload key.
//!
//! Every operation takes `names`: strings that identify the purpose and the record, such as `["payload", namespace]`.
//!
//! Encryption is XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha) with a random 24-byte nonce, so that no nonce counter is
//! needed. The names are the associated data, so that a secret cannot be moved to another record. Hashes and signatures
//! are HMAC-SHA-256 (RFC 2104), truncated to 16 bytes. Each use has its own key, derived from the key in the file.

use std::sync::Arc;

use bytes::Bytes;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use hmac::{Hmac, Mac};
use sha2::Sha256;

pub(super) const KEY_BYTES: usize = 32;
/// The first byte of encrypted data. There is only one format.
const FORMAT_VERSION: u8 = 1;
const NONCE_BYTES: usize = 24;
const HASH_BYTES: usize = 16;

/// The derived keys; cheap to clone. `Debug` does not print them.
#[derive(Clone)]
pub struct Vault(Arc<DerivedKeys>);

struct DerivedKeys {
    cipher: XChaCha20Poly1305,
    lookup_mac: Hmac<Sha256>,
    signature_mac: Hmac<Sha256>,
    derivation_mac: Hmac<Sha256>,
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Vault")
    }
}

/// The error for encrypted data that belongs to another cluster or record, or is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decrypt the data: it was encrypted with another key, or it is damaged")]
pub struct DecryptError;

impl Vault {
    pub fn new(key: [u8; KEY_BYTES]) -> Vault {
        let key = new_hmac(&key);
        let derived = |name: &str| -> [u8; KEY_BYTES] { mac(&key, &[b"bosingak", name.as_bytes()]) };
        // These labels determine the keys, so they must never change.
        Vault(Arc::new(DerivedKeys {
            cipher: XChaCha20Poly1305::new(&Key::from(derived("seal"))),
            lookup_mac: new_hmac(&derived("find")),
            signature_mac: new_hmac(&derived("nonce")),
            derivation_mac: new_hmac(&derived("draw")),
        }))
    }

    /// Returns a text that identifies the key without revealing it. Backups store it, so it must never change.
    pub fn fingerprint(&self) -> String {
        self.signature_of(&["backup"])
    }

    /// Encrypts a text, bound to the names of its record.
    pub fn encrypt_text(&self, names: &[&str], text: &str) -> Bytes {
        self.encrypt_with_nonce(rand::random(), names, text.as_bytes())
    }

    /// Encrypts deterministically: the nonce is a keyed hash of the names, the id and the bytes. Decryption does not
    /// need the id, which only hides that two records have the same content.
    pub(crate) fn encrypt_deterministically(&self, names: &[&str], id: &str, bytes: &[u8]) -> Bytes {
        let hash = mac(&self.0.derivation_mac, &[b"repeatable nonce", &join_names(names), id.as_bytes(), bytes]);
        self.encrypt_with_nonce(*hash.first_chunk().expect("24 of 32 bytes"), names, bytes)
    }

    fn encrypt_with_nonce(&self, nonce: [u8; NONCE_BYTES], names: &[&str], bytes: &[u8]) -> Bytes {
        let aad = join_names(names);
        let payload = Payload { msg: bytes, aad: &aad };
        // This fails only for 256 GiB or more.
        let ciphertext = self.0.cipher.encrypt(&XNonce::from(nonce), payload).unwrap_or_default();
        [&[FORMAT_VERSION][..], &nonce, &ciphertext].concat().into()
    }

    /// Decrypts a text that was encrypted with this key and these names.
    pub fn decrypt_text(&self, names: &[&str], ciphertext: &[u8]) -> Result<String, DecryptError> {
        String::from_utf8(self.decrypt_bytes(names, ciphertext)?).map_err(|_| DecryptError)
    }

    /// Decrypts bytes that were encrypted with this key and these names.
    pub(crate) fn decrypt_bytes(&self, names: &[&str], ciphertext: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let (format, rest) = ciphertext.split_first().ok_or(DecryptError)?;
        let (nonce, rest) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(DecryptError)?;
        if *format != FORMAT_VERSION {
            return Err(DecryptError);
        }
        let aad = join_names(names);
        self.0.cipher.decrypt(&XNonce::from(*nonce), Payload { msg: rest, aad: &aad }).map_err(|_| DecryptError)
    }

    /// Derives secret bytes from the key and these names.
    pub fn derive_secret(&self, names: &[&str]) -> [u8; KEY_BYTES] {
        mac(&self.0.derivation_mac, &[&join_names(names)])
    }

    /// Returns the keyed hash by which a secret is looked up.
    pub fn keyed_hash(&self, names: &[&str], text: &str) -> Bytes {
        let mac = mac(&self.0.lookup_mac, &[&join_names(names), text.as_bytes()]);
        Bytes::copy_from_slice(&mac[..HASH_BYTES])
    }

    /// Returns a signature of these names that only this cluster can generate.
    pub fn signature_of(&self, names: &[&str]) -> String {
        hex::encode(&mac(&self.0.signature_mac, &[&join_names(names)])[..HASH_BYTES])
    }

    /// Returns whether `given` is the [`signature_of`](Self::signature_of) of these names. The comparison takes
    /// constant time.
    pub fn is_valid_signature(&self, names: &[&str], given: &str) -> bool {
        use subtle::ConstantTimeEq;
        self.signature_of(names).as_bytes().ct_eq(given.as_bytes()).into()
    }
}

/// Joins the names with zero bytes, which no name contains.
fn join_names(names: &[&str]) -> Vec<u8> {
    names.join("\0").into_bytes()
}

/// Prepares an HMAC state once, so that each hash only has to clone it.
fn new_hmac(key: &[u8; KEY_BYTES]) -> Hmac<Sha256> {
    <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn mac(key: &Hmac<Sha256>, parts: &[&[u8]]) -> [u8; KEY_BYTES] {
    let mut mac = key.clone();
    for part in parts {
        mac.update(part);
        mac.update(&[0]);
    }
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decryption_needs_the_same_names_and_key() {
        let vault = Vault::new([7; 32]);
        let sealed = vault.encrypt_text(&["shop", "g-1", "code"], "가나다");
        assert_eq!(vault.decrypt_text(&["shop", "g-1", "code"], &sealed).as_deref(), Ok("가나다"));
        assert_eq!(vault.decrypt_text(&["shop", "g-2", "code"], &sealed), Err(DecryptError));
        assert_eq!(Vault::new([8; 32]).decrypt_text(&["shop", "g-1", "code"], &sealed), Err(DecryptError));
        for at in 0..sealed.len() {
            let mut damaged = sealed.to_vec();
            damaged[at] ^= 1;
            assert_eq!(vault.decrypt_text(&["shop", "g-1", "code"], &damaged), Err(DecryptError), "byte {at}");
            assert_eq!(vault.decrypt_text(&["shop", "g-1", "code"], &sealed[..at]), Err(DecryptError));
        }
        assert_ne!(sealed, vault.encrypt_text(&["shop", "g-1", "code"], "가나다"), "nonces differ");
    }

    #[test]
    fn hashes_are_the_same_again_and_nonces_are_checked() {
        let vault = Vault::new([7; 32]);
        assert_eq!(vault.keyed_hash(&["shop"], "A"), vault.keyed_hash(&["shop"], "A"));
        assert_ne!(vault.keyed_hash(&["shop"], "A"), vault.keyed_hash(&["other"], "A"));
        let nonce = vault.signature_of(&["g-1", "2"]);
        assert!(vault.is_valid_signature(&["g-1", "2"], &nonce));
        assert!(!vault.is_valid_signature(&["g-1", "3"], &nonce) && !vault.is_valid_signature(&["g-1", "2"], ""));
    }
}
