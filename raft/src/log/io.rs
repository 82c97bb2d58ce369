//! The file operations of the log, behind traits so that tests can inject failures and benchmarks can add latency.

use std::any::Any;
use std::fmt;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file system operations that the log needs.
pub trait LogIo: fmt::Debug + Send + Sync + 'static {
    /// Creates a file of `bytes` zeros. Its blocks are allocated and written, so later data syncs write no metadata.
    /// The file is durable on return, except for its directory entry.
    fn create_zero_filled(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn LogFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn LogFile>>;

    /// Renames a file within one directory, replacing any file with the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Lists the file names in `dir`, and creates `dir` if it does not exist.
    fn list_or_create_dir(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    /// Locks the directory until the result is dropped. Returns `None` if another process holds the lock.
    fn try_lock_dir(&self, dir: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>>;
}

/// An open file of a [`LogIo`].
pub trait LogFile: fmt::Debug + Send + Sync + 'static {
    /// Returns the length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buf` from `offset`, or fails.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `buf` at `offset`. After an error any part of it may have been written.
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;

    /// Makes all earlier writes durable. After an error their state is unknown, and the call must not be retried: the
    /// kernel may have dropped the pages and report success the second time.
    fn sync(&self) -> io::Result<()>;
}

/// Real files.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileIo;

const ZEROS: &[u8] = &[0; 1 << 20];

impl LogIo for FileIo {
    fn create_zero_filled(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn LogFile>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        // Sync every MiB. Otherwise the log's next sync could wait for 64 MiB of dirty pages.
        let mut offset = 0;
        while offset < bytes {
            let chunk_bytes = ZEROS.len().min(usize::try_from(bytes - offset).unwrap_or(usize::MAX));
            FileExt::write_all_at(&file, &ZEROS[..chunk_bytes], offset)?;
            file.sync_data()?;
            offset += chunk_bytes as u64;
        }
        file.sync_all()?;
        Ok(Box::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn LogFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn list_or_create_dir(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        crate::files::create_dir_durably(dir)?;
        std::fs::read_dir(dir)?.map(|entry| entry.map(|e| e.file_name().into())).collect()
    }

    fn try_lock_dir(&self, dir: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(dir.join("LOCK"))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(e)) => Err(e),
        }
    }
}

impl LogFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, buf, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// A [`LogIo`] over the real files, which changes only how an open file behaves.
pub trait FileWrappingIo: fmt::Debug + Send + Sync + 'static {
    fn wrap(&self, file: Box<dyn LogFile>) -> Box<dyn LogFile>;
}

impl<W: FileWrappingIo> LogIo for W {
    fn create_zero_filled(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn LogFile>> {
        Ok(self.wrap(FileIo.create_zero_filled(path, bytes)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn LogFile>> {
        Ok(self.wrap(FileIo.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        FileIo.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        FileIo.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        FileIo.sync_dir(dir)
    }

    fn list_or_create_dir(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        FileIo.list_or_create_dir(dir)
    }

    fn try_lock_dir(&self, dir: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        FileIo.try_lock_dir(dir)
    }
}

/// Adds this delay to every sync of a log file, to simulate a slow disk in benchmarks.
#[derive(Debug)]
pub struct SlowSyncIo(pub Duration);

impl FileWrappingIo for SlowSyncIo {
    fn wrap(&self, file: Box<dyn LogFile>) -> Box<dyn LogFile> {
        Box::new(SlowFile { inner: file, delay: self.0 })
    }
}

#[derive(Debug)]
struct SlowFile {
    inner: Box<dyn LogFile>,
    delay: Duration,
}

impl LogFile for SlowFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.inner.write_all_at(buf, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()?;
        std::thread::sleep(self.delay);
        Ok(())
    }
}
