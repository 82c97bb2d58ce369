//! The fields `sha256` and `subject` of a key's entry, of which it has exactly one.

use std::sync::Arc;

use hex::FromHex;
use subtle::ConstantTimeEq;

use super::{ApiKey, ApiKeys, Role};

/// The roles that may sign in to the console.
pub const CONSOLE_ROLES: &[Role] = &[Role::Operator, Role::Reader, Role::Inspector, Role::Marketer, Role::Support];

/// The proof that a caller is the owner of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Credential {
    SecretHash([u8; 32]),
    /// A person's id at the OpenID Connect provider. It is not secret, and never authenticates an API call.
    Subject(String),
}

impl Credential {
    pub(super) fn new(role: Role, sha256: Option<String>, subject: Option<String>) -> Result<Credential, &'static str> {
        match (sha256, subject) {
            (Some(hash), None) => FromHex::from_hex(hash)
                .map(Credential::SecretHash)
                .map_err(|_| "sha256: expected 64 hexadecimal digits"),
            (None, Some(_)) if !CONSOLE_ROLES.contains(&role) => {
                Err("subject: expected only with the role operator, reader, inspector, marketer or support")
            }
            (None, Some(subject)) if subject.is_empty() || subject.trim() != subject => {
                Err("subject: expected the person's id at the provider, without surrounding spaces")
            }
            (None, Some(subject)) => Ok(Credential::Subject(subject)),
            _ => Err("sha256: expected either this field or subject"),
        }
    }

    /// Compares in constant time.
    pub(super) fn matches_secret_hash(&self, hash: &[u8; 32]) -> bool {
        matches!(self, Credential::SecretHash(own) if bool::from(own.ct_eq(hash)))
    }
}

impl ApiKey {
    /// Returns the person's id at the OpenID Connect provider, or `None` for a key with a secret.
    pub fn subject(&self) -> Option<&str> {
        match &self.credential {
            Credential::SecretHash(_) => None,
            Credential::Subject(subject) => Some(subject),
        }
    }
}

impl ApiKeys {
    pub fn find_by_subject(&self, subject: &str) -> Option<Arc<ApiKey>> {
        self.loaded_keys_file()?.keys.values().find(|key| key.subject() == Some(subject)).cloned()
    }
}
