//! The audit entries that partition 0 has not stored yet. Each is a file in the folder `audit` of the data directory,
//! so they survive a restart. All functions block.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use proto::admin::v1::AuditEntry;

const FOLDER: &str = "audit";
/// The file that a new version of an entry is written to, before it is renamed.
const TEMPORARY_FILE: &str = "new";

/// The waiting entries of one node.
pub(super) struct PendingEntries {
    dir: PathBuf,
    entries_max: usize,
    /// The names of the files. They sort by time.
    file_names: BTreeSet<String>,
}

impl PendingEntries {
    /// Lists the entries in a data directory. The folder is created with the first entry.
    pub fn open(data_dir: &Path, entries_max: usize) -> PendingEntries {
        let dir = data_dir.join(FOLDER);
        let files = fs::read_dir(&dir).into_iter().flatten().flatten();
        let file_names =
            files.filter_map(|file| file.file_name().into_string().ok()).filter(|name| name != TEMPORARY_FILE);
        PendingEntries { file_names: file_names.collect(), dir, entries_max }
    }

    /// Adds an entry durably, or replaces the one with the same time and number. Fails if the limit is reached.
    ///
    /// An entry's `number` is its sequence number in partition 0, or 0 until that has stored it.
    pub fn put(&mut self, entry: &AuditEntry) -> io::Result<()> {
        let name = file_name_of(entry);
        if self.file_names.len() >= self.entries_max && !self.file_names.contains(&name) {
            return Err(io::Error::other(format!("{} entries are waiting already", self.entries_max)));
        }
        if !self.dir.exists() {
            fs::create_dir(&self.dir)?;
            File::open(self.dir.join(".."))?.sync_all()?;
        }
        let mut file = File::create(self.dir.join(TEMPORARY_FILE))?;
        file.write_all(&entry.encode_to_vec())?;
        file.sync_all()?;
        fs::rename(self.dir.join(TEMPORARY_FILE), self.dir.join(&name))?;
        self.file_names.insert(name);
        File::open(&self.dir)?.sync_all()
    }

    /// Returns the oldest entry. An unreadable file is skipped until the next start.
    pub fn oldest(&mut self) -> Option<AuditEntry> {
        loop {
            let name = self.file_names.first()?;
            match self.read(name) {
                Ok(entry) => return Some(entry),
                Err(error) => tracing::warn!(%error, "cannot read {FOLDER}/{name} in the data directory"),
            }
            self.file_names.pop_first();
        }
    }

    /// Removes an entry that partition 0 has stored. If the outcome of the audited call was added to the file
    /// meanwhile, the file stays, so that the outcome is stored too.
    pub fn remove_if_unchanged(&mut self, stored: &AuditEntry) {
        let name = file_name_of(stored);
        if self.read(&name).is_ok_and(|entry| entry == *stored) {
            // A file that remains is sent again after a restart, which has no effect.
            let _ = fs::remove_file(self.dir.join(&name));
            self.file_names.remove(&name);
        }
    }

    fn read(&self, name: &str) -> io::Result<AuditEntry> {
        let entry = AuditEntry::decode(fs::read(self.dir.join(name))?.as_slice()).map_err(io::Error::other)?;
        if file_name_of(&entry) == name { Ok(entry) } else { Err(io::Error::other("it contains another entry")) }
    }
}

/// Copies the waiting entries of one data directory into another, whose node then stores them.
///
/// An entry with a number only adds the outcome to one that partition 0 has stored under that number. It is left out,
/// because the other directory may not have that stored entry.
pub fn copy_pending_between_data_dirs(from: &Path, to: &Path) -> io::Result<()> {
    // The limit does not matter, because nothing is added to the source.
    let source = PendingEntries::open(from, 0);
    let mut target = PendingEntries::open(to, usize::MAX);
    let entries = source.file_names.iter().filter_map(|name| source.read(name).ok());
    entries.filter(|entry| entry.number == 0).try_for_each(|entry| target.put(&entry))
}

fn file_name_of(entry: &AuditEntry) -> String {
    let time = entry.time.unwrap_or_default();
    format!("{:012}.{:09}-{}", time.seconds, time.nanos, entry.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(seconds: i64, outcome: &str) -> AuditEntry {
        let time = Some(prost_types::Timestamp { seconds, nanos: 0 });
        AuditEntry { time, outcome: outcome.into(), ..AuditEntry::default() }
    }

    #[test]
    fn entries_are_limited_survive_a_restart_and_leave_only_with_their_outcome() {
        let data_dir = tempfile::tempdir().unwrap();
        let mut pending = PendingEntries::open(data_dir.path(), 2);
        pending.put(&entry(10, "")).unwrap();
        pending.put(&entry(9, "")).unwrap();
        assert!(pending.put(&entry(11, "")).is_err());
        pending.put(&entry(9, "OK")).unwrap();
        pending.remove_if_unchanged(&entry(9, ""));

        fs::write(data_dir.path().join(FOLDER).join("0"), "damaged").unwrap();
        let mut pending = PendingEntries::open(data_dir.path(), 2);
        for expected in [entry(9, "OK"), entry(10, "")] {
            assert_eq!(pending.oldest().as_ref(), Some(&expected));
            pending.remove_if_unchanged(&expected);
        }
        assert_eq!(PendingEntries::open(data_dir.path(), 2).oldest(), None);
    }
}
