//! The entries of a group that operators have skipped, kept in the file `SKIPPED` beside its rows.
//!
//! The log keeps their bytes. They are applied, and sent to other replicas, as Raft's blank entries without a payload.
//! So even a later version of the server that could apply them never does.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use openraft::EntryPayload;
use parking_lot::Mutex;

use crate::error::Error;
use crate::files::{checksummed, write_atomically};
use crate::types::{Entry, StoredMembership};

pub(crate) const FILE: &str = "SKIPPED";

#[derive(Default)]
pub(crate) struct SkippedEntries(Mutex<SkipState>);

#[derive(Default)]
struct SkipState {
    /// The payload digests of the skipped entries.
    digests_by_index: BTreeMap<u64, u32>,
    /// The last index that is applied or being applied.
    applying_index: u64,
    halting_entry: Option<HaltingEntry>,
}

/// The entry at which the replica has halted.
#[derive(Clone)]
pub(crate) struct HaltingEntry {
    pub(crate) index: u64,
    pub(crate) digest: u32,
    /// The group's members. A halted replica has no Raft core to ask for them.
    pub(crate) membership: Arc<StoredMembership>,
}

/// Returns the digest of an entry's payload. A skip must name it, so that a mistyped index skips nothing.
pub(crate) fn payload_digest(payload: &[u8]) -> u32 {
    crc32fast::hash(payload)
}

impl SkippedEntries {
    /// Reads the file in the directory of a group whose replica is about to open.
    pub(crate) fn load(&self, dir: &Path) -> Result<(), Error> {
        let path = dir.join(FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| Error::io(format!("read {}", path.display()), error))?,
        };
        let entry = |line| {
            let (index, digest) = checksummed::verify_line(line).ok()?.split_once(' ')?;
            Some((index.parse().ok()?, u32::from_str_radix(digest, 16).ok()?))
        };
        let entries = text.lines().map(entry).collect::<Option<_>>();
        let entries = entries.ok_or(Error::UnusableDirectory { dir: path, reason: "it is damaged".into() })?;
        *self.0.lock() = SkipState { digests_by_index: entries, ..SkipState::default() };
        Ok(())
    }

    /// Replaces the skipped entries among these with Raft's blank entries.
    pub(crate) fn replace_skipped_with_blanks<'a>(&self, entries: impl IntoIterator<Item = &'a mut Entry>) {
        let state = self.0.lock();
        if state.digests_by_index.is_empty() {
            return;
        }
        for entry in entries {
            if let EntryPayload::Normal(payload) = &entry.payload
                && state
                    .digests_by_index
                    .get(&entry.log_id.index)
                    .is_some_and(|skipped| *skipped == payload_digest(&payload.0))
            {
                entry.payload = EntryPayload::Blank;
            }
        }
    }

    /// Records that the entries up to `index` can no longer be skipped.
    pub(crate) fn forbid_skips_up_to(&self, index: u64) {
        self.0.lock().applying_index = index;
    }

    /// Records that the state machine could not apply an entry.
    pub(crate) fn record_halting_entry(&self, halting_entry: HaltingEntry) {
        let mut state = self.0.lock();
        state.applying_index = halting_entry.index.saturating_sub(1);
        state.halting_entry = Some(halting_entry);
    }

    pub(crate) fn halting_entry(&self) -> Option<HaltingEntry> {
        self.0.lock().halting_entry.clone()
    }

    pub(crate) fn contains(&self, index: u64, digest: u32) -> bool {
        self.0.lock().digests_by_index.get(&index) == Some(&digest)
    }

    /// Returns `true` if the replica has halted at this entry or skipped it, and `false` if it has not reached it.
    /// Fails if the entry must not be skipped.
    pub(crate) fn check_skippable(&self, index: u64, digest: u32) -> Result<bool, String> {
        self.0.lock().check_skippable(index, digest)
    }

    /// Records a skip durably, unless [`check_skippable`](Self::check_skippable) fails. No entry is applied between the
    /// check and the write.
    pub(crate) fn record_skip(&self, dir: &Path, index: u64, digest: u32) -> Result<(), String> {
        let mut state = self.0.lock();
        state.check_skippable(index, digest)?;
        let mut entries = state.digests_by_index.clone();
        entries.insert(index, digest);
        let text: String =
            entries.iter().map(|(index, digest)| checksummed::encode_line(&format!("{index} {digest:08x}"))).collect();
        write_atomically(dir, FILE, text.as_bytes()).map_err(|error| format!("cannot write {FILE}: {error}"))?;
        state.digests_by_index = entries;
        Ok(())
    }
}

impl SkipState {
    fn check_skippable(&self, index: u64, digest: u32) -> Result<bool, String> {
        let halting_digest = self.halting_entry.as_ref().filter(|entry| entry.index == index).map(|entry| entry.digest);
        match halting_digest.or(self.digests_by_index.get(&index).copied()) {
            Some(actual) if actual == digest => Ok(true),
            Some(_) => Err(format!("has another digest than {digest:08x} for entry {index}: copy it from the alarm")),
            None if self.applying_index >= index => Err(format!("has applied entry {index}, so it cannot be skipped")),
            None => Ok(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format_and_damage_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let skipped = SkippedEntries::default();
        skipped.record_skip(dir.path(), 12, 0xab).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), "12 000000ab crc=ef7bfb31\n");
        fs::write(dir.path().join(FILE), "13 000000ab crc=ef7bfb31\n").unwrap();
        assert!(skipped.load(dir.path()).is_err());
    }
}
