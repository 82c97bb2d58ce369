//! Fuzz targets of the log: record bodies, logs of arbitrary records, and whole segment files. Each returns whether its
//! input was valid, and panics on a bug.
//!
//! A *segment* is one file of the log. It begins with a fixed-size *preamble*, followed by a *header* record with each
//! group's *marks*: its vote and its log positions.

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use crc32fast::Hasher;
use fuzz::Target;
use parking_lot::Mutex;
use prost::Message;

use super::frame::{self, FRAME_HEAD_BYTES, Frame, Record, RecordKind};
use super::io::{LogFile, LogIo};
use super::marks::{GroupMarks, MarksRecord};
use super::recover::{self, RecoveredLog, Replay};
use super::segment::{self, PREAMBLE_BYTES, Segment};

/// Record bodies. The first byte is the kind.
pub const RECORDS: Target = Target::new("raft-log-records", fuzz_record);

/// A log of several segments, with arbitrary records that have valid checksums, and a torn tail.
pub const SEGMENTS: Target =
    Target::new("raft-log-segments", fuzz_segments).input_count(3_000).allocated_bytes_max(4 << 20);

/// One segment of arbitrary bytes. Only the checksum and the size in its preamble are made valid.
pub const FILE: Target =
    Target::new("raft-log-file", fuzz_segment_file).input_count(5_000).allocated_bytes_max(1 << 20);

const SEGMENT_BYTES: u64 = 8 << 10;

fn fuzz_record(input: &[u8]) -> bool {
    let Some((kind, body)) = input.split_first() else { return false };
    let record = Record::decode(&Frame { group_id: 5, kind: *kind, body });
    if let Ok(Record::Header(groups)) = &record {
        let mut written = Vec::new();
        MarksRecord::encode_all(groups.iter().map(|(group_id, marks)| (*group_id, marks)), &mut written);
        assert_eq!(MarksRecord::decode_all(&written).as_ref(), Ok(groups));
    }
    if let Ok(entry) = frame::decode_entry(Bytes::copy_from_slice(body)) {
        let mut written = Vec::new();
        frame::put_entry(&mut written, &entry);
        assert_eq!(frame::decode_entry(Bytes::from(written)), Ok(entry));
    }
    // Parsing the raw input must not panic either.
    let _ = frame::parse(input, &Hasher::new());
    record.is_ok()
}

/// A description of a log to build.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LogScript {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub(crate) segments: Vec<ScriptSegment>,
    /// Bytes after the last record.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) tail: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ScriptSegment {
    #[prost(message, repeated, tag = "1")]
    pub(crate) records: Vec<ScriptRecord>,
    /// The body of the header. If absent, it is derived from the earlier segments.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(crate) header: Option<Vec<u8>>,
    /// Overrides the end of the previous segment in the preamble.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) previous_segment_end: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ScriptRecord {
    #[prost(uint32, tag = "1")]
    pub(crate) group_id: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) kind: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) body: Vec<u8>,
}

/// Appends a record with any kind byte and a valid checksum.
fn append_raw_record(buf: &mut Vec<u8>, checksum_seed: &Hasher, group_id: u32, kind: u8, body: &[u8]) {
    let start = buf.len();
    // Write the record with any valid kind, and then replace its kind byte and its checksum.
    frame::append_record(buf, checksum_seed, group_id, RecordKind::RemoveGroup, |buf| buf.extend_from_slice(body));
    buf[start + 12] = kind;
    let mut crc = checksum_seed.clone();
    crc.update(&buf[start + 4..]);
    buf[start..start + 4].copy_from_slice(&crc.finalize().to_le_bytes());
}

