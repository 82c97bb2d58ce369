//! The key files in `payload.key_directory`. A key is read on first use, and forgotten when its file is removed.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use hex::FromHex;
use parking_lot::Mutex;
use scheduler::command::sealed::is_sealed;

use super::Key;
use crate::error::NoKey;
use crate::security::vault::Unreadable;

/// The keys of one node. Clones share them.
#[derive(Clone, Default)]
pub struct Keyring(Arc<Shared>);

#[derive(Default)]
struct Shared {
    directory: Option<PathBuf>,
    known: Mutex<BTreeMap<String, Known>>,
}

struct Known {
    key: Key,
    /// Whether the file was missing or malformed at the last check. The key is forgotten only the second time, because
    /// a tool that rewrites the file may truncate it first.
    was_missed: bool,
}

impl Keyring {
    /// Opens the directory, if there is one. Fails if it cannot be read: a node that started without its keys would
    /// dead-letter all sealed work.
    pub fn of(directory: Option<&Path>) -> anyhow::Result<Keyring> {
        if let Some(path) = directory
            && let Err(error) = std::fs::read_dir(path)
        {
            anyhow::bail!("payload.key_directory = {}: {error}", path.display());
        }
        Ok(Keyring(Arc::new(Shared { directory: directory.map(Path::to_owned), known: Mutex::default() })))
    }

    /// Returns the key of a namespace, whose name must already be validated. A new file is found at once.
    pub fn key(&self, namespace: &str) -> Result<Key, NoKey> {
        let known = self.0.known.lock().get(namespace).map(|known| known.key.clone());
        known.map_or_else(|| self.read(namespace), Ok)
    }

    /// Returns the key of a namespace if it has this hash.
    pub fn key_with_hash(&self, namespace: &str, hash: &[u8]) -> Result<Key, NoKey> {
        let known = self.key(namespace)?;
        let key = if known.hash() == hash { known } else { self.read(namespace)? };
        if key.hash() == hash { Ok(key) } else { Err(NoKey::Different(namespace.to_owned())) }
    }

    /// Reads the key from its file, and caches it.
    pub fn read(&self, namespace: &str) -> Result<Key, NoKey> {
        let name = || namespace.to_owned();
        let text = input::file::read(self.file(namespace).ok_or(NoKey::NoDirectory)?);
        let text = text.map_err(|error| match error.kind() {
            ErrorKind::NotFound => NoKey::Missing(name()),
            ErrorKind::InvalidData => NoKey::Malformed(name()),
            kind => NoKey::Unreadable(name(), kind),
        })?;
        let key =
            FromHex::from_hex(input::text::normalize_ascii(&text)).ok().ok_or_else(|| NoKey::Malformed(name()))?;
        let key = Key::new(namespace, key);
        self.0.known.lock().insert(name(), Known { key: key.clone(), was_missed: false });
        Ok(key)
    }

    /// Returns a stored payload as its caller sent it. Fails if it is sealed and this node lacks its key.
    pub fn open(&self, namespace: &str, payload: Bytes) -> Result<Bytes, Unreadable> {
        if !is_sealed(&payload) {
            return Ok(payload);
        }
        let key = self.key(namespace).map_err(|_| Unreadable)?;
        // The right file may have just been restored.
        key.open(&payload).or_else(|_| self.read(namespace).map_err(|_| Unreadable)?.open(&payload))
    }

    /// Returns the path of a key file if it is world-readable.
    pub(crate) fn exposed_file(&self, namespace: &str) -> Option<PathBuf> {
        self.file(namespace).filter(|path| path.metadata().is_ok_and(|it| it.permissions().mode() & 0o004 != 0))
    }

    /// Reloads the cached keys, and forgets those whose file is gone or malformed.
    pub(crate) fn poll_files(&self) {
        let namespaces: Vec<String> = self.0.known.lock().keys().cloned().collect();
        for namespace in namespaces {
            // Keep the key after errors that do not concern its file, such as too many open files.
            let Err(why @ (NoKey::Missing(_) | NoKey::Malformed(_))) = self.read(&namespace) else { continue };
            let mut known = self.0.known.lock();
            if known.get_mut(&namespace).is_some_and(|known| std::mem::replace(&mut known.was_missed, true)) {
                known.remove(&namespace);
                tracing::warn!(namespace, %why, "a payload key is no longer available");
            }
        }
    }

    fn file(&self, namespace: &str) -> Option<PathBuf> {
        Some(self.0.directory.as_ref()?.join(format!("{namespace}.key")))
    }
}
