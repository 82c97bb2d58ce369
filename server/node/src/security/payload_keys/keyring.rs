//! The key files in `payload.key_directory`. A key is read on first use, and forgotten when its file is removed.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use hex::FromHex;
use parking_lot::Mutex;
use scheduler::command::encrypted_payload::is_encrypted;

use super::PayloadKey;
use crate::error::PayloadKeyError;
use crate::security::vault::DecryptError;

/// The keys of one node. Clones share them.
#[derive(Clone, Default)]
pub struct Keyring(Arc<Shared>);

#[derive(Default)]
struct Shared {
    directory: Option<PathBuf>,
    cached: Mutex<BTreeMap<String, CachedKey>>,
}

struct CachedKey {
    key: PayloadKey,
    /// Whether the file was missing or malformed at the last check. The key is forgotten only after two such checks in
    /// a row, because a tool that rewrites the file may truncate it first.
    was_missing: bool,
}

impl Keyring {
    /// Opens the directory, if there is one. Fails if it cannot be read: a node that started without its keys would
    /// dead-letter all triggers with encrypted payloads.
    pub fn from_directory(directory: Option<&Path>) -> anyhow::Result<Keyring> {
        if let Some(path) = directory
            && let Err(error) = std::fs::read_dir(path)
        {
            anyhow::bail!("payload.key_directory = {}: {error}", path.display());
        }
        Ok(Keyring(Arc::new(Shared { directory: directory.map(Path::to_owned), cached: Mutex::default() })))
    }

    /// Returns the key of a namespace, whose name must already be validated. A missing key is not cached, so a new file
    /// is found at once.
    pub fn key(&self, namespace: &str) -> Result<PayloadKey, PayloadKeyError> {
        let cached = self.0.cached.lock().get(namespace).map(|cached| cached.key.clone());
        cached.map_or_else(|| self.reload_key(namespace), Ok)
    }

    /// Returns the key of a namespace if it has this hash.
    pub fn key_with_hash(&self, namespace: &str, hash: &[u8]) -> Result<PayloadKey, PayloadKeyError> {
        let cached = self.key(namespace)?;
        let key = if cached.hash() == hash { cached } else { self.reload_key(namespace)? };
        if key.hash() == hash { Ok(key) } else { Err(PayloadKeyError::WrongKey(namespace.to_owned())) }
    }

    /// Reads the key from its file, and caches it.
    pub fn reload_key(&self, namespace: &str) -> Result<PayloadKey, PayloadKeyError> {
        let name = || namespace.to_owned();
        let text = input::file::read_text(self.key_path(namespace).ok_or(PayloadKeyError::NoDirectory)?);
        let text = text.map_err(|error| match error.kind() {
            ErrorKind::NotFound => PayloadKeyError::Missing(name()),
            ErrorKind::InvalidData => PayloadKeyError::Malformed(name()),
            kind => PayloadKeyError::Unreadable(name(), kind),
        })?;
        let key = FromHex::from_hex(input::text::fold_lookalikes_and_trim(&text))
            .ok()
            .ok_or_else(|| PayloadKeyError::Malformed(name()))?;
        let key = PayloadKey::new(namespace, key);
        self.0.cached.lock().insert(name(), CachedKey { key: key.clone(), was_missing: false });
        Ok(key)
    }

    /// Returns a stored payload as its caller sent it. Fails if it is encrypted and this node lacks its key.
    pub fn decrypt_if_encrypted(&self, namespace: &str, payload: Bytes) -> Result<Bytes, DecryptError> {
        if !is_encrypted(&payload) {
            return Ok(payload);
        }
        let key = self.key(namespace).map_err(|_| DecryptError)?;
        // The cached key may be wrong, and the operator may have just put the right file in place. So read it again.
        key.decrypt(&payload).or_else(|_| self.reload_key(namespace).map_err(|_| DecryptError)?.decrypt(&payload))
    }

    /// Returns the path of a key file if it is world-readable.
    pub(crate) fn world_readable_file(&self, namespace: &str) -> Option<PathBuf> {
        self.key_path(namespace)
            .filter(|path| path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o004 != 0))
    }

    /// Reloads the cached keys, and forgets those whose file is gone or malformed.
    pub(crate) fn poll_files(&self) {
        let namespaces: Vec<String> = self.0.cached.lock().keys().cloned().collect();
        for namespace in namespaces {
            // Keep the key after errors that do not concern its file, such as too many open files.
            let Err(why @ (PayloadKeyError::Missing(_) | PayloadKeyError::Malformed(_))) = self.reload_key(&namespace)
            else {
                continue;
            };
            let mut cached = self.0.cached.lock();
            if cached.get_mut(&namespace).is_some_and(|cached| std::mem::replace(&mut cached.was_missing, true)) {
                cached.remove(&namespace);
                tracing::warn!(namespace, %why, "a payload key is no longer available");
            }
        }
    }

    fn key_path(&self, namespace: &str) -> Option<PathBuf> {
        Some(self.0.directory.as_ref()?.join(format!("{namespace}.key")))
    }
}
