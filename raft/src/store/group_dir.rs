//! The directory layout of one group, and the atomic switch from one store to another.
//!
//! `CURRENT` names the replica and the directory of its rows, and is replaced by renaming a synced file over it. It has
//! a checksum, because a flipped digit would name another directory and get the right one deleted. All other
//! directories are leftovers and are deleted at startup, except `incoming`, from which a snapshot transfer can resume.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::Error;
use crate::files::{checksummed, create_dir_durably, write_atomically};

const CURRENT: &str = "CURRENT";
const INCOMING: &str = "incoming";
const OUTGOING: &str = "outgoing";
const SCRUBBED: &str = "SCRUBBED";

/// The content of `CURRENT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CurrentFile {
    /// The replica id, or 0 after the replica was removed.
    pub(crate) replica_id: u64,
    /// Counts the replicas that this directory has held, from 1. Each has its own group id in the log.
    pub(crate) replicas_created: u32,
    /// The number in the name of the rows directory. It rises whenever the rows are replaced or deleted.
    pub(crate) rows_dir_number: u64,
}

/// The directory of one group.
#[derive(Clone, Debug)]
pub(crate) struct GroupDir {
    dir: PathBuf,
}

impl GroupDir {
    pub(crate) fn new(dir: PathBuf) -> Self {
        GroupDir { dir }
    }

    /// Reads `CURRENT`, if it exists, and deletes leftover directories.
    pub(crate) fn open_and_clean_up(&self) -> Result<Option<CurrentFile>, Error> {
        create_dir_durably(&self.dir).map_err(|e| Error::io(format!("create {}", self.dir.display()), e))?;
        let current = self.read_current_file()?;
        let keep = current.as_ref().filter(|current| current.replica_id != 0).map(|current| self.rows_dir(current));
        self.delete_dirs_except(keep.as_deref()).map_err(|e| Error::io(format!("sweep {}", self.dir.display()), e))?;
        Ok(current)
    }

    /// Reads `CURRENT`. Returns `None` if it does not exist.
    pub(crate) fn read_current_file(&self) -> Result<Option<CurrentFile>, Error> {
        let path = self.dir.join(CURRENT);
        match fs::read_to_string(&path) {
            Ok(text) => parse(&text).map(Some).map_err(|reason| Error::UnusableDirectory { dir: path, reason }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Error::io(format!("read {}", path.display()), e)),
        }
    }

