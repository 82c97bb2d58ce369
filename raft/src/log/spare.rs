//! Preallocated files for future segments (files of the log), created in the background or recycled from old segments.
//!
//! Creating a file takes processor time, and slows the syncs of the log. So it is done ahead of time while the log is
//! quiet, and under load only when half of the current segment is used.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::Duration;

use super::io::{LogFile, LogIo};
use super::recover::SPARE_PREFIX;
use super::segment::Segment;
use crate::error::log::Error;

/// The log is quiet if it grows by less than [`QUIET_BYTES`] in this time.
const QUIET_FOR: Duration = Duration::from_millis(200);
const QUIET_BYTES: u64 = 64 << 10;

/// An unused file, open, and its path.
pub type SpareFile = (PathBuf, Box<dyn LogFile>);

/// At most one ready file, and one that is being created.
pub struct SpareFiles {
    io: Arc<dyn LogIo>,
    dir: PathBuf,
    file_bytes: u64,
    ready: Option<SpareFile>,
    task: Option<SpareFileTask>,
    /// The number in the name of the newest spare file.
    last_file_number: u64,
}

/// A thread that creates a file when the log is quiet.
struct SpareFileTask {
    thread: JoinHandle<io::Result<SpareFile>>,
    /// The used bytes of the current segment.
    segment_used_bytes: Arc<AtomicU64>,
    /// Ends the thread's wait. Dropping it cancels a creation that has not begun.
    create_now: SyncSender<()>,
}

impl SpareFiles {
    /// Creates a supply of files of `bytes` bytes. `ready` is a file found during recovery.
    pub fn new(io: Arc<dyn LogIo>, dir: &Path, bytes: u64, ready: Option<SpareFile>) -> SpareFiles {
        SpareFiles { io, dir: dir.to_owned(), file_bytes: bytes, ready, task: None, last_file_number: 0 }
    }

    /// Starts to create the next file when a quarter of the segment is used, and stops waiting for a quiet log at half.
    /// Call it after each write.
    pub fn prepare_next_if_due(&mut self, segment_used_bytes: u64, segment_bytes: u64) {
        if segment_used_bytes > segment_bytes / 4 && self.ready.is_none() && self.task.is_none() {
            // If the thread cannot start, `take_or_create` creates the file.
            self.task = self.spawn_creation_thread().ok();
        }
        if let Some(task) = &self.task {
            task.segment_used_bytes.store(segment_used_bytes, Ordering::Relaxed);
            if segment_used_bytes > segment_bytes / 2 {
                let _ = task.create_now.try_send(());
            }
        }
    }

    fn spawn_creation_thread(&mut self) -> io::Result<SpareFileTask> {
        let io = self.io.clone();
        let path = self.unused_path();
        let bytes = self.file_bytes;
        let used = Arc::new(AtomicU64::new(0));
        let (create_now, create_now_signal) = mpsc::sync_channel(1);
        let used_bytes = used.clone();
        let create_file = move || {
            wait_until_quiet(|| used_bytes.load(Ordering::Relaxed), &create_now_signal)?;
            io.create_zero_filled(&path, bytes).map(|file| (path, file))
        };
        let thread = std::thread::Builder::new().name("log-spare".to_owned()).spawn(create_file)?;
        Ok(SpareFileTask { thread, segment_used_bytes: used, create_now })
    }

    /// Returns a spare file, and creates one if necessary.
    pub fn take_or_create(&mut self) -> Result<SpareFile, Error> {
        if let Some(spare) = self.ready.take() {
            return Ok(spare);
        }
        if let Some(SpareFileTask { thread, create_now, .. }) = self.task.take() {
            let _ = create_now.try_send(());
            if let Ok(Ok(spare)) = thread.join() {
                return Ok(spare);
            }
        }
        let path = self.unused_path();
        let file = self.io.create_zero_filled(&path, self.file_bytes).map_err(Error::io("create", &path))?;
        Ok((path, file))
    }

    /// Removes a segment from the log and keeps its file as a spare. Its old records cannot pass as valid, because each
    /// segment has its own checksum seed.
    pub fn recycle(&mut self, segment: Segment) -> Result<(), Error> {
        if self.ready.is_some() || segment.file_bytes != self.file_bytes {
            return self.delete_file(&segment.path);
        }
        let path = self.unused_path();
        self.io.rename(&segment.path, &path).map_err(Error::io("rename", &segment.path))?;
        self.io.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))?;
        self.ready = Some((path, segment.file));
        Ok(())
    }

    /// Makes `new_file` the next file, and deletes the ready one, which may hold old records.
    pub fn replace_next_segment_file(&mut self, new_file: &Path) -> Result<(), Error> {
        let file = self.io.open(new_file).map_err(Error::io("open", new_file))?;
        match self.ready.replace((new_file.to_owned(), file)) {
            Some((path, _)) => self.delete_file(&path),
            None => Ok(()),
        }
    }

    /// Deletes a segment and syncs the directory, because segments must disappear in order.
    pub fn delete_file(&self, path: &Path) -> Result<(), Error> {
        self.io.remove(path).map_err(Error::io("remove", path))?;
        self.io.sync_dir(&self.dir).map_err(Error::io("sync", &self.dir))
    }

    fn unused_path(&mut self) -> PathBuf {
        loop {
            self.last_file_number += 1;
            let path = self.dir.join(format!("{SPARE_PREFIX}{}", self.last_file_number));
            if self.ready.as_ref().is_none_or(|(ready, _)| *ready != path) {
                return path;
            }
        }
    }
}

impl Drop for SpareFiles {
    fn drop(&mut self) {
        // Finish creating the file before another process can lock the directory.
        if let Some(SpareFileTask { thread, create_now, .. }) = self.task.take() {
            drop(create_now);
            drop(thread.join());
        }
    }
}

/// Waits until the `used` bytes of the segment hardly change, or until `create_now_signal` arrives. Fails if it is
/// cancelled.
fn wait_until_quiet(mut used: impl FnMut() -> u64, create_now_signal: &Receiver<()>) -> io::Result<()> {
    let mut before = used();
    loop {
        match create_now_signal.recv_timeout(QUIET_FOR) {
            Ok(()) => return Ok(()),
            Err(RecvTimeoutError::Disconnected) => return Err(io::ErrorKind::Interrupted.into()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = used();
        if now.abs_diff(std::mem::replace(&mut before, now)) < QUIET_BYTES {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::io::FileIo;
    use super::*;

    #[test]
    fn a_quiet_log_gets_its_next_file_after_a_quarter_of_the_segment() {
        let dir = tempfile::tempdir().unwrap();
        let mut spares = SpareFiles::new(Arc::new(FileIo), dir.path(), 4_096, None);
        spares.prepare_next_if_due(1_024, 4_096);
        assert!(spares.task.is_none());
        spares.prepare_next_if_due(1_025, 4_096);
        let SpareFileTask { thread, create_now: _hurry, .. } = spares.task.take().unwrap();
        let (path, _) = thread.join().unwrap().unwrap();
        assert_eq!(path.metadata().unwrap().len(), 4_096);
    }

    #[test]
    fn a_busy_log_postpones_the_file_until_it_is_needed() {
        let (hurry, hurry_signal) = mpsc::sync_channel(1);
        let mut looks: u64 = 0;
        let growing = || {
            looks += 1;
            if looks == 3 {
                hurry.send(()).unwrap();
            }
            looks * QUIET_BYTES
        };
        wait_until_quiet(growing, &hurry_signal).unwrap();
        assert_eq!(looks, 3);
        drop(hurry);
        assert!(wait_until_quiet(|| 0, &hurry_signal).is_err());
    }
}