fn fuzz_segments(input: &[u8]) -> bool {
    let Ok(script) = LogScript::decode(input) else { return false };
    let disk = MemoryDisk::default();
    let dir = Path::new("log");
    // The argument is the size of the whole log, which has at most four segments.
    let mut replay = Replay::new(4 * SEGMENT_BYTES);
    let mut end = 0;
    for (number, script_segment) in script.segments.iter().take(4).enumerate() {
        let segment_number = number as u32 + 1;
        let (segment, header_end) = {
            let spare = dir.join("spare");
            let file = disk.create_zero_filled(&spare, SEGMENT_BYTES).expect("a file in memory");
            let groups = replay.groups.iter().map(|(group_id, (marks, _))| (*group_id, marks));
            match Segment::create(
                &disk,
                dir,
                (spare, file),
                segment_number,
                script_segment.previous_segment_end.unwrap_or(end),
                groups,
            ) {
                Ok(created) => created,
                // The header, with the marks of all groups, does not fit in the segment.
                Err(_) => return true,
            }
        };
        let mut buf = Vec::new();
        let mut at = header_end;
        if let Some(header) = &script_segment.header {
            at = PREAMBLE_BYTES;
            append_raw_record(&mut buf, &segment.checksum_seed, frame::NO_GROUP, RecordKind::Header as u8, header);
        }
        for record in &script_segment.records {
            let before = buf.len();
            append_raw_record(&mut buf, &segment.checksum_seed, record.group_id, record.kind as u8, &record.body);
            if at + buf.len() as u64 > SEGMENT_BYTES {
                buf.truncate(before);
                break;
            }
        }
        let room = (SEGMENT_BYTES - at) as usize;
        buf.truncate(room);
        segment.file.write_all_at(&buf, at).expect("memory");
        end = at + buf.len() as u64;
        // Replay to get the marks for the next header. Recovery reports an unreadable segment later.
        if replay.replay_segment(&segment, Some(end)).is_err() {
            break;
        }
    }
    if let Some(last) = disk.last_path() {
        let tail = &script.tail[..script.tail.len().min((SEGMENT_BYTES - end) as usize)];
        let file = disk.open(&last).expect("it is there");
        file.write_all_at(tail, end).expect("memory");
    }
    check_recovery(&disk, dir)
}

/// Returns whether recovery accepts the log. If so, asserts that every entry is readable and that a second recovery
/// finds the same.
fn check_recovery(disk: &MemoryDisk, dir: &Path) -> bool {
    let Ok(first) = recover::recover(disk, dir, SEGMENT_BYTES) else { return false };
    for (group_id, (marks, locations)) in &first.groups {
        for index in marks.first_index..marks.next_index() {
            let location = locations.get(index).expect("no entry is missing");
            let segment =
                first.segments.iter().find(|segment| segment.seq == location.segment_seq).expect("its segment");
            let body = segment.read_record_body(*group_id, location).expect("an entry that was read once");
            if let Ok(entry) = frame::decode_entry(body) {
                assert_eq!(entry.log_id.index, index);
            }
        }
    }
    let second = recover::recover(disk, dir, SEGMENT_BYTES).expect("what was settled is read again");
    let marks = |of: &RecoveredLog| -> BTreeMap<u32, GroupMarks> {
        of.groups.iter().map(|(group_id, (marks, _))| (*group_id, marks.clone())).collect()
    };
    assert_eq!((marks(&first), first.end_offset), (marks(&second), second.end_offset));
    let Some(last) = first.segments.last() else { return false };
    let mut bytes = vec![0; (last.file_bytes - first.end_offset) as usize];
    last.file.read_exact_at(&mut bytes, first.end_offset).expect("memory");
    assert!(bytes.iter().all(|byte| *byte == 0), "nothing is left behind the end");
    true
}

fn fuzz_segment_file(input: &[u8]) -> bool {
    let disk = MemoryDisk::default();
    let dir = Path::new("log");
    let mut bytes = input[..input.len().min(SEGMENT_BYTES as usize)].to_vec();
    if bytes.len() < PREAMBLE_BYTES as usize {
        return false;
    }
    let written = bytes.len();
    bytes.resize(SEGMENT_BYTES as usize, 0);
    // The preamble has the sequence number at bytes 12..16, the size at 32..40, and its checksum at 40..44.
    bytes[32..40].copy_from_slice(&SEGMENT_BYTES.to_le_bytes());
    let mut crc = Hasher::new();
    crc.update(&bytes[..40]);
    bytes[40..44].copy_from_slice(&crc.finalize().to_le_bytes());
    let seq = u32::from_le_bytes([bytes[12], bytes[13], bytes[14], bytes[15]]);
    disk.put(&dir.join(segment::file_name(seq)), bytes);
    let Ok(recovered) = recover::recover(&disk, dir, SEGMENT_BYTES) else { return false };
    // Up to the recovered end, there are only records with valid checksums.
    let segment = recovered.segments.first().expect("the file");
    let mut bytes = vec![0; SEGMENT_BYTES as usize];
    segment.file.read_exact_at(&mut bytes, 0).expect("memory");
    let mut at = PREAMBLE_BYTES as usize;
    while at < recovered.end_offset as usize {
        let frame =
            frame::parse(&bytes[at..recovered.end_offset as usize], &segment.checksum_seed).expect("a whole frame");
        at += FRAME_HEAD_BYTES + frame.body.len();
    }
    assert!(at == recovered.end_offset as usize && at <= written);
    check_recovery(&disk, dir)
}

