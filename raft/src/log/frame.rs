//! The format of a record in a segment, one file of the log that all groups share: `crc32 | length of body | group |
//! kind | body`, little-endian.
//!
//! The checksum covers everything after it and uses a seed that is unique to the segment, so records left in a recycled
//! file never pass as valid. Entry payloads are stored as proposed. No openraft type is serialized directly, so
//! upgrading openraft cannot change the format.

use bytes::Bytes;
use crc32fast::Hasher;
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;

use super::marks::{GroupMarks, MarksRecord};
use super::membership;
use super::{Entry, LogId, Vote};
use crate::types::{self, Payload};

/// Bytes before the body.
pub const FRAME_HEAD_BYTES: usize = 13;
/// The group id of records that belong to the segment itself.
pub const NO_GROUP: u32 = u32::MAX;

/// A log id is an entry's term and index.
const LOG_ID_BYTES: usize = 16;
const BATCH_BODY_BYTES: u32 = 8;

/// The type of a record. Released numbers never change their meaning, and a new kind needs a new segment format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RecordKind {
    /// Starts each write. Holds the offset up to which the segment was durable before that write.
    Batch = 1,
    /// Follows the preamble, the fixed-size start of a segment. Holds the vote and log positions (the *marks*) of all
    /// groups at that point.
    Header = 2,
    /// The next entry of a group.
    Entry = 3,
    /// A copy of an entry whose first record is in a segment that is about to be dropped.
    Rewrite = 4,
    /// The group's vote.
    Vote = 5,
    /// Removes the entries after a log id.
    Truncate = 6,
    /// Removes the entries up to and including a log id.
    Purge = 7,
    /// The id of the group's last committed entry.
    Committed = 8,
    /// Removes everything of the group.
    RemoveGroup = 9,
}

impl RecordKind {
    fn from_byte(byte: u8) -> Option<RecordKind> {
        use RecordKind::*;
        [Batch, Header, Entry, Rewrite, Vote, Truncate, Purge, Committed, RemoveGroup]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// A record with a valid checksum.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    /// The group id, or [`NO_GROUP`].
    pub group_id: u32,
    /// The number of a [`RecordKind`].
    pub kind: u8,
    pub body: &'a [u8],
}

impl Frame<'_> {
    /// Returns its size in the segment, in bytes.
    pub fn size(&self) -> usize {
        FRAME_HEAD_BYTES + self.body.len()
    }
}

/// Appends a record to `buf`. `body` writes the record's body, and `seed` is the segment's initial checksum state.
pub fn append_record(
    buf: &mut Vec<u8>,
    seed: &Hasher,
    group_id: u32,
    kind: RecordKind,
    body: impl FnOnce(&mut Vec<u8>),
) {
    let start = buf.len();
    buf.extend_from_slice(&[0; 8]);
    buf.extend_from_slice(&group_id.to_le_bytes());
    buf.push(kind as u8);
    body(buf);
    let len = u32::try_from(buf.len() - start - FRAME_HEAD_BYTES).expect("records are checked to be under 1 GiB");
    buf[start + 4..start + 8].copy_from_slice(&len.to_le_bytes());
    let mut crc = seed.clone();
    crc.update(&buf[start + 4..]);
    buf[start..start + 4].copy_from_slice(&crc.finalize().to_le_bytes());
}

/// Parses the record at the start of `bytes`.
pub fn parse<'a>(bytes: &'a [u8], seed: &Hasher) -> Result<Frame<'a>, &'static str> {
    let Some((head, rest)) = bytes.split_at_checked(FRAME_HEAD_BYTES) else {
        return Err("the file ends inside a record");
    };
    let crc = u32_at(head, 0);
    let len = u32_at(head, 4) as usize;
    if head.iter().all(|b| *b == 0) {
        return Err("no record");
    }
    let Some(body) = rest.get(..len) else {
        return Err("the record is longer than the file");
    };
    let mut actual = seed.clone();
    actual.update(&head[4..]);
    actual.update(body);
    if actual.finalize() != crc {
        return Err("wrong checksum");
    }
    Ok(Frame { group_id: u32_at(head, 8), kind: head[12], body })
}

/// Returns whether a [`RecordKind::Batch`] record at or after `from` shows that more than `from` bytes were durable.
///
/// This distinguishes corruption from a torn last write. A batch record is written only after the sync that it reports
/// has returned, so no such record can follow a torn write.
pub fn later_batch_proves_durable(bytes: &[u8], from: usize, seed: &Hasher) -> bool {
    let mut pattern = [0; 9];
    pattern[..4].copy_from_slice(&BATCH_BODY_BYTES.to_le_bytes());
    pattern[4..8].copy_from_slice(&NO_GROUP.to_le_bytes());
    pattern[8] = RecordKind::Batch as u8;
    // The length of the damaged record cannot be trusted, so try every offset.
    let mut offset = from;
    while let Some(found) = bytes.get(offset + 4..).and_then(|rest| memchr::memmem::find(rest, &pattern)) {
        offset += found;
        if parse(&bytes[offset..], seed)
            .is_ok_and(|frame| Record::decode(&frame).is_ok_and(|record| record.durable_offset() > from as u64))
        {
            return true;
        }
        offset += 1;
    }
    false
}

