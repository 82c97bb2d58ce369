//! Signatures that prove that a person has signed in to the console. Every node can check them without a quorum.

use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::{ApiKey, ApiKeys, Credential, KeyFile};

impl ApiKeys {
    /// Signs `text` for a key. The signature reveals no secret. Returns `None` if the node has no key file.
    ///
    /// All nodes share the file's `node_secrets`. The first one signs and any one verifies, so that they can be
    /// rotated.
    pub fn sign(&self, key: &ApiKey, text: &str) -> Option<String> {
        let file = self.loaded_keys_file()?;
        Some(hex::encode(signer(file.node_secrets.first()?, key, text)?.finalize().into_bytes()))
    }

    /// Returns the key for which `text` was signed, unless the key was removed or changed since.
    pub fn verify_signature(&self, key_id: &str, text: &str, signature: &str) -> Option<Arc<ApiKey>> {
        let file = self.loaded_keys_file()?;
        let signature = hex::decode(signature).ok()?;
        let key = file.keys.get(key_id)?;
        let mut signers = file.node_secrets.iter().filter_map(|secret| signer(secret, key, text));
        signers.any(|signer| signer.verify_slice(&signature).is_ok()).then(|| key.clone())
    }

    pub(super) fn loaded_keys_file(&self) -> Option<Arc<KeyFile>> {
        Some(self.0.as_ref()?.current.read().clone())
    }
}

fn signer(node_secret: &str, key: &ApiKey, text: &str) -> Option<Hmac<Sha256>> {
    let namespaces = key.scope.namespaces.join(",");
    let topics = key.scope.topics.join(",");
    let credential = match &key.credential {
        Credential::SecretHash(hash) => hex::encode(hash),
        Credential::Subject(subject) => format!("subject {}", hex::encode(subject)),
    };
    let mut signed_parts = vec!["bosingak sign-in", key.id, &credential, key.role.name(), &namespaces, &topics];
    // The denied rights are signed too. A node whose key file does not deny them yet then rejects the sign-in, instead
    // of granting those rights.
    signed_parts.extend(key.denied_rights.iter().map(|right| right.name()));
    signed_parts.push(text);
    Some(Hmac::<Sha256>::new_from_slice(node_secret.as_bytes()).ok()?.chain_update(signed_parts.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(node_secrets: &[char], hash: char, rest: &str) -> ApiKeys {
        let secrets: Vec<String> = node_secrets.iter().map(|letter| letter.to_string().repeat(32)).collect();
        let hash = hash.to_string().repeat(64);
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = format!("node_secrets = {secrets:?}\n[[keys]]\nid = 'kim'\nsha256 = '{hash}'\n{rest}");
        std::fs::write(&file, text).expect("written");
        ApiKeys::open(Some(file.path())).expect("valid")
    }

    #[test]
    fn a_signature_outlives_a_rotation_but_not_a_change_of_the_key() {
        let first = keys(&['x'], 'a', "role = 'reader'");
        let signature = first.sign(&first.loaded_keys_file().expect("a file").keys["kim"], "text").expect("signed");
        assert!(keys(&['y', 'x'], 'a', "role = 'reader'").verify_signature("kim", "text", &signature).is_some());
        assert!(first.verify_signature("kim", "other text", &signature).is_none());
        for changed in [
            keys(&['y'], 'a', "role = 'reader'"),
            keys(&['x'], 'b', "role = 'reader'"),
            keys(&['x'], 'a', "role = 'operator'"),
            keys(&['x'], 'a', "role = 'reader'\nnamespaces = ['shop']"),
        ] {
            assert!(changed.verify_signature("kim", "text", &signature).is_none());
        }
        let denied = keys(&['x'], 'a', "role = 'support'\ndeny = ['full-data']");
        let signature = denied.sign(&denied.loaded_keys_file().expect("a file").keys["kim"], "text").expect("signed");
        assert!(keys(&['x'], 'a', "role = 'support'").verify_signature("kim", "text", &signature).is_none());
    }
}