type Contents = Arc<Mutex<Vec<u8>>>;

/// A disk in memory.
#[derive(Clone, Debug, Default)]
struct MemoryDisk(Arc<Mutex<BTreeMap<PathBuf, Contents>>>);

#[derive(Debug)]
struct MemoryFile(Arc<Mutex<Vec<u8>>>);

impl MemoryDisk {
    fn put(&self, path: &Path, bytes: Vec<u8>) {
        self.0.lock().insert(path.to_owned(), Arc::new(Mutex::new(bytes)));
    }

    fn last_path(&self) -> Option<PathBuf> {
        self.0.lock().keys().next_back().cloned()
    }
}

fn not_found_error() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl LogIo for MemoryDisk {
    fn create_zero_filled(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn LogFile>> {
        self.put(path, vec![0; bytes as usize]);
        self.open(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn LogFile>> {
        let file = self.0.lock().get(path).cloned().ok_or_else(not_found_error)?;
        Ok(Box::new(MemoryFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.0.lock();
        let file = files.remove(from).ok_or_else(not_found_error)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.lock().remove(path).map(drop).ok_or_else(not_found_error)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list_or_create_dir(&self, _: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.0.lock().keys().filter_map(|path| path.file_name().map(PathBuf::from)).collect())
    }

    fn try_lock_dir(&self, _: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        Ok(Some(Box::new(())))
    }
}

impl LogFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let file = self.0.lock();
        let at = offset as usize;
        let part = file.get(at..at + buf.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        buf.copy_from_slice(part);
        Ok(())
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let mut file = self.0.lock();
        let at = offset as usize;
        file.get_mut(at..at + buf.len()).ok_or(io::ErrorKind::StorageFull)?.copy_from_slice(buf);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzzing::tests::golden;
    use crate::types::log_id;

    /// Fails if a record body is sliced without a length check.
    #[test]
    fn any_body_of_a_record_is_read_or_refused() {
        let body = |record: Vec<u8>| [&record[12..13], &record[FRAME_HEAD_BYTES..]].concat();
        fuzz::sweep(&RECORDS, &golden("log", |_| true).into_iter().map(body).collect::<Vec<_>>());
    }

    /// Fails if the checksum does not cover the whole record.
    #[test]
    fn a_damaged_record_never_decodes_as_another() {
        let seed = Hasher::new_with_initial(0x0123_4567);
        for record in golden("log", |_| true) {
            frame::parse(&record, &seed).unwrap();
            for at in 0..record.len() {
                assert!(frame::parse(&record[..at], &seed).is_err(), "cut to {at} bytes");
                for bit in 0..8 {
                    let mut flipped = record.clone();
                    flipped[at] ^= 1 << bit;
                    assert!(frame::parse(&flipped, &seed).is_err(), "byte {at}, bit {bit}");
                }
            }
            let mut random = fuzz::Random::new(1);
            for _ in 0..2_000 {
                let damaged = fuzz::mutate::mutate(&mut random, &record, &record);
                if let Ok(frame) = frame::parse(&damaged, &seed) {
                    assert_eq!(damaged[..frame.size()], record[..], "only what follows it may differ");
                }
            }
        }
    }

    fn record(group_id: u32, kind: RecordKind, body: impl FnOnce(&mut Vec<u8>)) -> ScriptRecord {
        let mut bytes = Vec::new();
        body(&mut bytes);
        ScriptRecord { group_id, kind: kind as u32, body: bytes }
    }

    fn entry(group_id: u32, index: u64) -> ScriptRecord {
        record(group_id, RecordKind::Entry, |buf| {
            frame::put_log_id(buf, &log_id(1, index));
            buf.extend_from_slice(&[1, 0xff]);
        })
    }

    /// Fails if recovery accepts an impossible record, such as one about an entry that does not exist.
    #[test]
    fn any_log_is_read_or_refused() {
        let batch = |durable: u64| {
            record(frame::NO_GROUP, RecordKind::Batch, |buf| buf.extend_from_slice(&durable.to_le_bytes()))
        };
        let of = |records: Vec<ScriptRecord>| ScriptSegment { records, header: None, previous_segment_end: None };
        let first = of(vec![batch(0), entry(1, 0), entry(1, 1), entry(2, 7), entry(1, 2), batch(64), entry(1, 3)]);
        let second = of(vec![
            record(1, RecordKind::Truncate, |buf| frame::put_optional_log_id(buf, Some(&log_id(1, 2)))),
            entry(1, 3),
            record(1, RecordKind::Committed, |buf| frame::put_log_id(buf, &log_id(1, 3))),
            record(1, RecordKind::Purge, |buf| frame::put_log_id(buf, &log_id(1, 1))),
            record(2, RecordKind::RemoveGroup, |_| ()),
            record(2, RecordKind::Vote, |buf| buf.extend_from_slice(&[1; 17])),
        ]);
        let third = of(vec![record(1, RecordKind::Rewrite, |buf| {
            frame::put_log_id(buf, &log_id(1, 2));
            buf.push(0);
        })]);
        let one = LogScript { segments: vec![first.clone()], tail: vec![7; 40] };
        let three = LogScript { segments: vec![first, second, third], tail: Vec::new() };
        fuzz::sweep(&SEGMENTS, &[one.encode_to_vec(), three.encode_to_vec()]);
    }

    /// Fails if recovery allocates for every entry that a header claims, or accepts a segment that ends in its
    /// preamble.
    #[test]
    fn a_header_size_beyond_the_log_is_rejected() {
        let mut header = Vec::new();
        let marks = GroupMarks { last_log_id: Some(log_id(1, 1 << 40)), ..GroupMarks::default() };
        MarksRecord::encode_all([(1, &marks)].into_iter(), &mut header);
        let far = ScriptSegment { header: Some(header), ..ScriptSegment::default() };
        let early = ScriptSegment { previous_segment_end: Some(7), ..ScriptSegment::default() };
        for segments in [vec![far], vec![ScriptSegment::default(), early]] {
            let script = LogScript { segments, tail: Vec::new() };
            assert!(!SEGMENTS.check(&script.encode_to_vec()), "{script:?}");
        }
    }

    /// Fails if garbage is accepted as a record, or if damage to durable bytes is taken for the end of the log.
    #[test]
    fn any_file_is_read_or_refused() {
        let disk = MemoryDisk::default();
        let dir = Path::new("log");
        let spare = dir.join("spare");
        let space = disk.create_zero_filled(&spare, SEGMENT_BYTES).unwrap();
        let (segment, begin) = Segment::create(&disk, dir, (spare, space), 1, 0, std::iter::empty()).unwrap();
        let mut bytes = vec![0; begin as usize];
        segment.file.read_exact_at(&mut bytes, 0).unwrap();
        // The nonce is random, but the test input must be fixed.
        bytes[16..24].fill(7);
        bytes[32..40].copy_from_slice(&SEGMENT_BYTES.to_le_bytes());
        let mut crc = Hasher::new();
        crc.update(&bytes[..40]);
        let crc = crc.finalize();
        let seed = Hasher::new_with_initial(crc);
        bytes.truncate(PREAMBLE_BYTES as usize);
        append_raw_record(&mut bytes, &seed, frame::NO_GROUP, RecordKind::Header as u8, &[]);
        for one in [entry(1, 0), entry(1, 1), entry(2, 0)] {
            append_raw_record(&mut bytes, &seed, one.group_id, one.kind as u8, &one.body);
        }
        fuzz::sweep(&FILE, &[bytes]);
    }
}
