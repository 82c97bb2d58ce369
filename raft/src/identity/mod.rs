//! The identity of a data directory: its owner (the cluster and node that it was created for), whether it is complete,
//! and the replicas from which this node has received messages, which the file `HEARD` lists.
//!
//! `NODE` names the owner and is written last. If it exists, everything else existed too, so a missing part was lost or
//! is on an unmounted volume. A node that started without that part would forget its votes and acknowledged entries.
//!
//! `cluster_id` stores the id of the cluster, and `counters` detects a directory that was replaced with an older copy.

pub(crate) mod cluster_id;
pub(crate) mod counters;

use std::collections::HashSet;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

use crate::error::Error;
use crate::files::{
    checksummed, create_dir_durably, read_text_if_exists, restrict_dir_to_owner, sync_dir, write_atomically,
};
use crate::store::GroupDir;
use crate::types::partition_of_log_group;

/// Format version of the whole directory. A newer one is rejected. An older one would be converted here.
const FORMAT: u32 = 1;

pub(crate) const NODE_FILE: &str = "NODE";
const HEARD_FILE: &str = "HEARD";
/// How long a message waits for an earlier write of `HEARD`. The wait is short because it occupies a thread, and
/// the sender repeats a rejected message.
const HEARD_WAIT_MAX: Duration = Duration::from_millis(200);
/// The folder of a backup that holds the rows of its partitions. No node starts on a directory that has it.
pub const BACKUP_PARTITIONS_DIR: &str = "partitions";
/// Present while a restore writes the directory.
pub(crate) const RESTORING_MARKER_FILE: &str = "RESTORING";

/// Prefix of the last line of `NODE`, which holds the checksum of the other lines. Older files have no such line.
const CHECKSUM_PREFIX: &str = "checksum ";

/// The data directory, locked by this process.
pub(crate) struct DataDirectory {
    dir: PathBuf,
    partitions: u32,
    /// The content to write to `NODE`, if that file does not exist yet.
    unwritten_node_file: Option<String>,
    /// The ids of the replicas from which this node has ever received a message.
    known_senders: RwLock<HashSet<u64>>,
    /// The file `HEARD`, which stores those ids.
    heard_file: Mutex<File>,
    _lock: File,
}

impl DataDirectory {
    /// Opens the directory. Rejects it if the cluster, node, format or partition count differs, or if `HEARD` or
    /// the log is missing. Call [`finish_opening`](Self::finish_opening) once the log is open.
    pub(crate) fn open(dir: &Path, cluster: &str, node: u64, partitions: u32) -> Result<Self, Error> {
        match describe_backup_or_unfinished_restore(dir) {
            Some(reason) => Err(Error::UnusableDirectory { dir: dir.to_owned(), reason: reason.into() }),
            None => Self::open_allowing_restore(dir, cluster, node, partitions),
        }
    }

