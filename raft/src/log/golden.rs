//! Golden-file tests of the log. `tests/support/golden/src/lib.rs` explains the files and how to add a format.

use bytes::Bytes;
use crc32fast::Hasher;
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;

use super::frame::{self, FRAME_HEAD_BYTES, NO_GROUP, Record, RecordKind};
use super::io::{FileIo, LogIo};
use super::marks::{GroupMarks, MarksRecord};
use super::segment::{PREAMBLE_BYTES, Segment, file_name};
use super::{Entry, Vote};
use crate::golden::{golden_folder, sample_membership};
use crate::types::{Payload, log_id};

fn sample_vote() -> Vote {
    Vote { leader_id: LeaderId { term: 7, voted_for: 9 << 32 | 1 }, committed: true }
}

/// Returns a group's vote and log positions, as a segment's header stores them.
fn sample_marks() -> GroupMarks {
    let committed = Some(log_id(7, 40));
    let purged = Some(log_id(6, 30));
    let last = Some(log_id(7, 41));
    GroupMarks { vote: Some(sample_vote()), committed, purged, last_log_id: last, first_index: 31 }
}

fn sample_entries() -> [(&'static str, Entry); 3] {
    [
        ("entry-blank", Entry { log_id: log_id(7, 41), payload: EntryPayload::Blank }),
        (
            "entry-normal",
            Entry {
                log_id: log_id(7, 42),
                payload: EntryPayload::Normal(Payload(Bytes::from_static(b"\x00\xffbytes"))),
            },
        ),
        ("entry-membership", Entry { log_id: log_id(7, 43), payload: EntryPayload::Membership(sample_membership()) }),
    ]
}

/// Fails if the number or body of a record kind changes, or the range that the checksum covers.
#[test]
fn records_are_read_and_written_the_same() {
    let mut golden = golden_folder("log");
    let seed = Hasher::new_with_initial(0x0123_4567);
    let mut check = |name: &str,
                     group_id: u32,
                     kind: RecordKind,
                     record: Option<Record>,
                     body: &dyn Fn(&mut Vec<u8>)| {
        let mut current_bytes = Vec::new();
        frame::append_record(&mut current_bytes, &seed, group_id, kind, body);
        let golden_bytes = golden.assert_matches_and_read(name, &current_bytes);
        let frame = frame::parse(&golden_bytes, &seed).unwrap();
        assert_eq!((frame.group_id, frame.kind, frame.size()), (group_id, kind as u8, golden_bytes.len()), "{name}");
        if let Some(record) = record {
            assert_eq!(Record::decode(&frame).unwrap(), record, "{name}");
        }
        golden_bytes
    };
    for (name, entry) in sample_entries() {
        // `Rewrite` is the copy of an entry whose segment file is about to be dropped.
        for (kind, record) in
            [(RecordKind::Entry, Record::Entry(entry.log_id)), (RecordKind::Rewrite, Record::Rewrite(entry.log_id))]
        {
            let name = if kind == RecordKind::Entry { name.to_owned() } else { format!("rewrite-{name}") };
            let golden_bytes = check(&name, 5, kind, Some(record), &|buf| frame::put_entry(buf, &entry));
            let decoded = frame::decode_entry(Bytes::from(golden_bytes).slice(FRAME_HEAD_BYTES..)).unwrap();
            assert_eq!(decoded, entry, "{name}");
        }
    }
    let id = log_id(7, 41);
    // The record that starts a batch holds the offset up to which the segment was already durable.
    let body = |buf: &mut Vec<u8>| buf.extend_from_slice(&0x1234u64.to_le_bytes());
    check("batch", NO_GROUP, RecordKind::Batch, Some(Record::Batch(0x1234)), &body);
    let groups = vec![(5, sample_marks()), (6, GroupMarks::default())];
    let all = groups.clone();
    check("header", NO_GROUP, RecordKind::Header, Some(Record::Header(groups)), &|buf| {
        MarksRecord::encode_all(all.iter().map(|(group_id, marks)| (*group_id, marks)), buf);
    });
    check("vote", 5, RecordKind::Vote, Some(Record::Vote(sample_vote())), &|buf| frame::put_vote(buf, &sample_vote()));
    check("truncate", 5, RecordKind::Truncate, Some(Record::Truncate(Some(id))), &|buf| {
        frame::put_optional_log_id(buf, Some(&id));
    });
    check("truncate-all", 5, RecordKind::Truncate, Some(Record::Truncate(None)), &|buf| {
        frame::put_optional_log_id(buf, None)
    });
    check("purge", 5, RecordKind::Purge, Some(Record::Purge(id)), &|buf| frame::put_log_id(buf, &id));
    check("committed", 5, RecordKind::Committed, Some(Record::Committed(Some(id))), &|buf| {
        frame::put_optional_log_id(buf, Some(&id));
    });
    check("forget", 5, RecordKind::RemoveGroup, Some(Record::RemoveGroup), &|_| ());
    golden.assert_all_files_used();
}

/// Fails if the segment preamble changes. The random nonce and the checksums that depend on it are masked.
#[test]
fn the_beginning_of_a_segment_is_read_and_written_the_same() {
    let mut golden = golden_folder("segment");
    let dir = tempfile::tempdir().unwrap();
    let spare = dir.path().join("spare-1");
    let file = FileIo.create_zero_filled(&spare, 4_096).unwrap();
    let groups = [(5, sample_marks())];
    let groups = groups.iter().map(|(group_id, marks)| (*group_id, marks));
    // Segment 3, whose predecessor ends at the offset 0x1234.
    let (segment, end) = Segment::create(&FileIo, dir.path(), (spare, file), 3, 0x1234, groups).unwrap();
    let current_bytes = std::fs::read(&segment.path).unwrap();
    // The current bytes are only used to record a new file.
    let golden_bytes = golden.read_without_comparing("begin", &current_bytes[..end as usize]);
    let mask_random_bytes = |bytes: &[u8]| {
        let mut bytes = bytes[..end as usize].to_vec();
        // The nonce, the preamble's checksum and the header record's checksum.
        [16..24, 40..44, 64..68].into_iter().for_each(|range: std::ops::Range<usize>| bytes[range].fill(0));
        bytes
    };
    assert_eq!(mask_random_bytes(&current_bytes), mask_random_bytes(&golden_bytes));

    let mut whole = golden_bytes.clone();
    whole.resize(4_096, 0);
    std::fs::write(dir.path().join(file_name(3)), &whole).unwrap();
    let segment = Segment::open(&FileIo, dir.path(), 3).unwrap();
    assert_eq!((segment.seq, segment.file_bytes, segment.previous_segment_end), (3, 4_096, 0x1234));
    let frame = frame::parse(&golden_bytes[PREAMBLE_BYTES as usize..], &segment.checksum_seed).unwrap();
    assert_eq!(Record::decode(&frame).unwrap(), Record::Header(vec![(5, sample_marks())]));
    golden.assert_all_files_used();
}
