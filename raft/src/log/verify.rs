//! Checks the log of a stopped node. It reads the log like recovery does, but writes nothing.

use std::any::Any;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::frame::{self, FRAME_HEAD_BYTES, RecordKind};
use super::io::{LogFile, LogIo};
use super::marks::GroupMarks;
use super::recover::{self, Replay};
use super::segment::{self, PREAMBLE_BYTES, Segment};
use super::{Entry, LogId};
use crate::error::log::Error;

/// The result of checking a log.
#[derive(Debug, Default)]
pub struct LogReport {
    pub segments: usize,
    pub records: u64,
    /// The state of every group, or `None` if the log is damaged.
    pub groups: Option<BTreeMap<u32, GroupSummary>>,
    /// The file, offset and length of a torn last write, which recovery would cut off.
    pub torn_write: Option<(PathBuf, u64, u64)>,
    /// The first damage in each segment. Record boundaries after it are unknown.
    pub damage: Vec<Error>,
}

/// The state of a group in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// The last purged index, or 0.
    pub purged_index: u64,
}

/// Reads entries from the log of a stopped node.
pub struct OfflineLogReader {
    segments: Vec<Segment>,
    replay: Replay,
}

impl OfflineLogReader {
    /// Reads the log in `dir`; fails at the first damage.
    pub fn open(dir: &Path) -> Result<OfflineLogReader, Error> {
        replay(dir, &ReadOnlyIo.list_or_create_dir(dir).map_err(Error::io("list", dir))?, &mut LogReport::default())
    }

    /// Returns the id of a group's last entry.
    pub fn last_log_id(&self, group_id: u32) -> Option<LogId> {
        // Each group has a pair: its marks (vote and log positions), and the locations of its entries.
        self.replay.groups.get(&group_id)?.0.last_log_id
    }

    /// Reads one entry of a group.
    pub fn read_entry(&self, group_id: u32, index: u64) -> io::Result<Entry> {
        let missing = || io::Error::other("the entry is not in the log");
        let location =
            self.replay.groups.get(&group_id).and_then(|(_, locations)| locations.get(index)).ok_or_else(missing)?;
        let segment = self.segments.iter().find(|segment| segment.seq == location.segment_seq).ok_or_else(missing)?;
        frame::decode_entry(segment.read_record_body(group_id, location)?).map_err(io::Error::other)
    }
}

/// Checks every segment in `dir`. An unreadable segment counts as damaged.
pub fn check_log(dir: &Path) -> io::Result<LogReport> {
    let mut report = LogReport::default();
    let names = ReadOnlyIo.list_or_create_dir(dir)?;
    let mut segment_numbers: Vec<u32> = names.iter().filter_map(|name| segment::parse_file_name(name)).collect();
    segment_numbers.sort_unstable();
    report.segments = segment_numbers.len();
    match replay(dir, &names, &mut report) {
        Ok(OfflineLogReader { replay, .. }) => {
            // A group's marks are its vote and log positions. Groups that have none are left out.
            let purged = |marks: &GroupMarks| marks.purged.map_or(0, |id| id.index);
            let groups = replay.groups.iter().filter(|(_, (marks, _))| *marks != GroupMarks::default());
            report.groups = Some(
                groups
                    .map(|(group_id, (marks, _))| (*group_id, GroupSummary { purged_index: purged(marks) }))
                    .collect(),
            );
        }
        Err(first) => {
            let reported_path = error_path(&first).map(Path::to_owned);
            report.damage.push(first);
            // Look for damage in the other segments, although checks across segments are no longer possible.
            check_segments_separately(dir, &segment_numbers, reported_path.as_deref(), &mut report);
        }
    }
    Ok(report)
}

