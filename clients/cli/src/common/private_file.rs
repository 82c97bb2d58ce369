//! Files with payloads or personal data, which only their owner may read.
//!
//! The process keeps its umask, because the commands of `executor run` would inherit another one.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FileType, Mode};

/// Returns the options to open a file for writing. If they create it, it is private.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

/// Creates or replaces a file.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = options().create(true).truncate(true).open(path)?;
    restrict_to_owner(&file);
    file.write_all(content)
}

/// Creates a directory and its missing parents.
pub fn create_dir_all(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Removes the access of other users to a file or a directory that this program has not created.
///
/// A terminal, a pipe or a device stays as it is. So does a file of another owner, or on a file system without
/// permissions, because the user has chosen that place and cannot change it either.
pub fn restrict_to_owner(file: impl AsFd) {
    let Ok(status) = rustix::fs::fstat(&file) else { return };
    if matches!(FileType::from_raw_mode(status.st_mode), FileType::RegularFile | FileType::Directory) {
        let _ = rustix::fs::fchmod(&file, Mode::from_raw_mode(status.st_mode) & Mode::RWXU);
    }
}
