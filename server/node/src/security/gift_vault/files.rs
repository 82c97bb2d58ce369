//! Creates, reads and reloads `gift.key_file`, and records in the data directory which of its keys have been used.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::Context;

use super::GiftVault;
use crate::security::vault::KEY_BYTES;

/// The file in the data directory with the fingerprint of each key that has started, one on each line. A start and a
/// restore require these keys. It exists only after a rotation.
pub const USED_KEYS_FILE: &str = "GIFT_KEYS";

/// Returns the lines of a data directory's [`USED_KEYS_FILE`], or none if it cannot be read.
pub fn read_used_fingerprints(data_dir: &Path) -> Vec<String> {
    fs::read_to_string(data_dir.join(USED_KEYS_FILE)).unwrap_or_default().lines().map(str::to_owned).collect()
}

impl GiftVault {
    /// Reads the keys. With `create`, a missing file is created, readable only by its owner.
    pub fn from_key_file(path: &Path, create: bool) -> anyhow::Result<GiftVault> {
        let read = || {
            if create && !path.try_exists()? {
                create_key_file(path)?;
            }
            GiftVault::parse(&input::file::read_text(path)?).map_err(io::Error::other)
        };
        read().map_err(|error| anyhow::anyhow!("gift.key_file = {}: {error}", path.display()))
    }

    /// Reloads the key file, and records the keys that have started. A failure becomes the [`warning`](Self::warning).
    pub(crate) fn poll_files(&self, key_file: &Path, data_dir: &Path) {
        let reloaded = self.reload(key_file).context("the previous gift keys stay in use");
        let used = self.fingerprints_started_by(self.clock.wall_time());
        let recorded = record_used_fingerprints(data_dir, &used).context("cannot record the used gift keys");
        *self.warning.lock() = reloaded.and(recorded).err().map(|error| format!("{error:#}"));
    }

    pub(crate) fn warning(&self) -> Option<String> {
        self.warning.lock().clone()
    }

    fn reload(&self, key_file: &Path) -> anyhow::Result<()> {
        let loaded = GiftVault::from_key_file(key_file, false)?;
        loaded.require_keys(&self.fingerprints_started_by(self.clock.wall_time()))?;
        let fingerprints = loaded.fingerprints();
        if fingerprints != self.fingerprints() {
            *self.keys.write() = loaded.keys.into_inner();
            tracing::info!(?fingerprints, "loaded the gift keys");
        }
        Ok(())
    }
}

fn record_used_fingerprints(data_dir: &Path, used: &[String]) -> io::Result<()> {
    if used.len() > 1 && used.len() > read_used_fingerprints(data_dir).len() {
        raft::write_atomically(data_dir, USED_KEYS_FILE, used.join("\n").as_bytes())?;
    }
    Ok(())
}

/// Writes a new key under another name first, so that an interrupted start leaves no empty key file.
fn create_key_file(path: &Path) -> io::Result<()> {
    let temporary = path.with_extension(format!("{:016x}.part", rand::random::<u64>()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file.write_all(hex::encode(rand::random::<[u8; KEY_BYTES]>()).as_bytes());
    let placed = written.and_then(|()| file.sync_all()).and_then(|()| match fs::hard_link(&temporary, path) {
        // Unlike a rename, a hard link does not replace a key that another node has just created. Some file systems
        // have no hard links.
        Err(_) if !path.exists() => fs::rename(&temporary, path),
        _ => Ok(()),
    });
    let _ = fs::remove_file(&temporary);
    placed?;
    File::open(path.with_file_name("."))?.sync_all()
}
