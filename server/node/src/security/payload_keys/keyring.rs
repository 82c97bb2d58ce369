//! The key files in `payload.key_directory`: read when they are first needed, and forgotten when they go.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hex::FromHex;
use scheduler::sealed::is_sealed;

use super::Key;
use crate::error::NoKey;
use crate::security::vault::Unreadable;

/// How often the files of known keys are read again.
const READ_EVERY: Duration = Duration::from_millis(500);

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
    /// Its file was gone at the last look. That counts the second time, because a tool that writes the file again may empty it first.
    was_missed: bool,
}

impl Keyring {
    /// The keys in this directory, or none.
    ///
    /// # Errors
    ///
    /// The directory cannot be read. A node that started without it would make dead letters of all sealed work.
    pub fn of(directory: Option<&Path>) -> anyhow::Result<Keyring> {
        if let Some(path) = directory
            && let Err(error) = std::fs::read_dir(path)
        {
            anyhow::bail!("payload.key_directory = {}: {error}", path.display());
        }
        Ok(Keyring(Arc::new(Shared { directory: directory.map(Path::to_owned), known: Mutex::default() })))
    }

    /// The key of a namespace, whose name has been checked. A new file is found at once.
    ///
    /// # Errors
    ///
    /// Why there is none.
    pub fn key(&self, namespace: &str) -> Result<Key, NoKey> {
        let known = self.lock().get(namespace).map(|known| known.key.clone());
        known.map_or_else(|| self.read(namespace), Ok)
    }

    /// As [`key`](Self::key), if the key has this hash.
    ///
    /// # Errors
    ///
    /// There is none, or another.
    pub fn key_with_hash(&self, namespace: &str, hash: &[u8]) -> Result<Key, NoKey> {
        let known = self.key(namespace)?;
        let key = if known.hash() == hash { known } else { self.read(namespace)? };
        if key.hash() == hash { Ok(key) } else { Err(NoKey::Different(namespace.to_owned())) }
    }

    /// The key that is in the file now.
    ///
    /// # Errors
    ///
    /// Why there is none.
    pub fn read(&self, namespace: &str) -> Result<Key, NoKey> {
        let name = || namespace.to_owned();
        let text = input::file::read(self.file(namespace).ok_or(NoKey::NoDirectory)?);
        let text = text.map_err(|error| match error.kind() {
            ErrorKind::NotFound => NoKey::Missing(name()),
            ErrorKind::InvalidData => NoKey::Malformed(name()),
            kind => NoKey::Unreadable(name(), kind),
        })?;
        let key = FromHex::from_hex(&input::text::plain(&text)).ok().ok_or_else(|| NoKey::Malformed(name()))?;
        let key = Key::new(namespace, key);
        self.lock().insert(name(), Known { key: key.clone(), was_missed: false });
        Ok(key)
    }

    /// A stored payload of a namespace as its caller sent it.
    ///
    /// # Errors
    ///
    /// It is sealed, and this node does not have its key.
    pub fn open(&self, namespace: &str, payload: Bytes) -> Result<Bytes, Unreadable> {
        if !is_sealed(&payload) {
            return Ok(payload);
        }
        let key = self.key(namespace).map_err(|_| Unreadable)?;
        // The right file may have come back a moment ago.
        key.open(&payload).or_else(|_| self.read(namespace).map_err(|_| Unreadable)?.open(&payload))
    }

    /// The file of a key, if every user of the machine may read it.
    pub(crate) fn exposed_file(&self, namespace: &str) -> Option<PathBuf> {
        self.file(namespace).filter(|path| path.metadata().is_ok_and(|it| it.permissions().mode() & 0o004 != 0))
    }

    /// Follows the files of known keys, until dropped.
    pub async fn keep_reading(self) {
        while self.0.directory.is_some() {
            tokio::time::sleep(READ_EVERY).await;
            let this = self.clone();
            let _ = tokio::task::spawn_blocking(move || this.read_again()).await;
        }
    }

    fn read_again(&self) {
        let namespaces: Vec<String> = self.lock().keys().cloned().collect();
        for namespace in namespaces {
            // A key stays through errors that say nothing about its file, such as too many open files.
            let Err(why @ (NoKey::Missing(_) | NoKey::Malformed(_))) = self.read(&namespace) else { continue };
            let mut known = self.lock();
            if known.get_mut(&namespace).is_some_and(|known| std::mem::replace(&mut known.was_missed, true)) {
                known.remove(&namespace);
                tracing::warn!(namespace, %why, "a payload key is no longer available");
            }
        }
    }

    fn file(&self, namespace: &str) -> Option<PathBuf> {
        Some(self.0.directory.as_ref()?.join(format!("{namespace}.key")))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
