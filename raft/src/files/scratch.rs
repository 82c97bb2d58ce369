//! Temporary directories for the fuzz targets.

use std::path::{Path, PathBuf};

/// A directory for one input, on tmpfs if available. Deleted on drop.
pub(crate) struct ScratchDir(PathBuf);

impl ScratchDir {
    /// Creates the directory. `name` separates the targets of one process.
    pub(crate) fn new(name: &str) -> ScratchDir {
        let tmpfs = Path::new("/dev/shm");
        let parent = if tmpfs.is_dir() { tmpfs.to_owned() } else { std::env::temp_dir() };
        let dir = parent.join(format!("bosingak-fuzz-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("a directory can be made");
        ScratchDir(dir)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).expect("what was made can be removed");
    }
}