    /// Like [`open`](Self::open), but also accepts a directory that is being restored.
    pub(crate) fn open_allowing_restore(dir: &Path, cluster: &str, node: u64, partitions: u32) -> Result<Self, Error> {
        let io = |what: &str| {
            let what = format!("{what} in {}", dir.display());
            move |e| Error::io(what, e)
        };
        let unusable = |reason: String| Error::UnusableDirectory { dir: dir.to_owned(), reason };
        create_dir_durably(dir).map_err(io("create the data directory"))?;
        let lock = File::create(dir.join("LOCK")).map_err(io("create LOCK"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(unusable("another process has it open".into())),
            Err(TryLockError::Error(e)) => return Err(io("lock LOCK")(e)),
        }
        let expected_content = format!("format {FORMAT}\nnode {node}\npartitions {partitions}\ncluster {cluster}\n");
        let unwritten_node_file = match read_text_if_exists(&dir.join(NODE_FILE)).map_err(io("read NODE"))? {
            Some(content) => {
                check_same_owner(&content, &expected_content).map_err(unusable)?;
                check_node_file(&content).map_err(unusable)?;
                None
            }
            None => Some(format!(
                "{expected_content}{CHECKSUM_PREFIX}{:08x}\n",
                crc32fast::hash(expected_content.as_bytes())
            )),
        };

        let path = dir.join(HEARD_FILE);
        let text = match read_text_if_exists(&path).map_err(io("read HEARD"))? {
            Some(text) => text,
            None if unwritten_node_file.is_none() => return Err(incomplete_directory_error(dir, HEARD_FILE)),
            None => String::new(),
        };
        let (known_senders, complete_bytes) = parse_heard(&text).map_err(unusable)?;
        let heard_file = OpenOptions::new().create(true).append(true).open(&path).map_err(io("open HEARD"))?;
        heard_file.set_len(complete_bytes as u64).map_err(io("truncate HEARD"))?;
        sync_dir(dir).map_err(io("sync the data directory"))?;
        let known_senders = RwLock::new(known_senders);
        let heard_file = Mutex::new(heard_file);
        let directory = DataDirectory {
            dir: dir.to_owned(),
            partitions,
            unwritten_node_file,
            known_senders,
            heard_file,
            _lock: lock,
        };
        if directory.unwritten_node_file.is_none()
            && !crate::log::has_segments(&directory.log_dir()).map_err(io("list the log"))?
        {
            return Err(incomplete_directory_error(dir, "log"));
        }
        directory.restrict_to_owner();
        Ok(directory)
    }

    /// Closes the directory to other users, because an operator or an earlier release may have created it open.
    ///
    /// The log and the stores are closed separately: they can be links to other volumes, and the directory itself can
    /// be a mount point of root. Some file systems have no permissions, so a failure does not stop the node.
    fn restrict_to_owner(&self) {
        for dir in [self.dir.clone(), self.log_dir(), self.state_dir()] {
            if let Err(error) = restrict_dir_to_owner(&dir)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(dir = %dir.display(), %error, "cannot close a directory to other users");
            }
        }
    }

    /// Checks that each of `groups`, the Raft groups in the shared log, has its replica. In a new directory, writes
    /// `NODE` instead.
    pub(crate) fn finish_opening(&mut self, groups: &[u32]) -> Result<(), Error> {
        let Some(text) = &self.unwritten_node_file else {
            return match first_missing_state_path(&self.dir, self.partitions, groups)? {
                Some(missing) => Err(incomplete_directory_error(&self.dir, missing)),
                None => Ok(()),
            };
        };
        if !groups.is_empty() {
            let reason = "it has a log, but the file NODE that names its owner is missing".into();
            return Err(Error::UnusableDirectory { dir: self.dir.clone(), reason });
        }
        let io = |what: &'static str| move |e| Error::io(what, e);
        for partition in 0..self.partitions {
            create_dir_durably(&self.partition_dir(partition)).map_err(io("create the directory of a partition"))?;
        }
        write_atomically(&self.dir, NODE_FILE, text.as_bytes()).map_err(io("write NODE"))?;
        self.unwritten_node_file = None;
        Ok(())
    }

    /// Returns the directory of a partition.
    pub(crate) fn partition_dir(&self, partition: u32) -> PathBuf {
        self.state_dir().join(partition.to_string())
    }

