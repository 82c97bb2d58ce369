//! The sign-ins to the console that a sign-out, or a change of the keys file, has ended.
//!
//! A sign-in is only a signed cookie, so a copy would work until it expires. The audit entry of a sign-out therefore
//! also stores a revocation. Nodes send audit entries again until they are stored, and all have partition 0.

use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use super::{DELETIONS_PER_WRITE_MAX, Entry};
use crate::base::context::Context;
use crate::base::{keys, stored};

/// The method of the audit entry.
pub const METHOD: &str = "SignOut";
/// How long a revocation outlives its cookie, for nodes whose clock is behind.
const KEPT_AFTER_EXPIRY_S: u64 = 86_400;

/// Identifies a sign-in without revealing its cookie.
#[derive(Clone)]
pub struct SignInId {
    pub expiry_s: u64,
    pub nonce_hash: String,
}

impl SignInId {
    pub fn to_audit_subject(&self) -> String {
        format!("sign_in={}-{}", self.expiry_s, self.nonce_hash)
    }

    fn from_audit_subject(subject: &str) -> Option<SignInId> {
        let (expiry_s, nonce_hash) = subject.strip_prefix("sign_in=")?.split_once('-')?;
        Some(SignInId { expiry_s: expiry_s.parse().ok()?, nonce_hash: nonce_hash.to_owned() })
    }

    pub fn is_revoked(&self, rows: &dyn Read) -> Result<bool, StoreError> {
        Ok(rows.get(&keys::revoked_sign_in(self.expiry_s, &self.nonce_hash))?.is_some())
    }
}

/// Returns when any node last found a key's entry changed or removed, or 0.
pub fn last_key_change_s(rows: &dyn Read, key_id: &str) -> Result<u64, StoreError> {
    Ok(stored::read::<u64>(rows, "key change", &keys::last_key_change(key_id))?.unwrap_or(0))
}

pub(super) fn apply_entry(cx: &mut Context, entry: &Entry) -> Result<(), DomainError> {
    match entry.method.as_str() {
        METHOD => revoke(cx, &entry.subject),
        "ChangeKey" | "RemoveKey" => record_key_change(cx, entry),
        _ => Ok(()),
    }
}

fn record_key_change(cx: &mut Context, entry: &Entry) -> Result<(), DomainError> {
    let Some(key_id) = entry.subject.split(' ').find_map(|field| field.strip_prefix("id=")) else { return Ok(()) };
    // The entry has its node's time. One in the future would lock the person out.
    let changed_at_s = entry.time.min(cx.now().as_millis()) / 1_000;
    let latest_s = last_key_change_s(cx, key_id)?.max(changed_at_s);
    cx.put(&keys::last_key_change(key_id), &latest_s)
}

/// Revokes the sign-in that an entry's subject names, and deletes some revocations that are no longer needed.
fn revoke(cx: &mut Context, subject: &str) -> Result<(), DomainError> {
    let Some(id) = SignInId::from_audit_subject(subject) else { return Ok(()) };
    let first_kept_key = keys::revoked_sign_in((cx.now().as_millis() / 1_000).saturating_sub(KEPT_AFTER_EXPIRY_S), "");
    for key in cx.first_keys((vec![keys::REVOKED_SIGN_IN], first_kept_key), DELETIONS_PER_WRITE_MAX)? {
        cx.delete(&key)?;
    }
    cx.put(&keys::revoked_sign_in(id.expiry_s, &id.nonce_hash), &())
}