fn replay(dir: &Path, names: &[PathBuf], report: &mut LogReport) -> Result<OfflineLogReader, Error> {
    let segments = recover::open_segments(&ReadOnlyIo, dir, names)?;
    let mut replay = Replay::new(segments.iter().map(|segment| segment.file_bytes).sum());
    for (at, segment) in segments.iter().enumerate() {
        // The next segment records where this one ends. `None` means that this is the last segment.
        let recorded_end = segments.get(at + 1).map(|next| next.previous_segment_end);
        let content = replay.replay_segment(segment, recorded_end)?;
        report.records += check_records(segment, &content.bytes[..content.end_offset])?;
        if recorded_end.is_none() && content.torn_bytes() > 0 {
            report.torn_write = Some((segment.path.clone(), content.end_offset as u64, content.torn_bytes() as u64));
        }
    }
    replay.check_no_entry_missing()?;
    Ok(OfflineLogReader { segments, replay })
}

/// Decodes the entries' payloads, which replay skips. Returns the number of records.
fn check_records(segment: &Segment, bytes: &[u8]) -> Result<u64, Error> {
    let mut records = 0;
    let mut at = PREAMBLE_BYTES as usize;
    while at < bytes.len() {
        let corrupt = |reason: String| Error::Corrupt { path: segment.path.clone(), offset: at as u64, reason };
        let frame = frame::parse(&bytes[at..], &segment.checksum_seed).map_err(|reason| corrupt(reason.to_owned()))?;
        // A `Rewrite` is a copy of an entry, made so that the segment with its first record can be deleted.
        if frame.kind == RecordKind::Entry as u8 || frame.kind == RecordKind::Rewrite as u8 {
            frame::decode_entry(Bytes::copy_from_slice(frame.body)).map_err(corrupt)?;
        }
        records += 1;
        at += FRAME_HEAD_BYTES + frame.body.len();
    }
    Ok(records)
}

/// Checks each segment separately, except the one that was already reported.
fn check_segments_separately(
    dir: &Path,
    segment_numbers: &[u32],
    reported_path: Option<&Path>,
    report: &mut LogReport,
) {
    let mut end_recorded_by_next: Option<u64> = None;
    let opened: Vec<_> = segment_numbers.iter().map(|seq| Segment::open(&ReadOnlyIo, dir, *seq)).collect();
    let total_file_bytes = opened.iter().flatten().map(|segment| segment.file_bytes).sum();
    for (position, segment) in opened.into_iter().enumerate().rev() {
        let recorded_end = end_recorded_by_next.take();
        let is_last = position + 1 == segment_numbers.len();
        match segment {
            Ok(segment) => {
                end_recorded_by_next = Some(segment.previous_segment_end);
                if reported_path == Some(&segment.path) || (recorded_end.is_none() && !is_last) {
                    continue;
                }
                // Replay it as the first segment of a log, so that earlier segments do not matter.
                if let Err(error) = Replay::new(total_file_bytes).replay_segment(&segment, recorded_end) {
                    report.damage.push(error);
                }
            }
            Err(error) if error_path(&error) != reported_path => report.damage.push(error),
            Err(_) => {}
        }
    }
}

/// Returns the path that an error refers to.
pub fn error_path(error: &Error) -> Option<&Path> {
    match error {
        Error::Io { path, .. } | Error::Corrupt { path, .. } | Error::NewerFormat { path, .. } => Some(path),
        Error::MissingSegment { dir, .. } | Error::InUse { dir } => Some(dir),
        Error::MissingEntry { .. } | Error::Config { .. } | Error::Closed => None,
    }
}

/// A [`LogIo`] that rejects writes.
#[derive(Clone, Copy, Debug)]
struct ReadOnlyIo;

fn read_only_error<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl LogIo for ReadOnlyIo {
    fn create_zero_filled(&self, _: &Path, _: u64) -> io::Result<Box<dyn LogFile>> {
        read_only_error()
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn LogFile>> {
        Ok(Box::new(File::open(path)?))
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn list_or_create_dir(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        std::fs::read_dir(dir)?.map(|entry| entry.map(|e| e.file_name().into())).collect()
    }

    fn try_lock_dir(&self, _: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        read_only_error()
    }
}