    fn state_dir(&self) -> PathBuf {
        self.dir.join("state")
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Returns whether this node has ever received a message from `replica`.
    ///
    /// A replica that lost its disk has forgotten its votes and acknowledged entries. This record lets its peers
    /// distinguish it from a new one.
    pub(crate) fn has_heard_from_replica(&self, replica: u64) -> bool {
        self.known_senders.read().contains(&replica)
    }

    /// Returns whether this node has ever received a message from any replica of `node`.
    pub(crate) fn has_heard_from_node(&self, node: u64) -> bool {
        let heard = self.known_senders.read();
        heard.iter().any(|replica| crate::types::node_of_replica(*replica) == node)
    }

    /// Records durably that `replica` sent a message. Only the first call for a replica syncs. Fails with `WouldBlock`
    /// while an earlier record waits for the disk.
    pub(crate) fn record_sender_durably(&self, replica: u64) -> io::Result<()> {
        if self.has_heard_from_replica(replica) {
            return Ok(());
        }
        crate::files::run_blocking_io(|| self.append_heard(replica))
    }

    fn append_heard(&self, replica: u64) -> io::Result<()> {
        let mut heard_file = self.heard_file.try_lock_for(HEARD_WAIT_MAX).ok_or(io::ErrorKind::WouldBlock)?;
        if self.has_heard_from_replica(replica) {
            return Ok(());
        }
        heard_file.write_all(checksummed::encode_line(&replica.to_string()).as_bytes())?;
        heard_file.sync_data()?;
        self.known_senders.write().insert(replica);
        Ok(())
    }
}

/// Returns the first missing path under `state` of a data directory. Every partition needs a directory, and every group
/// in the log needs the file `CURRENT`, which names its replica and store.
pub(crate) fn first_missing_state_path(data: &Path, partitions: u32, groups: &[u32]) -> Result<Option<String>, Error> {
    for partition in 0..partitions {
        let name = format!("state/{partition}");
        let dir = data.join(&name);
        if !dir.is_dir() {
            return Ok(Some(name));
        }
        let in_log = groups.iter().any(|group| partition_of_log_group(*group) == partition);
        if in_log && GroupDir::new(dir).read_current_file()?.is_none() {
            return Ok(Some(format!("{name}/CURRENT")));
        }
    }
    Ok(None)
}

fn incomplete_directory_error(dir: &Path, missing: impl Into<String>) -> Error {
    Error::IncompleteDirectory { dir: dir.to_owned(), missing: missing.into() }
}

/// Checks the last line break and the checksum of `NODE`.
fn check_node_file(content: &str) -> Result<(), String> {
    let Some(lines) = content.strip_suffix('\n') else {
        return Err("its file NODE ends in the middle of a line".into());
    };
    let last = lines.rfind('\n').map_or(0, |at| at + 1);
    let Some(stored) = lines[last..].strip_prefix(CHECKSUM_PREFIX) else { return Ok(()) };
    let computed = format!("{:08x}", crc32fast::hash(&content.as_bytes()[..last]));
    if computed == stored {
        Ok(())
    } else {
        Err(format!("its file NODE is damaged: the stored checksum is {stored:?}, but the computed one is {computed}"))
    }
}

/// Parses `HEARD`. Returns the replicas and the length of the complete lines. A partly written last line can be
/// ignored, because a message is accepted only after its sender's line is synced.
fn parse_heard(text: &str) -> Result<(HashSet<u64>, usize), String> {
    let complete_bytes = text.rfind('\n').map_or(0, |end| end + 1);
    let replica = |line: &str| {
        let number = checksummed::verify_line(line)?.parse().map_err(|_| format!("an invalid line {line:?}"))?;
        Ok::<u64, String>(number)
    };
    let heard = text[..complete_bytes].lines().map(replica).collect::<Result<_, _>>();
    Ok((heard.map_err(|reason| format!("its file HEARD is damaged: {reason}"))?, complete_bytes))
}

/// Reads the identity files of a data directory without starting a node.
pub(crate) mod offline {
    use super::*;

    /// The owner of a data directory.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct DirectoryOwner {
        pub(crate) cluster: String,
        pub(crate) node: u64,
        pub(crate) partitions: u32,
    }