    /// Deletes all directories, or all but `keep` and a partly received snapshot.
    pub(crate) fn delete_dirs_except(&self, keep: Option<&Path>) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let incoming = keep.is_some() && path.file_name() == Some(INCOMING.as_ref());
            if path.is_dir() && Some(path.as_path()) != keep && !incoming {
                // The receiver of a snapshot may add files until their directory is gone.
                while let Err(error) = fs::remove_dir_all(&path) {
                    if error.kind() != io::ErrorKind::DirectoryNotEmpty {
                        return Err(error);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the rows directory that `current` names.
    pub(crate) fn rows_dir(&self, current: &CurrentFile) -> PathBuf {
        self.dir.join(format!("rows-{}", current.rows_dir_number))
    }

    pub(crate) fn current_file_path(&self) -> PathBuf {
        self.dir.join(CURRENT)
    }

    /// Lists all rows directories, including obsolete ones.
    pub(crate) fn all_rows_dirs(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut rows: Vec<PathBuf> =
            entries.filter(|e| e.file_name().to_string_lossy().starts_with("rows-")).map(|e| e.path()).collect();
        rows.sort();
        rows
    }

    /// Returns the directory for the snapshots that are being sent, each of which is a RocksDB checkpoint.
    pub(crate) fn outgoing_snapshots_dir(&self) -> PathBuf {
        self.dir.join(OUTGOING)
    }

    /// Returns the directory for a snapshot that is being received.
    pub(crate) fn incoming_snapshot_dir(&self) -> PathBuf {
        self.dir.join(INCOMING)
    }

    /// Returns the path for the outgoing checkpoint `serial`, and creates its parent.
    pub(crate) fn prepare_outgoing_checkpoint_path(&self, serial: u64) -> io::Result<PathBuf> {
        let dir = self.outgoing_snapshots_dir();
        fs::create_dir_all(&dir)?;
        Ok(dir.join(serial.to_string()))
    }

    /// Replaces `CURRENT` atomically and durably.
    pub(crate) fn write_current_file(&self, current: &CurrentFile) -> io::Result<()> {
        let text = checksummed::encode_line(&format!(
            "{} {} {}",
            current.replica_id, current.replicas_created, current.rows_dir_number
        ));
        write_atomically(&self.dir, CURRENT, text.as_bytes())
    }

    /// Lists the directories beside the rows of `current`: former rows, checkpoints, and a partly received snapshot.
    pub(crate) fn other_data_dirs(&self, current: &CurrentFile) -> Vec<PathBuf> {
        let outgoing =
            fs::read_dir(self.outgoing_snapshots_dir()).into_iter().flatten().flatten().map(|entry| entry.path());
        let former = self.all_rows_dirs().into_iter().filter(|rows| *rows != self.rows_dir(current));
        former.chain(outgoing).chain(Some(self.incoming_snapshot_dir()).filter(|dir| dir.exists())).collect()
    }

    /// Returns the index that [`set_files_scrubbed_index`](Self::set_files_scrubbed_index) has stored for `current`. A
    /// damaged file counts as none, which only repeats a scrub.
    pub(crate) fn files_scrubbed_index(&self, current: &CurrentFile) -> Option<u64> {
        let text = fs::read_to_string(self.dir.join(SCRUBBED)).ok()?;
        let (rows_dir_number, index) = checksummed::verify_line(text.trim_end()).ok()?.split_once(' ')?;
        index.parse().ok().filter(|_| rows_dir_number.parse() == Ok(current.rows_dir_number))
    }

    /// Records that the log and the [other directories](Self::other_data_dirs) are scrubbed up to `index`. That holds
    /// only until the rows are replaced or deleted.
    pub(crate) fn set_files_scrubbed_index(&self, current: &CurrentFile, index: u64) -> io::Result<()> {
        write_atomically(
            &self.dir,
            SCRUBBED,
            checksummed::encode_line(&format!("{} {index}", current.rows_dir_number)).as_bytes(),
        )
    }

    /// Records that the replica is deleted. Its directories become leftovers, and `CURRENT` keeps the counters.
    pub(crate) fn mark_deleted(&self, current: &CurrentFile) -> io::Result<()> {
        self.write_current_file(&CurrentFile {
            replica_id: 0,
            replicas_created: current.replicas_created,
            rows_dir_number: current.rows_dir_number + 1,
        })
    }
}

fn parse(text: &str) -> Result<CurrentFile, String> {
    // "Epoch" is the number of the rows directory.
    let malformed = || format!("expected \"replica incarnation epoch\", found {text:?}");
    let line = text.strip_suffix('\n').filter(|line| !line.contains('\n')).ok_or_else(malformed)?;
    let mut words = checksummed::verify_line(line)?.split(' ').map(|word| word.parse::<u64>().ok());
    let mut number = || words.next().flatten().ok_or_else(malformed);
    let replica = number()?;
    let incarnation = number()?;
    let rows_dir_number = number()?;
    let incarnation = u32::try_from(incarnation).map_err(|_| malformed())?;
    if words.next().is_some() {
        Err(malformed())
    } else {
        Ok(CurrentFile { replica_id: replica, replicas_created: incarnation, rows_dir_number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftovers_of_a_crash_are_deleted_and_current_rows_stay() {
        let dir = tempfile::tempdir().unwrap();
        let group_dir = GroupDir::new(dir.path().join("0"));
        assert_eq!(group_dir.open_and_clean_up().unwrap(), None);
        let current = CurrentFile { replica_id: 1 << 32 | 1, replicas_created: 1, rows_dir_number: 3 };
        group_dir.write_current_file(&current).unwrap();
        for name in ["rows-2", "rows-3", "rows-4", "incoming", "outgoing"] {
            fs::create_dir(dir.path().join("0").join(name)).unwrap();
        }
        assert_eq!(group_dir.open_and_clean_up().unwrap(), Some(current.clone()));
        let mut left: Vec<String> = fs::read_dir(dir.path().join("0"))
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        left.sort();
        assert_eq!(left, ["CURRENT", "incoming", "rows-3"]);
    }

    #[test]
    fn a_malformed_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["what", "1 2 x\n", "1 2 3 4\n", "1 2 3", "1 4294967296 3\n", "1 2 3\n4 5 6\n", "", "\n"] {
            fs::write(dir.path().join("CURRENT"), text).unwrap();
            assert!(
                matches!(
                    GroupDir::new(dir.path().to_owned()).open_and_clean_up(),
                    Err(Error::UnusableDirectory { .. })
                ),
                "{text:?}"
            );
        }
    }

    /// Fails if `parse` ignores the checksum. A wrong epoch would get the current rows deleted.
    #[test]
    fn every_flipped_bit_is_detected_and_deletes_no_rows() {
        let dir = tempfile::tempdir().unwrap();
        let group_dir = GroupDir::new(dir.path().to_owned());
        let current = CurrentFile { replica_id: 7 << 32 | 1, replicas_created: 2, rows_dir_number: 13 };
        group_dir.write_current_file(&current).unwrap();
        fs::create_dir(group_dir.rows_dir(&current)).unwrap();
        let path = dir.path().join(CURRENT);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            for bit in 0..8 {
                let mut text = whole.clone();
                text[at] ^= 1 << bit;
                fs::write(&path, text).unwrap();
                assert!(group_dir.open_and_clean_up().is_err(), "byte {at}, bit {bit}");
            }
        }
        for length in 0..whole.len() {
            fs::write(&path, &whole[..length]).unwrap();
            assert!(group_dir.open_and_clean_up().is_err(), "cut to {length} bytes");
        }
        assert!(group_dir.rows_dir(&current).exists());
        fs::write(&path, &whole).unwrap();
        assert_eq!(group_dir.open_and_clean_up().unwrap(), Some(current.clone()));
        // The older format without a checksum.
        fs::write(&path, format!("{} 2 13\n", 7u64 << 32 | 1)).unwrap();
        assert_eq!(group_dir.open_and_clean_up().unwrap(), Some(current));
    }
}
