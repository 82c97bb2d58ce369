//! A separate disk for each node: an ext4 image file that can lose power or fill up.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::environment::os;

/// The size of a disk that is quick to fill. The file is sparse, and a node uses about 300 MiB of it.
pub const SMALL_BYTES: u64 = 1 << 30;
/// The size of a disk for a node with the default storage settings.
pub const LARGE_BYTES: u64 = 8 << 30;
/// The size of each write that fills a disk.
const CHUNK: usize = 1 << 20;

/// One mounted disk. Dropping it unmounts it.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mounted: PathBuf,
}

impl Disk {
    /// Creates and mounts the disk `name` in `directory`. Fails if the platform does not allow it.
    pub fn make(directory: &Path, name: &str, bytes: u64) -> io::Result<Disk> {
        let (image, mounted) = (directory.join(format!("{name}.ext4")), directory.join(name));
        File::create(&image)?.set_len(bytes)?;
        std::fs::create_dir(&mounted)?;
        os::command("mkfs.ext4", &["-q", "-F", "-E", "lazy_itable_init=1", &image.to_string_lossy()])?;
        let disk = Disk { image, mounted };
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&self) -> io::Result<()> {
        os::command("mount", &["-o", "loop", &self.image.to_string_lossy(), &self.mounted.to_string_lossy()]).map(drop)
    }

    fn unmount(&self) -> io::Result<()> {
        os::command("umount", &[&*self.mounted.to_string_lossy()]).map(drop)
    }

    #[must_use]
    pub fn mount_point(&self) -> &Path {
        &self.mounted
    }

    /// Returns the node's data directory on this disk.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.mounted.join("data")
    }

    /// Discards all unsynced writes. The process that uses the disk must be suspended, and must be killed before
    /// [`Self::restore`].
    pub fn cut_power(&self) -> io::Result<()> {
        os::cut_power(&self.mounted)
    }

    /// Mounts the disk again after a power cut. Fails if a process still uses it, or if ext4 cannot recover.
    pub fn restore(&self) -> io::Result<()> {
        self.unmount()?;
        self.mount()
    }

    /// Deletes the data directory. The node must not be running.
    pub fn wipe(&self) -> io::Result<()> {
        std::fs::remove_dir_all(self.data())
    }

    fn filler(&self) -> PathBuf {
        self.mounted.join("filler")
    }

    /// Writes a filler file until the disk is full.
    pub fn fill(&self) -> io::Result<()> {
        let mut filler = File::create(self.filler())?;
        let chunk = vec![0xb5; CHUNK];
        loop {
            match filler.write_all(&chunk) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Deletes the filler file.
    pub fn empty(&self) -> io::Result<()> {
        std::fs::remove_file(self.filler())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            eprintln!("{} is still mounted: {error}", self.mounted.display());
        }
    }
}

/// Writes `rubbish` after the last record of the newest log segment, like a write that a crash has torn. The node must
/// not be running.
pub fn tear_tail(data: &Path, rubbish: &[u8]) -> io::Result<()> {
    use std::os::unix::fs::FileExt;
    let newest = newest_segment(&data.join("log"))?;
    let file = File::options().read(true).write(true).open(&newest)?;
    let bytes = std::fs::read(&newest)?;
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    // Leave a gap, because the last frame may end in a number whose high bytes are zero.
    let at = (end + 8).min(bytes.len().saturating_sub(rubbish.len()));
    file.write_all_at(rubbish, at as u64)?;
    file.sync_all()
}

fn newest_segment(log: &Path) -> io::Result<PathBuf> {
    let mut segments: Vec<PathBuf> = std::fs::read_dir(log)?.filter_map(|entry| Some(entry.ok()?.path())).collect();
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.sort();
    segments.pop().ok_or_else(|| io::Error::other(format!("no segment in {}", log.display())))
}
