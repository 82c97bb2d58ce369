//! Describes what the keys file allows, for the audit log. A description contains no secret.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::credential::Credential;
use super::{ApiKey, ApiKeys, NODE_KEY_ID};

/// A description such as `role=support sha256=9b0e… deny=full-data` for each key id.
pub type RightsByKeyId = BTreeMap<String, String>;

impl ApiKeys {
    /// Describes every row of the keys file. The node secrets allow every call, so they count as one more key.
    pub fn describe_rights(&self) -> RightsByKeyId {
        let Some(file) = self.loaded_keys_file() else { return RightsByKeyId::new() };
        let mut rights: RightsByKeyId = file.keys.iter().map(|(id, key)| (id.clone(), describe(key))).collect();
        let hashes: Vec<_> = file.node_secrets.iter().map(|secret| hash_prefix(&Sha256::digest(secret))).collect();
        rights.insert(NODE_KEY_ID.to_owned(), format!("role=node sha256={}", hashes.join(",")));
        rights
    }

    /// Returns when the file has been read again since the previous call. Only one task may wait.
    pub async fn wait_for_reload(&self) {
        match &self.0 {
            Some(watched) => watched.reloaded.notified().await,
            None => std::future::pending().await,
        }
    }
}

fn describe(key: &ApiKey) -> String {
    // Every field is named, so that a new right cannot be left out of the audit log.
    let ApiKey { id: _, credential, role, scope, denied_rights, allowed_rights, shop, revoked: _ } = key;
    let denied_rights: Vec<_> = denied_rights.iter().map(|right| right.name()).collect();
    let allowed_rights: Vec<_> = allowed_rights.iter().map(|right| right.name()).collect();
    let fields = [
        match credential {
            Credential::SecretHash(hash) => ("sha256", hash_prefix(hash)),
            Credential::Subject(subject) => ("subject", subject.clone()),
        },
        ("namespaces", scope.namespaces.join(",")),
        ("topics", scope.topics.join(",")),
        ("deny", denied_rights.join(",")),
        ("allow", allowed_rights.join(",")),
        ("shop", shop.clone()),
    ];
    let set_fields = fields.iter().filter(|(_, value)| !value.is_empty());
    set_fields.fold(format!("role={}", role.name()), |text, (name, value)| format!("{text} {name}={value}"))
}

/// Returns enough of a hash to show that its secret was replaced.
fn hash_prefix(hash: &[u8]) -> String {
    hex::encode(&hash[..8])
}