    /// Locks the directory like a node, without writing to it. Returns `None` if a node holds the lock, and
    /// `Some(None)` if there is no `LOCK` file because no node ever used the directory.
    pub(crate) fn try_lock_directory(dir: &Path) -> io::Result<Option<Option<File>>> {
        let file = match File::open(dir.join("LOCK")) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Some(None)),
            Err(e) => return Err(e),
        };
        match file.try_lock() {
            Ok(()) => Ok(Some(Some(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(e)) => Err(e),
        }
    }

    /// Parses `NODE`.
    pub(crate) fn read_node_file(dir: &Path) -> Result<DirectoryOwner, String> {
        let text =
            read_text_if_exists(&dir.join(NODE_FILE)).map_err(|e| e.to_string())?.ok_or("there is no file NODE")?;
        check_node_file(&text)?;
        let field = |name: &str| {
            let content = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            content.ok_or_else(|| format!("its file NODE has no line for {name}"))
        };
        let number =
            |name: &str| field(name)?.parse::<u64>().map_err(|_| format!("{name} in its file NODE is not a number"));
        if number("format")? != u64::from(FORMAT) {
            return Err(format!("it has format {}, but this version supports format {FORMAT}", number("format")?));
        }
        let partitions =
            u32::try_from(number("partitions")?).ok().filter(|n| (1..=crate::types::PARTITIONS_MAX).contains(n));
        let partitions = partitions.ok_or("its file NODE has an invalid number of partitions")?;
        let cluster = field("cluster")?.to_owned();
        if cluster.contains('\r') {
            return Err("its file NODE has a line break in the cluster name".into());
        }
        Ok(DirectoryOwner { cluster, node: number("node")?, partitions })
    }

    /// Checks `HEARD`. Returns the length of its torn last line in bytes, or 0.
    pub(crate) fn check_heard_file(dir: &Path) -> Result<usize, String> {
        let text = read_text_if_exists(&dir.join(HEARD_FILE)).map_err(|e| e.to_string())?.unwrap_or_default();
        parse_heard(&text).map(|(_, complete_bytes)| text.len() - complete_bytes)
    }
}

/// Checks that `content`, read from `NODE`, has every line of `ours`, the text that this node would write.
fn check_same_owner(content: &str, ours: &str) -> Result<(), String> {
    for ours in ours.lines() {
        let (name, value) = ours.split_once(' ').unwrap_or((ours, ""));
        let theirs = content
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
            .ok_or_else(|| format!("its file NODE has no line for {name}"))?;
        if theirs != value {
            let newer = name == "format" && theirs.parse::<u32>().is_ok_and(|theirs| theirs > FORMAT);
            let hint = if newer { " by a newer version" } else { "" };
            return Err(format!("it was created with {name} {theirs:?}{hint}, but this node has {name} {value:?}"));
        }
    }
    Ok(())
}

