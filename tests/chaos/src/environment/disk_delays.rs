//! Slows down or hangs the disk of a running node, through a preloaded library.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::environment::os;

/// The delay of a call that returns only when the delays are reset.
pub const FOREVER_MS: u64 = u64::MAX;

/// The time that is added to each call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delays {
    pub sync_ms: u64,
    pub write_ms: u64,
}

/// The control of one disk's delays.
#[derive(Debug)]
pub struct DiskDelays {
    library: PathBuf,
    file: PathBuf,
    device: u64,
}

impl DiskDelays {
    /// Prepares delays for the file system of `mounted`, with its own files in `directory`. Needs a C compiler.
    pub fn new(directory: &Path, mounted: &Path) -> io::Result<DiskDelays> {
        let library = os::compile_library(directory, include_str!("../../shim/disk.c"))?;
        let file = directory.join("disk-delays");
        File::create(&file)?;
        let delays = DiskDelays { library, file, device: mounted.metadata()?.dev() };
        delays.set(Delays::default())?;
        Ok(delays)
    }

    /// Changes the delays, also for calls that are waiting.
    pub fn set(&self, delays: Delays) -> io::Result<()> {
        let fields = [self.device, delays.sync_ms, delays.write_ms].map(u64::to_ne_bytes);
        File::options().write(true).open(&self.file)?.write_all_at(fields.as_flattened(), 0)
    }

    /// Returns the environment variables that subject a process to the delays.
    #[must_use]
    pub fn environment(&self) -> Vec<(String, String)> {
        let variables = [("LD_PRELOAD", &self.library), ("BOSINGAK_CHAOS_DISK", &self.file)];
        variables.map(|(name, path)| (name.to_owned(), path.display().to_string())).into()
    }
}
