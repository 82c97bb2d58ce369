//! Recovery: reads the log's files (*segments*) at startup to find each group's entries and *marks* (its vote and log
//! positions), and the end of the log. A *torn* write is one that a crash left incomplete.
//!
//! An unreadable record counts as a torn write only if it is in the last segment and no later record shows that it was
//! durable. Anything else is corruption, and the node must not start with a shorter log than it acknowledged.
//!
//! One case cannot be detected: corruption inside the very last write, if the process was killed before another write
//! or a clean shutdown recorded that it was durable.
//!
//! Each write begins with a batch record, which holds the offset that was durable before it:
//!
//! ```text
//! offset 100                200
//! | batch(100) A1 ??? |     zeros                torn: the log ends after A1
//! | batch(100) A1 ??? |     batch(200) A3 |      corrupt: the unreadable record had been synced
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::frame::{self, FRAME_HEAD_BYTES, Record};
use super::group::EntryLocations;
use super::io::LogIo;
use super::marks::GroupMarks;
use super::segment::{self, PREAMBLE_BYTES, RecordLocation, Segment};
use super::spare::SpareFile;
use crate::error::log::Error;

/// File name prefix of files that may become segments.
pub const SPARE_PREFIX: &str = "spare-";

/// The result of recovery.
pub struct RecoveredLog {
    /// Oldest first; empty in a new directory.
    pub segments: Vec<Segment>,
    /// The offset in the last segment at which writing continues. Everything before it is durable.
    pub end_offset: u64,
    /// The marks and entry locations of every group.
    pub groups: BTreeMap<u32, (GroupMarks, EntryLocations)>,
    /// A file of the right size that may become a segment.
    pub spare: Option<SpareFile>,
}

/// Reads the log in `dir` and makes what it found durable.
pub fn recover(io: &dyn LogIo, dir: &Path, segment_bytes: u64) -> Result<RecoveredLog, Error> {
    let names = io.list_or_create_dir(dir).map_err(Error::io("list", dir))?;
    let segments = open_segments(io, dir, &names)?;
    let mut replay = Replay::new(segments.iter().map(|segment| segment.file_bytes).sum());
    let mut end = 0;
    for (at, segment) in segments.iter().enumerate() {
        let recorded_end = segments.get(at + 1).map(|next| next.previous_segment_end);
        let content = replay.replay_segment(segment, recorded_end)?;
        if recorded_end.is_none() {
            repair_tail(segment, &content)?;
        }
        end = content.end_offset as u64;
    }
    replay.check_no_entry_missing()?;
    let spare = reuse_spares(io, dir, &names, segment_bytes)?;
    Ok(RecoveredLog { segments, end_offset: end, groups: replay.groups, spare })
}

/// Opens every segment among `names`, oldest first. Fails if their sequence has a gap.
pub fn open_segments(io: &dyn LogIo, dir: &Path, names: &[PathBuf]) -> Result<Vec<Segment>, Error> {
    let mut seqs: Vec<u32> = names.iter().filter_map(|name| segment::parse_file_name(name)).collect();
    seqs.sort_unstable();
    if let Some(gap) = seqs.windows(2).find(|pair| pair[1] != pair[0] + 1) {
        return Err(Error::MissingSegment { dir: dir.to_owned(), seq: gap[0] + 1 });
    }
    seqs.iter().map(|seq| Segment::open(io, dir, *seq)).collect()
}

