//! Errors of the node's log.

use std::io;
use std::path::PathBuf;

/// Why the log cannot be opened, or why it stopped.
///
/// None of these can be fixed by a retry within the process. They need an operator, a newer version or a restart.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A read, write, sync, rename or removal failed.
    #[error("log: {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },

    /// Durable records cannot be read back. Starting anyway would lose acknowledged entries, so the node does not
    /// start. Replace the node or restore its disk.
    #[error("log: {} is damaged at offset {offset}: {reason}", path.display())]
    Corrupt {
        /// The segment.
        path: PathBuf,
        /// Byte offset of the first bad record.
        offset: u64,
        reason: String,
    },

    /// The segments are readable, but entries that they must contain are missing.
    #[error("log: group {group_id} is missing entry {index} (purged up to {purged:?}, last {last:?})")]
    MissingEntry {
        /// The id of the Raft group in the log.
        group_id: u32,
        /// The first missing index.
        index: u64,
        /// The last purged index.
        purged: Option<u64>,
        /// The last index of the group.
        last: Option<u64>,
    },

    /// There is a gap in the sequence of segment files.
    #[error("log: segment {seq} is missing from {}, although later segments exist", dir.display())]
    MissingSegment {
        dir: PathBuf,
        /// The first missing sequence number.
        seq: u32,
    },

    /// A segment was written by a newer version.
    #[error("log: {} has format {found}, but this version supports formats up to {known}: start the node with a newer version", path.display())]
    NewerFormat {
        path: PathBuf,
        found: u32,
        /// The newest format this program reads.
        known: u32,
    },

    /// Another process has the directory open.
    #[error("log: {} is in use by another process", dir.display())]
    InUse { dir: PathBuf },

    /// A setting is out of range.
    #[error("log: {field} is {value}, must be {min} to {max}")]
    Config {
        /// Field of [`LogConfig`](crate::log::LogConfig).
        field: &'static str,
        value: u64,
        min: u64,
        max: u64,
    },

    /// The log was closed and its writer thread has ended.
    #[error("log: closed")]
    Closed,
}

impl Error {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
        let path = path.into();
        move |source| Error::Io { action, path, source }
    }
}