/// Returns the reason why a node must not start on `dir`, if it holds a backup or an unfinished restore. The node would
/// treat it as empty or serve incomplete data.
pub(crate) fn describe_backup_or_unfinished_restore(dir: &Path) -> Option<&'static str> {
    if dir.join(RESTORING_MARKER_FILE).exists() {
        Some("a restore into it has not finished: run `bosingakd restore` again")
    } else if dir.join(BACKUP_PARTITIONS_DIR).exists() && !dir.join("NODE").exists() {
        Some("it holds a backup: `bosingakd restore` makes a data directory from it")
    } else {
        None
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs;

    use super::*;

    /// Opens the directory like a node whose log holds `groups`, after creating the log and state directories.
    pub(crate) fn open(
        dir: &Path,
        (cluster, node, partitions): (&str, u64, u32),
        groups: &[u32],
    ) -> Result<DataDirectory, Error> {
        fs::create_dir_all(dir.join("log")).unwrap();
        fs::write(dir.join("log/segment-0000000001.log"), "").unwrap();
        for partition in 0..partitions {
            fs::create_dir_all(dir.join("state").join(partition.to_string())).unwrap();
        }
        let mut identity = DataDirectory::open(dir, cluster, node, partitions)?;
        identity.finish_opening(groups)?;
        Ok(identity)
    }

    #[test]
    fn opening_closes_the_data_to_other_users_and_keeps_a_shared_directory_open() {
        use std::os::unix::fs::PermissionsExt;
        for (before, after) in [(0o755, 0o700), (0o770, 0o700), (0o1777, 0o1777)] {
            let dir = tempfile::tempdir().unwrap();
            drop(open(dir.path(), ("berlin", 1, 4), &[]).unwrap());
            let paths = ["", "log", "state"].map(|name| dir.path().join(name));
            for (path, mode) in paths.iter().zip([before, 0o755, 0o755]) {
                fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
            }
            drop(open(dir.path(), ("berlin", 1, 4), &[]).unwrap());
            let modes = paths.map(|path| path.metadata().unwrap().permissions().mode() & 0o1777);
            assert_eq!(modes, [after, 0o700, 0o700], "{before:o}");
        }
    }

    fn open_error_text(dir: &Path, cluster: &str, node: u64, partitions: u32) -> String {
        match open(dir, (cluster, node, partitions), &[]) {
            Ok(_) => panic!("opened"),
            Err(e) => e.to_string(),
        }
    }

    #[test]
    fn a_foreign_directory_is_rejected_with_the_differing_field() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        drop(open(dir, ("berlin", 1, 4), &[]).unwrap());
        drop(open(dir, ("berlin", 1, 4), &[]).unwrap());
        assert!(open_error_text(dir, "paris", 1, 4).contains(r#"cluster "berlin""#));
        assert!(open_error_text(dir, "berlin", 2, 4).contains(r#"node "1""#));
        assert!(open_error_text(dir, "berlin", 1, 8).contains(r#"partitions "4""#));
        let newer = fs::read_to_string(dir.join(NODE_FILE)).unwrap().replace("format 1", "format 2");
        fs::write(dir.join(NODE_FILE), newer).unwrap();
        assert!(open_error_text(dir, "berlin", 1, 4).contains("newer version"));
    }

    /// Fails if `NODE` or `HEARD` is read without checking its checksums.
    #[test]
    fn every_flipped_bit_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let open = || open(dir.path(), ("berlin", 1, 4), &[]).map(drop);
        self::open(dir.path(), ("berlin", 1, 4), &[]).unwrap().record_sender_durably(12).unwrap();
        for name in [NODE_FILE, HEARD_FILE] {
            let path = dir.path().join(name);
            let original = fs::read(&path).unwrap();
            for at in 0..original.len() {
                for bit in 0..8 {
                    let mut text = original.clone();
                    text[at] ^= 1 << bit;
                    fs::write(&path, &text).unwrap();
                    // A flip that destroys a line break or the checksum prefix must be rejected or leave the values
                    // unchanged.
                    if open().is_ok() {
                        let node = offline::read_node_file(dir.path());
                        assert_eq!(
                            node.unwrap(),
                            offline::DirectoryOwner { cluster: "berlin".into(), node: 1, partitions: 4 }
                        );
                        let torn = name == HEARD_FILE && at == original.len() - 1;
                        let heard = DataDirectory::open(dir.path(), "berlin", 1, 4).unwrap().has_heard_from_replica(12);
                        assert!(heard || torn, "{name}, byte {at}, bit {bit}");
                    }
                    fs::write(&path, &original).unwrap();
                }
            }
        }
        open().unwrap();
    }

    #[test]
    fn files_without_checksums_are_read_and_a_directory_without_its_owner_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at(NODE_FILE), "format 1\nnode 1\npartitions 4\ncluster berlin\n").unwrap();
        fs::write(at(HEARD_FILE), "12\n").unwrap();
        let identity = open(dir.path(), ("berlin", 1, 4), &[]).unwrap();
        assert!(identity.has_heard_from_replica(12));
        drop(identity);
        fs::write(at(NODE_FILE), "format 1\nnode 1\npartitions 4\ncluster berlin").unwrap();
        assert!(open_error_text(dir.path(), "berlin", 1, 4).contains("middle of a line"));
        fs::remove_file(at(NODE_FILE)).unwrap();
        let unowned = open(dir.path(), ("berlin", 1, 4), &[1 << 10]).map(drop).unwrap_err();
        assert!(unowned.to_string().contains("names its owner"), "{unowned}");
        // An interrupted first start leaves an empty log.
        open(dir.path(), ("berlin", 1, 4), &[]).unwrap();
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let _held = open(dir.path(), ("berlin", 1, 4), &[]).unwrap();
        assert!(open_error_text(dir.path(), "berlin", 1, 4).contains("another process"));
    }

    #[test]
    fn known_replicas_survive_a_restart_and_a_torn_line_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let open = || DataDirectory::open(dir.path(), "berlin", 1, 4).unwrap();
        open().record_sender_durably(12).unwrap();
        fs::write(dir.path().join(HEARD_FILE), "12\n34").unwrap();
        let identity = open();
        assert!(
            identity.has_heard_from_replica(12)
                && !identity.has_heard_from_replica(3)
                && !identity.has_heard_from_replica(34)
        );
        identity.record_sender_durably(56).unwrap();
        drop(identity);
        assert!(open().has_heard_from_replica(56));
    }
}
