//! One file of the log: a preamble, a header with the *marks* (vote and log positions) of all groups, then records.
//!
//! The preamble has 64 bytes: magic, format, sequence number, nonce, end of the previous segment, file size, checksum
//! and zeros. A file is renamed to a segment only after its preamble and header are durable, so an unreadable preamble
//! or header always means corruption.
//!
//! ```text
//! offset  0       8        12    16      24             32     40         44      64
//!         | magic | format | seq | nonce | previous end | size | checksum | zeros | header record | records ...
//! ```

use std::hash::{BuildHasher, Hasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use crc32fast::Hasher;

use super::frame::{self, FRAME_HEAD_BYTES, NO_GROUP, RecordKind};
use super::io::{LogFile, LogIo};
use super::marks::{GroupMarks, MarksRecord};
use super::spare::SpareFile;
use crate::error::log::Error;

/// Newest format this program writes and reads.
pub const FORMAT_VERSION: u32 = 1;
/// Offset of the first record of a segment.
pub const PREAMBLE_BYTES: u64 = 64;

const MAGIC: &[u8; 8] = b"bosinlog";

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// Sequence number of the segment, or 0 if the record is not written yet.
    pub segment_seq: u32,
    /// Byte offset in the segment.
    pub offset: u32,
    /// Bytes of the whole record.
    pub bytes: u32,
}

impl RecordLocation {
    /// Not written yet.
    pub const UNWRITTEN: RecordLocation = RecordLocation { segment_seq: 0, offset: 0, bytes: 0 };
}

/// An open segment.
#[derive(Debug)]
pub struct Segment {
    /// Sequence numbers count from 1 without gaps.
    pub seq: u32,
    pub path: PathBuf,
    pub file: Box<dyn LogFile>,
    /// The seed of its records' checksums.
    pub checksum_seed: Hasher,
    /// Size of the file, which never grows.
    pub file_bytes: u64,
    /// Offset at which the previous segment ends.
    pub previous_segment_end: u64,
}

pub fn file_name(seq: u32) -> String {
    format!("segment-{seq:010}.log")
}

/// Parses the sequence number from a file name. Returns `None` if the file is not a segment.
pub fn parse_file_name(name: &Path) -> Option<u32> {
    let digits = name.to_str()?.strip_prefix("segment-")?.strip_suffix(".log")?;
    digits.parse().ok().filter(|seq| file_name(*seq) == name.to_str().unwrap_or_default())
}

impl Segment {
    /// Turns a spare (preallocated) file into segment `seq` and returns it with the offset of its first record after
    /// the header.
    pub fn create<'a>(
        io: &dyn LogIo,
        dir: &Path,
        (spare_path, file): SpareFile,
        seq: u32,
        previous_end: u64,
        groups: impl Iterator<Item = (u32, &'a GroupMarks)>,
    ) -> Result<(Segment, u64), Error> {
        let path = dir.join(file_name(seq));
        let bytes = file.size().map_err(Error::io("read size of", &spare_path))?;
        let mut buf = Vec::with_capacity(4096);
        buf.extend_from_slice(MAGIC);
        buf.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        buf.extend_from_slice(&seq.to_le_bytes());
        // The nonce. It makes the seed of the checksums unguessable, so that a payload cannot be made to look like a
        // record.
        buf.extend_from_slice(&RandomState::new().build_hasher().finish().to_le_bytes());
        buf.extend_from_slice(&previous_end.to_le_bytes());
        buf.extend_from_slice(&bytes.to_le_bytes());
        let crc = crc32fast::hash(&buf);
        buf.extend_from_slice(&crc.to_le_bytes());
        buf.resize(PREAMBLE_BYTES as usize, 0);
        let seed = Hasher::new_with_initial(crc);
        frame::append_record(&mut buf, &seed, NO_GROUP, RecordKind::Header, |buf| MarksRecord::encode_all(groups, buf));

        if buf.len() as u64 > bytes {
            let source = io::Error::new(io::ErrorKind::FileTooLarge, "the header does not fit");
            return Err(Error::Io { action: "begin", path, source });
        }
        file.write_all_at(&buf, 0).map_err(Error::io("write", &spare_path))?;
        file.sync().map_err(Error::io("sync", &spare_path))?;
        io.rename(&spare_path, &path).map_err(Error::io("rename", &spare_path))?;
        io.sync_dir(dir).map_err(Error::io("sync", dir))?;
        Ok((
            Segment { seq, path, file, checksum_seed: seed, file_bytes: bytes, previous_segment_end: previous_end },
            buf.len() as u64,
        ))
    }

    /// Opens segment `seq` and checks its preamble.
    pub fn open(io: &dyn LogIo, dir: &Path, seq: u32) -> Result<Segment, Error> {
        let path = dir.join(file_name(seq));
        let corrupt = |reason: &str| Error::Corrupt { path: path.clone(), offset: 0, reason: reason.to_owned() };
        let file = io.open(&path).map_err(Error::io("open", &path))?;
        let bytes = file.size().map_err(Error::io("read size of", &path))?;
        if bytes < PREAMBLE_BYTES {
            return Err(corrupt("shorter than its preamble"));
        }
        let mut preamble = [0; PREAMBLE_BYTES as usize];
        file.read_exact_at(&mut preamble, 0).map_err(Error::io("read", &path))?;
        if &preamble[..8] != MAGIC {
            return Err(corrupt("not a log segment"));
        }
        let u32_at = |offset| frame::u32_at(&preamble, offset);
        let u64_at = |offset| frame::u64_at(&preamble, offset);
        // Before the checksum: a newer format may keep it elsewhere.
        let found = u32_at(8);
        if found > FORMAT_VERSION {
            return Err(Error::NewerFormat { path, found, known: FORMAT_VERSION });
        }
        if crc32fast::hash(&preamble[..40]) != u32_at(40) {
            return Err(corrupt("wrong checksum in the preamble"));
        }
        if u32_at(12) != seq {
            return Err(corrupt("the file name does not match the segment's sequence number"));
        }
        if u64_at(32) != bytes {
            return Err(corrupt(&format!("the file has {bytes} bytes instead of {}", u64_at(32))));
        }
        let seed = Hasher::new_with_initial(u32_at(40));
        let previous_end = u64_at(24);
        Ok(Segment { seq, path, file, checksum_seed: seed, file_bytes: bytes, previous_segment_end: previous_end })
    }

    /// Reads the body of the record at `location`. Checks its checksum, and that it belongs to the group with id
    /// `group_id`.
    pub fn read_record_body(&self, group_id: u32, location: RecordLocation) -> io::Result<Bytes> {
        let mut buf = vec![0; location.bytes as usize];
        self.file.read_exact_at(&mut buf, u64::from(location.offset))?;
        let parsed = frame::parse(&buf, &self.checksum_seed).map(|f| (f.group_id, f.size()));
        if parsed != Ok((group_id, buf.len())) {
            let reason = parsed.err().unwrap_or("found a different record");
            let message = format!("{} is damaged at offset {}: {reason}", self.path.display(), location.offset);
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(Bytes::from(buf).slice(FRAME_HEAD_BYTES..))
    }
}
