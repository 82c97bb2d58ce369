//! Encrypted payloads, which the API calls "sealed". A leader encrypts them before it proposes, and nodes decrypt them
//! for executors and readers.
//!
//! The keys are files that the operator places on every node. No log, snapshot or backup contains them, so deleting
//! them destroys the payloads.
//!
//! A rotation appends a key to the file of a namespace. All of its keys decrypt, and the hash in the namespace's
//! replicated settings selects the one that encrypts.

mod keyring;

use std::sync::Arc;

use bytes::Bytes;
use scheduler::command::encrypted_payload::PREFIX;

pub use keyring::Keyring;

use super::vault::{DecryptError, Vault};

/// One key of a namespace; cheap to clone.
#[derive(Clone)]
pub struct PayloadKey {
    namespace: Arc<str>,
    /// Encrypts and hashes with this key. The list of strings in each call binds the result to a purpose and to the
    /// namespace.
    vault: Vault,
    hash: Bytes,
}

impl PayloadKey {
    fn new(namespace: &str, key: [u8; 32]) -> PayloadKey {
        let vault = Vault::new(key);
        // The hashed text is empty, because this hash identifies only the key.
        PayloadKey { namespace: namespace.into(), hash: vault.keyed_hash(&["payload key", namespace], ""), vault }
    }

    /// Returns a hash that identifies the key without revealing it.
    pub fn hash(&self) -> &[u8] {
        &self.hash
    }

    /// Encrypts the payload of the record `id`. It can be decrypted under any id of the namespace, because apply copies
    /// payloads into other triggers. The same id and payload give the same bytes, so a retried request has the same
    /// content.
    pub fn encrypt(&self, id: &str, payload: &[u8]) -> Bytes {
        [&PREFIX[..], &self.vault.encrypt_deterministically(&["payload", &self.namespace], id, payload)].concat().into()
    }

    /// Returns the keyed hash that is stored instead of a request's plain fingerprint, the hash by which a duplicate
    /// request is recognized.
    pub fn keyed_fingerprint(&self, plain: u64) -> u64 {
        let hash = self.vault.keyed_hash(&["fingerprint", &self.namespace], &plain.to_string());
        u64::from_le_bytes(*hash.first_chunk().expect("a hash has 16 bytes"))
    }

    fn decrypt(&self, stored_payload: &[u8]) -> Result<Bytes, DecryptError> {
        let ciphertext = stored_payload.strip_prefix(&PREFIX).ok_or(DecryptError)?;
        self.vault.decrypt_bytes(&["payload", &self.namespace], ciphertext).map(Bytes::from)
    }
}

/// Returns each form in which the fingerprint of a request may be stored. Between a request and its retry, encryption
/// may have been turned on, or the key rotated.
pub fn fingerprint_forms(plain: u64, keys: &[PayloadKey]) -> impl Iterator<Item = u64> {
    std::iter::once(plain).chain(keys.iter().map(move |key| key.keyed_fingerprint(plain)))
}
