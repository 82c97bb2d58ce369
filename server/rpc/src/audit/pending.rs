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
const TEMPORARY: &str = "new";

/// The waiting entries of one node.
pub(super) struct Pending {
    dir: PathBuf,
    max: usize,
    /// The names of the files. They sort by time.
    names: BTreeSet<String>,
}

impl Pending {
    /// Lists the entries in a data directory. The folder is created with the first entry.
    pub fn open(data: &Path, max: usize) -> Pending {
        let dir = data.join(FOLDER);
        let files = fs::read_dir(&dir).into_iter().flatten().flatten();
        let names = files.filter_map(|file| file.file_name().into_string().ok()).filter(|name| name != TEMPORARY);
        Pending { names: names.collect(), dir, max }
    }

    /// Adds an entry durably, or replaces the one with the same time and number. Fails if the limit is reached.
    pub fn put(&mut self, entry: &AuditEntry) -> io::Result<()> {
        let name = name_of(entry);
        if self.names.len() >= self.max && !self.names.contains(&name) {
            return Err(io::Error::other(format!("{} entries are waiting already", self.max)));
        }
        if !self.dir.exists() {
            fs::create_dir(&self.dir)?;
            File::open(self.dir.join(".."))?.sync_all()?;
        }
        let mut file = File::create(self.dir.join(TEMPORARY))?;
        file.write_all(&entry.encode_to_vec())?;
        file.sync_all()?;
        fs::rename(self.dir.join(TEMPORARY), self.dir.join(&name))?;
        self.names.insert(name);
        File::open(&self.dir)?.sync_all()
    }

    /// Returns the oldest entry. An unreadable file is skipped until the next start.
    pub fn first(&mut self) -> Option<AuditEntry> {
        loop {
            let name = self.names.first()?;
            match self.read(name) {
                Ok(entry) => return Some(entry),
                Err(error) => tracing::warn!(%error, "cannot read {FOLDER}/{name} in the data directory"),
            }
            self.names.pop_first();
        }
    }

    /// Removes an entry that partition 0 has stored, unless it has got its outcome meanwhile.
    pub fn remove(&mut self, stored: &AuditEntry) {
        let name = name_of(stored);
        if self.read(&name).is_ok_and(|entry| entry == *stored) {
            // A file that remains is sent again after a restart, which has no effect.
            let _ = fs::remove_file(self.dir.join(&name));
            self.names.remove(&name);
        }
    }

    fn read(&self, name: &str) -> io::Result<AuditEntry> {
        let entry = AuditEntry::decode(fs::read(self.dir.join(name))?.as_slice()).map_err(io::Error::other)?;
        if name_of(&entry) == name { Ok(entry) } else { Err(io::Error::other("it contains another entry")) }
    }
}

/// Copies the waiting entries of one data directory into another, whose node then stores them. The outcome of an entry
/// that has a number is left out, because that number may not have survived.
pub fn copy_pending(from: &Path, to: &Path) -> io::Result<()> {
    let (source, mut target) = (Pending::open(from, 0), Pending::open(to, usize::MAX));
    let entries = source.names.iter().filter_map(|name| source.read(name).ok());
    entries.filter(|entry| entry.number == 0).try_for_each(|entry| target.put(&entry))
}

fn name_of(entry: &AuditEntry) -> String {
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
        let data = tempfile::tempdir().unwrap();
        let mut pending = Pending::open(data.path(), 2);
        pending.put(&entry(10, "")).unwrap();
        pending.put(&entry(9, "")).unwrap();
        assert!(pending.put(&entry(11, "")).is_err());
        pending.put(&entry(9, "OK")).unwrap();
        pending.remove(&entry(9, ""));

        fs::write(data.path().join(FOLDER).join("0"), "damaged").unwrap();
        let mut pending = Pending::open(data.path(), 2);
        for expected in [entry(9, "OK"), entry(10, "")] {
            assert_eq!(pending.first().as_ref(), Some(&expected));
            pending.remove(&expected);
        }
        assert_eq!(Pending::open(data.path(), 2).first(), None);
    }
}