/// A decoded record, without the payload of an entry.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// [`RecordKind::Batch`]: the number of bytes of this segment that were already durable.
    Batch(u64),
    /// [`RecordKind::Header`].
    Header(Vec<(u32, GroupMarks)>),
    /// [`RecordKind::Entry`].
    Entry(LogId),
    /// [`RecordKind::Rewrite`].
    Rewrite(LogId),
    /// [`RecordKind::Vote`].
    Vote(Vote),
    /// [`RecordKind::Truncate`].
    Truncate(Option<LogId>),
    /// [`RecordKind::Purge`].
    Purge(LogId),
    /// [`RecordKind::Committed`].
    Committed(Option<LogId>),
    /// [`RecordKind::RemoveGroup`].
    RemoveGroup,
}

impl Record {
    /// Reads the body of a frame.
    pub fn decode(frame: &Frame<'_>) -> Result<Record, String> {
        let body = frame.body;
        let kind = RecordKind::from_byte(frame.kind).ok_or_else(|| format!("unknown kind of record {}", frame.kind))?;
        let record = match kind {
            RecordKind::Batch => body.try_into().ok().map(|b| Record::Batch(u64::from_le_bytes(b))),
            RecordKind::Header => return Ok(Record::Header(MarksRecord::decode_all(body)?)),
            RecordKind::Entry => decode_log_id(body).map(Record::Entry),
            RecordKind::Rewrite => decode_log_id(body).map(Record::Rewrite),
            RecordKind::Vote => decode_vote(body).map(Record::Vote),
            RecordKind::Truncate => decode_optional_log_id(body).map(Record::Truncate),
            RecordKind::Purge => decode_log_id(body).map(Record::Purge),
            RecordKind::Committed => decode_optional_log_id(body).map(Record::Committed),
            RecordKind::RemoveGroup => Some(Record::RemoveGroup),
        };
        record.ok_or_else(|| format!("{kind:?} record of {} bytes", body.len()))
    }

    fn durable_offset(&self) -> u64 {
        match self {
            Record::Batch(durable) => *durable,
            _ => 0,
        }
    }
}

/// Writes the body of a [`RecordKind::Entry`] or [`RecordKind::Rewrite`].
pub fn put_entry(buf: &mut Vec<u8>, entry: &Entry) {
    put_log_id(buf, &entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => buf.push(0),
        EntryPayload::Normal(payload) => {
            buf.push(1);
            buf.extend_from_slice(&payload.0);
        }
        EntryPayload::Membership(members) => {
            buf.push(2);
            membership::encode(members, buf);
        }
    }
}

/// Reads the body of an entry; its payload shares `body`'s memory.
pub fn decode_entry(body: Bytes) -> Result<Entry, String> {
    let log_id = decode_log_id(&body).ok_or("entry too short")?;
    let kind = *body.get(LOG_ID_BYTES).ok_or("entry too short")?;
    let rest = body.slice(LOG_ID_BYTES + 1..);
    let payload = match kind {
        0 => EntryPayload::Blank,
        1 => EntryPayload::Normal(Payload(rest)),
        2 => EntryPayload::Membership(membership::decode(&rest)?),
        other => return Err(format!("unknown kind of entry {other}")),
    };
    Ok(Entry { log_id, payload })
}

pub fn put_log_id(buf: &mut Vec<u8>, id: &LogId) {
    buf.extend_from_slice(&id.leader_id.term.to_le_bytes());
    buf.extend_from_slice(&id.index.to_le_bytes());
}

pub fn put_optional_log_id(buf: &mut Vec<u8>, id: Option<&LogId>) {
    if let Some(id) = id {
        put_log_id(buf, id);
    }
}

pub fn put_vote(buf: &mut Vec<u8>, vote: &Vote) {
    buf.extend_from_slice(&vote.leader_id.term.to_le_bytes());
    buf.extend_from_slice(&vote.leader_id.voted_for.to_le_bytes());
    buf.push(u8::from(vote.committed));
}

/// Decodes a log id. Rejects the index `u64::MAX`, because the next index would overflow.
fn decode_log_id(body: &[u8]) -> Option<LogId> {
    let body = body.get(..LOG_ID_BYTES)?;
    let index = Some(u64_at(body, 8)).filter(|index| *index != u64::MAX)?;
    Some(types::log_id(u64_at(body, 0), index))
}

/// Returns `None` if `body` is neither empty nor a log id.
fn decode_optional_log_id(body: &[u8]) -> Option<Option<LogId>> {
    if body.is_empty() { Some(None) } else { decode_log_id(body).map(Some) }
}

fn decode_vote(body: &[u8]) -> Option<Vote> {
    let body: &[u8; 17] = body.try_into().ok()?;
    let leader_id = LeaderId { term: u64_at(body, 0), voted_for: u64_at(body, 8) };
    (body[16] <= 1).then_some(Vote { leader_id, committed: body[16] == 1 })
}

pub fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"))
}

pub fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"))
}
