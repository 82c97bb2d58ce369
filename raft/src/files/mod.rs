//! Small files and directories that must survive a crash. `checksummed` adds checksums to lines of text, and `scratch`
//! provides temporary directories for fuzz targets.

pub(crate) mod checksummed;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod scratch;

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::crash;

/// Writes a small file so that a crash leaves the old content or the new.
pub fn write_atomically(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    run_blocking_io(|| write_and_rename(dir, name, content))
}

/// The name of the threads that run heartbeats and probes.
pub(crate) const RAFT_THREAD_NAME: &str = "raft";

/// Runs a call that waits for the disk. If a hung disk blocked Raft's few threads, the node could send no messages, not
/// even to hand over its leaderships. So such a thread first passes its other tasks to another thread.
pub(crate) fn run_blocking_io<T>(call: impl FnOnce() -> T) -> T {
    if std::thread::current().name() == Some(RAFT_THREAD_NAME) { tokio::task::block_in_place(call) } else { call() }
}

fn write_and_rename(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    // A crash point is a place where tests can kill the process. Only `CURRENT`, which names a replica's active store,
    // has them. Otherwise a file that is written periodically would always reach them first.
    let has_crash_points = name == "CURRENT";
    let tmp = dir.join(format!("{name}.tmp"));
    let mut file = File::create(&tmp)?;
    file.write_all(content)?;
    file.sync_all()?;
    if has_crash_points {
        crash::point("file-written");
    }
    fs::rename(&tmp, dir.join(name))?;
    if has_crash_points {
        crash::point("file-renamed");
    }
    sync_dir(dir)
}

/// Creates a directory and its missing parents, durably.
pub(crate) fn create_dir_durably(dir: &Path) -> io::Result<()> {
    let created = missing_ancestors(dir);
    fs::create_dir_all(dir)?;
    // A directory's name is stored in its parent, so sync that.
    created.iter().try_for_each(|created| {
        sync_dir(created.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new(".")))
    })
}

/// Removes all access of the group and of other users to a directory, and so to the files in it. Leaves alone a
/// directory that is meant for all users, such as `/tmp`.
pub(crate) fn restrict_dir_to_owner(dir: &Path) -> io::Result<()> {
    const GROUP_AND_OTHERS: u32 = 0o077;
    const STICKY: u32 = 0o1000;
    let mode = fs::metadata(dir)?.permissions().mode();
    if mode & GROUP_AND_OTHERS == 0 || mode & STICKY != 0 {
        return Ok(());
    }
    fs::set_permissions(dir, Permissions::from_mode(mode & !GROUP_AND_OTHERS))
}

/// Returns `dir` and its ancestors that do not exist, outermost first.
fn missing_ancestors(dir: &Path) -> Vec<&Path> {
    let mut missing: Vec<&Path> = dir.ancestors().take_while(|dir| *dir != Path::new("") && !dir.exists()).collect();
    missing.reverse();
    missing
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Reads a text file, or returns `None` if it does not exist. Invalid UTF-8 is replaced and then fails like any other
/// bad content.
pub(crate) fn read_text_if_exists(path: &Path) -> io::Result<Option<String>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a new parent directory is not synced. A power failure could then lose it with all its content.
    #[test]
    fn every_new_directory_is_made_durable() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        assert_eq!(missing_ancestors(&at("a/b/c")), [at("a"), at("a/b"), at("a/b/c")]);
        create_dir_durably(&at("a/b/c")).unwrap();
        assert!(at("a/b/c").is_dir() && missing_ancestors(&at("a/b/c")).is_empty());
        assert_eq!(missing_ancestors(Path::new("no-such/b")), [Path::new("no-such"), Path::new("no-such/b")]);
    }
}