/// Keeps one spare file of the right size, removes the others.
fn reuse_spares(io: &dyn LogIo, dir: &Path, names: &[PathBuf], segment_bytes: u64) -> Result<Option<SpareFile>, Error> {
    let mut reused = None;
    for name in names.iter().filter(|name| name.to_string_lossy().starts_with(SPARE_PREFIX)) {
        let path = dir.join(name);
        let file = io.open(&path).map_err(Error::io("open", &path))?;
        if reused.is_none() && file.size().map_err(Error::io("read size of", &path))? == segment_bytes {
            reused = Some((path, file));
        } else {
            io.remove(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(reused)
}

/// The state built by replaying segments, oldest first.
pub struct Replay {
    /// The marks and entry locations of every group, by group id.
    pub groups: BTreeMap<u32, (GroupMarks, EntryLocations)>,
    has_first_header: bool,
    /// The most entries that could fit in the segments.
    entries_max: u64,
}

/// A segment that was read.
pub struct SegmentContent {
    /// The content, up to the end that the next segment records, if there is one.
    pub bytes: Vec<u8>,
    /// The highest offset that a batch record reports as durable.
    pub durable_offset: usize,
    /// The offset after the last valid record.
    pub end_offset: usize,
}

impl SegmentContent {
    /// Returns the length of the torn write after `end_offset`, or 0.
    pub fn torn_bytes(&self) -> usize {
        const ZEROS: [u8; 4096] = [0; 4096];
        // Most of the last segment is preallocated zeros. Comparing whole blocks is fast in every build profile.
        let mut rest = &self.bytes[self.end_offset..];
        while let Some(before) = rest.strip_suffix(&ZEROS) {
            rest = before;
        }
        rest.iter().rposition(|b| *b != 0).map_or(0, |last| last + 1)
    }
}

impl Replay {
    /// Starts a replay of segments with a total size of `bytes`.
    pub fn new(bytes: u64) -> Replay {
        Replay { groups: BTreeMap::new(), has_first_header: false, entries_max: bytes / FRAME_HEAD_BYTES as u64 }
    }

    /// Checks that every live entry was found.
    pub fn check_no_entry_missing(&self) -> Result<(), Error> {
        for (group_id, (marks, locations)) in &self.groups {
            // Entries that the first header lists stay `UNWRITTEN` until the replay finds a record of them.
            let missing = |i: &u64| locations.get(*i).is_none_or(|location| location == RecordLocation::UNWRITTEN);
            if let Some(index) = (marks.first_index..marks.next_index()).find(missing) {
                let purged = marks.purged.map(|id| id.index);
                let last = marks.last_log_id.map(|id| id.index);
                return Err(Error::MissingEntry { group_id: *group_id, index, purged, last });
            }
        }
        Ok(())
    }

    /// Replays one segment: a fixed preamble, a header record with the marks of all groups, and then the other records.
    /// `recorded_end` is its end as recorded by the next segment, or `None` for the last segment.
    pub fn replay_segment(&mut self, segment: &Segment, recorded_end: Option<u64>) -> Result<SegmentContent, Error> {
        let corrupt = |offset: usize, reason: String| {
            Err(Error::Corrupt { path: segment.path.clone(), offset: offset as u64, reason })
        };
        if recorded_end.is_some_and(|end| end > segment.file_bytes) {
            return corrupt(0, "the file is shorter than the end recorded in the next segment".to_owned());
        }
        if recorded_end.is_some_and(|end| end <= PREAMBLE_BYTES) {
            return corrupt(0, "the end recorded in the next segment lies before this one's header".to_owned());
        }
        let mut bytes = vec![0; recorded_end.unwrap_or(segment.file_bytes) as usize];
        segment.file.read_exact_at(&mut bytes, 0).map_err(Error::io("read", &segment.path))?;

        let mut at = PREAMBLE_BYTES as usize;
        let mut durable_offset = PREAMBLE_BYTES;
        while at < bytes.len() {
            let frame = match frame::parse(&bytes[at..], &segment.checksum_seed) {
                Ok(frame) => frame,
                Err(_) if self.is_torn_end(segment, recorded_end, &bytes, at) => break,
                Err(reason) => return corrupt(at, reason.to_owned()),
            };
            let location = RecordLocation { segment_seq: segment.seq, offset: at as u32, bytes: frame.size() as u32 };
            let is_header = at as u64 == PREAMBLE_BYTES;
            let record = Record::decode(&frame);
            if let Err(reason) = record
                .and_then(|record| self.replay_record(frame.group_id, record, location, is_header, &mut durable_offset))
            {
                return corrupt(at, reason);
            }
            at += frame.size();
        }
        self.has_first_header = true;
        Ok(SegmentContent { bytes, durable_offset: durable_offset as usize, end_offset: at })
    }

    fn is_torn_end(&self, segment: &Segment, recorded_end: Option<u64>, bytes: &[u8], at: usize) -> bool {
        recorded_end.is_none()
            && at as u64 > PREAMBLE_BYTES
            && !frame::later_batch_proves_durable(bytes, at, &segment.checksum_seed)
    }

    fn replay_record(
        &mut self,
        group_id: u32,
        record: Record,
        location: RecordLocation,
        is_header: bool,
        durable_offset: &mut u64,
    ) -> Result<(), String> {
        match record {
            Record::Header(groups) if is_header => return self.replay_header(groups),
            Record::Header(_) => return Err("unexpected header in the middle of the segment".to_owned()),
            _ if is_header => return Err("no header".to_owned()),
            Record::Batch(durable_before_batch) => {
                *durable_offset = (*durable_offset).max(durable_before_batch);
                return Ok(());
            }
            Record::RemoveGroup => {
                self.groups.remove(&group_id);
                return Ok(());
            }
            _ => {}
        }
        let (marks, locations) = self.groups.entry(group_id).or_default();
        match record {
            Record::Entry(id) => {
                marks.append(id)?;
                locations.push(id.index, location);
            }
            // A rewrite is a copy of an entry out of an old segment that is about to be deleted. The group may have
            // dropped the entry during the copy. A later record then removes it.
            Record::Rewrite(id) => locations.set(id.index, location),
            Record::Vote(vote) => marks.vote = Some(vote),
            Record::Truncate(after) => marks.truncate(after),
            Record::Purge(upto) => marks.purge(upto),
            Record::Committed(id) => marks.committed = id,
            Record::Batch(_) | Record::Header(_) | Record::RemoveGroup => unreachable!("answered above"),
        }
        locations.retain_range(marks.first_index, marks.next_index());
        Ok(())
    }

    /// Takes the initial marks from the first header, and checks every later header against the replayed marks.
    fn replay_header(&mut self, groups: Vec<(u32, GroupMarks)>) -> Result<(), String> {
        if !self.has_first_header {
            // Memory is allocated up front for every entry that the header claims, so limit their number.
            let claimed = |marks: &GroupMarks| marks.next_index().saturating_sub(marks.first_index);
            let claimed = groups.iter().map(|(_, marks)| claimed(marks)).fold(0, u64::saturating_add);
            if claimed > self.entries_max {
                return Err(format!(
                    "the header claims {claimed} entries, but the log can hold only {}",
                    self.entries_max
                ));
            }
            let with_locations = |marks: GroupMarks| {
                let locations = EntryLocations::unwritten(marks.first_index, marks.next_index());
                (marks, locations)
            };
            self.groups = groups.into_iter().map(|(group_id, marks)| (group_id, with_locations(marks))).collect();
            return Ok(());
        }
        let replayed = self.groups.iter().map(|(group_id, (marks, _))| (*group_id, marks));
        match replayed.eq(groups.iter().map(|(group_id, marks)| (*group_id, marks))) {
            true => Ok(()),
            false => Err("the header does not match the earlier segments".to_owned()),
        }
    }
}

/// Prepares the last segment for writing at its end.
///
/// The last write is repeated before the sync: if its first sync failed, the kernel may treat its pages as clean
/// although they never reached the disk. The rest is zeroed, because a torn write may have left whole records there.
/// They would become valid again if a later write ended exactly where they begin.
fn repair_tail(segment: &Segment, content: &SegmentContent) -> Result<(), Error> {
    let SegmentContent { bytes, durable_offset: durable, end_offset: end } = content;
    let durable = *durable;
    let end = *end;
    let write =
        |buf: &[u8], at: usize| segment.file.write_all_at(buf, at as u64).map_err(Error::io("write", &segment.path));
    if durable < end {
        write(&bytes[durable..end], durable)?;
    }
    let torn = content.torn_bytes();
    if torn > 0 {
        // Even after a clean stop, a recycled segment still has its former content here.
        tracing::info!(segment = %segment.path.display(), offset = end, bytes = torn, "clearing the log's unused end");
        write(&vec![0; torn], end)?;
    }
    segment.file.sync().map_err(Error::io("sync", &segment.path))
}
